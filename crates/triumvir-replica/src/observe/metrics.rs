//! The replica's metrics, and the log lines about transactions. `concerns.rs`, `outside.rs` and `sagas.rs` have more.

use std::sync::{LazyLock, OnceLock};
use std::time::{Duration, Instant};

use metrics::{Counter, Histogram, counter, gauge, histogram};
use metrics_exporter_prometheus::{
    Matcher, PrometheusBuilder, PrometheusHandle, PrometheusRecorder,
};
use tracing::Span;
use tracing::level_filters::LevelFilter;
use triumvir_findings::OF_SETUP;
use triumvir_protocol::{AbortCause, AbortReason, Decision, Milestone, TxnId};
use triumvir_replication::Status;
use triumvir_wire::Code;

use crate::observe::causes::cause_text;
use crate::observe::history::Entry;
use crate::observe::refusals::UNABLE;
use crate::state::view::Directory;

/// Bucket bounds of all duration histograms, in seconds.
const SECONDS: &[f64] = &[
    0.00001, 0.0001, 0.0005, 0.001, 0.002, 0.003, 0.005, 0.0075, 0.01, 0.015, 0.02, 0.03, 0.05,
    0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0,
];
/// Bucket bounds of all histograms that count things.
const COUNTS: &[f64] = &[
    1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0, 4096.0,
];
/// Bucket bounds of all size histograms, in bytes.
const BYTES: &[f64] = &[
    256.0, 1024.0, 4096.0, 16384.0, 65536.0, 262144.0, 1048576.0, 8388608.0,
];

/// How long the samples of the histograms wait until they are counted in their buckets.
const UPKEEP_EVERY: Duration = Duration::from_secs(1);

static PROMETHEUS: OnceLock<Option<PrometheusHandle>> = OnceLock::new();
static RECORDER: OnceLock<PrometheusRecorder> = OnceLock::new();

/// Installs the process's Prometheus recorder, once. `None` if another recorder is installed already.
pub fn install() -> Option<PrometheusHandle> {
    PROMETHEUS.get_or_init(try_install).clone()
}

/// The current metrics as text. Empty if this process does not export metrics.
#[must_use]
pub fn metrics_text() -> String {
    let handle = PROMETHEUS.get().and_then(Option::as_ref);
    handle.map(PrometheusHandle::render).unwrap_or_default()
}

/// The recorder that [`install`] has made.
#[must_use]
pub fn recorder() -> Option<&'static (dyn metrics::Recorder + Sync)> {
    Some(RECORDER.get()?)
}

fn try_install() -> Option<PrometheusHandle> {
    let builder = PrometheusBuilder::new()
        .set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), SECONDS)
        .and_then(|b| b.set_buckets_for_metric(Matcher::Suffix("_bytes".to_owned()), BYTES))
        .and_then(|b| b.set_buckets_for_metric(Matcher::Suffix("_records".to_owned()), COUNTS))
        .and_then(|b| b.set_buckets_for_metric(Matcher::Suffix("_writes".to_owned()), COUNTS));
    let recorder = RECORDER.get_or_init(|| builder.expect("no list is empty").build_recorder());
    match metrics::set_global_recorder(recorder) {
        Ok(()) => {
            super::catalogue::describe();
            super::concerns::create_metrics();
            failed_total(PARTICIPANT_DOWN).increment(0);
            start_upkeep(recorder.handle());
            Some(recorder.handle())
        }
        Err(error) => {
            tracing::warn!(%error, "another metrics recorder is installed already");
            None
        }
    }
}

/// The recorder keeps each sample until an upkeep. So a process that nobody scrapes would grow with every transaction.
fn start_upkeep(handle: PrometheusHandle) {
    let thread = std::thread::Builder::new().name("metrics".to_owned());
    let started = thread.spawn(move || {
        loop {
            std::thread::sleep(UPKEEP_EVERY);
            handle.run_upkeep();
        }
    });
    if let Err(error) = started {
        tracing::warn!(%error, "cannot start the upkeep of the metrics; scrape them to bound their memory");
    }
}

/// Lets a replica's counters begin at 0. Prometheus sees no increase in the first value of a series.
pub(crate) fn create_counters() {
    LazyLock::force(&COMMITTED);
    LazyLock::force(&PHASES);
    counter!("triumvir_session_frames_total").increment(0);
    for code in Code::all() {
        counter!("triumvir_calls_refused_total", "code" => code.as_str()).increment(0);
    }
    let faults = ["vote-timeout", "decided", "reported", "fenced", "removed"];
    for reason in faults.into_iter().chain(["no", "requested", "unexplained"]) {
        transactions_total(word(Decision::Abort), reason).increment(0);
    }
    for reason in faults.into_iter().chain(UNABLE).chain(OF_SETUP) {
        failed_total(reason).increment(0);
    }
}

