//! Cards about sagas, from their numbers alone.

use triumvir_terminal::sagas::{UNCLAIMED_MILLIS, number};
use triumvir_terminal::view::grouped;
use triumvir_wire::v1::SagaKind;

use super::outside::ago;
use super::{Card, Todo, Tone, capital};
use crate::look::Look;

/// The colour of a saga's state, or of a step's.
pub(crate) fn tone(state: &str) -> Tone {
    match state {
        "stuck" => Tone::Bad,
        "failing" | "undoing" | "refused" => Tone::Wait,
        "done" => Tone::Good,
        _ => Tone::None,
    }
}

pub(crate) fn open(kind: &SagaKind) -> u64 {
    kind.starting + kind.running + kind.waiting + kind.undoing + kind.stuck
}

/// `1 saga is stuck`.
pub(crate) fn are(sagas: u64, state: &str) -> String {
    format!(
        "{} {} {state}",
        number(sagas),
        if sagas == 1 { "is" } else { "are" }
    )
}

/// The worst first.
pub(crate) fn all(look: &Look) -> impl Iterator<Item = Card> + use<> {
    [
        stuck(look),
        unclaimed(look),
        near_limit(look),
        failing(look),
        unknown(look),
    ]
    .into_iter()
    .flatten()
}

fn stuck(look: &Look) -> Option<Card> {
    let stuck = look.sagas.sum(|kind| kind.stuck);
    let card = Card::new(Tone::Bad, are(stuck, "stuck")).says(
        "A stuck saga may be half done.",
        "It does nothing until an operator decides.",
    );
    (stuck > 0).then(|| card.asks(todo("Retry or skip the step", "?show=stuck", "Stuck sagas")))
}

fn unclaimed(look: &Look) -> Option<Card> {
    let kind = look
        .sagas
        .kinds
        .iter()
        .max_by_key(|kind| kind.unclaimed_millis)?;
    let (name, waited) = (&kind.name, ago(&kind.unclaimed_millis));
    let card = Card::new(
        Tone::Bad,
        format!("Sagas of the kind {name} wait for a worker"),
    )
    .says(
        format!("The next one has waited for {waited}."),
        "No worker runs, all are busy, or none has the step's code.",
    );
    let todo = todo(
        "Start workers of the application",
        &format!("?kind={name}"),
        "Sagas of this kind",
    );
    (kind.unclaimed_millis > UNCLAIMED_MILLIS).then(|| card.asks(todo))
}

fn near_limit(look: &Look) -> Option<Card> {
    let (open, max) = (look.sagas.sum(open), look.sagas.open_max);
    let card = Card::new(Tone::Bad, are(open, "open")).says(
        format!("At {}, starts are refused.", grouped(max)),
        "`--sagas-max` sets this limit.",
    );
    (open + open / 4 > max).then(|| {
        card.asks(todo(
            "Find those that do not end",
            "?show=open",
            "Open sagas",
        ))
    })
}

fn failing(look: &Look) -> Option<Card> {
    let failing = look.sagas.sum(|kind| kind.failing);
    let card = Card::new(Tone::Bad, are(failing, "failing")).says(
        "A step has failed five times in a row.",
        "It is retried until it succeeds.",
    );
    (failing > 0).then(|| {
        card.asks(todo(
            "Repair the cause of the error",
            "?show=failing",
            "Failing sagas",
        ))
    })
}

fn unknown(look: &Look) -> Option<Card> {
    let why = look.sagas.unknown.as_ref().filter(|_| look.commits)?;
    Some(
        Card::new(Tone::Wait, "It is not known whether sagas are stuck")
            .says(format!("{}.", capital(&why.to_string())), ""),
    )
}

fn todo(heading: &str, query: &str, link: &str) -> Todo {
    Todo {
        heading: heading.to_owned(),
        commands: Vec::new(),
        text: String::new(),
        link: Some((format!("sagas{query}"), link.to_owned())),
    }
}
