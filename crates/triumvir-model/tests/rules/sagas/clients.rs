//! What workers, the application and the operator do.

use std::sync::Arc;

use triumvir_protocol::sagas::{
    NO_VALUE, Offer, Plan, Release, SagaRecord, Skip, Step, StepKind, Task, Then,
};

use super::run::Event::{self, *};
use super::run::{LEASE, Run, Slow, TIMEOUT};
use super::state::{Client, State, Work, id, name};
use super::world::pivot;

/// The name of the wait.
pub(super) const WAIT: &str = "approved";

impl State {
    fn release(&mut self, txn: usize, how: fn(Arc<str>) -> Release) {
        let how = how("failed".into());
        self.txns[txn].client = Client::Gone;
        self.world.may_undo |= matches!(how, Release::Refused(_));
        self.record(SagaRecord::Release(id(txn), how, None));
    }

    fn call(&mut self, txn: usize, accepts: bool) {
        match &self.txns[txn].work {
            Work::Attempt(task, key) if self.world.call(*key, task, accepts) => {
                self.txns[txn].client = Client::Commits;
            }
            _ => self.release(txn, Release::Refused),
        }
    }

    fn signal(&mut self, wait: &str, value: &str) -> Option<()> {
        let (name, wait, value) = (name(), wait.into(), value.into());
        self.record(SagaRecord::Signal { name, wait, value })
            .then_some(())
    }

    pub(super) fn declare(&mut self, plan: &Arc<Plan>) {
        let (kind, plan, keep) = (name().kind().into(), plan.clone(), false);
        self.record(SagaRecord::Declare { kind, plan, keep });
    }

    fn current(&self) -> Option<Task> {
        let saga = self.saga()?;
        Some(saga.current()?.task(saga.path.back))
    }

    fn skip(&mut self, Task { step, undo, .. }: Task, is_done: bool, force: bool) -> bool {
        let (result, because) = (is_done.then(|| NO_VALUE.into()), "seen".into());
        let skip = Skip {
            step,
            undo,
            result,
            because,
            force,
            repeats: 0,
            goto: None,
        };
        self.world.skip = Some(skip.clone());
        self.record(SagaRecord::Skip(name(), skip))
    }

    /// The operator repairs a damaged store, skips what the stores show, and retries the rest.
    fn resume(&mut self) -> bool {
        if std::mem::take(&mut self.world.is_damaged) {
            self.world.lists[1] = self.world.lists[0].clone();
        }
        match self.current() {
            Some(task) if self.world.shows(&task) > 0 => self.skip(task, true, true),
            Some(task) if !task.undo && self.world.has_compensated() => {
                self.skip(task, false, false)
            }
            _ => self.record(SagaRecord::Retry(name())),
        }
    }

    pub(super) fn start(&mut self, input: &'static str, in_transaction: bool) -> Option<()> {
        let txn = in_transaction.then(|| self.next_id());
        let start = SagaRecord::Start {
            name: name(),
            input: input.into(),
            txn,
        };
        self.record(start).then_some(())?;
        if in_transaction && self.saga()?.starting.map(|start| start.txn) == txn {
            self.begin(Work::Start(input), Client::Commits);
        } else {
            self.world.inputs.insert(input);
        }
        Some(())
    }
}

impl Run {
    fn claim(&self, state: &mut State, offer: &Offer) -> Option<()> {
        let txn = state.next_id();
        if let (Offer::Plan(plan), Some(_)) = (offer, &self.by) {
            state.declare(plan);
        }
        state.record(SagaRecord::Claim {
            name: name(),
            txn,
            offer: offer.clone(),
            timeout: TIMEOUT,
            by: self.by.clone(),
        });
        if let Some(saga) = state.log.sagas().attempted(txn) {
            let (task, key) = (state.current()?, saga.key(&name()));
            let (until, closes) = (saga.attempt.as_ref()?.until, saga.step.given_up.is_some());
            let (time, is_short) = (until - state.now, saga.lease() < Some(2 * LEASE));
            let until = (self.by.is_some() && task.kind == StepKind::Call).then_some(until);
            let client = match task.kind {
                _ if self.slow == Some(Slow::Worker) && time < 2 * TIMEOUT => Client::Gone,
                _ if self.slow == Some(Slow::Renewal) && is_short => Client::Gone,
                StepKind::Call | StepKind::Local => Client::Calls,
                _ => Client::Commits,
            };
            state.world.lacks_code |= matches!(offer, Offer::Task(own) if *own != task);
            state.begin(Work::Attempt(task, key), client);
            let begun = state.txns.last_mut()?;
            (begun.closes, begun.until) = (closes, until);
        }
        Some(())
    }

