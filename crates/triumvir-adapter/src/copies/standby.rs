//! The life of a copy: it stands by until it gets the lock, works for a term, and stands by again.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::net::TcpSocket;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until};
use triumvir_participant::{Config, StartError};
use triumvir_transport::Credentials;
use triumvir_wire::v1::CopyFault;

use super::admission::Plan;
use super::announce::{Contact, Notes};
use super::checkup::Checkups;
use super::dev::NEVER;
use super::orders::{JournalState, Permit};
use super::panics::Panics;
use super::term::{End, Memory, Start};
use super::{Host, JournalServer, Lock, Settings, Signs, State, next_tick};

/// How often a standby tries the lock. Most of the CPU time of an idle replica goes into this.
const TRY_EVERY: Duration = Duration::from_millis(250);
/// How often a copy without a leader looks whether it has one.
const LOOK_EVERY: Duration = Duration::from_millis(25);
/// The pause until a session that is being ended has released the lock.
const ENDING: Duration = Duration::from_millis(5);
/// How long a copy without a leader waits for the lock, and for a holder. So a copy with a leader comes first, and the
/// last one that is left still gets the lock.
const WITHOUT_LEADER: Duration = Duration::from_secs(5);
/// The same for a copy that has failed its checkup.
const WHILE_AILING: Duration = Duration::from_secs(1);
/// The pauses while the database cannot be reached. After its failover, commits wait for one.
const RETRY_MIN: Duration = TRY_EVERY.saturating_add(Duration::from_millis(100));
const RETRY_MAX: Duration = Duration::from_secs(1);
/// The pause after a problem that an operator must fix.
const PROBLEM: Duration = Duration::from_secs(2);
/// How long a refusal stays on display while others have the lock, and do not show that the cluster has accepted them.
const STILL_REFUSED: Duration = Duration::from_secs(120);

const DIRECTORY: &str =
    "an adapter with a data directory has the lock; this copy waits until that adapter is removed";
const DETACHED: &str =
    "an operator has detached it from its database until the participant is resumed";

