//! The list of sagas. It does not follow the cluster, because a filter makes the leader scan all sagas.

use askama::Template;
use serde::Deserialize;
use triumvir_client::Failure;
use triumvir_terminal::sagas as say;
use triumvir_wire::sagas::SagaView;
use triumvir_wire::v1::{ListSagasRequest, SagaKind};

use super::Frame;
use crate::cards::{Card, Todo, Tone, findings, sagas};
use crate::look::Look;
use crate::source::Source;
use crate::words::segment;

/// The values of `show`, with their headings.
const SHOWN: [(&str, &str); 5] = [
    ("stuck", "Stuck"),
    ("failing", "Last attempt failed"),
    ("unserved", "No worker can serve the step"),
    ("open", "Open"),
    ("all", "Open and ended"),
];
/// The rows of a page, and of each group on the first page.
const ROWS: u32 = 100;
const FIRST_ROWS: u32 = 20;

/// What the operator has selected.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Filter {
    kind: String,
    step: String,
    show: String,
    prefix: String,
    after: String,
    after_millis: u64,
}

#[derive(Template)]
#[template(path = "sagas.html")]
struct Page<'a> {
    frame: Frame,
    card: Card,
    kinds: &'a [SagaKind],
    filter: &'a Filter,
    /// `None` if there is nothing to ask for, or no answer.
    groups: Option<Vec<Group>>,
}

struct Group {
    heading: &'static str,
    sagas: Vec<SagaView>,
    /// The query of the next page.
    more: Option<String>,
}

pub(super) async fn page(
    source: &Source,
    look: &Look,
    filter: &Filter,
    frame: Frame,
) -> askama::Result<String> {
    let kinds = &look.sagas.kinds;
    let (card, groups) = match &look.sagas.unknown {
        Some(failure) => (super::unanswered(failure), None),
        None if kinds.is_empty() => (none(), None),
        None => match filter.groups(source).await {
            Ok(groups) => (card(look), Some(groups)),
            Err(failure) => (super::unanswered(&failure), None),
        },
    };
    let frame = Frame {
        live: false,
        ..frame.titled(&card.heading)
    };
    Page {
        frame,
        card,
        kinds,
        filter,
        groups,
    }
    .render()
}

fn none() -> Card {
    Card::new(Tone::None, "The cluster has no sagas")
        .says("", "Applications start them, or `triumvir saga start`.")
}

/// The path of the search for the beginning of a key, or of a name with its kind.
pub(super) fn beginning_with(text: &str) -> String {
    let (kind, key) = text.split_once('/').unwrap_or(("", text));
    format!("sagas?kind={}&prefix={}", segment(kind), segment(key))
}

/// Adds that search to the card for a `text` that names nothing.
pub(super) fn offer_search(card: Card, look: &Look, text: &str) -> Card {
    if look.sagas.kinds.is_empty() {
        return card;
    }
    card.asks(Todo {
        heading: "Is it the beginning of a saga's key?".to_owned(),
        commands: Vec::new(),
        text: String::new(),
        link: Some((
            beginning_with(text),
            "Find the sagas that begin like this".into(),
        )),
    })
}

fn card(look: &Look) -> Card {
    match findings::cards(look, |one| one.kind.starts_with("sagas-")).next() {
        Some(card) => Card { todo: None, ..card },
        None => Card::new(Tone::Good, sagas::are(look.sagas.sum(sagas::open), "open"))
            .says("", "None is stuck."),
    }
}

impl Filter {
    /// Each saga is only in the first group that lists it. Without `newest`, they are in the order of their names.
    async fn groups(&self, source: &Source) -> Result<Vec<Group>, Failure> {
        let (shown, limit) = match SHOWN.iter().position(|(show, _)| *show == self.show) {
            Some(at) => (&SHOWN[at..=at], ROWS),
            None if !self.prefix.trim().is_empty() => (&SHOWN[4..], ROWS),
            None => (&SHOWN[..4], FIRST_ROWS),
        };
        let mut groups: Vec<Group> = Vec::new();
        for &(show, heading) in shown {
            let request = ListSagasRequest {
                kind: self.kind.clone(),
                step: self.step.trim().to_owned(),
                stuck: show == "stuck",
                failing: show == "failing",
                unserved: show == "unserved",
                ended: show == "all",
                limit,
                after: self.after.clone(),
                after_millis: self.after_millis,
                prefix: self.prefix.trim().to_owned(),
                newest: true,
            };
            let listed = source.patient_client().sagas().search(request).await?;
            let more = listed.sagas.last().filter(|_| listed.more).map(|last| {
                let [kind, step, prefix, after] =
                    [&self.kind, &self.step, &self.prefix, &last.name].map(|text| segment(text));
                let at = last.started_millis;
format!("show={show}&kind={kind}&step={step}&prefix={prefix}&after={after}&after_millis={at}")
            });
            let mut sagas: Vec<_> = listed.sagas.into_iter().map(SagaView::from).collect();
            sagas.retain(|saga| {
                groups
                    .iter()
                    .flat_map(|group| &group.sagas)
                    .all(|above| above.name != saga.name)
            });
            if !sagas.is_empty() || more.is_some() {
                groups.push(Group {
                    heading,
                    sagas,
                    more,
                });
            }
        }
        Ok(groups)
    }
}
