//! The fixed words by which adapters describe their faults.

/// What an adapter has found out about its server by itself. Copies announce their faults as text, so these
/// values travel as fixed words in it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Symptom {
    /// No further transaction can be prepared.
    NoRoom,
    /// A statement on the journal has failed at the lock of an unknown session.
    Locked,
    /// The same, before the names of the sessions.
    LockedBy,
    /// A statement is still waiting for a lock.
    Blocked,
    /// A call has not returned in time.
    Slow,
}

impl Symptom {
    fn words(self) -> &'static str {
        match self {
            Self::NoRoom => "as many prepared transactions",
            Self::Locked => "another session has locked the journal",
            Self::LockedBy => "the journal is locked by",
            Self::Blocked => "waits for a lock",
            Self::Slow => "takes more than",
        }
    }

    /// The one in the text of an adapter's error.
    #[must_use]
    pub fn of(why: &str) -> Option<Self> {
        let all = [
            Self::NoRoom,
            Self::Locked,
            Self::LockedBy,
            Self::Blocked,
            Self::Slow,
        ];
        all.into_iter().find(|one| why.contains(one.words()))
    }
}

impl std::fmt::Display for Symptom {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.words())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_words_are_those_that_running_copies_announce() {
        for (why, symptom) in [
            (
                "the server has as many prepared transactions as",
                Symptom::NoRoom,
            ),
            (
                "another session has locked the journal, for example",
                Symptom::Locked,
            ),
            ("the journal is locked by session 7", Symptom::LockedBy),
            (
                "a write to the journal waits for a lock of session 7",
                Symptom::Blocked,
            ),
            (
                "a statement on the journal takes more than 2s",
                Symptom::Slow,
            ),
        ] {
            assert_eq!(Symptom::of(why), Some(symptom));
        }
    }
}
