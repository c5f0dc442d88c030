//! Decides which defaults of unset optional fields a struct receives.
//!
//! Serde does not reveal which fields have `#[serde(default)]`, or which names are aliases. A
//! struct therefore receives the declared defaults at first. If it reports a missing or duplicate
//! field, a rule is added for that field alone, and the record is decoded again. The schema
//! remembers the missing fields, so that later records need one pass.

use std::collections::HashMap;
use std::sync::{OnceLock, PoisonError, RwLock};

use serde::de::DeserializeOwned;

use super::fault::Fault;
use super::fields::Fields;
use super::plan::{Field, Unset};
use super::value::Node;

/// A struct that is being filled from a message.
pub(super) struct Recipient<'r, 'a> {
    pub(super) type_name: &'static str,
    /// The struct's field names and their aliases.
    pub(super) names: &'static [&'static str],
    pub(super) declared: &'a [Field],
    pub(super) found: &'r Fields<'a>,
}

impl Recipient<'_, '_> {
    fn knows(&self, field: &Field) -> bool {
        self.names.contains(&&*field.name.schema)
    }

    fn is_set(&self, index: usize) -> bool {
        self.found.get(&self.declared[index]).is_some()
    }

    fn owns(&self, rule: &Rule) -> bool {
        rule.message == self.declared.as_ptr().addr() && rule.type_name == self.type_name
    }

    fn rule(&self, index: usize, action: Action) -> Rule {
        Rule {
            type_name: self.type_name,
            message: self.declared.as_ptr().addr(),
            index,
            is_certain: matches!(action, Action::Imply(name) if name == self.declared[index].name.schema),
            action,
        }
    }
}

#[derive(Clone)]
struct Rule {
    type_name: &'static str,
    /// Identifies the message type by the address of its fields.
    message: usize,
    index: usize,
    /// The struct reported this very field as missing. A rule for an alias is a guess that suits
    /// only one record.
    is_certain: bool,
    action: Action,
}

#[derive(Clone, PartialEq, Eq)]
enum Action {
    /// Delivers zero or the first symbol, because the struct reported this name as missing.
    Imply(&'static str),
    /// Omits the default if the fields at these indexes are set, because one of them is its alias.
    Withhold(Vec<usize>),
}

/// The certain rules of one schema, for each Rust type that has needed any.
#[derive(Default)]
pub(super) struct Required(OnceLock<RwLock<HashMap<usize, Vec<Rule>>>>);

impl Required {
    /// Takes no lock until a rule has been remembered, which never happens in proto3.
    #[inline]
    pub(super) fn recall<T: DeserializeOwned>(&self) -> Rules {
        let rules = self.0.get().and_then(|known| {
            let known = known.read().unwrap_or_else(PoisonError::into_inner);
            known.get(&identity::<T>()).cloned()
        });
        Rules {
            rules: rules.unwrap_or_default(),
            has_changed: false,
        }
    }

    #[cold]
    pub(super) fn remember<T: DeserializeOwned>(&self, rules: &Rules) {
        let certain = rules.rules.iter().filter(|rule| rule.is_certain);
        let known = self.0.get_or_init(RwLock::default);
        let mut known = known.write().unwrap_or_else(PoisonError::into_inner);
        let known = known.entry(identity::<T>()).or_default();
        if certain.clone().count() > known.len() {
            *known = certain.cloned().collect();
        }
    }
}

/// The address of the type's decoding function. Types can share a name, and `TypeId` would require
/// `T: 'static`. Two types share this address only if they decode alike.
#[inline(never)]
fn identity<T: DeserializeOwned>() -> usize {
    let decode: fn(Node<'static>) -> Result<T, Fault> = T::deserialize;
    decode as usize
}

/// The rules for one record.
#[derive(Default)]
pub(super) struct Rules {
    rules: Vec<Rule>,
    has_changed: bool,
}

impl Rules {
    /// Whether the rules have changed since the last call.
    pub(super) fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    pub(super) fn delivers(&self, to: &Recipient<'_, '_>, index: usize) -> bool {
        let field = &to.declared[index];
        let mut is_wanted = field.unset == Unset::Declared;
        for rule in self
            .rules
            .iter()
            .filter(|rule| rule.index == index && to.owns(rule))
        {
            match &rule.action {
                Action::Imply(_) => is_wanted = true,
                Action::Withhold(set) if set.iter().all(|&other| to.is_set(other)) => return false,
                Action::Withhold(_) => {}
            }
        }
        is_wanted && to.knows(field)
    }

    /// The schema may know the field only by an alias, so the candidates are tried one at a time,
    /// the exact name first.
    pub(super) fn note_missing(&mut self, to: &Recipient<'_, '_>, name: &'static str) {
        let mut candidates = Vec::from_iter((0..to.declared.len()).filter(|&index| {
            to.declared[index].unset == Unset::Implied && to.knows(&to.declared[index])
        }));
        candidates.sort_by_key(|&index| to.declared[index].name.schema != name);
        let action = Action::Imply(name);
        let tried = self
            .rules
            .iter_mut()
            .find(|rule| to.owns(rule) && rule.action == action);
        match (tried, candidates.first()) {
            (Some(rule), _) => {
                let Some(pair) = candidates.windows(2).find(|pair| pair[0] == rule.index) else {
                    return;
                };
                rule.index = pair[1];
                rule.is_certain = false;
            }
            (None, Some(&index)) => self.rules.push(to.rule(index, action)),
            (None, None) => return,
        }
        self.has_changed = true;
    }

    /// The default of the field at `index` was a second value for the struct's field `name`.
    pub(super) fn note_duplicate(&mut self, to: &Recipient<'_, '_>, index: usize, name: &str) {
        let mut set = Vec::from_iter(
            (0..to.declared.len())
                .filter(|&other| to.is_set(other) && to.knows(&to.declared[other])),
        );
        if let Some(&exact) = set
            .iter()
            .find(|&&other| to.declared[other].name.schema == name)
        {
            set = vec![exact];
        }
        self.rules.push(to.rule(index, Action::Withhold(set)));
        self.has_changed = true;
    }
}
