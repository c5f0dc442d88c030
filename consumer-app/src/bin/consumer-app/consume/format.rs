//! The options that select what is printed of each record.

use std::convert::Infallible;
use std::str::FromStr;

use consumer_app::Field;

use crate::log;
use crate::output::{Dialect, Layout, Pack, Template};
use crate::usage::WrongUsage;

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Output")]
pub(super) struct Format {
    /// What to print of each record.
    #[arg(long, value_enum, default_value_t = Output::Text, conflicts_with_all = ["format", "envelope"])]
    output: Output,
    /// The same as --output json.
    #[arg(long, conflicts_with_all = ["output", "format", "envelope"])]
    json: bool,
    /// With --output text: print the key and this separator before the value (accepts escapes such
    /// as \t, \n, \x00).
    #[arg(short = 'K', long, value_name = "TEXT", allow_hyphen_values = true)]
    key_separator: Option<String>,
    /// With --output text or -J: the separator after each record.
    #[arg(
        short = 'D',
        long,
        value_name = "TEXT",
        default_value = "\\n",
        allow_hyphen_values = true
    )]
    separator: String,
    /// Print this for each record: %s value, %k key, %S and %K their lengths, %R the value's length
    /// as 4 bytes, %t topic, %p partition, %o offset, %T timestamp, %h headers. Overrides -K and
    /// -D.
    #[arg(short, long, allow_hyphen_values = true)]
    format: Option<String>,
    /// Print each record in kcat's JSON envelope.
    #[arg(short = 'J', long)]
    pub(super) envelope: bool,
    /// Print a null key or value as NULL.
    #[arg(short = 'Z', long)]
    mark_nulls: bool,
    /// Decode keys, values or both. avro, protobuf and json print JSON through the schema registry.
    /// Otherwise a pack string: b h i q (signed integers of 1, 2, 4 and 8 bytes), B H I Q
    /// (unsigned), < > (byte order), c (character), s (the rest), $ (the end).
    #[arg(short = 's', long, value_name = "[key=|value=]FORMAT")]
    deserializer: Vec<Selection>,
    /// Sets schema.registry.url, and decodes values through it unless -s selects otherwise.
    #[arg(short, long, value_name = "URL", value_parser = with_scheme)]
    pub(super) registry: Option<String>,
    /// Flush records at once instead of within 100 ms.
    #[arg(short, long)]
    pub(super) unbuffered: bool,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Output {
    /// The value ("null" for a null), and the key with --key-separator.
    Text,
    /// The whole record, as one JSON object per line.
    Json,
    /// Only the number of records, on exit.
    Count,
}

/// One `-s` option.
#[derive(Debug, Clone)]
struct Selection {
    /// `None` selects both.
    field: Option<Field>,
    deserializer: Deserializer,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Deserializer {
    Pack(Pack),
    /// Decodes through the schema registry, which knows the format of each schema.
    Registry,
}

/// Accepts `host:port`, as kcat does. It cannot fail, because clap would print the URL with its
/// password.
fn with_scheme(urls: &str) -> Result<String, Infallible> {
    let complete = |url: &str| {
        let scheme = if url.contains("://") { "" } else { "http://" };
        format!("{scheme}{}", url.trim())
    };
    Ok(Vec::from_iter(urls.split(',').map(complete)).join(","))
}

impl FromStr for Selection {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (field, name) = match text.split_once('=') {
            Some(("key", name)) => (Some(Field::Key), name),
            Some(("value", name)) => (Some(Field::Value), name),
            Some(_) => return Err("expected key=FORMAT, value=FORMAT or FORMAT"),
            None => (None, text),
        };
        let deserializer = match name {
            "avro" | "protobuf" | "json" => Deserializer::Registry,
            _ => Deserializer::Pack(
                Pack::parse(name)
                    .ok_or("expected avro, protobuf, json or a pack string of <>bBhHiIqQcs$")?,
            ),
        };
        Ok(Self {
            field,
            deserializer,
        })
    }
}

impl Format {
    pub(super) fn layout(&self, dialect: Dialect) -> Result<Layout, WrongUsage> {
        if !cfg!(feature = "schema-registry") && !self.registry_fields().is_empty() {
            return Err(WrongUsage::new(
                "this build cannot use a schema registry; install it with --features avro,protobuf,json-schema",
            ));
        }
        let template = self.template(dialect)?;
        let packs = || template.key_pack.iter().chain(&template.value_pack);
        if packs().next().is_some() && (self.envelope || matches!(self.output(), Output::Json)) {
            log::note("pack strings (-s) do not apply to JSON output");
        } else if dialect == Dialect::Kcat && packs().any(Pack::has_little_endian) {
            log::note("as in kcat 1.7.1, < has no effect; to read little-endian, omit -C and -G");
        }
        Ok(match self.output() {
            _ if self.envelope => Layout::Envelope(self.envelope_separator(dialect)?),
            Output::Text => Layout::Text(template),
            Output::Json => Layout::Json,
            Output::Count => Layout::Count,
        })
    }

    const fn output(&self) -> Output {
        if self.json { Output::Json } else { self.output }
    }

    fn template(&self, dialect: Dialect) -> Result<Template, WrongUsage> {
        let mut template = match &self.format {
            Some(format) => Template::parse(format.as_bytes(), dialect)
                .map_err(|error| WrongUsage(format!("--format: {error}")))?,
            None => Template::separated(self.key_separator.as_deref(), &self.separator, dialect)
                .map_err(|error| WrongUsage(format!("--separator or --key-separator: {error}")))?,
        };
        if self.mark_nulls {
            template.null = "NULL";
        }
        template.key_pack = self.pack(Field::Key);
        template.value_pack = self.pack(Field::Value);
        Ok(template)
    }

    fn envelope_separator(&self, dialect: Dialect) -> Result<Vec<u8>, WrongUsage> {
        if dialect == Dialect::Native && self.format.is_some() {
            return Err(WrongUsage::new("-J cannot be used with -f"));
        }
        Template::envelope_end(self.format.as_deref(), &self.separator, dialect)
            .map_err(WrongUsage::new)
    }

    /// The fields to decode through the schema registry.
    pub(super) fn registry_fields(&self) -> Vec<Field> {
        let mut fields = vec![Field::Key, Field::Value];
        fields.retain(|&field| self.deserializer(field) == Some(&Deserializer::Registry));
        if fields.is_empty() && self.registry.is_some() && self.deserializer(Field::Value).is_none()
        {
            fields.push(Field::Value);
        }
        fields
    }

    fn pack(&self, field: Field) -> Option<Pack> {
        match self.deserializer(field)? {
            Deserializer::Pack(pack) => Some(pack.clone()),
            Deserializer::Registry => None,
        }
    }

    fn deserializer(&self, field: Field) -> Option<&Deserializer> {
        let applies = |selection: &&Selection| selection.field.is_none_or(|only| only == field);
        Some(&self.deserializer.iter().rfind(applies)?.deserializer)
    }
}
