//! The [`Resource`] trait: a store that can prepare changes and then commit or undo them.
//!
//! A resource sees only its own branches. Replicas, peers and ballots are the runtime's concern.

use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use triumvir_protocol::{Decision, NoReason, ParticipantKind, Payload, TxnId};

use crate::{Carrier, Finding, Write, Writes};

/// A store that takes part in transactions.
///
/// # The contract
///
/// A *branch* is what this store does for one transaction. For each branch the runtime calls
/// [`prepare`](Self::prepare) once. If that returns [`Prepared::Yes`], exactly one of
/// [`commit`](Self::commit) and [`abort`](Self::abort) follows, no matter how long it takes and how
/// often the process restarts in between. After [`Prepared::Read`], [`release`](Self::release)
/// follows, or `abort` if the vote came too late. After a [`Refusal`] nothing follows.
///
/// If the process dies during `prepare`, or before the vote is durable, `abort` follows after the next start. The
/// cluster may then ask for the same branch again, and `prepare` is called anew.
///
/// **Durability.** Before YES leaves this process, the branch's changes must be on stable storage,
/// together with the locks or checks that guarantee that they can still be applied: after YES the
/// store can no longer refuse. Likewise, the effect of a commit or an abort must be durable before
/// its result is reported. There are two ways:
///
/// - A store with its own files or its own database makes the changes durable *before* the call
///   returns, and returns no [`Write`].
/// - A store in the data directory's database returns a [`Write`]. It is committed together with the
///   journal's record, so the store and the journal never disagree, and one fsync is enough for
///   both.
///
/// **Isolation.** From prepare until the branch ends, no other branch and no other program may
/// change the data that the branch changed or read. The locks that ensure this are part of the
/// durable state.
///
/// **Idempotence.** `commit`, `abort` and `release` may be called for a branch that has already
/// ended or that the store does not know. This happens after a crash between the store's own commit
/// and the journal's record. The call must then succeed and change nothing. (If a store could lose
/// a prepared branch, it must be able to distinguish a branch that has ended from one that was
/// lost, for example by a marker that the commit writes. A lost branch is then an error.)
///
/// **Recovery.** [`recover`](Self::recover) is called once at each start, before any request is
/// served, with every branch that has not ended. From then on the store must protect these branches
/// again, with their changes *and their locks*. A store in the data directory restores both before
/// `recover` returns. An external store, such as a database, has kept them itself. It may be
/// unreachable at this time, and `recover` must not wait for it, because other participants may
/// need answers from this one. Later calls of `commit` and `abort` may take as long as they need.
///
/// **Branches prepared by the application.** A store may let applications prepare their own
/// transactions and ask Triumvir only for the commit. Such a branch can exist before
/// [`prepare`](Self::prepare) is called, and `prepare` may never be called for it.
/// [`refused`](Self::refused) names every transaction that will never commit here.
///
/// **Order and concurrency.** Calls for different branches overlap. All run on one task and must
/// not block it. Calls for one branch follow one another, except that [`cancel`](Self::cancel) may
/// come while `prepare` runs. [`Write`]s become durable in the order in which the calls that
/// returned them finished. So a call that has released locks must finish without waiting for
/// anything else. Otherwise a call that gets these locks could finish first.
///
/// **Errors.** If `commit`, `abort` or `release` fails, the error is logged and counted, and the
/// call is repeated with growing pauses until it succeeds: the decision is final. The runtime never
/// interrupts these calls. So a store that waits for another process must limit that time itself, and
/// return an error. Otherwise a lost connection can keep a branch from ending.
///
/// `triumvir conformance` tests whether a running participant keeps this contract, also when it is
/// killed.
///
/// # Example
///
/// A counter of tickets, kept in the data directory's own database.
///
/// ```no_run
#[doc = include_str!("../examples/tickets.rs")]
/// ```
pub trait Resource: Send + Sync + 'static {
    /// Describes this store to applications: its kind, whether a client that waits for the applied
    /// commit waits for this store too, and how an application prepares its own transaction.
    fn kind(&self) -> ParticipantKind {
        ParticipantKind {
            name: "service".into(),
            awaited: true,
            prepare: "".into(),
        }
    }

    /// Called when the cluster has accepted this start. Must not block.
    fn registered(&self, registered: Registered) {
        let _ = registered;
    }

    /// Called when this participant has refused `txn` or is about to record the refusal: what was
    /// prepared for it here will never be committed. Also called for transactions that the store
    /// does not know. Must not block.
    fn refused(&self, txn: TxnId) {
        let _ = txn;
    }

    /// Whether a crash before the vote needs no [`abort`](Self::abort). That holds if all prepared work is in the
    /// [`Write`] of the vote, or if the store finds and undoes such work itself. Otherwise the runtime records each
    /// branch before [`prepare`](Self::prepare), which costs an fsync.
    fn undoes_unvoted(&self) -> bool {
        false
    }

    /// Called just before [`prepare`](Self::prepare) with the client's span, as a W3C `traceparent`. Must not block.
    #[doc(hidden)]
    fn traced(&self, txn: TxnId, parent: String) {
        let _ = (txn, parent);
    }

    /// Called if this data directory replaces a lost one, after [`registered`](Self::registered). The lost directory had
    /// votes, so the store may have prepared work that this directory does not know. Returns once the store has
    /// recorded this work durably. Then the cluster stops waiting for the lost directory, and the store must finish
    /// the work as the cluster has decided.
    ///
    /// A store in the data directory has nothing to do: its data was lost together with the votes.
    fn inherit(&self) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Called when an operator drains this participant or resumes it, and at the start of a drained participant.
    /// The runtime refuses new work while it is drained. Must not block.
    fn drained(&self, drained: bool) {
        let _ = drained;
    }

    /// What is prepared in the store, if that can be more than the branches with a vote. An operator who drains
    /// this participant waits until it is nothing. While the store cannot tell, it returns one entry that says so.
    fn unfinished(&self) -> impl Future<Output = Vec<Unfinished>> + Send {
        async { Vec::new() }
    }

    /// Called when an operator ends `txn` as `ended`, which [`unfinished`](Self::unfinished) lists for a person. The
    /// store lets it go, as if it had ended so, and returns true. False if it cannot.
    fn settle(&self, txn: TxnId, ended: Decision) -> impl Future<Output = bool> + Send {
        let _ = (txn, ended);
        async { false }
    }

    /// Whether [`settle`](Self::settle) of `txn` decides about a batch of messages that the broker may have.
    #[doc(hidden)]
    fn is_in_open_batch(&self, txn: TxnId) -> bool {
        let _ = txn;
        false
    }

    /// Whether [`settle`](Self::settle) ends only a part of `txn`, and has stored that when it returns.
    #[doc(hidden)]
    fn settles_in_parts(&self, txn: TxnId) -> bool {
        let _ = txn;
        false
    }

    /// Why the store cannot be used now, for people. Called often, and must not block. After a few seconds the
    /// cluster refuses new transactions that name this participant, so that they lock nothing elsewhere.
    fn trouble(&self) -> Option<String> {
        None
    }

    /// What else is wrong with the store. The cluster shows it to operators, and refuses nothing because of it. Called
    /// often, and must not block.
    fn findings(&self) -> Vec<Finding> {
        Vec::new()
    }

    /// If applications work in the store on their own connections: the text by which they recognise it. Called often,
    /// and must not block.
    #[doc(hidden)]
    fn identity(&self) -> Option<String> {
        None
    }

    /// The names under which applications have prepared work for `txn` that no vote covers. The cluster asks
    /// before it answers a client, so that no answer is wrong about such work. If `txn` has committed here, this
    /// work came later: undo it and report it first. A store whose work comes only from commit requests has none.
    fn unclaimed(&self, txn: TxnId) -> impl Future<Output = Vec<String>> + Send {
        let _ = txn;
        async { Vec::new() }
    }

    /// Whether the journal is in [tables](crate::tables) of the database that also has the work. Then a commit there is
    /// its own record, which saves an fsync, and the store must implement [`has_committed`](Self::has_committed).
    fn holds_journal(&self) -> bool {
        false
    }

    /// Set if applications can carry their votes here. That needs [`holds_journal`](Self::holds_journal).
    #[doc(hidden)]
    fn carrier(&self) -> Option<Arc<dyn Carrier>> {
        None
    }

    /// Whether any work of the prepared branch of `txn` is committed in the store. `None` if the store can never tell:
    /// then this participant helps nobody to abort the transaction. Called after [`recover`](Self::recover), and only
    /// if [`holds_journal`](Self::holds_journal).
    ///
    /// # Errors
    ///
    /// An error prevents the start.
    fn has_committed(
        &self,
        txn: TxnId,
    ) -> impl Future<Output = Result<Option<bool>, ResourceError>> + Send {
        let _ = txn;
        async { Ok(None) }
    }

    /// Recovers the branches that have a vote and have not ended. See *Recovery* above.
    ///
    /// A returned [`Write`] becomes durable some time later. Use it only for cleaning up.
    ///
    /// # Errors
    ///
    /// An error prevents the start. If a store in the data directory does not know a branch, that is
    /// an error: the changes are lost, and this participant would report false outcomes.
    ///
    /// A branch that the store has already committed or undone must be accepted. This happens if
    /// the process ended between the store's own commit and the journal's record. The same commit
    /// or abort then follows again and must succeed.
    fn recover(
        &self,
        live: Vec<Recovered>,
    ) -> impl Future<Output = Result<Option<Write>, ResourceError>> + Send;

    /// Carries out `work` so that it can then be committed or undone.
    ///
    /// May wait, for example for locks. If `prepare` takes longer than the work timeout, the
    /// runtime calls [`cancel`](Self::cancel). `prepare` must return after that too.
    ///
    /// # Errors
    ///
    /// A refusal is the vote NO. The branch must have left no trace.
    fn prepare(
        &self,
        branch: BranchId,
        work: Payload,
    ) -> impl Future<Output = Result<Prepared, Refusal>> + Send;

    /// Applies the changes of a prepared branch and releases its locks.
    ///
    /// # Errors
    ///
    /// After an error, the runtime calls this again later.
    fn commit(
        &self,
        txn: TxnId,
    ) -> impl Future<Output = Result<Option<Write>, ResourceError>> + Send;

    /// Undoes a prepared branch and releases its locks. Also called after a `prepare` that returned
    /// YES or READ too late, because the transaction was aborted while it ran, or with results that
    /// are too large. The [`Write`] of such a `prepare` was not carried out.
    ///
    /// # Errors
    ///
    /// After an error, the runtime calls this again later.
    fn abort(
        &self,
        txn: TxnId,
    ) -> impl Future<Output = Result<Option<Write>, ResourceError>> + Send;

    /// Asks a running `prepare` to return soon, because its result is no longer needed. If it does
    /// not return a refusal, [`abort`](Self::abort) follows.
    fn cancel(&self, txn: TxnId) -> impl Future<Output = ()> + Send {
        let _ = txn;
        async {}
    }

    /// Releases the shared locks of a branch that voted [`Prepared::Read`]. Its transaction has
    /// committed or aborted.
    ///
    /// A returned [`Write`] becomes durable some time later. Use it only for cleaning up.
    ///
    /// # Errors
    ///
    /// After an error, the runtime calls this again later.
    fn release(
        &self,
        txn: TxnId,
    ) -> impl Future<Output = Result<Option<Write>, ResourceError>> + Send {
        let _ = txn;
        async { Ok(None) }
    }
}

