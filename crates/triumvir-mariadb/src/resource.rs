//! The adapter's [`Resource`]: runs the SQL of commit requests, votes, and carries out decisions.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Deserialize;
use tokio::time::timeout;
use triumvir_adapter::database::{self, Frame, Pool};
use triumvir_adapter::{Cluster, End, Operators, Statements, malformed};
use triumvir_client::BuildError;
use triumvir_participant::{
    BranchId, Carrier, DataFolder, JournalledBranch, ParticipantKind, Payload, Prepared, Recovered,
    Refusal, Registered, Resource, ResourceError, StorageError, TxnId, Unfinished, Write,
};
use triumvir_protocol::Decision;
use triumvir_transport::CredentialsError;
use triumvir_wire::document::{branch, prepared};
use triumvir_wire::v1::prepared_work_server::PreparedWorkServer;

use crate::adapter::{Inheritance, Listed, MariadbAdapter};
use crate::branches::{self, Branches};
use crate::carried::Offered;
use crate::connect::connection::DatabaseError;
use crate::connect::name_lock::{Facts, NameLock, Problem};
use crate::connect::server::Server;
use crate::directory::restored;
use crate::finish::marker::State;
use crate::namesake::Namesake;
use crate::vote::guard;
use crate::vote::looks::{self, Looks};
use crate::vote::runners::{NotRun, Runners};
use crate::vote::statements::{self, refused};
use crate::xid::Xids;
use crate::{Journal, MariadbConfig};

/// A MariaDB database that takes part in transactions.
#[derive(Clone, Debug)]
pub struct Mariadb {
    pub(crate) adapter: Arc<MariadbAdapter>,
    allows_sql: bool,
}

/// Why the adapter cannot start. It has not connected yet.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The participant's name cannot be part of the names of XA transactions.
    #[error(
        "the name of a database participant must have 1 to 40 lowercase letters, digits and hyphens; \
         {0:?} is not allowed"
    )]
    Name(String),
    /// The URL of the database is invalid.
    #[error("the URL of the database cannot be read: {0}")]
    Url(String),
    /// The address of a replica is invalid.
    #[error(transparent)]
    Replicas(#[from] BuildError),
    /// The participant's certificate cannot be used.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    /// The data directory cannot be read.
    #[error(transparent)]
    Folder(#[from] StorageError),
}

/// This participant's part of a commit request.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Part {
    prepared: Option<prepared::Pieces>,
    sql: Option<Statements>,
}

impl Mariadb {
    /// How long the branch of an application waits for its commit request, by default.
    pub const ORPHAN_AFTER: Duration = Duration::from_secs(30);

