//! The messages between the owner task and the rest of the process: requests to the owner ([`Input`]),
//! its answers, and the outcomes that it broadcasts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use triumvir_protocol::{
    AbortCause, AuditEntry, Decision, Digest, DiskId, Ended, Incarnation, LogMark, Logout, Message,
    ParticipantId, Payload, Record, Register, RegistrationRefused, Reply, TxnId,
};
use triumvir_replication::ReplicatedLog;
use triumvir_transport::Origin;
use triumvir_wire::{ApiError, Charge, v1};

use crate::state::commit::Commit;
use crate::state::copies::CopyCall;
use crate::state::outside::OutsideCall;
use crate::state::sagas::SagaCall;

/// The answer to a client's call about one transaction.
///
/// When this replica does not lead, or stops leading, the owner drops the reply channel and sends no answer.
/// If the transaction has already started, the next leader continues it.
#[derive(Debug)]
pub(crate) enum Answered {
    /// The transaction is committed.
    Committed {
        /// The results of each participant's operations.
        results: BTreeMap<ParticipantId, Payload>,
        /// Participants that had not confirmed the commit when the caller's wait ended.
        applying: Vec<ParticipantId>,
        ended_otherwise: Parts,
    },
    /// The transaction is aborted.
    Aborted {
        cause: AbortCause,
        ended_otherwise: Parts,
    },
    /// The request was refused before its participants were asked.
    Refused(ApiError),
    /// Any other reply of the coordinator.
    Reply(Reply),
    /// The transaction has ended according to the applied log.
    Ended {
        ended: Ended,
        ended_otherwise: Parts,
    },
    /// Refused: too many records are open. No transaction was started.
    TooManyOpen,
    /// The PreCommit record of a carried transaction is applied.
    Recorded,
    /// Refused: the memory budget is used up. No transaction was started.
    MemoryBudget,
    /// Refused: the replica is draining. No transaction was started.
    Draining,
    /// Too many callers wait for answers. The transaction is in progress or has ended, so the caller
    /// must ask for its outcome later.
    Crowded,
    /// Refused: a participant cannot take part now. No transaction was started.
    Away {
        participant: ParticipantId,
        since: Duration,
        why: String,
    },
    /// Refused: work is prepared at participants that the request does not name. No transaction was started.
    NotNamed(Prepared),
    /// The transaction is forgotten, but this work is still prepared for it.
    Expired(Prepared),
}

/// Work that applications have prepared: the participant, and the name in its store.
pub(crate) type Prepared = Vec<(ParticipantId, String)>;

/// The parts that did not end as decided. For each participant: how its part ended.
pub(crate) type Parts = BTreeMap<ParticipantId, Arc<str>>;

/// The result of a registration.
#[derive(Clone, Debug)]
pub(crate) struct Registered {
    pub(crate) participant: ParticipantId,
    /// A number that grows with each start of the participant.
    pub(crate) incarnation: Incarnation,
    /// When the name was first registered, in milliseconds since the Unix epoch.
    pub(crate) name_since_millis: u64,
    /// Former participants of this name that are replaced and not removed.
    pub(crate) replaced: Vec<ParticipantId>,
    /// The open records of commits for which its vote was carried.
    pub(crate) carried: Vec<TxnId>,
    /// Those for which it has voted itself.
    pub(crate) voted: Vec<TxnId>,
}

/// Why a participant is not registered.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RegistrationError {
    /// The replicated state refuses it.
    Refused(RegistrationRefused),
    /// The folder was registered before, but never in this cluster.
    UnknownFolder,
    /// The folder is an old copy: it lacks this transaction, on which the participant has voted.
    Lacks(TxnId),
    /// The journal is an old copy: it has `number`, and has had `known`.
    OldJournal { number: u64, known: u64 },
}

/// A participant's call to register.
#[derive(Debug)]
pub(crate) struct RegisterCall {
    pub(crate) register: Register,
    /// The highest transaction that the data folder knows or has forgotten.
    pub(crate) newest: Option<TxnId>,
    /// The number of its journal, if that is in a database and must be compared.
    pub(crate) journal_number: Option<u64>,
    /// How far it has seen the log of its cluster.
    pub(crate) seen: Option<LogMark>,
    /// The URI in the participant's certificate, or an empty text.
    pub(crate) by: Arc<str>,
    pub(crate) reply: oneshot::Sender<Result<Registered, RegistrationError>>,
}

