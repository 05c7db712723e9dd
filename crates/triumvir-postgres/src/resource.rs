//! The adapter's [`Resource`]: votes on prepared transactions and finishes them.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures::future::join_all;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_postgres::types::ToSql;
use triumvir_adapter::database::{self, Frame};
use triumvir_adapter::{Cluster, End, Operators, Statement};
use triumvir_client::BuildError;
use triumvir_participant::{
    BranchId, DataFolder, ParticipantKind, Payload, Prepared, Recovered, Refusal, Registered,
    Resource, ResourceError, TxnId, Unfinished, Write,
};
use triumvir_protocol::Decision;
use triumvir_transport::CredentialsError;
use triumvir_wire::document::prepared::{self, NOT_PREPARED};
use triumvir_wire::v1::prepared_work_server::PreparedWorkServer;
use triumvir_wire::v1::{PostgresBranch, PostgresPiece};

use crate::PostgresConfig;
use crate::branches::Branches;
use crate::connection::{DatabaseError, explain};
use crate::document::{self, Part};
use crate::finish::{Finishers, Sighting};
use crate::guard::{Guard, Problem};
use crate::looks::{self, Found, Seen};
use crate::name::{FROM_REQUEST, Names};
use crate::restored::{self, Noted};
use crate::runners::Runners;
use crate::servers::Servers;
use crate::shared::Shared;

/// Maximum number of requests that wait for the next query of the prepared transactions.
const LOOKS_MAX: usize = 4096;

/// A PostgreSQL database that takes part in transactions.
#[derive(Clone, Debug)]
pub struct Postgres {
    pub(crate) shared: Arc<Shared>,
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
    /// Starts the adapter for the participant that owns `folder`. It connects in the background and
    /// needs a tokio runtime.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub fn start(
        participant: &triumvir_participant::Config,
        folder: &DataFolder,
        config: PostgresConfig,
    ) -> Result<Self, StartError> {
        if !prepared::is_plain(&participant.name) {
            return Err(StartError::Name(participant.name.clone()));
        }
        let names = Names::new(&participant.name);
        let replication = config.replication_url.as_ref().map(|url| {
            let servers = Servers::of(url, &names, config.call_timeout);
            servers.map_err(|error| StartError::Setting(format!("--replication-url: {error}")))
        });
        let guard = Guard {
            servers: Servers::new(&config, &names)?,
            names: names.clone(),
            replication: replication.transpose()?,
        };
        let cluster = Cluster::of::<StartError>(participant)?;
        let frame = Frame::start(participant, folder, cluster, guard);
        let (looks, questions) = mpsc::channel(LOOKS_MAX);
        tokio::spawn(looks::serve(names.clone(), frame.health(), questions));
        let shared = Arc::new(Shared {
            branches: Branches::new(folder.database().clone()),
            looks,
            finishers: Finishers::new(frame.health(), config.connections),
            runners: Runners::new(config.connections),
            alone: Mutex::default(),
            noted: Noted::default(),
            frame,
            names,
            config,
        });
        database::search(&shared);
        Ok(Self { shared })
    }

    /// Waits until the database can be used, but no longer than `time`. Returns false if it cannot
    /// be reached. That is no error: the adapter answers the cluster and refuses new transactions
    /// until the database is back.
    ///
    /// # Errors
    ///
    /// The problem that an operator must fix first.
    pub async fn ready(&self, time: Duration) -> Result<bool, Problem> {
        self.shared.frame.ready(time).await
    }

    /// The service for operators. Pass it to
    /// [`Builder::serve`](triumvir_participant::Builder::serve).
    #[must_use]
    pub fn service(&self) -> PreparedWorkServer<Operators<Shared>> {
        Operators::service(self.shared.clone())
    }

    /// Resolves when the adapter cannot continue until an operator has fixed a problem.
    pub async fn stopped(&self) -> Problem {
        self.shared.frame.stopped().await
    }
}

impl database::Command for Postgres {
    type Database = Shared;

    fn database(&self) -> &Arc<Shared> {
        &self.shared
    }
}

impl Shared {
    /// Runs statements, prepares them, and votes.
    async fn run(&self, txn: TxnId, statements: &[Statement]) -> Result<Prepared, Refusal> {
        // A crash may have interrupted an earlier vote. Run the statements again.
        self.undo(txn).await.map_err(unavailable)?;
        let session = self.frame.session().map_err(unavailable)?;
        let name = self.names.name(txn, FROM_REQUEST);
        let run = self.runners.run(&session, txn, &name, statements);
        let results = run.await?;
        match self.vote(txn, &[FROM_REQUEST.to_owned()]).await? {
            Prepared::Yes { write, .. } => Ok(Prepared::Yes {
                results: results.into(),
                write,
            }),
            read @ Prepared::Read { .. } => Ok(read),
        }
    }

