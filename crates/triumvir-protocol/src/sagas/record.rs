//! The records about sagas, and why one may have no effect.

use std::sync::Arc;

use super::{Deployed, Goto, Plan, Policy, SagaName, Schedule, Signal, Step, Task, Then};
use crate::{Digest, TxnId};

/// One change of the sagas.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum SagaRecord {
    /// Starts a saga, or finds the one with this name and input.
    Start {
        /// The saga.
        name: SagaName,
        /// Its input.
        input: Arc<str>,
        /// The saga exists only if this transaction commits.
        txn: Option<TxnId>,
    },
    /// Binds a new id to the saga's current step, if that is due.
    Claim {
        /// The saga.
        name: SagaName,
        /// The attempt.
        txn: TxnId,
        /// What the worker has.
        offer: Offer,
        /// How long a first attempt may take.
        timeout: u64,
        /// Since feature level 8.
        by: Option<Claimant>,
    },
    /// A worker asks to commit. Only the first such record counts.
    Result {
        /// The attempt. Without parts, it can also be a transaction that only starts sagas.
        txn: TxnId,
        /// Its content. `None` if it has no parts: this record then commits it.
        digest: Option<Digest>,
        /// The step's result.
        value: Arc<str>,
        /// What follows. It is empty below feature level 9.
        then: Then,
    },
    /// Aborts an attempt that has no record. It can have a traceback.
    Release(TxnId, Release, Option<Arc<str>>),
    /// Only says what time it is. Sagas whose time has come go on, and old ones are forgotten.
    Tick,
    /// Stores the result of a wait, even before the saga is there.
    Signal {
        /// The saga.
        name: SagaName,
        /// The wait's name.
        wait: Arc<str>,
        /// Its result.
        value: Arc<str>,
    },
    /// The saga is undone as soon as no attempt is out, unless it has passed its pivot by then.
    Cancel(SagaName),
    /// An operator lets a stuck or failing saga go on now.
    Retry(SagaName),
    /// An operator ends the current step without running it.
    Skip(SagaName, Skip),
    /// An operator ends the saga where it is, for this reason. Since feature level 8, as all that follow.
    Terminate(SagaName, Arc<str>),
    /// A worker has this plan for a kind of sagas.
    Declare {
        /// The kind.
        kind: Arc<str>,
        /// The plan.
        plan: Arc<Plan>,
        /// It goes on counting when its workers are gone.
        keep: bool,
    },
    /// This plan of this kind no longer counts.
    Withdraw(Arc<str>, Arc<Plan>),
    /// A record, and an entry for the audit log that is made only if the record is accepted.
    Audited {
        /// Who has asked.
        by: Arc<str>,
        /// For what.
        action: Arc<str>,
        /// The record.
        record: Box<SagaRecord>,
    },
    /// A signal that has an id. Since feature level 9, as all that follow.
    Send {
        /// The saga.
        name: SagaName,
        /// The signal.
        signal: Signal,
        /// If the saga does not exist, it is first started with this input, in the signal's transaction.
        start: Option<Arc<str>>,
    },
    /// The call that is this attempt is alive, and may have made progress.
    Heartbeat(TxnId, Option<Progress>),
    /// Sets or removes a schedule.
    Schedule(SagaName, Option<Schedule>),
    /// The next time of a schedule has come, or is not known.
    Fire {
        /// The schedule.
        name: SagaName,
        /// The record counts only if the schedule is still like this.
        seen: Schedule,
        /// The saga for that time.
        saga: Option<SagaName>,
        /// The time after it.
        next: u64,
    },
    /// An operator lets the saga go on in the plan that new sagas get. Since feature level 12, as all that follow.
    #[doc(hidden)]
    Move(SagaName),
    /// An operator leaves only the tombstones of an ended saga, its children and their histories.
    #[doc(hidden)]
    Erase(SagaName),
    /// Pauses or resumes a schedule.
    #[doc(hidden)]
    Pause(SagaName, bool),
    /// A Start, Send, Cancel or Terminate, with more about its request.
    #[doc(hidden)]
    Tagged(Tags, Box<SagaRecord>),
    /// The run that is this attempt has done steps with these results, and ends with the next one. Since feature level 15.
    #[doc(hidden)]
    Passed(TxnId, Vec<Arc<str>>),
}