/// An operator's call to drain a participant, or to resume it.
#[derive(Debug)]
pub(crate) struct DrainCall {
    pub(crate) name: Arc<str>,
    pub(crate) drained: bool,
    /// The URI in the operator's certificate, or an empty text.
    pub(crate) by: Arc<str>,
    pub(crate) reply: oneshot::Sender<Option<()>>,
}

/// A call that one record carries out, and its entry in the audit log.
#[derive(Debug)]
pub(crate) struct AuditedCall {
    pub(crate) record: Record,
    /// The URI in the caller's certificate, or an empty text.
    pub(crate) by: String,
    pub(crate) action: String,
    pub(crate) reply: oneshot::Sender<()>,
}

/// An operator's call about transactions from before a restore.
#[derive(Debug)]
pub(crate) struct LostCall {
    pub(crate) action: LostAction,
    /// The URI in the operator's certificate, or an empty text.
    pub(crate) by: Arc<str>,
    /// The action for the audit log.
    pub(crate) text: String,
    pub(crate) reply: oneshot::Sender<Result<v1::LostResponse, ApiError>>,
}

/// What the operator wants.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LostAction {
    List,
    Decide {
        txn: TxnId,
        outcome: Decision,
        /// Its participants that are not connected are lost for good, and are removed first.
        without_missing: bool,
    },
    Close {
        /// Participants that have not come back are lost for good.
        without_missing: bool,
    },
}

/// A call to decide no commit at some participants for a moment.
#[derive(Debug)]
pub(crate) struct HoldCall {
    pub(crate) id: u128,
    pub(crate) participants: Vec<String>,
    pub(crate) at_most: Duration,
    /// Answered when readers see every earlier commit.
    pub(crate) reply: oneshot::Sender<Result<(), ApiError>>,
}

/// The participant that an operator wants to remove.
#[derive(Clone, Debug)]
pub(crate) enum ParticipantSelector {
    /// The participant that has this name now.
    Name(String),
    /// The participant with this id.
    Id(ParticipantId),
}

/// The consequences of a participant's removal, before or after it.
#[derive(Clone, Debug)]
pub(crate) struct RemovalReport {
    pub(crate) participant: ParticipantId,
    pub(crate) name: String,
    /// How many open records the participant has not confirmed.
    pub(crate) records: usize,
    /// The oldest of these records.
    pub(crate) oldest: Option<TxnId>,
    /// Whether the participant has a session at this replica.
    pub(crate) session: bool,
    /// Whether the participant is removed already.
    pub(crate) removed: bool,
}

/// The first message of a participant's session. Its version and cluster name are checked already.
#[derive(Clone, Debug)]
pub(crate) struct Hello {
    pub(crate) participant: ParticipantId,
    pub(crate) incarnation: Incarnation,
    pub(crate) disk: DiskId,
    /// Whether it proves its lock when it is asked to.
    pub(crate) proves: bool,
    /// The other participants that it has ever known.
    pub(crate) peers: Arc<[(ParticipantId, String)]>,
    /// How far it has seen the log of its cluster.
    pub(crate) seen: Option<LogMark>,
}

/// Why a session is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionRefused {
    /// This replica has not applied the participant's registration. It may still do so, when the log
    /// entry arrives.
    Unknown,
    /// The participant is registered with another data folder.
    OtherDisk,
    /// A newer process of the participant has registered or has a session.
    Superseded,
    /// The participant's data folder was declared lost, and another one has its name.
    Replaced,
    /// An operator has removed the participant.
    Removed,
    /// The replica is draining.
    Draining,
}

/// A frame, or the error that ends the session, in the queue of a participant's session.
#[derive(Debug)]
pub(crate) struct QueuedFrame {
    pub(crate) frame: Result<v1::CoordinatorFrame, Status>,
    /// The frame's size, in the budget of the process and in that of the session.
    pub(crate) _charges: [Charge; 2],
}

/// An open session.
#[derive(Debug)]
pub(crate) struct Opened {
    /// Distinguishes this session from earlier sessions of the same participant.
    pub(crate) serial: u64,
    /// Cancelled when the owner has closed the session.
    pub(crate) closed: CancellationToken,
}

