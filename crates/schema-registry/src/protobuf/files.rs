//! Collects a Protobuf file and its imports. Nothing is read from disk.

use std::collections::{BTreeSet, HashMap};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;

use super::descriptor::{EDITION_2023, EDITION_2024, EDITION_2026, Features, File};
use super::parser;
use crate::Error;

/// The imports that Confluent's serializers do not register, one name and descriptor per line.
/// Written by `builtin.py`.
const BUILTIN: &str = include_str!("builtin.txt");

/// The writer's file, followed by its references and the built-in files that any of them import.
pub(super) struct Files {
    pub(super) all: Vec<File>,
    by_name: HashMap<String, usize>,
}

pub(super) fn load(text: &str, references: &[(&str, &str)]) -> Result<Files, Error> {
    let mut files = Files {
        all: vec![read("the schema", text)?],
        by_name: HashMap::new(),
    };
    for (name, text) in references {
        files.add(name, text)?;
    }
    let builtin = BUILTIN.lines().filter_map(|line| line.split_once(' '));
    let builtin: HashMap<_, _> = builtin.collect();
    let mut next = 0;
    while let Some(file) = files.all.get(next) {
        let imports = file.imports.iter();
        let wanted = Vec::from_iter(imports.filter_map(|name| builtin.get_key_value(&**name)));
        for (name, text) in wanted {
            if !files.by_name.contains_key(*name) {
                files.add(name, text)?;
            }
        }
        next += 1;
    }
    Ok(files)
}

impl Files {
    fn add(&mut self, name: &str, text: &str) -> Result<(), Error> {
        self.by_name.insert(name.to_owned(), self.all.len());
        self.all.push(read(name, text)?);
        Ok(())
    }

    fn public_imports(&self, file: usize) -> impl Iterator<Item = usize> {
        let file = &self.all[file];
        let indexes = file.public_imports.iter();
        indexes.filter_map(|&index| self.by_name.get(file.imports.get(index as usize)?).copied())
    }

    /// The files whose types `file` may name: itself, its imports, and what those import publicly.
    pub(super) fn visible_from(&self, file: usize) -> BTreeSet<usize> {
        let imports = self.all[file].imports.iter();
        let mut pending =
            Vec::from_iter(imports.filter_map(|name| self.by_name.get(name).copied()));
        let mut visible = BTreeSet::from([file]);
        while let Some(next) = pending.pop() {
            if visible.insert(next) {
                pending.extend(self.public_imports(next));
            }
        }
        visible
    }

    /// The file whose messages the indexes count. As in Confluent's client, a file without messages
    /// stands for its only public import.
    pub(super) fn indexed(&self) -> Option<usize> {
        let only_import = |&file: &usize| {
            let mut imports = self.public_imports(file);
            let first = imports.next()?;
            if imports.next().is_some() {
                return None;
            }
            Some(first)
        };
        std::iter::successors(Some(0), only_import)
            .take(self.all.len())
            .find(|&file| !self.all[file].messages.is_empty())
    }

    /// Explains an unknown name. A missing import alone is no error, since it may only define
    /// options.
    pub(super) fn advice(&self, file: usize) -> String {
        let mut imports = self.all[file].imports.iter();
        let missing = imports.find(|name| !self.by_name.contains_key(*name));
        missing.map_or_else(String::new, |name| {
            format!("; register the import {name:?} as a reference")
        })
    }
}

/// A registry returns source text or a Base64 descriptor, depending on how the schema was
/// registered.
fn read(name: &str, text: &str) -> Result<File, Error> {
    let file = match STANDARD.decode(text) {
        Ok(encoded) => File::decode(encoded.as_slice()).map_err(Error::unusable),
        Err(_) => parser::parse(text).map_err(Error::unusable),
    };
    file.and_then(apply_syntax)
        .map_err(|error| error.context(format_args!("cannot read {name}")))
}

/// Expresses proto2 and proto3 as features, so that linking needs to know only those.
fn apply_syntax(mut file: File) -> Result<File, Error> {
    let features = &mut file.options.features;
    match (file.syntax.as_str(), file.edition) {
        ("" | "proto2", _) => features.utf8_validation = Features::UNVERIFIED,
        ("proto3", _) => features.field_presence = Features::IMPLICIT,
        ("editions", EDITION_2023 | EDITION_2024 | EDITION_2026) => {}
        _ => {
            return Err(Error::unusable(
                "unsupported syntax or edition; use proto2, proto3, or the editions 2023, 2024 and 2026",
            ));
        }
    }
    Ok(file)
}