    /// Starts the adapter for the participant that owns `directory`. It connects in the background and
    /// needs a tokio runtime.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub fn start(
        participant: &triumvir_participant::Config,
        directory: &DataFolder,
        config: &MariadbConfig,
    ) -> Result<Self, StartError> {
        Self::start_with(participant, directory, config, Self::ORPHAN_AFTER)
    }

    /// Like [`start`](Self::start), with another time than [`ORPHAN_AFTER`](Self::ORPHAN_AFTER).
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub fn start_with(
        participant: &triumvir_participant::Config,
        directory: &DataFolder,
        config: &MariadbConfig,
        orphan_after: Duration,
    ) -> Result<Self, StartError> {
        let xids = xids(&participant.name)?;
        let server = Server::of_database(&config.url, config.call_timeout);
        let name_lock = NameLock {
            server: server.map_err(StartError::Url)?,
            participant: participant.name.clone(),
            store: branches::store(directory.database())?,
        };
        let cluster = Cluster::of::<StartError>(participant)?;
        let frame = Frame::start(participant, directory, cluster, name_lock);
        Ok(Self::with(frame, xids, directory, config, orphan_after))
    }

    /// The journal for the [copies](triumvir_adapter::copies) of this adapter.
    ///
    /// # Errors
    ///
    /// The name or the URL is invalid.
    pub fn journal(participant: &str, config: &MariadbConfig) -> Result<Journal, StartError> {
        xids(participant)?;
        Journal::new(participant, &config.url, config.call_timeout).map(Journal::with_work)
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
        config: &MariadbConfig,
        orphan_after: Duration,
    ) -> Result<Self, StartError> {
        let xids = xids(&participant.name)?;
        let frame = Frame::in_term(directory, Cluster::of::<StartError>(participant)?, facts);
        Ok(Self::with(frame, xids, directory, config, orphan_after))
    }

    fn with(
        frame: Frame<NameLock, Listed>,
        xids: Xids,
        directory: &DataFolder,
        config: &MariadbConfig,
        orphan_after: Duration,
    ) -> Self {
        let (looks, questions) = Looks::new();
        let adapter = Arc::new(MariadbAdapter {
            looks,
            guard: tokio::sync::Mutex::default(),
            branches: Branches::new(frame.journal.has_tables()),
            frame,
            xids,
            call_timeout: config.call_timeout,
            orphan_after,
            database: directory.database().clone(),
            runners: Runners::new(config.connections),
            finishers: Pool::new(config.connections),
            known: Mutex::default(),
            inheritance: Inheritance::default(),
            namesake: Namesake::default(),
            offered: Offered::default(),
        });
        tokio::spawn(looks::serve(Arc::downgrade(&adapter), questions));
        tokio::spawn(guard::keep(Arc::downgrade(&adapter)));
        database::search(&adapter);
        tokio::spawn(triumvir_adapter::outside::recover(Arc::downgrade(&adapter)));
        Self {
            adapter,
            allows_sql: true,
        }
    }

    /// Says whether commit requests may contain SQL. By default they may.
    #[doc(hidden)]
    #[must_use]
    pub fn allowing_sql(self, allows_sql: bool) -> Self {
        Self { allows_sql, ..self }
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
    pub fn service(&self) -> PreparedWorkServer<Operators<MariadbAdapter>> {
        Operators::service(self.adapter.clone())
    }

    /// Resolves when the adapter cannot continue until an operator has fixed a problem.
    pub async fn stopped(&self) -> Problem {
        self.adapter.frame.stopped().await
    }
}

impl database::Command for Mariadb {
    type Database = MariadbAdapter;

    fn database(&self) -> &Arc<MariadbAdapter> {
        &self.adapter
    }
}

impl MariadbAdapter {
    /// Runs statements, prepares them, and votes.
    async fn run(
        self: &Arc<Self>,
        txn: TxnId,
        statements: &Statements,
    ) -> Result<Prepared, Refusal> {
        let session = self.frame.session();
        let session = session.map_err(|error| refused(&error, None))?;
        let run = || self.runners.run(&session, txn, &self.xids, statements);
        let results = match run().await {
            Err(NotRun::LeftOver) => {
                // A crash has interrupted an earlier vote.
                self.undo(txn).await?;
                run().await
            }
            ran => ran,
        };
        let results = results.map_err(|why| match why {
            NotRun::Refused(refusal) => refusal,
            NotRun::LeftOver => still_prepared(),
        })?;
        let guarded = match self.confirm_prepared(&session).await {
            // The connection that has prepared the work is still open.
            Ok(()) => self.guard(&session, None).await,
            Err(error) => Err(refused(&error, None)),
        };
        let _guard = match guarded {
            Ok(guard) => guard,
            Err(refusal) => return self.undo(txn).await.and(Err(refusal)),
        };
        Ok(Prepared::Yes {
            results: results.into(),
            write: Some(self.branches.vote(txn, &session.facts.store, None)),
        })
    }

    /// Rolls back what an earlier vote has left. It was never sent.
    async fn undo(self: &Arc<Self>, txn: TxnId) -> Result<(), Refusal> {
        let state = self
            .state(txn)
            .await
            .map_err(|error| refused(&error, None))?;
        if matches!(state, State::Prepared(work) if work.voters.is_some()) {
            // An application carries the vote for this work.
            return Err(still_prepared());
        }
        match timeout(self.call_timeout, self.conclude(txn, Decision::Abort)).await {
            Ok((End::AsDecided, _)) => Ok(()),
            Ok((End::Otherwise(_), _)) | Err(_) => Err(still_prepared()),
        }
    }

