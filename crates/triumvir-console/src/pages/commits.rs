//! The latest commits, and how long they took.

use std::time::{Duration, UNIX_EPOCH};

use askama::Template;
use triumvir_terminal::view;
use triumvir_wire::ids;
use triumvir_wire::v1::TransactionSummary;

use super::Frame;
use crate::cards::{Card, Tone};
use crate::look::Look;
use crate::source::Source;
use crate::words::{age, clock};

const LISTED: u32 = 50;

#[derive(Template)]
#[template(path = "commits.html")]
struct Page {
    frame: Frame,
    card: Card,
    rows: Vec<Row>,
}

struct Row {
    txn: String,
    /// The time in its id.
    began: String,
    participants: String,
    latency: String,
    /// Whether a participant has not followed the decision.
    differs: bool,
}

pub(super) async fn page(source: &Source, look: &Look, frame: Frame) -> askama::Result<String> {
    let (card, commits) = match source.client().list_committed(LISTED).await {
        Ok(listed) => (card(look, &listed.transactions), listed.transactions),
        Err(failure) => (super::unanswered(&failure), Vec::new()),
    };
    Page {
        frame: frame.titled(&card.heading),
        card,
        rows: commits.iter().rev().map(row).collect(),
    }
    .render()
}

fn card(look: &Look, commits: &[TransactionSummary]) -> Card {
    let rest = "A commit is listed once all its participants have applied it. To find any transaction, search for its id.";
    let Some(youngest) = commits.iter().map(|one| one.age_millis).min() else {
        return Card::new(Tone::None, "No recent commits").says("", rest);
    };
    let heading = match youngest {
        0..1_000 => "The latest commit began just now".to_owned(),
        _ => format!(
            "The latest commit began {} ago",
            age(Duration::from_millis(youngest))
        ),
    };
    let latency = look.latencies.last().map(super::activity::percentiles);
    let latency = latency.map_or(String::new(), |text| format!("Latency {text}."));
    Card::new(Tone::None, heading).says(latency, rest)
}

fn row(commit: &TransactionSummary) -> Row {
    let began = ids::txn("txn", &commit.txn).map_or(0, |txn| txn.millis());
    let unknown = || "not known".to_owned();
    let latency = commit.latency_micros.map(Duration::from_micros);
    let mut participants = commit.participants.clone();
    participants.sort();
    Row {
        txn: view::txn_text(&commit.txn),
        began: clock(UNIX_EPOCH + Duration::from_millis(began)),
        participants: match participants.is_empty() {
            true => unknown(),
            false => participants.join(", "),
        },
        latency: latency.map_or_else(unknown, view::duration),
        differs: commit.ended_otherwise,
    }
}
