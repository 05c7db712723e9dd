//! The socket of a connection. A task copies between it and the client library, for three reasons:
//!
//! - The library does not hand on what the broker says about itself, why it rejects a message in a transaction, or always
//!   why it closes the connection.
//! - The library does not fail messages without an answer when the socket closes.
//! - The library would keep the socket of a dropped connection, and spin, until the broker answers.

use std::io;
use std::sync::Arc;

use fe2o3_amqp::types::definitions::Error;
use fe2o3_amqp::types::messaging::DeliveryState;
use fe2o3_amqp::types::performatives::{Close, Disposition, Open};
use fe2o3_amqp::types::primitives::Value;
use parking_lot::{Mutex, MutexGuard};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::io::{BufReader, DuplexStream, copy_buf, duplex, split};
use tokio::sync::SetOnce;
use tokio::task::AbortHandle;

const BUFFER_BYTES: usize = 64 << 10;
/// What the library announces.
const FRAME_BYTES_MAX: usize = fe2o3_amqp::connection::DEFAULT_MAX_FRAME_SIZE as usize;
/// The size of a protocol header, and of the header of a frame.
const HEADER_BYTES: usize = 8;

/// How the encodings of these types begin.
const OPEN: &[u8] = &[0, 0x53, 0x10];
const DISPOSITION: &[u8] = &[0, 0x53, 0x15];
const CLOSE: &[u8] = &[0, 0x53, 0x18];
const REJECTED: &[u8] = &[0, 0x53, 0x25];

/// Closes the socket when it is dropped.
#[derive(Debug)]
pub(crate) struct Wire {
    pub(crate) heard: Arc<Heard>,
    task: AbortHandle,
}

/// What the broker has said. It is noted before the library gets it.
#[derive(Debug, Default)]
pub(crate) struct Heard {
    notes: Mutex<Notes>,
    is_closed: SetOnce<()>,
}

#[derive(Debug, Default)]
pub(crate) struct Notes {
    pub(crate) product: String,
    /// Why it rejected a message: the first time since this was taken.
    pub(crate) rejection: Option<Error>,
    /// Why the connection has ended.
    pub(crate) end: Option<String>,
}

impl Wire {
    /// Returns the stream for the library, too.
    pub(crate) fn start(
        socket: impl AsyncRead + AsyncWrite + Send + 'static,
    ) -> (Self, DuplexStream) {
        let (ours, theirs) = duplex(BUFFER_BYTES);
        let heard = Arc::new(Heard::default());
        let task = tokio::spawn(pump(socket, ours, heard.clone())).abort_handle();
        (Self { heard, task }, theirs)
    }
}

impl Drop for Wire {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn pump(socket: impl AsyncRead + AsyncWrite, library: DuplexStream, heard: Arc<Heard>) {
    let (from_broker, mut to_broker) = split(socket);
    let (from_library, mut to_library) = split(library);
    let mut from_library = BufReader::with_capacity(BUFFER_BYTES, from_library);
    let send = async {
        // After a failure, the broker's last words may still be there to read.
        let _ = copy_buf(&mut from_library, &mut to_broker).await;
        std::future::pending().await
    };
    let receive = async {
        let mut from_broker = BufReader::new(from_broker);
        loop {
            let frame = next_frame(&mut from_broker).await?;
            heard.note(&frame);
            to_library.write_all(&frame).await?;
        }
    };
    let ended: io::Result<()> = tokio::select! {
        ended = send => ended,
        ended = receive => ended,
    };
    heard.notes().end.get_or_insert(match ended {
        Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => error.to_string(),
        _ => "the broker has closed the connection".to_owned(),
    });
    let _ = heard.is_closed.set(());
}

/// A frame, or a protocol header.
async fn next_frame(broker: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut header = [0; HEADER_BYTES];
    broker.read_exact(&mut header).await?;
    let mut frame = header.to_vec();
    if !header.starts_with(b"AMQP") {
        let [size @ .., words, kind, _, _] = header;
        let size = u32::from_be_bytes(size) as usize;
        if words < 2 || kind > 1 || !(4 * usize::from(words)..=FRAME_BYTES_MAX).contains(&size) {
            return Err(io::Error::other(
                "this port does not speak AMQP 1.0, or it needs amqps://",
            ));
        }
        frame.resize(size, 0);
        broker.read_exact(&mut frame[HEADER_BYTES..]).await?;
    }
    Ok(frame)
}

impl Heard {
    pub(crate) fn notes(&self) -> MutexGuard<'_, Notes> {
        self.notes.lock()
    }

    /// Waits for a call of the library, or says why the socket is closed. The library would wait for an answer forever.
    pub(crate) async fn until_closed<T>(&self, call: impl Future<Output = T>) -> Result<T, String> {
        tokio::select! {
            biased;
            answer = call => Ok(answer),
            _ = self.is_closed.wait() => Err(self.explain("")),
        }
    }

    /// Why a call has failed with this error of the library.
    pub(crate) fn explain(&self, error: impl ToString) -> String {
        let end = self.notes().end.clone();
        end.unwrap_or_else(|| error.to_string())
    }

    fn note(&self, frame: &[u8]) -> Option<()> {
        let body = frame.get(4 * usize::from(frame[4])..)?;
        match body.get(..3)? {
            OPEN => {
                let open: Open = serde_amqp::from_slice(body).ok()?;
                if let Value::String(product) = open.properties?.get("product")? {
                    self.notes().product.clone_from(product);
                }
            }
            DISPOSITION if body.windows(3).any(|bytes| bytes == REJECTED) => {
                let disposition: Disposition = serde_amqp::from_slice(body).ok()?;
                if let DeliveryState::Rejected(rejected) = disposition.state? {
                    self.notes().rejection.get_or_insert(rejected.error?);
                }
            }
            CLOSE => {
                let close: Close = serde_amqp::from_slice(body).ok()?;
                self.notes().end.get_or_insert(describe(&close.error?));
            }
            _ => {}
        }
        Some(())
    }
}

/// An error of the broker, in its own words.
pub(crate) fn describe(error: &Error) -> String {
    let condition = || format!("{:?}", error.condition);
    error.description.clone().unwrap_or_else(condition)
}
