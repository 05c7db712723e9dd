//! Turns what the processes of the releases up to ebf3a2f2 say into today's fields. No other module reads their sentences, but
//! for `sagas::released` in `triumvir-protocol`, which reads those of the log.

pub use triumvir_protocol::sagas::released::{says_took_effect, took_effect};

use triumvir_protocol::TxnId;

use crate::document::publish::Blame;
use crate::versions::{FLOW_LEVEL, PLAN_LEVEL, SAGA_LEVEL};
use crate::{Code, Failure, Reason, v1};

const QUEUE_FULL: &str = ": its queue is full: it holds 256 signals with 64 KiB at most";
const ENDING: &str = ": it is about to end, and the signal can only then start a new one";
const TOO_OLD: &str = ": all replicas must be upgraded, and answer once";
const NO_SESSION: &str =
    "it had the lock when it was last heard, but it has no session with the replica";

/// The reason of a failure that came without one.
pub(crate) fn reason(Failure { code, detail, .. }: &Failure) -> Reason {
    match code {
        Code::TooManySagas if detail.ends_with(QUEUE_FULL) => Reason::QUEUE_FULL,
        Code::TooManySagas if detail.ends_with(ENDING) => Reason::SAGA_ENDING,
        Code::NoLeader if detail.ends_with(TOO_OLD) => Reason::FEATURE_LEVEL,
        Code::Malformed | Code::RequestTooLarge if detail.starts_with("`result`") => {
            Reason::BAD_RESULT
        }
        code => (*code).into(),
    }
}

/// The feature level of the cluster that has handed out `attempt`, or a lower one.
#[must_use]
pub fn feature_level(attempt: &v1::SagaAttempt) -> u32 {
    match attempt.feature_level {
        0 if attempt.visit > 0 => FLOW_LEVEL,
        0 if attempt.lease_millis > 0 => PLAN_LEVEL,
        0 => SAGA_LEVEL,
        level => level,
    }
}

/// Reads the refusal of a broker's adapter, such as `message 7: …`.
#[must_use]
pub fn blame(detail: &str) -> Blame {
    let numbered = detail.strip_prefix("message ").and_then(|rest| {
        let (number, why) = rest.split_once(": ")?;
        Some((number.parse::<u32>().ok()?, why))
    });
    let (message, why) = numbered.unzip();
    let why = why.unwrap_or(detail).to_owned();
    Blame { message, why }
}

/// What keeps a copy from working. A copy of 634e3262 tells only the error code.
#[must_use]
pub fn copy_fault(copy: &v1::CopyTrouble) -> v1::CopyFault {
    let has = |code: Code| copy.why.contains(code.as_str());
    match copy.fault() {
        v1::CopyFault::Unspecified if copy.why == NO_SESSION => v1::CopyFault::NoSession,
        v1::CopyFault::Unspecified if has(Code::OldCopy) => v1::CopyFault::JournalOld,
        v1::CopyFault::Unspecified if has(Code::OtherDisk) || has(Code::ParticipantRemoved) => {
            v1::CopyFault::JournalMissing
        }
        v1::CopyFault::Unspecified if has(Code::WrongCluster) => v1::CopyFault::JournalForeign,
        fault => fault,
    }
}

/// How a broker's adapter begins the text of a refused login. Its released type of error has only that text.
pub const LOGIN_REFUSED: &str = "the broker refuses the user or the password";

/// Whether the text of that type means a refused login.
#[must_use]
pub fn says_login_refused(why: &str) -> bool {
    why.contains(LOGIN_REFUSED)
}

/// The beginning of an audited action on a saga, up to its kind. The released format of the audit log has only the text.
#[must_use]
pub fn before_saga_key(action: &str) -> Option<&str> {
    let (head, _) = action.split_once('/')?;
    head.contains(" saga ").then_some(head)
}

/// The last six hexadecimal digits of an id, which are otherwise random.
const BATCH_MASK: u128 = 0xff_ffff;
const BATCH_MARK: u128 = 0x0b_a7c4;

/// Makes an id that says `"batch": true` to a released adapter. One can take over the journal during an upgrade. The lists
/// of lost commits have only ids, so they know a batch by this, too.
#[must_use]
pub fn mark_batch(txn: TxnId) -> TxnId {
    TxnId::from_u128(txn.as_u128() & !BATCH_MASK | BATCH_MARK)
}

/// Whether a released relay means a batch by this id. By chance, that is also true for one in 16 million other ids.
#[must_use]
pub fn says_batch(txn: TxnId) -> bool {
    txn.as_u128() & BATCH_MASK == BATCH_MARK
}

/// What an adapter has found out about its server by itself. The released errors of adapters have only a text, so these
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
    fn symptoms_and_the_ids_of_batches_are_read_as_released() {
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
        let plain = TxnId::from_u128(0x7700_0001);
        assert_eq!(mark_batch(plain).as_u128(), 0x770b_a7c4);
        assert!(says_batch(mark_batch(plain)) && !says_batch(plain));
    }

    #[test]
    fn the_texts_of_logins_and_of_the_audit_log_are_read_as_released() {
        assert!(says_login_refused(
            "the broker refuses the user or the password: NOAUTH"
        ));
        assert!(!says_login_refused("connection refused"));
        assert_eq!(
            before_saga_key("cancel saga order/ada: a/b"),
            Some("cancel saga order")
        );
        assert_eq!(before_saga_key("back up to /var"), None);
    }

    #[test]
    fn the_number_of_a_refused_message_is_read_and_written_as_released() {
        for (detail, number) in [
            ("message 7: too large: 9 MiB", Some(7)),
            ("message x: no", None),
        ] {
            assert_eq!(blame(detail).message, number);
            assert_eq!(blame(detail).to_string(), detail);
        }
    }

    #[test]
    fn the_sentences_of_released_replicas_have_reasons() {
        for (code, detail, word) in [
            (
                Code::TooManySagas,
                "cart/1: its queue is full: it holds 256 signals with 64 KiB at most",
                "queue-full",
            ),
            (
                Code::TooManySagas,
                "cart/1: it is about to end, and the signal can only then start a new one",
                "saga-ending",
            ),
            (
                Code::TooManySagas,
                "9 are open, which is `sagas_max`",
                "too-many-sagas",
            ),
            (
                Code::NoLeader,
                "schedules need feature level 9: all replicas must be upgraded, and answer once",
                "feature-level",
            ),
            (
                Code::Malformed,
                "`result` is not valid JSON: EOF",
                "bad-result",
            ),
        ] {
            assert_eq!(reason(&Failure::new(code, detail)).as_str(), word);
        }
    }
}