impl SagaRecord {
    /// Whether the entries before it should leave the log soon.
    #[doc(hidden)]
    pub fn erases(&self) -> bool {
        match self {
            Self::Audited { record, .. } => record.erases(),
            other => matches!(other, Self::Erase(_)),
        }
    }
}

/// What a request says beside its record.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Tags {
    /// The same if the request is sent again. It then has no effect, not even on a successor.
    pub once: Option<u64>,
    /// The trace context of a saga that it starts.
    pub trace: Option<Arc<str>>,
}

/// What a heartbeat leaves for the next attempt.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Progress {
    /// The JSON text.
    pub value: Arc<str>,
    /// Its place among the heartbeats of its attempt, from 1. It is 0 if it is not known, and below feature level 11.
    pub number: u64,
}

/// Who gets an attempt, and on what terms.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Claimant {
    /// The worker's name, for operators. It can be empty.
    pub worker: Arc<str>,
    /// The leader takes the attempt back if the worker is silent for so long.
    pub lease: Option<u64>,
    /// What follows if the attempt fails.
    pub policy: Policy,
    /// Its plan. Since feature level 12.
    #[doc(hidden)]
    pub deployed: Option<Deployed>,
    /// The steps that it can run ahead through, each as the bit of its position. Since feature level 15.
    #[doc(hidden)]
    pub ahead: u32,
}

/// What a worker has for a saga.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Offer {
    /// For a saga without a plan: a plan, and the code of all its steps.
    Plan(Arc<Plan>),
    /// This code.
    Task(Task),
    /// For a step that the saga's plan has as elsewhere: what it is, and its code.
    Step(Step),
}

/// Why an attempt does not commit. Each text is for people.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Release {
    /// The business says no: the saga is undone.
    Refused(Arc<str>),
    /// The step is retried.
    Error(Arc<str>),
    /// Some of its work may have been committed outside the transaction: an operator must look.
    Stuck(Arc<str>),
    /// A retry cannot help. The saga is stuck, but a cancel gives the step up. Since feature level 8.
    Fatal(Arc<str>),
    /// Like `Fatal`, but the call or local step has done its work, so it must not count as refused. Since feature level 11.
    #[doc(hidden)]
    TookEffect(Arc<str>),
    /// Like an error, but the worker has not renewed its lease, and may still be at work. Since feature level 8.
    Lapsed(Arc<str>),
    /// It is no failure: the step wants another attempt after this time, perhaps with a progress. Since feature level 9.
    Later(u64, Option<Arc<str>>),
}

impl Release {
    /// Its text.
    pub fn why(&self) -> &str {
        match self {
            Self::Refused(why)
            | Self::Error(why)
            | Self::Stuck(why)
            | Self::Fatal(why)
            | Self::TookEffect(why)
            | Self::Lapsed(why) => why,
            Self::Later(..) => "the step has asked for a later attempt",
        }
    }
}

/// An operator's word on a step.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Skip {
    /// The step's name.
    pub step: Arc<str>,
    /// Whether its compensation is meant.
    pub undo: bool,
    /// The step counts as done, with this result. `None`: it counts as refused.
    pub result: Option<Arc<str>>,
    /// For people.
    pub because: Arc<str>,
    /// The operator knows that no worker is still at an attempt that was taken back.
    pub force: bool,
    /// How many visits of the step came before the one that is meant.
    pub repeats: u32,
    /// What follows a step that counts as done.
    pub goto: Option<Goto>,
}

