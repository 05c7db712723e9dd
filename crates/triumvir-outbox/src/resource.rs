//! Votes on batches, and leaves all other work to the database's adapter.

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::task::JoinSet;
use triumvir_adapter::Cluster;
use triumvir_adapter::outbox::{DATABASE, RENEWED};
use triumvir_client::Client;
use triumvir_messages::Marks;
use triumvir_participant::{
    BranchId, Config, DataFolder, Decision, Finding, ParticipantKind, Payload, Prepared, Recovered,
    Refusal, Registered, Resource, ResourceError, TxnId, Unfinished, Write,
};
use triumvir_wire::v1::outbox_server::{Outbox, OutboxServer};

use crate::batches::Batches;
use crate::service::Operators;
use crate::shared::Shared;
use crate::table::Table;
use crate::{OutboxConfig, claims, monitor, relay};

/// The database's part of a batch. The rows are not named: the vote takes them from the relay in the same process.
pub(crate) const PART: &[u8] = br#"{"outbox":true}"#;

type BoxError = Box<dyn Error + Send + Sync>;

/// The adapter `R` of a database whose journal is in that database, with the relay of its table `T`.
#[derive(Debug)]
pub struct WithOutbox<R, T> {
    adapter: R,
    shared: Arc<Shared<T>>,
    /// They end together with this value.
    tasks: Mutex<JoinSet<()>>,
}

impl<R: Resource, T: Table> WithOutbox<R, T> {
    /// For one term. The relay begins when the cluster has accepted the journal, so never in a dump or a clone.
    ///
    /// # Errors
    ///
    /// The journal cannot be read, or a setting of the participant is invalid.
    pub fn new(
        (participant, directory): (&Config, &DataFolder),
        adapter: R,
        table: T,
        config: &OutboxConfig,
    ) -> Result<Self, BoxError> {
        let client = Client::builder().replicas(&participant.replicas);
        let destinations = config.destinations.iter().cloned();
        let marks = Marks::load(directory.database())?;
        // A journal that an earlier release has begun has no mark, so an old loss does not stop its outbox in an upgrade.
        let is_renewed = participant.replace_lost_folder || marks.has(RENEWED);
        let shared = Shared {
            name: participant.name.clone(),
            table,
            config: config.clone(),
            turns: (config.destinations.iter())
                .map(|at| (at.to_string(), tokio::sync::Mutex::default()))
                .collect(),
            writes: OnceLock::new(),
            client: client.credentials(config.credentials.clone()).build()?,
            cluster: Cluster::of::<BoxError>(participant)?,
            batches: Arc::new(Batches::load(directory.database())?),
            claims: Mutex::new(claims::load(directory.database())?),
            marks,
            is_renewed: tokio::sync::Mutex::new(is_renewed && !config.has_only_outbox()),
            is_drained: AtomicBool::new(false),
            progress: destinations.map(|at| (at, Mutex::default())).collect(),
            findings: Mutex::default(),
        };
        Ok(Self {
            adapter,
            shared: Arc::new(shared),
            tasks: Mutex::default(),
        })
    }

    /// The service for operators. Pass it to [`Builder::serve`](triumvir_participant::Builder::serve).
    #[must_use]
    pub fn service(&self) -> OutboxServer<impl Outbox + use<R, T>> {
        OutboxServer::new(Operators(self.shared.clone()))
    }
}

impl<R: Resource, T: Table> Resource for WithOutbox<R, T> {
    fn undoes_unvoted(&self) -> bool {
        true
    }

