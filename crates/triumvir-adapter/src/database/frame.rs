//! What the parts of one adapter share, whatever the database is.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use triumvir_participant::{Config, DataFolder, Finding, JournalReader, Registered, TxnId};
use triumvir_protocol::Decision;

use super::{
    Database, DatabaseError, Health, Lent, Orphan, Pool, Server, Session, orphans, session,
};
use crate::{Cluster, End, Rounds, Unresolved};

const RETRY_MIN: Duration = Duration::from_millis(5);
const RETRY_MAX: Duration = Duration::from_secs(5);
/// How often the connections that are kept open are checked.
const KEEP_EVERY: Duration = Duration::from_secs(2);
/// The same while that fails.
const KEEP_AGAIN: Duration = Duration::from_millis(250);

type State<S> = Health<<S as Server>::Facts, <S as Server>::Problem>;

/// What the parts of one adapter share. `F` is what it knows about a prepared transaction.
#[derive(Debug)]
pub struct Frame<S: Server, F> {
    /// The adapter's cluster.
    pub cluster: Cluster,
    /// The participant's journal.
    pub journal: JournalReader,
    /// The branches for which the database does not show how they ended.
    pub unresolved: Unresolved,
    /// Connections for the adapter's own questions. The one that holds the lock runs nothing else: a question that
    /// takes too long would cost the lock.
    questions: Pool<S::Connection>,
    /// Those for [`Queries`](super::Queries).
    queries: Pool<S::Connection>,
    /// Held while an operator's question is answered. It can take long and must delay nothing else, so it gets a
    /// connection of its own. There is only one at a time.
    pub(super) operators: tokio::sync::Mutex<()>,
    pub(super) rounds: Arc<Rounds>,
    pub(super) orphans: Mutex<BTreeMap<String, Orphan<F>>>,
    /// What the last round has found wrong.
    pub(super) findings: Mutex<Vec<Finding>>,
    /// Why the last [probe](Database::probe) has failed.
    failed_probe: Mutex<Option<String>>,
    /// Set once the cluster has accepted this start.
    pub(super) registered: OnceLock<Registered>,
    /// Whether a round has looked at what was prepared before this start.
    checked: watch::Sender<bool>,
    drained: AtomicBool,
    /// The transactions whose SQL the adapter runs now.
    voting: Arc<Mutex<HashSet<TxnId>>>,
    health: watch::Receiver<State<S>>,
}

/// Starts the search for orphans, and keeps connections open. Both end when `database` is dropped.
pub fn search<D: Database>(database: &Arc<D>) {
    let rounds = database.frame().rounds.clone();
    tokio::spawn(orphans::sweep(Arc::downgrade(database), rounds));
    let health = database.frame().health();
    tokio::spawn(keep_connections(Arc::downgrade(database), health));
}

/// See [`Database::probe`].
async fn keep_connections<D: Database>(
    database: Weak<D>,
    mut health: watch::Receiver<State<D::Server>>,
) {
    loop {
        let Some(database) = database.upgrade() else {
            return;
        };
        let frame = database.frame();
        let mut pause = KEEP_EVERY;
        if let Ok(session) = frame.session() {
            let failed = database.probe(&session).await.err();
            if failed.is_some() {
                pause = KEEP_AGAIN;
            }
            *frame.failed_probe.lock() = failed.map(|error| error.to_string());
            let open = D::Server::connect(&session.facts);
            frame.questions.keep_one(session.number, open).await;
        }
        drop(database);
        if let Ok(Err(_)) = timeout(pause, health.changed()).await {
            return; // The adapter has stopped.
        }
    }
}

/// The result of one attempt to carry out a decision.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// It has ended.
    End(End),
    /// The database cannot finish it right now: look again.
    Again,
    /// The database cannot finish it, or does not show how it ended, for this reason.
    Stuck(Cow<'static, str>),
}

/// The time in which the adapter runs the SQL of a transaction. It ends when this is dropped.
#[derive(Debug)]
pub struct Voting {
    txn: TxnId,
    all: Arc<Mutex<HashSet<TxnId>>>,
}

