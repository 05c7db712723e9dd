//! Looks at the table every few seconds, for the findings and the metrics, and at the brokers.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use metrics::gauge;
use tokio::time::{Instant, sleep};
use triumvir_participant::Finding;

use crate::shared::{Progress, Shared};
use crate::table::{Answer, Range, State, Table};

/// The pause between two looks, unless they would take more than one part in [`SHARE`] of the time.
const EVERY: Duration = Duration::from_secs(2);
const SHARE: u32 = 50;
/// An empty table in which no relay has found a row is looked at only so often. So are its policies and its namesakes.
const RARELY: Duration = Duration::from_secs(10);
/// The metrics count no further.
const COUNT_MAX: u64 = 100_000;
/// A failure that is shorter is no finding.
const STALLED_AFTER: Duration = Duration::from_secs(3);

pub(crate) async fn run<T: Table>(shared: Arc<Shared<T>>) {
    let (mut next_survey, mut surveyed, mut is_empty) = (Instant::now(), Vec::new(), false);
    loop {
        let began = Instant::now();
        let stirs = shared.progress.values().map(|progress| {
            let mut progress = progress.lock();
            std::mem::take(&mut progress.is_stirred) || progress.trouble.is_some()
        });
        let is_stirred = stirs.filter(|is_so| *is_so).count() > 0;
        if began >= next_survey {
            (surveyed, next_survey) = (survey(&shared).await, began + RARELY);
        } else if is_empty && !is_stirred {
            sleep(EVERY).await;
            continue;
        }
        is_empty = false;
        let findings = match look(&shared).await {
            Ok((findings, rows)) => {
                is_empty = rows == 0 && findings.is_empty();
                [surveyed.clone(), findings].concat()
            }
            // The outbox may have been removed, with its table.
            Err(_) if shared.progress.is_empty() => return shared.findings.lock().clear(),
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
        *shared.findings.lock() = findings;
        sleep((began.elapsed() * SHARE).clamp(EVERY, 5 * EVERY)).await;
    }
}

/// Tells each relay whether the adapter of its destination has lost its broker, and where its holder is.
pub(crate) async fn watch_brokers<T: Table>(shared: Arc<Shared<T>>) {
    loop {
        sleep(EVERY).await;
        let status = shared.client.newest_status().await.unwrap_or_default();
        for (at, progress) in &shared.progress {
            let mut holders = status.participants.iter().filter(|one| one.session);
            let holder = holders.find(|one| one.name == at.name() && !one.replaced);
            progress.lock().address = holder.map(|one| one.address.clone());
            let mut own = status
                .findings
                .iter()
                .filter(|one| one.subject == at.name());
            progress.lock().outage = own
                .find(|one| one.kind == "broker-down")
                .map(|one| one.cause.clone());
        }
    }
}

/// Deletes the rows that were kept for long enough.
pub(crate) async fn prune<T: Table>(shared: Arc<Shared<T>>) {
    loop {
        sleep(EVERY).await;
        for at in shared.names() {
            while !shared.is_drained.load(Ordering::Relaxed) {
                let began = Instant::now();
                match shared.table.prune(at).await {
                    Ok(true) => sleep(began.elapsed()).await,
                    Ok(false) => break,
                    Err(why) => {
                        tracing::warn!(at, why, "cannot delete kept rows now");
                        break;
                    }
                }
            }
        }
    }
}

/// The findings about how the table is set up.
async fn survey<T: Table>(shared: &Shared<T>) -> Vec<Finding> {
    let (name, table, mut findings) = (&shared.name, &shared.table, Vec::new());
    if let Err(cause) = table.check().await {
        findings.push(Finding::warning(
            "outbox-unreadable",
            &format!("the outbox of {name} may have rows that the relay cannot see. They wait"),
            &cause,
            "Let the adapter's role see all rows of the table",
        ));
    }
    let namesakes = table.namesakes().await.unwrap_or_default();
    if !namesakes.is_empty() {
        findings.push(Finding::warning(
            "outbox-other-schema",
            &format!("{name} has rows of an outbox in other schemas. They are never delivered"),
            &format!("the relay reads one table, and not {}", namesakes.join(", ")),
            "Let all tenants write to the table that the adapter's role finds. Copy the rows of the others there in the \
             order of their ids, and drop those tables",
        ));
    }
    if shared.config.keeps && table.is_extended().await == Ok(false) {
        findings.push(Finding::warning(
            "outbox-not-kept",
            &format!("the outbox of {name} deletes delivered rows, although outbox_keep is set"),
            "the table lacks the columns for kept rows",
            "Run the statements that `triumvir outbox migration` prints",
        ));
    }
    findings
}

/// The finding about the receivers that have not confirmed a message for a while.
fn failing<T>(shared: &Shared<T>) -> Option<Finding> {
    let (name, mut failing) = (&shared.name, Vec::new());
    for progress in shared.progress.values() {
        let failures = progress.lock().failures.clone().into_iter();
        failing.extend(failures.filter(|(_, (since, _))| since.elapsed() >= STALLED_AFTER));
    }
    let (first, (_, answer)) = failing.first()?;
    let mut names: Vec<_> = failing.iter().map(|(name, _)| &**name).take(10).collect();
    names.extend((failing.len() > names.len()).then_some("and others"));
    Some(Finding::warning(
        "outbox-unconfirmed",
        &format!(
            "webhooks in the outbox of {name} are not confirmed by {}. They wait in the table, and are retried",
            names.join(", ")
        ),
        &format!("{first}: {answer}"),
        &format!(
            "`triumvir outbox status {name}` shows each receiver's backlog and last answer. If one has left for good, \
             `triumvir outbox drop {name} --to RECEIVER --all --because TEXT` gives its rows up"
        ),
    ))
}

/// The findings about the rows, and how many there are.
async fn look<T: Table>(shared: &Shared<T>) -> Answer<(Vec<Finding>, u64)> {
    let (name, table) = (&shared.name, &shared.table);
    let (mut bad, mut stalled, mut rows) = (Vec::new(), Vec::new(), 0);
    for (at, progress) in &shared.progress {
        let progress = progress.lock().clone();
        let counts = measure(table, at.name(), &progress).await?;
        if let [_, _, 1..=u64::MAX] = counts {
            bad.push(at.name());
        }
        rows += counts.iter().sum::<u64>();
        let trouble = progress
            .trouble
            .filter(|one| one.since.elapsed() >= STALLED_AFTER);
        stalled.extend(trouble.map(|one| (at.name(), format!("{at}: {}", one.cause))));
    }
    let mut findings = Vec::from_iter(failing(shared));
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
            "they are malformed, their destination has refused them, or their retries have ended",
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
    Ok((findings, rows))
}

/// Sets the metrics of one destination. Returns the numbers of its ready, waiting and bad rows.
async fn measure(table: &impl Table, at: &str, progress: &Progress) -> Answer<[u64; 3]> {
    let ready = Range {
        after: progress.floor,
        ..Range::all(at, State::Ready)
    };
    let ranges = [
        ready,
        Range::all(at, State::Waiting),
        Range::all(at, State::Bad),
    ];
    let (mut counts, mut oldest) = ([0; 3], 0);
    for (count, range) in counts.iter_mut().zip(ranges) {
        *count = table.tally(range, COUNT_MAX).await?.count;
        if range.state == State::Bad {
            *count += progress.partly_bad;
        }
        gauge!("triumvir_outbox_rows", "destination" => at.to_owned(), "state" => range.state.word())
            .set(*count as f64);
        let is_due =
            range.state == State::Ready || range.state == State::Waiting && progress.has_receivers;
        if is_due && *count > 0 {
            let first = table.list(range, 1, 0).await?.pop().unwrap_or_default();
            oldest = first.age_millis.max(oldest);
        }
    }
    metrics::counter!("triumvir_outbox_delivered_total", "destination" => at.to_owned())
        .increment(0);
    gauge!("triumvir_outbox_oldest_seconds", "destination" => at.to_owned())
        .set(oldest as f64 / 1000.0);
    Ok(counts)
}
