//! Starts the adapter, and makes it a [`Resource`].

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::mpsc;
use triumvir_adapter::database::{self, Frame};
use triumvir_adapter::{Cluster, Operators};
use triumvir_client::BuildError;
use triumvir_participant::{
    BranchId, DataFolder, Finding, JournalReader, ParticipantKind, Payload, Prepared, Recovered,
    Refusal, Registered, Resource, ResourceError, TxnId, Unfinished, Write,
};
use triumvir_protocol::Decision;
use triumvir_transport::CredentialsError;
use triumvir_wire::document::{branch, prepared};
use triumvir_wire::v1::prepared_work_server::PreparedWorkServer;

use crate::adapter::PostgresAdapter;
use crate::branches::Branches;
use crate::connect::connection::explain;
use crate::connect::name_lock::{Facts, NameLock, Problem};
use crate::connect::servers::Servers;
use crate::directory::restored;
use crate::finish::finishers::Finishers;
use crate::name::Names;
use crate::orphans::candidates::Listed;
use crate::vote::part::{self, Part};
use crate::vote::runners::Runners;
use crate::{Journal, PostgresConfig};

/// Maximum number of requests that wait for the next query of the prepared transactions.
const LOOKS_MAX: usize = 4096;

/// A PostgreSQL database that takes part in transactions.
#[derive(Clone, Debug)]
pub struct Postgres {
    pub(crate) adapter: Arc<PostgresAdapter>,
}

/// Why the adapter cannot start. It has not connected yet.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The participant's name cannot be part of the names of prepared transactions.
    #[error(
        "the name of a database participant must have 1 to 40 lowercase letters, digits and hyphens; \
         {0:?} is not allowed"
    )]
    Name(String),
    /// The URL of the database is invalid.
    #[error("the URL of the database cannot be read: {}", explain(.0))]
    Url(#[from] tokio_postgres::Error),
    /// The URL of the database is malformed, or asks for something that the adapter cannot do.
    #[error("the URL of the database cannot be read: {0}")]
    Setting(String),
    /// A setting that concerns encryption cannot be honoured.
    #[error("connections to the database cannot be encrypted as demanded: {0}")]
    Encryption(String),
    /// The address of a replica is invalid.
    #[error(transparent)]
    Replicas(#[from] BuildError),
    /// The participant's certificate cannot be used.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
}

impl Postgres {
    /// Starts the adapter for the participant that owns `directory`. It connects in the background and
    /// needs a tokio runtime.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub fn start(
        participant: &triumvir_participant::Config,
        directory: &DataFolder,
        config: PostgresConfig,
    ) -> Result<Self, StartError> {
        let names = names(&participant.name)?;
        let replication = config.replication_url.as_ref().map(|url| {
            let servers = Servers::of(url, &names, config.call_timeout);
            servers.map_err(|error| StartError::Setting(format!("--replication-url: {error}")))
        });
        let name_lock = NameLock {
            servers: Servers::new(&config, &names)?,
            names: names.clone(),
            replication: replication.transpose()?,
        };
        let cluster = Cluster::of::<StartError>(participant)?;
        let frame = Frame::start(participant, directory, cluster, name_lock);
        Ok(Self::with(frame, names, directory, config))
    }

    /// The journal for the [copies](triumvir_adapter::copies) of this adapter.
    ///
    /// # Errors
    ///
    /// The name or the URL is invalid.
    pub fn journal(participant: &str, config: &PostgresConfig) -> Result<Journal, StartError> {
        names(participant)?;
        let journal = Journal::new(participant, &config.url, config.call_timeout)?;
        Ok(journal.with_work(config.orphan_after))
    }

    /// Starts the adapter for one term of a copy, with what its [journal](Self::journal) has found. Needs the term's tokio
    /// runtime.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub fn in_term(
        participant: &triumvir_participant::Config,
        directory: &DataFolder,
        facts: Facts,
        config: PostgresConfig,
    ) -> Result<Self, StartError> {
        let frame = Frame::in_term(directory, Cluster::of::<StartError>(participant)?, facts);
        Ok(Self::with(
            frame,
            names(&participant.name)?,
            directory,
            config,
        ))
    }

    fn with(
        frame: Frame<NameLock, Listed>,
        names: Names,
        directory: &DataFolder,
        config: PostgresConfig,
    ) -> Self {
        let (looks, questions) = mpsc::channel(LOOKS_MAX);
        tokio::spawn(crate::vote::prepared::serve(
            names.clone(),
            frame.health(),
            questions,
        ));
        let notes = Some(directory.journal()).filter(JournalReader::has_tables);
        let adapter = Arc::new(PostgresAdapter {
            branches: Branches::new(directory.database().clone(), notes),
            looks,
            finishers: Finishers::new(frame.health(), config.connections),
            runners: Runners::new(config.connections),
            alone: Mutex::default(),
            noted: tokio::sync::Mutex::default(),
            frame,
            names,
            config,
        });
        database::search(&adapter);
        tokio::spawn(triumvir_adapter::outside::recover(Arc::downgrade(&adapter)));
        Self { adapter }
    }

    /// Waits until the database can be used, but no longer than `time`. Returns false if it cannot
    /// be reached. That is no error: the adapter answers the cluster and refuses new transactions
    /// until the database is back.
    ///
    /// # Errors
    ///
    /// The problem that an operator must fix first.
    pub async fn ready(&self, time: Duration) -> Result<bool, Problem> {
        self.adapter.frame.ready(time).await
    }

    /// The service for operators. Pass it to
    /// [`Builder::serve`](triumvir_participant::Builder::serve).
    #[must_use]
    pub fn service(&self) -> PreparedWorkServer<Operators<PostgresAdapter>> {
        Operators::service(self.adapter.clone())
    }

    /// Resolves when the adapter cannot continue until an operator has fixed a problem.
    pub async fn stopped(&self) -> Problem {
        self.adapter.frame.stopped().await
    }
}

