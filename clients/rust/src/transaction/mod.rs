//! Runs the work, commits it, and retries it.

mod attempt;
mod carried;
mod commit;
mod connection;
mod route;
mod settle;
mod tx;

use std::fmt;
use std::sync::Arc;

use triumvir_client::{Client, Code, Results, TxnId};

pub(crate) use self::attempt::Attempt;
pub(crate) use self::commit::{Done, call_hooks};
pub use self::connection::Connection;
pub use self::tx::Tx;
use crate::cluster::Cluster;
use crate::pauses::Pauses;
use crate::{Builder, Error};

pub(crate) type RetryOn = Arc<dyn Fn(&anyhow::Error) -> bool + Send + Sync>;

/// The client of one cluster. Clones are cheap, and share their connections.
#[derive(Clone)]
pub struct Triumvir {
    pub(crate) cluster: Arc<Cluster>,
    retry_on: Option<RetryOn>,
    one_phase: bool,
}

impl Triumvir {
    pub(crate) fn new(cluster: Cluster, retry_on: Option<RetryOn>, one_phase: bool) -> Self {
        Self {
            cluster: Arc::new(cluster),
            retry_on,
            one_phase,
        }
    }

    /// A client with the default of each setting of [`Builder`].
    ///
    /// # Errors
    ///
    /// [`Error::Settings`].
    pub fn from_env() -> Result<Self, Error> {
        Self::builder().build()
    }

    /// The settings of a client.
    pub fn builder() -> Builder {
        Builder::default()
    }

    /// The plain client, which asks for outcomes, and signals, cancels and reads sagas.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.cluster.client
    }

    /// Calls `work`, commits what it has done everywhere or nowhere, and returns its value.
    ///
    /// After a deadlock, a lock timeout, a lost connection or a transient abort, `work` is called again. Only one call
    /// commits, so side effects belong in [`Tx::on_commit`]. Inside another transaction, `work` joins that one.
    ///
    /// If this future is dropped before `work` has returned, everything rolls back. Later, the commit goes on in a task of
    /// its own, which logs the outcome.
    ///
    /// # Errors
    ///
    /// See [`Error`].
    pub async fn transact<'a, T, F>(&'a self, mut work: impl FnMut(Tx<'a>) -> F) -> Result<T, Error>
    where
        F: Future<Output = anyhow::Result<T>>,
    {
        match Tx::current() {
            Some(outer) => outer.join(&self.cluster, &mut work).await,
            None => Ok(self.transact_with_results(work).await?.0),
        }
    }

    /// Like [`Self::transact`], and also returns what the participants have answered to [`Tx::add`].
    ///
    /// # Errors
    ///
    /// See [`Error`]. It is refused inside another transaction, because the results come with the commit.
    pub async fn transact_with_results<'a, T, F>(
        &'a self,
        mut work: impl FnMut(Tx<'a>) -> F,
    ) -> Result<(T, Results), Error>
    where
        F: Future<Output = anyhow::Result<T>>,
    {
        if Tx::current().is_some() {
            return Err(Error::NotPrepared(
                "inside a transaction, use `transact`".to_owned(),
            ));
        }
        let mut pauses = Pauses::new(self.cluster.patience);
        let name = std::any::type_name_of_val(&work);
        let (mut was_blocked, mut turn) = (false, None);
        if self.cluster.is_jammed(name) {
            turn = self.cluster.take_turn(name, None, pauses.until).await;
        }
        let mut attempt = Attempt::first(
            self.cluster.clone(),
            self.new_id(self.one_phase).await?,
            self.one_phase,
        );
        loop {
            let committed = async {
                let (value, done) = attempt.run(&mut work).await?;
                let results = done.commit().await?;
                Ok((value.ok_or(Error::AlreadyDone)?, results))
            };
            let error = match committed.await {
                Err(error) if self.may_retry(&attempt, &error) => error,
                ended => return ended,
            };
            let blocked = attempt.blocked(&error, turn.take());
            was_blocked |= blocked.is_some();
            tracing::info!(txn = %attempt.id, %error, "an attempt has failed with a transient error");
            self.wait_after(&attempt, error, &mut pauses).await?;
            if was_blocked || self.cluster.is_jammed(name) {
                turn = self.cluster.take_turn(name, blocked, pauses.until).await;
            }
            let may_skip_cluster = attempt.next_may_skip_cluster();
            attempt = attempt.next(self.new_id(may_skip_cluster).await?, may_skip_cluster);
        }
    }

    async fn new_id(&self, may_skip_cluster: bool) -> Result<TxnId, Error> {
        match may_skip_cluster {
            true => Ok(self.cluster.guess_id()),
            false => self.cluster.new_id().await,
        }
    }

    fn may_retry(&self, attempt: &Attempt, error: &Error) -> bool {
        match error {
            Error::Conflict(_) => true,
            Error::Unavailable(failure) => failure.code == Code::ParticipantAway,
            Error::Work(own) => match own.chain().find_map(|it| it.downcast_ref()) {
                Some(wrapped) => self.may_retry(attempt, wrapped),
                None => {
                    attempt.is_transient(own)
                        || self.retry_on.as_ref().is_some_and(|test| test(own))
                }
            },
            _ => false,
        }
    }

    /// Pauses before the next attempt, and until no participant is down. Nothing is locked meanwhile.
    async fn wait_after(
        &self,
        attempt: &Attempt,
        error: Error,
        pauses: &mut Pauses,
    ) -> Result<(), Error> {
        while pauses.wait().await {
            if !matches!(error, Error::Unavailable(_)) {
                return Ok(());
            }
            match self.cluster.begin(attempt.participants()).await {
                Err(Error::Unavailable(failure)) if failure.code == Code::ParticipantAway => {}
                answer => return answer.map(drop),
            }
        }
        Err(error)
    }
}

impl fmt::Debug for Triumvir {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Triumvir").finish_non_exhaustive()
    }
}
