//! Checks the rules S37 to S39: a cancel or an operator meets a saga of two steps at every moment.

use std::collections::BTreeSet;
use std::sync::Arc;

use stateright::{Model, Property};
use triumvir_protocol::sagas::*;
use triumvir_protocol::{Decisions, Effect, Record, Rules, TxnId};

use super::{caught, holds};

const KEPT: &str = "a cancel that was accepted as certain undoes its saga";
const TOLD: &str = "a saga that is done after a cancel says that this came too late";
const COMPENSATED: &str = "an undone saga leaves no effect that has a compensation";
const SPARED: &str = "a cancel that is sent again spares the successor";
const LATE: &str = "a cancel that was accepted comes too late";

#[derive(Default)]
struct Run {
    rules: Rules,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Event {
    StartsWithLast {
        kind: StepKind,
        undo: bool,
        pivot: bool,
    },
    Claims,
    Commits,
    /// A call has its effect all the same.
    Fails,
    /// This attempt at a call has no effect.
    Refuses,
    AsksForLater,
    Cancels,
    SkipsAsRefused,
    StartsSuccessor,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct State {
    log: Decisions,
    plan: Option<Arc<Plan>>,
    claims: u128,
    effects: BTreeSet<Arc<str>>,
    /// Whether the first cancel was accepted, and whether as certain.
    answer: Option<(bool, bool)>,
    has_successor: bool,
    has_asked_for_later: bool,
}

fn name() -> SagaName {
    SagaName("order/1".into())
}

impl State {
    fn saga(&self) -> Option<&Saga> {
        self.log.sagas().get(&name())
    }

    fn is(&self, state: SagaState) -> bool {
        self.saga().is_some_and(|saga| saga.state() == state)
    }

    fn record(&mut self, record: SagaRecord) -> bool {
        matches!(
            self.log.apply(1, Record::Saga(0, record)),
            Effect::Saga(Ok(_))
        )
    }

    fn signal_or_start(&mut self, id: u64) {
        let signal = Signal {
            name: "go".into(),
            value: NO_VALUE.into(),
            id,
            txn: None,
            start: None,
        };
        self.record(SagaRecord::Send {
            name: name(),
            signal,
            start: Some(NO_VALUE.into()),
        });
    }

    fn start(&mut self, last: Step) {
        let wait = Step {
            signals: vec!["go".into()],
            ..Step::new("wait", StepKind::Wait)
        };
        let steps = vec![
            wait,
            Step {
                undo: true,
                ..Step::new("first", StepKind::Call)
            },
            last,
        ];
        self.plan = Some(Arc::new(Plan {
            steps,
            ..Plan::default()
        }));
        self.signal_or_start(1);
    }

    fn claim(&mut self) -> Option<()> {
        let offer = self
            .saga()?
            .need()?
            .map_or(Offer::Plan(self.plan.clone()?), Offer::Task);
        self.claims += 1;
        let (txn, by) = (TxnId::from_u128(self.claims), Some(Claimant::default()));
        self.record(SagaRecord::Claim {
            name: name(),
            txn,
            offer,
            timeout: 1,
            by,
        })
        .then_some(())
    }

    fn end(&mut self, commits: bool) -> Option<()> {
        let saga = self
            .saga()
            .filter(|saga| commits || saga.failed.len() < 2)?
            .clone();
        let (txn, step) = (saga.attempt.as_ref()?.binding.txn, saga.current()?);
        if step.undo && (commits || step.kind == StepKind::Call) {
            match saga.path.back {
                true => self.effects.remove(&step.name),
                false => self.effects.insert(step.name.clone()),
            };
        }
        self.record(match commits {
            true => SagaRecord::Result {
                txn,
                digest: None,
                value: NO_VALUE.into(),
                then: Then::default(),
            },
            false => SagaRecord::Release(txn, Release::Error("".into()), None),
        });
        self.record(SagaRecord::Retry(name())).then_some(())
    }

    /// Ends an attempt at a call without an effect. The pivot is never compensated, so its refusal must be final.
    fn answer_call(&mut self, how: Release) -> Option<()> {
        let saga = self.saga().filter(|saga| !saga.path.back)?;
        saga.current()
            .filter(|step| step.kind == StepKind::Call && !step.pivot)?;
        let txn = saga.attempt.as_ref()?.binding.txn;
        self.record(SagaRecord::Release(txn, how, None));
        self.record(SagaRecord::Retry(name()));
        Some(())
    }
}

impl Model for Run {
    type State = State;
    type Action = Event;

    fn init_states(&self) -> Vec<State> {
        let mut log = Decisions::new(self.rules);
        log.apply(1, Record::FeatureLevel(REFUSAL_LEVEL));
        vec![State {
            log,
            ..State::default()
        }]
    }

    fn actions(&self, state: &State, events: &mut Vec<Event>) {
        let Some(saga) = state.saga() else {
            for kind in [StepKind::Call, StepKind::Step] {
                let marks = [(true, false), (false, false), (true, true)];
                events.extend(marks.map(|(undo, pivot)| Event::StartsWithLast {
                    kind,
                    undo,
                    pivot,
                }));
            }
            return;
        };
        events.extend(
            (state.answer.is_none() || state.has_successor && saga.ended.is_none())
                .then_some(Event::Cancels),
        );
        if !state.has_successor {
            events.extend([
                Event::Claims,
                Event::Commits,
                Event::Fails,
                Event::Refuses,
                Event::SkipsAsRefused,
            ]);
            events.extend((!state.has_asked_for_later).then_some(Event::AsksForLater));
            events.extend(
                saga.ended
                    .and(state.answer)
                    .and(saga.plan.as_ref())
                    .map(|_| Event::StartsSuccessor),
            );
        }
    }

    fn next_state(&self, last: &State, event: Event) -> Option<State> {
        let mut state = last.clone();
        match event {
            Event::StartsWithLast { kind, undo, pivot } => state.start(Step {
                undo,
                pivot,
                ..Step::new("last", kind)
            }),
            Event::Claims => state.claim()?,
            Event::Commits | Event::Fails => state.end(event == Event::Commits)?,
            Event::Refuses => state.answer_call(Release::Refused("".into()))?,
            Event::AsksForLater => {
                state.has_asked_for_later = true;
                state.answer_call(Release::Later(0, None))?;
            }
            Event::Cancels => {
                let tags = Tags {
                    once: Some(7),
                    trace: None,
                };
                let is_accepted =
                    state.record(SagaRecord::Tagged(tags, SagaRecord::Cancel(name()).into()));
                let is_certain = is_accepted && !state.saga()?.is_cancel_uncertain();
                state.answer.get_or_insert((is_accepted, is_certain));
            }
            Event::SkipsAsRefused => {
                let (step, because) = (state.saga()?.current()?.name.clone(), "".into());
                let skip = Skip {
                    step,
                    undo: false,
                    result: None,
                    because,
                    force: false,
                    repeats: 0,
                    goto: None,
                };
                state.record(SagaRecord::Skip(name(), skip));
            }
            Event::StartsSuccessor => {
                state.has_successor = true;
                state.signal_or_start(2);
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(KEPT, |_, state: &State| {
                !state.is(SagaState::Done) || state.answer != Some((true, true))
            }),
            Property::always(TOLD, |_, state: &State| {
                !state.is(SagaState::Done)
                    || state.saga().and_then(|saga| saga.cancel)
                        == state.answer.map(|_| Cancel::TooLate)
            }),
            Property::always(COMPENSATED, |_, state: &State| {
                !state.is(SagaState::Undone) || state.effects.is_empty()
            }),
            Property::always(SPARED, |_, state: &State| {
                !state.has_successor || state.is(SagaState::Running)
            }),
            Property::sometimes(LATE, |_, state: &State| {
                state.is(SagaState::Done) && state.answer == Some((true, false))
            }),
        ]
    }
}

#[test]
fn with_cancels() {
    holds(Run::default(), &[LATE]);
}

mutants! {
    s37_last_step_beats_cancel: last_step_beats_cancel, Run::default(), KEPT;
    s37_late_cancel_unreported: late_cancel_unreported, Run::default(), TOLD;
    s38_abandoned_is_refused: abandoned_is_refused, Run::default(), COMPENSATED;
    s38_refusal_covers_all: refusal_covers_all, Run::default(), COMPENSATED;
    s39_cancel_twice: cancel_twice, Run::default(), SPARED;
}
