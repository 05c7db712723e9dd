//! The participant's memory budget: the payloads and results of its branches.
//!
//! Undecided branches come first. When they use up the budget, new ones are refused with a NO vote, and so are
//! results that do not fit, because after YES nothing can be refused. What they leave is used for the results
//! of branches that have ended. Those are only needed if a client repeats its request, so the oldest are
//! dropped when there is no room.

use std::collections::{BTreeMap, HashMap};

use triumvir_protocol::{Branch, Force, TxnId};
use triumvir_wire::RandomState;

use crate::resource::Refusal;

/// The results of ended branches are counted and dropped only above this size. Smaller results need less memory
/// than the branch itself, and `outcomes_max` limits the number of branches.
const COUNTED_MIN: usize = 256;

/// The bytes that branches use.
#[derive(Debug)]
pub(super) struct Memory {
    max: usize,
    /// The payload and the results of each branch that holds locks or is being prepared.
    undecided: HashMap<TxnId, usize, RandomState>,
    undecided_bytes: usize,
    /// The results of branches that have ended, oldest first.
    ended: BTreeMap<TxnId, usize>,
    ended_bytes: usize,
}

impl Memory {
    /// The memory that `branches` use after a restart. Their payloads are unknown then.
    pub(super) fn restore(max: usize, branches: &BTreeMap<TxnId, Branch>) -> Self {
        let mut memory = Self {
            max,
            undecided: HashMap::default(),
            undecided_bytes: 0,
            ended: BTreeMap::new(),
            ended_bytes: 0,
        };
        for (txn, branch) in branches {
            if branch.is_live() {
                memory.add(*txn, branch.results.len());
            } else {
                memory.end(*txn, branch.results.len());
            }
        }
        memory
    }

    /// The transactions that hold locks or are being prepared.
    pub(super) fn undecided(&self) -> impl Iterator<Item = TxnId> {
        self.undecided.keys().copied()
    }

    /// Counts the payload of a new branch.
    pub(super) fn take_up(&mut self, txn: TxnId, payload: usize) -> Result<(), Refusal> {
        self.check(payload)?;
        self.add(txn, payload);
        Ok(())
    }

    /// Counts the results of a branch that has been prepared.
    pub(super) fn add_results(&mut self, txn: TxnId, results: usize) -> Result<(), Refusal> {
        self.take_up(txn, results)
    }

    fn check(&self, bytes: usize) -> Result<(), Refusal> {
        if self.undecided_bytes + bytes <= self.max {
            return Ok(());
        }
        let detail = format!(
            "undecided transactions use {} bytes here, {bytes} more do not fit into `memory_budget_bytes`",
            self.undecided_bytes
        );
        Err(Refusal::new("memory-budget", detail).retryable())
    }

    fn add(&mut self, txn: TxnId, bytes: usize) {
        *self.undecided.entry(txn).or_default() += bytes;
        self.undecided_bytes += bytes;
    }

    /// Stops counting a branch that has ended, or for which this participant has not voted YES or READ.
    pub(super) fn release(&mut self, txn: TxnId) {
        self.undecided_bytes -= self.undecided.remove(&txn).unwrap_or_default();
        self.ended_bytes -= self.ended.remove(&txn).unwrap_or_default();
    }

    fn end(&mut self, txn: TxnId, results: usize) {
        self.release(txn);
        if results > COUNTED_MIN {
            self.ended.insert(txn, results);
            self.ended_bytes += results;
        }
    }

    /// Updates the sums for a change that goes into the journal.
    pub(super) fn recorded(&mut self, force: &Force) {
        match force {
            Force::Branch(_, branch) if branch.is_live() => {}
            Force::Branch(txn, branch) => self.end(*txn, branch.results.len()),
            Force::Forget(txn) => self.release(*txn),
            Force::Horizon(_) => {}
        }
    }

    /// Calls `drop_results` for the oldest branches that have ended, until the rest fits into the budget.
    pub(super) fn make_room(&mut self, mut drop_results: impl FnMut(TxnId)) {
        while self.undecided_bytes + self.ended_bytes > self.max
            && let Some((txn, results)) = self.ended.pop_first()
        {
            self.ended_bytes -= results;
            drop_results(txn);
        }
    }

    /// Sets the gauges.
    pub(super) fn publish(&self) {
        metrics::gauge!("triumvir_participant_undecided_bytes").set(self.undecided_bytes as f64);
        metrics::gauge!("triumvir_participant_results_kept_bytes").set(self.ended_bytes as f64);
    }
}

#[cfg(test)]
mod tests {
    use triumvir_protocol::{BranchState, Digest, NoReason};

    use super::*;

    fn txn(number: u64) -> TxnId {
        TxnId::at_millis(number)
    }

    fn state(number: u64, state: BranchState, results: usize) -> Force {
        let branch = Branch {
            digest: Digest([0; 32]),
            state,
            results: vec![0; results].into(),
        };
        Force::Branch(txn(number), branch)
    }

    #[test]
    fn results_that_are_kept_give_way_to_new_branches() {
        let mut memory = Memory::restore(1000, &BTreeMap::new());
        for number in 1..=2 {
            memory.take_up(txn(number), 100).unwrap();
            memory.add_results(txn(number), 400).unwrap();
        }
        let refused = memory.take_up(txn(3), 1).unwrap_err();
        assert!(refused.retryable && refused.code == "memory-budget");
        for number in 1..=2 {
            memory.recorded(&state(number, BranchState::Committed, 400));
        }
        let mut dropped = Vec::new();
        memory.make_room(|txn| dropped.push(txn));
        assert!(dropped.is_empty());
        memory.take_up(txn(3), 600).unwrap();
        assert!(memory.add_results(txn(3), 401).is_err());
        memory.make_room(|txn| dropped.push(txn));
        assert_eq!(dropped, [txn(1)]);
    }

    #[test]
    fn everything_is_given_back() {
        let mut memory = Memory::restore(1000, &BTreeMap::new());
        for number in 1..=4 {
            memory.take_up(txn(number), 100).unwrap();
        }
        memory.release(txn(1));
        memory.recorded(&state(2, BranchState::Refused(NoReason::Timeout), 0));
        memory.recorded(&state(3, BranchState::Aborted, 0));
        memory.recorded(&state(4, BranchState::Committed, 500));
        assert_eq!((memory.undecided_bytes, memory.ended_bytes), (0, 500));
        memory.recorded(&Force::Forget(txn(4)));
        assert_eq!(memory.ended_bytes, 0);
        assert!(memory.undecided.is_empty() && memory.ended.is_empty());
    }
}
