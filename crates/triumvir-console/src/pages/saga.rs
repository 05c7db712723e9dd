//! One saga: its error, its path with its children, its timeline, its data, and what an operator can do.

use askama::Template;
use triumvir_client::{Client, Code};
use triumvir_terminal::sagas as say;
use triumvir_wire::sagas::SagaView;

use super::Frame;
use crate::cards::{Card, Tone, sagas};
use crate::look::Look;
use crate::source::Source;

/// The drawing of a path has so many steps at most, and shows so many children of each before a click.
const DRAWN_MAX: usize = 40;
const CHILDREN_SHOWN: usize = 5;

#[derive(Template)]
#[template(path = "saga.html")]
struct Page {
    frame: Frame,
    card: Card,
    saga: Option<SagaView>,
}

pub(super) async fn page(
    source: &Source,
    look: &Look,
    name: &str,
    frame: Frame,
) -> askama::Result<String> {
    let (card, saga) = match describe(&source.client(), look, name).await {
        Ok(saga) => (card(&saga), Some(saga)),
        Err(card) => (*card, None),
    };
    let frame = frame.titled(&card.heading);
    Page { frame, card, saga }.render()
}

pub(crate) fn card(saga: &SagaView) -> Card {
    Card::new(sagas::tone(say::state(saga)), say::headline(saga)).says("", say::advice(saga))
}

/// The saga, or a card that says why not.
pub(crate) async fn describe(
    client: &Client,
    look: &Look,
    name: &str,
) -> Result<SagaView, Box<Card>> {
    match client.sagas().describe(name).await {
        Ok(saga) => Ok(saga.into()),
        Err(failure) if matches!(failure.code, Code::UnknownSaga | Code::Malformed) => {
            let card = Card::new(Tone::None, format!("There is no saga {name}"));
            Err(super::sagas::offer_search(card, look, name)
                .says(
                    "",
                    "It was never started, or it has ended and is forgotten.",
                )
                .into())
        }
        Err(failure) => Err(super::unanswered(&failure).into()),
    }
}
