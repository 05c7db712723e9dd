//! One run of the work, and what it has collected.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use futures::future::{BoxFuture, join_all};
use tokio::time::Instant;
use triumvir_client::{Part, SagaSignal, TxnId};
use triumvir_wire::v1::BlockedAttempt;

use super::Tx;
use super::commit::Done;
use super::route::Route;
use crate::branch::Branch;
use crate::cluster::{Cluster, Turn};
use crate::driver::{Cause, Classify};
use crate::one_phase::Commits;
use crate::{Error, lock};

/// The place of a database's branch. Whoever has the lock has the connection.
pub(super) type Slot = Arc<tokio::sync::Mutex<Option<Branch>>>;

pub(crate) struct Attempt {
    pub(super) cluster: Arc<Cluster>,
    /// The program gets it only through [`Self::reveal_id`].
    pub(super) id: TxnId,
    /// Older work wins a conflict, so all attempts have the age of the first.
    pub(super) first: TxnId,
    pub(super) number: u32,
    /// Whether the commit request follows the last PREPARE at once. False after an attempt that was too slow for that.
    pub(super) is_prompt: AtomicBool,
    /// Whether it asks the cluster nothing before its commit, which may then have one phase.
    pub(super) may_skip_cluster: bool,
    pub(super) route: Mutex<Route>,
    pub(super) began: Instant,
    pub(super) used: Mutex<Used>,
    /// `None` once the work has ended.
    open: Mutex<Option<Open>>,
}

/// What the decisions about the commit and about a retry need.
#[derive(Default)]
pub(super) struct Used {
    pub(super) participants: BTreeSet<String>,
    /// The databases, with the one that was used last at the end.
    pub(super) entered: Vec<Arc<str>>,
    pub(super) drivers: Vec<Classify>,
    /// Whether a database could not be entered for lack of a connection.
    pub(super) lacks_connection: bool,
    /// The databases whose branches have begun without the cluster.
    pub(super) commits: BTreeMap<Arc<str>, Arc<Commits>>,
}

#[derive(Default)]
pub(super) struct Open {
    /// Whether this is a local step, which has only the branch that it began with.
    pub(super) is_local: bool,
    pub(super) slots: BTreeMap<Arc<str>, Slot>,
    pub(super) effects: Vec<Effect>,
    /// For each open savepoint, how many of the effects are older.
    pub(super) savepoints: Vec<usize>,
    /// For each inner call that has not succeeded, the number of savepoints around it.
    pub(super) unfinished: Vec<usize>,
    /// Why the attempt cannot commit, whatever the work returns.
    pub(super) doom: Option<Error>,
    /// The branch in which `once` has found its row.
    pub(super) duplicate: Option<Branch>,
}

/// What a transaction does beside its branches.
pub(super) enum Effect {
    Part(String, Part),
    Start { saga: String, input: String },
    Signal(SagaSignal),
    Hook(BoxFuture<'static, ()>),
    TraceParent(String),
}

impl Effect {
    /// Whether it needs nothing of the cluster.
    pub(super) fn is_local(&self) -> bool {
        matches!(self, Self::Hook(_) | Self::TraceParent(_))
    }
}

/// Drops the branches of work that panics or is dropped, even if its `Tx` lives on.
struct EndOnDrop<'a>(&'a Attempt);

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        let open = lock(&self.0.open).take();
        drop(open);
    }
}

