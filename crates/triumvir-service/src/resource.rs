//! The adapter's [`Resource`]: turns votes and decisions into calls of the service.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder};
use bytes::Bytes;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};
use triumvir_adapter::malformed;
use triumvir_participant::{
    BranchId, Config, DataFolder, Decision, Finding, Lease, Payload, Prepared, Recovered, Refusal,
    Registered, Resource, ResourceError, TxnId, Unfinished, Write, WriteError,
};
use triumvir_wire::v1::ServiceBranch;

use crate::client::{Answer, Arrived, Call, Client};
use crate::ledger::{self, Ledger};
use crate::open::OpenCalls;
use crate::outage::Outage;
use crate::stages::{Stage, Stages, is_forgotten};
use crate::{ServiceConfig, StartError};

/// How long a failing `prepare` is repeated before the vote is NO. Other participants hold locks in the
/// meantime, and the cluster waits five seconds for a vote.
const PREPARE_MAX: Duration = Duration::from_secs(3);
/// After this time, the vote is NO if `prepare` has failed, even if it is just being repeated. Later, the cluster would
/// not hear the reason.
const FAILING_MAX: Duration = Duration::from_secs(4);
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// A service that takes part in transactions.
#[derive(Clone, Debug)]
pub struct Service(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    client: Arc<Client>,
    outage: Arc<Outage>,
    ledger: Ledger,
    lease: Lease,
    stages: Stages,
    open: OpenCalls,
    is_drained: AtomicBool,
    /// What the data folder had at the start, until it is compared with the journal.
    found: Mutex<Vec<(TxnId, ServiceBranch)>>,
}

/// This participant's part of a commit request.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Part {
    request: Box<RawValue>,
}

impl Service {
    /// Creates the adapter for the participant that owns `folder`.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub fn new(
        participant: &Config,
        folder: &DataFolder,
        config: &ServiceConfig,
    ) -> Result<Self, StartError> {
        if participant.replace_lost_folder && folder.is_new() {
            return Err(StartError::LostFolder);
        }
        triumvir_adapter::create_metrics();
        // The first call shows whether the service answers.
        metrics::gauge!("triumvir_adapter_up").set(1.0);
        Ok(Self(Arc::new(Shared {
            client: Client::new(&participant.name, config)?.into(),
            outage: Arc::default(),
            ledger: Ledger::new(folder),
            lease: Lease::new(folder),
            stages: Stages::default(),
            open: OpenCalls::default(),
            is_drained: AtomicBool::new(false),
            found: Mutex::new(ledger::read(folder)?),
        })))
    }
}

/// What must follow the calls of `prepare`.
enum Next {
    /// The decision of the cluster.
    Decision,
    /// Nothing: no call has left the adapter.
    Nothing,
    /// `abort`: the service may have a reservation that nobody needs.
    Release,
    /// `abort`, after the service has said no. Refusals can be many, so the ledger then forgets the transaction.
    Refused,
}

impl Shared {
    /// Makes a call once. Never returns if another copy has taken over.
    async fn call(&self, txn: TxnId, call: Call, request: Option<&RawValue>) -> Answer {
        #[cfg(feature = "failpoints")]
        triumvir_participant::failpoint::reach("service::before-lease-checked");
        if self.lease.check().await.is_err() {
            return std::future::pending().await;
        }
        #[cfg(feature = "failpoints")]
        triumvir_participant::failpoint::reach("service::before-call");
        let trace = self.stages.trace(txn);
        let answer = self.client.call(txn, call, request, trace).await;
        if matches!(answer, Answer::Failed { arrived, .. } if arrived < Arrived::Yes) {
            self.outage.suspect(&self.client);
        }
        answer
    }

    /// Lets the service prepare, and tells it to abort if the vote is not YES.
    async fn reserve(
        self: Arc<Self>,
        txn: TxnId,
        request: Box<RawValue>,
        vote: Option<oneshot::Sender<Result<Payload, Refusal>>>,
    ) {
        let attempts = self.prepare(txn, &request, vote);
        match self.open.run(txn, Call::Prepare, attempts).await {
            Some(Next::Decision) => return,
            Some(Next::Release) => return self.release(txn).await,
            None => return self.released(txn).await,
            Some(Next::Refused) => self.abort_unvoted(txn).await,
            Some(Next::Nothing) => {}
        }
        self.stages.set(txn, Stage::Over);
        durable(self.ledger.refused(txn).await).await;
    }

