//! The content of a transaction: its mode, its participants, their payloads, and a digest over all
//! of it.

use std::fmt;
use std::sync::Arc;

use sha2::{Digest as _, Sha256};

use crate::{ParticipantId, Rules};

/// Opaque bytes whose meaning only the resource knows: operations in requests, results in answers.
pub type Payload = Arc<[u8]>;

/// The protocol by which the decision is made.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Mode {
    /// Participants can finish a prepared transaction among themselves, without any replica.
    ThreePhase,
    /// The coordinator's record alone decides. This mode saves one forced write at each
    /// participant, but participants cannot finish a prepared transaction without a replica.
    TwoPhase,
}

/// SHA-256 over the mode and every participant's payload: see [`Terms::of`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Digest(pub [u8; 32]);

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0
            .iter()
            .take(4)
            .try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// What the commit request fixes for a transaction: the participants, the mode, and a digest that
/// also covers the payloads. The terms are part of every inquiry, of the PreCommit record and of
/// every stored branch in doubt.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Terms {
    /// The participants: at least one, in ascending order, without duplicates.
    pub participants: Arc<[ParticipantId]>,
    /// How the outcome is decided.
    pub mode: Mode,
    /// The hash of the mode and all payloads.
    pub digest: Digest,
}

/// Why a list of participants is invalid.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TermsError {
    /// The list is empty.
    #[error("the transaction names no participant")]
    Empty,
    /// A participant is listed twice.
    #[error("the transaction names participant {0} twice")]
    Twice(ParticipantId),
    /// The list contains the id 0, which is reserved.
    #[error("participant id 0 is reserved")]
    Reserved,
}

impl Terms {
    /// The terms of a transaction with these `parts`. Their order does not matter.
    ///
    /// The digest is SHA-256 over a version byte, the mode, and for each participant in ascending
    /// order its id and the SHA-256 of its payload.
    pub fn of(mode: Mode, parts: &[(ParticipantId, Payload)]) -> Result<Self, TermsError> {
        Self::under(Rules::of_this_process(), mode, parts)
    }

    /// [`Terms::of`] with some rules broken, for the model checker.
    pub fn under(
        rules: Rules,
        mode: Mode,
        parts: &[(ParticipantId, Payload)],
    ) -> Result<Self, TermsError> {
        let mut sorted: Vec<_> = parts.iter().collect();
        sorted.sort_by_key(|(id, _)| *id);
        let participants = Self::checked(sorted.iter().map(|(id, _)| *id))?;
        let mut hash = Sha256::new();
        hash.update([1, if rules.ignore_mode() { 0 } else { mode as u8 }]);
        for (id, payload) in sorted {
            hash.update(id.0.to_be_bytes());
            hash.update(Sha256::digest(payload));
        }
        Ok(Self {
            participants,
            mode,
            digest: Digest(hash.finalize().into()),
        })
    }

    /// Terms read from the wire or from disk. Checks the list of participants and trusts the
    /// digest.
    pub fn from_parts(
        mode: Mode,
        digest: Digest,
        participants: impl IntoIterator<Item = ParticipantId>,
    ) -> Result<Self, TermsError> {
        Ok(Self {
            participants: Self::checked(participants)?,
            mode,
            digest,
        })
    }

    /// Whether `participant` is listed.
    pub fn lists(&self, participant: ParticipantId) -> bool {
        self.participants.binary_search(&participant).is_ok()
    }

    fn checked(
        participants: impl IntoIterator<Item = ParticipantId>,
    ) -> Result<Arc<[ParticipantId]>, TermsError> {
        let mut list: Vec<_> = participants.into_iter().collect();
        list.sort_unstable();
        match list.first() {
            None => return Err(TermsError::Empty),
            Some(ParticipantId(0)) => return Err(TermsError::Reserved),
            Some(_) => {}
        }
        match list.windows(2).find(|pair| pair[0] == pair[1]) {
            Some(pair) => Err(TermsError::Twice(pair[0])),
            None => Ok(list.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(id: u32, payload: &[u8]) -> (ParticipantId, Payload) {
        (ParticipantId(id), payload.into())
    }

    #[test]
    fn order_of_parts_does_not_matter_and_everything_else_does() {
        let a = Terms::of(Mode::ThreePhase, &[part(1, b"x"), part(2, b"y")]).unwrap();
        let b = Terms::of(Mode::ThreePhase, &[part(2, b"y"), part(1, b"x")]).unwrap();
        assert_eq!(a, b);
        for other in [
            Terms::of(Mode::TwoPhase, &[part(1, b"x"), part(2, b"y")]),
            Terms::of(Mode::ThreePhase, &[part(1, b"y"), part(2, b"x")]),
            Terms::of(Mode::ThreePhase, &[part(1, b"x"), part(3, b"y")]),
            Terms::of(Mode::ThreePhase, &[part(1, b"x")]),
        ] {
            assert_ne!(a.digest, other.unwrap().digest);
        }
    }

    #[test]
    fn refuses_lists_that_are_not_transactions() {
        assert_eq!(Terms::of(Mode::TwoPhase, &[]), Err(TermsError::Empty));
        assert_eq!(
            Terms::of(Mode::TwoPhase, &[part(3, b""), part(3, b"")]),
            Err(TermsError::Twice(ParticipantId(3)))
        );
        assert_eq!(
            Terms::of(Mode::TwoPhase, &[part(0, b"")]),
            Err(TermsError::Reserved)
        );
    }
}
