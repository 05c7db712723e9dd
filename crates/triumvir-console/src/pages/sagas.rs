//! The list of sagas. It does not follow the cluster, because a filter makes the leader scan all sagas.

use askama::Template;
use serde::Deserialize;
use triumvir_client::Failure;
use triumvir_terminal::sagas as say;
use triumvir_wire::sagas::SagaView;
use triumvir_wire::v1::{ListSagasRequest, SagaKind};

use super::Frame;
use crate::cards::{Card, Tone, findings, sagas};
use crate::look::Look;
use crate::source::Source;
use crate::words::segment;

/// The values of `show`, with their headings.
const SHOWN: [(&str, &str); 5] = [
    ("stuck", "Stuck"),
    ("failing", "Last attempt failed"),
    ("unserved", "No worker has the step"),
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
    after: String,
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
        None if kinds.is_empty() => (none(look), None),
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

pub(super) fn none(look: &Look) -> Card {
    let rest = match look.knows_sagas {
        true => "Applications start them, or `triumvir saga start`.",
        false => "Its feature level is too low for them: upgrade all replicas.",
    };
    Card::new(Tone::None, "The cluster has no sagas").says("", rest)
}

fn card(look: &Look) -> Card {
    match findings::cards(look, |one| one.kind.starts_with("sagas-")).next() {
        Some(card) => Card { todo: None, ..card },
        None => Card::new(Tone::Good, sagas::are(look.sagas.sum(sagas::open), "open"))
            .says("", "None is stuck."),
    }
}

impl Filter {
    /// Each saga is only in the first group that lists it.
    async fn groups(&self, source: &Source) -> Result<Vec<Group>, Failure> {
        let (shown, limit) = match SHOWN.iter().position(|(show, _)| *show == self.show) {
            Some(at) => (&SHOWN[at..=at], ROWS),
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
            };
            let listed = source.patient_client().sagas().search(request).await?;
            let more = listed.sagas.last().filter(|_| listed.more).map(|last| {
                let [kind, step, after] =
                    [&self.kind, &self.step, &last.name].map(|text| segment(text));
                format!("show={show}&kind={kind}&step={step}&after={after}")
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
