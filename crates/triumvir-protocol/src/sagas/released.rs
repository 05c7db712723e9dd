//! The sentences by which old entries of the log are replayed. They must never change: they are in logs and snapshots, and
//! below [`FIELDS_LEVEL`] they decide what an entry does.

use std::sync::Arc;

use super::{Release, Saga, Stuck};

/// The feature level since which fields take the place of these sentences.
pub const FIELDS_LEVEL: u32 = 11;

pub(super) const TOO_LONG: &str = "it has done 1,000 steps, or has 1 MiB of results, and has not passed a pivot: mark one, or use children";
pub(super) const RESTLESS: &str = "it has repeated 10,000 steps in a row without a pause of a second or a signal: its loop may have no end";

/// Ends the reason for which a saga is stuck, if the choice of a call or a local step was refused.
pub(crate) const TOOK_EFFECT: &str = ". The step itself has taken effect";

/// Ends the reason for which a parent is stuck at a join.
pub(super) const LATE_CHILD: &str = "is late, and cannot be undone because it has passed its pivot. The join goes on when that child ends";

/// Whether a reason says that its step has taken effect.
pub fn says_took_effect(why: &str) -> bool {
    why.ends_with(TOOK_EFFECT)
}

/// The reason of a [`Release::Fatal`] that means [`Release::TookEffect`] to a released replica.
pub fn took_effect(why: &str) -> Arc<str> {
    let room = crate::Record::TEXT_MAX - TOOK_EFFECT.len();
    let end = (0..=room).rfind(|end| why.is_char_boundary(*end));
    format!("{}{TOOK_EFFECT}", &why[..end.unwrap_or_default()]).into()
}

/// Whether a released worker means [`Release::TookEffect`].
pub(super) fn means_took_effect(how: &Release) -> bool {
    matches!(how, Release::Fatal(why) | Release::Stuck(why) if says_took_effect(why))
}

/// What a released replica makes of the reasons for which a saga is stuck, and its step is given up.
pub fn stuck(why: Arc<str>, given_up: Option<&str>) -> Stuck {
    match &*why {
        TOO_LONG | RESTLESS => Stuck::Loop(why),
        text if given_up != Some(text) => Stuck::Damaged(why),
        text if text.ends_with(LATE_CHILD) => Stuck::LateChild(why),
        _ => Stuck::GivenUp(why),
    }
}

/// Below [`FIELDS_LEVEL`], a saga knows only what its sentences say.
pub(crate) fn reread(saga: &mut Saga, level: u32) {
    if level < FIELDS_LEVEL {
        let why = saga.stuck.take().map(|stuck| stuck.why().clone());
        saga.step.took_effect = why.as_deref().is_some_and(says_took_effect);
        saga.stuck = why.map(|why| stuck(why, saga.step.given_up.as_deref()));
    }
}
