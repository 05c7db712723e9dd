//! What the work can do with its transaction.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use serde::Serialize;
use tokio::sync::OwnedMutexGuard;
use triumvir_client::{Part, SagaSignal, TxnId};

use super::Connection;
use super::attempt::{Attempt, Effect, Open, Slot};
use crate::branch::{Branch, Message};
use crate::cluster::Cluster;
use crate::driver::{Cause, Driver};
use crate::{Database, Error, lock};

/// How long work that has a connection waits for another. Two transactions can each have the last one of a pool.
const FURTHER_CONNECTION_MAX: Duration = Duration::from_secs(5);

tokio::task_local! {
    /// The transaction whose work is being polled, and the number of savepoints around that work.
    static CURRENT: (Arc<Attempt>, usize);
}

/// One attempt at a transaction. Pass it to other functions as `&Tx<'_>`.
///
/// It cannot move to another task, whose work could come after the commit. Use `tokio::try_join!` instead.
///
/// ```compile_fail,E0521
/// # async fn spawns(triumvir: &triumvir::Triumvir) {
/// triumvir.transact(async |tx| Ok(tokio::spawn(async move { tx.id() }))).await;
/// # }
/// ```
pub struct Tx<'a> {
    attempt: Arc<Attempt>,
    depth: usize,
    borrow: PhantomData<&'a ()>,
}

