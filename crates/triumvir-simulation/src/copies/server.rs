//! A database server with a synchronous standby: sessions, the lock, the tables of the journal, and prepared work.
//!
//! A commit is visible at once, and durable when the standby has it. The judge sees only what is durable.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc};
use tokio::time::{sleep, timeout};
use triumvir_adapter::copies::Signs;
use triumvir_participant::tables::{self, Stored};
use triumvir_participant::{
    Config, DataFolder, KvConfig, KvResource, OnDisk, TxnId, stored_in_tables,
};
use triumvir_protocol::ParticipantId;

use super::carried::Store;
use super::tables::Tables;
use crate::judge::Judge;
use crate::network::NodeId;

/// How long a copy waits for an answer.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a statement waits for locks on data.
const LOCK_WAIT: Duration = Duration::from_millis(300);
/// How often a statement looks whether it still has to wait.
const POLL: Duration = Duration::from_millis(3);

/// The kinds of statements, as far as faults tell them apart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Statement {
    /// It writes the journal.
    Write,
    /// It prepares work, or stops the application of carried work.
    Prepare,
    /// It commits prepared work.
    Commit,
    /// It reads the outbox.
    Read,
    /// It marks or deletes rows of the outbox.
    Change,
    Other,
}

/// A statement that a copy has sent.
#[derive(Debug)]
pub(super) struct Sent {
    pub(super) node: NodeId,
    pub(super) session: u64,
    pub(super) statement: Statement,
}

/// The directions of a connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Way {
    There,
    Back,
}

/// The server. Clones are the same one.
#[derive(Clone)]
pub(super) struct Server {
    state: Arc<Mutex<State>>,
    /// The data, with its locks. Nobody carries out its writes, so it keeps all values in memory.
    pub(super) data: Arc<KvResource>,
    pub(super) judge: Judge,
    /// The rule that is broken.
    pub(super) broken: Option<&'static str>,
    /// The name of its participant.
    pub(super) name: String,
    cluster: String,
    runtime: Handle,
}

pub(super) struct State {
    pub(super) now: Duration,
    pub(super) random: StdRng,
    pub(super) sessions: BTreeMap<u64, Session>,
    /// The last id of a session or of prepared work.
    last_id: u64,
    /// The session that has taken the lock last. It has it for as long as it exists.
    pub(super) lock: u64,
    /// The latest term that has rolled back the orphans of the terms before it.
    pub(super) cleaned_by: u64,
    /// What a dump does not take along.
    pub(super) place: &'static str,
    pub(super) tables: Tables,
    pub(super) standby: Tables,
    /// The tables before the last commit that has raised the journal's number.
    pub(super) backup: Option<Tables>,
    /// The id of the work that is prepared under each name.
    pub(super) prepared: BTreeMap<TxnId, u64>,
    /// The ids of all committed work.
    pub(super) committed: BTreeSet<u64>,
    /// The commits of work that the standby lacks.
    pub(super) unreplicated: Vec<TxnId>,
    /// The work of applications that carry their votes. It is durable at once.
    pub(super) carried: Store,
    /// Until when the standby gets nothing.
    stalled: Duration,
    /// Until when nothing arrives between a copy and the server.
    cut: BTreeMap<NodeId, Duration>,
    /// Until when nothing arrives on a way of a connection, not even that its session is gone.
    held_up: BTreeMap<(u64, Way), Duration>,
    sent: Vec<Sent>,
}

/// The server's end of a connection.
#[derive(Default)]
pub(super) struct Session {
    node: NodeId,
    /// For a session that has made itself known: the session with the lock of its term, and the name of its work.
    pub(super) work: Option<(u64, TxnId)>,
    /// It runs no further statement, and is gone after the present one.
    pub(super) is_ended: bool,
    /// What it shows while it has the lock.
    pub(super) signs: Signs,
    /// Whether the copy has closed the connection.
    is_closed: bool,
    /// Whether a statement is on its way.
    is_expecting: bool,
    /// Since when it waits for the copy. `None` during a statement.
    idle: Option<Duration>,
    reset: Arc<Notify>,
}

/// A copy's end of a connection.
pub(super) struct Connection {
    server: Server,
    node: NodeId,
    pub(super) session: u64,
    /// What the holder has shown at the last attempt to take the lock.
    pub(super) shown: Signs,
    reset: Arc<Notify>,
}

