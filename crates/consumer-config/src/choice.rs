//! Enums for the keys that take one of a few names. The names are the Java client's.

use std::fmt;

use kafka_wire::fetch::IsolationLevel;

use super::feature::Feature;

/// A value that is one of a few names.
pub(super) trait Choice: Copy + PartialEq + 'static {
    /// All values, in the order in which they are shown to the user.
    const ALL: &'static [Self];

    /// The name in a configuration.
    fn name(self) -> &'static str;
}

macro_rules! choice {
    ($(#[$about:meta])* $choice:ident { $($(#[$doc:meta])* $variant:ident = $name:literal,)+ }) => {
        $(#[$about])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum $choice {
            $($(#[$doc])* $variant,)+
        }

        impl $choice {
            /// The value as written in a Kafka configuration.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }
        }

        impl Choice for $choice {
            const ALL: &'static [Self] = &[$(Self::$variant),+];

            fn name(self) -> &'static str {
                self.as_str()
            }
        }

        impl fmt::Display for $choice {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }
    };
}

/// `isolation.level` (KIP-98), which uses the same type as the requests.
impl Choice for IsolationLevel {
    const ALL: &'static [Self] = &[Self::ReadUncommitted, Self::ReadCommitted];

    fn name(self) -> &'static str {
        match self {
            Self::ReadUncommitted => "read_uncommitted",
            Self::ReadCommitted => "read_committed",
        }
    }
}

choice! {
    /// The consumer group protocol, `group.protocol`.
    GroupProtocol {
        /// JoinGroup and SyncGroup: the members compute the assignment.
        Classic = "classic",
        /// One heartbeat request: the coordinator computes the assignment (KIP-848).
        Consumer = "consumer",
    }
}

choice! {
    /// How the members of a classic group divide the partitions, `partition.assignment.strategy`.
    Assignor {
        /// Ranges of each topic's partitions.
        Range = "range",
        /// Assigns all partitions to the members in turn.
        RoundRobin = "roundrobin",
        /// Balanced, with minimal movement; a rebalance revokes all partitions (eager).
        Sticky = "sticky",
        /// Like `Sticky`, but revokes only the partitions that move (KIP-429).
        CooperativeSticky = "cooperative-sticky",
    }
}

choice! {
    /// The action when no known broker can be reached, `metadata.recovery.strategy` (KIP-899).
    MetadataRecoveryStrategy {
        /// Reconnect through `bootstrap.servers`.
        Rebootstrap = "rebootstrap",
        /// Keep retrying the known brokers.
        None = "none",
    }
}

choice! {
    /// How connections are secured, `security.protocol`.
    SecurityProtocol {
        /// Neither encrypted nor authenticated.
        Plaintext = "PLAINTEXT",
        /// TLS.
        Ssl = "SSL",
        /// SASL over an unencrypted connection.
        SaslPlaintext = "SASL_PLAINTEXT",
        /// SASL over TLS.
        SaslSsl = "SASL_SSL",
    }
}

impl SecurityProtocol {
    /// Whether connections are encrypted.
    #[must_use]
    pub const fn uses_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    /// Whether connections are authenticated with SASL.
    #[must_use]
    pub const fn uses_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }

    /// The features that this protocol requires.
    pub(super) fn features(self) -> impl Iterator<Item = Feature> {
        let tls = self.uses_tls().then_some(Feature::Tls);
        let sasl = self.uses_sasl().then_some(Feature::Sasl);
        tls.into_iter().chain(sasl)
    }
}

choice! {
    /// How SASL authenticates, `sasl.mechanism`.
    SaslMechanism {
        /// Kerberos.
        Gssapi = "GSSAPI",
        /// Username and password, protected only by TLS.
        Plain = "PLAIN",
        /// Salted challenge and response (RFC 5802, RFC 7677).
        ScramSha256 = "SCRAM-SHA-256",
        /// Salted challenge and response with the longer hash.
        ScramSha512 = "SCRAM-SHA-512",
        /// A bearer token (KIP-255, KIP-768).
        OauthBearer = "OAUTHBEARER",
        /// Amazon MSK IAM. The client presents the signed request over OAUTHBEARER.
        AwsMskIam = "AWS_MSK_IAM",
    }
}

choice! {
    /// The form of a key store or trust store, `ssl.keystore.type` and `ssl.truststore.type`.
    StoreType {
        /// Java's own key store.
        Jks = "JKS",
        /// PKCS #12.
        Pkcs12 = "PKCS12",
        /// PEM, in a file or inline (KIP-651).
        Pem = "PEM",
    }
}

choice! {
    /// A version of TLS, `ssl.protocol` and `ssl.enabled.protocols`.
    TlsVersion {
        /// TLS 1.2.
        Tls12 = "TLSv1.2",
        /// TLS 1.3.
        Tls13 = "TLSv1.3",
    }
}

choice! {
    /// Hostname verification, `ssl.endpoint.identification.algorithm`.
    EndpointIdentification {
        /// Verify the hostname as HTTPS does (RFC 2818).
        Https = "https",
        /// No hostname verification.
        Off = "",
    }
}

choice! {
    /// How a share consumer acknowledges records, `share.acknowledgement.mode`.
    ShareAcknowledgementMode {
        /// The next poll or commit accepts the delivered records.
        Implicit = "implicit",
        /// The application acknowledges each record.
        Explicit = "explicit",
    }
}

choice! {
    /// How a share consumer acquires records, `share.acquire.mode` (KIP-1206).
    ShareAcquireMode {
        /// Whole batches, which may exceed `max.poll.records`.
        BatchOptimized = "batch_optimized",
        /// At most `max.poll.records`.
        RecordLimit = "record_limit",
    }
}

choice! {
    /// The codec of produced batches, `compression.type`.
    Codec {
        /// No compression.
        None = "none",
        /// gzip.
        Gzip = "gzip",
        /// Snappy.
        Snappy = "snappy",
        /// LZ4.
        Lz4 = "lz4",
        /// Zstandard (KIP-110).
        Zstd = "zstd",
        /// librdkafka's name for a topic without a codec of its own.
        Inherit = "inherit",
    }
}

choice! {
    /// How a record's key selects its partition, `partitioner`. The names are librdkafka's.
    Partitioner {
        /// Java's hash; a record without a key goes to any partition.
        Murmur2Random = "murmur2_random",
        /// Java's hash.
        Murmur2 = "murmur2",
        /// CRC-32; a record with an empty key or none goes to any partition.
        ConsistentRandom = "consistent_random",
        /// CRC-32.
        Consistent = "consistent",
        /// FNV-1a; a record without a key goes to any partition.
        Fnv1aRandom = "fnv1a_random",
        /// FNV-1a.
        Fnv1a = "fnv1a",
        /// The key is ignored.
        Random = "random",
    }
}
