//! The table of error codes. A code never changes its meaning and is never reused. Each code has a
//! page in docs/errors.

use std::fmt;

/// Whether the transaction in a request is or will be applied.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Applied {
    /// Nothing is applied, and this call will apply nothing.
    NotApplied,
    /// The transaction is applied, or certainly will be.
    Applied,
    /// The transaction may be applied or not.
    Unknown,
}

impl Applied {
    /// The stable word, as sent over the wire.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::NotApplied => "not-applied",
            Self::Applied => "applied",
            Self::Unknown => "unknown",
        }
    }

    /// Parses the stable word.
    pub fn from_word(word: &str) -> Option<Self> {
        [Self::NotApplied, Self::Applied, Self::Unknown]
            .into_iter()
            .find(|applied| applied.as_str() == word)
    }

    /// The text for people.
    pub const fn sentence(self) -> &'static str {
        match self {
            Self::NotApplied => "nothing was applied",
            Self::Applied => "the transaction is applied",
            Self::Unknown => "it is unknown whether the request was applied",
        }
    }
}

impl fmt::Display for Applied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A row of the table.
struct Row {
    code: &'static str,
    grpc: tonic::Code,
    applied: Applied,
    retryable: bool,
    title: &'static str,
    next: &'static str,
}

macro_rules! table {
    ($($(#[$doc:meta])* $name:ident = $code:literal, $grpc:ident, $applied:ident, $retry:ident,
        $title:literal, $next:literal;)*) => {
        /// The kind of an error, with a stable code.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum Code {
            $($(#[$doc])* $name,)*
        }

        impl Code {
            const ALL: &'static [Self] = &[$(Self::$name,)*];

            pub(super) const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                }
            }

            const fn row(self) -> Row {
                match self {
                    $(Self::$name => Row {
                        code: $code,
                        grpc: tonic::Code::$grpc,
                        applied: Applied::$applied,
                        retryable: table!(@$retry),
                        title: $title,
                        next: $next,
                    },)*
                }
            }
        }
    };
    (@repeat) => { true };
    (@stop) => { false };
}

