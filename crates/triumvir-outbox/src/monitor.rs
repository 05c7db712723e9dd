//! Looks at the table every few seconds, for the findings and the metrics, and at the brokers.

use std::sync::Arc;
use std::time::Duration;

use metrics::gauge;
use tokio::time::{Instant, sleep};
use triumvir_participant::Finding;

use crate::shared::{Progress, Shared, lock};
use crate::table::{Answer, Range, State, Table};

/// The pause between two looks, unless they would take more than one part in [`SHARE`] of the time.
const EVERY: Duration = Duration::from_secs(2);
const SHARE: u32 = 50;
/// The metrics count no further.
const COUNT_MAX: u64 = 100_000;
/// A failure that is shorter is no finding.
const STALLED_AFTER: Duration = Duration::from_secs(3);

pub(crate) async fn run<T: Table>(shared: Arc<Shared<T>>) {
    loop {
        let began = Instant::now();
        let findings = match look(&shared).await {
            Ok(findings) => findings,
            // The outbox may have been removed, with its table.
            Err(_) if shared.progress.is_empty() => return lock(&shared.findings).clear(),
            Err(cause) => vec![Finding::warning(
                "outbox-unreadable",
                &format!(
                    "the outbox of {} cannot be read. Its rows wait",
                    shared.name
                ),
                &cause,
                "Create the table that `triumvir outbox table` prints, where the adapter's role finds it, and grant that \
                 role SELECT, UPDATE and DELETE on it",
            )],
        };
        *lock(&shared.findings) = findings;
        sleep((began.elapsed() * SHARE).clamp(EVERY, 5 * EVERY)).await;
    }
}

/// Tells each relay whether the adapter of its destination has lost its broker.
pub(crate) async fn watch_brokers<T: Table>(shared: Arc<Shared<T>>) {
    loop {
        sleep(EVERY).await;
        let findings = shared
            .client
            .newest_status()
            .await
            .unwrap_or_default()
            .findings;
        for (at, progress) in &shared.progress {
            let mut own = findings.iter().filter(|one| one.subject == at.name());
            lock(progress).outage = own
                .find(|one| one.kind == "broker-down")
                .map(|one| one.cause.clone());
        }
    }
}

async fn look<T: Table>(shared: &Shared<T>) -> Answer<Vec<Finding>> {
    let (name, table) = (&shared.name, &shared.table);
    let (mut bad, mut stalled) = (Vec::new(), Vec::new());
    for (at, progress) in &shared.progress {
        let Progress { floor, trouble, .. } = lock(progress).clone();
        if measure(table, at.name(), floor).await? > 0 {
            bad.push(at.name());
        }
        let trouble = trouble.filter(|one| one.since.elapsed() >= STALLED_AFTER);
        stalled.extend(trouble.map(|one| (at.name(), format!("{at}: {}", one.cause))));
    }
    let mut findings = Vec::new();
    if let Err(cause) = table.check().await {
        findings.push(Finding::warning(
            "outbox-unreadable",
            &format!("the outbox of {name} may have rows that the relay cannot see. They wait"),
            &cause,
            "Let the adapter's role see all rows of the table",
        ));
    }
    if !stalled.is_empty() {
        let (all, causes): (Vec<_>, Vec<_>) = stalled.into_iter().unzip();
        findings.push(Finding::warning(
            "outbox-stalled",
            &format!(
                "the outbox of {name} cannot deliver to {}. The rows wait in the table",
                all.join(", ")
            ),
            &causes.join("; "),
            &format!("Remove the cause, and the relay goes on. `triumvir outbox status {name}` shows the backlog"),
        ));
    }
    if !bad.is_empty() {
        findings.push(Finding::warning(
            "outbox-bad-rows",
            &format!(
                "the outbox of {name} has bad rows for {}. Later rows with their keys wait",
                bad.join(", ")
            ),
            "they are malformed, or their destination has refused them",
            &format!(
                "`triumvir outbox list {name}` shows each cause. Remove it and run `triumvir outbox retry {name} --all`, or \
                 give a row up with `triumvir outbox drop`"
            ),
        ));
    }
    if !table.others(&shared.names()).await?.is_empty() {
        findings.push(Finding::warning(
            "outbox-unknown-destination",
            &format!("the outbox of {name} has rows for an unknown destination. They wait in the table"),
            &match &shared.names()[..] {
                [] => "the holder has no --outbox, unlike an earlier one".to_owned(),
                names => format!("--outbox names only {}", names.join(", ")),
            },
            &format!(
                "`triumvir outbox status {name}` shows the destination. Add it to [outbox] or --outbox, or correct the column `at` of \
                 these rows"
            ),
        ));
    }
    Ok(findings)
}

/// Sets the metrics of one destination. Returns the number of its bad rows.
async fn measure(table: &impl Table, at: &str, floor: i64) -> Answer<u64> {
    let ready = Range {
        after: floor,
        ..Range::all(at, State::Ready)
    };
    let oldest = table.list(ready, 1, 0).await?.pop().unwrap_or_default();
    metrics::counter!("triumvir_outbox_delivered_total", "destination" => at.to_owned())
        .increment(0);
    gauge!("triumvir_outbox_oldest_seconds", "destination" => at.to_owned())
        .set(oldest.age_millis as f64 / 1000.0);
    let mut count = 0;
    for range in [
        ready,
        Range::all(at, State::Waiting),
        Range::all(at, State::Bad),
    ] {
        count = table.tally(range, COUNT_MAX).await?.count;
        gauge!("triumvir_outbox_rows", "destination" => at.to_owned(), "state" => range.state.word())
            .set(count as f64);
    }
    Ok(count)
}
