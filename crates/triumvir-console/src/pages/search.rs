//! The search for a transaction by its id, or for a saga by its name.

use askama::Template;
use serde::Deserialize;
use triumvir_client::TxnId;
use triumvir_terminal::view::parse_txn;

use super::Frame;
use crate::cards::{Card, Tone, capital};
use crate::look::Look;
use crate::words::segment;

/// The length of a UUID with hyphens, and without.
const HYPHENATED: usize = 36;
const PLAIN: usize = 32;

/// What the operator has entered.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Search {
    id: String,
}

impl Search {
    /// The path of the page that has the answer. A saga's key can look like an id, so a known kind goes first.
    pub(crate) fn path(&self, look: &Look) -> Option<String> {
        let saga = triumvir_wire::sagas::name(self.id.trim()).ok();
        let kind = saga.as_ref().map(|saga| saga.kind());
        let is_known = look.sagas.kinds.iter().any(|one| Some(&*one.name) == kind);
        match self.txn() {
            Some(txn) if !is_known => Some(format!("transaction/{txn}")),
            _ => Some(format!("saga/{}", segment(&saga?.0))),
        }
    }

    /// The first id in the text, which can be the name of a prepared transaction, or a line of a log.
    fn txn(&self) -> Option<TxnId> {
        let words = self
            .id
            .split(|letter: char| !letter.is_ascii_alphanumeric());
        let hyphenated = (0..self.id.len()).filter_map(|at| self.id.get(at..at + HYPHENATED));
        let plain = words.filter(|word| word.len() == PLAIN);
        hyphenated
            .chain(plain)
            .find_map(|text| parse_txn(text).ok())
    }
}

#[derive(Template)]
#[template(path = "search.html")]
struct Page {
    frame: Frame,
    card: Card,
}

/// The page for a text without an id.
pub(super) fn page(search: &Search, look: &Look, frame: Frame) -> askama::Result<String> {
    let why = parse_txn(search.id.trim()).err().unwrap_or_default();
    let card = Card::new(Tone::None, "That is not a transaction id or a saga").says(
        format!("{}.", capital(&why)),
        "The cluster does not know your order numbers: let the application log the id with each. You can paste a whole \
         line of a log, or the name of a prepared transaction. A saga's name has its kind: `order/42`.",
    );
    let card = super::sagas::offer_search(card, look, search.id.trim());
    let frame = Frame {
        live: false,
        searched: search.id.clone(),
        ..frame.titled(&card.heading)
    };
    Page { frame, card }.render()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_found_in_any_text() {
        let id = "0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21";
        let found = |id: &str| {
            Search { id: id.to_owned() }
                .txn()
                .map(|txn| txn.to_string())
        };
        for text in [
            format!(" {} ", id.to_uppercase()),
            id.replace('-', ""),
            format!("triumvir/orders/{id}/piece-1"),
            format!("größe request=0198c1f0-7a55-4d2e-9c11-3f5b0a4e6c21 txn-{id}, ü"),
        ] {
            assert_eq!(found(&text).as_deref(), Some(id), "{text}");
        }
        for text in ["", "order 17", &id[1..]] {
            assert_eq!(found(text), None, "{text}");
        }
    }
}
