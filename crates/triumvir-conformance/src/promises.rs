//! The promises: what each says, and which part of the contract it belongs to.

use clap::ValueEnum;

use crate::stop::Kept;
use crate::subject::Subject;
use crate::trial::{Crash, Trial};
use crate::{crashes, reservations, store, transactions};

/// A promise that every participant makes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum Promise {
    Commit,
    Hidden,
    Refusal,
    Abort,
    LateWork,
    Repeats,
    Isolation,
    Reads,
    Together,
    CrashPrepared,
    CrashLocks,
    CrashAnywhere,
    CrashVoting,
    CrashCommitted,
    CrashAborted,
    StorePrepared,
    StoreCommitting,
    ByHand,
    Abandoned,
    Reservations,
}

const DURABILITY: &str =
    "Durability: before YES leaves the process, the changes and their locks are on stable storage";
const NO_TRACE: &str = "A refused or aborted branch leaves no trace: no change and no lock";
const ISOLATION: &str =
    "Isolation: until a branch ends, nobody else changes the data that it changed or read";
const IDEMPOTENCE: &str = "Idempotence: commit and abort may be called again for a branch that has ended. They succeed and \
     change nothing";
const RECOVERY: &str = "Recovery: after a restart, the store protects all prepared branches again, with their changes and locks";

impl Promise {
    /// Its name on the command line.
    pub(crate) fn name(self) -> String {
        let value = self.to_possible_value();
        value.map_or_else(String::new, |value| value.get_name().to_owned())
    }

    /// The promise in a sentence.
    pub(crate) fn sentence(self) -> &'static str {
        match self {
            Self::Commit => "A committed transaction is applied once",
            Self::Hidden => "Nobody sees prepared work before the commit",
            Self::Refusal => "Refused work leaves no trace",
            Self::Abort => "Aborted work leaves no trace",
            Self::LateWork => "Work that arrives after its abort is refused",
            Self::Repeats => "Repeated and late commands change nothing",
            Self::Isolation => "Transactions on the same data lose no change",
            Self::Reads => "Data that an undecided transaction has read does not change",
            Self::Together => "Transactions that run at the same time end independently",
            Self::CrashPrepared => "A vote YES survives a crash of the process",
            Self::CrashLocks => "Prepared work stays locked after a crash of the process",
            Self::CrashAnywhere => "A crash at any step loses and repeats no change",
            Self::CrashVoting => {
                "After a crash during the vote, the work can be retried or rolled back"
            }
            Self::CrashCommitted => "A commit that is retried after a crash is applied once",
            Self::CrashAborted => "An abort that is retried after a crash changes nothing",
            Self::StorePrepared => "A vote YES survives a crash of the store",
            Self::StoreCommitting => {
                "A crash of the store during commits loses and repeats no change"
            }
            Self::ByHand => "Work that was rolled back by hand is not reported as committed",
            Self::Abandoned => "Prepared work without a commit request is rolled back",
            Self::Reservations => "No reservation outlasts its transaction, also after a crash",
        }
    }

    /// What the contract says.
    pub(crate) fn contract(self) -> &'static str {
        match self {
            Self::Commit | Self::Together => {
                "After the vote YES, exactly one of commit and abort follows. Commit applies the changes"
            }
            Self::Refusal | Self::Abort | Self::LateWork | Self::Reservations => NO_TRACE,
            Self::Hidden | Self::Isolation | Self::Reads => ISOLATION,
            Self::CrashPrepared | Self::StorePrepared => DURABILITY,
            Self::CrashLocks => RECOVERY,
            Self::Repeats
            | Self::CrashAnywhere
            | Self::CrashCommitted
            | Self::CrashAborted
            | Self::StoreCommitting => IDEMPOTENCE,
            Self::CrashVoting => {
                "A branch that is not passed to recover has no vote. What is left of it is rolled back"
            }
            Self::ByHand => {
                "A store that can lose a prepared branch distinguishes a lost branch from one that has ended"
            }
            Self::Abandoned => {
                "Applications may prepare work and never ask for its commit. It must not stay locked"
            }
        }
    }

    /// The key of the file that the test needs, if the file does not have it.
    pub(crate) fn missing_key(self, subject: &Subject, is_copy: bool) -> Option<&'static str> {
        let (key, value) = match self {
            Self::Reservations => ("reserved", &subject.reserved),
            Self::Reads => ("read", &subject.read),
            Self::StorePrepared | Self::StoreCommitting => ("crash_store", &subject.crash_store),
            Self::ByHand => ("undo_by_hand", &subject.undo_by_hand),
            Self::Abandoned => ("abandon", &subject.abandon),
            Self::CrashVoting | Self::CrashCommitted | Self::CrashAborted if is_copy => {
                match subject.save_journal {
                    Some(_) => ("restore_journal", &subject.restore_journal),
                    None => ("save_journal", &subject.save_journal),
                }
            }
            _ => return None,
        };
        value.is_none().then_some(key)
    }

    /// Tests the participant.
    pub(crate) async fn test(self, trial: &mut Trial) -> Kept {
        match self {
            Self::Commit => transactions::commit(trial).await,
            Self::Hidden => transactions::hidden(trial).await,
            Self::Refusal => transactions::refusal(trial).await,
            Self::Abort => transactions::abort(trial).await,
            Self::LateWork => transactions::late_work(trial).await,
            Self::Repeats => transactions::repeats(trial).await,
            Self::Isolation => transactions::isolation(trial).await,
            Self::Reads => transactions::reads(trial).await,
            Self::Together => transactions::together(trial, None).await,
            Self::CrashPrepared => transactions::together(trial, Some(Crash::Process)).await,
            Self::CrashLocks => crashes::locks(trial).await,
            Self::CrashAnywhere => crashes::anywhere(trial).await,
            Self::CrashVoting => crashes::voting(trial).await,
            Self::CrashCommitted => crashes::committed(trial).await,
            Self::CrashAborted => crashes::aborted(trial).await,
            Self::StorePrepared => transactions::together(trial, Some(Crash::Store)).await,
            Self::StoreCommitting => store::committing(trial).await,
            Self::ByHand => store::by_hand(trial).await,
            Self::Reservations => reservations::none_is_left(trial).await,
            Self::Abandoned => store::abandoned(trial).await,
        }
    }
}