/// What a participant reports about itself.
#[derive(Debug)]
pub(crate) enum Report {
    /// Whether an operator has drained it.
    Drained(bool),
    /// Why its store cannot be used now. Empty if it can.
    Trouble(String),
    /// All that it knows to be wrong with its store.
    Findings(Vec<v1::Finding>),
    /// How applications recognise its store.
    Identity(String),
    /// Whether they may carry its vote.
    Offer(Box<v1::CarriedOffer>),
    /// It has proved its lock, as it was asked to with this number.
    Proof(u64),
    /// What applications have prepared for this transaction without a vote.
    Unclaimed(TxnId, Vec<String>),
    /// Its answer to a question about the time before a restore.
    Lost(Box<v1::LostReport>),
}

/// What the sessions say about the participants' stores, by the participant's name.
#[derive(Debug, Default)]
pub(crate) struct Stores {
    /// For how long it has been away, and why.
    pub(crate) away: std::collections::BTreeMap<String, String>,
    /// How applications recognise it.
    pub(crate) identities: std::collections::BTreeMap<String, String>,
    /// How they carry its vote, or why they cannot.
    pub(crate) offers: std::collections::BTreeMap<String, Result<v1::CarriedStatements, String>>,
}

/// Which transactions to list.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ListQuery {
    /// Include ended transactions.
    pub(crate) ended: bool,
    /// List the latest failed transactions instead.
    pub(crate) failed: bool,
    /// List the latest commits instead.
    pub(crate) committed: bool,
    pub(crate) limit: usize,
    pub(crate) after: Option<TxnId>,
}

/// The state of this replica: what it has applied, and its participants.
#[derive(Debug, Default)]
pub(crate) struct ReplicaStatus {
    pub(crate) cluster_id: String,
    pub(crate) latencies: Vec<v1::Latency>,
    pub(crate) epoch: u64,
    pub(crate) horizon: TxnId,
    pub(crate) undecided: usize,
    pub(crate) open: usize,
    pub(crate) ended: usize,
    pub(crate) oldest_in_doubt_millis: Option<u64>,
    pub(crate) participants: Vec<v1::ParticipantStatus>,
    pub(crate) copies: Vec<v1::ParticipantCopies>,
    pub(crate) feature_level: u32,
    pub(crate) minutes: Vec<v1::Minute>,
    pub(crate) losses: Vec<v1::Loss>,
    pub(crate) restore_unfinished: bool,
    pub(crate) ended_otherwise: Vec<bytes::Bytes>,
    pub(crate) facts: triumvir_findings::Facts,
}

/// The outcome of one transaction, broadcast to watchers as soon as this replica knows it.
#[derive(Clone, Debug)]
pub(crate) struct OutcomeEvent {
    pub(crate) txn: TxnId,
    pub(crate) decision: Decision,
    pub(crate) cause: Option<AbortCause>,
    /// Microseconds since the Unix epoch.
    pub(crate) at_micros: u64,
}

/// The place of a reader in the order of commits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CommitPlace {
    /// The reader has seen all commits up to `txn`.
    Found { position: u64, txn: TxnId },
    /// The reader has missed commits that are forgotten.
    Forgotten,
    /// This replica has applied no commit with this id. It may still do so.
    Unknown,
}

