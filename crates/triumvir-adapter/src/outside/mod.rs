//! Finishes the branches that Java applications have left prepared in the adapter's database, so that no instance of
//! them has to run. The adapter does what an instance's recovery does, and both may work at once.
//! docs/internals/protocol.md, *Outside resources*, has the rules.

mod xid;

use std::collections::BTreeMap;
use std::sync::Weak;
use std::time::Duration;

use futures::StreamExt as _;
use tokio::time::{Instant, sleep};
use triumvir_client::TxnId;
use triumvir_protocol::Decision;
use triumvir_wire::ids;
use triumvir_wire::v1::{self, OutsideVerdict};

pub use xid::{FORMAT, Origin, Xid};

use crate::Cluster;

/// The pause between rounds while no application uses the database as an outside resource.
const IDLE: Duration = Duration::from_secs(2);
/// The same while one does.
const EVERY: Duration = Duration::from_secs(1);
/// The shortest pause.
const SOON: Duration = Duration::from_millis(100);
/// For how long a commit is left to the instance that owes its confirmation.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(2);
/// How many ids a request may have.
const IDS_MAX: usize = 1000;
/// How many branches are finished at once.
const FINISHED_AT_ONCE: usize = 64;

/// A database in which applications prepare branches by themselves.
pub trait Store: Send + Sync + 'static {
    /// The adapter's cluster.
    fn cluster(&self) -> &Cluster;

    /// Lists all prepared branches. It fails unless the server is the primary.
    fn scan(&self) -> impl Future<Output = anyhow::Result<Scan>> + Send;

    /// Tries once to end a branch. Neither answer proves anything: the next scan tells.
    fn finish(
        &self,
        branch: &Branch,
        decision: Decision,
    ) -> impl Future<Output = anyhow::Result<()>> + Send;

    /// Returns when the synchronous standby servers have all that a scan has seen so far.
    fn make_durable(&self) -> impl Future<Output = anyhow::Result<()>> + Send {
        async { Ok(()) }
    }

    /// The statement with which an operator ends a branch.
    fn statement(&self, branch: &Branch, decision: Decision) -> String;
}

/// What one connection has seen.
#[derive(Debug)]
pub struct Scan {
    /// The same text that applications get from this server, until it restarts. A copy of it has another one.
    pub identity: String,
    /// All that are prepared.
    pub branches: Vec<Branch>,
}

/// A prepared branch.
#[derive(Clone, Debug)]
pub struct Branch {
    /// What its XID says.
    pub xid: Xid,
    /// How the database names it.
    pub name: String,
    /// The role that has prepared it, if the database knows it.
    pub role: String,
    /// The id of the connection that has prepared it, if that may still be open.
    pub connection: Option<u64>,
}

/// A transaction at an outside resource.
type Key = (String, TxnId);

/// The prepared branches of a [`Key`].
#[derive(Debug)]
struct Prepared {
    branches: Vec<Branch>,
    since: Instant,
    trouble: Option<Trouble>,
    attempts: u32,
}

#[derive(Debug)]
enum Trouble {
    NeedsOperator,
    Failed(String),
}

/// What the rounds have found out so far.
#[derive(Debug, Default)]
struct Recovery {
    identity: String,
    prepared: BTreeMap<Key, Prepared>,
    /// The resources that are in this database. A new leader learns them from here.
    here: Vec<v1::OutsideIntroduction>,
    /// Since when they are known to owe each commit.
    owed: BTreeMap<Key, Instant>,
}

/// Runs rounds of recovery, until `store` is dropped.
pub async fn recover<S: Store>(store: Weak<S>) {
    let mut recovery = Recovery::default();
    while let Some(store) = store.upgrade() {
        let pause = recovery.round(&*store).await.unwrap_or_else(|error| {
            // The adapter reports elsewhere that its database or its cluster is down.
            tracing::debug!(%error, "cannot look for the branches of outside resources");
            EVERY
        });
        drop(store);
        sleep(pause).await;
    }
}