    async fn vote(&self, txn: TxnId, pieces: &[String]) -> Result<Prepared, Refusal> {
        let at = Instant::now();
        let seen = self.look(txn).await.map_err(unavailable)?;
        let read = pieces.iter().map(|piece| self.piece(txn, piece, &seen));
        let read: Result<Vec<PostgresPiece>, _> = read.collect();
        let pieces = match read {
            Ok(pieces) => pieces,
            Err(refusal) if refusal.code == NOT_PREPARED => {
                return Err(Box::pin(self.with_similar(txn, &seen, refusal)).await);
            }
            Err(refusal) => return Err(refusal),
        };
        for found in &seen.found {
            let listed = pieces.iter().any(|piece| piece.name == found.piece);
            if found.here && found.may_finish && !listed {
                Box::pin(self.undo_unlisted(txn, &seen, found)).await;
            }
        }
        let branch = PostgresBranch {
            pieces,
            system: seen.session.facts.system,
            timeline: seen.session.facts.timeline,
            position: seen.position,
            ..PostgresBranch::default()
        };
        let session = seen.session.number;
        Ok(Prepared::Yes {
            results: [].into(),
            write: Some(self.branches.vote(txn, branch, Sighting { session, at })),
        })
    }

    /// Adds to the text of a refusal which names are prepared for the same transaction, because one
    /// of them may be misspelt.
    async fn with_similar(&self, txn: TxnId, seen: &Seen, refusal: Refusal) -> Refusal {
        let query = "select coalesce(string_agg(quote_literal(gid), ', '), '') from pg_prepared_xacts \
             where starts_with(gid, 'triumvir/') and position($1 in gid) > 0";
        let names = async {
            let (lent, id) = (self.frame.questioner(&seen.session).await?, txn.to_string());
            let params: [&(dyn ToSql + Sync); 1] = [&id];
            let names = lent.connection.client.query_one_scalar(query, &params);
            let names: String = lent.connection.run(names).await?;
            lent.give_back();
            Ok::<_, DatabaseError>(names)
        };
        match names.await {
            Ok(names) if !names.is_empty() => {
                let detail = format!("{}. Prepared for this transaction: {names}", refusal.detail);
                Refusal::new(NOT_PREPARED, detail)
            }
            _ => refusal,
        }
    }

    /// The transaction that is prepared as `piece`, if this adapter can finish it.
    fn piece(&self, txn: TxnId, piece: &str, seen: &Seen) -> Result<PostgresPiece, Refusal> {
        let name = self.names.name(txn, piece);
        let Some(found) = seen.found.iter().find(|found| found.piece == piece) else {
            let detail = format!(
                "nothing is prepared as '{name}'. Look whether the rows are in the database: without BEGIN, \
                 they are committed already. The application's transaction must begin with BEGIN, end with \
                 PREPARE TRANSACTION, and must not have failed before"
            );
            // Not retryable: the application would make the same mistake again.
            return Err(Refusal::new(NOT_PREPARED, detail));
        };
        if !found.here {
            let detail = format!(
                "'{name}' is prepared in the database {:?}, which is not the one of this participant",
                found.database
            );
            return Err(Refusal::new("other-database", detail));
        }
        if !found.may_finish {
            let owner = &found.owner;
            let detail = format!(
                "'{name}' was prepared by the role {owner}, and the adapter cannot finish \
                 transactions of that role: GRANT {owner} to the adapter's role"
            );
            return Err(Refusal::new("other-role", detail));
        }
        Ok(PostgresPiece {
            name: found.piece.clone(),
            xid: found.xid,
            owner: found.owner.clone(),
        })
    }

    async fn wait_until_server_is_checked(&self) -> Result<(), Refusal> {
        match timeout(self.config.call_timeout, self.frame.checked()).await {
            Ok(()) => Ok(()),
            Err(_) => {
                let detail = "the adapter is still checking what is prepared in the database";
                Err(Refusal::new("unavailable", detail).retryable())
            }
        }
    }

    /// Rolls back a piece that the commit request does not list.
    async fn undo_unlisted(&self, txn: TxnId, seen: &Seen, found: &Found) {
        let name = self.names.name(txn, &found.piece);
        tracing::warn!(%txn, name, "rolling back a piece that the commit request does not list");
        let undone = self.roll_back(&seen.session, txn, found).await;
        if let Err(error) = undone {
            tracing::warn!(%txn, name, %error, "cannot roll it back now; trying later");
        }
    }