    fn commit(&self, state: &mut State, txn: usize) {
        state.txns[txn].client = Client::Gone;
        match state.txns[txn].task().map(|task| task.kind) {
            Some(StepKind::Call | StepKind::Local) => {
                let (txn, digest, value) = (id(txn), None, NO_VALUE.into());
                state.record(SagaRecord::Result {
                    txn,
                    digest,
                    value,
                    then: Then::default(),
                });
                return;
            }
            Some(_) => state.propose_result(txn),
            None => {}
        }
        self.request(state, txn);
        if self.slow == Some(Slow::Vote) {
            state.time_out();
        }
    }

    /// A cancel was accepted, or the time limit has passed.
    pub(super) fn expect_undo(&self, state: &mut State) {
        state.world.may_undo = true;
        state.world.must_undo |= state.attempts(&pivot(&self.plan)) == 0;
    }

    pub(super) fn at_worker(&self, state: &mut State, event: Event) -> Option<()> {
        match event {
            Claims => {
                let offer = match state.saga()?.need()? {
                    None => Offer::Plan(self.offered.as_ref().unwrap_or(&self.plan).clone()),
                    Some(task) if task.kind == StepKind::Elsewhere => {
                        Offer::Step(self.plan.step(&task.step)?.clone())
                    }
                    Some(task) => Offer::Task(task),
                };
                self.claim(state, &offer)?;
            }
            ClaimsWithOutdatedPlan => self.claim(state, &Offer::Plan(self.outdated.clone()?))?,
            ClaimsWithOtherCode => {
                self.claim(
                    state,
                    &Offer::Task(Step::new("wrap", StepKind::Step).task(false)),
                )?;
            }
            ClaimsWithOtherPlan => {
                let mut plan = state.saga()?.plan.clone()?;
                Arc::make_mut(&mut plan).steps.rotate_left(1);
                self.claim(state, &Offer::Plan(plan))?;
            }
            Calls { txn } => state.call(txn, !state.txns[txn].closes),
            Commits { txn } => self.commit(state, txn),
            CommitsWithoutResult { txn } => self.request(state, txn),
            Refuses { txn } => match state.txns[txn].task()? {
                task if task.kind == StepKind::Step || self.refusal_unmarked => {
                    state.release(txn, Release::Refused)
                }
                task if !task.undo && state.txns[txn].client == Client::Calls => {
                    state.call(txn, false)
                }
                _ => return None,
            },
            Fails { txn } => state.release(txn, Release::Error),
            FailsForGood { txn } => state.release(txn, Release::Fatal),
            Autocommits { txn } if state.log.sagas().is_bound(id(txn)) => {
                state.world.append(state.txns[txn].task()?);
                state.release(txn, Release::Stuck);
            }
            _ => return None,
        }
        Some(())
    }

    pub(super) fn at_client(&self, state: &mut State, event: Event) -> Option<()> {
        match event {
            Start { input } => state.start(input, false)?,
            StartInTransaction { input } => state.start(input, true)?,
            Signal { value } => {
                state.signal(WAIT, value)?;
                state.world.signal.get_or_insert(value);
            }
            MisspeltSignal => {
                state.signal("aproved", "1")?;
                state.world.is_misspelt = true;
            }
            Terminate => {
                state
                    .record(SagaRecord::Terminate(name(), "seen".into()))
                    .then_some(())?;
                state
                    .world
                    .terminated_at
                    .get_or_insert(state.world.lists[0].len());
            }
            Cancel => {
                state.record(SagaRecord::Cancel(name())).then_some(())?;
                self.expect_undo(state);
            }
            OperatorResumes => state.resume().then_some(())?,
            OperatorDoesTheStep if state.saga()?.stuck.is_some() => {
                let task = state
                    .current()
                    .filter(|task| state.world.shows(task) == 0)?;
                state.world.append(&task);
                state.skip(task, true, false).then_some(())?;
            }
            OperatorRetries if state.saga()?.stuck.is_none() => {
                _ = state.record(SagaRecord::Retry(name()))
            }
            SkipIsRetried => _ = state.record(SagaRecord::Skip(name(), state.world.skip.clone()?)),
            _ => return None,
        }
        Some(())
    }
}
