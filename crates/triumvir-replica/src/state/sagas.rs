//! The requests to the owner task about sagas. Only the leader answers them.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;
use triumvir_protocol::TxnId;
use triumvir_protocol::sagas::{Claimant, Progress, Release, SagaName, SagaRecord, Tags};
use triumvir_transport::Origin;
use triumvir_wire::sagas::Worker;
use triumvir_wire::{ApiError, v1};

use super::commit::Passed;
use super::trace_parent::TraceParent;

pub(crate) type Answer<T> = oneshot::Sender<Result<T, ApiError>>;

/// One call. Its content is checked already.
#[derive(Debug)]
pub(crate) enum SagaCall {
    Change(Change, Answer<v1::SagaDescription>),
    /// The claim is dropped unless it gets the first step of the saga that starts.
    StartAndClaim(Change, Answer<v1::SagaDescription>, WorkerCall),
    /// Answered when the saga has ended, or at that time.
    Describe(SagaName, Instant, Answer<v1::SagaDescription>),
    /// If the search takes too long, it comes back, and must be sent again.
    List(Search, Answer<ControlFlow<v1::ListSagasResponse, Search>>),
    /// The schedules of a kind, after this change of one.
    Schedules(Arc<str>, Option<Change>, Answer<v1::SagaSchedulesResponse>),
    /// An attempt of this kind, and its progress.
    Heartbeat(
        Arc<str>,
        TxnId,
        Option<Progress>,
        Answer<v1::HeartbeatResponse>,
    ),
    /// A run of this kind of sagas reports while its last step goes on.
    Passed(
        Arc<str>,
        TxnId,
        Vec<Arc<str>>,
        Answer<v1::HeartbeatResponse>,
    ),
    /// With an operator's action, it first withdraws the plans whose workers are gone.
    Plans(Arc<str>, Option<Action>, Answer<v1::SagaPlansResponse>),
    Claim(WorkerCall),
    /// The attempts of this kind. The answer has those that are lost.
    Renew(Arc<str>, Vec<TxnId>, Answer<Vec<TxnId>>),
    AdvanceClock(ClockCall),
    /// Answered when the record is applied, whatever it has done.
    Release(ReleaseCall),
}

/// A list of sagas that is being made.
#[derive(Debug)]
pub(crate) struct Search {
    pub(crate) request: v1::ListSagasRequest,
    /// The last name that was looked at.
    pub(crate) searched: SagaName,
    /// One more than the request's limit at most, with their starts if it orders by those.
    pub(crate) found: BTreeSet<(u64, SagaName)>,
}

/// A record that an application or an operator asks for, about one saga or schedule.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    pub(crate) name: SagaName,
    pub(crate) record: SagaRecord,
    pub(crate) audit: Option<Action>,
    pub(crate) tags: Tags,
}

impl Change {
    pub(crate) fn new(name: SagaName, record: SagaRecord, audit: Option<Action>) -> Self {
        let tags = Tags::default();
        Self {
            name,
            record,
            audit,
            tags,
        }
    }

    /// With the id of its request.
    pub(crate) fn once(mut self, id: &str) -> Self {
        self.tags.once = Some(triumvir_protocol::sagas::hash(id) as u64);
        self
    }

    /// With the trace context of its request, if that is valid and sampled.
    pub(crate) fn traced(mut self, traceparent: &str) -> Self {
        self.tags.trace = TraceParent::sampled(traceparent).map(|parent| parent.to_string().into());
        self
    }
}

/// What the audit log says if a record is accepted.
#[derive(Clone, Debug)]
pub(crate) struct Action {
    pub(crate) by: Arc<str>,
    pub(crate) action: Arc<str>,
}

/// A worker gives up its attempt.
#[derive(Debug)]
pub(crate) struct ReleaseCall {
    pub(crate) txn: TxnId,
    pub(crate) how: Release,
    pub(crate) traceback: Option<Arc<str>>,
    pub(crate) passed: Passed,
    pub(crate) origin: Origin,
    pub(crate) reply: Answer<()>,
}

/// A worker that waits for an attempt.
#[derive(Debug)]
pub(crate) struct WorkerCall {
    pub(crate) worker: Arc<Worker>,
    /// Its name and lease.
    pub(crate) by: Claimant,
    /// The same when the call is retried.
    pub(crate) nonce: u64,
    pub(crate) wants: Wanted,
    pub(crate) since: Instant,
    pub(crate) until: Instant,
    pub(crate) reply: Answer<v1::ClaimResponse>,
}

/// Which attempt a claim is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Wanted {
    Any,
    /// The step that follows this attempt.
    After(TxnId),
    /// The first step of the saga that starts with the claim.
    First,
}

/// A test wants time to pass.
#[derive(Debug)]
pub(crate) struct ClockCall {
    /// How many milliseconds are still to be skipped.
    pub(crate) left: u64,
    /// The kinds for whose steps the clock waits, unless it waits for all.
    pub(crate) kinds: Option<Vec<Arc<str>>>,
    /// The call fails after so much real time without progress.
    pub(crate) wait: Duration,
    pub(crate) progressed: Instant,
    /// The time of the sagas afterwards.
    pub(crate) reply: Answer<u64>,
}

impl SagaCall {
    /// The transaction that the call names.
    pub(crate) fn txn(&self) -> Option<TxnId> {
        match self {
            Self::Change(change, _) | Self::StartAndClaim(change, ..) => match &change.record {
                SagaRecord::Start { txn, .. } => *txn,
                SagaRecord::Send { signal, .. } => signal.txn.map(|bound| bound.txn),
                _ => None,
            },
            Self::Release(ReleaseCall { txn, .. }) => Some(*txn),
            _ => None,
        }
    }
}

/// Checks that a limited certificate lists `ROLE.KIND`. The role is `saga` or `worker`.
pub(crate) fn permit(origin: &Origin, role: &str, kind: &str) -> Result<(), ApiError> {
    match origin.limited_client().and_then(|_| origin.identity()) {
        Some(caller) => Ok(caller.check_use(&format!("{role}.{kind}"))?),
        None => Ok(()),
    }
}
