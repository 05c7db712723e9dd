//! The bounds of a run, and what can happen in it.

use std::sync::Arc;

use triumvir_protocol::sagas::{Claimant, Plan};
use triumvir_protocol::{Mode, Rules};

/// The time for a first attempt.
pub(super) const TIMEOUT: u64 = 1000;
/// The lease of a first attempt.
pub(super) const LEASE: u64 = 100;
/// Time limits and waits last so long, and so does the provider's memory of a key.
pub(super) const DAY: u64 = 24 * 3600 * 1000;

#[derive(Clone)]
pub(super) struct Run {
    pub(super) rules: Rules,
    /// What a saga should do.
    pub(super) plan: Arc<Plan>,
    /// The plan of the worker that claims first, if it knows less.
    pub(super) offered: Option<Arc<Plan>>,
    /// The plan of workers from before a deployment.
    pub(super) outdated: Option<Arc<Plan>>,
    /// The plans that are declared at first, if those are others.
    pub(super) declared: Vec<Arc<Plan>>,
    /// The terms of attempts. Without them, the records are those of feature level 7.
    pub(super) by: Option<Claimant>,
    /// Breaks a rule of the workers: they report the refusal of a local step without a marker.
    pub(super) refusal_unmarked: bool,
    pub(super) mode: Mode,
    /// How many of the two stores are participants. The others are outside resources.
    pub(super) participants: usize,
    /// A commit request runs to its end in one event.
    pub(super) is_atomic: bool,
    /// The saga exists from the beginning.
    pub(super) is_started: bool,
    pub(super) slow: Option<Slow>,
    /// Which disturbances can happen, and how many in one execution.
    pub(super) allows: fn(&Event) -> bool,
    pub(super) disturbances: usize,
}

/// What always takes too long.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Slow {
    /// A worker needs twice the time of a first attempt.
    Worker,
    /// A vote outlasts its attempt.
    Vote,
    /// A step blocks the renewals for twice the first lease.
    Renewal,
}

/// `txn` counts the transactions from 0, in the order in which they began.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Event {
    // The normal course.
    Claims,
    Calls { txn: usize },
    Commits { txn: usize },
    Applied,
    StoreAnswers { txn: usize, store: usize },
    StoreInquires { txn: usize, store: usize },
    OutsideFinishes { txn: usize, store: usize },
    OutsideConfirms { txn: usize, store: usize },
    LostBranchEnds { txn: usize, store: usize },
    Tick,
    Close,
    OperatorResumes,
    // These are disturbances, unless nothing else can happen.
    AttemptTimesOut,
    LeaseLapses,
    DayPasses,
    HorizonPasses,
    // Disturbances.
    Refuses { txn: usize },
    Fails { txn: usize },
    FailsForGood { txn: usize },
    Autocommits { txn: usize },
    CommitsWithoutResult { txn: usize },
    StoreRefuses { txn: usize },
    StoresFence { txn: usize },
    HeuristicRollback { txn: usize },
    VoteTimesOut { txn: usize },
    LeaderChanges,
    Backup,
    Restore,
    ClaimsWithOtherCode,
    ClaimsWithOtherPlan,
    ClaimsWithOutdatedPlan,
    Start { input: &'static str },
    StartInTransaction { input: &'static str },
    Signal { value: &'static str },
    MisspeltSignal,
    Cancel,
    Terminate,
    OperatorDoesTheStep,
    OperatorRetries,
    SkipIsRetried,
}