/// What a resource gets when the cluster has accepted a start.
#[derive(Clone, Debug)]
pub struct Registered {
    /// When the cluster first registered this participant's name, by the cluster's clock.
    pub name_since: SystemTime,
    /// For writes that belong to no branch.
    pub writes: Writes,
}

/// Work that has not ended. It keeps a drained participant from being idle.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Unfinished {
    /// Its transaction. `None` if it was prepared under a name that contains no id.
    pub txn: Option<TxnId>,
    /// What it waits for, for people.
    pub waits_for: String,
    /// Whether only a person can decide how it must end.
    pub for_a_person: bool,
}

/// Identifies a branch.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct BranchId {
    /// Its transaction.
    pub txn: TxnId,
    /// The id of the transaction's first attempt. It shows how old the transaction is: a smaller id
    /// is older.
    pub age: TxnId,
}

/// The vote of a resource.
#[derive(Debug)]
pub enum Prepared {
    /// YES: the changes are prepared and can be committed or undone.
    Yes {
        /// The results that the client gets together with the outcome.
        results: Payload,
        /// What must become durable together with the vote. Only for a store in the data directory's
        /// database.
        write: Option<Write>,
    },
    /// READ: the branch changes nothing. The data that it read must not change until
    /// [`Resource::release`].
    Read {
        /// The results that the client gets together with the outcome.
        results: Payload,
        /// What must become durable together with the vote, so that the shared locks can be
        /// restored after a restart. Only for a store in the data directory's database.
        write: Option<Write>,
    },
}