    /// Calls `prepare` until the service answers yes or no. If nobody waits for the vote any more, any answer is
    /// enough.
    async fn prepare(
        &self,
        txn: TxnId,
        request: &RawValue,
        vote: Option<oneshot::Sender<Result<Payload, Refusal>>>,
    ) -> Next {
        // Without a caller, this continues calls from before a restart.
        let (mut may_have_arrived, mut vote) = (vote.is_none(), vote);
        let (began, mut pauses) = (Instant::now(), pauses());
        loop {
            let has_answered = match self.call(txn, Call::Prepare, Some(request)).await {
                Answer::Done(body) => {
                    let results = results(body);
                    let is_yes = results.is_ok();
                    let is_heard = vote.take().is_some_and(|vote| vote.send(results).is_ok());
                    return match is_yes && is_heard {
                        true => Next::Decision,
                        false => Next::Release,
                    };
                }
                Answer::No(refusal) => {
                    vote.take().map(|vote| vote.send(Err(refusal)));
                    return Next::Refused;
                }
                Answer::Busy => {
                    may_have_arrived = true;
                    self.open.goes_on(txn);
                    false
                }
                Answer::Failed { why, arrived } => {
                    may_have_arrived |= arrived > Arrived::No;
                    tracing::debug!(%txn, why, "the service has not prepared");
                    self.open.failed(txn, &why, arrived > Arrived::No);
                    if began.elapsed() > PREPARE_MAX {
                        vote.take().map(|vote| vote.send(Err(unavailable(why))));
                    }
                    arrived == Arrived::Yes
                }
            };
            let is_needed = vote.as_ref().is_some_and(|vote| !vote.is_closed());
            match is_needed {
                false if !may_have_arrived => return Next::Nothing,
                false if has_answered || self.client.gives_up(began) => return Next::Release,
                _ => {}
            }
            sleep(pauses.next().unwrap_or(PAUSE_MAX)).await;
        }
    }

    /// Waits until it is too late to repeat a `prepare` that has failed. Returns the reason.
    async fn failing(&self, txn: TxnId) -> Refusal {
        sleep(FAILING_MAX).await;
        match self.open.failure(txn) {
            Some(why) => unavailable(why),
            None => std::future::pending().await,
        }
    }

    /// Tells the service to abort. This participant has voted NO, or not at all.
    async fn abort_unvoted(&self, txn: TxnId) {
        self.stages.set(txn, Stage::Releasing);
        durable(self.ledger.abort(txn).await).await;
        self.insist(txn, Call::Abort).await;
    }

    async fn release(&self, txn: TxnId) {
        self.abort_unvoted(txn).await;
        self.released(txn).await;
    }

    /// The service has no reservation any more.
    async fn released(&self, txn: TxnId) {
        durable(self.ledger.aborted(txn).await).await;
        self.stages.set(txn, Stage::Over);
    }

    /// Makes a call until the service has done it, or an operator ends it.
    async fn insist(&self, txn: TxnId, call: Call) {
        self.open.run(txn, call, self.repeat(txn, call)).await;
    }

    async fn repeat(&self, txn: TxnId, call: Call) {
        let mut pauses = pauses();
        loop {
            let failure = match self.call(txn, call, None).await {
                Answer::Done(_) => return,
                Answer::Busy => None,
                Answer::Failed { why, arrived } => Some((why, arrived)),
                Answer::No(refusal) => {
                    let why = format!("it may not refuse, but it did: {refusal}");
                    Some((why, Arrived::Yes))
                }
            };
            if let Some((why, arrived)) = failure
                && self.open.failed(txn, &why, arrived > Arrived::No)
            {
                let call = call.as_str();
                tracing::warn!(%txn, call, why, "the service has not done what was decided; retrying");
            }
            sleep(pauses.next().unwrap_or(PAUSE_MAX)).await;
        }
    }
}

/// Pauses between two attempts at a call, without an end.
fn pauses() -> ExponentialBackoff {
    ExponentialBuilder::default()
        .with_min_delay(PAUSE_MIN)
        .with_max_delay(PAUSE_MAX)
        .with_jitter()
        .without_max_times()
        .build()
}

/// Never returns after a write that has failed: the process or its term is about to end. The next one finds what is left.
async fn durable(written: Result<(), WriteError>) {
    if let Err(error) = written {
        tracing::warn!(%error, "cannot record what the service is told");
        std::future::pending().await
    }
}

/// The results for the client: the body, if it is JSON.
fn results(body: Option<Bytes>) -> Result<Payload, Refusal> {
    let body = body.ok_or_else(|| Refusal::new("results-too-large", "the answer is too large"))?;
    match serde_json::from_slice::<&RawValue>(&body) {
        Ok(json) => Ok(json.get().as_bytes().to_vec().into()),
        Err(_) => Ok(Payload::from([])),
    }
}

fn unavailable(why: String) -> Refusal {
    Refusal::new("unavailable", why).retryable()
}

fn interrupted() -> Refusal {
    let detail = "the participant was interrupted while it prepared this transaction";
    Refusal::new("interrupted", detail).retryable()
}

