//! The leader's part of the memory budget: it refuses a new transaction if its payloads, and the results that
//! it may return, do not fit.
//!
//! Nothing can be refused after a YES vote. So the leader must decide when a transaction begins,
//! before it knows how large the results will be. It expects them to be as large as recent ones. If they are
//! larger, they exceed the budget for a while, and new transactions are refused until there is room again.

use triumvir_protocol::{Answer, Coordinator, Submission};
use triumvir_wire::{Charge, MemoryBudget};

/// The share of the latest vote in the mean size of results is 1 / `MEAN_OF`.
const MEAN_OF: usize = 16;

/// What the owner knows about the memory that transactions need.
#[derive(Debug)]
pub(super) struct Memory {
    budget: MemoryBudget,
    /// The payloads and results that the coordinator holds.
    held: Charge,
    /// The mean size of the results in recent votes.
    results_mean: usize,
}

impl Memory {
    pub(super) fn new(budget: MemoryBudget) -> Self {
        Self {
            held: budget.charge(0),
            budget,
            results_mean: 0,
        }
    }

    /// The bytes that wait in this process.
    pub(super) fn used(&self) -> usize {
        self.budget.used()
    }

    /// Updates the mean size of results with those in `answer`, if it is a vote.
    pub(super) fn note_results(&mut self, answer: &Answer) {
        if let Answer::Yes { results } | Answer::Read { results } = answer {
            self.results_mean = (self.results_mean * (MEAN_OF - 1) + results.len()) / MEAN_OF;
        }
    }

    /// Counts the payloads and results that the coordinator holds now.
    pub(super) fn count_held_bytes(&mut self, coordinator: Option<&Coordinator>) {
        self.held
            .set(coordinator.map_or(0, Coordinator::held_bytes));
    }

    /// Whether the memory budget has room for a new transaction and for the results of all that are undecided.
    pub(super) fn has_room_for(
        &mut self,
        coordinator: Option<&Coordinator>,
        submission: &Submission,
    ) -> bool {
        self.count_held_bytes(coordinator);
        let Some(coordinator) = coordinator else {
            return true;
        };
        let payloads = submission.payloads.values().map(|payload| payload.len());
        let votes = coordinator.undecided() * submission.terms.participants.len();
        let results = votes * self.results_mean;
        self.budget.has_room(payloads.sum::<usize>() + results)
    }
}
