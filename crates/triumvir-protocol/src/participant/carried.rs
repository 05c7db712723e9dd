//! Takes over the branch of an application that carries its votes. See docs/internals/carried-votes.md.
//!
//! Such a branch has no record until somebody asks about it. The driver holds the request back, has the resource find out
//! the branch's [`Fate`], and passes the request on after that.

use super::{Branch, BranchState, Participant, ParticipantOutputs};
use crate::{Ballot, Decision, Digest, NoReason, Payload, Request, TxnId, Voters};

/// How far an application has come with its branch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fate {
    /// The work is prepared, and the application can no longer commit it.
    Prepared,
    /// The work is committed.
    Committed,
}

#[doc(hidden)]
impl Participant {
    /// Whether the branch of `txn` must be taken over before `request` can be answered.
    pub fn must_take_over(&self, txn: TxnId, digest: Digest, request: &Request) -> bool {
        if !digest.is_carried() || *request == Request::Over {
            return false;
        }
        match self.branches.get(&txn) {
            None => true,
            // No other content under this id can commit.
            Some(own) if own.state == BranchState::Committed => false,
            Some(own) if own.digest != digest => true,
            // The work was lost after its vote. The leader must hear of that, or it would wait for ever.
            Some(own) => {
                matches!(own.state, BranchState::Refused(_)) && *request == Request::DoCommit
            }
        }
    }

    /// Whether the branch of `txn` can be taken over now. That of other content must end first.
    pub fn can_take_over(&self, txn: TxnId, voters: Voters) -> bool {
        let is_taken = |own: &Branch| own.is_live() || own.state == BranchState::Committed;
        voters.participants().any(|id| id == self.id)
            && !self.working.contains_key(&txn)
            && !self.branches.get(&txn).is_some_and(is_taken)
    }

    /// Whether `txn` has a branch that has ended.
    pub fn has_ended(&self, txn: TxnId) -> bool {
        self.branches.get(&txn).is_some_and(|own| !own.is_live())
    }

    /// A takeover has found no work. The row of other content would not keep unproved work from a later vote, so a refusal
    /// replaces it.
    pub fn on_found_nothing(&mut self, txn: TxnId, voters: Voters, out: &mut ParticipantOutputs) {
        let digest = voters.digest();
        let is_rival = self
            .branches
            .get(&txn)
            .is_some_and(|own| own.digest != digest);
        if is_rival && self.can_take_over(txn, voters) {
            self.tombstone(txn, digest, NoReason::Overtaken, out);
        }
    }

    /// Records the branch of `txn`. From now on, it is like any other.
    pub fn on_taken_over(
        &mut self,
        txn: TxnId,
        voters: Voters,
        fate: Fate,
        out: &mut ParticipantOutputs,
    ) {
        debug_assert!(self.can_take_over(txn, voters), "{txn} has a branch");

        let state = match fate {
            Fate::Prepared => BranchState::Prepared {
                terms: voters.terms(),
                age: txn,
                promised: Ballot::ZERO,
                accepted: None,
            },

            Fate::Committed => BranchState::Committed,
        };
        let branch = Branch {
            digest: voters.digest(),
            state,
            results: Payload::from([]),
        };
        for &timer in branch.timers() {
            out.timer(txn, timer);
        }
        self.write(txn, branch, out);
    }
}

impl Request {
    /// Whether its sender knows that all participants have voted for the commit.
    #[doc(hidden)]
    pub fn commits(&self) -> bool {
        matches!(
            self,
            Self::DoCommit
                | Self::Accept {
                    value: Decision::Commit,
                    ..
                }
        )
    }
}
