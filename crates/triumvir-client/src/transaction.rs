//! Builds a transaction and commits it.

use std::time::{Duration, Instant};

use triumvir_protocol::{Mode, TxnId};
use triumvir_wire::{Code, Failure, limits, message, v1};

use crate::commit::{self, Attempt};
use crate::{Client, CommitError, Committed, Part};

/// A transaction. Nothing is sent before [`Transaction::commit`].
#[derive(Clone, Debug)]
#[must_use = "a transaction does nothing before it is committed"]
pub struct Transaction {
    client: Client,
    parts: Vec<(String, Part)>,
    /// The first participant with parts that cannot be combined. Such a transaction is refused.
    twice: Option<String>,
    mode: Mode,
    id: Option<TxnId>,
    /// Whether the id is new, so that no earlier call can have used it.
    pub(crate) fresh: bool,
    replaceable: bool,
    first_attempt: Option<TxnId>,
    deadline: Option<Instant>,
    retry_conflicts: bool,
    wait: Option<Wait>,
    trace_parent: String,
    carried: Option<v1::CarriedVotes>,
    not_carried: String,
}

/// When [`Transaction::commit`] returns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wait {
    /// When the transaction is decided. The participants apply it a moment later.
    Decided,
    /// When all participants have applied the transaction, so that the caller can read what it
    /// wrote. If that takes longer than one second after the decision, `commit` returns anyway, and
    /// [`Committed::applying`] names the participants that have not applied it yet.
    Applied,
}

impl Wait {
    fn into_wire(self) -> i32 {
        let wait = match self {
            Self::Decided => v1::Wait::Decided,
            Self::Applied => v1::Wait::Applied,
        };
        wait.into()
    }
}

impl Transaction {
    pub(crate) fn new(client: Client) -> Self {
        Self {
            client,
            parts: Vec::new(),
            twice: None,
            mode: Mode::ThreePhase,
            id: None,
            fresh: true,
            replaceable: false,
            first_attempt: None,
            deadline: None,
            retry_conflicts: false,
            wait: None,
            trace_parent: String::new(),
            carried: None,
            not_carried: String::new(),
        }
    }

    /// Adds work at a participant. Several calls for the same participant can add key-value
    /// operations, SQL statements, messages or named prepared pieces, but only one of these kinds. Any other
    /// [`Part`] must be the only one for its participant.
    pub fn at(mut self, participant: impl Into<String>, part: impl Into<Part>) -> Self {
        let participant = participant.into();
        match self.parts.iter_mut().find(|(name, _)| *name == participant) {
            Some((_, known)) => {
                if known.join(part.into()).is_err() {
                    self.twice.get_or_insert(participant);
                }
            }
            None => self.parts.push((participant, part.into())),
        }
        self
    }

    /// Sets the commit protocol. Default: [`Mode::ThreePhase`].
    pub fn mode(mut self, mode: Mode) -> Self {
        self.mode = mode;
        self
    }

    /// Sets what [`Transaction::commit`] waits for. Default: [`Wait::Applied`] if a part has prepared
    /// work, SQL, messages or a JSON document, else [`Wait::Decided`].
    pub fn wait(mut self, wait: Wait) -> Self {
        self.wait = Some(wait);
        self
    }

    /// Names the span of the caller, as a W3C `traceparent`. If it is sampled, the cluster adds spans below it.
    pub fn trace_parent(mut self, trace_parent: impl Into<String>) -> Self {
        self.trace_parent = trace_parent.into();
        self
    }

    /// The votes that the application carries, and why they are not proved, for the crate `triumvir`.
    #[doc(hidden)]
    pub fn votes(mut self, carried: Option<v1::CarriedVotes>, not_carried: String) -> Self {
        (self.carried, self.not_carried) = (carried, not_carried);
        self
    }

    /// Sets the id. Draw it with [`draw_txn`](crate::draw_txn). By default each transaction gets a new id.
    ///
    /// Committing again with the same id and content is safe and returns the same outcome. So an
    /// application that stores the id before it commits can find out the outcome after its own
    /// crash.
    pub fn id(mut self, txn: TxnId) -> Self {
        (self.id, self.fresh, self.replaceable) = (Some(txn), false, false);
        self
    }

    /// Like [`Transaction::id`], for a new id that no earlier call has used. Then a refusal means
    /// that nothing was applied. With [`Transaction::id`], the outcome can be unknown after a
    /// refusal, because an earlier call may have succeeded.
    pub fn fresh_id(mut self, txn: TxnId) -> Self {
        (self.id, self.fresh, self.replaceable) = (Some(txn), true, false);
        self
    }