/// Counts a proposed batch.
pub(crate) fn proposed(records: usize, bytes: usize) {
    histogram!("triumvir_batch_records").record(records as f64);
    histogram!("triumvir_batch_bytes").record(bytes as f64);
}

/// Records how long it took until a batch was applied.
pub(crate) fn batch_applied(took: Duration) {
    histogram!("triumvir_batch_seconds").record(took.as_secs_f64());
}

/// Sets the gauges of the memory budget.
pub(crate) fn memory(waiting: usize, budget: usize) {
    gauge!("triumvir_memory_waiting_bytes").set(waiting as f64);
    gauge!("triumvir_memory_budget_bytes").set(budget as f64);
}

/// Counts a frame with messages to a participant.
pub(crate) fn frame() {
    counter!("triumvir_session_frames_total").increment(1);
}

/// Counts a failed call.
pub(crate) fn refused(code: Code) {
    counter!("triumvir_calls_refused_total", "code" => code.as_str()).increment(1);
}

/// The reason of work that is refused at once, because a participant is away.
pub(crate) const PARTICIPANT_DOWN: &str = "participant-down";

/// Counts work that has failed through no fault of its own.
pub(crate) fn failed(reason: &'static str) {
    failed_total(reason).increment(1);
}

fn failed_total(reason: &'static str) -> Counter {
    counter!("triumvir_transactions_failed_total", "reason" => reason)
}

/// The span of all log lines about `txn`.
pub(crate) fn span(txn: TxnId) -> Span {
    tracing::info_span!(parent: None, "transaction", %txn)
}

/// Measures and logs a milestone of a transaction at the leader. `entry` includes the milestone already.
pub(crate) fn happened(
    txn: TxnId,
    entry: &mut Entry,
    milestone: &Milestone,
    slow: Duration,
    names: &Directory,
) {
    let at_info = match milestone {
        Milestone::Decided(outcome, cause) => logs_at_info(entry, *outcome, cause.as_ref(), slow),
        _ => false,
    };
    // Most transactions are never logged, so the span is created only when it is needed.
    let logs = at_info || LevelFilter::current() >= LevelFilter::DEBUG;
    let _entered = logs.then(|| {
        entry
            .span
            .get_or_insert_with(|| span(txn))
            .clone()
            .entered()
    });
    match milestone {
        Milestone::Begun => tracing::debug!("begun"),
        Milestone::Voted(participant, yes) => tracing::debug!(%participant, yes, "voted"),
        Milestone::Prepared => {
            phase(&PHASES.prepare, entry.begun, entry.prepared);
            tracing::debug!("all have voted");
        }
        Milestone::Recorded => {
            phase(&PHASES.record, entry.prepared, entry.recorded);
            tracing::debug!("recorded");
        }
        Milestone::Decided(outcome, cause) => {
            decided(txn, entry, (*outcome, cause.as_ref()), at_info, names);
        }
        Milestone::Ended => tracing::debug!("ended"),
    }
}

/// Measures and logs the decision of a transaction.
fn decided(
    txn: TxnId,
    entry: &Entry,
    (outcome, cause): (Decision, Option<&AbortCause>),
    at_info: bool,
    names: &Directory,
) {
    let now = Instant::now();
    let (word, reason) = (word(outcome), cause.map_or("", reason));
    match (outcome, cause) {
        (Decision::Commit, None) => COMMITTED.increment(1),
        (Decision::Abort, _) if entry.was_aborted => {}
        _ => transactions_total(word, reason).increment(1),
    }
    phase(
        &PHASES.ack,
        entry.recorded.filter(|_| !entry.is_carried),
        Some(now),
    );
    phase(&PHASES.total, entry.begun, Some(entry.answered(now)));
    let since = |from: Option<Instant>| from.map(|from| (now - from).as_secs_f64() * 1e3);
    let total_millis = since(entry.begun);
    let (prepared_millis_ago, recorded_millis_ago) = (since(entry.prepared), since(entry.recorded));
    if at_info {
        tracing::info!(
            %txn, outcome = word, reason,
            cause = cause.map(|cause| cause_text(names, cause)),
            total_millis, prepared_millis_ago, recorded_millis_ago, "transaction decided"
        );
    } else {
        tracing::debug!(
            %txn, outcome = word, total_millis, prepared_millis_ago, recorded_millis_ago,
            "transaction decided"
        );
    }
}

