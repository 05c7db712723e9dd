//! The life of a copy: it stands by until it gets the lock, works for a term, and stands by again.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpSocket;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until};
use triumvir_participant::{Config, StartError};
use triumvir_transport::Credentials;

use super::announce::{self, Leader};
use super::term::{End, Memory, Start};
use super::{Host, JournalServer, Lock, Settings, State, next_tick};
use crate::database::Missed;

/// How often a standby tries the lock. Most of the CPU time of an idle replica goes into this.
const TRY_EVERY: Duration = Duration::from_millis(250);
/// How often a copy without a leader looks whether it has one.
const LOOK_EVERY: Duration = Duration::from_millis(25);
/// The pause until a session that is being ended has released the lock.
const ENDING: Duration = Duration::from_millis(5);
/// How long a copy without a leader waits for the lock, and for a holder. So a copy with a leader comes first, and the
/// last one that is left still gets the lock.
const WITHOUT_LEADER: Duration = Duration::from_secs(5);
/// The pauses while the database cannot be reached. After its failover, commits wait for one.
const RETRY_MIN: Duration = TRY_EVERY.saturating_add(Duration::from_millis(100));
const RETRY_MAX: Duration = Duration::from_secs(1);
/// The pause after a problem that an operator must fix.
const PROBLEM: Duration = Duration::from_secs(2);

const DIRECTORY: &str =
    "an adapter with a data directory has the lock; this copy waits until that adapter is removed";

impl State {
    /// Whether only an adapter with a data directory is in the way. That is no fault.
    pub(super) fn waits_for_directory(&self) -> bool {
        matches!(self, Self::Trouble(why) if why == DIRECTORY)
    }
}

/// One copy.
pub(super) struct Copy<S: JournalServer> {
    pub(super) settings: Settings,
    pub(super) server: S,
    pub(super) host: Arc<dyn Host>,
    pub(super) start: Start<S::Facts>,
    pub(super) leader: Leader,
    credentials: Credentials,
    state: watch::Sender<State>,
    /// Keeps the port between the terms, so that its address stays the same. It refuses connections.
    pub(super) port: Option<TcpSocket>,
}

impl<S: JournalServer> Copy<S> {
    pub(super) fn new(
        mut settings: Settings,
        server: S,
        host: Arc<dyn Host>,
        start: Start<S::Facts>,
    ) -> Result<Self, StartError> {
        let config = &mut settings.participant;
        config.data = "unused".into();
        config.check()?;
        let credentials = config.credentials()?;
        config.advertise.get_or_insert(config.listen.to_string());
        Ok(Self {
            settings,
            server,
            host,
            start,
            leader: Leader::default(),
            credentials,
            state: watch::Sender::new(State::Starting),
            port: None,
        })
    }

    pub(super) fn state(&self) -> watch::Receiver<State> {
        self.state.subscribe()
    }

    pub(super) fn address(&self) -> String {
        let advertised = self.settings.participant.advertise.clone();
        advertised.unwrap_or_default()
    }

    pub(super) fn listen(&self) -> SocketAddr {
        self.settings.participant.listen
    }

    /// Runs until `stop` is sent or dropped.
    pub(super) async fn run(self, stop: oneshot::Receiver<()>) {
        self.host.enter_thread();
        let (config, address) = (&self.settings.participant, self.address());
        tokio::select! {
            _ = stop => {}
            () = self.take_turns() => {}
            () = announce::run(config, &self.credentials, &address, self.state(), &self.leader) => {}
            () = self.credentials.clone().watch() => {}
        }
        // The task of the connection closes it, which releases the lock.
        tokio::task::yield_now().await;
    }

