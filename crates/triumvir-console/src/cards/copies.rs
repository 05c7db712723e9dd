//! Cards about participants whose journal is in a database, and which run as several copies.

use triumvir_terminal::concerns::{copy_troubles, is_database};
use triumvir_wire::Code;
use triumvir_wire::copies::CopiesView;

use super::{Card, Todo, Tone, capital};
use crate::look::Look;
use crate::words::argument;

/// What is wrong with copies. A participant that is down has its own card.
pub(crate) fn all(look: &Look) -> impl Iterator<Item = Card> {
    look.copies.iter().filter_map(|copies| card(look, copies))
}

fn card(look: &Look, copies: &CopiesView) -> Option<Card> {
    let name = &copies.name;
    let Some(participant) = look.participants.iter().find(|one| one.name == *name) else {
        let card = Card::new(Tone::Bad, format!("{name} is not registered"));
        let card = card.says("Transactions that need it fail.", "");
        return (!copies.troubles.is_empty()).then(|| card.asks(todo("", copies)));
    };
    let card = if !participant.is_connected() {
        return None;
    } else if copies.holder.is_some() && copies.standbys.is_empty() {
        let first = format!("If its holder is lost, transactions that need {name} fail.");
        Card::new(Tone::Bad, format!("{name} has no standby")).says(first, "They go on now.")
    } else if !copies.troubles.is_empty() {
        Card::new(Tone::Bad, format!("A copy of {name} cannot take over"))
            .says("", "Transactions go on.")
    } else {
        return None;
    };
    Some(card.asks(todo(&participant.kind, copies)))
}

/// What to do so that a copy can take over.
pub(crate) fn todo(kind: &str, copies: &CopiesView) -> Todo {
    let name = &copies.name;
    let troubles = copy_troubles(copies);
    if troubles.is_empty() {
        return Todo {
            heading: format!("Start a copy of {name}"),
            commands: Vec::new(),
            text: "It needs only the settings of the others, on any machine: its journal is in the database. If the \
                   replicas run the copies, start those that are down. If a copy runs, read its log."
                .to_owned(),
            link: None,
        };
    }
    let said = troubles.iter();
    let said = said.map(|(who, why)| format!("{}: {why}.", capital(who)));
    let refusals = [Code::OldCopy, Code::OtherDisk, Code::ParticipantRemoved];
    let is_refusal = |why: &str| refusals.iter().any(|code| why.contains(code.as_str()));
    let is_refused = copies.holder.is_none() && troubles.iter().any(|(_, why)| is_refusal(why));
    let place = "Only if the journal that the cluster knows is lost for good. You can stop it once it is the holder";
    let replace = is_refused.then(|| (place.to_owned(), replace_command(kind, name)));
    Todo {
        heading: match is_refused {
            true => "Go back to the right database, or give up its journal".to_owned(),
            false => "Fix what keeps the copies from taking over".to_owned(),
        },
        commands: replace.into_iter().collect(),
        text: said.collect::<Vec<_>>().join(" "),
        link: None,
    }
}

/// The command that gives up a journal that the cluster refuses.
fn replace_command(kind: &str, name: &str) -> String {
    let (kind, journal) = match kind {
        "" => ("KIND", "database"),
        kind if is_database(kind) => (kind, "database"),
        kind => (kind, "URL"),
    };
    let name = argument(name);
    format!(
        "triumvir participant {kind} --name {name} --url URL --journal {journal} --replace-lost-folder …"
    )
}
