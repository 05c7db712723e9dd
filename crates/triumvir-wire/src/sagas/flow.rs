//! Checks and converts what steps say about the rest of their sagas, and schedules.

use triumvir_protocol::sagas::{
    CHILDREN_MAX, ChildState, Goto, Overlap, SagaName, Schedule, Then, Wake, hash,
};

use super::check::{malformed, name, value, word};
use super::worker::WITHIN_MAX;
use crate::v1::{saga_child, saga_schedule, saga_then};
use crate::{Code, Failure, v1};

/// The children of one step are in one record.
const INPUTS_BYTES_MAX: usize = 1 << 20;
const ID_MAX: usize = 200;
/// The beginning of the year 10,000. A later time is probably in another unit.
const TIME_MAX: u64 = 253_402_300_800_000;

/// Checks what a step says in its commit.
pub fn then(wire: Option<&v1::SagaThen>) -> Result<Then, Failure> {
    let mut then = wire.cloned().map(Then::from).unwrap_or_default();
    if let Some(Goto::Step(step)) = &then.goto {
        word("a step's name", step)?;
    }
    match then.wake {
        Some(_) if then.goto == Some(Goto::End) => {
            return Err(malformed("a step that ends its saga sets no time"));
        }
        Some(Wake::After(time)) if time > WITHIN_MAX => {
            return Err(malformed("`after_millis` is 100 years at most"));
        }
        Some(Wake::At(time)) if time >= TIME_MAX => {
            return Err(malformed("`at_millis` is after the year 9999"));
        }
        _ => {}
    }
    let mut bytes = 0;
    for (child, input) in then.children.iter_mut().take(CHILDREN_MAX) {
        name(&child.0)?;
        *input = value("input", input)?;
        bytes += input.len();
    }
    if then.children.len() > CHILDREN_MAX || bytes > INPUTS_BYTES_MAX {
        let detail = "a step starts 1,000 children at most, with 1 MiB of input together";
        return Err(Failure::new(Code::RequestTooLarge, detail));
    }
    Ok(then)
}

/// What a saga remembers of a signal with this name and id.
pub fn signal_id(signal: &str, id: &str) -> Result<u64, Failure> {
    if id.len() > ID_MAX {
        return Err(malformed(format!(
            "a signal's id has {ID_MAX} bytes at most"
        )));
    }
    Ok(hash(&format!("{signal}/{id}")) as u64)
}

/// Checks `KIND/NAME`.
pub fn schedule_name(text: &str) -> Result<SagaName, Failure> {
    let (kind, own) = text.split_once('/').unwrap_or((text, ""));
    word("a saga's kind", kind)?;
    word("the NAME in a schedule's KIND/NAME", own)?;
    Ok(SagaName(text.into()))
}

impl From<v1::SagaGoto> for Goto {
    fn from(wire: v1::SagaGoto) -> Self {
        match wire.step.as_str() {
            "" => Self::End,
            step => Self::Step(step.into()),
        }
    }
}

impl From<&Goto> for v1::SagaGoto {
    fn from(goto: &Goto) -> Self {
        let step = match goto {
            Goto::Step(step) => step.to_string(),
            Goto::End => String::new(),
        };
        Self { step }
    }
}

impl From<v1::SagaThen> for Then {
    fn from(wire: v1::SagaThen) -> Self {
        let child = |one: v1::NewSaga| (SagaName(one.name.into()), one.input.into());
        Self {
            goto: wire.choice.map(Into::into),
            wake: wire.wake.map(|wake| match wake {
                saga_then::Wake::AtMillis(time) => Wake::At(time),
                saga_then::Wake::AfterMillis(time) => Wake::After(time),
            }),
            children: wire.children.into_iter().map(child).collect(),
        }
    }
}

impl v1::SagaThen {
    /// `None` if it says nothing.
    #[doc(hidden)]
    pub fn of(then: &Then) -> Option<Self> {
        let children = then.children.iter().map(|(name, input)| v1::NewSaga {
            name: name.to_string(),
            input: input.to_string(),
        });
        (*then != Then::default()).then(|| Self {
            choice: then.goto.as_ref().map(Into::into),
            wake: then.wake.map(|wake| match wake {
                Wake::At(time) => saga_then::Wake::AtMillis(time),
                Wake::After(time) => saga_then::Wake::AfterMillis(time),
            }),
            children: children.collect(),
        })
    }
}

impl From<v1::SagaSchedule> for Schedule {
    fn from(wire: v1::SagaSchedule) -> Self {
        Self {
            overlap: match wire.overlap() {
                saga_schedule::Overlap::Unspecified => None,
                saga_schedule::Overlap::Allow => Some(Overlap::Allow),
                saga_schedule::Overlap::Skip => Some(Overlap::Skip),
                saga_schedule::Overlap::Wait => Some(Overlap::Wait),
            },
            catch_up: wire.catch_up_millis,
            paused: wire.paused,
            last: wire.last.map(|name| SagaName(name.into())),
            left_out: wire.left_out_millis,
            cron: wire.cron.into(),
            zone: wire.zone.into(),
            input: wire.input.into(),
            next: wire.next_millis,
        }
    }
}

impl From<(&SagaName, &Schedule)> for v1::SagaSchedule {
    fn from((name, schedule): (&SagaName, &Schedule)) -> Self {
        Self {
            name: name.to_string(),
            cron: schedule.cron.to_string(),
            zone: schedule.zone.to_string(),
            input: schedule.input.to_string(),
            next_millis: schedule.next,
            overlap: i32::from(match schedule.overlap {
                None => saga_schedule::Overlap::Unspecified,
                Some(Overlap::Allow) => saga_schedule::Overlap::Allow,
                Some(Overlap::Skip) => saga_schedule::Overlap::Skip,
                Some(Overlap::Wait) => saga_schedule::Overlap::Wait,
            }),
            catch_up_millis: schedule.catch_up,
            paused: schedule.paused,
            last: schedule.last.as_ref().map(ToString::to_string),
            left_out_millis: schedule.left_out,
        }
    }
}

impl From<ChildState> for saga_child::State {
    fn from(state: ChildState) -> Self {
        match state {
            ChildState::Running | ChildState::PastPivot => Self::Running,
            ChildState::Finished => Self::Finished,
            ChildState::Done => Self::Done,
            ChildState::Undone => Self::Undone,
            ChildState::Terminated => Self::Terminated,
        }
    }
}

impl From<saga_child::State> for ChildState {
    fn from(state: saga_child::State) -> Self {
        match state {
            saga_child::State::Running => Self::Running,
            saga_child::State::Finished => Self::Finished,
            saga_child::State::Done => Self::Done,
            saga_child::State::Undone => Self::Undone,
            saga_child::State::Terminated => Self::Terminated,
        }
    }
}