impl Attempt {
    fn new(
        cluster: Arc<Cluster>,
        (id, first): (TxnId, TxnId),
        number: u32,
        is_prompt: bool,
        may_skip_cluster: bool,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster,
            id,
            first,
            number,
            is_prompt: is_prompt.into(),
            may_skip_cluster,
            route: Mutex::new(Route::Undecided),
            began: Instant::now(),
            used: Mutex::default(),
            open: Mutex::new(Some(Open::default())),
        })
    }

    pub(super) fn first(cluster: Arc<Cluster>, id: TxnId, may_skip_cluster: bool) -> Arc<Self> {
        Self::new(cluster, (id, id), 1, true, may_skip_cluster)
    }

    pub(crate) fn of_step(cluster: Arc<Cluster>, id: TxnId, number: u32) -> Arc<Self> {
        Self::new(cluster, (id, id), number, number == 1, false)
    }

    pub(crate) fn of_local_step(
        cluster: Arc<Cluster>,
        id: TxnId,
        number: u32,
        branch: Branch,
    ) -> Arc<Self> {
        let attempt = Self::of_step(cluster, id, number);
        lock(&attempt.used).drivers.push(branch.classify);
        *lock(&attempt.open) = Some(Open {
            is_local: true,
            slots: [(branch.terms.name.clone(), Slot::new(Some(branch).into()))].into(),
            ..Open::default()
        });
        attempt
    }

    pub(super) fn next(&self, id: TxnId, may_skip_cluster: bool) -> Arc<Self> {
        let is_prompt = self.is_prompt.load(Ordering::Relaxed);
        let first = match self.may_skip_cluster {
            // It may be from a clock that was ahead.
            true => self.first.min(id),
            false => self.first,
        };
        Self::new(
            self.cluster.clone(),
            (id, first),
            self.number + 1,
            is_prompt,
            may_skip_cluster,
        )
    }

    /// A program that has read the id of one attempt relies on the cluster in the later ones, too.
    pub(super) fn next_may_skip_cluster(&self) -> bool {
        self.may_skip_cluster && !matches!(*lock(&self.route), Route::Cluster)
    }

    pub(super) fn while_open<T>(
        &self,
        change: impl FnOnce(&mut Open) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let ended = || Error::NotPrepared("the transaction has ended before this work".to_owned());
        change(lock(&self.open).as_mut().ok_or_else(ended)?)
    }

    /// Returns what to commit. There is no value for a message that was handled before.
    pub(crate) async fn run<'a, T, F>(
        self: &Arc<Self>,
        work: impl FnOnce(Tx<'a>) -> F,
    ) -> Result<(Option<T>, Done), Error>
    where
        F: Future<Output = anyhow::Result<T>>,
    {
        let _end = EndOnDrop(self);
        let ended = Tx::call(self.clone(), 0, work).await;
        let mut open = lock(&self.open).take().unwrap_or_default();
        let (branches, mistake) = open.take_branches();
        if let Some(branch) = open.duplicate {
            // The row may be missing on a standby server. It is durable once the cluster has committed a later branch
            // there, which has no work. Drivers hide the warning by which a plain COMMIT could prove that. A one-phase
            // commit proves it, too, because it is chosen only where it can be known to be clean.
            join_all(branches.into_iter().map(Branch::roll_back)).await;
            let mut done = Done::new(self.clone(), vec![branch], Vec::new());
            done.confirms_duplicate = true;
            return Ok((None, done));
        }
        let error = match (ended, open.doom, mistake) {
            (Ok(value), None, None) => {
                return Ok((Some(value), Done::new(self.clone(), branches, open.effects)));
            }
            (_, Some(error), _) | (Err(error), ..) | (.., Some(error)) => error,
        };
        Err(self.fail(branches, error).await)
    }

    /// Rolls the branches back. Returns `error`, unless the work has ended a transaction itself.
    pub(super) async fn fail(&self, branches: Vec<Branch>, error: Error) -> Error {
        let cause = self.cause(&error);
        let truer = join_all(
            branches
                .into_iter()
                .map(|branch| branch.fail(cause.as_ref())),
        )
        .await;
        truer.into_iter().flatten().next().unwrap_or(error)
    }

    pub(super) fn participants(&self) -> Vec<String> {
        lock(&self.used).participants.iter().cloned().collect()
    }

    pub(super) fn is_transient(&self, error: &anyhow::Error) -> bool {
        self.cause_of_work(error)
            .is_some_and(|it| it.is_transient(self.began.elapsed()))
    }

    /// Ends the `turn` of an attempt that has failed, and returns what the cluster should hear of it.
    pub(crate) fn blocked(&self, error: &Error, turn: Option<Turn>) -> Option<BlockedAttempt> {
        // A turn would need the cluster, and one database sees its own deadlocks.
        let is_alone = self.may_skip_cluster && lock(&self.used).entered.len() < 2;
        (self.was_blocked(error) && !is_alone).then(|| BlockedAttempt {
            entered: lock(&self.used)
                .entered
                .iter()
                .map(ToString::to_string)
                .collect(),
            in_turn: turn.is_some_and(|turn| turn.is_granted),
        })
    }

    /// Whether it has waited in vain for a lock or a connection, which another transaction may hold.
    fn was_blocked(&self, error: &Error) -> bool {
        if let Error::Work(own) = error
            && let Some(wrapped) = own.chain().find_map(|it| it.downcast_ref())
        {
            return self.was_blocked(wrapped);
        }
        self.cause(error).is_some_and(|it| it.is_lock_timeout())
            || lock(&self.used).lacks_connection
    }

    pub(super) fn cause(&self, error: &Error) -> Option<Cause> {
        match error {
            Error::Work(error) => self.cause_of_work(error),
            _ => None,
        }
    }

    fn cause_of_work(&self, error: &anyhow::Error) -> Option<Cause> {
        let drivers = lock(&self.used).drivers.clone();
        drivers
            .into_iter()
            .find_map(|classify| Cause::of(error, classify))
    }
}

impl Used {
    pub(super) fn enter(&mut self, database: &Arc<str>) {
        self.entered.retain(|other| other != database);
        self.entered.push(database.clone());
    }
}

impl Open {
    /// Also returns a mistake that the work has not reported itself.
    fn take_branches(&mut self) -> (Vec<Branch>, Option<Error>) {
        let mut mistake = (self.savepoints.len() + self.unfinished.len() > 0).then(|| {
            let text = "an inner call has failed or was dropped, and the work went on. To go on after an error, use `tx.savepoint`";
            Error::NotPrepared(text.to_owned())
        });
        let mut branches = Vec::new();
        for (name, slot) in &self.slots {
            match slot.try_lock() {
                Ok(mut slot) => branches.extend(slot.take()),
                Err(_) => {
                    mistake = Some(Error::mistake(
                        name,
                        "its connection is in use after the end of the work",
                    ))
                }
            }
        }
        (branches, mistake)
    }
}