/// Whether to log a decision at info instead of debug: slow transactions, and aborts that are not routine.
fn logs_at_info(
    entry: &Entry,
    outcome: Decision,
    cause: Option<&AbortCause>,
    slow: Duration,
) -> bool {
    // Lock conflicts are normal on hot keys, and the client gets an error that names them.
    let routine = matches!(cause, Some(AbortCause::No(_, no)) if no.is_retryable());
    outcome == Decision::Abort && !routine
        || entry
            .begun
            .is_some_and(|begun| entry.answered(Instant::now()) - begun >= slow)
}

/// The metrics that every committed transaction updates, looked up only once. The recorder is installed
/// before the first transaction.
static COMMITTED: LazyLock<Counter> =
    LazyLock::new(|| transactions_total(word(Decision::Commit), ""));
static PHASES: LazyLock<Phases> = LazyLock::new(|| {
    let phase = |name: &'static str| histogram!("triumvir_phase_seconds", "phase" => name);
    Phases {
        prepare: phase("prepare"),
        record: phase("record"),
        ack: phase("ack"),
        total: phase("total"),
    }
});

/// The duration histograms of the phases.
struct Phases {
    prepare: Histogram,
    record: Histogram,
    ack: Histogram,
    total: Histogram,
}

fn transactions_total(outcome: &'static str, reason: &'static str) -> Counter {
    counter!("triumvir_transactions_total", "outcome" => outcome, "reason" => reason)
}

fn phase(took: &Histogram, from: Option<Instant>, to: Option<Instant>) {
    if let (Some(from), Some(to)) = (from, to) {
        took.record(to.saturating_duration_since(from));
    }
}

/// Sets the gauges about transactions.
pub(crate) fn transactions(
    undecided: usize,
    open: usize,
    ended: usize,
    oldest_millis: Option<u64>,
) {
    gauge!("triumvir_transactions_inflight").set(undecided as f64);
    gauge!("triumvir_records_open").set(open as f64);
    gauge!("triumvir_outcomes_kept").set(ended as f64);
    let oldest = oldest_millis.map_or(0.0, |millis| millis as f64 / 1e3);
    gauge!("triumvir_oldest_in_doubt_seconds").set(oldest);
}

/// Sets the gauge of the limit of open records, which does not change while the process runs.
pub(crate) fn open_max(open_max: usize) {
    gauge!("triumvir_records_open_max").set(open_max as f64);
}

/// Counts a hold that has ended.
pub(crate) fn hold(took: Duration) {
    histogram!("triumvir_hold_seconds").record(took.as_secs_f64());
}

/// Sets the gauges of one participant.
pub(crate) fn participant(name: &str, up: bool, in_doubt: usize, last_seen: Option<Duration>) {
    let name = || name.to_owned();
    gauge!("triumvir_participant_session_up", "participant" => name()).set(f64::from(u8::from(up)));
    gauge!("triumvir_participant_branches_in_doubt", "participant" => name()).set(in_doubt as f64);
    if let Some(seen) = last_seen {
        gauge!("triumvir_participant_last_seen_seconds", "participant" => name())
            .set(seen.as_secs_f64());
    }
}

/// Sets the gauge of a participant's standbys. `None` if it has a data directory, and so can have none.
pub(crate) fn standbys(name: &str, count: Option<usize>) {
    gauge!("triumvir_participant_standbys", "participant" => name.to_owned())
        .set(count.map_or(f64::NAN, |count| count as f64));
}

/// Sets the gauges of a removed participant to NaN, so that no alert fires for it.
pub(crate) fn participant_gone(name: &str) {
    standbys(name, None);
    for gauge in [
        "triumvir_participant_session_up",
        "triumvir_participant_branches_in_doubt",
        "triumvir_participant_last_seen_seconds",
    ] {
        gauge!(gauge, "participant" => name.to_owned()).set(f64::NAN);
    }
}

/// Sets the gauges about Raft.
pub(crate) fn raft(status: &Status) {
    gauge!("triumvir_raft_term").set(status.leadership.term as f64);
    gauge!("triumvir_raft_applied").set(status.applied_index.unwrap_or(0) as f64);
}