/// One copy.
pub(super) struct Copy<S: JournalServer> {
    pub(super) settings: Settings,
    pub(super) server: S,
    pub(super) host: Arc<dyn Host>,
    pub(super) start: Start<S::Facts>,
    pub(super) contact: Contact,
    pub(super) credentials: Credentials,
    pub(super) state: watch::Sender<State>,
    pub(super) notes: watch::Sender<Notes>,
    pub(super) checkups: Checkups,
    pub(super) panics: Panics,
    /// What the holder showed when this copy last stood by.
    pub(super) holder: Cell<Signs>,
    pub(super) permit: RefCell<Option<Permit>>,
    /// The last journal that was refused because it had gone back, and since when.
    pub(super) gone_back: Cell<Option<(JournalState, Instant)>>,
    /// The last of those that may not go on by itself.
    pub(super) left_to_operator: Cell<Option<JournalState>>,
    /// Notified when there is a new permit.
    pub(super) is_permitted: Notify,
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
            contact: Contact::default(),
            credentials,
            state: watch::Sender::new(State::Starting),
            notes: watch::Sender::default(),
            checkups: Checkups::default(),
            panics: Panics::default(),
            holder: Cell::default(),
            permit: RefCell::default(),
            gone_back: Cell::default(),
            left_to_operator: Cell::default(),
            is_permitted: Notify::new(),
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
        self.panics.enter_thread();
        self.host.enter_thread();
        metrics::counter!("triumvir_adapter_terms_total").increment(0);
        metrics::counter!("triumvir_adapter_errors_total").increment(0);
        let announce = async {
            // An order can panic.
            while AssertUnwindSafe(self.announce())
                .catch_unwind()
                .await
                .is_err()
            {
                sleep(PROBLEM).await;
            }
        };
        tokio::select! {
            _ = stop => {}
            () = self.work() => {}
            () = announce => {}
            () = self.repeat_revocations() => {}
            () = self.credentials.clone().watch() => {}
        }
        // The process may go on without this copy.
        self.host.term_ended();
        metrics::gauge!("triumvir_adapter_holder").set(f64::NAN);
        metrics::gauge!("triumvir_adapter_up").set(f64::NAN);
        metrics::gauge!("triumvir_certificate_end_timestamp_seconds").set(f64::NAN);
        metrics::gauge!("triumvir_callers_refused").set(f64::NAN);
        // The task of the connection closes it, which releases the lock.
        tokio::task::yield_now().await;
    }

    /// Takes turns, except after a panic and while the copy is detached. Never returns.
    async fn work(&self) {
        let mut memory = Memory::new(&self.settings);
        let mut detached = self.contact.detached.subscribe();
        loop {
            let panic = tokio::select! {
                _ = AssertUnwindSafe(self.take_turns(&mut memory)).catch_unwind() => Some(self.panics.take()),
                panic = self.panics.next() => Some(panic),
                _ = detached.wait_for(|detached| *detached) => None,
            };
            self.host.term_ended();
            if let Some(panic) = panic {
                let why =
                    format!("the adapter has panicked, which is a bug, and starts again: {panic}");
                self.fail(CopyFault::Panic, State::Problem(why));
                sleep(PROBLEM).await;
                self.panics.take();
            } else {
                // The server needs a moment to end the sessions.
                sleep(TRY_EVERY).await;
                self.fail(CopyFault::Detached, State::Trouble(DETACHED.to_owned()));
                // `self` has the sender.
                let _ = detached.wait_for(|detached| !detached).await;
                self.set(State::Starting);
            }
        }
    }

    async fn take_turns(&self, memory: &mut Memory) {
        let mut pause = RETRY_MIN;
        loop {
            let began = Instant::now();
            let (Ok(end) | Err(end)) = self.take_turn(memory).await;
            if began.elapsed() > RETRY_MAX {
                pause = RETRY_MIN;
            }
            let (fault, state) = match end {
                End::Database(why) => (CopyFault::Database, State::Trouble(why)),
                End::Trouble(why) => (CopyFault::Unspecified, State::Trouble(why)),
                End::Problem(why) => (CopyFault::Database, State::Problem(why)),
                End::Refused(fault, why) => (fault, State::Refused(why)),
            };
            let wait = match state {
                // A standby comes first: this copy may be the reason.
                State::Trouble(_) => {
                    let longer = RETRY_MAX.min(2 * pause);
                    std::mem::replace(&mut pause, longer)
                }
                State::Refused(_)
                    if memory.is_about_to_replace() && fault != CopyFault::HolderElsewhere =>
                {
                    ENDING
                }
                _ => PROBLEM,
            };
            self.fail(fault, state);
            let rest = async {
                let until = Instant::now() + wait;
                if wait == PROBLEM {
                    self.release_while_refused(fault).await;
                }
                sleep_until(until).await;
            };
            tokio::select! {
                biased;
                () = self.is_permitted.notified() => {}
                () = rest => {}
            }
        }
    }

    /// Connects, stands by, and works for a term.
    async fn take_turn(&self, memory: &mut Memory) -> Result<End, End> {
        let mut connection = self.server.open().await?;
        self.look(&mut connection).await?;
        let turn = async {
            let is_witness = self.wait_for_lock(&mut connection, memory).await?;
            self.hold(connection, is_witness, memory).await
        };
        tokio::select! {
            biased;
            end = self.check_up() => Ok(end),
            end = turn => end,
        }
    }

    /// Returns when `connection` has the lock, and whether it has seen a holder that the cluster had accepted.
    async fn wait_for_lock(
        &self,
        connection: &mut S::Connection,
        memory: &mut Memory,
    ) -> Result<bool, End> {
        let (mut tried, mut is_ending) = (Instant::now(), false);
        let (mut is_witness, mut held, mut ailing) = (false, None, None);
        loop {
            let delay = match (self.contact.has_leader(), self.checkups.is_ailing()) {
                (true, false) => Duration::ZERO,
                (true, true) => WHILE_AILING,
                (false, _) => WITHOUT_LEADER,
            };
            if !is_ending && tried.elapsed() < delay {
                sleep(LOOK_EVERY).await;
                continue;
            }
            let plan = self.plan_for_lock(connection, memory).await?;
            let idle_max = match plan {
                Plan::Clear => NEVER,
                Plan::Continue | Plan::Abandon => self.settings.takeover_after + delay,
            };
            let mut lock = self.server.lock(connection, idle_max).await?;
            let signs = self.server.shown(connection);
            if signs.accepted && plan == Plan::Continue {
                memory.witness(&self.settings);
            }
            is_witness |= signs.accepted;
            if !signs.ailing || lock != Lock::Copy || plan != Plan::Continue {
                ailing = None;
            } else if self.is_fitter(&mut ailing) {
                tracing::info!("ending the session of a holder that cannot do its whole job");
                lock = self.server.lock(connection, Duration::ZERO).await?;
            }
            (tried, is_ending) = (Instant::now(), lock == Lock::Ending);
            match lock {
                Lock::Taken => return Ok(is_witness),
                Lock::Directory => self.publish(
                    CopyFault::Unspecified,
                    true,
                    State::Trouble(DIRECTORY.to_owned()),
                ),
                Lock::Copy => self.stand_by(signs, *held.get_or_insert(tried)),
                Lock::Ending => tracing::debug!("ending the session of a holder that is silent"),
            }
            sleep_until(next_tick(if is_ending { ENDING } else { TRY_EVERY })).await;
        }
    }

    /// Whether this copy has passed a checkup `since` it first saw that the holder is ailing.
    fn is_fitter(&self, since: &mut Option<Instant>) -> bool {
        let since = since.get_or_insert_with(|| {
            self.checkups.due.notify_one();
            Instant::now()
        });
        self.contact.has_leader() && self.checkups.has_passed_since(*since)
    }

    /// Other copies have had the lock since `held`.
    fn stand_by(&self, signs: Signs, held: Instant) {
        self.holder.set(signs);
        let patience = match *self.state.borrow() {
            State::Refused(_) => STILL_REFUSED,
            _ => PROBLEM,
        };
        match self.checkups.ailment() {
            Some((fault, why)) => self.fail(fault, State::Trouble(why)),
            // A rollout goes on when this copy stands by, so its broker must have answered.
            None if !self.checkups.has_passed() => {}
            // Copies that fail take turns, so a lock that is taken proves nothing.
            None if !signs.accepted && held.elapsed() < patience => {}
            None if *self.state.borrow() == State::Standby => {}
            None => self.set(State::Standby),
        }
    }

    /// Publishes and logs a change.
    pub(super) fn set(&self, state: State) {
        self.fail(CopyFault::Unspecified, state);
    }

    /// Like [`set`](Self::set), for a state with this `fault`.
    fn fail(&self, fault: CopyFault, state: State) {
        self.publish(fault, false, state);
    }

    fn publish(&self, fault: CopyFault, waits_for_directory: bool, state: State) {
        self.notes.send_if_modified(|notes| {
            notes.waits_for_directory = waits_for_directory;
            std::mem::replace(&mut notes.fault, fault) != fault
        });
        // Also if the state stays the same: a refused term has set them, too.
        let holds = matches!(state, State::Holder { .. });
        metrics::gauge!("triumvir_adapter_holder").set(u8::from(holds));
        let is_meant = waits_for_directory || fault == CopyFault::Detached;
        let is_up = holds || state == State::Standby || is_meant;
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

/// Reserves the port of a copy, and puts it into `config`, unless it uses that of its replica.
pub(super) fn keep_port(config: &mut Config) -> Result<Option<TcpSocket>, StartError> {
    if config.guest().is_some() {
        return Ok(None);
    }
    let listen = config.listen;
    let (port, local) = reserve(listen).map_err(|source| StartError::Listen { listen, source })?;
    config.listen = local;
    // Port 0 stands for the port that was chosen.
    let given = config.advertise.as_deref();
    if let Some(host) = given.and_then(|given| given.strip_suffix(":0")) {
        config.advertise = Some(format!("{host}:{}", local.port()));
    }
    Ok(Some(port))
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
