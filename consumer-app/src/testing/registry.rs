//! A schema registry in memory.

use serde::de::DeserializeOwned;

use crate::schema::{Client, Error, SchemaRegistry};

/// A schema registry in memory, which works on the paused clock. Clones share its schemas. Requires
/// the feature `schema-registry`.
///
/// It starts empty, so add each schema with a writer that has
/// [`register`](crate::schema::WriterBuilder::register). It does not check that a subject's
/// versions are compatible. [`crate::guide::schemas`] has an example.
#[derive(Debug, Clone)]
pub struct TestRegistry(Client);

impl TestRegistry {
    /// Creates an empty registry.
    pub fn new() -> Self {
        let client = Client::in_memory().build();
        Self(client.expect("cannot create the test registry"))
    }

    /// Returns a client of this registry, for the code under test.
    pub fn client(&self) -> SchemaRegistry {
        self.0.clone().into()
    }

    /// Decodes a key or value in any enabled format, such as that of a handler's output or of
    /// [`TestBroker::records`](super::TestBroker::records).
    ///
    /// # Errors
    /// The bytes do not match the wire format, a schema of this registry, or `T`.
    pub async fn decode<T: DeserializeOwned>(&self, bytes: &[u8]) -> Result<T, Error> {
        self.0.payload(bytes, None).await?.deserialize()
    }
}

impl Default for TestRegistry {
    fn default() -> Self {
        Self::new()
    }
}
