//! The state of the model, and the driver of the shipped state machines.

use std::collections::VecDeque;

use triumvir_protocol::sagas::{Release, Saga, SagaName, SagaRecord, Task};
use triumvir_protocol::*;

use super::world::World;

const LIMITS: Limits = Limits {
    inflight_max: 9,
    open_max: 9,
};

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct State {
    pub(super) log: Decisions,
    pub(super) leader: Coordinator,
    /// The records of commit requests. All others are applied at once, so they can land between any two of these.
    pub(super) proposed: VecDeque<Record>,
    pub(super) backup: Option<Box<Decisions>>,
    pub(super) now: u64,
    pub(super) txns: Vec<Txn>,
    pub(super) world: World,
    pub(super) disturbances: usize,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Txn {
    pub(super) work: Work,
    pub(super) client: Client,
    /// It only closes a local step.
    pub(super) closes: bool,
    /// From this time on, its worker does not make its call any more.
    pub(super) until: Option<u64>,
    pub(super) branches: [Branch; 2],
    /// The last request to each store, until it answers.
    pub(super) sent: [Option<Heard>; 2],
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Work {
    /// It starts the saga with this input.
    Start(&'static str),
    /// An attempt, with its idempotency key.
    Attempt(Task, u128),
}

/// What the worker or the starter does next.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Client {
    Calls,
    Commits,
    Gone,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Branch {
    None,
    Prepared,
    PreCommitted,
    Ended(Decision),
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Heard {
    CanCommit,
    PreCommit,
    Outcome(Decision),
}

pub(super) fn name() -> SagaName {
    SagaName("order/1".into())
}

pub(super) fn id(txn: usize) -> TxnId {
    TxnId::from_u128(txn as u128 + 2)
}

pub(super) fn participant(store: usize) -> ParticipantId {
    ParticipantId(store as u32 + 1)
}

impl Branch {
    pub(super) fn is_in_doubt(self) -> bool {
        matches!(self, Self::Prepared | Self::PreCommitted)
    }
}

impl Txn {
    pub(super) fn task(&self) -> Option<&Task> {
        match &self.work {
            Work::Start(_) => None,
            Work::Attempt(task, _) => Some(task),
        }
    }
}

impl State {
    pub(super) fn new(rules: Rules) -> Self {
        let (log, mut out) = (Decisions::new(rules), CoordinatorOutputs::default());
        Self {
            leader: Coordinator::new(rules, LIMITS, &log, &mut out),
            log,
            proposed: VecDeque::new(),
            backup: None,
            now: 0,
            txns: Vec::new(),
            world: World::default(),
            disturbances: 0,
        }
    }

    pub(super) fn saga(&self) -> Option<&Saga> {
        self.log.sagas().all().values().next().map(AsRef::as_ref)
    }

    pub(super) fn next_id(&self) -> TxnId {
        id(self.txns.len())
    }

    pub(super) fn begin(&mut self, work: Work, client: Client) {
        let (branches, sent) = ([Branch::None; 2], [None; 2]);
        self.txns.push(Txn {
            work,
            client,
            closes: false,
            until: None,
            branches,
            sent,
        });
    }

    /// How many attempts at `task` were handed out.
    pub(super) fn attempts(&self, task: &Task) -> usize {
        self.txns
            .iter()
            .filter(|txn| txn.task() == Some(task))
            .count()
    }

    pub(super) fn apply(&mut self, record: Record) -> Effect {
        let effect = self.log.apply(1, record);
        match effect {
            Effect::Transaction(txn) | Effect::Outside(Some(txn)) | Effect::Saga(Ok(Some(txn))) => {
                self.lead(|leader, log, out| leader.on_applied(log, txn, out));
            }
            Effect::Horizon(_) => self.lead(Coordinator::on_horizon),
            _ => {}
        }
        effect
    }

    /// Returns whether the record was accepted.
    pub(super) fn record(&mut self, record: SagaRecord) -> bool {
        matches!(
            self.apply(Record::Saga(self.now, record)),
            Effect::Saga(Ok(_))
        )
    }

    pub(super) fn lead(
        &mut self,
        act: impl FnOnce(&mut Coordinator, &Decisions, &mut CoordinatorOutputs),
    ) {
        let mut out = CoordinatorOutputs::default();
        act(&mut self.leader, &self.log, &mut out);
        self.proposed.extend(out.propose);
        for (to, txn, _, request) in out.send {
            let txn = &mut self.txns[(txn.as_u128() - id(0).as_u128()) as usize];
            txn.sent[to.0 as usize - 1] = Some(match request {
                Request::CanCommit { .. } => Heard::CanCommit,
                Request::Accept {
                    value: Decision::Commit,
                    ..
                } => Heard::PreCommit,
                Request::DoCommit => Heard::Outcome(Decision::Commit),
                Request::Abort | Request::Over => Heard::Outcome(Decision::Abort),
                _ => unreachable!("no store refuses a ballot"),
            });
        }
        for (txn, milestone) in out.milestones {
            if let Milestone::Decided(_, Some(AbortCause::No(..))) = milestone {
                let release = SagaRecord::Release(txn, Release::Refused("no".into()), None);
                self.proposed.push_back(Record::Saga(self.now, release));
            }
        }
    }

    pub(super) fn elect(&mut self, rules: Rules) {
        self.proposed.clear();
        self.lead(|leader, log, out| *leader = Coordinator::new(rules, LIMITS, log, out));
    }

    /// The leader hears nothing of the current attempt's worker, which may only be paused.
    pub(super) fn lapse(&mut self) -> Option<()> {
        let saga = self.saga().filter(|saga| saga.lease().is_some())?;
        let txn = saga.binding()?.txn;
        self.leader.may_take_back(&self.log, txn).then_some(())?;
        self.record(SagaRecord::Release(
            txn,
            Release::Lapsed("failed".into()),
            None,
        ));
        Some(())
    }

    /// The time of the current attempt passes.
    pub(super) fn time_out(&mut self) -> Option<()> {
        self.now = self.now.max(self.saga()?.attempt.as_ref()?.until);
        for txn in self.leader.overdue_attempts(&self.log, self.now) {
            self.record(SagaRecord::Release(
                txn,
                Release::Error("failed".into()),
                None,
            ));
        }
        Some(())
    }
}
