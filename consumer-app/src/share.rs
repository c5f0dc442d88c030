//! Share groups (KIP-932): members take records from the same partitions and acknowledge them
//! individually.
//!
//! ```no_run
//! use std::time::Duration;
//! use consumer_app::Consumer;
//! use consumer_app::share::AcknowledgeType;
//!
//! # async fn example() -> consumer_app::Result<()> {
//! let mut consumer = Consumer::builder()
//!     .bootstrap_servers("localhost:9092")
//!     .group_id("thumbnails")
//!     .set("share.acknowledgement.mode", "explicit")
//!     .build_share()
//!     .await?;
//! consumer.subscribe(["uploads"]).await?;
//! loop {
//!     for record in &consumer.poll(Duration::from_secs(1)).await? {
//!         println!("delivery {}: {:?}", record.delivery_count(), record.value());
//!         consumer.acknowledge(&record, AcknowledgeType::Accept)?;
//!     }
//! }
//! # }
//! ```
//!
//! There is no order, and the broker drops a record after `share.delivery.count.limit` deliveries.
//! The guide is [`crate::guide::share_groups`].

mod consumer;
mod downloads;
mod reader;
mod records;
mod results;
mod unreadable;

pub use kafka_wire::share::AcknowledgeType;
pub use share_actor::{AcknowledgeError, Acknowledged, ShareError, ShareMetrics};

pub use self::consumer::ShareConsumer;
pub use self::records::{Receipt, ShareRecord, ShareRecords, ShareRecordsIter};
pub use self::results::CommitResults;
pub use crate::error::unconfirmed::Unconfirmed;
