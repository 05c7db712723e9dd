//! The charts of the last minutes: how many transactions were committed and have failed, and how long commits took.

use std::ops::Range;
use std::time::{Duration, UNIX_EPOCH};

use triumvir_terminal::last_hour;
use triumvir_terminal::view::{duration, grouped};
use triumvir_wire::v1::{Latency, Minute};

use super::chart::{Chart, Stack, time};
use crate::look::Look;

/// How many minutes the charts can show. They show as few as hold all transactions.
const SPANS: [u64; 3] = [10, 30, 60];
const MINUTE_MILLIS: u64 = 60_000;

#[derive(Debug)]
pub(super) struct Activity {
    pub(super) transactions: Chart,
    /// The sums of the last hour, as a sentence.
    pub(super) sums: String,
    /// With the percentiles of its last minute. `None` if no replica that answers has measured any.
    pub(super) latency: Option<(Chart, String)>,
}

impl Activity {
    /// `None` if there was no transaction in the last hour.
    pub(super) fn new(look: &Look) -> Option<Self> {
        let shown = shown(look)?;
        let latency = Chart::new(&shown, look.latencies.iter().map(latency), micros);
        Some(Self {
            transactions: Chart::new(&shown, look.minutes.iter().map(transactions), grouped)?,
            sums: last_hour::text(&look.minutes),
            latency: latency.zip(look.latencies.last().map(percentiles)),
        })
    }
}

/// The minutes in the charts, since the Unix epoch.
fn shown(look: &Look) -> Option<Range<u64>> {
    let end = look.at.duration_since(UNIX_EPOCH).ok()?.as_secs() / 60 + 1;
    let oldest = look.minutes.first()?.at_millis / MINUTE_MILLIS;
    let span = SPANS.into_iter().find(|span| oldest + span >= end);
    Some(end.saturating_sub(span.unwrap_or(SPANS[2]))..end)
}

fn transactions(one: &Minute) -> Stack {
    let minute = one.at_millis / MINUTE_MILLIS;
    let parts = [
        ("committed", one.committed),
        ("refused", one.refused),
        ("failed", one.failed),
    ];
    let numbers = parts.map(|(what, number)| format!("{} {what}", grouped(number)));
    Stack {
        minute,
        title: format!("{}: {}", time(minute), numbers.join(", ")),
        parts: parts.into(),
    }
}

fn latency(one: &Latency) -> Stack {
    Stack {
        minute: one.at_millis / MINUTE_MILLIS,
        title: percentiles(one),
        parts: vec![
            ("p50", one.p50_micros),
            ("p99", one.p99_micros.saturating_sub(one.p50_micros)),
        ],
    }
}

/// Such as `at 14:00: p50 3.1 ms, p99 12.0 ms`.
pub(super) fn percentiles(one: &Latency) -> String {
    let [p50, p99] = [one.p50_micros, one.p99_micros].map(micros);
    format!(
        "at {}: p50 {p50}, p99 {p99}",
        time(one.at_millis / MINUTE_MILLIS)
    )
}

fn micros(micros: u64) -> String {
    match micros {
        0 => "0".to_owned(),
        _ => duration(Duration::from_micros(micros)),
    }
}