table! {
    /// The replica knows no leader, or cannot reach it.
    NoLeader = "TV0001", Unavailable, NotApplied, repeat,
        "no leader can be reached", "retry the call at any replica. If the error persists, check that a \
        majority of the replicas runs and that they reach each other";
    /// The deadline passed, or the leader was lost, before the outcome was known.
    OutcomeUnknown = "TV0002", DeadlineExceeded, Unknown, repeat,
        "the outcome is not known", "retry the same call, and a commit with the same id and content: \
        that applies nothing twice";
    /// The id belongs to a transaction with other content.
    IdInUse = "TV0003", AlreadyExists, NotApplied, stop,
        "the transaction id is in use by a different transaction",
        "use a new id for a new transaction";
    /// The id is too old: at or below the horizon.
    IdExpired = "TV0004", FailedPrecondition, Unknown, stop,
        "the transaction id has expired",
        "check in the participants' data whether the transaction was applied. If the id is new, the \
        clock of the machine that created it is slow";
    /// The time in the id is too far in the future.
    IdAhead = "TV0005", FailedPrecondition, NotApplied, stop,
        "the transaction id is too far in the future",
        "correct the client's clock and use a new id";
    /// A part names a participant that has never registered.
    UnknownParticipant = "TV0006", NotFound, NotApplied, stop,
        "unknown participant",
        "compare the name with `triumvir cluster status`, or start the participant";
    /// Two parts name the same participant.
    ParticipantTwice = "TV0007", InvalidArgument, NotApplied, stop,
        "the transaction names a participant twice",
        "put all of a participant's operations into one part";
    /// A transaction without parts.
    NoParticipants = "TV0008", InvalidArgument, NotApplied, stop,
        "the transaction has no part", "add at least one part, or `step` in a saga";
    /// More participants than a transaction may have.
    TooManyParticipants = "TV0009", InvalidArgument, NotApplied, stop,
        "the transaction has too many participants", "split the transaction, or use fewer participants";
    /// A part is larger than is allowed.
    PayloadTooLarge = "TV0010", InvalidArgument, NotApplied, stop,
        "a participant's part is too large",
        "make the part smaller, or store large data first and commit a reference to it";
    /// The whole request is larger than is allowed.
    RequestTooLarge = "TV0011", InvalidArgument, NotApplied, stop,
        "the request is too large",
        "make the request smaller, or store large data first and commit a reference to it";
    /// This version does not understand the request.
    Malformed = "TV0012", InvalidArgument, NotApplied, stop,
        "the request is malformed", "fix the field named in the message";
    /// There are too many undecided transactions.
    Busy = "TV0013", ResourceExhausted, NotApplied, repeat,
        "too many transactions are in flight",
        "retry the call after a pause. If the error persists, lower the load or raise `inflight_max`";
    /// Too many records are open: participants have not confirmed the outcomes of these transactions.
    TooManyOpen = "TV0014", ResourceExhausted, NotApplied, repeat,
        "too many transactions wait for a participant to confirm their outcome",
        "find the participant that is down with `triumvir cluster status` and start it";
    /// The replica is about to stop and accepts no new transactions.
    Draining = "TV0015", Unavailable, NotApplied, repeat,
        "the replica is about to stop", "retry the call at another replica";
    /// The caller belongs to another cluster.
    WrongCluster = "TV0016", FailedPrecondition, NotApplied, stop,
        "the processes belong to different clusters",
        "compare the cluster names and the addresses in the settings of both processes";
    /// This process does not support the caller's protocol version.
    UnsupportedVersion = "TV0017", FailedPrecondition, NotApplied, stop,
        "the protocol version is not supported", "upgrade one of the two processes, so that both support a common version";
    /// A newer process runs under the same participant name.
    Superseded = "TV0018", FailedPrecondition, NotApplied, stop,
        "a newer process has taken this participant's place",
        "run only one process with this name";
    /// The participant's name belongs to another data folder.
    OtherDisk = "TV0019", FailedPrecondition, NotApplied, stop,
        "the participant's name belongs to another data directory",
        "start the participant on its own directory or database, or with another name. Only if that is lost \
        for good, start the participant once with `--replace-lost-folder`";
    /// The cluster has seen a newer state of the data folder.
    OldCopy = "TV0020", FailedPrecondition, NotApplied, stop,
        "the data directory or journal is an old copy",
        "use the newest state of the directory or database. Only if that is lost for good: start a participant once \
        with `--replace-lost-folder`, and with an empty directory if it has one, or replace the replica \
        (docs/errors/TV0020.md)";
    /// An operator has declared the data folder lost.
    DiskReplaced = "TV0021", FailedPrecondition, NotApplied, stop,
        "the data directory was declared lost, and another one has its name now",
        "do not use this directory any more. If the journal is in a database, check that the URL names the right one";
    /// The participant has not registered, or has registered with another disk id.
    NotRegistered = "TV0022", FailedPrecondition, NotApplied, stop,
        "the participant is not registered", "register before opening a session";
    /// The replica was shut down, or stopped because its disk failed.
    Stopped = "TV0023", Unavailable, Unknown, repeat,
        "the replica has stopped", "retry the call at another replica. The log of the stopped replica \
        has the reason";
    /// A bug.
    Internal = "TV0024", Internal, Unknown, repeat,
        "an internal error", "retry the call with the same id and content. Keep the logs of the \
        replica, and report the bug";
    /// A read waited until its deadline for a key that an undecided transaction has locked.
    KeyInDoubt = "TV0025", DeadlineExceeded, NotApplied, repeat,
        "the key is locked by an undecided transaction",
        "retry the read. If the error persists, `triumvir describe` shows what the transaction waits for";
    /// The operations of a part are not valid.
    MalformedOperations = "TV0026", InvalidArgument, NotApplied, stop,
        "the operations are malformed", "fix the operation named in the message";
    /// The deadline had passed before the client library sent the call.
    BadDeadline = "TV0027", InvalidArgument, NotApplied, stop,
        "the call has no usable deadline", "set a deadline of some seconds";
    /// The call never reached a replica.
    Unreachable = "TV0028", Unavailable, NotApplied, repeat,
        "no replica could be reached", "check the addresses and that the replicas run";
    /// The connection was lost, or the answer did not come from Triumvir.
    Transport = "TV0029", Unavailable, Unknown, repeat,
        "the connection failed before the answer came",
        "retry the call with the same id and content: it applies nothing twice";
    /// The transaction was aborted. This is an outcome and not a failure. Only programs that report
    /// outcomes as errors use this code.
    Aborted = "TV0030", Aborted, NotApplied, stop,
        "the transaction was aborted", "check the cause. A new attempt needs a new id";
    /// The settings of the client are not valid.
    BadSettings = "TV0031", InvalidArgument, NotApplied, stop,
        "the client settings are not valid", "fix the setting named in the message";
    /// A call that only reads got no answer before its deadline.
    NoAnswer = "TV0032", DeadlineExceeded, NotApplied, repeat,
        "no answer came before the deadline", "retry the call; it changes nothing";
    /// The transaction is committed, but its results cannot be decoded.
    UnreadableResults = "TV0033", Internal, Applied, stop,
        "the transaction is committed, and its results cannot be read",
        "do not retry the transaction under a new id; read the data instead";
    /// A transaction with the same id and other content is in progress, and is not recorded yet.
    IdContested = "TV0034", Aborted, NotApplied, repeat,
        "a different transaction is in progress under this id",
        "use a new id for a new transaction. To find out which transaction got the id, retry this call";
    /// A process has stopped because its disk failed.
    DiskFailed = "TV0035", Unavailable, Unknown, stop,
        "the disk failed", "free disk space or repair the disk, then restart the process on the \
        same data directory";
    /// The data folder does not contain what was written to it.
    DataDamaged = "TV0036", DataLoss, NotApplied, stop,
        "the data directory is damaged",
        "do not change the directory, and do not use an older copy. Replace the process under a new id";
    /// The id for a new replica belongs, or belonged, to a member.
    ReplicaIdUsed = "TV0037", AlreadyExists, NotApplied, stop,
        "the replica id was used before",
        "use the id named in the message. An id is never reused";
    /// No member has this replica id.
    NotAMember = "TV0038", NotFound, NotApplied, stop,
        "no member of the cluster has this replica id",
        "compare the id with `triumvir cluster status`. To add a new replica, use \
        `triumvir cluster add`";
    /// The replica was removed from the cluster.
    ReplicaRemoved = "TV0039", FailedPrecondition, NotApplied, stop,
        "the replica was removed from the cluster",
        "do not start this replica again. For a new one, use `triumvir cluster add` with a new id and an empty \
        directory";
    /// The learner cannot become a voter yet, because it has not caught up.
    NotCaughtUp = "TV0040", FailedPrecondition, NotApplied, stop,
        "the learner has not caught up",
        "check that the learner runs, wait until `triumvir cluster status` shows a small lag, and \
        retry the call";
    /// If the replica were removed, no majority of the voters would answer.
    MajorityAtRisk = "TV0041", FailedPrecondition, NotApplied, stop,
        "the cluster would lose its majority",
        "restart the voters that do not answer, or remove one of these voters first. `--force` removes \
        the replica anyway. Then nothing can be committed until a majority answers";
    /// Another membership change is in progress.
    MembersChanging = "TV0042", Unavailable, NotApplied, repeat,
        "another membership change is in progress", "retry the call after a pause";
    /// The leader or the majority was lost during a membership change.
    MembersUnknown = "TV0043", DeadlineExceeded, Unknown, repeat,
        "it is not known whether the members were changed",
        "retry the call: that is safe. `triumvir cluster status` shows the members";
    /// The replica's id belongs to another data folder.
    ReplicaOtherDisk = "TV0044", FailedPrecondition, NotApplied, stop,
        "the replica's id belongs to another data directory",
        "start the replica on its own directory. If the directory is lost, remove the id with `triumvir \
        cluster remove` and add a new replica";
    /// Another member has the address.
    AddressTaken = "TV0045", AlreadyExists, NotApplied, stop,
        "another member has this address", "use another address for the new replica";
    /// An operator has removed the participant from the cluster for good.
    ParticipantRemoved = "TV0046", FailedPrecondition, NotApplied, stop,
        "the participant was removed from the cluster for good",
        "do not use this directory any more: start the participant on an empty one. If its journal is in a database, \
        start it once with `--replace-lost-folder`. Compare the old data with the data of the other participants";
    /// A participant did not follow the decision.
    EndedOtherwise = "TV0047", DataLoss, Unknown, stop,
        "a participant ended its part contrary to the decision",
        "compare the data of the participants named in the message, and correct it by hand; \
        `triumvir describe` shows how each part ended";
    /// An operator tried to finish a transaction by hand that the cluster can still finish.
    CannotBeSettled = "TV0048", FailedPrecondition, NotApplied, stop,
        "the transaction cannot be finished by hand",
        "wait until the cluster has finished it. `triumvir participant orphans` lists the transactions \
        that you must finish by hand";
    /// A client tried to abort a committed transaction.
    TooLateToAbort = "TV0049", FailedPrecondition, Applied, stop,
        "it is too late to abort: the transaction is committed",
        "reverse it with another transaction if necessary";
    /// The cluster, or the data folder, was written by a later version.
    VersionTooOld = "TV0050", FailedPrecondition, NotApplied, stop,
        "this version is too old for the cluster or for its data directory",
        "start the version that the other replicas run, or a later one";
    /// Too many bytes wait in the process: its memory budget is used up.
    MemoryBudget = "TV0051", ResourceExhausted, NotApplied, repeat,
        "the memory budget is used up",
        "retry the call after a pause. If the error persists, find the participant that votes slowly with \
        `triumvir list`, or raise `memory_budget_bytes`";
    /// The data folder belongs to a participant with another name.
    OtherName = "TV0052", FailedPrecondition, NotApplied, stop,
        "the data directory belongs to a participant with another name",
        "start the participant with the name that it had, or on an empty directory";
    /// The certificate or the token of the caller does not allow this call.
    NotPermitted = "TV0053", PermissionDenied, NotApplied, stop,
        "the caller may not do this",
        "use a certificate or a token that allows it: `triumvir access whoami` shows yours";
    /// The two processes do not accept each other's certificates, or one of them does not use TLS.
    Untrusted = "TV0054", Unauthenticated, NotApplied, repeat,
        "no trusted connection could be made",
        "start both processes with `--tls`, and compare their certificates with `triumvir cert show`; with a token, check its issuer";
    /// The process was started without `--allow-chaos`.
    ChaosNotAllowed = "TV0055", FailedPrecondition, NotApplied, stop,
        "the process does not allow chaos",
        "start the process with `--allow-chaos`. Do this only in a cluster that you can do without";
    /// A reader of committed transactions wants to continue after one that is no longer kept.
    CommitsForgotten = "TV0056", FailedPrecondition, NotApplied, stop,
        "the reader has missed transactions that are no longer kept",
        "read the data of the participants again, and then follow the transactions from now on: connect \
        without the id of the last event";
    /// A participant is not connected, or cannot use its database.
    ParticipantAway = "TV0057", Unavailable, NotApplied, repeat,
        "a participant is down",
        "retry the request once the participant is back: `triumvir cluster status` shows it. Until then, roll back what \
        you have prepared elsewhere";
    /// An application has prepared work at a participant, and its commit request does not name it.
    PreparedElsewhere = "TV0058", FailedPrecondition, NotApplied, stop,
        "work is prepared at a participant that the request does not name",
        "send the request again under the same id, with a part for every participant at which you have prepared work";
    /// After a restore, an operator wants to decide or to close something that is not ready for it.
    RestoreUndecided = "TV0059", FailedPrecondition, NotApplied, stop,
        "this cannot be decided now",
        "`triumvir backup undecided` lists what waits for an operator";
    /// Commits cannot be held back now.
    CannotHold = "TV0060", Unavailable, NotApplied, repeat,
        "commits cannot be held back now",
        "retry the call after a pause. If the error persists, see with `triumvir cluster status` whether a participant \
        is down";
    /// The hold has ended before its caller ended it.
    HoldEnded = "TV0061", Aborted, NotApplied, stop,
        "the hold had ended", "discard the snapshots that you took during the hold, and begin a new one";
    /// A participant has seen more of the log than the cluster has.
    WentBack = "TV0062", FailedPrecondition, NotApplied, stop,
        "the cluster has gone back to an earlier state",
        "start the replicas on their newest directories. If those are lost for good, make a new cluster from this \
        directory with `triumvir backup restore` (docs/run/disasters.md)";
    /// No saga has this name.
    UnknownSaga = "TV0063", NotFound, NotApplied, stop,
        "unknown saga", "compare the name with `triumvir saga list --ended`, or start the saga";
    /// The request does not fit where the saga is.
    SagaConflict = "TV0064", FailedPrecondition, NotApplied, stop,
        "the saga's state does not allow this", "`triumvir saga show` says where the saga is";
    /// A limit on open sagas is reached, or a saga cannot take a signal yet.
    TooManySagas = "TV0065", ResourceExhausted, NotApplied, stop,
        "a limit on sagas is reached",
        "start or signal the saga later. Find those that do not end with `triumvir saga list`, or raise `sagas_max`";
    /// The leader was lost during a change of a saga.
    SagaUnanswered = "TV0066", DeadlineExceeded, Unknown, repeat,
        "it is not known whether the saga was changed", "retry the call: it is idempotent";
}