    /// Like [`Transaction::fresh_id`], but the transaction may get a later id: after a restore, or after its clocks were
    /// ahead, the cluster refuses ids of the next minutes. The result says which id it was. Prepare nothing under `txn`
    /// yourself.
    pub fn suggested_id(mut self, txn: TxnId) -> Self {
        (self.id, self.fresh, self.replaceable) = (Some(txn), true, true);
        self
    }

    /// Sets the id of the first attempt at the same work. In a conflict the older transaction wins.
    /// With this id, all attempts are as old as the first one, so one of them wins in the end.
    /// [`Transaction::retry_conflicts`] does this by itself.
    pub fn first_attempt(mut self, txn: TxnId) -> Self {
        self.first_attempt = Some(txn);
        self
    }

    /// Sets the timeout. Default: the timeout of the client.
    pub fn timeout(self, timeout: Duration) -> Self {
        let now = Instant::now();
        // A timeout that overflows becomes one year.
        let deadline = now
            .checked_add(timeout)
            .unwrap_or(now + Duration::from_secs(31_536_000));
        self.deadline(deadline)
    }

    /// Sets the deadline. Default: now plus the timeout of the client.
    pub fn deadline(mut self, deadline: Instant) -> Self {
        self.deadline = Some(deadline);
        self
    }

    /// Tries the same work again under a new id if the transaction is aborted for a cause that may
    /// pass, such as a lock conflict ([`AbortCause::is_retryable`]). Repeats that with short pauses
    /// until the deadline.
    ///
    /// A transaction with [`Transaction::id`] or [`Transaction::fresh_id`] is not retried, because that id would
    /// then say *aborted* about work that is committed. Its caller gets the conflict.
    ///
    /// [`AbortCause::is_retryable`]: crate::AbortCause::is_retryable
    pub fn retry_conflicts(mut self) -> Self {
        self.retry_conflicts = true;
        self
    }

    /// Commits the transaction. `Ok` means that it is committed for good.
    ///
    /// Failed calls are repeated until the deadline, at the same or at another replica, always with
    /// the same id and content, so that nothing is applied twice. If you drop the future, the
    /// outcome is unknown.
    ///
    /// # Errors
    ///
    /// The transaction was not committed, or its outcome is unknown: see [`CommitError`].
    pub async fn commit(self) -> Result<Committed, CommitError> {
        let client = self.client.clone();
        let deadline = self.deadline.map_or_else(|| client.deadline(), Into::into);
        let attempt = Attempt {
            txn: self.id.unwrap_or_else(|| client.replicas().ids.draw()),
            drawn: self.fresh,
            replaceable: self.replaceable || self.id.is_none(),
            first_attempt: self.first_attempt,
        };
        let retry = self.retry_conflicts && attempt.replaceable;
        let request = self.into_request()?;
        commit::commit(client.replicas(), request, attempt, retry, deadline).await
    }

    /// The request without its ids. Refuses a transaction that is not valid or too large.
    pub(crate) fn into_request(self) -> Result<v1::CommitRequest, Failure> {
        if let Some(name) = self.twice {
            let what = format!("the parts for {name} are of different kinds");
            return Err(Failure::new(Code::ParticipantTwice, what));
        }
        if self.parts.is_empty() {
            return Err(Code::NoParticipants.into());
        }
        if self.parts.len() > limits::PARTICIPANTS_MAX {
            let (found, max) = (self.parts.len(), limits::PARTICIPANTS_MAX);
            let what = format!("{found} participants; the maximum is {max}");
            return Err(Failure::new(Code::TooManyParticipants, what));
        }
        let mut size = 0;
        let mut applied = false;
        let mut parts = Vec::with_capacity(self.parts.len());
        for (participant, part) in self.parts {
            applied |= part.is_awaited();
            let payload = part.into_payload()?;
            let (found, max) = (payload.len(), limits::PAYLOAD_BYTES_MAX);
            if found > max {
                let what = format!("{participant}: {found} bytes; the maximum is {max}");
                return Err(Failure::new(Code::PayloadTooLarge, what));
            }
            size += participant.len() + found + PART_OVERHEAD_BYTES;
            parts.push(v1::Part {
                participant,
                payload,
            });
        }
        if size > limits::REQUEST_BYTES_MAX {
            let what = format!("{size} bytes; the maximum is {}", limits::REQUEST_BYTES_MAX);
            return Err(Failure::new(Code::RequestTooLarge, what));
        }
        let mode = message::mode_wire(self.mode);
        let wait = self.wait.unwrap_or(match applied {
            true => Wait::Applied,
            false => Wait::Decided,
        });
        Ok(v1::CommitRequest {
            mode,
            parts,
            wait: wait.into_wire(),
            trace_parent: self.trace_parent,
            carried: self.carried,
            not_carried: self.not_carried,
            ..Default::default()
        })
    }
}

/// An upper bound for the encoded size of a part without its payload and name.
const PART_OVERHEAD_BYTES: usize = 64;