impl Tx<'_> {
    /// The transaction's id. Each attempt has its own.
    ///
    /// With [`Builder::one_phase`](crate::Builder::one_phase), this call sends the transaction through the cluster.
    #[must_use]
    pub fn id(&self) -> TxnId {
        self.attempt.reveal_id()
    }

    /// The number of this attempt, from 1.
    #[must_use]
    pub fn attempt(&self) -> u32 {
        self.attempt.number
    }

    /// The transaction's connection to `database`. The first call takes it from the pool.
    ///
    /// # Errors
    ///
    /// The database is down or not the participant's, or the result of an earlier call is still in use.
    pub fn at<'tx, D: Driver>(
        &'tx self,
        database: &Database<D>,
    ) -> BoxFuture<'tx, Result<Connection<'tx, D>, Error>> {
        let database = database.clone();
        Box::pin(async move {
            let mut slot = self.slot(&database)?;
            let branch = match &mut *slot {
                Some(branch) => branch,
                empty => empty.insert(self.open(&database).await?),
            };
            branch.check_serves(&database)?;
            branch.deepen(self.depth).await?;
            Ok(Connection::new(slot))
        })
    }

    /// Adds work that the participant does itself during the commit, such as a message or a service's request.
    ///
    /// # Errors
    ///
    /// The transaction has ended, or cannot commit.
    pub fn add(&self, participant: &str, part: impl Into<Part>) -> Result<(), Error> {
        lock(&self.attempt.used)
            .participants
            .insert(participant.to_owned());
        self.push(Effect::Part(participant.to_owned(), part.into()))
    }

    /// Starts the saga `KIND/KEY` if this transaction commits. The transaction needs other work, too.
    ///
    /// # Errors
    ///
    /// As for [`Self::add`], or `input` cannot be JSON.
    pub fn start(&self, saga: &str, input: &impl Serialize) -> Result<(), Error> {
        let input = crate::json::to_string(input).map_err(|error| Error::mistake(saga, error))?;
        self.push(Effect::Start {
            saga: saga.to_owned(),
            input,
        })
    }

    /// Signals the saga `KIND/KEY` if this transaction commits.
    ///
    /// # Errors
    ///
    /// As for [`Self::start`].
    pub fn signal(&self, saga: &str, signal: &str, value: &impl Serialize) -> Result<(), Error> {
        let value = crate::json::to_string(value).map_err(|error| Error::mistake(saga, error))?;
        self.push(Effect::Signal(SagaSignal::new(saga, signal, value)))
    }

    /// Runs `hook` after the commit, and not after any other end. A crash of the process loses it.
    ///
    /// # Errors
    ///
    /// As for [`Self::add`].
    pub fn on_commit(&self, hook: impl Future<Output = ()> + Send + 'static) -> Result<(), Error> {
        self.push(Effect::Hook(Box::pin(hook)))
    }

    /// Names your span, as a W3C `traceparent`. The spans of the cluster and the calls of services come below it.
    /// The sagas that the transaction starts hand it to their steps.
    ///
    /// # Errors
    ///
    /// As for [`Self::add`].
    pub fn trace_parent(&self, parent: impl Into<String>) -> Result<(), Error> {
        self.push(Effect::TraceParent(parent.into()))
    }

    /// Lets the whole transaction commit at most once for this message. Call it before any other work in `database`,
    /// which gets a row in the table `triumvir_received`. All processes of a consumer use the same name.
    ///
    /// # Errors
    ///
    /// [`Error::AlreadyDone`], which you return. Only the same error from `transact` says that the earlier commit is durable.
    pub async fn once<D: Driver>(
        &self,
        database: &Database<D>,
        consumer: &str,
        id: impl AsRef<[u8]>,
    ) -> Result<(), Error> {
        self.refuse_if_local("use `once`")?;
        let (name, mut slot) = (&database.name, self.slot(database)?);
        // Work that ignores an error of this call must not commit without the row.
        self.begin_call()?;
        if slot.is_some() || self.depth > 0 {
            return Err(Error::mistake(
                name,
                "`once` must be the first work there, and outside any savepoint",
            ));
        }
        if consumer.is_empty() || id.as_ref().is_empty() {
            return Err(Error::mistake(
                name,
                "`once` needs the consumer's name and the message's id",
            ));
        }
        let message = Message::new(consumer, id.as_ref());
        let mut branch = self.open(database).await?;
        let is_new = match message.insert::<D>(&mut branch).await {
            Err(error) if Cause::of(&error, D::cause).is_some_and(|it| it.is_missing_table()) => {
                branch.roll_back().await;
                Message::create_table(&*database.pool)
                    .await
                    .map_err(Error::Work)?;
                branch = self.open(database).await?;
                message.insert::<D>(&mut branch).await
            }
            inserted => inserted,
        };
        if !is_new.map_err(Error::Work)? {
            self.change(|open| open.duplicate = Some(branch))?;
            return Err(Error::AlreadyDone);
        }
        *slot = Some(branch);
        self.end_call()
    }

    /// Runs `work`. If that fails, everything that it has done through its own `Tx` is taken back, in all databases, and
    /// the transaction may go on.
    ///
    /// No connection from before can be used inside:
    ///
    /// ```compile_fail,E0502
    /// # async fn overlaps<D: triumvir::driver::Driver>(mut tx: triumvir::Tx<'_>, orders: triumvir::Database<D>) {
    /// let connection = tx.at(&orders).await;
    /// tx.savepoint(async |_| Ok(drop(connection))).await;
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The error of `work`, or that of a database.
    pub async fn savepoint<'s, T, F>(
        &'s mut self,
        work: impl FnOnce(Tx<'s>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = anyhow::Result<T>>,
    {
        self.change(|open| open.savepoints.push(open.effects.len()))?;
        let ended = Tx::call(self.attempt.clone(), self.depth + 1, work).await;
        let left = match &ended {
            Err(error)
                if self
                    .attempt
                    .cause(error)
                    .is_some_and(|it| it.spoils_attempt()) =>
            {
                Err(Error::Conflict(error.to_string()))
            }
            _ => self.leave_savepoint(ended.is_ok()).await,
        };
        let Err(doom) = left else { return ended };
        self.attempt
            .while_open(|open| Err(doomed(open.doom.get_or_insert(doom))))
    }

    async fn leave_savepoint(&self, keeps_work: bool) -> Result<(), Error> {
        for (name, slot) in self.attempt.while_open(|open| Ok(open.slots.clone()))? {
            if let Some(branch) = &mut *take(&name, slot)? {
                branch.leave(self.depth + 1, keeps_work).await?;
            }
        }
        self.attempt.while_open(|open| {
            let ended = open.savepoints.split_off(self.depth);
            if keeps_work {
                // A savepoint inside this one that is still open was dropped half way.
                open.unfinished.extend(ended.get(1).map(|_| self.depth));
                open.unfinished
                    .iter_mut()
                    .for_each(|depth| *depth = self.depth.min(*depth));
            } else {
                open.effects.truncate(ended[0]);
                open.unfinished.retain(|depth| *depth <= self.depth);
            }
            Ok(())
        })
    }

    fn push(&self, effect: Effect) -> Result<(), Error> {
        if !matches!(effect, Effect::Hook(_) | Effect::TraceParent(_)) {
            self.refuse_if_local("add a part, or start or signal a saga")?;
        }
        self.change(|open| open.effects.push(effect))
    }

    /// A local step that ignores this error cannot commit either.
    fn refuse_if_local(&self, what: &str) -> Result<(), Error> {
        let mistake = || {
            Error::NotPrepared(format!(
                "a local step cannot {what}. Use `step`, or the outbox"
            ))
        };
        self.attempt.while_open(|open| {
            if open.is_local {
                open.doom.get_or_insert_with(mistake);
                return Err(mistake());
            }
            Ok(())
        })
    }

    fn change<T>(&self, change: impl FnOnce(&mut Open) -> T) -> Result<T, Error> {
        self.attempt.while_open(|open| match &open.doom {
            Some(doom) => Err(doomed(doom)),
            None if open.duplicate.is_some() => Err(Error::AlreadyDone),
            None if open.savepoints.len() != self.depth => {
                let text = "a savepoint runs beside this work, or was dropped before its end";
                Err(Error::NotPrepared(text.to_owned()))
            }
            None => Ok(change(open)),
        })
    }

    fn begin_call(&self) -> Result<(), Error> {
        self.change(|open| open.unfinished.push(self.depth))
    }

    fn end_call(&self) -> Result<(), Error> {
        self.change(|open| {
            if let Some(at) = open
                .unfinished
                .iter()
                .rposition(|depth| *depth == self.depth)
            {
                open.unfinished.remove(at);
            }
        })
    }

    fn slot<D>(&self, database: &Database<D>) -> Result<OwnedMutexGuard<Option<Branch>>, Error> {
        let name = &database.name;
        lock(&self.attempt.used).enter(name);
        take(
            name,
            self.change(|open| open.slots.entry(name.clone()).or_default().clone())?,
        )
    }

    async fn open<D: Driver>(&self, database: &Database<D>) -> Result<Branch, Error> {
        self.refuse_if_local("enter another database")?;
        let (cluster, name) = (&self.attempt.cluster, &database.name);
        let checks_later = self.attempt.may_skip_cluster && !database.markers.pool.has_outer();
        let time = {
            let mut used = lock(&self.attempt.used);
            if checks_later {
                used.commits.insert(name.clone(), database.commits.clone());
            }
            used.participants.insert(name.to_string());
            used.drivers.push(D::cause);
            match used.drivers.len() {
                1 => cluster.patience,
                _ => FURTHER_CONNECTION_MAX,
            }
        };
        self.begin_call()?;
        let opened = Branch::open(cluster, database, self.attempt.id, checks_later);
        let opened = tokio::time::timeout(time, opened).await;
        lock(&self.attempt.used).lacks_connection |=
            matches!(opened, Err(_) | Ok(Err(Error::Work(_))));
        let branch = opened.map_err(|_| {
            Error::Conflict(format!("{name}: there was no connection within {time:?}"))
        })??;
        self.end_call().map(|()| branch)
    }
}

