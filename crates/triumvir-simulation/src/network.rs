//! The network between the simulated processes. It delays data, holds it back while a way is cut, and breaks
//! connections. Data on one connection keeps its order, as in TCP.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep};
use triumvir_transport::{SimulatedNetwork, SimulatedStream};

use crate::trace::Trace;

/// How much may be on its way in one direction of a connection.
const WINDOW_BYTES: usize = 256 << 10;
/// How long a connection attempt waits for an answer, and the pause before its next packet.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const CONNECT_AGAIN: Duration = Duration::from_millis(250);

/// A simulated process, or the clients.
pub(crate) type NodeId = usize;

thread_local! {
    /// The process that is running.
    static RUNNING: Cell<NodeId> = const { Cell::new(0) };
}

/// Notes which process is running, so that the network knows who connects.
pub(crate) fn set_running(node: NodeId) {
    RUNNING.set(node);
}

/// The process that is running.
pub(crate) fn running() -> NodeId {
    RUNNING.get()
}

/// The network. Clones are the same one.
#[derive(Clone)]
pub(crate) struct Network(Arc<Mutex<State>>);

struct State {
    now: Duration,
    random: StdRng,
    /// The shortest and the longest usual way.
    latency: (Duration, Duration),
    listeners: BTreeMap<SocketAddr, (NodeId, UnboundedSender<SimulatedStream>)>,
    connections: BTreeMap<u64, Connection>,
    next: u64,
    /// Ways on which nothing arrives, each with its end.
    cut: BTreeMap<(NodeId, NodeId), Duration>,
    /// Where the connections of a process to an address really go.
    forwarded: BTreeMap<(NodeId, SocketAddr), SocketAddr>,
    trace: Trace,
}

/// A connection: what travels to each of its two ends.
struct Connection {
    ends: [End; 2],
    broken: bool,
}

struct End {
    node: NodeId,
    /// What is on its way to this end, with the time of its arrival. An empty packet is the end of the data.
    packets: VecDeque<(Duration, Vec<u8>)>,
    arrived: VecDeque<u8>,
    /// How much is on its way or was not read yet.
    unread: usize,
    has_ended: bool,
    reader: Option<Waker>,
    /// Waits until there is room for more.
    writer: Option<Waker>,
    is_dropped: bool,
}

impl End {
    fn new(node: NodeId) -> Self {
        Self {
            node,
            packets: VecDeque::new(),
            arrived: VecDeque::new(),
            unread: 0,
            has_ended: false,
            reader: None,
            writer: None,
            is_dropped: false,
        }
    }

    fn wake(&mut self) {
        let waiting = [self.reader.take(), self.writer.take()];
        waiting.into_iter().flatten().for_each(Waker::wake);
    }
}

impl Network {
    pub(crate) fn new(seed: u64, latency: (Duration, Duration), trace: Trace) -> Self {
        Self(Arc::new(Mutex::new(State {
            now: Duration::ZERO,
            random: StdRng::seed_from_u64(seed),
            latency,
            listeners: BTreeMap::new(),
            connections: BTreeMap::new(),
            next: 0,
            cut: BTreeMap::new(),
            forwarded: BTreeMap::new(),
            trace,
        })))
    }

    /// Nothing that `from` sends arrives at `to` before `until`.
    pub(crate) fn cut(&self, from: NodeId, to: NodeId, until: Duration) {
        let mut state = self.lock();
        let end = state.cut.entry((from, to)).or_default();
        *end = until.max(*end);
    }

    /// From now on, `node` reaches `to` when it connects to `address`.
    pub(crate) fn forward(&self, node: NodeId, address: SocketAddr, to: SocketAddr) {
        self.lock().forwarded.insert((node, address), to);
    }

    /// Breaks the connections of `node`, or those with `other`. What is on its way is lost.
    pub(crate) fn break_connections(&self, node: NodeId, other: Option<NodeId>) {
        let mut state = self.lock();
        for connection in state.connections.values_mut() {
            let ends = connection.ends.each_ref().map(|end| end.node);
            if ends.contains(&node) && other.is_none_or(|other| ends.contains(&other)) {
                connection.broken = true;
                connection.ends.iter_mut().for_each(End::wake);
            }
        }
    }

    /// Closes the ports of `node`, because its process has ended.
    pub(crate) fn close_ports(&self, node: NodeId) {
        let mut state = self.lock();
        let ports = std::mem::take(&mut state.listeners);
        let (closed, open) = ports
            .into_iter()
            .partition(|(_, (owner, _))| *owner == node);
        state.listeners = open;
        drop(state);
        // This can drop connections that were not accepted yet, which need the lock.
        drop::<BTreeMap<_, _>>(closed);
    }

