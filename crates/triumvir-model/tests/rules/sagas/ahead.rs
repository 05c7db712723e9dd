//! Checks the rules S41 to S44: workers run ahead through four local steps, and go on after they have lost their attempts.

mod workers;

use std::collections::BTreeMap;
use std::sync::Arc;

use stateright::{Model, Property};
use triumvir_protocol::sagas::*;
use triumvir_protocol::{Decisions, Effect, Record, Rules};

use self::workers::{Deed, Marker, Slip, Worker};
use super::{caught, holds};

const ORDER: &str = "a step commits once, after the one before it, and with that one's result";
const RECORDED: &str =
    "a saga that is done has recorded all its effects, and an undone one has none";
const PIVOT: &str = "nothing is compensated beside a pivot";
const KEPT: &str = "a cancel that is shown as certain undoes its saga";
const NAMED: &str = "a terminated saga names every step that can have had an effect";
const WHOLE: &str = "one attempt does all steps";
const WALKED: &str = "a cancel finds and compensates steps that no report has named";
const LATE: &str = "a cancel finds the marker of the pivot";
const BRANCHED: &str = "a later step of a run chooses what follows";

const STEPS: [&str; 4] = ["a", "b", "c", "d"];
/// After that, no marker of an earlier attempt can be written.
const TWO_DAYS: u64 = 2 * 86_400_000;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Trouble {
    Cancel,
    Refusal,
    Failure,
    Choice,
    Terminate,
    Skip,
    Move,
}

