//! A scenario as one value of each [axis](super::axes), its one-line form, and the rules that
//! restrict it.

use std::fmt;

use super::axes::Scenario;

/// An axis for code that treats all of them alike.
pub(super) struct Axis {
    pub(super) name: &'static str,
    pub(super) values: &'static [&'static str],
}

/// A value of the axis with this name.
pub(super) trait Value: Copy {
    const AXIS: &str;
    const AMONG: &[Axis];

    fn index(self) -> usize;
}

/// Defines an enum for each axis, [`Scenario`] with a field for each, and the table [`AXES`].
macro_rules! axes {
    ($($(#[$doc:meta])* $field:ident: $axis:ident { $($(#[$value_doc:meta])* $value:ident,)+ })+) => {
        $(
            $(#[$doc])*
            #[derive(Clone, Copy, Debug, PartialEq, Eq)]
            pub(super) enum $axis {
                $($(#[$value_doc])* $value,)+
            }

            impl super::scenario::Value for $axis {
                const AXIS: &str = stringify!($field);
                const AMONG: &[super::scenario::Axis] = AXES;

                fn index(self) -> usize {
                    self as usize
                }
            }
        )+

        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) struct Scenario {
            $(pub(super) $field: $axis,)+
            /// Varies the random choices of a run, such as the times of its faults.
            pub(super) seed: u64,
        }

        pub(super) const AXES: &[super::scenario::Axis] = &[
            $(super::scenario::Axis { name: stringify!($field), values: &[$(stringify!($value),)+] },)+
        ];

        impl Scenario {
            /// Takes the index of a value for each axis.
            pub(super) fn from_row(row: &[usize], seed: u64) -> Self {
                let mut row = row.iter();
                Self { $($field: [$($axis::$value,)+][*row.next().unwrap()],)+ seed }
            }

            pub(super) fn row(&self) -> Vec<usize> {
                vec![$(self.$field as usize,)+]
            }

            pub(super) fn all(rows: impl IntoIterator<Item = (Vec<usize>, u64)>) -> Vec<Self> {
                rows.into_iter().map(|(row, seed)| Self::from_row(&row, seed)).collect()
            }
        }

        impl std::fmt::Display for Scenario {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                super::scenario::write(f, AXES, self.row(), self.seed)
            }
        }

        impl std::str::FromStr for Scenario {
            type Err = String;

            fn from_str(line: &str) -> Result<Self, String> {
                super::scenario::parse(AXES, line).map(|(row, seed)| Self::from_row(&row, seed))
            }
        }
    };
}
pub(super) use axes;

impl Scenario {
    /// Whether it has each value in which `other` differs from the defaults.
    pub(super) fn extends(&self, other: &Self) -> bool {
        let mut values = self.row().into_iter().zip(other.row());
        values.all(|(own, other)| other == 0 || own == other)
    }
}

/// Lists the values that differ from the defaults, as in `api=Sink,handler=Poison`.
pub(super) fn write(
    f: &mut fmt::Formatter<'_>,
    axes: &[Axis],
    row: Vec<usize>,
    seed: u64,
) -> fmt::Result {
    for (position, (axis, value)) in axes.iter().zip(row).enumerate() {
        match (position, value) {
            (0, _) => write!(f, "{}={}", axis.name, axis.values[value])?,
            (_, 0) => {}
            _ => write!(f, ",{}={}", axis.name, axis.values[value])?,
        }
    }
    match seed {
        0 => Ok(()),
        seed => write!(f, ",seed={seed}"),
    }
}

pub(super) fn parse(axes: &[Axis], line: &str) -> Result<(Vec<usize>, u64), String> {
    let (mut row, mut seed) = (vec![0; axes.len()], 0);
    for setting in line.split(',') {
        let (name, value) =
            (setting.split_once('=')).ok_or_else(|| format!("{setting:?} is not axis=Value"))?;
        if name == "seed" {
            seed = value
                .parse()
                .map_err(|error| format!("{setting}: {error}"))?;
            continue;
        }
        let axis = position_of(axes, name).ok_or_else(|| format!("there is no axis {name:?}"))?;
        let values = axes[axis].values;
        row[axis] = (values.iter().position(|known| *known == value))
            .ok_or_else(|| format!("{name} is one of {values:?}, not {value:?}"))?;
    }
    Ok((row, seed))
}

fn position_of(axes: &[Axis], name: &str) -> Option<usize> {
    axes.iter().position(|axis| axis.name == name)
}

/// Some values of one axis.
#[derive(Clone, Copy)]
pub(super) struct Values {
    pub(super) axis: usize,
    mask: u32,
}

impl Values {
    pub(super) const fn contains(self, value: usize) -> bool {
        self.mask >> value & 1 == 1
    }
}

pub(super) fn of<V: Value, const N: usize>(values: [V; N]) -> Values {
    Values {
        axis: position_of(V::AMONG, V::AXIS).unwrap(),
        mask: values.iter().map(|value| 1 << value.index()).sum(),
    }
}

pub(super) fn not<V: Value, const N: usize>(values: [V; N]) -> Values {
    let Values { axis, mask } = of(values);
    Values { axis, mask: !mask }
}

/// No scenario that runs has a value from both sides.
pub(super) struct Rule {
    pub(super) sides: [Values; 2],
    /// A part of the error with which the start must fail, unless the combination cannot even be
    /// written.
    pub(super) refusal: Option<&'static str>,
}

impl Rule {
    pub(super) const fn refused(one: Values, other: Values, reason: &'static str) -> Self {
        Self {
            sides: [one, other],
            refusal: Some(reason),
        }
    }

    pub(super) const fn meaningless(one: Values, other: Values) -> Self {
        Self {
            sides: [one, other],
            refusal: None,
        }
    }

    pub(super) fn forbids(&self, row: &[usize]) -> bool {
        self.sides.iter().all(|side| side.contains(row[side.axis]))
    }
}

#[test]
fn a_scenario_is_read_back_from_its_line() {
    for scenario in super::generator::random(0..200) {
        assert_eq!(scenario.to_string().parse(), Ok(scenario));
    }
    let error = "api=Snik".parse::<Scenario>().unwrap_err();
    assert!(error.contains("Sink") && error.contains("Snik"), "{error}");
}
