//! The state of the whole modelled system.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use triumvir_protocol::invariants::History;
use triumvir_protocol::{Branch, Decision, Decisions, Record};

use crate::leader::Leader;
use crate::memo::Memo;
use crate::network::{Network, TXN};
use crate::participant::ParticipantProcess;
use crate::shared::Shared;

/// The outcome that the parties reach in a schedule that checks *Non-blocking*, or the reason why
/// they reach no outcome.
pub(crate) type ScheduleResult = Result<Decision, Arc<str>>;

/// The state of the whole system, with the history that the invariants need.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct State {
    /// The replicated state with every record of the log applied.
    pub(crate) log_state: Shared<Decisions>,
    /// The leaders in the order of their activation. Several leaders can act at the same time.
    pub(crate) leaders: Vec<Leader>,
    /// Proposed records, sorted by their hashes. Each record can enter the log at any time or
    /// never.
    pub(crate) proposed: Vec<Shared<Record>>,
    /// Whether the cluster was lost and restored.
    pub(crate) restored: bool,
    pub(crate) participants: Vec<Shared<ParticipantProcess>>,
    pub(crate) network: Network,
    pub(crate) history: Shared<History>,
    /// The property that this state violates, and the reason.
    pub(crate) broken: Option<Arc<(&'static str, String)>>,
}

impl State {
    /// The name of the property that this state violates, and the reason.
    pub fn broken(&self) -> Option<(&'static str, &str)> {
        self.broken.as_ref().map(|broken| (broken.0, &*broken.1))
    }

    /// Whether `record` would change the replicated state, or cause a panic, if it were applied
    /// now.
    pub(crate) fn changes(&self, record: &Shared<Record>, memo: &Memo) -> bool {
        let applied = catch_unwind(AssertUnwindSafe(|| {
            memo.applied(&self.log_state, 0, record)
        }));
        !applied.is_ok_and(|applied| applied == self.log_state)
    }

    pub(crate) fn branch(&self, participant: usize) -> Option<&Branch> {
        self.participants[participant].branches.get(&TXN)
    }
}
