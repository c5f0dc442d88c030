//! A registry in memory, for the tests of applications. It responds to the requests that the client
//! sends over HTTP, so the rest of the client is the same in a test.
//!
//! It checks no compatibility, and all subjects share one sequence of ids.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

use reqwest::StatusCode;
use serde_json::{Value, json};

const SUBJECT_NOT_FOUND: (u32, &str) = (40401, "Subject not found");
const VERSION_NOT_FOUND: (u32, &str) = (40402, "Version not found");
const SCHEMA_NOT_FOUND: (u32, &str) = (40403, "Schema not found");

/// A body, or an error code with its message.
type Response = Result<Value, (u32, &'static str)>;

#[derive(Default)]
pub(crate) struct InMemory(Mutex<State>);

#[derive(Default)]
struct State {
    /// The bodies of the registrations. A schema's id is its index plus one.
    schemas: Vec<Value>,
    /// For each subject, the index in `schemas` of each version.
    subjects: HashMap<String, Vec<usize>>,
}

impl InMemory {
    /// Responds to a POST if there is a `body`, and otherwise to a GET.
    pub(crate) fn respond(&self, path: &[&str], body: Option<&Value>) -> (StatusCode, Value) {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let response = match (path, body) {
            (["subjects", subject, "versions"], Some(schema)) => {
                Ok(state.register(subject, schema))
            }
            (["subjects", subject], Some(schema)) => state.look_up(subject, schema),
            (["subjects", subject, "versions", "latest"], None) => state.latest(subject),
            (["subjects", subject, "versions", version], None) => state.version(subject, version),
            (["schemas", "ids", id], None) => state.by_id(id),
            // No schema has a GUID.
            _ => Err(SCHEMA_NOT_FOUND),
        };
        match response {
            Ok(body) => (StatusCode::OK, body),
            Err((code, message)) => {
                let body = json!({"error_code": code, "message": message});
                (StatusCode::NOT_FOUND, body)
            }
        }
    }
}

impl State {
    fn register(&mut self, subject: &str, schema: &Value) -> Value {
        let index = self.index_of(schema).unwrap_or(self.schemas.len());
        if index == self.schemas.len() {
            self.schemas.push(schema.clone());
        }
        let versions = self.subjects.entry(subject.to_owned()).or_default();
        if !versions.contains(&index) {
            versions.push(index);
        }
        json!({"id": index + 1})
    }

    fn look_up(&self, subject: &str, schema: &Value) -> Response {
        let versions = self.subjects.get(subject).ok_or(SUBJECT_NOT_FOUND)?;
        match self.index_of(schema) {
            Some(index) if versions.contains(&index) => Ok(json!({"id": index + 1})),
            _ => Err(SCHEMA_NOT_FOUND),
        }
    }

    fn latest(&self, subject: &str) -> Response {
        let versions = self.subjects.get(subject).ok_or(SUBJECT_NOT_FOUND)?;
        let index = versions.last().ok_or(VERSION_NOT_FOUND)?;
        Ok(json!({"id": index + 1}))
    }

    fn version(&self, subject: &str, version: &str) -> Response {
        let versions = self.subjects.get(subject).ok_or(SUBJECT_NOT_FOUND)?;
        let index = numbered(versions, version).ok_or(VERSION_NOT_FOUND)?;
        Ok(self.schemas[*index].clone())
    }

    fn by_id(&self, id: &str) -> Response {
        numbered(&self.schemas, id).cloned().ok_or(SCHEMA_NOT_FOUND)
    }

    fn index_of(&self, schema: &Value) -> Option<usize> {
        let wanted = canonical(schema);
        let mut known = self.schemas.iter();
        known.position(|known| canonical(known) == wanted)
    }
}

/// Ids and versions count from 1.
fn numbered<'a, T>(items: &'a [T], number: &str) -> Option<&'a T> {
    let number: usize = number.parse().ok()?;
    items.get(number.checked_sub(1)?)
}

/// A registration with its schema parsed if that is JSON, whose layout a registry ignores.
fn canonical(registration: &Value) -> Value {
    let mut canonical = registration.clone();
    let text = registration["schema"].as_str().unwrap_or_default();
    if let Ok(parsed) = serde_json::from_str(text) {
        canonical["schema"] = parsed;
    }
    canonical
}