impl Recovery {
    /// Returns the pause until the next round.
    async fn round(&mut self, store: &impl Store) -> anyhow::Result<Duration> {
        if self.identity.is_empty() {
            self.scan(store).await?;
        }
        // What was owed before a scan began, and is not in it, is committed. The other order would prove nothing.
        let delays = self.attend(store).await?;
        if self.scan(store).await? {
            let owed = self.owed.iter();
            let late = owed.filter(|(_, since)| since.elapsed() >= CONFIRMED_WITHIN);
            self.confirm_absent(store, late.map(|(key, _)| key.clone()).collect())
                .await?;
        }
        if self.prepared.is_empty() {
            return Ok(if self.here.is_empty() { IDLE } else { EVERY });
        }
        let left = |key: &Key, one: &Prepared, led: Duration| {
            let delay = Duration::from_millis(*delays.get(&key.0)?);
            Some(delay.saturating_sub(one.since.elapsed().min(led)))
        };
        let is_due = |key: &Key, one: &Prepared, led| left(key, one, led) == Some(Duration::ZERO);
        let mut led = Duration::MAX;
        if self.prepared.iter().any(|(key, one)| is_due(key, one, led)) {
            // Instances wait for a new leader, too. So it gives them their time again.
            let cluster;
            (cluster, led) = store.cluster().id_and_lead().await?;
            let is_ours = |one: &Prepared| {
                let mut branches = one.branches.iter();
                branches.all(|branch| cluster.starts_with(&branch.xid.cluster))
            };
            let all = self.prepared.iter();
            let due = all.filter(|(key, one)| is_due(key, one, led) && is_ours(one));
            let due = due.map(|(key, _)| key.clone()).collect();
            self.finish(store, &cluster, due).await?;
        }
        let waits = self.prepared.iter();
        let waits = waits.filter_map(|(key, one)| left(key, one, led));
        let waits = waits.filter(|left| !left.is_zero());
        Ok(waits.fold(EVERY, Duration::min).max(SOON))
    }

    /// Returns whether it is the same server as in the scan before.
    async fn scan(&mut self, store: &impl Store) -> anyhow::Result<bool> {
        // After a failure, the adapter must not claim that it scans this server.
        let former = std::mem::take(&mut self.identity);
        let Scan { identity, branches } = store.scan().await?;
        let mut before = std::mem::take(&mut self.prepared);
        before.values_mut().for_each(|one| one.branches.clear());
        for branch in branches {
            let key = (branch.xid.resource.clone(), branch.xid.txn);
            let known = before.remove(&key).unwrap_or_else(|| Prepared {
                branches: Vec::new(),
                since: Instant::now(),
                trouble: None,
                attempts: 0,
            });
            let prepared = self.prepared.entry(key).or_insert(known);
            prepared.branches.push(branch);
        }
        self.identity = identity;
        Ok(self.identity == former)
    }

    /// Reports the last round, and asks what the resources of this database owe. Returns for how many milliseconds the
    /// branches of each resource are left to its instances.
    async fn attend(&mut self, store: &impl Store) -> anyhow::Result<BTreeMap<String, u64>> {
        let request = v1::AttendRequest {
            participant: store.cluster().participant().to_owned(),
            identity: self.identity.clone(),
            known: self.here.clone(),
            found: self.found(store),
        };
        let answer = store.cluster().outside().attend(request).await?;
        let before = std::mem::take(&mut self.owed);
        self.here.clear();
        for resource in answer.here {
            let introduction = resource.introduction.unwrap_or_default();
            for txn in &resource.owed {
                let key = (introduction.name.clone(), ids::txn("owed", txn)?);
                let since = before.get(&key).copied().unwrap_or_else(Instant::now);
                self.owed.insert(key, since);
            }
            self.here.push(introduction);
        }
        let delays = answer.delays.into_iter();
        Ok(delays.map(|one| (one.name, one.millis)).collect())
    }

    /// The resources that have prepared branches.
    fn found(&self, store: &impl Store) -> Vec<v1::OutsideFound> {
        let mut found = BTreeMap::new();
        for ((name, txn), one) in &self.prepared {
            let resource = found.entry(name).or_insert_with(|| v1::OutsideFound {
                name: name.clone(),
                ..v1::OutsideFound::default()
            });
            let stuck = |branch| v1::StuckBranch {
                txn: ids::txn_bytes(*txn),
                commit: store.statement(branch, Decision::Commit),
                rollback: store.statement(branch, Decision::Abort),
            };
            match &one.trouble {
                Some(Trouble::NeedsOperator) if resource.stuck.len() < IDS_MAX => {
                    resource.stuck.extend(one.branches.iter().map(stuck));
                }
                // The first failure may only mean that an instance was faster.
                Some(Trouble::Failed(why)) if one.attempts > 1 => {
                    let participant = store.cluster().participant();
                    resource.error =
                        format!("the adapter {participant} cannot finish {txn}: {why}");
                }
                _ => {}
            }
        }
        found.into_values().collect()
    }

