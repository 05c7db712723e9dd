//! The backlog and the rows of outboxes. The page does not follow the cluster, because each look counts the rows.

use askama::Template;
use futures::future::join_all;
use serde::Deserialize;
use triumvir_terminal::{outbox as say, view};
use triumvir_wire::v1::{
    DescribeOutboxRequest, DescribeOutboxResponse, OutboxDestination, OutboxRow,
};

use super::Frame;
use crate::cards::{Card, Tone, capital};
use crate::look::{Look, Participant};
use crate::source::Source;
use crate::words::segment;

/// The kinds of participants that can have an outbox.
const DATABASES: [&str; 2] = ["postgres", "mariadb"];
/// The rows that are listed for each destination.
const ROWS: usize = 50;
/// The characters that are shown of a part.
const PART_SHOWN: usize = 400;

/// What the operator has selected.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Selection {
    database: String,
    at: String,
    state: String,
    after: i64,
}

#[derive(Template)]
#[template(path = "outboxes.html")]
struct Page<'a> {
    frame: Frame,
    card: Card,
    outboxes: Vec<Outbox<'a>>,
    /// That of the listed rows.
    state: &'a str,
    is_selected: bool,
}

struct Outbox<'a> {
    database: &'a str,
    /// Empty if it cannot be read.
    described: DescribeOutboxResponse,
    /// Why it cannot be read.
    unread: Option<String>,
}

/// The page of the outbox of `database`.
pub(crate) fn path(database: &str) -> String {
    format!("outboxes?database={}", segment(database))
}

pub(super) async fn page(
    source: &Source,
    look: &Look,
    selection: &Selection,
    frame: Frame,
) -> askama::Result<String> {
    let mut states = ["waiting", "ready"].into_iter();
    let state = states.find(|one| *one == selection.state).unwrap_or("bad");
    let request = DescribeOutboxRequest {
        destination: selection.at.clone(),
        state: state.to_owned(),
        // One more says whether there is a next page.
        limit: ROWS as u32 + 1,
        after: selection.after,
    };
    let mut asked = Vec::new();
    for one in &look.participants {
        let is_selected = selection.database.is_empty() || selection.database == one.name;
        if is_selected && DATABASES.contains(&&*one.kind) {
            asked.push(ask(source, one, request.clone()));
        }
    }
    let outboxes: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
    let card = card(look, &outboxes, &selection.database);
    let frame = Frame {
        live: false,
        ..frame.titled(&card.heading)
    };
    Page {
        frame,
        card,
        outboxes,
        state,
        is_selected: !selection.database.is_empty(),
    }
    .render()
}

/// `None` if the database says that it has no outbox.
async fn ask<'a>(
    source: &Source,
    database: &'a Participant,
    request: DescribeOutboxRequest,
) -> Option<Outbox<'a>> {
    let answer = match source.holder(database) {
        _ if !database.is_connected() => Err("its adapter is down".to_owned()),
        Ok(mut holder) => holder.describe(request).await.map_err(|why| why.detail),
        Err(why) => Err(why.detail),
    };
    let (described, unread) = match answer {
        Ok(described) => (described?, None),
        Err(why) => (DescribeOutboxResponse::default(), Some(why)),
    };
    Some(Outbox {
        database: &database.name,
        described,
        unread,
    })
}

/// It sums up the tables below it. Findings are some seconds older, and would contradict them after an action.
fn card(look: &Look, outboxes: &[Outbox<'_>], selected: &str) -> Card {
    let all = || outboxes.iter().flat_map(|one| &one.described.destinations);
    if let Some(one) = outboxes.iter().find(|one| one.unread.is_some()) {
        let heading = format!("The outbox of {} cannot be read", one.database);
        let rest = "If it has one, its rows stay in the table. The overview says what to do.";
        Card::new(Tone::Warn, heading).says("", rest)
    } else if all().any(|one| one.bad > 0) {
        let rest = "Remove the cause of a bad row and retry it, or drop it.";
        Card::new(Tone::Warn, "There are bad rows").says("Later rows with their keys wait.", rest)
    } else if let Some(one) = all().find(|one| !say::trouble(one).is_empty()) {
        let heading = format!("Rows for {} cannot be delivered", view::plain(&one.name));
        Card::new(Tone::Warn, heading).says("", "They stay in the table until the cause is gone.")
    } else if !outboxes.is_empty() {
        Card::new(Tone::Good, "None of these rows is bad")
    } else if look.cluster.is_empty() {
        Card::new(Tone::Bad, "The cluster does not answer")
            .says("", "The overview says what to do.")
    } else {
        let heading = match selected {
            "" => "No database has an outbox".to_owned(),
            name => format!("{name} has no outbox"),
        };
        let rest = "Start the replicas with `--outbox DATABASE=DESTINATION,…` to relay one.";
        Card::new(Tone::None, heading).says("", rest)
    }
}

impl Outbox<'_> {
    /// The listed rows of a destination, and the id after which the next page begins.
    fn rows(&self, at: &OutboxDestination) -> (Vec<&OutboxRow>, Option<i64>) {
        let all = self.described.rows.iter();
        let mut rows: Vec<_> = all.filter(|row| row.destination == at.name).collect();
        let next = (rows.len() > ROWS).then(|| rows[ROWS - 1].id);
        rows.truncate(ROWS);
        (rows, next)
    }

    /// The page with the rows of a destination in a state.
    fn list(&self, at: &OutboxDestination, state: &str) -> String {
        let (page, at) = (path(self.database), segment(&at.name));
        format!("{page}&at={at}&state={state}")
    }

    /// What stands in the address of an action, between the verb and the rows.
    fn place(&self, at: &OutboxDestination) -> String {
        format!("{}/{}", segment(self.database), segment(&at.name))
    }
}

fn part(row: &OutboxRow) -> String {
    say::part(row, PART_SHOWN)
}
