//! The state of sagas, in colours and words.

use triumvir_terminal::sagas::number;
use triumvir_wire::v1::SagaKind;

use super::Tone;

/// The colour of a saga's state, or of a step's.
pub(crate) fn tone(state: &str) -> Tone {
    match state {
        "stuck" => Tone::Bad,
        "failing" | "undoing" | "refused" | "given-up" | "terminated" => Tone::Wait,
        "done" | "finished" => Tone::Good,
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
