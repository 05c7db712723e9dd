//! `Client::transact`: runs the application's work in several databases and commits it. After a
//! conflict, it repeats the work and the commit.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, sleep};
use triumvir_protocol::TxnId;
use triumvir_wire::document::branch::Branch;
use triumvir_wire::document::prepared;

use crate::call::{min_time, pauses};
use crate::commit::expired_unused;
use crate::down::Down;
use crate::{Client, Code, CommitError, Committed, Failure, Part};

/// These fail. They take the place of the statement that prepares, while the database's adapter is down.
const DOWN_POSTGRES: &str = "SELECT 'the adapter of this database is down'::int";
const DOWN_MYSQL: &str =
    "SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'the adapter of this database is down'";

/// One attempt of [`Client::transact`]. It has the id of the transaction, and collects its
/// participants.
#[derive(Clone, Debug)]
pub struct Attempt {
    txn: TxnId,
    number: u32,
    commit_follows: bool,
    down: Arc<Down>,
    state: Arc<Mutex<AttemptState>>,
}

/// What the work has added to its attempt.
#[derive(Debug, Default)]
struct AttemptState {
    parts: Vec<(String, Part)>,
    retry: bool,
}

/// Why [`Client::transact`] did not commit.
#[derive(Debug, thiserror::Error)]
pub enum TransactError<E> {
    /// The work returned an error. The participants undo what it had prepared.
    #[error("the work failed, and nothing of it is applied: {0}")]
    Work(E),
    /// The work succeeded, but the transaction was not committed.
    #[error(transparent)]
    Commit(#[from] CommitError),
}

impl Attempt {
    pub(crate) fn new(txn: TxnId, number: u32, down: Arc<Down>) -> Self {
        Self {
            txn,
            number,
            commit_follows: false,
            down,
            state: Arc::default(),
        }
    }

    /// The id of the transaction. Each attempt has a new one.
    #[must_use]
    pub fn txn(&self) -> TxnId {
        self.txn
    }

    /// The number of the attempt, from 1.
    #[must_use]
    pub fn number(&self) -> u32 {
        self.number
    }

    /// The same attempt, for work that sends the last statements of all its databases at its very end. If the process
    /// dies then, the databases roll back after two seconds, and not after half a minute. Only the first attempt has
    /// this limit, so work that turns out slower still commits.
    #[must_use]
    pub fn commit_follows(&self) -> Self {
        Self {
            commit_follows: self.number == 1,
            ..self.clone()
        }
    }

    /// Adds the PostgreSQL database `participant` to the transaction. Returns the statements that the
    /// application sends around its work there.
    #[must_use]
    pub fn postgres(&self, participant: &str) -> Branch {
        let piece = self.commit_follows.then_some(prepared::COMMIT_FOLLOWS);
        self.at(
            participant,
            Part::Prepared(piece.map(str::to_owned).into_iter().collect()),
        );
        let mut branch = Branch::postgres(participant, self.txn, piece.unwrap_or_default());
        if self.down.contains_key(participant) {
            branch.last = vec![DOWN_POSTGRES.to_owned()];
        }
        branch
    }

    /// Like [`Attempt::postgres`], for MariaDB and MySQL.
    #[must_use]
    pub fn mysql(&self, participant: &str) -> Branch {
        self.at(participant, Part::Prepared(Vec::new()));
        let mut branch = Branch::mysql_with(participant, self.txn, self.commit_follows);
        if self.down.contains_key(participant) {
            branch.last = vec![DOWN_MYSQL.to_owned()];
        }
        branch
    }

    /// Like [`Attempt::postgres`], but returns only the statement that replaces COMMIT. Without the guard,
    /// a stray COMMIT in the work commits half of the transaction.
    #[must_use]
    pub fn prepare(&self, participant: &str) -> String {
        self.at(participant, Part::Prepared(Vec::new()));
        self.statement(participant, "")
    }

    /// Like [`Attempt::prepare`], if the application prepares several pieces at one participant,
    /// for example from several connections. Each piece needs its own name.
    #[must_use]
    pub fn prepare_piece(&self, participant: &str, piece: &str) -> String {
        self.at(participant, Part::Prepared(vec![piece.to_owned()]));
        self.statement(participant, piece)
    }

    fn statement(&self, participant: &str, piece: &str) -> String {
        match self.down.contains_key(participant) {
            true => DOWN_POSTGRES.to_owned(),
            false => prepared::statement(participant, self.txn, piece),
        }
    }

    /// Adds other work at a participant, such as key-value operations or SQL.
    pub fn at(&self, participant: &str, part: impl Into<Part>) {
        let part = (participant.to_owned(), part.into());
        self.state().parts.push(part);
    }

    /// Asks for another attempt. Call this before the work returns an error that may pass, such as
    /// a serialization failure.
    pub fn retry(&self) {
        self.state().retry = true;
    }