impl Drop for Voting {
    fn drop(&mut self) {
        self.all.lock().remove(&self.txn);
    }
}

impl<S: Server, F: Clone> Frame<S, F> {
    /// Connects to `server` in the background. Needs a tokio runtime.
    pub fn start(participant: &Config, folder: &DataFolder, cluster: Cluster, server: S) -> Self {
        crate::create_metrics();
        let starting = Health::Down("the first connection is being opened".to_owned());
        let (sender, health) = watch::channel(starting);
        let replaces = participant.replace_lost_folder && folder.is_new();
        tokio::spawn(session::keep(server, replaces, sender));
        Self::new(folder, cluster, health)
    }

    /// The frame of a [copy](crate::copies) that holds the lock already. It has one session, and ends with the term.
    pub fn in_term(folder: &DataFolder, cluster: Cluster, facts: S::Facts) -> Self {
        crate::create_metrics();
        metrics::gauge!("triumvir_adapter_up").set(1.0);
        let (sender, health) = watch::channel(Health::Up(Arc::new(Session::of_term(facts))));
        tokio::spawn(async move { sender.closed().await });
        Self::new(folder, cluster, health)
    }

    fn new(folder: &DataFolder, cluster: Cluster, health: watch::Receiver<State<S>>) -> Self {
        Self {
            cluster,
            journal: folder.journal(),
            unresolved: Unresolved::default(),
            questions: Pool::new(2),
            queries: Pool::new(4),
            operators: tokio::sync::Mutex::default(),
            rounds: Arc::default(),
            orphans: Mutex::default(),
            findings: Mutex::default(),
            failed_probe: Mutex::default(),
            registered: OnceLock::new(),
            checked: watch::Sender::new(false),
            drained: AtomicBool::new(false),
            voting: Arc::default(),
            health,
        }
    }

    /// Whether the database can be used, now and later.
    pub fn health(&self) -> watch::Receiver<State<S>> {
        self.health.clone()
    }

    /// The current session.
    ///
    /// # Errors
    ///
    /// There is none.
    pub fn session(&self) -> Result<Arc<Session<S::Facts>>, DatabaseError<S::Code>> {
        self.health.borrow().session()
    }

