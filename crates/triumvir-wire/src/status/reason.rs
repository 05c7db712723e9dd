//! The words that say why a call has failed.

use std::borrow::Cow;
use std::fmt;

use triumvir_protocol::sagas::Refusal;

use super::Code;

/// A stable word that says more than a [`Code`]. Later versions add words, so decide by the code if you do not know one.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Reason(Cow<'static, str>);

impl Reason {
    /// The request needs a higher feature level than the cluster has.
    pub const FEATURE_LEVEL: Self = Self::of("feature-level");
    /// The saga cannot take one more signal yet.
    pub const QUEUE_FULL: Self = Self::of("queue-full");
    /// The saga is about to end, and only then can the signal start its successor.
    pub const SAGA_ENDING: Self = Self::of("saga-ending");
    /// The result of a step is no JSON, or too large.
    pub const BAD_RESULT: Self = Self::of("bad-result");
    /// The clock of a test server has waited in vain for a step.
    pub const STEP_DUE: Self = Self::of("step-due");

    /// The reason with this word.
    #[must_use]
    pub const fn of(word: &'static str) -> Self {
        Self(Cow::Borrowed(word))
    }

    /// The word, such as `queue-full`.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub(super) fn received(word: &str) -> Option<Self> {
        (!word.is_empty()).then(|| Self(word.to_owned().into()))
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Where there is no more to say, the reason is the name of the code, such as `no-leader`. Those names are released.
impl From<Code> for Reason {
    fn from(code: Code) -> Self {
        let mut word = String::new();
        for letter in code.name().chars() {
            word.extend((letter.is_ascii_uppercase() && !word.is_empty()).then_some('-'));
            word.push(letter.to_ascii_lowercase());
        }
        Self(word.into())
    }
}

#[doc(hidden)]
impl From<Refusal> for Reason {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Unknown => Code::UnknownSaga.into(),
            Refusal::Undecided => Code::SagaUnanswered.into(),
            Refusal::QueueFull => Self::QUEUE_FULL,
            Refusal::Ending => Self::SAGA_ENDING,
            Refusal::OtherInput => Self::of("other-input"),
            Refusal::TransactionOver => Self::of("transaction-over"),
            Refusal::NotBound => Self::of("unknown-attempt"),
            Refusal::OtherStep => Self::of("other-step"),
            Refusal::NoSuchWait => Self::of("unknown-wait"),
            Refusal::WaitOver => Self::of("wait-over"),
            Refusal::NoWayBack => Self::of("no-way-back"),
            Refusal::Ended => Self::of("saga-ended"),
            Refusal::TooLarge => Self::of("saga-too-large"),
            Refusal::CallWithParts => Self::of("call-with-parts"),
            Refusal::StrayAttempt => Self::of("stray-attempt"),
            Refusal::RestoreOpen => Self::of("restore-open"),
            Refusal::NoSuchStep => Self::of("unknown-step"),
            Refusal::TookEffect => Self::of("took-effect"),
            Refusal::ChildExists => Self::of("child-exists"),
            Refusal::TooManyChildren => Self::of("too-many-children"),
            Refusal::CancelTooLate => Self::of("cancel-too-late"),
            Refusal::OtherRelease => Self::of("other-release"),
            Refusal::NoPlace => Self::of("no-place"),
            Refusal::StillOpen => Self::of("saga-open"),
            Refusal::UnknownSchedule => Self::of("unknown-schedule"),
            Refusal::NoCall => Self::of("not-a-call"),
            Refusal::BeyondRun => Self::of("beyond-run"),
            Refusal::TooManySchedules => Self::of("too-many-schedules"),
        }
    }
}