    /// Asks `cluster` about the branches that are `due`, and ends them as it says.
    async fn finish(
        &mut self,
        store: &impl Store,
        cluster: &str,
        due: Vec<Key>,
    ) -> anyhow::Result<()> {
        let (mut decided, mut stuck) = (Vec::new(), Vec::new());
        for (name, txns) in batches(&due) {
            let resolved = store.cluster().outside().resolve(v1::ResolveRequest {
                name: name.to_owned(),
                txns: txns.iter().copied().map(ids::txn_bytes).collect(),
                decide: true,
                scan: None,
            });
            for (txn, verdict) in txns.into_iter().zip(resolved.await?.verdicts()) {
                let key = (name.to_owned(), txn);
                match verdict {
                    OutsideVerdict::Commit => decided.push((key, Decision::Commit)),
                    OutsideVerdict::Rollback => decided.push((key, Decision::Abort)),
                    OutsideVerdict::Confirmed | OutsideVerdict::Lost => stuck.push(key),
                    OutsideVerdict::Wait | OutsideVerdict::Unspecified => {}
                }
            }
        }
        // A new cluster at the same addresses knows nothing of the old one's commits.
        if due.is_empty() || store.cluster().id_and_lead().await?.0 != cluster {
            return Ok(());
        }
        let failures = self.end(store, &decided).await;
        let is_same_server = self.scan(store).await?;
        let stuck = stuck.into_iter().map(|key| (key, Trouble::NeedsOperator));
        for (key, trouble) in stuck.chain(failures) {
            if let Some(one) = self.prepared.get_mut(&key) {
                (one.trouble, one.attempts) = (Some(trouble), one.attempts.saturating_add(1));
            }
        }
        decided.retain(|(_, decision)| is_same_server && *decision == Decision::Commit);
        let committed = decided.into_iter().map(|(key, _)| key);
        self.confirm_absent(store, committed.collect()).await
    }

    /// Returns the failures.
    async fn end(&self, store: &impl Store, decided: &[(Key, Decision)]) -> Vec<(Key, Trouble)> {
        let mut attempts = Vec::new();
        for (key @ (resource, txn), decision) in decided {
            for branch in self.prepared.get(key).iter().flat_map(|one| &one.branches) {
                attempts.push(async move {
                    let Err(error) = store.finish(branch, *decision).await else {
                        tracing::info!(%txn, resource, ?decision, "finished a branch that its application has left");
                        return None;
                    };
                    Some((key.clone(), Trouble::Failed(format!("{error:#}"))))
                });
            }
        }
        let ended = futures::stream::iter(attempts).buffer_unordered(FINISHED_AT_ONCE);
        let ended: Vec<_> = ended.collect().await;
        ended.into_iter().flatten().collect()
    }

    /// Confirms those commits that the last scan has not found. They must have been `owed` before it began.
    async fn confirm_absent(&self, store: &impl Store, mut owed: Vec<Key>) -> anyhow::Result<()> {
        owed.retain(|key| !self.prepared.contains_key(key));
        if !owed.is_empty() {
            // A standby server may still have them prepared, and nobody would commit them after its promotion.
            store.make_durable().await?;
            let is_same_server = store.scan().await?.identity == self.identity;
            anyhow::ensure!(is_same_server, "the server has changed");
        }
        for (name, txns) in batches(&owed) {
            let request = v1::ConfirmRequest {
                name: name.to_owned(),
                txns: txns.into_iter().map(ids::txn_bytes).collect(),
                absent: true,
                otherwise: String::new(),
            };
            store.cluster().outside().confirm(request).await?;
        }
        Ok(())
    }
}

/// Divides sorted keys into requests.
fn batches(keys: &[Key]) -> Vec<(&str, Vec<TxnId>)> {
    let resources = keys.chunk_by(|one, other| one.0 == other.0);
    let batches = resources.flat_map(|keys| keys.chunks(IDS_MAX));
    batches
        .map(|keys| (keys[0].0.as_str(), keys.iter().map(|key| key.1).collect()))
        .collect()
}