    /// Carries out a decision, and reports if the branch has ended otherwise. Returns the same as
    /// [`conclude`](Self::conclude).
    async fn end(self: &Arc<Self>, txn: TxnId, decision: Decision) -> (End, bool) {
        let (end, is_own) = self.conclude(txn, decision).await;
        if let End::Otherwise(how) = &end {
            self.frame.cluster.ended_otherwise(txn, how).await;
        }
        self.branches.ended(txn);
        (end, is_own)
    }
}

/// The names of the XA transactions of `participant`.
fn xids(participant: &str) -> Result<Xids, StartError> {
    let participant = participant.to_owned();
    match prepared::is_plain(&participant) {
        true => Ok(Xids { participant }),
        false => Err(StartError::Name(participant)),
    }
}

fn still_prepared() -> Refusal {
    let detail = "the database still has an earlier attempt at this transaction";
    Refusal::new("unavailable", detail).retryable()
}

/// The SQL of a part. `None` if the application has prepared its own branch.
fn parse(payload: &[u8]) -> Result<Option<Statements>, Refusal> {
    if payload.first() != Some(&b'{') {
        return Err(malformed(
            "this participant is a MariaDB or MySQL database: it accepts prepared transactions and SQL, but no key-value operations",
        ));
    }
    let part: Part =
        serde_json::from_slice(payload).map_err(|error| malformed(error.to_string()))?;
    match (part.prepared, part.sql) {
        (Some(pieces), None) if pieces.0 == [""] => Ok(None),
        (Some(_), None) => Err(malformed(
            "MariaDB and MySQL have no pieces: write `\"prepared\": true`",
        )),
        (None, Some(sql)) => statements::check(&sql).map(|()| Some(sql)),
        _ => Err(malformed("the part needs either `prepared` or `sql`")),
    }
}

impl Resource for Mariadb {
    fn undoes_unvoted(&self) -> bool {
        true
    }

    fn kind(&self) -> ParticipantKind {
        let xid = branch::xid(&self.adapter.xids.participant, "{txn}");
        ParticipantKind {
            name: "mariadb".into(),
            awaited: true,
            prepare: format!("XA PREPARE {xid}").into(),
        }
    }

    fn trouble(&self) -> Option<String> {
        self.adapter.frame.trouble()
    }

    fn identity(&self) -> Option<String> {
        let facts = &self.adapter.frame.session().ok()?.facts;
        Some(triumvir_wire::document::branch::mysql_identity(
            &facts.name.database,
            &facts.store,
        ))
    }

    fn findings(&self) -> Vec<triumvir_participant::Finding> {
        let adapter = &self.adapter;
        let mut findings = adapter.frame.findings();
        findings.extend(adapter.namesake.finding(&adapter.xids.participant));
        findings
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
        triumvir_adapter::unfinished(&*self.adapter).await
    }

    async fn unclaimed(&self, txn: TxnId) -> Vec<String> {
        let adapter = &self.adapter;
        // After an error, the participant reports that its database cannot be used. The journal is asked last, because
        // that can block.
        let is_unclaimed = !adapter.branches.is_live(txn)
            && matches!(adapter.is_prepared(txn).await, Ok(true))
            && !adapter.branches.is_live(txn)
            && matches!(
                adapter.frame.journal.branch(txn),
                Ok(JournalledBranch::Unknown)
            );
        match is_unclaimed {
            true => vec![adapter.xids.sql(txn)],
            false => Vec::new(),
        }
    }

    fn refused(&self, txn: TxnId) {
        let adapter = self.adapter.clone();
        tokio::spawn(async move {
            if adapter.branches.is_live(txn) {
                return; // The refused request had other content. This branch may still commit.
            }
            if let Err(error) = adapter.undo_refused(txn).await {
                tracing::debug!(%txn, %error, "cannot roll back a refused transaction now; trying later");
            }
        });
    }