    /// A connection for a question of the adapter. Give it back only after an answer.
    ///
    /// # Errors
    ///
    /// It cannot be opened.
    pub async fn questioner(
        &self,
        session: &Session<S::Facts>,
    ) -> Result<Lent<'_, S::Connection>, DatabaseError<S::Code>> {
        let open = S::connect(&session.facts);
        self.questions.take(session.number, open).await
    }

    /// A connection for [`Queries`](super::Queries). Give it back only after an answer.
    ///
    /// # Errors
    ///
    /// It cannot be opened.
    #[doc(hidden)]
    pub async fn querier<Open>(
        &self,
        set_up: impl FnOnce(S::Connection) -> Open,
    ) -> Result<Lent<'_, S::Connection>, DatabaseError<S::Code>>
    where
        Open: Future<Output = Result<S::Connection, DatabaseError<S::Code>>>,
    {
        let session = self.session()?;
        let open = async { set_up(S::connect(&session.facts).await?).await };
        self.queries.take(session.number, open).await
    }

    /// See [`Resource::trouble`](triumvir_participant::Resource::trouble).
    pub fn trouble(&self) -> Option<String> {
        let down = self.session().err().map(|error| error.to_string());
        down.or_else(|| self.failed_probe.lock().clone())
    }

    /// See [`Resource::findings`](triumvir_participant::Resource::findings).
    pub fn findings(&self) -> Vec<Finding> {
        self.findings.lock().clone()
    }

    /// See [`Resource::registered`](triumvir_participant::Resource::registered).
    pub fn set_registered(&self, registered: Registered) {
        // The runtime calls this only once.
        let _ = self.registered.set(registered);
    }

    /// What the cluster has said about this participant, if it has accepted this start.
    pub fn registered(&self) -> Option<&Registered> {
        self.registered.get()
    }

    /// See [`Resource::drained`](triumvir_participant::Resource::drained).
    pub fn set_drained(&self, drained: bool) {
        self.drained.store(drained, Ordering::Relaxed);
    }

    pub(super) fn is_drained(&self) -> bool {
        self.drained.load(Ordering::Relaxed)
    }

    /// Resolves when a round has looked at what was prepared before this start, and has recorded what must be known
    /// later.
    pub async fn checked(&self) {
        let mut checked = self.checked.subscribe();
        // The sender lives as long as `self`.
        let _ = checked.wait_for(|checked| *checked).await;
    }

    /// Whether [`checked`](Self::checked) resolves at once.
    pub fn is_checked(&self) -> bool {
        *self.checked.borrow()
    }

    pub(super) fn set_checked(&self) {
        if !self.checked.send_replace(true) {
            metrics::gauge!("triumvir_adapter_checked").set(1.0);
            tracing::info!("checked the prepared transactions in the database");
        }
    }

    /// Says that the adapter runs the SQL of `txn`, until the result is dropped. The branch must be known before that:
    /// what is neither voting nor a branch is the work of an interrupted vote.
    #[must_use]
    pub fn voting(&self, txn: TxnId) -> Voting {
        self.voting.lock().insert(txn);
        Voting {
            txn,
            all: self.voting.clone(),
        }
    }

    pub(super) fn is_voting(&self, txn: TxnId) -> bool {
        self.voting.lock().contains(&txn)
    }

    /// The prepared transactions that the last round found and did not finish.
    pub fn orphans(&self) -> BTreeMap<String, Orphan<F>> {
        self.orphans.lock().clone()
    }

    /// Repeats `attempt` until a piece of a branch has ended. If an operator must find out how it ended, waits for that.
    pub async fn conclude<A: Future<Output = Result<Step, DatabaseError<S::Code>>>>(
        &self,
        txn: TxnId,
        piece: &str,
        decision: Decision,
        attempt: impl Fn() -> A,
    ) -> End {
        let (mut pause, mut is_known) = (RETRY_MIN, false);
        loop {
            match attempt().await {
                Ok(Step::End(end)) => {
                    self.unresolved.remove(txn, piece);
                    return end;
                }
                Ok(Step::Again) => {}
                Ok(Step::Stuck(why)) => {
                    if let Some(end) = self.unresolved.ask(txn, piece, decision, &why) {
                        return end;
                    }
                }
                Err(error) => {
                    metrics::counter!("triumvir_adapter_errors_total").increment(1);
                    // If the database cannot be reached, the log has said that already.
                    let is_down = matches!(error, DatabaseError::Unreachable(_));
                    if !is_down && !std::mem::replace(&mut is_known, true) {
                        tracing::warn!(%txn, %error, ?decision, "cannot finish a prepared transaction; trying again");
                    }
                }
            }
            sleep(pause).await;
            pause = (pause * 2).min(RETRY_MAX);
        }
    }

    /// Waits until the database can be used, but no longer than `time`. Returns false if it cannot be reached. That is
    /// no error: the adapter answers the cluster and refuses new transactions until the database is back.
    ///
    /// # Errors
    ///
    /// The problem that an operator must fix first.
    pub async fn ready(&self, time: Duration) -> Result<bool, S::Problem> {
        let mut health = self.health();
        let known = health.wait_for(|health| !matches!(health, Health::Down(_)));
        match timeout(time, known).await {
            Ok(Ok(health)) => match &*health {
                Health::Stopped(problem) => Err(problem.clone()),
                Health::Up(_) | Health::Down(_) => Ok(true),
            },
            _ => Ok(false),
        }
    }

    /// Resolves when the adapter cannot continue until an operator has fixed a problem.
    pub async fn stopped(&self) -> S::Problem {
        let mut health = self.health();
        let stopped = health.wait_for(|health| matches!(health, Health::Stopped(_)));
        if let Ok(health) = stopped.await
            && let Health::Stopped(problem) = &*health
        {
            return problem.clone();
        }
        std::future::pending().await
    }
}