impl database::Command for Postgres {
    type Database = PostgresAdapter;

    fn database(&self) -> &Arc<PostgresAdapter> {
        &self.adapter
    }
}

impl Resource for Postgres {
    fn undoes_unvoted(&self) -> bool {
        true
    }

    fn kind(&self) -> ParticipantKind {
        let name = self.adapter.names.participant();
        ParticipantKind {
            name: "postgres".into(),
            awaited: true,
            prepare: format!("PREPARE TRANSACTION '{}{name}/{{txn}}'", prepared::PREFIX).into(),
        }
    }

    fn registered(&self, registered: Registered) {
        self.adapter.frame.set_registered(registered);
    }

    async fn inherit(&self) {
        self.adapter.frame.checked().await;
    }

    fn drained(&self, drained: bool) {
        self.adapter.frame.set_drained(drained);
    }

    async fn unfinished(&self) -> Vec<Unfinished> {
        let unfinished = triumvir_adapter::unfinished(&*self.adapter).await;
        // The operator may be about to dump a drained database.
        let frame = &self.adapter.frame;
        if let (Ok(session), Some(registered)) = (frame.session(), frame.registered()) {
            if self.adapter.mark_in(&session).is_none() {
                triumvir_adapter::Adapter::search(&*self.adapter).await;
            }
            restored::note(&self.adapter, &session, &registered.writes).await;
        }
        unfinished
    }

    fn trouble(&self) -> Option<String> {
        self.adapter.frame.trouble()
    }

    fn findings(&self) -> Vec<Finding> {
        self.adapter.frame.findings()
    }

    fn identity(&self) -> Option<String> {
        let facts = &self.adapter.frame.session().ok()?.facts;
        (facts.system != 0).then(|| branch::postgres_identity(&facts.database, facts.system))
    }

    async fn unclaimed(&self, txn: TxnId) -> Vec<String> {
        self.adapter.unclaimed(txn).await
    }

    fn refused(&self, txn: TxnId) {
        let adapter = self.adapter.clone();
        tokio::spawn(async move {
            if adapter.branches.live(txn).is_some() {
                return; // The refused request had other content. This branch may still commit.
            }
            if let Err(error) = adapter.undo(txn).await {
                tracing::debug!(%txn, %error, "cannot roll back a refused transaction now; trying later");
            }
        });
    }

    fn holds_journal(&self) -> bool {
        self.adapter.frame.journal.has_tables()
    }

    async fn has_committed(&self, txn: TxnId) -> Result<Option<bool>, ResourceError> {
        self.adapter
            .has_committed(txn)
            .await
            .map_err(ResourceError::new)
    }

    /// The database itself has kept the prepared transactions. This function only reads the list of
    /// them from the data directory.
    async fn recover(&self, live: Vec<Recovered>) -> Result<Option<Write>, ResourceError> {
        for Recovered { branch, .. } in live {
            self.adapter.branches.recover(branch.txn)?;
        }
        Ok(None)
    }

    async fn prepare(&self, branch: BranchId, work: Payload) -> Result<Prepared, Refusal> {
        let adapter = &self.adapter;
        if (adapter.frame.session()).is_ok_and(|session| !session.facts.can_prepare) {
            let detail = Problem::PreparedTransactionsOff.to_string();
            return Err(Refusal::new("prepared-transactions-off", detail));
        }
        adapter.wait_until_server_is_checked().await?;
        match part::parse(&work)? {
            Part::Prepared(pieces) => adapter.vote(branch.txn, &pieces).await,
            Part::Sql(_) if !adapter.config.allow_sql => {
                let detail = "this participant runs no SQL from commit requests: start it with \
                              --allow-sql (replicas: --adapters-allow-sql), or prepare the transaction yourself";
                Err(Refusal::new("sql-not-allowed", detail))
            }
            Part::Sql(statements) => {
                let _voting = adapter.frame.voting(branch.txn);
                Box::pin(adapter.run(branch.txn, &statements)).await
            }
        }
    }

    async fn cancel(&self, txn: TxnId) {
        self.adapter.runners.cancel(txn).await;
    }

    async fn commit(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        let is_own = self.adapter.end(txn, Decision::Commit).await;
        Ok(self.adapter.branches.committed(txn, is_own))
    }

    async fn abort(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        self.adapter.end(txn, Decision::Abort).await;
        Ok(self.adapter.branches.aborted(txn))
    }
}

/// The names of the prepared transactions of `participant`.
fn names(participant: &str) -> Result<Names, StartError> {
    match prepared::is_plain(participant) {
        true => Ok(Names::new(participant)),
        false => Err(StartError::Name(participant.to_owned())),
    }
}
