//! Cards about outside resources, at which applications prepare and commit by themselves.

use std::time::Duration;

use triumvir_wire::outside::OutsideView;

use super::{Card, Todo, Tone, capital};
use crate::look::Look;
use crate::words::{age, argument, count};

/// After this time, a commit that is still owed needs a look. The alert waits as long.
const OWED_MILLIS: u64 = 60_000;

/// How a resource is, for people.
pub(crate) fn state(one: &OutsideView) -> (Tone, &'static str) {
    if !one.stuck.is_empty() {
        (Tone::Bad, "needs an operator")
    } else if one.oldest_owed_millis >= OWED_MILLIS {
        (Tone::Bad, "owes commits")
    } else if one.error.is_some() {
        (Tone::Bad, "scan fails")
    } else if one.instances.is_empty() {
        (Tone::Wait, "nobody scans")
    } else {
        (Tone::Good, "scanned")
    }
}

pub(crate) fn ago(millis: &u64) -> String {
    age(Duration::from_millis(*millis))
}

pub(crate) fn all(look: &Look) -> impl Iterator<Item = Card> {
    let stuck = look.outside.iter().filter_map(stuck);
    stuck.chain(look.outside.iter().filter_map(unfinished))
}

fn stuck(one: &OutsideView) -> Option<Card> {
    let (first, name) = (one.stuck.first()?, &one.name);
    let number = count(one.stuck.len(), "branch waits", "branches wait");
    let todo = Todo {
        heading: "Find out how its other parts have ended, and end it the same way".to_owned(),
        commands: vec![
            (format!("To commit it at {name}"), first.commit.clone()),
            ("To roll it back".to_owned(), first.rollback.clone()),
        ],
        text: "`triumvir outside list` shows all of them. This one:".to_owned(),
        link: Some((format!("transaction/{}", first.id), first.id.clone())),
    };
    let card = Card::new(Tone::Bad, format!("{number} for an operator at {name}"));
    let why = "It is from before a restore of the cluster, or it is prepared although its commit was confirmed.";
    Some(card.says("It holds its locks.", why).asks(todo))
}

fn unfinished(one: &OutsideView) -> Option<Card> {
    let name = &one.name;
    let why = match &one.error {
        Some(error) => format!("{}.", capital(error)),
        None if one.instances.is_empty() => "No instance of its application scans it.".to_owned(),
        None => "Read the log of its application.".to_owned(),
    };
    if one.oldest_owed_millis < OWED_MILLIS {
        let card = Card::new(Tone::Bad, format!("An instance cannot scan {name}"));
        let rest = "It cannot finish what others leave prepared there.";
        return one.error.is_some().then(|| card.says(why, rest));
    }
    let forget = format!("triumvir outside forget {}", argument(name));
    let oldest = one.oldest_owed.clone();
    let todo = Todo {
        heading: "Run an instance of the application that reaches it".to_owned(),
        commands: vec![("Only if the resource is gone for good".to_owned(), forget)],
        text: "The oldest one:".to_owned(),
        link: oldest.map(|txn| (format!("transaction/{txn}"), txn)),
    };
    let owed = usize::try_from(one.owed).unwrap_or(usize::MAX);
    let heading = format!(
        "{name} has not confirmed {}",
        count(owed, "commit", "commits")
    );
    let rest = format!(
        "They may have held locks for {}.",
        ago(&one.oldest_owed_millis)
    );
    Some(Card::new(Tone::Bad, heading).says(why, rest).asks(todo))
}
