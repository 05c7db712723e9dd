//! When the leader of a restored cluster may do what an operator asks: decide a lost transaction, or close the restore.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    Answer, Decision, Decisions, Horizon, Mode, ParticipantId, Record, Rules, Terms, TxnId,
};

/// What a participant's answer to a poll says about its branch.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Polled {
    /// It has voted YES, and does not know the outcome.
    Prepared,
    /// It has voted READ.
    Read,
    /// It knows the outcome.
    Ended(Decision),
}

impl From<&Answer> for Polled {
    fn from(answer: &Answer) -> Self {
        match answer {
            Answer::Read { .. } => Self::Read,
            Answer::Decided | Answer::Committed { .. } => Self::Ended(Decision::Commit),
            Answer::Aborted | Answer::No { .. } | Answer::Forgotten { .. } => {
                Self::Ended(Decision::Abort)
            }
            _ => Self::Prepared,
        }
    }
}

/// The leader's poll about a lost transaction.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct LostPoll {
    /// The participants, the mode and the digest.
    pub terms: Terms,
    /// The participants that were removed before the poll began.
    pub removed: BTreeSet<ParticipantId>,
    /// The answers of the others. For a decision, each must have stored `removed` in its
    /// [`Joined`](crate::Joined) before it answered.
    pub answers: BTreeMap<ParticipantId, Polled>,
}

/// Why an operator cannot decide a lost transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NotDecided {
    /// Its participants end it among themselves.
    NotStuck,
    /// It is in three-phase mode, where its participants may have chosen abort already.
    OnlyAbort,
    /// These participants have not answered, and may know the outcome. Nothing else is in the way.
    Missing(Vec<ParticipantId>),
}

impl LostPoll {
    /// A poll that nobody has answered yet.
    pub fn new(decisions: &Decisions, terms: Terms) -> Self {
        Self {
            removed: decisions.removed_among(&terms.participants),
            answers: BTreeMap::new(),
            terms,
        }
    }

    /// Whether the participants that have answered cannot end the transaction among themselves.
    pub fn is_stuck(&self) -> bool {
        let answers = || self.answers.values();
        let ended = answers().any(|answer| matches!(answer, Polled::Ended(_)));
        let prepared = answers().any(|answer| *answer == Polled::Prepared);
        let all = self.answers.len() == self.terms.participants.len();
        !ended && prepared && (self.terms.mode == Mode::TwoPhase || !all)
    }

    /// The record that gives `txn` this `outcome`, if the answers allow it.
    pub fn decide(
        &self,
        rules: Rules,
        txn: TxnId,
        outcome: Decision,
    ) -> Result<Record, NotDecided> {
        if !self.is_stuck() {
            return Err(NotDecided::NotStuck);
        }
        let Terms { mode, digest, .. } = self.terms;
        if mode == Mode::ThreePhase && outcome == Decision::Commit && !rules.decide_commit() {
            return Err(NotDecided::OnlyAbort);
        }
        let mut missing = self.terms.participants.to_vec();
        missing.retain(|id| !self.answers.contains_key(id) && !self.removed.contains(id));
        if !missing.is_empty() && !rules.decide_unasked() {
            return Err(NotDecided::Missing(missing));
        }
        Ok(Record::Decide {
            txn,
            digest,
            outcome,
        })
    }
}

/// Why an operator cannot close the restore.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NotClosed {
    /// The cluster was not restored, or the restore is closed already.
    NotOpen,
    /// This participant has not said what it has in doubt.
    Missing(ParticipantId),
    /// This participant has so many older branches in doubt.
    InDoubt(ParticipantId, u64),
}

/// The record that closes the restore, if every registered participant allows it. `in_doubt` has what they have reported
/// after they joined: see [`in_doubt_before`](crate::Participant::in_doubt_before).
pub fn close_restore(
    rules: Rules,
    decisions: &Decisions,
    in_doubt: &BTreeMap<ParticipantId, u64>,
) -> Result<Record, NotClosed> {
    if decisions.past().bound == Horizon::default() {
        return Err(NotClosed::NotOpen);
    }
    let known = decisions.participants().iter();
    for (&id, _) in known.filter(|(_, known)| known.is_current()) {
        match in_doubt.get(&id).copied() {
            None if !rules.close_unjoined() => return Err(NotClosed::Missing(id)),
            Some(count @ 1..) if !rules.close_in_doubt() => {
                return Err(NotClosed::InDoubt(id, count));
            }
            _ => {}
        }
    }
    Ok(Record::Close)
}
