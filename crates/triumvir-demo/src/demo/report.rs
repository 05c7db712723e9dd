//! The report of the demo, as JSON and as tables.

use std::time::Duration;

use serde::Serialize;

use super::audit::Check;
use super::faults::{Outage, millis};
use super::ledger::Counts;
use super::meter::{Detours, Meter, quantile};
use triumvir_terminal::output::Output;
use triumvir_terminal::paint::Tone;
use triumvir_wire::sagas::SagaView;

/// The report. The field names are stable.
#[derive(Debug, Serialize)]
pub(super) struct Report {
    /// Whether the audit found no error.
    pub(super) sound: bool,
    /// The number of orders.
    pub(super) orders: usize,
    /// The number of orders in progress at the same time.
    pub(super) clients: usize,
    /// The outcomes that the clients received.
    pub(super) outcomes: Counts,
    /// Attempts after which a client had to try again, by reason.
    pub(super) detours: Detours,
    /// How long the replay took, in milliseconds.
    pub(super) replay_millis: f64,
    /// Committed orders per second, over the whole replay.
    pub(super) orders_per_second: f64,
    /// The time from the first attempt to the acknowledgement, in milliseconds.
    pub(super) latency_millis: Latency,
    /// The processes that were killed.
    pub(super) outages: Vec<Outage>,
    /// With `--saga`: one of the sagas. Those that are done count as committed, those that are undone as refused, and
    /// all failed attempts as aborts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) saga: Option<SagaView>,
    /// The checks of the audit.
    pub(super) audit: Vec<Check>,
    /// The store that `--sabotage` has damaged.
    pub(super) sabotaged: Option<super::contents::Store>,
    /// The folder with data and logs, if `--keep` is set.
    pub(super) folder: Option<String>,
    /// The file with the page for the browser.
    pub(super) page: String,
}

/// Latency percentiles. `None` if no order was committed.
#[derive(Debug, Serialize)]
pub(super) struct Latency {
    pub(super) p50: Option<f64>,
    pub(super) p95: Option<f64>,
    pub(super) p99: Option<f64>,
    pub(super) max: Option<f64>,
}

impl Latency {
    /// The percentiles over all committed orders.
    pub(super) fn of(meter: &Meter) -> Self {
        let latency = meter.latency();
        let at = |share| quantile(&latency, share).map(millis);
        Self {
            p50: at(0.5),
            p95: at(0.95),
            p99: at(0.99),
            max: at(1.0),
        }
    }
}

/// Formats milliseconds as a time with a unit. `None` becomes a dash.
fn time(millis: Option<f64>) -> String {
    match millis {
        Some(millis) => triumvir_terminal::view::duration(Duration::from_secs_f64(millis / 1e3)),
        None => "–".to_owned(),
    }
}

impl Report {
    /// The report as tables.
    pub(super) fn text(&self, output: &Output) -> String {
        let mut text = self.summary(output);
        if !self.outages.is_empty() {
            text.push_str(&format!("\n\n{}", self.outage_table(output)));
        }
        if let Some(saga) = &self.saga {
            text.push_str(&format!("\n\n{}", super::saga::timeline(saga, output)));
        }
        text.push_str(&format!("\n\n{}", self.audit_table(output)));
        for check in &self.audit {
            for finding in &check.findings {
                text.push_str(&format!("\n  {}", output.paint().tone(Tone::Bad, finding)));
            }
            let left = check.wrong - check.findings.len();
            if left > 0 {
                text.push_str(&format!("\n  and {left} more"));
            }
        }
        let verdict = if self.sound {
            output.paint().tone(Tone::Good, "The audit found no error.")
        } else {
            output.paint().tone(Tone::Bad, "THE AUDIT FAILED.")
        };
        text.push_str(&format!("\n\n{verdict}"));
        if let Some(folder) = &self.folder {
            text.push_str(&format!("\nData directories and logs: {folder}"));
        }
        text.push_str(&format!("\nWhat happened, as a page: {}", self.page));
        text
    }

    fn summary(&self, output: &Output) -> String {
        let mut table = output.table(["replay", ""]);
        let Counts {
            committed,
            refused,
            unknown,
        } = self.outcomes;
        let Detours {
            conflicts,
            aborts,
            repeats,
        } = self.detours;
        let latency = &self.latency_millis;
        let counts = match self.saga {
            Some(_) => vec![
                ("sagas done", committed.to_string()),
                ("sagas undone", refused.to_string()),
                ("failed attempts, tried again", aborts.to_string()),
            ],
            None => vec![
                ("orders committed", committed.to_string()),
                ("orders refused (no stock)", refused.to_string()),
                ("outcomes unknown", unknown.to_string()),
                ("conflicts, tried again", conflicts.to_string()),
                ("other aborts, tried again", aborts.to_string()),
                ("no answer for 5 s, sent again", repeats.to_string()),
            ],
        };
        let times = [
            ("time", time(Some(self.replay_millis))),
            (
                "orders per second",
                format!("{:.0}", self.orders_per_second),
            ),
            ("latency p50", time(latency.p50)),
            ("latency p95", time(latency.p95)),
            ("latency p99", time(latency.p99)),
            ("latency max", time(latency.max)),
        ];
        for (name, value) in counts.into_iter().chain(times) {
            table.add_row([name.to_owned(), value]);
        }
        table.to_string()
    }

    fn outage_table(&self, output: &Output) -> String {
        let mut table = output.table([
            "killed",
            "after orders",
            "in progress",
            "restarted after",
            match self.saga {
                Some(_) => "no saga done for",
                None => "commits stopped for",
            },
            "resumed after",
        ]);
        for outage in &self.outages {
            table.add_row([
                outage.killed.clone(),
                outage.after_orders.to_string(),
                outage.orders_in_flight.to_string(),
                time(Some(outage.restarted_after_millis)),
                time(outage.commits_stopped_millis),
                time(outage.commits_resumed_after_millis),
            ]);
        }
        table.to_string()
    }

    fn audit_table(&self, output: &Output) -> String {
        let mut table = output.table(["audit", "compared", "wrong", "result"]);
        for check in &self.audit {
            let stores: Vec<_> = check.stores.iter().map(|store| store.name()).collect();
            let verdict = match (check.holds(), stores.is_empty()) {
                (true, _) => Tone::Good.cell("ok"),
                (false, true) => Tone::Bad.cell("FAILS"),
                (false, false) => Tone::Bad.cell(format!("FAILS in {}", stores.join(", "))),
            };
            table.add_row([
                comfy_table::Cell::new(check.claim),
                comfy_table::Cell::new(check.examined),
                comfy_table::Cell::new(check.wrong),
                verdict,
            ]);
        }
        table.to_string()
    }
}