/// The vote NO, with its reason.
#[derive(Clone, PartialEq, Eq, Hash, Debug, thiserror::Error)]
#[error("{code}: {detail}")]
pub struct Refusal {
    /// A stable code for programs, such as `minimum`.
    pub code: String,
    /// A description for people.
    pub detail: String,
    /// Whether the same request may succeed in a new transaction, for example after a lock
    /// conflict.
    pub retryable: bool,
}

impl Refusal {
    /// A refusal that is not worth a retry.
    pub fn new(code: impl Into<String>, detail: impl Into<String>) -> Self {
        Self {
            code: code.into(),
            detail: detail.into(),
            retryable: false,
        }
    }

    /// Marks the refusal as retryable.
    #[must_use]
    pub fn retryable(self) -> Self {
        Self {
            retryable: true,
            ..self
        }
    }
}

impl From<Refusal> for NoReason {
    fn from(refusal: Refusal) -> Self {
        Self::Resource {
            code: refusal.code.into(),
            detail: refusal.detail.into(),
            retryable: refusal.retryable,
        }
    }
}

/// A branch that had a vote before the restart and has not ended.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Recovered {
    /// The branch.
    pub branch: BranchId,
    /// How far it has come.
    pub state: RecoveredState,
}

/// How far a recovered branch has come.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum RecoveredState {
    /// Voted YES; commit or abort will follow.
    Prepared,
    /// Voted YES; commit will follow.
    PreCommitted,
    /// Voted READ; release will follow.
    Read,
}

/// The failure of a call of a resource. The runtime repeats the call, except
/// [`recover`](Resource::recover): its failure prevents the start.
#[derive(Debug)]
pub struct ResourceError(Box<dyn std::error::Error + Send + Sync>);

impl ResourceError {
    /// Creates an error from its cause or from a text.
    pub fn new(cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self(cause.into())
    }
}

impl fmt::Display for ResourceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the resource failed: {}", self.0)
    }
}

impl std::error::Error for ResourceError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.0.source()
    }
}
