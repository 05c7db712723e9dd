//! Participants that run in a replica's process, and use its port and its certificate. The replica passes their calls on
//! through memory, so that each runs on its own threads, and checks its callers itself.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use hyper_util::rt::TokioIo;
use parking_lot::{Mutex, MutexGuard};
use tokio::io::DuplexStream;
use tokio::sync::mpsc;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Request, Response};
use tonic::transport::Endpoint;
use tower::{ServiceExt as _, service_fn};
use triumvir_wire::{Code, Failure};

use crate::permissions::{CALLER_METADATA, CLEAR_TEXT};
use crate::{Listener, Timeouts};

/// The participant for which a call is meant. One with a port of its own ignores this.
pub const PARTICIPANT_METADATA: &str = "triumvir-participant";

/// How many calls may wait for a participant that does not take them.
const WAITING_MAX: usize = 64;
const BUFFER_BYTES: usize = 64 << 10;

/// The participants on the port of one replica. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct Guests(Arc<Mutex<Doors>>);

type Doors = BTreeMap<String, mpsc::Sender<DuplexStream>>;

/// The place of a participant on a replica's port.
#[derive(Clone, Debug)]
pub struct Guest {
    /// The port.
    pub among: Guests,
    /// The id in the replica's certificate, if it is known yet.
    pub replica: Option<u64>,
}

impl PartialEq for Guest {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.among.0, &other.among.0) && self.replica == other.replica
    }
}

impl Eq for Guest {}

impl Guests {
    /// The calls for the participant `name`, until the listener is dropped. The replica listens on `address`.
    #[must_use]
    pub fn listen(&self, name: &str, address: SocketAddr) -> Listener {
        let (door, connections) = mpsc::channel(WAITING_MAX);
        self.doors().insert(name.to_owned(), door);
        Listener::of_guest(address, connections)
    }

    /// Lets the participant `name` answer a call that [`Permissions`](crate::Permissions) has admitted. Such calls are
    /// rare or last long, so each gets a connection of its own.
    ///
    /// # Errors
    ///
    /// The participant does not work in this process now, or does not answer.
    pub async fn pass(
        &self,
        name: &str,
        mut request: Request<Body>,
    ) -> Result<Response<Body>, Failure> {
        let (near, far) = tokio::io::duplex(BUFFER_BYTES);
        let door = self.doors().get(name).cloned();
        if door.is_none_or(|door| door.try_send(far).is_err()) {
            let detail = format!("the participant {name:?} does not work in this replica now");
            return Err(Failure::new(Code::Unreachable, detail));
        }
        // A call that names no caller would count as one of the replica.
        let caller = request.headers_mut().entry(CALLER_METADATA);
        caller.or_insert(HeaderValue::from_static(CLEAR_TEXT));
        let mut near = Some(TokioIo::new(near));
        let once = move |_| {
            std::future::ready(
                near.take()
                    .ok_or_else(|| io::Error::from(io::ErrorKind::NotConnected)),
            )
        };
        let channel = Endpoint::from_static("http://participant")
            .http2_keep_alive_interval(Timeouts::default().probe_every)
            .connect_with_connector_lazy(service_fn(once));
        let broken = |error| Failure::from_status(&Status::from_error(Box::new(error)));
        channel.oneshot(request).await.map_err(broken)
    }

    fn doors(&self) -> MutexGuard<'_, Doors> {
        self.0.lock()
    }
}
