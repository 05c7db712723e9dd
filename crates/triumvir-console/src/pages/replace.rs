//! What to do about a replica whose machine or data folder is lost.

use askama::Template;

use super::Frame;
use crate::cards::{Card, Tone};
use crate::look::Look;

#[derive(Template)]
#[template(path = "replace.html")]
struct Page {
    frame: Frame,
    card: Card,
    lost: u64,
    /// The id and the address of the new replica.
    new: u64,
    address: String,
}

pub(super) fn page(look: &Look, lost: u64, frame: Frame) -> askama::Result<String> {
    let card = Card::new(
        Tone::Bad,
        format!("Is the machine or the data directory of replica {lost} lost?"),
    )
    .says(
        "Then replace it. Transactions go on meanwhile, and nothing is lost.",
        "If you can still start it on its own data directory, do that instead.",
    );
    let known = look.replicas.iter().find(|one| one.id == Some(lost));
    let page = Page {
        frame: frame.titled(&card.heading),
        card,
        lost,
        new: look
            .replicas
            .iter()
            .filter_map(|one| one.id)
            .max()
            .unwrap_or(lost)
            + 1,
        address: known.map_or("HOST:7401".to_owned(), |one| one.address.clone()),
    };
    page.render()
}