impl Server {
    pub(super) fn new(
        seed: u64,
        config: &Config,
        runtime: Handle,
        broken: Option<&'static str>,
        judge: Judge,
    ) -> anyhow::Result<Self> {
        let unused = tables::Tables {
            stored: Stored::default(),
            jobs: mpsc::unbounded_channel().0,
            registers_first: false,
            before_write: Box::new(|| {}),
        };
        let settings = KvConfig {
            lock_wait: LOCK_WAIT,
            ..KvConfig::default()
        };
        let data = KvResource::new(&DataFolder::on_tables(config, unused)?, settings);
        let state = State {
            now: Duration::ZERO,
            random: StdRng::seed_from_u64(seed),
            sessions: BTreeMap::new(),
            last_id: 0,
            lock: 0,
            cleaned_by: 0,
            place: "real",
            tables: Tables::default(),
            standby: Tables::default(),
            backup: None,
            prepared: BTreeMap::new(),
            committed: BTreeSet::new(),
            unreplicated: Vec::new(),
            carried: Store::default(),
            stalled: Duration::ZERO,
            cut: BTreeMap::new(),
            held_up: BTreeMap::new(),
            sent: Vec::new(),
        };
        Ok(Self {
            state: Arc::new(Mutex::new(state)),
            data: Arc::new(data),
            judge,
            broken,
            name: config.name.clone(),
            cluster: config.cluster.clone(),
            runtime,
        })
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(super) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.state, &other.state)
    }

    /// Calls `change` with a session and the time, unless the session is gone.
    fn change<T>(
        &self,
        session: u64,
        change: impl FnOnce(&mut Session, Duration) -> T,
    ) -> Option<T> {
        let state = &mut *self.lock();
        Some(change(state.sessions.get_mut(&session)?, state.now))
    }

    pub(super) fn connect(&self, node: NodeId) -> Connection {
        let mut state = self.lock();
        let (session, idle) = (state.next_id(), Some(state.now));
        let own = Session {
            node,
            idle,
            ..Session::default()
        };
        let reset = own.reset.clone();
        state.sessions.insert(session, own);
        Connection {
            server: self.clone(),
            node,
            session,
            shown: Signs::default(),
            reset,
        }
    }

    /// Removes the sessions that are over.
    pub(super) fn begin_tick(&self, now: Duration) {
        let state = &mut *self.lock();
        state.now = now;
        state.cut.retain(|_, until| *until > now);
        state.held_up.retain(|_, until| *until > now);
        state.sessions.retain(|id, session| {
            let is_heard = !state.cut.contains_key(&session.node)
                && !state.held_up.contains_key(&(*id, Way::There));
            let is_over =
                session.is_ended || session.is_closed && is_heard && !session.is_expecting;
            !is_over || session.idle.is_none()
        });
    }

    /// The statements since the last call.
    pub(super) fn take_sent(&self) -> Vec<Sent> {
        std::mem::take(&mut self.lock().sent)
    }

    /// The copy that has the lock.
    pub(super) fn holder(&self) -> Option<NodeId> {
        let state = self.lock();
        Some(state.sessions.get(&state.lock)?.node)
    }

    /// Whether `node` has a session.
    pub(super) fn is_used_by(&self, node: NodeId) -> bool {
        self.lock().sessions.values().any(|own| own.node == node)
    }

    /// The journal, as far as it is durable. `None` before the first registration.
    pub(super) fn durable(&self) -> Option<(ParticipantId, OnDisk)> {
        let all = self.lock().standby.all();
        stored_in_tables(all, &self.cluster).expect("the journal can be read")
    }

    /// Waits until `is_true`.
    pub(super) async fn until(&self, mut is_true: impl FnMut(&mut State) -> bool) {
        while !is_true(&mut self.lock()) {
            sleep(POLL).await;
        }
    }

    /// Waits until the standby has all commits so far. Fails if `session` ends before that.
    pub(super) async fn replicate(&self, session: u64) -> Result<(), String> {
        let is_over = |state: &State| {
            let session = &state.sessions[&session];
            session.is_ended || session.is_closed
        };
        self.until(|state| state.now >= state.stalled || is_over(state))
            .await;
        let mut state = self.lock();
        if state.now < state.stalled {
            return Err("the standby may lack the commit".to_owned());
        }
        state.standby = state.tables.clone();
        for txn in state.unreplicated.drain(..) {
            self.judge.committed(&self.name, txn);
        }
        Ok(())
    }

    /// Ends the sessions for work that `is_meant`, and waits until they are gone.
    pub(super) async fn end_sessions(&self, is_meant: impl Fn(u64, TxnId) -> bool) {
        let is_meant =
            |session: &Session| session.work.is_some_and(|(term, txn)| is_meant(term, txn));
        for session in self.lock().sessions.values_mut() {
            session.is_ended |= is_meant(session);
        }
        let is_busy =
            |session: &Session| session.is_ended && session.idle.is_none() && is_meant(session);
        self.until(|state| !state.sessions.values().any(is_busy))
            .await;
    }

    /// Delays some commits, so that questions about their transactions come meanwhile.
    async fn hesitate(&self) {
        if self.lock().random.random_bool(0.2) {
            let millis = self.lock().random.random_range(0..800);
            sleep(Duration::from_millis(millis)).await;
        }
    }

    async fn travel(&self, node: NodeId, session: u64, way: Way) {
        let latency = self.lock().random.random_range(0..4);
        sleep(Duration::from_millis(latency)).await;
        let is_open = |state: &mut State| {
            !state.cut.contains_key(&node) && !state.held_up.contains_key(&(session, way))
        };
        self.until(is_open).await;
    }

    /// Nothing arrives on this `way` of a connection before `until`.
    pub(super) fn hold_up(&self, session: u64, way: Way, until: Duration) {
        self.lock().held_up.insert((session, way), until);
    }

    /// Nothing arrives on the connection with the lock before `until`.
    pub(super) fn silence_lock(&self, until: Duration) {
        let session = self.lock().lock;
        self.hold_up(session, Way::There, until);
        self.hold_up(session, Way::Back, until);
    }

    /// The copy loses a connection. The server notices that after the statement that is on its way.
    pub(super) fn reset(&self, session: u64) {
        if let Some(session) = self.lock().sessions.get(&session) {
            session.reset.notify_one();
        }
    }

    /// Nothing arrives between `node` and the server before `until`.
    pub(super) fn cut(&self, node: NodeId, until: Duration) {
        self.lock().cut.insert(node, until);
    }

    pub(super) fn stall_standby(&self, until: Duration) {
        self.lock().stalled = until;
    }

    pub(super) fn end_all_sessions(&self) {
        for session in self.lock().sessions.values_mut() {
            session.is_ended = true;
        }
    }

    /// Puts the backup in the place of the tables. Returns false if there is none.
    pub(super) fn restore(&self) -> bool {
        self.end_all_sessions();
        let mut state = self.lock();
        let backup = state.backup.take();
        backup.map(|backup| state.tables = backup).is_some()
    }
}

