//! The backlog and the rows of outboxes. The page does not follow the cluster, because each look counts the rows.

use askama::Template;
use futures::future::join_all;
use serde::Deserialize;
use triumvir_terminal::{outbox as say, view};
use triumvir_wire::v1::{
    DescribeOutboxRequest, DescribeOutboxResponse, OutboxDestination, OutboxFilter, OutboxRow,
};

use super::Frame;
use crate::cards::{Card, Tone, capital};
use crate::look::{Look, Participant};
use crate::source::Source;
use crate::words::segment;

/// The kinds of participants that can have an outbox.
const DATABASES: [&str; 2] = ["postgres", "mariadb"];
/// The kinds whose adapters hold messages.
const BROKERS: [&str; 6] = ["activemq", "kafka", "nats", "rabbitmq", "redis", "webhook"];
/// The states that the filter offers, and their headings.
const SHOWN: [(&str, &str); 6] = [
    ("", "Bad and waiting rows"),
    ("bad", "Bad rows"),
    ("waiting", "Waiting rows"),
    ("ready", "Ready rows"),
    ("later", "Rows for later"),
    ("sent", "Delivered rows"),
];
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
    to: String,
    key: String,
    after: i64,
}

impl Selection {
    fn is_search(&self) -> bool {
        !self.to.is_empty() || !self.key.is_empty()
    }

    fn request(&self) -> DescribeOutboxRequest {
        let is_known = |state: &str| SHOWN[1..].iter().any(|(word, _)| *word == state);
        let state = match &*self.state {
            state if is_known(state) => state,
            _ if self.is_search() => "all,sent",
            _ => "waiting,bad",
        };
        DescribeOutboxRequest {
            destination: self.at.clone(),
            state: state.to_owned(),
            // One more says whether there is a next page.
            limit: ROWS as u32 + 1,
            after: self.after,
            filter: self.is_search().then(|| OutboxFilter {
                to: self.to.clone(),
                key: Some(self.key.clone()).filter(|key| !key.is_empty()),
                only_relayed: false,
            }),
            resume: String::new(),
        }
    }

    /// The heading of the listed rows.
    fn heading(&self) -> &'static str {
        match SHOWN[1..].iter().find(|(word, _)| *word == self.state) {
            Some((_, heading)) => heading,
            None if self.is_search() => "Rows",
            None => SHOWN[0].1,
        }
    }

    /// What keeps the search on the next page.
    fn query(&self) -> String {
        format!("&to={}&key={}", segment(&self.to), segment(&self.key))
    }

    /// What follows the rows in the address of an action, so that it leaves alone what the search has left out.
    fn narrowing(&self) -> String {
        let given = [("to", &self.to), ("key", &self.key)].into_iter();
        let given = given.filter(|(_, text)| !text.is_empty());
        given
            .map(|(name, text)| format!("/{name}.{}", segment(text)))
            .collect()
    }
}

#[derive(Template)]
#[template(path = "outboxes.html")]
struct Page<'a> {
    frame: Frame,
    card: Card,
    outboxes: Vec<Outbox<'a>>,
    selection: &'a Selection,
}

struct Outbox<'a> {
    database: &'a str,
    /// Whether these are the messages in the journal of a broker's adapter.
    is_adapter: bool,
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
    let (request, wanted) = (selection.request(), &selection.database);
    let ask_all = async |kinds: &[&str], is_wanted: &(dyn Fn(&str) -> bool + Sync)| {
        let mut asked = Vec::new();
        for one in &look.participants {
            if kinds.contains(&&*one.kind) && is_wanted(&one.name) {
                asked.push(ask(source, one, request.clone()));
            }
        }
        join_all(asked)
            .await
            .into_iter()
            .flatten()
            .collect::<Vec<_>>()
    };
    let is_selected = |name: &str| wanted.is_empty() || wanted == name;
    let mut outboxes = ask_all(&DATABASES, &is_selected).await;
    let is_related = |name: &str| {
        let mut all = outboxes.iter().flat_map(|one| &one.described.destinations);
        is_selected(name) || all.any(|one| one.name == name)
    };
    let mut adapters = ask_all(&BROKERS, &is_related).await;
    adapters.retain(|one| {
        let is_quiet = one.described.destinations.iter().all(say::is_quiet);
        one.database == wanted || one.unread.is_some() || !is_quiet
    });
    outboxes.extend(adapters);
    let card = card(look, &outboxes, &selection.database);
    let frame = Frame {
        live: false,
        ..frame.titled(&card.heading)
    };
    Page {
        frame,
        card,
        outboxes,
        selection,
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
        is_adapter: BROKERS.contains(&&*database.kind),
        described,
        unread,
    })
}

/// It sums up the tables below it. Findings are some seconds older, and would contradict them after an action.
fn card(look: &Look, outboxes: &[Outbox<'_>], selected: &str) -> Card {
    let all = || outboxes.iter().flat_map(|one| &one.described.destinations);
    let unread = |is_adapter| {
        let mut unread = outboxes.iter().filter(|one| one.unread.is_some());
        unread.find(|one| one.is_adapter == is_adapter)
    };
    let mut receivers = all().flat_map(|one| &one.receivers);
    if let Some(one) = unread(false) {
        let heading = format!("The outbox of {} cannot be read", one.database);
        let rest = "If it has one, its rows stay in the table. The overview says what to do.";
        Card::new(Tone::Warn, heading).says("", rest)
    } else if all().any(|one| one.bad > 0) {
        let rest = "Remove the cause of a bad row and retry it, or drop it.";
        Card::new(Tone::Warn, "There are bad rows").says("Later rows with their keys wait.", rest)
    } else if let Some(one) = all().find(|one| !say::trouble(one).is_empty()) {
        let heading = format!("Rows for {} cannot be delivered", view::plain(&one.name));
        Card::new(Tone::Warn, heading).says("", "They stay in the table until the cause is gone.")
    } else if let Some(one) = receivers.find(|one| !one.answer.is_empty()) {
        let others = receivers.any(|one| !one.answer.is_empty());
        let others = if others { " and others" } else { "" };
        let heading = format!(
            "Messages to {}{others} are not confirmed",
            view::plain(&one.name)
        );
        Card::new(Tone::Warn, heading).says("", "They wait, and are retried.")
    } else if let Some(one) = unread(true) {
        let heading = format!(
            "The messages at the adapter {} cannot be read",
            one.database
        );
        Card::new(Tone::Warn, heading).says("", "The overview says what to do.")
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
        // A row has an entry for each state of its messages, and they stay together.
        let next = (rows.len() > ROWS).then(|| rows[ROWS - 1].id);
        rows.retain(|row| next.is_none_or(|last| row.id <= last));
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

fn cause(row: &OutboxRow) -> String {
    say::cause(row, |millis| crate::cards::outside::ago(&millis))
}

/// What stands for a row in the address of an action.
fn address(row: &OutboxRow) -> String {
    match &*row.state {
        "bad" => row.id.to_string(),
        state => format!("{}.{}", segment(state), row.id),
    }
}
