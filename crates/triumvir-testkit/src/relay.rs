//! A stretch of network in front of any server: it delays what passes, or holds it back.
//!
//! It uses threads, because tokio's timers are too coarse for delays below a millisecond.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use crate::PortLease;
use crate::error::ClusterError;

/// The size of the read buffer.
const CHUNK_BYTES: usize = 64 << 10;

/// A running relay. After it is dropped, it accepts no connection, and passes nothing on.
#[derive(Debug)]
pub struct Relay {
    lease: PortLease,
    gate: Arc<Gate>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Open,
    Held,
    Dropped,
}

/// What happens to new connections. Open ones go on.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Entrance {
    /// They are passed on.
    Open,
    /// They are closed at once.
    Refuses,
    /// They never get an answer.
    Drops,
}

#[derive(Debug)]
struct Gate {
    entrance: Mutex<Entrance>,
    state: Mutex<State>,
    changed: Condvar,
}

impl Relay {
    /// Passes connections on to `target`. Everything takes `delay` in each direction.
    ///
    /// # Errors
    ///
    /// No port is free.
    pub fn start(target: SocketAddr, delay: Duration) -> Result<Self, ClusterError> {
        let lease = PortLease::take()?;
        let listener = TcpListener::bind(lease.address()).map_err(ClusterError::Proxy)?;
        let gate = Arc::new(Gate {
            entrance: Mutex::new(Entrance::Open),
            state: Mutex::new(State::Open),
            changed: Condvar::new(),
        });
        let own = gate.clone();
        thread::spawn(move || {
            for near in listener.incoming().flatten().take_while(|_| own.pass()) {
                let entrance = *own.entrance.lock();
                match entrance {
                    // If the server is down, this closes the connection.
                    Entrance::Open => drop(connect(&near, target, delay, &own)),
                    Entrance::Refuses => {}
                    Entrance::Drops => {
                        drop(thread::spawn(move || io::copy(&mut &near, &mut io::sink())))
                    }
                }
            }
        });
        Ok(Self { lease, gate })
    }

    /// The address that the relay listens on.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.lease.address()
    }

    /// Holds everything back, also the end of a connection, like a network that is cut.
    pub fn hold(&self) {
        self.gate.set(State::Held);
    }

    /// Sets what happens to new connections, like a firewall.
    #[doc(hidden)]
    pub fn set_entrance(&self, entrance: Entrance) {
        *self.gate.entrance.lock() = entrance;
    }

    /// Delivers what was held back.
    pub fn release(&self) {
        self.gate.set(State::Open);
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.gate.set(State::Dropped);
        // Wakes the thread that accepts.
        let _ = TcpStream::connect(self.address());
    }
}

impl Gate {
    fn set(&self, state: State) {
        *self.state.lock() = state;
        self.changed.notify_all();
    }

    /// Waits while the relay holds everything back. Returns false if it was dropped.
    fn pass(&self) -> bool {
        let mut state = self.state.lock();
        self.changed
            .wait_while(&mut state, |state| *state == State::Held);
        *state == State::Open
    }
}

fn connect(
    near: &TcpStream,
    target: SocketAddr,
    delay: Duration,
    gate: &Arc<Gate>,
) -> io::Result<()> {
    let far = TcpStream::connect(target)?;
    for (from, to) in [(near, &far), (&far, near)] {
        to.set_nodelay(true)?;
        copy(from.try_clone()?, to.try_clone()?, delay, gate.clone());
    }
    Ok(())
}

/// Copies one direction. An empty chunk is the end.
fn copy(mut from: TcpStream, mut to: TcpStream, delay: Duration, gate: Arc<Gate>) {
    let (sender, chunks) = mpsc::channel();
    thread::spawn(move || {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let count = from.read(&mut buffer).unwrap_or(0);
            let chunk = (Instant::now() + delay, buffer[..count].to_vec());
            if sender.send(chunk).is_err() || count == 0 {
                return;
            }
        }
    });
    thread::spawn(move || {
        for (due, chunk) in chunks {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if !gate.pass() || chunk.is_empty() || to.write_all(&chunk).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
}
