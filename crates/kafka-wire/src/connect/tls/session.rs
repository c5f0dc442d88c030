//! A TLS connection without its socket, on rustls's unbuffered interface.
//!
//! The caller refills [`Session::received`] and sends [`Session::unsent`]. Every method first
//! processes what has been received. The first error is final: later calls return it again, and
//! `unsent` holds the alert for the broker.
//!
//! This decrypts records where the socket's read has put them. tokio-rustls first moves each record
//! to the start of a second buffer, and then copies the plaintext out. With glibc 2.36 on AMD Zen
//! 3, that copy is far slower if its source and destination addresses differ by a few bytes more
//! than a multiple of 4 KiB.
//!
//! rustls 0.24 replaces the unbuffered interface. The upgrade should measure tokio-rustls again
//! before it rewrites this driver.

use std::io;
use std::sync::Arc;

use bytes::{Buf, BytesMut};
use rustls::client::{ClientConnectionData, UnbufferedClientConnection};
use rustls::pki_types::ServerName;
use rustls::unbuffered::{
    ConnectionState, EncodeError, EncodeTlsData, EncryptError, InsufficientSizeError, ReadTraffic,
    UnbufferedStatus, WriteTraffic,
};
use rustls::{ClientConfig, Error, ProtocolVersion};
use tokio::io::ReadBuf;

use super::ciphertext::Ciphertext;
use super::phase::Phase;

/// Room for the headers and tags of one write. rustls requests more if it needs it.
const WRITE_OVERHEAD: usize = 256;

/// The plaintext after which TLS 1.3 renews the sending key. A Java broker decrypts 2^37 bytes with
/// one key, and then requests a new one after each further record, which rustls takes for an
/// attack. Tests cannot send that much.
pub(super) const BYTES_PER_KEY: u64 = if cfg!(test) { 1 << 16 } else { 1 << 36 };

pub(super) struct Session {
    connection: UnbufferedClientConnection,
    pub(super) received: Ciphertext,
    pub(super) unsent: BytesMut,
    /// Decrypted bytes for which the reader had no room.
    unread: BytesMut,
    written_with_key: u64,
    is_peer_closed: bool,
    phase: Phase,
    error: Option<Error>,
}

/// What a caller needs from the connection.
enum Goal<'a, 'b> {
    Handshake,
    Read(&'a mut ReadBuf<'b>),
    Write(&'a [u8]),
    Close,
}

impl Session {
    pub(super) fn new(config: Arc<ClientConfig>, name: ServerName<'static>) -> io::Result<Self> {
        Ok(Self {
            connection: UnbufferedClientConnection::new(config, name).map_err(io::Error::other)?,
            received: Ciphertext::default(),
            unsent: BytesMut::new(),
            unread: BytesMut::new(),
            written_with_key: 0,
            is_peer_closed: false,
            phase: Phase::Opening,
            error: None,
        })
    }

    /// Whether the broker has sent `close_notify`.
    pub(super) const fn is_peer_closed(&self) -> bool {
        self.is_peer_closed
    }

    pub(super) const fn phase(&self) -> Phase {
        self.phase
    }

    /// Returns whether the handshake is complete.
    pub(super) fn handshake(&mut self) -> io::Result<bool> {
        if self.phase == Phase::Opening {
            self.phase = Phase::after_first_bytes(self.received.unprocessed());
        }
        self.advance(Goal::Handshake)?;
        let is_complete = !self.connection.is_handshaking();
        // A TLS 1.2 broker checks the client certificate before it finishes its handshake.
        if is_complete && self.connection.protocol_version() == Some(ProtocolVersion::TLSv1_2) {
            self.phase = Phase::Established;
        }
        Ok(is_complete)
    }

    /// Adds the available plaintext to `buf`, and returns its length. An error waits until the
    /// bytes before it have been read.
    pub(super) fn read(&mut self, buf: &mut ReadBuf<'_>) -> io::Result<usize> {
        let room = buf.remaining();
        let ready = self.unread.len().min(room);
        buf.put_slice(&self.unread[..ready]);
        self.unread.advance(ready);
        let result = match buf.remaining() {
            0 => Ok(()),
            _ => self.advance(Goal::Read(buf)),
        };
        match room - buf.remaining() {
            0 => result.map(|()| 0),
            count => Ok(count),
        }
    }

    pub(super) fn write(&mut self, plaintext: &[u8]) -> io::Result<()> {
        self.advance(Goal::Write(plaintext))?;
        self.written_with_key += plaintext.len() as u64;
        Ok(())
    }

    /// Queues `close_notify`, once.
    pub(super) fn close(&mut self) -> io::Result<()> {
        self.advance(Goal::Close)
    }

    fn advance(&mut self, goal: Goal<'_, '_>) -> io::Result<()> {
        if self.error.is_none()
            && let Err(error) = self.process(goal)
        {
            self.error = Some(error);
            self.queue_alert();
        }
        let error = self.error.clone();
        error.map_or(Ok(()), |error| {
            Err(io::Error::new(io::ErrorKind::InvalidData, error))
        })
    }