impl Resource for Service {
    fn undoes_unvoted(&self) -> bool {
        true
    }

    fn registered(&self, registered: Registered) {
        let shared = &self.0;
        shared.ledger.open(registered.writes);
        let found = std::mem::take(&mut *shared.found.lock());
        for (txn, branch) in found {
            let request = branch.request.map(RawValue::from_string);
            let shared = shared.clone();
            match request {
                // The service may still be preparing. After its answer, it is told to abort.
                Some(Ok(request)) => {
                    tokio::spawn(shared.reserve(txn, request, None));
                }
                _ => {
                    tokio::spawn(async move { shared.release(txn).await });
                }
            }
        }
    }

    /// The service may have work for a transaction that the data folder does not know, if the folder is an
    /// older copy.
    fn refused(&self, txn: TxnId) {
        let shared = self.0.clone();
        if !shared.is_drained.load(Ordering::Relaxed)
            && shared.stages.begin_as(txn, Stage::Releasing)
        {
            tokio::spawn(async move { shared.release(txn).await });
        }
    }

    fn traced(&self, txn: TxnId, parent: String) {
        self.0.stages.set_trace(txn, parent);
    }

    fn trouble(&self) -> Option<String> {
        self.0.outage.trouble()
    }

    fn findings(&self) -> Vec<Finding> {
        Vec::from_iter(self.0.open.finding(Instant::now().into_std()))
    }

    fn drained(&self, drained: bool) {
        self.0.is_drained.store(drained, Ordering::Relaxed);
    }

    async fn unfinished(&self) -> Vec<Unfinished> {
        let mut unfinished = self.0.open.unfinished();
        let known: BTreeSet<_> = unfinished.iter().filter_map(|one| one.txn).collect();
        let releasing = self.0.stages.releasing().into_iter();
        let releasing = releasing.filter(|txn| !known.contains(txn));
        unfinished.extend(releasing.map(|txn| Unfinished {
            txn: Some(txn),
            waits_for: "the service, which must release its reservation".to_owned(),
            for_a_person: false,
        }));
        unfinished
    }

    async fn settle(&self, txn: TxnId, _: Decision) -> bool {
        self.0.open.settle(txn)
    }

    async fn recover(&self, live: Vec<Recovered>) -> Result<Option<Write>, ResourceError> {
        let stages = &self.0.stages;
        for Recovered { branch, .. } in live {
            stages.set(branch.txn, Stage::Reserved);
        }
        let mut over = Vec::new();
        let mut found = self.0.found.lock();
        found.retain(|(txn, branch)| match branch.aborted {
            true if is_forgotten(*txn) => {
                over.push(*txn);
                false
            }
            true => {
                stages.set(*txn, Stage::Over);
                false
            }
            // False if the branch has a vote.
            false => stages.begin_as(*txn, Stage::Releasing),
        });
        Ok((!over.is_empty()).then(|| ledger::remove(over)))
    }

    async fn prepare(&self, branch: BranchId, work: Payload) -> Result<Prepared, Refusal> {
        let (shared, txn) = (self.0.clone(), branch.txn);
        let mut cancelled = shared.stages.begin(txn).ok_or_else(interrupted)?;
        let part: Part = serde_json::from_slice(&work).map_err(|error| {
            shared.stages.set(txn, Stage::Over);
            malformed(format!("{error}. A service accepts only `request`"))
        })?;
        if let Err(error) = shared.ledger.prepare(txn, &part.request).await {
            return Err(unavailable(error.to_string()));
        }
        let (vote, mut voted) = oneshot::channel();
        tokio::spawn(shared.clone().reserve(txn, part.request, Some(vote)));
        let vote = tokio::select! {
            biased;
            vote = &mut voted => vote.ok(),
            refusal = shared.failing(txn) => {
                voted.close();
                voted.try_recv().ok().or(Some(Err(refusal)))
            }
            _ = &mut cancelled => {
                voted.close();
                voted.try_recv().ok()
            }
        };
        let results = vote.unwrap_or_else(|| Err(interrupted()))?;
        shared.stages.set(txn, Stage::Reserved);
        Ok(Prepared::Yes {
            results,
            write: None,
        })
    }

    async fn cancel(&self, txn: TxnId) {
        self.0.stages.cancel(txn);
    }

    async fn commit(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        self.0.insist(txn, Call::Commit).await;
        self.0.stages.remove(txn);
        Ok(Some(ledger::remove(vec![txn])))
    }

    async fn abort(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        self.0.ledger.abort(txn).await.map_err(ResourceError::new)?;
        self.0.insist(txn, Call::Abort).await;
        self.0.stages.remove(txn);
        Ok(Some(ledger::remove(vec![txn])))
    }
}
