//! A family of sagas whose workers choose freely. The replicated state is the shipped code. Each saga has one worker, and a
//! commit has two events: the other model has rival workers, and the inside of a commit.

use std::sync::Arc;

use stateright::{Model, Property};
use triumvir_protocol::sagas::*;
use triumvir_protocol::{
    Decision, Decisions, Digest, Effect, Horizon, Mode, ParticipantId, Record, Rules, Terms, TxnId,
};

use self::Event::{Cancel, *};
use super::judge::{self, Life};

/// The first is the root. Each has a kind of its own.
pub(super) const NAMES: [&str; 3] = ["root/1", "one/1", "two/1"];
pub(super) const ARCHIVE: &str = "archive";
const SENDER: TxnId = TxnId::from_u128(1 << 40);
const DIGEST: Digest = Digest([1; 32]);
const STORE: ParticipantId = ParticipantId(1);

pub(super) struct Run {
    pub(super) rules: Rules,
    /// For each of [`NAMES`] that takes part.
    pub(super) plans: Vec<Arc<Plan>>,
    /// The plan that is declared for the root, if that is a newer one.
    pub(super) deployed: Option<Arc<Plan>>,
    /// What the step with this name may say.
    pub(super) choices: fn(&str) -> Vec<Then>,
    /// When a saga has done so many steps, they take their first choice.
    pub(super) steps_max: usize,
    pub(super) allows: fn(&Event) -> bool,
    pub(super) disturbances: usize,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Event {
    Claims { saga: usize },
    Works { saga: usize, choice: usize },
    Commits { saga: usize },
    TimePasses,
    SenderIsAnswered,
    SenderCommits,
    HistoryEnds,
    // Disturbances.
    Aborts { saga: usize },
    Refuses { saga: usize },
    LosesTheAnswer { saga: usize },
    Postpones { saga: usize },
    Beats { saga: usize },
    EarlierBeatArrives { saga: usize },
    ResultIsRefused { saga: usize },
    OperatorRefusesTheStep,
    HorizonPasses,
    Cancel { saga: usize },
    Terminate { saga: usize },
    OperatorRetries,
    OperatorDoesTheStep,
    SkipIsRetried,
    ChildIsReleased,
    Signal { name: &'static str, id: u64 },
    SignalInTransaction { name: &'static str, id: u64 },
    SenderAborts,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct State {
    pub(super) log: Decisions,
    pub(super) now: u64,
    pub(super) lives: [Life; 3],
    /// The ids of the signals that have arrived, and that of the one in a transaction.
    pub(super) sent: Vec<u64>,
    sending: Option<u64>,
    skip: Option<Skip>,
    /// The property that an event has broken.
    pub(super) wrong: Option<&'static str>,
    /// Something has happened for which a saga may need an operator.
    pub(super) is_excused: bool,
    disturbances: usize,
}

pub(super) fn name(saga: usize) -> SagaName {
    SagaName(NAMES[saga].into())
}

impl State {
    pub(super) fn saga(&self, saga: usize) -> Option<&Saga> {
        self.log.sagas().get(&name(saga))
    }

    pub(super) fn is(&self, saga: usize, state: SagaState) -> bool {
        self.saga(saga).map(Saga::state) == Some(state)
    }

    /// The attempt that is out, and whether its commit has begun.
    fn attempt(&self, saga: usize) -> Option<(TxnId, bool)> {
        let attempt = self.saga(saga)?.attempt.as_ref()?;
        Some((attempt.binding.txn, attempt.result.is_some()))
    }

    pub(super) fn working(&self, saga: usize) -> Option<TxnId> {
        self.attempt(saga)
            .filter(|(_, commits)| !commits)
            .map(|(txn, _)| txn)
    }

    pub(super) fn record(&mut self, record: SagaRecord) -> Option<()> {
        let effect = self.log.apply(1, Record::Saga(self.now, record));
        matches!(effect, Effect::Saga(Ok(_))).then_some(())
    }

    fn open_history(&self) -> Option<SagaName> {
        let mut all = self.log.sagas().all().iter();
        let (name, _) = all.find(|(name, saga)| name.kind() == ARCHIVE && saga.ended.is_none())?;
        Some(name.clone())
    }

    /// Some worker comes before the key of a call expires.
    fn first_timer(&self) -> Option<u64> {
        self.log
            .sagas()
            .all()
            .values()
            .filter_map(|saga| saga.timer())
            .min()
            .filter(|at| *at < CALL_RETRIED_FOR)
    }

    fn signal(&mut self, signal: &str, id: u64, txn: Option<TxnId>) -> Option<()> {
        let signal = triumvir_protocol::sagas::Signal {
            start: None,
            name: signal.into(),
            value: id.to_string().into(),
            id,
            txn: txn.map(|txn| Binding {
                txn,
                committed: false,
            }),
        };
        self.record(SagaRecord::Send {
            name: name(0),
            signal,
            start: None,
        })
    }

    fn is_answered(&self) -> bool {
        self.log.open().contains_key(&SENDER)
    }

    fn pre_commit(&mut self, txn: TxnId) {
        let terms = Terms::from_parts(Mode::ThreePhase, DIGEST, [STORE]).expect("one store");
        let voters = [STORE].into();
        self.log.apply(1, Record::PreCommit { txn, terms, voters });
    }

    fn arrives(&mut self, id: u64) {
        if !self.sent.contains(&id) {
            self.sent.push(id);
        }
    }

    fn end(&mut self, txn: TxnId, outcome: Decision) {
        self.record(SagaRecord::Tick);
        self.log.apply(1, Record::End { txn, outcome });
    }
}

impl Run {
    /// The events that are no disturbance.
    pub(super) fn course(&self, state: &State) -> Vec<Event> {
        let mut events = Vec::new();
        for saga in 0..self.plans.len() {
            let Some(own) = state.saga(saga) else {
                continue;
            };
            events.extend(own.need().map(|_| Claims { saga }));
            match (state.attempt(saga), own.current()) {
                (Some((_, true)), _) => events.push(Commits { saga }),
                (Some(_), Some(step)) => {
                    let is_free = !own.path.back && state.lives[saga].done < self.steps_max;
                    let count = if is_free {
                        (self.choices)(&step.name).len()
                    } else {
                        1
                    };
                    events.extend((0..count).map(|choice| Works { saga, choice }));
                }
                _ => {}
            }
        }
        events.extend(state.first_timer().map(|_| TimePasses));
        events.extend(state.sending.map(|_| {
            if state.is_answered() {
                SenderCommits
            } else {
                SenderIsAnswered
            }
        }));
        events.extend(state.open_history().map(|_| HistoryEnds));
        events
    }

    fn claim(&self, state: &mut State, saga: usize) -> Option<()> {
        let offer = state.saga(saga)?.need()?;
        state.lives[saga].claims += 1;
        let txn = TxnId::from_u128((saga as u128) << 32 | state.lives[saga].claims);
        state.record(SagaRecord::Claim {
            name: name(saga),
            txn,
            offer: offer.map_or(Offer::Plan(self.plans[saga].clone()), Offer::Task),
            timeout: 1000,
            by: Some(Claimant::default()),
        })?;
        if state.working(saga).is_some() {
            state.judge_attempt(saga);
        }
        Some(())
    }

    fn work(&self, state: &mut State, saga: usize, choice: usize) -> Option<()> {
        let (txn, own) = (state.working(saga)?, state.saga(saga)?);
        let then = (self.choices)(&own.current()?.name).remove(choice);
        let (task, is_call) = (
            own.current()?.task(own.path.back),
            own.is_at(StepKind::Call),
        );
        let effect = is_call.then(|| state.take_effect(saga));
        let value = effect.unwrap_or(state.lives[saga].effects + 1);
        let digest = (!is_call).then_some(DIGEST);
        state.record(SagaRecord::Result {
            txn,
            digest,
            value: value.to_string().into(),
            then: then.clone(),
        })?;
        if state
            .log
            .ended()
            .get(txn)
            .is_some_and(|ended| ended.outcome == Decision::Abort)
        {
            state.is_excused |= matches!(&then.goto, Some(Goto::Step(step)) if self.plans[saga].step(step).is_none());
        } else if is_call {
            state.note_end(&self.plans[saga], saga, (&task, value), &then);
        } else {
            state.pre_commit(txn);
        }
        Some(())
    }

    fn at_worker(&self, state: &mut State, event: Event) -> Option<()> {
        match event {
            Claims { saga } => self.claim(state, saga)?,
            Works { saga, choice } => self.work(state, saga, choice)?,
            Commits { saga } => {
                let own = state.saga(saga)?;
                let (task, attempt) = (own.current()?.task(own.path.back), own.attempt.clone()?);
                let effect = state.take_effect(saga);
                state.note_end(&self.plans[saga], saga, (&task, effect), &attempt.then);
                state.end(attempt.binding.txn, Decision::Commit);
            }
            Aborts { saga } => {
                let (txn, _) = state.attempt(saga).filter(|(_, commits)| *commits)?;
                state.end(txn, Decision::Abort);
            }
            Refuses { saga } => {
                let (txn, own) = (state.working(saga)?, state.saga(saga)?);
                // A provider answers a key as before.
                (!own.path.back && !state.lives[saga].keys.contains_key(&own.key(&name(saga))))
                    .then_some(())?;
                state.is_excused |= state.lives[saga].has_pivoted;
                state.record(SagaRecord::Release(
                    txn,
                    Release::Refused("no".into()),
                    None,
                ))?;
            }
            _ => state.at_call(event)?,
        }
        Some(())
    }

    fn elsewhere(&self, state: &mut State, event: Event) -> Option<()> {
        match event {
            TimePasses => {
                state.now = state.now.max(state.first_timer()?);
                state.record(SagaRecord::Tick)?;
            }
            HorizonPasses => {
                let txn = state.working(0)?;
                state.log.apply(1, Record::Horizon(Horizon(txn)));
                let is_lost = state.lives[0].beaten == Some(txn) && state.working(0).is_none();
                state.check(judge::LONG, !is_lost);
            }
            HistoryEnds => state.record(SagaRecord::Cancel(state.open_history()?))?,
            Cancel { saga } => state.record(SagaRecord::Cancel(name(saga)))?,
            Terminate { saga } => {
                state.is_excused = true;
                state.record(SagaRecord::Terminate(name(saga), "seen".into()))?;
            }
            OperatorRetries => state.record(SagaRecord::Retry(name(0)))?,
            OperatorDoesTheStep => {
                let task = state.saga(0)?.need()??;
                let (repeats, effect) =
                    (state.saga(0)?.path.current_repeats(), state.take_effect(0));
                let then = Then {
                    goto: Some(Goto::Step(task.step.clone())),
                    ..Then::default()
                };
                state.note_end(&self.plans[0], 0, (&task, effect), &then);
                let (result, because) = (Some(effect.to_string().into()), "seen".into());
                let Task { step, undo, .. } = task;
                state.skip = Some(Skip {
                    step,
                    undo,
                    result,
                    because,
                    force: false,
                    repeats,
                    goto: then.goto,
                });
                state.record(SagaRecord::Skip(name(0), state.skip.clone()?))?;
            }
            SkipIsRetried => state.record(SagaRecord::Skip(name(0), state.skip.clone()?))?,
            _ => self.at_sender(state, event)?,
        }
        Some(())
    }

    fn at_sender(&self, state: &mut State, event: Event) -> Option<()> {
        match event {
            // Such a repeat may take the place of the first.
            Event::Signal { id, .. } if state.is_answered() && state.sending == Some(id) => {
                return None;
            }
            Event::Signal { name, id } => {
                let must_queue = self.deployed.is_some() && state.saga(0)?.ended.is_none();
                match state.signal(name, id, None) {
                    Some(()) => state.arrives(id),
                    None => must_queue.then(|| state.check(judge::SIGNALS, false))?,
                }
            }
            SignalInTransaction { name, id } if state.sending.is_none() => {
                state.signal(name, id, Some(SENDER))?;
                state.check(
                    judge::SIGNALS,
                    state.log.sagas().is_bound(SENDER) || self.rules.signal_before_commit,
                );
                state.sending = Some(id);
            }
            ChildIsReleased => state.record(SagaRecord::Signal {
                name: name(1),
                wait: "release".into(),
                value: NO_VALUE.into(),
            })?,
            SenderIsAnswered => {
                let (id, saga) = (state.sending?, state.saga(0)?);
                let is_over = saga.path.back || saga.ended.is_some();
                let is_late =
                    is_over && self.plans[0].queues("add") && !saga.mailbox.seen.contains(&id);
                state.pre_commit(SENDER);
                state.check(judge::SIGNALS, !(is_late && state.is_answered()));
                match state.is_answered() {
                    true => state.arrives(id),
                    false => state.sending = None,
                }
            }
            SenderCommits => {
                state.sending.take()?;
                state.end(SENDER, Decision::Commit);
            }
            SenderAborts if !state.is_answered() => {
                state.sending.take()?;
                state.record(SagaRecord::Release(
                    SENDER,
                    Release::Error("no".into()),
                    None,
                ));
            }
            _ => return None,
        }
        Some(())
    }
}

impl Model for Run {
    type State = State;
    type Action = Event;

    fn init_states(&self) -> Vec<State> {
        let mut state = State {
            log: Decisions::new(self.rules),
            now: 0,
            lives: Default::default(),
            sent: Vec::new(),
            sending: None,
            skip: None,
            wrong: None,
            is_excused: false,
            disturbances: 0,
        };
        state.log.apply(1, Record::FeatureLevel(DEPLOY_LEVEL));
        for kind in [name(0).kind(), ARCHIVE] {
            let (kind, plan, keep) = (
                kind.into(),
                self.deployed.as_ref().unwrap_or(&self.plans[0]).clone(),
                true,
            );
            state.record(SagaRecord::Declare { kind, plan, keep });
        }
        for (life, plan) in state.lives.iter_mut().zip(&self.plans) {
            life.follow(plan, 0);
        }
        state.lives[0].is_started = true;
        state.record(SagaRecord::Start {
            name: name(0),
            input: NO_VALUE.into(),
            txn: None,
        });
        vec![state]
    }

    fn actions(&self, state: &State, events: &mut Vec<Event>) {
        if state.disturbances < self.disturbances {
            events.extend([
                HorizonPasses,
                OperatorRetries,
                OperatorDoesTheStep,
                OperatorRefusesTheStep,
                SkipIsRetried,
                ChildIsReleased,
                SenderAborts,
            ]);
            for saga in 0..self.plans.len() {
                events.extend([
                    Aborts { saga },
                    Refuses { saga },
                    LosesTheAnswer { saga },
                    Postpones { saga },
                ]);
                events.extend([EarlierBeatArrives { saga }, ResultIsRefused { saga }]);
                events.extend([Beats { saga }, Cancel { saga }, Terminate { saga }]);
            }
            for (name, id) in [("add", 1), ("add", 2), ("stop", 3)] {
                events.extend([Event::Signal { name, id }, SignalInTransaction { name, id }]);
            }
            events.retain(self.allows);
        }
        events.extend(self.course(state));
    }

    fn next_state(&self, last: &State, event: Event) -> Option<State> {
        let mut state = last.clone();
        if self.at_worker(&mut state, event).is_none() {
            state = last.clone();
            self.elsewhere(&mut state, event)?;
        }
        (state != *last).then_some(())?;
        state.disturbances += usize::from((self.allows)(&event));
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        judge::always()
            .into_iter()
            .chain(judge::sometimes())
            .collect()
    }
}