/// Sets the gauge of the entries that a replica lacks. `None` if it was removed, or if this replica no longer leads.
pub(crate) fn lag(replica: u64, entries: Option<u64>) {
    gauge!("triumvir_raft_lag_entries", "replica" => replica.to_string())
        .set(entries.map_or(f64::NAN, |entries| entries as f64));
}

/// Sets the gauge of the leader through which this replica can get a decision stored, if it can.
pub(crate) fn leader(leader: Option<u64>) {
    gauge!("triumvir_raft_leader").set(leader.unwrap_or(0) as f64);
}

/// Sets the gauge of the replicas that vote.
pub(crate) fn voters(voters: usize) {
    gauge!("triumvir_raft_voters").set(voters as f64);
}

/// Sets the gauge of a problem of a replica. `None` if the replica was removed.
pub(crate) fn replica_problem(replica: u64, problem: &'static str, present: Option<bool>) {
    let replica = replica.to_string();
    gauge!("triumvir_replica_problem", "replica" => replica, "problem" => problem)
        .set(present.map_or(f64::NAN, f64::from));
}

fn word(outcome: Decision) -> &'static str {
    match outcome {
        Decision::Commit => "committed",
        Decision::Abort => "aborted",
    }
}

/// The cause of an abort as a label. [`create_counters`] has all of them.
pub(crate) fn reason(cause: &AbortCause) -> &'static str {
    match cause {
        AbortCause::No(..) => "no",
        AbortCause::Recorded(AbortReason::VoteTimeout(_)) => "vote-timeout",
        AbortCause::Recorded(AbortReason::Requested) => "requested",
        AbortCause::Recorded(AbortReason::Decided) => "decided",
        AbortCause::Recorded(AbortReason::Reported(_)) => "reported",
        AbortCause::Recorded(AbortReason::Fenced) => "fenced",
        AbortCause::Recorded(AbortReason::Removed(_)) => "removed",
        AbortCause::Unexplained => "unexplained",
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::sync::{Arc, Mutex};

    use tracing::Level;
    use triumvir_protocol::{NoReason, ParticipantId};

    use super::*;
    use crate::observe::history::History;

    #[derive(Clone, Default)]
    struct Written(Arc<Mutex<Vec<u8>>>);

    impl Write for Written {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().unwrap().write(bytes)
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    fn log_of_one_transaction(level: Level, decided: Milestone) -> String {
        let written = Written::default();
        let writer = written.clone();
        let log = tracing_subscriber::fmt()
            .with_max_level(level)
            .with_ansi(false)
            .with_writer(move || writer.clone());
        tracing::subscriber::with_default(log.finish(), || {
            let (txn, mut history) = (TxnId::from_u128(7), History::new(1));
            for milestone in [
                Milestone::Begun,
                Milestone::Voted(ParticipantId(1), true),
                Milestone::Prepared,
                Milestone::Recorded,
                decided.clone(),
                Milestone::Ended,
            ] {
                let entry = history.record_milestone(txn, &milestone);
                let slow = Duration::from_secs(3600);
                happened(txn, entry, &milestone, slow, &Directory::default());
            }
        });
        String::from_utf8(written.0.lock().unwrap().clone()).unwrap()
    }

    fn no() -> Milestone {
        let reason = NoReason::Resource {
            code: "minimum".into(),
            detail: "book: 5 - 100 is below 0".into(),
            retryable: false,
        };
        let cause = AbortCause::No(ParticipantId(2), reason);
        Milestone::Decided(Decision::Abort, Some(cause))
    }

    #[test]
    fn every_line_about_a_transaction_is_inside_its_span() {
        let span = format!("transaction{{txn={}}}", TxnId::from_u128(7));
        for (level, lines) in [(Level::DEBUG, 6), (Level::INFO, 1)] {
            let log = log_of_one_transaction(level, no());
            assert_eq!(log.lines().count(), lines, "{log}");
            assert!(log.lines().all(|line| line.contains(&span)), "{log}");
        }
    }

    #[test]
    fn at_info_only_aborts_are_logged_and_with_their_cause_in_words() {
        let commit = Milestone::Decided(Decision::Commit, None);
        assert_eq!(log_of_one_transaction(Level::INFO, commit), "");
        let log = log_of_one_transaction(Level::INFO, no());
        let cause = "refused: minimum: book: 5 - 100 is below 0";
        assert!(log.contains(cause) && !log.contains("Resource"), "{log}");
    }
}