/// One message to the owner.
#[derive(Debug)]
pub(crate) enum Input {
    /// Replication has started.
    Started(ReplicatedLog),
    /// A limited client wants to commit or abort under this id.
    Access {
        txn: TxnId,
        origin: Origin,
        reply: oneshot::Sender<Result<Arc<()>, ApiError>>,
    },
    /// A client wants to commit.
    Commit(Box<Commit>),
    /// A call about outside resources.
    Outside(Box<OutsideCall>),
    /// A call about sagas.
    Saga(Box<SagaCall>),
    /// A client asks for an outcome.
    Outcome {
        txn: TxnId,
        /// Abort the transaction if it has no record.
        decide: bool,
        reply: oneshot::Sender<Answered>,
    },
    /// A client wants to abort.
    Abort {
        txn: TxnId,
        /// Participants to notify even if they were never asked to vote.
        tell: Vec<ParticipantId>,
        reply: oneshot::Sender<Answered>,
    },
    /// A participant's process has started.
    Register(RegisterCall),
    /// A participant reports that its part did not end as decided. The reply is sent after the report
    /// is recorded in the log.
    EndedOtherwise {
        txn: TxnId,
        participant: ParticipantId,
        how: Arc<str>,
        reply: oneshot::Sender<()>,
    },
    /// An operator removes a participant, or without `force` only asks for the consequences. The
    /// answer is `None` if there is no such participant.
    Remove {
        selector: ParticipantSelector,
        force: bool,
        reply: oneshot::Sender<Option<RemovalReport>>,
    },
    /// An operator wants a participant to refuse new transactions, or to accept them again. The reply says whether
    /// that is recorded. It is `None` if there is no such participant.
    DrainParticipant(DrainCall),
    /// An operator asks about transactions from before a restore.
    Lost(LostCall),
    /// Somebody wants to take snapshots of several participants.
    Hold(HoldCall),
    /// The snapshots are taken. The reply says whether the hold stood until now.
    EndHold {
        id: u128,
        by: Origin,
        reply: oneshot::Sender<bool>,
    },
    /// An operator asks for something. The reply is sent after this is recorded in the log.
    Audit {
        /// The URI in the operator's certificate, or an empty text.
        by: Arc<str>,
        action: Arc<str>,
        reply: oneshot::Sender<()>,
    },
    /// Proposes a record that only informs operators, with an entry in the audit log. Answered when both are applied.
    Audited(Box<AuditedCall>),
    /// List what operators have asked for.
    ListAudit {
        reply: oneshot::Sender<Vec<AuditEntry>>,
    },
    /// Whom operators have shut out.
    ListRevocations(oneshot::Sender<v1::Revocations>),
    /// A person logs out of the console. Answered when that is applied.
    LogOut(Logout, oneshot::Sender<()>),
    /// Tell what an application must know before it works in the participants' stores.
    Stores {
        /// The participants whose offers are wanted.
        carried: Vec<String>,
        reply: oneshot::Sender<Stores>,
    },
    /// Describe one transaction.
    Describe {
        txn: TxnId,
        reply: oneshot::Sender<v1::TransactionDescription>,
    },
    /// List transactions.
    List {
        query: ListQuery,
        reply: oneshot::Sender<v1::ListResponse>,
    },
    /// Find the place of a reader that has seen all commits up to `after`, or wants only new ones.
    FindCommit {
        after: Option<TxnId>,
        reply: oneshot::Sender<CommitPlace>,
    },
    /// Read the next commits after this position. The answer is `None` if the first of them is forgotten.
    ReadCommits {
        after: u64,
        reply: oneshot::Sender<Option<Vec<TxnId>>>,
    },
    /// Report the status of this replica.
    Status {
        reply: oneshot::Sender<ReplicaStatus>,
    },
    /// A participant opens a session.
    Open {
        hello: Hello,
        /// The version of the participant's program, for people.
        program: String,
        frames: mpsc::Sender<QueuedFrame>,
        reply: oneshot::Sender<Result<Opened, SessionRefused>>,
    },
    /// A participant has sent messages.
    Frame {
        participant: ParticipantId,
        serial: u64,
        /// Zero unless its journal is in a database.
        journal_number: u64,
        messages: Vec<(TxnId, Digest, Message)>,
    },
    /// A copy of a participant says what it does. The reply has its standing and its orders.
    Announce {
        copy: Box<v1::AnnounceRequest>,
        reply: oneshot::Sender<v1::AnnounceResponse>,
    },
    /// Another call of a copy, or for one.
    Copy(Box<CopyCall>),
    /// A participant reports about itself, beside the messages of the protocol.
    Report {
        participant: ParticipantId,
        serial: u64,
        report: Report,
    },
    /// A participant's session has ended.
    Closed {
        participant: ParticipantId,
        serial: u64,
    },
    /// The time by which the horizon moves, in milliseconds since the Unix epoch.
    Clock { steady_millis: u64 },
    /// Every member supports this feature level.
    FeatureLevel { level: u32 },
    /// Draining has begun. This message wakes the owner, which then starts no new transactions.
    Drain,
    /// Close all sessions.
    EndSessions,
}