/// Why a record was refused.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, thiserror::Error)]
pub enum Refusal {
    /// No saga has this name.
    #[error("no saga has this name")]
    Unknown,
    /// A transaction of the saga must end first. The same record may have an effect then.
    #[error("a transaction of the saga has not ended yet")]
    Undecided,
    /// The name is in use.
    #[error("it was started with another input")]
    OtherInput,
    /// The transaction has a record.
    #[error("the transaction has ended, or its commit has begun")]
    TransactionOver,
    /// The id is no attempt.
    #[error("no saga has an attempt with this id")]
    NotBound,
    /// The saga is somewhere else.
    #[error("the saga is not at this step. For a compensation, add `undo`, and in a loop `visit`")]
    OtherStep,
    /// The plan has no such wait.
    #[error("the saga has no wait with this name")]
    NoSuchWait,
    /// The wait has run out, or will not be reached.
    #[error("the saga no longer waits for this signal")]
    WaitOver,
    /// The saga cannot turn back.
    #[error(
        "the saga has passed its pivot, or is being undone already. Only its parent undoes a child that has finished"
    )]
    NoWayBack,
    /// The saga has ended.
    #[error("the saga has ended")]
    Ended,
    /// See [`DATA_MAX`](super::DATA_MAX).
    #[error("input, results and signals would have more than 16 KiB together")]
    TooLarge,
    /// A call is repeated, so it must not be taken for a transaction.
    #[error("a call has no parts, and neither has a local step")]
    CallWithParts,
    /// A call or a local step could take effect after the skip.
    #[error(
        "a worker has lost an attempt at this step, and may still finish it, or has run ahead from it. Cancel the saga instead. Or end the workers that `triumvir saga show` names, look at your data again, and skip with `--force`"
    )]
    StrayAttempt,
    /// An attempt of the lost cluster may still commit.
    #[error("a step from before the restore may still commit: run `triumvir backup close` first")]
    RestoreOpen,
    /// A step has chosen a name that the plan lacks.
    #[error("the saga's plan has no step with the name that was chosen")]
    NoSuchStep,
    /// A skip as refused would leave the step without its compensation.
    #[error(
        "the step has taken effect: cancel the saga, which also compensates this step. If it is too late for that, skip the step as done"
    )]
    TookEffect,
    /// A child must be a new saga.
    #[error("a saga with the name of a child exists already")]
    ChildExists,
    /// See [`CHILDREN_MAX`](super::CHILDREN_MAX).
    #[error("a saga has 1,000 children at most, and they are at most 8 levels deep")]
    TooManyChildren,
    /// See [`QUEUED_MAX`](super::QUEUED_MAX).
    #[error("its queue is full: it holds 256 signals with 64 KiB at most")]
    QueueFull,
    /// The signal is for the successor.
    #[error("it is about to end, and the signal can only then start a new one")]
    Ending,
    /// Anything else holds locks while it runs.
    #[error("only a call has heartbeats")]
    NoCall,
    /// See [`SCHEDULES_MAX`](super::SCHEDULES_MAX).
    #[error("a cluster has 1,000 schedules at most")]
    TooManySchedules,
    /// The answer of a call decides how the saga ends.
    #[doc(hidden)]
    #[error(
        "the cancel comes too late: a call has begun that is the pivot. If it keeps failing, an operator can skip it, or terminate the saga"
    )]
    CancelTooLate,
    /// What a step has chosen may be wrong for this saga.
    #[doc(hidden)]
    #[error(
        "a worker of another release has chosen what follows, and that may count on steps which this saga has not run"
    )]
    OtherRelease,
    /// The saga cannot be moved.
    #[doc(hidden)]
    #[error(
        "a saga can be moved only on its way forward, while new sagas get one plan, and if that has its current step and has put no step on the other side of it"
    )]
    NoPlace,
    /// An open saga needs its data.
    #[doc(hidden)]
    #[error("the saga, one of its children or its history has not ended")]
    StillOpen,
    /// No schedule has this name.
    #[doc(hidden)]
    #[error("no schedule has this name")]
    UnknownSchedule,
    /// The worker has broken the rules of a run, so the log cannot tell which steps are done.
    #[doc(hidden)]
    #[error(
        "the worker has passed more steps than its attempt has, or has reported two numbers of them"
    )]
    BeyondRun,
}
