//! Links a Protobuf file with its imports. Nothing is read from disk.

use std::collections::HashMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::FileDescriptor;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use protox::Compiler;
use protox::file::{File, FileResolver, GoogleFileResolver};

use crate::Error;

const ROOT: &str = "(writer schema)";
/// protoc's limit for nested definitions.
const MAX_NESTING: usize = 32;
/// The imports that Confluent's serializers do not register, one name and descriptor per line. Written by `builtin.py`.
const BUILTIN: &str = include_str!("builtin.txt");

pub(super) fn compile(text: &str, references: &[(&str, &str)]) -> Result<FileDescriptor, Error> {
    let builtin = BUILTIN.lines().filter_map(|line| line.split_once(' '));
    let sources = builtin
        .chain(references.iter().copied())
        .chain([(ROOT, text)]);
    let files = sources.map(|(name, text)| Ok((name.to_owned(), parse(name, text)?)));
    let mut compiler = Compiler::with_file_resolver(Files(files.collect::<Result<_, Error>>()?));
    // One at a time in dependency order, so that a long chain of imports does not recurse.
    compiler
        .open_files(references.iter().map(|(name, _)| *name).chain([ROOT]))
        .map_err(Error::unusable)?;
    let root = compiler.descriptor_pool().get_file_by_name(ROOT);
    root.ok_or_else(|| Error::unusable("the schema defines no file"))
}

/// A registry returns source text or a Base64 descriptor, depending on how the schema was registered.
fn parse(name: &str, text: &str) -> Result<File, Error> {
    if let Ok(encoded) = STANDARD.decode(text) {
        let mut descriptor =
            FileDescriptorProto::decode(encoded.as_slice()).map_err(Error::unusable)?;
        descriptor.name = Some(name.to_owned());
        return Ok(File::from_file_descriptor_proto(descriptor));
    }
    // The parser recurses without a limit.
    if nesting(text) > MAX_NESTING {
        return Err(Error::unusable(format_args!(
            "{name} nests more than {MAX_NESTING} braces"
        )));
    }
    File::from_source(name, text).map_err(Error::unusable)
}

/// The greatest depth of braces outside comments and strings.
fn nesting(text: &str) -> usize {
    let (mut depth, mut deepest) = (0_usize, 0);
    let mut bytes = text.bytes().peekable();
    while let Some(byte) = bytes.next() {
        match byte {
            b'{' => depth += 1,
            b'}' => depth = depth.saturating_sub(1),
            b'/' if bytes.next_if_eq(&b'*').is_some() => {
                while bytes.any(|next| next == b'*') && bytes.next_if_eq(&b'/').is_none() {}
            }
            b'/' | b'#' if byte == b'#' || bytes.peek() == Some(&b'/') => {
                while bytes.next_if(|&next| next != b'\n').is_some() {}
            }
            b'"' | b'\'' => {
                while bytes.find(|next| [byte, b'\\', b'\n'].contains(next)) == Some(b'\\') {
                    bytes.next();
                }
            }
            _ => {}
        }
        deepest = deepest.max(depth);
    }
    deepest
}

struct Files(HashMap<String, File>);

impl FileResolver for Files {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        match self.0.get(name) {
            Some(file) => Ok(file.clone()),
            None => GoogleFileResolver::new().open_file(name),
        }
    }
}