impl Code {
    /// Every code, ascending.
    pub const fn all() -> &'static [Self] {
        Self::ALL
    }

    /// The stable code, such as `TV0013`.
    pub const fn as_str(self) -> &'static str {
        self.row().code
    }

    /// The code with this stable text.
    pub fn from_text(text: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|code| code.as_str() == text)
    }

    /// Its gRPC code.
    pub const fn grpc(self) -> tonic::Code {
        self.row().grpc
    }

    /// Whether the transaction in the request was applied. A [`Failure`](super::Failure) can
    /// override this.
    pub const fn applied(self) -> Applied {
        self.row().applied
    }

    /// Whether the same call may succeed after a pause, at this or another replica. If the outcome
    /// is unknown, repeat it with the same id and content.
    pub const fn is_retryable(self) -> bool {
        self.row().retryable
    }

    /// What the code means, in a few words.
    pub const fn title(self) -> &'static str {
        self.row().title
    }

    /// What to do next.
    pub const fn next(self) -> &'static str {
        self.row().next
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_numbered_without_gaps_and_read_back() {
        for (at, code) in Code::all().iter().enumerate() {
            assert_eq!(code.as_str(), format!("TV{:04}", at + 1));
            assert_eq!(Code::from_text(code.as_str()), Some(*code));
            assert!(!code.title().is_empty() && !code.next().is_empty());
        }
        assert_eq!(Code::from_text("TV9999"), None);
    }

    #[test]
    fn every_code_has_a_page_with_the_same_text() {
        let docs = std::path::PathBuf::from("../../docs/errors");
        let index = std::fs::read_to_string(docs.join("README.md")).unwrap();
        for code in Code::all() {
            let page = std::fs::read_to_string(docs.join(format!("{code}.md"))).unwrap();
            assert!(page.contains(code.title()), "{code}: the title");
            let applied = format!("**Applied:** {}", code.applied());
            assert!(page.contains(&applied), "{code}: {applied}");
            assert!(
                index.contains(&format!("[{code}]({code}.md)")),
                "{code}: the index"
            );
        }
    }
}