impl<'a> Tx<'a> {
    pub(super) fn current() -> Option<Self> {
        let (attempt, depth) = CURRENT.try_with(Clone::clone).ok()?;
        Some(Self {
            attempt,
            depth,
            borrow: PhantomData,
        })
    }

    pub(super) async fn call<T, F>(
        attempt: Arc<Attempt>,
        depth: usize,
        work: impl FnOnce(Self) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = anyhow::Result<T>>,
    {
        let current = (attempt.clone(), depth);
        // Boxed, so that nested calls do not multiply the size of the caller's future.
        let work = Box::pin(work(Self {
            attempt,
            depth,
            borrow: PhantomData,
        }));
        CURRENT.scope(current, work).await.map_err(Error::of_work)
    }

    /// Runs the work of an inner `transact`. Unless it succeeds, only a savepoint around it saves the transaction.
    pub(super) async fn join<T, F>(
        self,
        cluster: &Arc<Cluster>,
        work: impl FnOnce(Self) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = anyhow::Result<T>>,
    {
        self.begin_call()?;
        if !Arc::ptr_eq(cluster, &self.attempt.cluster) {
            let text =
                "a transaction of another client is open. To join it, use a clone of that client";
            return Err(Error::NotPrepared(text.to_owned()));
        }
        let value = Self::call(self.attempt.clone(), self.depth, work).await?;
        self.end_call().map(|()| value)
    }
}

impl fmt::Debug for Tx<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.attempt.may_skip_cluster {
            // A log must neither change how the transaction commits, nor get an id that the cluster would call aborted.
            true => f.debug_tuple("Tx").finish_non_exhaustive(),
            false => f.debug_tuple("Tx").field(&self.attempt.id).finish(),
        }
    }
}

/// To wait for the connection could last for ever: its holder is usually the caller.
fn take(name: &str, slot: Slot) -> Result<OwnedMutexGuard<Option<Branch>>, Error> {
    let text =
        "the connection from an earlier `tx.at` is still in use. Drop it first, or pass it on";
    slot.try_lock_owned()
        .map_err(|_| Error::mistake(name, text))
}

fn doomed(doom: &Error) -> Error {
    Error::NotPrepared(format!("this attempt cannot go on after: {doom}"))
}
