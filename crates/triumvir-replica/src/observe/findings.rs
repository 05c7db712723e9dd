//! The replica's status with its findings, and their metric. `triumvir-findings` derives them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use metrics::gauge;
use tokio::time::timeout;
use triumvir_findings::{
    derive, is_for_operators, is_measured, issuers_down, severity, token_refused,
};
use triumvir_replication::ReplicatedLog;
use triumvir_transport::{Origin, Role};
use triumvir_wire::versions::feature_level_max;
use triumvir_wire::{ids, v1};

use crate::members::list;
use crate::observe::concerns;
use crate::state::handle::Shared;
use crate::state::input::Input;
use crate::time::clock;

const EVERY: Duration = Duration::from_secs(1);
/// How many series the metric has at most. Participants and applications choose kinds and subjects.
const SERIES_MAX: usize = 4096;

/// Kind, subject and severity.
type Labels = (String, String, &'static str);

/// The status of this replica, with all findings. `None` if the owner has ended.
pub(crate) async fn status(shared: &Shared) -> Option<v1::StatusResponse> {
    let log = shared.log.get();
    let raft = log.map(ReplicatedLog::status).unwrap_or_default();
    let own = shared.ask(|reply| Input::Status { reply }).await?;
    let index = |index: Option<u64>| index.unwrap_or(0);
    let health = shared.health.borrow().clone();
    let leading_millis = shared.view.borrow().leading_millis();
    let members = log.map(ReplicatedLog::members).unwrap_or_default();
    let mut status = v1::StatusResponse {
        cluster: shared.config.cluster.clone(),
        replica: shared.config.replica,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        term: raft.leadership.term,
        leader: raft.leadership.leader,
        cluster_id: own.cluster_id,
        epoch: own.epoch,
        last_log: index(raft.last_log_index),
        committed: index(raft.committed_index),
        applied: index(raft.applied_index),
        snapshot: index(raft.snapshot_index),
        horizon: ids::txn_bytes(own.horizon),
        members: list::members(&members, &raft, leading_millis),
        participants: own.participants,
        findings: Vec::new(),
        copies: own.copies,
        undecided: own.undecided as u64,
        open: own.open as u64,
        ended: own.ended as u64,
        oldest_in_doubt_millis: own.oldest_in_doubt_millis,
        clock_millis: clock::own_millis(),
        draining: shared.shutdown.is_draining(),
        pid: std::process::id(),
        feature_level: own.feature_level,
        feature_level_max: feature_level_max(),
        unready: health.no_leader().unwrap_or_default().to_owned(),
        problems: health.problems(),
        leading_millis,
        latencies: own.latencies,
        minutes: own.minutes,
        losses: own.losses,
        refused: concerns::refused(&shared.credentials),
        restore_unfinished: own.restore_unfinished,
        ended_otherwise: own.ended_otherwise,
    };
    status.findings = derive(&status, &own.facts);
    if let Some(tokens) = shared.credentials.gate().tokens() {
        let bearers = tokens.refused().into_iter();
        let bearers = bearers.map(|one| token_refused(&one.name, one.is_client, &one.why));
        let issuers = issuers_down(status.replica, &tokens.troubles());
        status.findings.extend(bearers.chain(issuers));
    }
    let mut tracker = shared.findings.lock();
    tracker.update(&mut status.findings, shared.started.elapsed());
    Some(status)
}

/// The same, without the findings that `caller` may not read.
pub(crate) async fn status_for(shared: &Shared, caller: &Origin) -> Option<v1::StatusResponse> {
    let mut status = status(shared).await?;
    if caller
        .identity()
        .is_some_and(|caller| !matches!(caller.role(), Role::Operator | Role::Viewer))
    {
        status.findings.retain(|one| !is_for_operators(one));
    }
    Some(status)
}

/// Keeps the ages, the metric and the state of the hosted copies current. Returns when the owner has ended.
pub(crate) async fn run(shared: Arc<Shared>) {
    // One series exists from the start, so that the metric does.
    let mut series = BTreeSet::from([("no-leader".to_owned(), String::new(), "critical")]);
    let mut before = BTreeSet::new();
    while let Some(status) = status(&shared).await {
        let hosted = shared.config.hosting.now().copies;
        shared
            .survey()
            .note_copies(&hosted, &status, Instant::now());
        let counts = |one: &&v1::Finding| is_measured(one, &status);
        let now: BTreeSet<Labels> = status.findings.iter().filter(counts).map(labels).collect();
        let room = SERIES_MAX.saturating_sub(series.len());
        let new: Vec<_> = now.difference(&series).take(room).cloned().collect();
        series.extend(new);
        for one @ (kind, subject, severity) in &series {
            gauge!("triumvir_finding", "kind" => kind.clone(), "subject" => subject.clone(), "severity" => *severity)
                .set(u8::from(now.contains(one)));
        }
        let is_new = |one: &&v1::Finding| one.critical && !before.contains(&labels(one));
        for one in status.findings.iter().filter(counts).filter(is_new) {
            let (kind, summary, cause, remedy) = (&one.kind, &one.summary, &one.cause, &one.remedy);
            tracing::warn!(kind, summary, cause, remedy, "a critical finding");
        }
        before = now;
        let _ = timeout(EVERY, shared.inbox.closed()).await;
    }
}

fn labels(finding: &v1::Finding) -> Labels {
    (
        finding.kind.clone(),
        finding.subject.clone(),
        severity(finding),
    )
}
