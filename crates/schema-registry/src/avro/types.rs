//! A parsed schema. Its types refer to each other by index, so recursive and long chains of types
//! need no recursion.

use std::fmt;
use std::ops::Index;
use std::sync::Arc;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct TypeId(pub(super) usize);

pub(super) struct Types {
    pub(super) all: Vec<Type>,
    pub(super) root: TypeId,
}

impl Index<TypeId> for Types {
    type Output = Type;

    fn index(&self, id: TypeId) -> &Type {
        &self.all[id.0]
    }
}

pub(super) enum Type {
    Null,
    Boolean,
    Int(Option<Logical>),
    Long(Option<Logical>),
    Float,
    Double,
    Bytes(Option<Logical>),
    String(Option<Logical>),
    Fixed {
        name: Name,
        size: usize,
        logical: Option<Logical>,
    },
    Enum {
        name: Name,
        symbols: Vec<String>,
        default: Option<String>,
    },
    Record {
        name: Name,
        fields: Vec<Field>,
    },
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Logical {
    Decimal {
        precision: u64,
        scale: u32,
    },
    BigDecimal,
    Uuid,
    /// A date, time, timestamp or duration, which is presented as it is stored. Holds the logical
    /// type's name.
    Time(&'static str),
}

impl Logical {
    /// Whether a stored value means the same in both types. A decimal's precision only bounds it.
    pub(super) fn has_meaning_of(self, other: Self) -> bool {
        match (self, other) {
            (Self::Decimal { scale, .. }, Self::Decimal { scale: other, .. }) => scale == other,
            _ => self == other,
        }
    }
}

pub(super) struct Name {
    pub(super) full: String,
    /// The aliases without their namespaces.
    pub(super) aliases: Vec<String>,
}

pub(super) struct Field {
    pub(super) name: String,
    pub(super) aliases: Vec<String>,
    pub(super) of: TypeId,
    /// The default in Avro's binary encoding. Only a reader's fields have one.
    pub(super) default: Option<Arc<[u8]>>,
}

/// Removes the namespace.
pub(super) fn simple_name(full: &str) -> &str {
    full.rsplit_once('.').map_or(full, |(_, simple)| simple)
}

impl Type {
    pub(super) const fn name(&self) -> Option<&Name> {
        match self {
            Self::Fixed { name, .. } | Self::Enum { name, .. } | Self::Record { name, .. } => {
                Some(name)
            }
            _ => None,
        }
    }

    pub(super) const fn logical(&self) -> Option<Logical> {
        match self {
            Self::Int(logical)
            | Self::Long(logical)
            | Self::Bytes(logical)
            | Self::String(logical)
            | Self::Fixed { logical, .. } => *logical,
            _ => None,
        }
    }

    /// The name of the type as a union's branch.
    pub(super) fn label(&self) -> &str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int(_) => "int",
            Self::Long(_) => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes(_) => "bytes",
            Self::String(_) => "string",
            Self::Fixed { name, .. } | Self::Enum { name, .. } | Self::Record { name, .. } => {
                &name.full
            }
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
        }
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fixed { size, .. } => write!(f, "fixed({size}) ")?,
            Self::Enum { .. } => f.write_str("enum ")?,
            Self::Record { .. } => f.write_str("record ")?,
            _ => {}
        }
        // A plan can hold a message for each branch of a union, so a long name is cut.
        write!(f, "{:.200}", self.label())?;
        match self.logical() {
            Some(Logical::Decimal { scale, .. }) => write!(f, " (a decimal of scale {scale})"),
            Some(Logical::BigDecimal) => f.write_str(" (big-decimal)"),
            Some(Logical::Uuid) => f.write_str(" (uuid)"),
            Some(Logical::Time(name)) => write!(f, " ({name})"),
            None => Ok(()),
        }
    }
}
