//! Cards about transactions that wait. The console asks the participants for them.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Card, Todo, Tone, capital};
use crate::look::{Cause, Look, Waiting};
use crate::words::{age, count, list};

/// Work that needs an operator, by participant.
pub(super) fn for_a_person(look: &Look) -> Vec<Card> {
    let mut places: BTreeMap<&String, Vec<(&Waiting, &String)>> = BTreeMap::new();
    for one in &look.waiting {
        if let Cause::Person(at, why) = &one.cause {
            places.entry(at).or_default().push((one, why));
        }
    }
    let card = |(at, some): (&String, Vec<(&Waiting, &String)>)| {
        let (oldest, why) = some[0];
        let number = count(some.len(), "transaction waits", "transactions wait");
        let todo = match oldest.has_id {
            true => Todo {
                heading: "Repair that, if you can. Otherwise decide".to_owned(),
                commands: Vec::new(),
                text: "Once it is repaired, they end without help. If it cannot be, the page of the oldest one says what each \
                       participant knows, and ends it:"
                    .to_owned(),
                link: Some((format!("transaction/{}", oldest.txn), oldest.txn.clone())),
            },
            false => Todo {
                heading: "End it in the database".to_owned(),
                commands: vec![(
                    format!("In the database of {at}, after a look at its data"),
                    format!("ROLLBACK PREPARED '{}'", oldest.txn.replace('\'', "''")),
                )],
                text: "Its name has no transaction id, so Triumvir cannot end it.".to_owned(),
                link: None,
            },
        };
        let behind = some.iter().map(|(one, _)| one.behind.len()).sum();
        let behind = match behind {
            0 => String::new(),
            some => format!(
                " {} behind them.",
                count(some, "session waits", "sessions wait")
            ),
        };
        Card::new(Tone::Bad, format!("{number} for an operator at {at}"))
            .says(
                format!("{}.", capital(why)),
                format!("What they have locked there stays locked until then.{behind}"),
            )
            .asks(todo)
    };
    let found = look
        .findings
        .iter()
        .filter(|one| matches!(&*one.kind, "needs-operator" | "messages-stuck"));
    found.for_each(|one| drop(places.remove(&one.subject)));
    places.into_iter().map(card).collect()
}

pub(super) fn unasked(look: &Look) -> Option<Card> {
    let some = look
        .waiting
        .iter()
        .filter(|one| one.cause == Cause::Application);
    let some: Vec<_> = some.collect();
    some.first()?;
    // It hurts most.
    let worst = some.iter().rev().max_by_key(|one| one.behind.len())?;
    let heading = format!(
        "{} for the application",
        count(some.len(), "transaction waits", "transactions wait")
    );
    let first = "The application has prepared this work, and has not asked to commit it.";
    let behind: usize = some.iter().map(|one| one.behind.len()).sum();
    let behind = match behind {
        0 => "Its rows are locked meanwhile.".to_owned(),
        some => format!(
            "{} behind its locks.",
            count(some, "session waits", "sessions wait")
        ),
    };
    let undone = Waiting::undone(some.iter().copied());
    let rest = format!("It is rolled back {undone}, unless the application asks before. {behind}");
    let text = match worst.behind.len() {
        0 => "You can abort the oldest one now:",
        _ => "You can abort the one behind which most sessions wait:",
    };
    let todo = Todo {
        heading: "If that takes too long".to_owned(),
        commands: Vec::new(),
        text: text.to_owned(),
        link: Some((format!("transaction/{}", worst.txn), worst.txn.clone())),
    };
    Some(Card::new(Tone::Wait, heading).says(first, rest).asks(todo))
}

/// Transactions that take long although all participants are connected.
pub(super) fn slow(look: &Look) -> Option<Card> {
    let some = look.waiting.iter().filter_map(|one| match &one.cause {
        Cause::Progress(waits_for) => Some((one.age, waits_for)),
        _ => None,
    });
    let some: Vec<(Duration, &Vec<String>)> = some.collect();
    let (oldest, waits_for) = some.first()?;
    let number = count(some.len(), "transaction takes", "transactions take");
    let heading = format!("{number} long: {}", age(*oldest));
    let first = match waits_for.is_empty() {
        true => String::new(),
        false => format!("The oldest one waits for {}.", list(waits_for)),
    };
    Some(Card::new(Tone::Warn, heading).says(first, ""))
}

/// Processes that have not told what they know.
pub(super) fn incomplete(look: &Look) -> Option<Card> {
    if !look.commits {
        return None;
    }
    let (who, why) = look.silent.first()?;
    let heading = format!("It is not known what waits at {who}");
    Some(Card::new(Tone::Warn, heading).says(
        format!("{}.", capital(why)),
        "So this page may lack something.",
    ))
}