    fn registered(&self, registered: Registered) {
        let (shared, mut tasks) = (&self.shared, self.tasks.lock());
        let _ = shared.writes.set(registered.writes.clone());
        let (own, writes) = (shared.clone(), registered.writes.clone());
        let is_alone = shared.config.has_only_outbox();
        tasks.spawn(async move { own.marks.set(DATABASE, is_alone, &writes).await });
        let mut former = shared.batches.destinations();
        former.extend(shared.claims.lock().keys().cloned());
        let former = former.iter().filter_map(|at| at.parse().ok());
        let all: BTreeSet<_> = former.chain(shared.progress.keys().cloned()).collect();
        // If only a former holder had destinations, the rows that now stay are a finding.
        if !all.is_empty() {
            tasks.spawn(monitor::run(shared.clone()));
        }
        for at in all {
            tasks.spawn(relay::run(shared.clone(), at, registered.writes.clone()));
        }
        if !shared.progress.is_empty() {
            tasks.spawn(monitor::watch_brokers(shared.clone()));
        }
        if shared.config.keeps {
            tasks.spawn(monitor::prune(shared.clone()));
        }
        self.adapter.registered(registered);
    }

    fn carrier(&self) -> Option<Arc<dyn triumvir_participant::Carrier>> {
        self.adapter.carrier()
    }

    fn drained(&self, drained: bool) {
        self.shared.is_drained.store(drained, Ordering::Relaxed);
        self.adapter.drained(drained);
    }

    fn findings(&self) -> Vec<Finding> {
        let mut findings = self.adapter.findings();
        findings.extend(self.shared.findings.lock().iter().cloned());
        findings
    }

    /// The commit of a batch is a write of the journal, which ends its branch at once.
    async fn has_committed(&self, txn: TxnId) -> Result<Option<bool>, ResourceError> {
        match self.shared.batches.has_vote(txn) {
            true => Ok(Some(false)),
            false => self.adapter.has_committed(txn).await,
        }
    }

    async fn recover(&self, mut live: Vec<Recovered>) -> Result<Option<Write>, ResourceError> {
        let batches = &self.shared.batches;
        batches.recover(|txn| live.iter().any(|one| one.branch.txn == txn));
        live.retain(|one| !batches.has_vote(one.branch.txn));
        self.adapter.recover(live).await
    }

    async fn prepare(&self, branch: BranchId, work: Payload) -> Result<Prepared, Refusal> {
        if *work != *PART && self.shared.config.is_alone {
            let detail = "the setting outbox_only allows nothing but the outbox";
            return Err(Refusal::new("outbox-only", detail));
        }
        if *work != *PART {
            return self.adapter.prepare(branch, work).await;
        }
        // MariaDB and MySQL load a dump table by table, so the relay's own check may have come a moment too early.
        let checked = self.shared.table.check_journal().await;
        checked.map_err(|why| Refusal::new("stale-batch", why).retryable())?;
        let write = self.shared.batches.vote(branch.txn).ok_or_else(|| {
            let detail = "the relay of this holder does not ask for this batch";
            Refusal::new("stale-batch", detail).retryable()
        })?;
        Ok(Prepared::Yes {
            results: Payload::from([]),
            write: Some(write),
        })
    }

    async fn commit(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        match self.shared.batches.has_vote(txn) {
            true => Ok(self.shared.batches.commit(txn)),
            false => self.adapter.commit(txn).await,
        }
    }

    async fn abort(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        match self.shared.batches.has_vote(txn) {
            true => Ok(Some(self.shared.batches.abort(txn))),
            false => self.adapter.abort(txn).await,
        }
    }

    fn kind(&self) -> ParticipantKind {
        self.adapter.kind()
    }

    fn refused(&self, txn: TxnId) {
        self.adapter.refused(txn);
    }

    async fn inherit(&self) {
        self.adapter.inherit().await;
    }

    async fn unfinished(&self) -> Vec<Unfinished> {
        self.adapter.unfinished().await
    }

    async fn settle(&self, txn: TxnId, ended: Decision) -> bool {
        self.adapter.settle(txn, ended).await
    }

    fn trouble(&self) -> Option<String> {
        self.adapter.trouble()
    }

    fn identity(&self) -> Option<String> {
        self.adapter.identity()
    }

    async fn unclaimed(&self, txn: TxnId) -> Vec<String> {
        self.adapter.unclaimed(txn).await
    }

    fn holds_journal(&self) -> bool {
        self.adapter.holds_journal()
    }

    async fn cancel(&self, txn: TxnId) {
        self.adapter.cancel(txn).await;
    }

    async fn release(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        self.adapter.release(txn).await
    }
}
