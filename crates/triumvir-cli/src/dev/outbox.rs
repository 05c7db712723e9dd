//! `triumvir dev --outbox`.

use triumvir_wire::items;

use super::{Participant, Store};
use crate::failure::Failure;

/// A database, and the destinations of its outbox.
#[derive(Clone, Debug)]
pub(super) struct Outbox {
    pub(super) database: String,
    pub(super) destinations: String,
}

pub(super) fn parse(text: &str) -> Result<Outbox, String> {
    let pair = text.split_once('=').filter(|(_, to)| !to.trim().is_empty());
    let (database, destinations) = pair.ok_or("expected DATABASE=DESTINATION,…")?;
    Ok(Outbox {
        database: database.to_owned(),
        destinations: destinations.to_owned(),
    })
}

pub(super) fn has(outboxes: &[Outbox], database: &str) -> bool {
    outboxes.iter().any(|one| one.database == database)
}

/// Checks that each destination is a broker or a kind of sagas.
pub(super) fn check(outboxes: &[Outbox], participants: &[Participant]) -> Result<(), Failure> {
    let is_broker = |name: &str| {
        let mut named = participants.iter().filter(|one| one.name == name);
        named.any(|one| matches!(one.store, Store::Broker(..)))
    };
    let mut all = outboxes.iter().flat_map(|one| items(&one.destinations));
    match all.find(|name| !name.starts_with("saga.") && !is_broker(name)) {
        None => Ok(()),
        Some(name) => Err(Failure::usage(format!(
            "--outbox: {name} is neither a broker among the participants nor saga.KIND"
        ))),
    }
}