impl State {
    pub(super) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Whether the server has waited for the copy of `session` for longer than `limit`.
    pub(super) fn is_silent(&self, session: u64, limit: Duration) -> bool {
        self.sessions[&session]
            .idle
            .is_some_and(|since| self.now - since > limit)
    }
}

impl Connection {
    /// Sends a `statement`, which the server carries out by calling `run` with the session.
    ///
    /// # Errors
    ///
    /// It is unknown whether the statement has run, or will run.
    pub(super) async fn call<T: Send + 'static, F>(
        &self,
        statement: Statement,
        run: impl FnOnce(Server, u64) -> F + Send + 'static,
    ) -> Result<T, String>
    where
        F: Future<Output = Result<T, String>> + Send,
    {
        let (server, node, session) = (self.server.clone(), self.node, self.session);
        server.lock().sent.push(Sent {
            node,
            session,
            statement,
        });
        server.change(session, |own, _| own.is_expecting = true);
        let answer = self.server.runtime.spawn(async move {
            server.travel(node, session, Way::There).await;
            if statement == Statement::Commit {
                server.hesitate().await;
            }
            let begins = server.change(session, |own, _| {
                (own.is_expecting, own.idle) = (false, None);
                !own.is_ended
            });
            let answer = match begins {
                Some(true) => run(server.clone(), session).await,
                _ => Err("the server has ended the session".to_owned()),
            };
            server.change(session, |own, now| own.idle = Some(now));
            server.travel(node, session, Way::Back).await;
            answer
        });
        tokio::select! {
            biased;
            () = self.reset.notified() => Err("the connection is lost".to_owned()),
            answer = timeout(CALL_TIMEOUT, answer) => match answer {
                Ok(Ok(answer)) => answer,
                _ => Err("the server does not answer".to_owned()),
            },
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.server
            .change(self.session, |own, _| own.is_closed = true);
    }
}