    fn holds_journal(&self) -> bool {
        self.adapter.has_journal()
    }

    fn carrier(&self) -> Option<Arc<dyn Carrier>> {
        self.holds_journal().then(|| self.adapter.clone() as _)
    }

    /// The marker of a live branch is never removed, unless with its table.
    async fn has_committed(&self, txn: TxnId) -> Result<Option<bool>, ResourceError> {
        let (adapter, frame) = (&self.adapter, &self.adapter.frame);
        let state = adapter.state(txn).await.map_err(ResourceError::new)?;
        let is_committed = state == State::Committed;
        let voted_in = frame.journal.note(txn).map_err(ResourceError::new)?;
        let session = frame.session().map_err(ResourceError::new)?;
        let is_same_table = voted_in.is_some_and(|store| store == session.facts.store.as_bytes());
        Ok((is_committed || is_same_table).then_some(is_committed))
    }

    /// The database itself has kept the prepared transactions.
    async fn recover(&self, live: Vec<Recovered>) -> Result<Option<Write>, ResourceError> {
        for Recovered { branch, .. } in live {
            self.adapter.branches.recover(branch.txn);
        }
        Ok(None)
    }

    async fn prepare(&self, branch: BranchId, work: Payload) -> Result<Prepared, Refusal> {
        let session = self.adapter.frame.session().ok();
        if let Some(why) = session.and_then(|session| session.facts.hindrance.clone()) {
            return Err(Refusal::new("outbox-only", why));
        }
        let statements = parse(&work)?;
        if statements.is_some() && !self.allows_sql {
            let detail = "this participant runs no SQL from commit requests: set allow_sql, or prepare the transaction yourself";
            return Err(Refusal::new("sql-not-allowed", detail));
        }
        let _voting = self.adapter.frame.voting(branch.txn);
        let Some(statements) = statements else {
            return self.adapter.vote(branch.txn).await;
        };
        let vote = self.adapter.run(branch.txn, &statements).await;
        self.adapter.runners.voted(branch.txn);
        vote
    }

    async fn cancel(&self, txn: TxnId) {
        let cancel = async {
            let session = self.adapter.frame.session()?;
            let Some(running) = self.adapter.runners.connection_of(txn, &session) else {
                return Ok(());
            };
            let mut lent = self.adapter.finisher(&session).await?;
            let statement = format!("KILL QUERY {running}");
            lent.connection.execute(&statement).await?;
            lent.give_back();
            Ok::<_, DatabaseError>(())
        };
        if let Err(error) = cancel.await {
            tracing::debug!(%txn, %error, "cannot cancel a statement");
        }
    }

    async fn commit(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        Ok(match self.adapter.end(txn, Decision::Commit).await {
            (End::Otherwise(_), _) => None,
            (End::AsDecided, is_own) if self.adapter.has_journal() => is_own.then(Write::proven),
            (End::AsDecided, _) => Some(restored::remember(txn)),
        })
    }

    async fn abort(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        self.adapter.end(txn, Decision::Abort).await;
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_statements_that_stay_in_the_transaction_are_accepted() {
        assert!(
            parse(br#"{"sql":[{"text":"select 1"}]}"#)
                .unwrap()
                .is_some()
        );
        assert!(parse(br#"{"prepared":true}"#).unwrap().is_none());
        for text in [
            "",
            r#"{"prepared":["a"]}"#,
            r#"{"sql":[]}"#,
            r#"{"sql":[{"text":"select 1"},{"text":"begin"}]}"#,
            r#"{"sql":[{"text":"lock tables stock write"}]}"#,
            r#"{"sql":[{"text":"drop table stock"}]}"#,
        ] {
            assert_eq!(
                parse(text.as_bytes()).unwrap_err().code,
                "malformed",
                "{text}"
            );
        }
    }
}