#[derive(Clone)]
struct Run {
    rules: Rules,
    slip: Option<Slip>,
    /// Whether a cancel counts as certain if the step in the log can be compensated.
    trusts_position: bool,
    /// The position of a step that is a pivot, and has no compensation.
    pivot: Option<usize>,
    /// What can happen beside lost leases, and how much of both in one execution.
    troubles: &'static [Trouble],
    most: u8,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Event {
    Claims,
    /// The worker of the attempt with this number acts.
    Worker(u8, Deed),
    LeaseLapses,
    /// All workers that have lost their attempts are gone.
    DaysPass,
    Cancels,
    Terminates,
    /// The operator has looked at the marker of the current step.
    Skips {
        to_last: bool,
    },
    /// The operator has found no work of the current step, which may have written only its marker.
    SkipsAsRefused,
    /// To a plan without the third step.
    Moves,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct State {
    log: Decisions,
    now: u64,
    workers: BTreeMap<u8, Worker>,
    claims: u8,
    troubles: u8,
    markers: BTreeMap<u128, Marker>,
    /// The steps that have committed and are not compensated, with their results.
    effects: Vec<(Arc<str>, Arc<str>)>,
    is_out_of_order: bool,
    has_undone_pivot: bool,
    has_walked: bool,
    was_promised: bool,
}

fn name() -> SagaName {
    SagaName("order/1".into())
}

impl Run {
    fn plan(&self, version: u32) -> Arc<Plan> {
        let step = |(at, name)| Step {
            undo: self.pivot != Some(at),
            pivot: self.pivot == Some(at),
            ..Step::new(name, StepKind::Local)
        };
        let steps = STEPS.into_iter().enumerate().map(step);
        let steps = steps
            .filter(|step| version == 1 || *step.name != *STEPS[2])
            .collect();
        Arc::new(Plan {
            steps,
            version,
            ..Plan::default()
        })
    }

    fn allows(&self, state: &State, trouble: Trouble) -> bool {
        state.troubles < self.most && self.troubles.contains(&trouble)
    }

    fn is_promised(&self, saga: &Saga) -> bool {
        let is_certain = match self.trusts_position {
            true => saga.current().is_some_and(|step| step.undo),
            false => !saga.is_cancel_uncertain(),
        };
        saga.cancel == Some(Cancel::Accepted) && !saga.terminated && is_certain
    }
}

fn unforced(step: Arc<str>, result: Option<Arc<str>>, goto: Option<Goto>) -> Skip {
    Skip {
        step,
        undo: false,
        result,
        because: "".into(),
        force: false,
        repeats: 0,
        goto,
    }
}

impl State {
    fn saga(&self) -> &Saga {
        self.log.sagas().get(&name()).expect("it has started")
    }

    fn record(&mut self, record: SagaRecord) -> Option<()> {
        let effect = self.log.apply(1, Record::Saga(self.now, record));
        // No pause delays the next attempt.
        if self.saga().step.retry_at.is_some() && self.saga().stuck.is_none() {
            self.log
                .apply(1, Record::Saga(self.now, SagaRecord::Retry(name())));
        }
        matches!(effect, Effect::Saga(Ok(_))).then_some(())
    }

    fn skip(&mut self, to_last: bool) -> Option<()> {
        let saga = self.saga();
        let step = saga.current().filter(|_| !saga.path.back)?.name.clone();
        let result = match self.markers.get(&saga.key(&name())) {
            Some(Marker::Done(value, None)) => Some(value.clone()),
            Some(Marker::Done(..)) => return None,
            Some(Marker::Refusal) | None => None,
        };
        let last = Goto::Step(STEPS[3].into());
        let goto = to_last.then_some(last).filter(|_| *step != *STEPS[3]);
        self.record(SagaRecord::Skip(name(), unforced(step, result, goto)))
    }

    /// Only with a lost run: that the named step has no effect is the operator's word, but the later ones are not.
    fn skip_as_refused(&mut self) -> Option<()> {
        let saga = self.saga();
        let step = saga.current().filter(|_| !saga.reached().is_empty())?;
        let skip = unforced(step.name.clone(), None, None);
        self.effects.retain(|(step, _)| *step != skip.step);
        self.record(SagaRecord::Skip(name(), skip))
    }

    /// The steps that the log has as done, in their order, with their results.
    fn recorded(&self) -> Vec<(Arc<str>, Arc<str>)> {
        let (saga, is_done) = (self.saga(), |one: &&Move| one.kind == MoveKind::Done);
        let named = |one: &Move| Some((saga.steps()[one.step].name.clone(), one.result.clone()?));
        saga.path
            .moves
            .iter()
            .filter(is_done)
            .filter_map(named)
            .collect()
    }

    fn is_recorded(&self) -> bool {
        match self.saga().state() {
            SagaState::Done => self.recorded() == self.effects,
            SagaState::Undone => self.effects.is_empty(),
            _ => true,
        }
    }

    fn is_named(&self) -> bool {
        let saga = self.saga();
        let open = saga.current().into_iter().chain(saga.reached());
        let named: Vec<_> = saga
            .results()
            .map(|(step, _)| step)
            .chain(open.map(|step| &*step.name))
            .collect();
        !saga.terminated
            || self
                .effects
                .iter()
                .all(|(step, _)| named.contains(&&**step))
    }
}

impl Model for Run {
    type State = State;
    type Action = Event;

    fn init_states(&self) -> Vec<State> {
        let mut state = State {
            log: Decisions::new(self.rules),
            ..State::default()
        };
        state.log.apply(1, Record::FeatureLevel(REFUSAL_LEVEL));
        state.record(SagaRecord::Start {
            name: name(),
            input: NO_VALUE.into(),
            txn: None,
        });
        vec![state]
    }

    fn actions(&self, state: &State, events: &mut Vec<Event>) {
        let (saga, allows) = (state.saga(), |trouble| self.allows(state, trouble));
        for (number, worker) in &state.workers {
            let deeds = worker.deeds(state, self.slip).into_iter();
            let deeds = deeds.filter(|deed| deed.trouble().is_none_or(allows));
            events.extend(deeds.map(|deed| Event::Worker(*number, deed)));
        }
        if saga.ended.is_some() {
            return;
        }
        let is_idle = saga.attempt.is_none();
        let possible = [
            (is_idle, Event::Claims),
            (
                !is_idle && !saga.path.back && state.troubles < self.most,
                Event::LeaseLapses,
            ),
            (
                allows(Trouble::Skip) && saga.step.quiet > Some(state.now),
                Event::DaysPass,
            ),
            (
                allows(Trouble::Cancel) && saga.cancel.is_none(),
                Event::Cancels,
            ),
            (allows(Trouble::Terminate), Event::Terminates),
            (allows(Trouble::Skip), Event::Skips { to_last: false }),
            (allows(Trouble::Skip), Event::Skips { to_last: true }),
            (allows(Trouble::Skip), Event::SkipsAsRefused),
            (
                allows(Trouble::Move) && saga.steps().len() == STEPS.len(),
                Event::Moves,
            ),
        ];
        events.extend(
            possible
                .into_iter()
                .filter_map(|(is, event)| is.then_some(event)),
        );
    }

    fn next_state(&self, last: &State, event: Event) -> Option<State> {
        let mut state = last.clone();
        let is_trouble = match event {
            Event::Claims | Event::DaysPass => false,
            Event::Worker(_, deed) => deed.trouble().is_some(),
            _ => true,
        };
        state.troubles += u8::from(is_trouble);
        match event {
            Event::Claims => state.claim(self.plan(1))?,
            Event::Worker(number, deed) => state.act(number, deed, self.slip)?,
            Event::LeaseLapses => {
                let txn = state.saga().binding()?.txn;
                state.record(SagaRecord::Release(txn, Release::Lapsed("".into()), None))?;
            }
            Event::DaysPass => {
                state.now += TWO_DAYS;
                state.workers.retain(|_, worker| worker.is_out(last));
                state.saga().attempt.is_none().then_some(())?;
            }
            Event::Cancels => state.record(SagaRecord::Cancel(name()))?,
            Event::Terminates => state.record(SagaRecord::Terminate(name(), "".into()))?,
            Event::Skips { to_last } => state.skip(to_last)?,
            Event::SkipsAsRefused => state.skip_as_refused()?,
            Event::Moves => {
                let (kind, plan) = ("order".into(), self.plan(2));
                state.record(SagaRecord::Declare {
                    kind,
                    plan,
                    keep: false,
                })?;
                state.record(SagaRecord::Move(name()))?;
            }
        }
        state.was_promised |= self.is_promised(state.saga());
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        fn is(state: &State, expected: SagaState) -> bool {
            state.saga().state() == expected
        }
        vec![
            Property::always(ORDER, |_, state: &State| !state.is_out_of_order),
            Property::always(RECORDED, |_, state: &State| state.is_recorded()),
            Property::always(PIVOT, |_, state: &State| !state.has_undone_pivot),
            Property::always(KEPT, |_, state: &State| {
                !(state.was_promised && is(state, SagaState::Done))
            }),
            Property::always(NAMED, |_, state: &State| state.is_named()),
            Property::sometimes(WHOLE, |_, state: &State| {
                is(state, SagaState::Done)
                    && state.claims == 1
                    && state.effects.len() == STEPS.len()
            }),
            Property::sometimes(WALKED, |_, state: &State| {
                is(state, SagaState::Undone) && state.has_walked
            }),
            Property::sometimes(LATE, |_, state: &State| {
                state.has_walked && state.saga().cancel == Some(Cancel::TooLate)
            }),
            Property::sometimes(BRANCHED, |_, state: &State| {
                is(state, SagaState::Done) && state.claims == 2 && state.effects.len() == 3
            }),
        ]
    }
}

fn with(pivot: Option<usize>, troubles: &'static [Trouble], most: u8) -> Run {
    Run {
        rules: Rules::default(),
        slip: None,
        trusts_position: false,
        pivot,
        troubles,
        most,
    }
}

fn cancels(pivot: Option<usize>) -> Run {
    with(
        pivot,
        &[Trouble::Cancel, Trouble::Refusal, Trouble::Failure],
        2,
    )
}

fn choices() -> Run {
    with(Some(3), &[Trouble::Choice, Trouble::Cancel], 3)
}

fn operators() -> Run {
    with(
        None,
        &[
            Trouble::Skip,
            Trouble::Move,
            Trouble::Terminate,
            Trouble::Cancel,
        ],
        3,
    )
}

#[test]
fn with_cancels() {
    holds(cancels(None), &[WHOLE, WALKED]);
    holds(cancels(Some(2)), &[WHOLE, WALKED, LATE]);
    holds(cancels(Some(3)), &[WHOLE, WALKED, LATE]);
}

#[test]
fn with_choices() {
    holds(choices(), &[BRANCHED, WALKED]);
}

#[test]
fn with_operators() {
    holds(operators(), &[WALKED]);
}

mutants! {
    s41_run_forgotten: run_forgotten, cancels(None), RECORDED;
    s41_run_forgotten_pivot: run_forgotten, cancels(Some(2)), PIVOT;
    s41_run_forgotten_terminated: run_forgotten, operators(), NAMED;
    s43_skip_leaves_run: skip_leaves_run, operators(), ORDER;
    s43_skip_undoes_run: skip_undoes_run, operators(), RECORDED;
    s43_move_leaves_run: move_leaves_run, operators(), ORDER;
    s44_run_passed_twice: run_passed_twice, cancels(None), RECORDED;
}

#[test]
fn s42_trusts_position() {
    let run = Run {
        trusts_position: true,
        ..cancels(Some(3))
    };
    caught("s42_trusts_position", &run, KEPT);
}

#[test]
fn s44_slips_of_a_worker() {
    let slips = [
        ("s44_goes_on_unsure", Slip::Unsure, cancels(None), ORDER),
        (
            "s44_goes_on_after_choice",
            Slip::AfterChoice,
            choices(),
            ORDER,
        ),
        (
            "s44_goes_on_after_report",
            Slip::AfterReport,
            cancels(None),
            RECORDED,
        ),
    ];
    for (name, slip, run, property) in slips {
        caught(
            name,
            &Run {
                slip: Some(slip),
                ..run
            },
            property,
        );
    }
}