    async fn take_turns(&self) {
        let mut memory = Memory::new(&self.settings);
        let mut pause = RETRY_MIN;
        loop {
            let began = Instant::now();
            let end = match self.wait_for_lock(&memory).await {
                Ok(connection) => self.hold(connection, &mut memory).await,
                Err(missed) => missed.into(),
            };
            if began.elapsed() > RETRY_MAX {
                pause = RETRY_MIN;
            }
            match end {
                End::Trouble(why) => {
                    self.set(State::Trouble(why));
                    // A standby comes first: this copy may be the reason.
                    sleep(pause).await;
                    pause = (pause * 2).min(RETRY_MAX);
                }
                End::Problem(why) => {
                    self.set(State::Problem(why));
                    sleep(PROBLEM).await;
                }
                End::Refused(why) => {
                    self.set(State::Refused(why));
                    sleep(if memory.is_about_to_replace() {
                        ENDING
                    } else {
                        PROBLEM
                    })
                    .await;
                }
            }
        }
    }

    /// Connects, and returns when the connection has the lock.
    async fn wait_for_lock(&self, memory: &Memory) -> Result<S::Connection, Missed<String>> {
        let mut connection = self.server.open().await?;
        let (mut tried, mut is_ending) = (Instant::now(), false);
        let mut held = None;
        loop {
            let idle_max = match self.leader.is_known() {
                true => self.settings.takeover_after,
                false if is_ending || tried.elapsed() >= WITHOUT_LEADER => {
                    self.settings.takeover_after + WITHOUT_LEADER
                }
                false => {
                    sleep(LOOK_EVERY).await;
                    continue;
                }
            };
            let lock = self.server.lock(&mut connection, idle_max).await;
            let lock = lock.map_err(Missed::Database)?;
            (tried, is_ending) = (Instant::now(), lock == Lock::Ending);
            match lock {
                Lock::Taken => return Ok(connection),
                Lock::Directory => self.set(State::Trouble(DIRECTORY.to_owned())),
                // Copies that the cluster refuses take turns, and each has the lock only for a moment.
                Lock::Copy
                    if memory.is_refused() && held.get_or_insert(tried).elapsed() < PROBLEM => {}
                Lock::Copy if *self.state.borrow() == State::Standby => {}
                Lock::Copy => self.set(State::Standby),
                Lock::Ending => tracing::debug!("ending the session of a holder that is silent"),
            }
            sleep_until(next_tick(if is_ending { ENDING } else { TRY_EVERY })).await;
        }
    }

    /// Publishes and logs a change.
    pub(super) fn set(&self, state: State) {
        // Also if the state stays the same: a refused term has set them, too.
        let holds = matches!(state, State::Holder { .. });
        metrics::gauge!("triumvir_adapter_holder").set(u8::from(holds));
        let is_up = holds || state == State::Standby || state.waits_for_directory();
        metrics::gauge!("triumvir_adapter_up").set(u8::from(is_up));
        if *self.state.borrow() == state {
            return;
        }
        let name = &self.settings.participant.name;
        match &state {
            State::Standby => tracing::info!(name, "standing by"),
            State::Holder { registered: false } => tracing::info!(name, "taking over"),
            State::Holder { registered: true } => tracing::info!(name, "this copy is the holder"),
            State::Trouble(why) => tracing::warn!(name, why, "this copy cannot work now"),
            State::Problem(why) | State::Refused(why) => tracing::error!(
                name,
                why,
                "this copy cannot work until an operator has fixed a problem"
            ),
            State::Starting => {}
        }
        self.state.send_replace(state);
    }
}

/// Reserves the port of a copy, and puts it into `config`.
pub(super) fn keep_port(config: &mut Config) -> Result<TcpSocket, StartError> {
    let listen = config.listen;
    let (port, local) = reserve(listen).map_err(|source| StartError::Listen { listen, source })?;
    config.listen = local;
    // Port 0 stands for the port that was chosen.
    let given = config.advertise.as_deref();
    if let Some(host) = given.and_then(|given| given.strip_suffix(":0")) {
        config.advertise = Some(format!("{host}:{}", local.port()));
    }
    Ok(port)
}

/// Binds `address` without listening. The listener of a term can bind it, too.
fn reserve(address: SocketAddr) -> io::Result<(TcpSocket, SocketAddr)> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    // Connections of the former process may still be closing.
    socket.set_reuseaddr(address.port() != 0)?;
    socket.bind(address)?;
    socket.set_reuseaddr(true)?;
    let local = socket.local_addr()?;
    Ok((socket, local))
}
