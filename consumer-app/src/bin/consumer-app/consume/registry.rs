//! `-r` and `-s avro`: decodes keys and values to JSON through a schema registry.

use std::io;
use std::time::Duration;

use anyhow::bail;
use consumer_app::schema::{ErrorKind, Payload, SchemaId, SchemaRegistry};
use consumer_app::{ConsumerConfig, Field, Record};
use tracing::warn;

use super::format::Format;
use crate::output::{Decoded, DecodedFields, RecordWriter, printable};
use crate::usage::WrongUsage;

/// The released tracing target, which log filters depend on.
const LOG: &str = "consumer_app::cli::consume::registry";

const MIN_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(10);

pub(super) struct Decoder {
    registry: SchemaRegistry,
    fields: Vec<Field>,
    /// `-J` prints an error in place of a malformed field.
    prints_errors: bool,
    /// The total backoff that one record may take before the program fails.
    max_wait: Duration,
}

impl Decoder {
    pub(super) fn if_needed(
        format: &Format,
        config: &ConsumerConfig,
    ) -> Result<Option<Self>, WrongUsage> {
        let fields = format.registry_fields();
        if fields.is_empty() {
            return Ok(None);
        }
        let registry = SchemaRegistry::from_config(config).map_err(WrongUsage::new)?;
        Ok(Some(Self {
            registry,
            fields,
            prints_errors: format.envelope,
            max_wait: config.default_api_timeout(),
        }))
    }

    pub(super) async fn decode(
        &self,
        record: &Record<'_>,
        writer: &mut RecordWriter<io::Stdout>,
    ) -> anyhow::Result<DecodedFields> {
        let mut decoded = DecodedFields::default();
        for &field in &self.fields {
            let slot = match field {
                Field::Key => &mut decoded.key,
                Field::Value => &mut decoded.value,
            };
            *slot = self.decode_field(record, field, writer).await?;
        }
        Ok(decoded)
    }

    async fn decode_field(
        &self,
        record: &Record<'_>,
        field: Field,
        writer: &mut RecordWriter<io::Stdout>,
    ) -> anyhow::Result<Option<Decoded>> {
        let to_json = |payload: Payload<'_>| {
            let schema_id = match payload.schema_id() {
                SchemaId::Number(id) => Some(id),
                _ => None,
            };
            Ok(Decoded {
                json: Ok(payload.to_json()?),
                schema_id,
            })
        };
        let mut waited = Duration::ZERO;
        loop {
            match self.registry.decode(record, field, to_json).await {
                Ok(decoded) => return Ok(decoded),
                Err(error) if error.is_retriable() && waited < self.max_wait => {
                    warn!(target: LOG, "{error}; retrying")
                }
                Err(error) if error.kind == ErrorKind::Malformed && self.prints_errors => {
                    return Ok(Some(Decoded {
                        json: Err(error.to_string()),
                        schema_id: None,
                    }));
                }
                // The message may quote the record.
                Err(error) => bail!(printable(error.to_string().as_bytes())),
            }
            // The next write reports a closed pipe.
            let _ = writer.flush()?;
            let backoff = waited.clamp(MIN_BACKOFF, MAX_BACKOFF);
            tokio::time::sleep(backoff).await;
            waited += backoff;
        }
    }
}