    fn state(&self) -> MutexGuard<'_, AttemptState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn parts(&self) -> Vec<(String, Part)> {
        self.state().parts.clone()
    }

    pub(crate) fn participants(&self) -> Vec<String> {
        self.state()
            .parts
            .iter()
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// The error for a participant of this attempt that was down when it began.
    pub(crate) fn blocked(&self) -> Option<Failure> {
        self.participants()
            .iter()
            .find_map(|name| self.down.get(name).cloned())
    }
}

/// Aborts an attempt whose work has panicked, or whose future is dropped.
struct UndoOnDrop(Option<(Client, Attempt)>);

impl Drop for UndoOnDrop {
    fn drop(&mut self) {
        if let (Some((client, attempt)), Ok(runtime)) =
            (self.0.take(), tokio::runtime::Handle::try_current())
        {
            runtime.spawn(async move { client.undo(&attempt).await });
        }
    }
}

impl Client {
    /// Does `work` and commits it. If a conflict or another passing cause aborts the transaction,
    /// `work` is called again with a new id, with growing pauses, until the client's timeout. All
    /// attempts keep the age of the first one, so that they win against younger transactions.
    ///
    /// This call does not see your connections. After an early return, a pool can get one back inside its transaction, and
    /// then loses the writes of its next users. Use the crate `triumvir`, whose transactions own their connections.
    ///
    /// If `work` returns an error, the participants undo at once what it has prepared, and this
    /// call fails, unless the work has called [`Attempt::retry`]. They also do if this future is dropped during the work. If the
    /// process dies, the participants undo the work after half a minute (their setting
    /// `--orphan-after`).
    ///
    /// An adapter that is down rolls back nothing. Once a commit was refused for that, later attempts get a statement that
    /// fails in place of the one that prepares, until the adapter is back. So locks do not pile up.
    ///
    /// # Errors
    ///
    /// See [`TransactError`].
    pub async fn transact<F, E>(
        &self,
        mut work: impl FnMut(Attempt) -> F,
    ) -> Result<Committed, TransactError<E>>
    where
        F: Future<Output = Result<(), E>>,
    {
        let deadline = self.deadline();
        let mut pauses = pauses(Duration::from_millis(5), Duration::from_millis(500));
        let min_time = min_time(deadline);
        let down = Arc::new(self.still_down().await);
        let first = self.replicas().ids.draw();
        let mut attempt = Attempt::new(first, 1, down.clone());
        loop {
            let mut unfinished = UndoOnDrop(Some((self.clone(), attempt.clone())));
            let done = work(attempt.clone()).await;
            unfinished.0.take();
            if let Some(down) = attempt.blocked() {
                self.undo(&attempt).await;
                return Err(CommitError::Refused(down).into());
            }
            let pause = pauses.next().unwrap_or_default();
            let in_time = Instant::now() + pause + min_time < deadline;
            match done {
                Ok(()) => match self.commit_attempt(&attempt, first).await {
                    Ok(committed) => {
                        let attempts = attempt.number;
                        return Ok(Committed {
                            attempts,
                            ..committed
                        });
                    }
                    Err(CommitError::Aborted { cause, .. }) if cause.is_retryable() && in_time => {}
                    Err(CommitError::Refused(refused)) => {
                        if refused.code == Code::ParticipantAway {
                            self.replicas()
                                .suspects
                                .lock()
                                .extend(attempt.participants());
                        }
                        self.undo(&attempt).await;
                        let (replicas, txn) = (self.replicas(), attempt.txn);
                        let again = expired_unused(replicas, txn, &refused, deadline).await;
                        if !(again && in_time) {
                            return Err(CommitError::Refused(refused).into());
                        }
                    }
                    Err(error) => return Err(error.into()),
                },
                Err(error) => {
                    self.undo(&attempt).await;
                    if !(attempt.state().retry && in_time) {
                        return Err(TransactError::Work(error));
                    }
                }
            }
            sleep(pause).await;
            attempt = Attempt::new(self.replicas().ids.draw(), attempt.number + 1, down.clone());
        }
    }

    async fn commit_attempt(
        &self,
        attempt: &Attempt,
        first: TxnId,
    ) -> Result<Committed, CommitError> {
        let mut transaction = self.transaction().fresh_id(attempt.txn);
        if attempt.txn != first {
            transaction = transaction.first_attempt(first);
        }
        for (participant, part) in attempt.parts() {
            transaction = transaction.at(participant, part);
        }
        transaction.commit().await
    }

    /// Makes the participants undo the work that the attempt has prepared. If this call fails, the
    /// participants undo the work after the time of their setting `--orphan-after`.
    async fn undo(&self, attempt: &Attempt) {
        if let Err(failure) = self.abort_at(attempt.txn, attempt.participants()).await {
            tracing::debug!(txn = %attempt.txn, %failure, "the abort was not confirmed");
        }
    }
}