    /// Delivers what has arrived by `now`.
    pub(crate) fn deliver(&self, now: Duration) {
        let mut state = self.lock();
        let state = &mut *state;
        state.now = now;
        state.cut.retain(|_, until| *until > now);
        for (id, connection) in &mut state.connections {
            for side in 0..2 {
                let from = connection.ends[1 - side].node;
                let end = &mut connection.ends[side];
                if end.packets.is_empty() || state.cut.contains_key(&(from, end.node)) {
                    continue;
                }
                let has_arrived = |(due, _): &(Duration, Vec<u8>)| *due <= now;
                while end.packets.front().is_some_and(has_arrived)
                    && let Some((_, data)) = end.packets.pop_front()
                {
                    state.trace.packet(now, *id, (from, end.node), &data);
                    // Data for a closed connection is answered with a reset.
                    connection.broken |= end.is_dropped && !data.is_empty();
                    end.has_ended |= data.is_empty();
                    end.arrived.extend(data);
                    end.wake();
                }
            }
            if connection.broken {
                connection.ends.iter_mut().for_each(End::wake);
            }
        }
        state.connections.retain(|_, connection| {
            let [one, other] = &connection.ends;
            !(one.is_dropped && other.is_dropped)
        });
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// One attempt to connect. `None` if no answer arrives.
    fn attempt(&self, from: NodeId, address: SocketAddr) -> Option<io::Result<SimulatedStream>> {
        let mut state = self.lock();
        let address = state.forwarded.get(&(from, address)).unwrap_or(&address);
        let Some((to, listener)) = state.listeners.get(address) else {
            return Some(Err(io::ErrorKind::ConnectionRefused.into()));
        };
        let (to, listener) = (*to, listener.clone());
        if state.cut.contains_key(&(from, to)) || state.cut.contains_key(&(to, from)) {
            return None;
        }
        state.next += 1;
        let id = state.next;
        let ends = [End::new(from), End::new(to)];
        let broken = false;
        state.connections.insert(id, Connection { ends, broken });
        drop(state);
        let [own, other] = [0, 1].map(|side| Stream {
            network: self.clone(),
            id,
            side,
        });
        let accepted = listener.send(Box::new(other));
        Some(match accepted {
            Ok(()) => Ok(Box::new(own)),
            Err(_) => Err(io::ErrorKind::ConnectionRefused.into()),
        })
    }
}

impl State {
    /// How long the next packet takes. A few take very long.
    fn latency(&mut self) -> Duration {
        let (min, max) = self.latency;
        let usual = self.random.random_range(min..=max);
        match self.random.random_range(0..200) {
            0 => usual * 20,
            _ => usual,
        }
    }
}

impl SimulatedNetwork for Network {
    fn listen(&self, address: SocketAddr) -> io::Result<UnboundedReceiver<SimulatedStream>> {
        let (sender, connections) = unbounded_channel();
        let mut state = self.lock();
        if state.listeners.contains_key(&address) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        state.listeners.insert(address, (RUNNING.get(), sender));
        Ok(connections)
    }

    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<SimulatedStream>> {
        let (network, from, address) = (self.clone(), RUNNING.get(), address.parse());
        Box::pin(async move {
            let address = address.map_err(|_| io::Error::from(io::ErrorKind::NotFound))?;
            let until = Instant::now() + CONNECT_TIMEOUT;
            loop {
                let round_trip = network.lock().latency() * 2;
                sleep(round_trip).await;
                if let Some(answer) = network.attempt(from, address) {
                    return answer;
                }
                if Instant::now() >= until {
                    return Err(io::ErrorKind::TimedOut.into());
                }
                sleep(CONNECT_AGAIN).await;
            }
        })
    }
}

/// One end of a connection.
struct Stream {
    network: Network,
    id: u64,
    side: usize,
}

impl Stream {
    /// Calls `act` with the connection, unless it is broken.
    fn with<T>(
        &self,
        act: impl FnOnce(&mut Connection) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        match self.network.lock().connections.get_mut(&self.id) {
            Some(connection) if !connection.broken => act(connection),
            _ => Poll::Ready(Err(io::ErrorKind::ConnectionReset.into())),
        }
    }

    /// Sends `data`. Nothing is the end of the data.
    fn send(&self, data: &[u8]) {
        let mut state = self.network.lock();
        let mut due = state.now + state.latency();
        let Some(connection) = state.connections.get_mut(&self.id) else {
            return;
        };
        let to = &mut connection.ends[1 - self.side];
        if let Some((last, _)) = to.packets.back() {
            due = due.max(*last);
        }
        to.unread += data.len();
        to.packets.push_back((due, data.to_vec()));
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.with(|connection| {
            let end = &mut connection.ends[self.side];
            if end.arrived.is_empty() && !end.has_ended {
                end.reader = Some(context.waker().clone());
                return Poll::Pending;
            }
            let (first, _) = end.arrived.as_slices();
            let count = first.len().min(buffer.remaining());
            buffer.put_slice(&first[..count]);
            end.arrived.drain(..count);
            end.unread -= count;
            if let Some(writer) = end.writer.take() {
                writer.wake();
            }
            Poll::Ready(Ok(()))
        })
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        let room = self.with(|connection| {
            let to = &mut connection.ends[1 - self.side];
            if to.unread >= WINDOW_BYTES {
                to.writer = Some(context.waker().clone());
                return Poll::Pending;
            }
            Poll::Ready(Ok(data.len().min(WINDOW_BYTES - to.unread)))
        });
        if let Poll::Ready(Ok(count @ 1..)) = room {
            self.send(&data[..count]);
        }
        room
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.send(&[]);
        Poll::Ready(Ok(()))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.send(&[]);
        let mut state = self.network.lock();
        if let Some(connection) = state.connections.get_mut(&self.id) {
            connection.ends[self.side].is_dropped = true;
        }
    }
}