    /// Carries out a decision. Retries for as long as it takes.
    async fn end(&self, txn: TxnId, decision: Decision) {
        let Some(branch) = self.branches.live(txn) else {
            return;
        };
        let sighting = self.branches.take_sighting(txn);
        let ends = branch
            .pieces
            .iter()
            .map(|piece| self.conclude(txn, &branch, piece, decision, sighting));
        let otherwise = join_all(ends)
            .await
            .into_iter()
            .filter_map(|end| match end {
                End::AsDecided => None,
                End::Otherwise(how) => Some(how),
            });
        let otherwise: Vec<_> = otherwise.collect();
        if !otherwise.is_empty() {
            let how = otherwise.join("; ");
            Box::pin(self.frame.cluster.ended_otherwise(txn, &how)).await;
        }
    }

    /// Rolls back everything that is prepared for `txn`, which must have no branch.
    async fn undo(&self, txn: TxnId) -> Result<(), DatabaseError> {
        let seen = self.look(txn).await?;
        for found in seen.found.iter().filter(|found| found.here) {
            let undone = self.roll_back(&seen.session, txn, found);
            undone.await?;
        }
        Ok(())
    }
}

impl Resource for Postgres {
    fn kind(&self) -> ParticipantKind {
        let name = self.shared.names.participant();
        ParticipantKind {
            name: "postgres".into(),
            awaited: true,
            prepare: format!("PREPARE TRANSACTION '{}{name}/{{txn}}'", prepared::PREFIX).into(),
        }
    }

    fn registered(&self, registered: Registered) {
        self.shared.frame.set_registered(registered);
    }

    async fn inherit(&self) {
        self.shared.frame.checked().await;
    }

    fn drained(&self, drained: bool) {
        self.shared.frame.set_drained(drained);
    }

    async fn unfinished(&self) -> Vec<Unfinished> {
        let unfinished = triumvir_adapter::unfinished(&*self.shared).await;
        // The operator may be about to dump a drained database.
        let frame = &self.shared.frame;
        if let (Ok(session), Some(registered)) = (frame.session(), frame.registered()) {
            if self.shared.mark_in(&session).is_none() {
                triumvir_adapter::Adapter::search(&*self.shared).await;
            }
            restored::note(&self.shared, &session, &registered.writes).await;
        }
        unfinished
    }

    fn trouble(&self) -> Option<String> {
        self.shared.frame.trouble()
    }

    async fn unclaimed(&self, txn: TxnId) -> Vec<String> {
        self.shared.unclaimed(txn).await
    }

    fn refused(&self, txn: TxnId) {
        let shared = self.shared.clone();
        tokio::spawn(async move {
            if shared.branches.live(txn).is_some() {
                return; // The refused request had other content. This branch may still commit.
            }
            if let Err(error) = shared.undo(txn).await {
                tracing::debug!(%txn, %error, "cannot roll back a refused transaction now; trying later");
            }
        });
    }

    /// The database itself has kept the prepared transactions. This function only reads the list of
    /// them from the data folder.
    async fn recover(&self, live: Vec<Recovered>) -> Result<Option<Write>, ResourceError> {
        for Recovered { branch, .. } in live {
            self.shared.branches.recover(branch.txn)?;
        }
        Ok(None)
    }

    async fn prepare(&self, branch: BranchId, work: Payload) -> Result<Prepared, Refusal> {
        let shared = &self.shared;
        shared.wait_until_server_is_checked().await?;
        match document::parse(&work)? {
            Part::Prepared(pieces) => shared.vote(branch.txn, &pieces).await,
            Part::Sql(_) if !shared.config.allow_sql => {
                let detail = "this participant runs no SQL from commit requests: start it with \
                              --allow-sql, or prepare the transaction yourself";
                Err(Refusal::new("sql-not-allowed", detail))
            }
            Part::Sql(statements) => {
                let _voting = shared.frame.voting(branch.txn);
                Box::pin(shared.run(branch.txn, &statements)).await
            }
        }
    }

    async fn cancel(&self, txn: TxnId) {
        self.shared.runners.cancel(txn).await;
    }

    async fn commit(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        self.shared.end(txn, Decision::Commit).await;
        Ok(self.shared.branches.committed(txn))
    }

    async fn abort(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        self.shared.end(txn, Decision::Abort).await;
        Ok(self.shared.branches.aborted(txn))
    }
}

/// The refusal of a branch while the database cannot be reached.
fn unavailable(error: DatabaseError) -> Refusal {
    Refusal::new("unavailable", error.to_string()).retryable()
}
