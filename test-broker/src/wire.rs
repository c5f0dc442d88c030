//! The byte layer between a connection and the API handlers: frames, request headers, validation
//! and response payloads.

mod frame;
mod guard;
mod header;
mod payload;
mod schema;

pub(crate) use frame::{FrameError, read_frame};
pub(crate) use guard::{Malformed, check};
pub(crate) use header::RequestHeader;
pub(crate) use payload::{Payload, PayloadWriter, put_compact, put_varint};
pub(crate) use schema::share::split_share_v2;
