//! One saga, two workers and two stores: which events can happen when. The replicated state and the leader are the
//! shipped code.

use stateright::{Model, Property};
use triumvir_protocol::sagas::{SagaRecord, StepKind};
use triumvir_protocol::{Decision, Horizon, Record, RecordState};

use super::properties;
use super::run::Event::{self, *};
use super::run::{DAY, Run, Slow};
use super::state::{Client, State, id};

const WORKERS: usize = 2;

impl Run {
    /// The events that are no disturbance.
    pub(super) fn course(&self, state: &State) -> Vec<Event> {
        let mut events = self.commit_events(state);
        // The operator also looks after the lost branches of outside resources, which Close does not wait for.
        let is_owed =
            |event: &Event| matches!(event, OutsideFinishes { .. } | OutsideConfirms { .. });
        if state.log.past().bound != Horizon::default() && events.iter().all(is_owed) {
            events.push(Close);
        }
        let mut busy = 0;
        for (txn, one) in state.txns.iter().enumerate() {
            events.push(match one.client {
                Client::Calls => Calls { txn },
                Client::Commits => Commits { txn },
                Client::Gone => continue,
            });
            busy += usize::from(one.task().is_some());
        }
        let Some(saga) = state.saga() else {
            return events;
        };
        let is_due = |at| at <= state.now || Some(at) == saga.step.retry_at;
        let is_stuck = saga.stuck.is_some() && saga.plan.is_some() && saga.attempt.is_none();
        events.extend((saga.need().is_some() && busy < WORKERS).then_some(Claims));
        events.extend(saga.timer().is_some_and(is_due).then_some(Tick));
        events.extend(is_stuck.then_some(OperatorResumes));
        if events.is_empty() {
            events.extend(saga.attempt.as_ref().map(|_| match self.slow {
                Some(Slow::Renewal) => LeaseLapses,
                _ => AttemptTimesOut,
            }));
            events.extend(saga.timer().map(|_| DayPasses));
            events.extend(saga.starting.map(|_| HorizonPasses));
        }
        events
    }

    fn disturbing(&self, state: &State) -> Vec<Event> {
        let mut events = vec![AttemptTimesOut, DayPasses, HorizonPasses, LeaderChanges];
        events.extend([Backup, Restore, ClaimsWithOtherCode, ClaimsWithOtherPlan]);
        events.extend([Cancel, OperatorDoesTheStep, OperatorRetries, SkipIsRetried]);
        events.extend([
            LeaseLapses,
            ClaimsWithOutdatedPlan,
            MisspeltSignal,
            Terminate,
        ]);
        for input in ["1", "2"] {
            events.extend([
                Start { input },
                StartInTransaction { input },
                Signal { value: input },
            ]);
        }
        for (txn, one) in state.txns.iter().enumerate() {
            if one.client != Client::Gone {
                events.extend([
                    Refuses { txn },
                    FailsForGood { txn },
                    Autocommits { txn },
                    CommitsWithoutResult { txn },
                ]);
            }
            // A worker also gives up when its commit request has no answer.
            events.extend(state.log.sagas().is_bound(id(txn)).then_some(Fails { txn }));
            events.extend(self.commit_faults(state, txn).into_iter().flatten());
        }
        events.retain(self.allows);
        events
    }

    /// Saves states by taking some events in one order only: the rollbacks of an aborted or expired id, and a lone commit
    /// after the last disturbance.
    fn hurry(&self, last: &State, state: &mut State) {
        let is_calm = last.disturbances == self.disturbances && self.commit_events(last).is_empty();
        let is_hurried = |state: &State, event: Event| match event {
            _ if self.is_atomic || is_calm => true,
            StoreAnswers { txn, .. } | StoreInquires { txn, .. } | OutsideFinishes { txn, .. } => {
                match state.log.record_state(id(txn)) {
                    RecordState::Ended(ended) => ended.outcome == Decision::Abort,
                    other => other == RecordState::Forgotten,
                }
            }
            _ => false,
        };
        let next = |state: &State| {
            self.commit_events(state)
                .into_iter()
                .find(|event| is_hurried(state, *event))
        };
        while let Some(event) = next(state) {
            self.in_commit(state, event);
        }
    }

    fn at_cluster(&self, state: &mut State, event: Event) -> Option<()> {
        let above = Horizon(state.next_id().before());
        // No worker sleeps through a day or a restore, and then makes its call.
        let will_call = state.txns.iter().any(|txn| txn.client == Client::Calls);
        match event {
            Tick => {
                state.now = state.now.max(state.saga()?.timer()?);
                state.record(SagaRecord::Tick);
            }
            AttemptTimesOut => state.time_out()?,
            LeaseLapses => state.lapse()?,
            DayPasses if !will_call => {
                state.now += DAY;
                if self
                    .plan
                    .steps
                    .iter()
                    .all(|step| step.kind != StepKind::Local)
                {
                    state.world.keys.clear();
                }
                if self.plan.within.is_some() {
                    self.expect_undo(state);
                }
            }
            HorizonPasses => _ = state.apply(Record::Horizon(above)),
            LeaderChanges => state.elect(self.rules),
            Backup if state.backup.is_none() => state.backup = Some(state.log.clone().into()),
            Restore if !will_call => {
                state.log = *state.backup.take()?;
                state.log.restore_after_loss(above);
                state.txns.iter_mut().for_each(|txn| txn.sent = [None; 2]);
                state.world.must_undo = false;
                state.elect(self.rules);
            }
            Close => _ = state.apply(Record::Close),
            _ => return None,
        }
        Some(())
    }
}

impl Model for Run {
    type State = State;
    type Action = Event;

    fn init_states(&self) -> Vec<State> {
        let mut state = State::new(self.rules);
        if self.by.is_some() && self.declared.is_empty() {
            state.declare(&self.plan);
        }
        self.declared.iter().for_each(|plan| state.declare(plan));
        if self.is_started {
            state.start("1", false);
        }
        vec![state]
    }

    fn actions(&self, state: &State, events: &mut Vec<Event>) {
        events.extend(self.course(state));
        if state.disturbances < self.disturbances {
            events.extend(self.disturbing(state));
        }
    }

    fn next_state(&self, last: &State, event: Event) -> Option<State> {
        let mut state = last.clone();
        self.in_commit(&mut state, event)
            .or_else(|| self.at_worker(&mut state, event))
            .or_else(|| self.at_client(&mut state, event))
            .or_else(|| self.at_cluster(&mut state, event))?;
        for txn in &mut state.txns {
            if txn.client == Client::Calls && txn.until.is_some_and(|until| until <= state.now) {
                txn.client = Client::Gone;
            }
        }
        self.hurry(last, &mut state);
        (state != *last).then_some(())?;
        state.disturbances +=
            usize::from((self.allows)(&event) && !self.course(last).contains(&event));
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        properties::always()
            .into_iter()
            .chain(properties::sometimes())
            .chain(properties::sometimes_with_terms())
            .collect()
    }
}
