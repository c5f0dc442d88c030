//! Avro schemas, and the decoder's process-wide limits.
//!
//! The decoder is our own. `apache-avro` rejects names and defaults that Java reads, allocates from
//! declared lengths, and resolves a value without seeing the writer's schema. The licence of
//! `serde_avro_fast`, MPL-2.0, is not among those of `deny.toml`.

// `parse` turns a schema's text into `types`, and `plan` compiles a writer's and a reader's types
// into nodes. `de` and `json` follow the nodes through the data in one pass, with a `cursor` that
// enforces the `limits`.
mod cursor;
mod de;
mod decimal;
mod default;
#[cfg(feature = "avro-writer")]
pub(crate) mod encoder;
mod fault;
mod json;
mod limits;
mod parse;
mod plan;
mod types;

use std::collections::VecDeque;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use serde::de::DeserializeOwned;

use self::cursor::Cursor;
pub use self::limits::{max_allocation_bytes, max_decode_recursion_depth};
use self::parse::Role;
use self::plan::Plan;
use self::types::{Type, Types};
use crate::Error;

/// The number of reader schemas whose plans a writer's schema keeps.
const CACHED_READERS: usize = 16;

/// A parsed Avro schema, for use as a reader schema. Cloning it is cheap.
#[derive(Clone)]
pub struct Schema(Arc<Reader>);

struct Reader {
    /// Identifies the schema in the writers' caches. An address could be reused by a later schema.
    id: u64,
    types: Types,
}

impl Schema {
    /// Parses a self-contained schema.
    ///
    /// # Errors
    /// The schema is invalid.
    pub fn parse(text: &str) -> Result<Self, Error> {
        Self::with_references(text, [])
    }

    /// Parses a schema that uses named types from `references`. Each reference may use those before
    /// it.
    ///
    /// # Errors
    /// A schema is invalid, or a name is undefined.
    pub fn with_references<'a>(
        text: &'a str,
        references: impl IntoIterator<Item = &'a str>,
    ) -> Result<Self, Error> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        Ok(Self(Arc::new(Reader {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            types: parse::parse(text, &Vec::from_iter(references), Role::Reader)?,
        })))
    }
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let types = &self.0.types;
        let root = types[types.root].to_string();
        f.debug_tuple("Schema").field(&root).finish()
    }
}

/// A schema from the registry, with its compiled plans.
pub(crate) struct Writer {
    types: Types,
    /// Decodes the data as it was written.
    plan: Plan,
    /// The plans for reader schemas, oldest first.
    resolved: RwLock<VecDeque<(u64, Arc<Plan>)>>,
}

impl Writer {
    pub(crate) fn compile(text: &str, references: &[(&str, &str)]) -> Result<Self, Error> {
        let references = Vec::from_iter(references.iter().map(|(_, text)| *text));
        let types = parse::parse(text, &references, Role::Writer)?;
        Ok(Self {
            plan: Plan::compile(&types, None),
            types,
            resolved: RwLock::default(),
        })
    }

    /// The full name of the type, or of the branch that `data` selects if the type is a union.
    pub(crate) fn name(&self, data: &[u8]) -> Option<String> {
        let mut id = self.types.root;
        if let Type::Union(branches) = &self.types[id] {
            id = *Cursor::new(&self.plan, data).pick(branches, "union").ok()?;
        }
        Some(self.types[id].name()?.full.clone())
    }

    pub(crate) fn deserialize<T: DeserializeOwned>(&self, data: &[u8]) -> Result<T, Error> {
        de::deserialize(&self.plan, data)
    }

    pub(crate) fn resolve<T: DeserializeOwned>(
        &self,
        data: &[u8],
        reader: &Schema,
    ) -> Result<T, Error> {
        de::deserialize(&self.plan_for(&reader.0), data)
    }

    pub(crate) fn to_json(&self, data: &[u8]) -> Result<String, Error> {
        json::to_json(&self.plan, data)
    }

    fn plan_for(&self, reader: &Reader) -> Arc<Plan> {
        let plans = self.resolved.read().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, plan)) = plans.iter().find(|(id, _)| *id == reader.id) {
            return Arc::clone(plan);
        }
        drop(plans);
        let plan = Arc::new(Plan::compile(&self.types, Some(&reader.types)));
        let mut plans = self
            .resolved
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        if plans.len() == CACHED_READERS {
            plans.pop_front();
        }
        plans.push_back((reader.id, Arc::clone(&plan)));
        plan
    }
}