    /// Processes messages until the goal is reached or no complete one remains.
    fn process(&mut self, mut goal: Goal<'_, '_>) -> Result<(), Error> {
        let mut is_key_due = matches!(goal, Goal::Write(_))
            && self.written_with_key >= BYTES_PER_KEY
            && self.connection.protocol_version() == Some(ProtocolVersion::TLSv1_3);
        loop {
            let received = self.received.unprocessed();
            let UnbufferedStatus { mut discard, state } =
                self.connection.process_tls_records(received);
            let is_done = match state? {
                ConnectionState::ReadTraffic(records) => {
                    self.phase = Phase::Established;
                    discard += deliver(records, &mut goal, &mut self.unread)?;
                    matches!(&goal, Goal::Read(buf) if buf.remaining() == 0)
                }
                ConnectionState::EncodeTlsData(message) => {
                    encode(message, &mut self.unsent)?;
                    false
                }
                // The caller sends `unsent` in order, so later records cannot overtake these.
                ConnectionState::TransmitTlsData(messages) => {
                    messages.done();
                    false
                }
                ConnectionState::PeerClosed => {
                    self.is_peer_closed = true;
                    false
                }
                ConnectionState::WriteTraffic(traffic) if is_key_due => {
                    is_key_due = false;
                    self.written_with_key = 0;
                    traffic.refresh_traffic_keys()?;
                    false
                }
                ConnectionState::WriteTraffic(traffic) => {
                    encrypt(traffic, &goal, &mut self.unsent)?;
                    true
                }
                ConnectionState::BlockedHandshake | ConnectionState::Closed
                    if !matches!(goal, Goal::Write(_)) =>
                {
                    true
                }
                state => return Err(Error::General(format!("unexpected state {state:?}"))),
            };
            self.received.discard(discard);
            if is_done {
                return Ok(());
            }
        }
    }

    /// Adds the alert that rustls has prepared after an error to `unsent`. rustls returns its
    /// queued messages before it looks at the invalid input again.
    fn queue_alert(&mut self) {
        while self.connection.wants_write() {
            let received = self.received.unprocessed();
            let status = self.connection.process_tls_records(received);
            let Ok(ConnectionState::EncodeTlsData(message)) = status.state else {
                return;
            };
            if encode(message, &mut self.unsent).is_err() {
                return;
            }
        }
    }
}

/// Copies plaintext to the reader, and to `unread` what does not fit. Returns the further bytes of
/// ciphertext to discard.
fn deliver(
    mut records: ReadTraffic<'_, '_, ClientConnectionData>,
    goal: &mut Goal<'_, '_>,
    unread: &mut BytesMut,
) -> Result<usize, Error> {
    let mut discard = 0;
    while let Some(record) = records.next_record().transpose()? {
        let mut plaintext = record.payload;
        if let Goal::Read(buf) = goal {
            let fitting;
            (fitting, plaintext) = plaintext.split_at(plaintext.len().min(buf.remaining()));
            buf.put_slice(fitting);
        }
        unread.extend_from_slice(plaintext);
        discard += record.discard;
    }
    Ok(discard)
}

fn encode(
    mut message: EncodeTlsData<'_, ClientConnectionData>,
    unsent: &mut BytesMut,
) -> Result<(), Error> {
    append(unsent, 0, |room| match message.encode(room) {
        Ok(written) => Ok(Ok(written)),
        Err(EncodeError::InsufficientSize(size)) => Ok(Err(size)),
        Err(error) => Err(Error::General(error.to_string())),
    })
}

fn encrypt(
    mut traffic: WriteTraffic<'_, ClientConnectionData>,
    goal: &Goal<'_, '_>,
    unsent: &mut BytesMut,
) -> Result<(), Error> {
    let classify = |result| match result {
        Ok(written) => Ok(Ok(written)),
        Err(EncryptError::InsufficientSize(size)) => Ok(Err(size)),
        Err(EncryptError::EncryptExhausted) => Err(Error::EncryptError),
    };
    match goal {
        Goal::Handshake | Goal::Read(_) => Ok(()),
        Goal::Write(plaintext) => append(unsent, plaintext.len() + WRITE_OVERHEAD, |room| {
            classify(traffic.encrypt(plaintext, room))
        }),
        Goal::Close => append(unsent, WRITE_OVERHEAD, |room| {
            classify(traffic.queue_close_notify(room))
        }),
    }
}

/// Lets `write` append to `unsent`: in `room` bytes, or else in as many as it requests.
fn append(
    unsent: &mut BytesMut,
    mut room: usize,
    mut write: impl FnMut(&mut [u8]) -> Result<Result<usize, InsufficientSizeError>, Error>,
) -> Result<(), Error> {
    let start = unsent.len();
    let written = loop {
        unsent.resize(start + room, 0);
        match write(&mut unsent[start..]) {
            Ok(Ok(written)) => break Ok(written),
            Ok(Err(size)) => room = size.required_size,
            Err(error) => break Err(error),
        }
    };
    unsent.truncate(start + written.as_ref().unwrap_or(&0));
    written.map(drop)
}
