//! What a worker does with a run, as docs/internals/local-steps.md says, and what its database then holds.

use std::sync::Arc;

use triumvir_protocol::TxnId;
use triumvir_protocol::sagas::*;

use super::{STEPS, State, Trouble, name};

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Marker {
    Done(Arc<str>, Option<Goto>),
    Refusal,
}

/// When the workers go on to the next step, against the rules.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Slip {
    /// The commit has had no answer.
    Unsure,
    AfterChoice,
    AfterReport,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Deed {
    /// It commits the step, or its refusal if it is to close the step. Or it finds a marker.
    Settles,
    ChoosesLast,
    Refuses,
    /// It does not learn what has become of its commit.
    Fails {
        has_committed: bool,
    },
    GoesOn,
    /// It says how far it has come, while its step goes on.
    ReportsEarly,
    Reports,
}

impl Deed {
    pub(super) fn trouble(self) -> Option<Trouble> {
        match self {
            Self::ChoosesLast => Some(Trouble::Choice),
            Self::Refuses => Some(Trouble::Refusal),
            Self::Fails { .. } => Some(Trouble::Failure),
            _ => None,
        }
    }
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum End {
    /// It has written the marker, or has found it.
    Marked(Marker),
    Unknown,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Worker {
    txn: TxnId,
    steps: Vec<Ahead>,
    passed: Vec<Arc<str>>,
    /// The step before the one that it is at, with the result that it knows.
    before: Option<(Arc<str>, Arc<str>)>,
    closes: bool,
    has_reported: bool,
    end: Option<End>,
}

impl Worker {
    fn step(&self) -> &Ahead {
        &self.steps[self.passed.len()]
    }

    pub(super) fn is_out(&self, state: &State) -> bool {
        state
            .saga()
            .binding()
            .is_some_and(|bound| bound.txn == self.txn)
    }

    /// Any of these can be a long time apart.
    pub(super) fn deeds(&self, state: &State, slip: Option<Slip>) -> Vec<Deed> {
        let is_free =
            self.end.is_none() && !self.closes && !state.markers.contains_key(&self.step().key);
        let is_straight = match &self.end {
            Some(End::Marked(Marker::Done(_, goto))) => {
                goto.is_none() || slip == Some(Slip::AfterChoice)
            }
            Some(End::Unknown) => slip == Some(Slip::Unsure),
            _ => false,
        };
        let has_more = self.passed.len() + 1 < self.steps.len();
        let may_go_on = !self.has_reported || slip == Some(Slip::AfterReport);
        let is_heard = self.is_out(state);
        let deeds = [
            (self.end.is_none(), Deed::Settles),
            (is_free && *self.step().step != *STEPS[3], Deed::ChoosesLast),
            (is_free, Deed::Refuses),
            (
                is_free,
                Deed::Fails {
                    has_committed: false,
                },
            ),
            (
                is_free,
                Deed::Fails {
                    has_committed: true,
                },
            ),
            (is_straight && has_more && may_go_on, Deed::GoesOn),
            (
                is_heard && self.steps.len() > 1 && self.end.is_none() && !self.has_reported,
                Deed::ReportsEarly,
            ),
            (is_heard && self.end.is_some(), Deed::Reports),
        ];
        deeds
            .into_iter()
            .filter_map(|(is, deed)| is.then_some(deed))
            .collect()
    }
}

impl State {
    pub(super) fn claim(&mut self, first_plan: Arc<Plan>) -> Option<()> {
        let plan = self.saga().plan.clone().unwrap_or(first_plan);
        let by = Some(Claimant {
            deployed: Some(Deployed::Same(list_of(&plan.steps))),
            ahead: u32::MAX,
            ..Claimant::default()
        });
        let offer = self.saga().need()?.map_or(Offer::Plan(plan), Offer::Task);
        self.claims += 1;
        let txn = TxnId::from_u128(self.claims.into());
        self.record(SagaRecord::Claim {
            name: name(),
            txn,
            offer,
            timeout: 1,
            by,
        })?;
        let saga = self.saga().clone();
        let step = saga
            .current()
            .filter(|_| saga.attempt.is_some())?
            .name
            .clone();
        if saga.path.back {
            return self.compensate(txn, &step);
        }
        let first = Ahead {
            step,
            key: saga.key(&name()),
            refusal_undoes: !saga.is_past_pivot(),
        };
        let worker = Worker {
            txn,
            steps: [vec![first], saga.ahead(&name())].concat(),
            passed: Vec::new(),
            before: self.recorded().pop(),
            closes: saga.step.given_up.is_some(),
            has_reported: false,
            end: None,
        };
        self.workers.insert(self.claims, worker);
        Some(())
    }

    fn compensate(&mut self, txn: TxnId, step: &str) -> Option<()> {
        let is_pivot = |name: &str| {
            self.saga()
                .steps()
                .iter()
                .any(|one| one.pivot && *one.name == *name)
        };
        self.has_undone_pivot |= self.effects.iter().any(|(step, _)| is_pivot(step));
        self.effects.retain(|(own, _)| **own != *step);
        let (value, then) = (NO_VALUE.into(), Then::default());
        self.record(SagaRecord::Result {
            txn,
            digest: None,
            value,
            then,
        })
    }

    /// The result of a step is the number of the attempt that commits it.
    fn commit(&mut self, worker: &Worker, goto: Option<Goto>) -> Marker {
        let (step, value) = (worker.step(), result_of(worker));
        let is_passed_over =
            |marker: &Marker| matches!(marker, Marker::Done(_, Some(_))) && *step.step != *STEPS[3];
        self.is_out_of_order |= self.effects.last() != worker.before.as_ref()
            || self.markers.values().any(is_passed_over);
        self.effects.push((step.step.clone(), value.clone()));
        let marker = Marker::Done(value, goto);
        self.markers.insert(step.key, marker.clone());
        marker
    }

    fn refuse(&mut self, worker: &Worker) -> Marker {
        if worker.step().refusal_undoes {
            self.markers.insert(worker.step().key, Marker::Refusal);
        }
        Marker::Refusal
    }

    pub(super) fn act(&mut self, number: u8, deed: Deed, slip: Option<Slip>) -> Option<()> {
        let mut worker = self.workers.remove(&number)?;
        let found = self.markers.get(&worker.step().key).cloned();
        match (deed, found) {
            (Deed::Settles, Some(marker)) => {
                self.has_walked |=
                    worker.closes && marker != Marker::Refusal && self.saga().step.failures == 0;
                worker.end = Some(End::Marked(marker));
            }
            (Deed::Settles, None) if !worker.closes => {
                worker.end = Some(End::Marked(self.commit(&worker, None)))
            }
            (Deed::Settles | Deed::Refuses, _) => {
                worker.end = Some(End::Marked(self.refuse(&worker)))
            }
            (Deed::ChoosesLast, _) => {
                worker.end = Some(End::Marked(
                    self.commit(&worker, Some(Goto::Step(STEPS[3].into()))),
                ));
            }
            (Deed::Fails { has_committed }, _) => {
                has_committed.then(|| self.commit(&worker, None));
                worker.end = Some(End::Unknown);
            }
            (Deed::GoesOn, _) => {
                let result = match worker.end.take() {
                    Some(End::Marked(Marker::Done(value, _))) => value,
                    _ => result_of(&worker),
                };
                worker.before = Some((worker.step().step.clone(), result.clone()));
                worker.passed.push(result);
            }
            (Deed::ReportsEarly, _) => {
                worker.has_reported = true;
                self.record(SagaRecord::Passed(worker.txn, worker.passed.clone()));
            }
            (Deed::Reports, _) => return self.report(worker, slip),
        }
        self.workers.insert(number, worker);
        Some(())
    }

    fn report(&mut self, worker: Worker, slip: Option<Slip>) -> Option<()> {
        let txn = worker.txn;
        self.record(SagaRecord::Passed(txn, worker.passed));
        let heard = self.record(match worker.end? {
            End::Marked(Marker::Done(value, goto)) => {
                let then = Then {
                    goto,
                    ..Then::default()
                };
                SagaRecord::Result {
                    txn,
                    digest: None,
                    value,
                    then,
                }
            }
            End::Marked(Marker::Refusal) => {
                SagaRecord::Release(txn, Release::Refused("".into()), None)
            }
            End::Unknown => SagaRecord::Release(txn, Release::Error("".into()), None),
        });
        // The log refuses no report of a worker that keeps the rules.
        self.is_out_of_order |= heard.is_none() && slip.is_none();
        Some(())
    }
}

fn result_of(worker: &Worker) -> Arc<str> {
    worker.txn.as_u128().to_string().into()
}
