//! The gRPC service `PreparedWork`: an operator sees what has not ended at this participant, and ends what only a
//! person can end. An adapter of a database serves its own instead, because more can be prepared there.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::{Duration, UNIX_EPOCH};

use tokio::sync::oneshot;
use tokio::time::sleep;
use tonic::{Request, Response, Status};
use triumvir_faults::clock;
use triumvir_protocol::{Decision, Record, TxnId};
use triumvir_transport::Origin;
use triumvir_wire::v1::participants_client::ParticipantsClient;
use triumvir_wire::v1::prepared_work_server::PreparedWork;
use triumvir_wire::v1::transactions_client::TransactionsClient;
use triumvir_wire::{Code, Failure, ids, message, v1};

use crate::api::maintenance::report_action;
use crate::driver::erased::AnyResource;
use crate::members::context::{Context, Input};
use crate::network::dial;
use crate::resource::Unfinished;

/// How often it is checked whether the work has ended as the operator has said.
const ENDED_EVERY: Duration = Duration::from_millis(20);

/// Serves `triumvir.v1.PreparedWork`.
#[derive(Debug)]
pub(crate) struct PreparedWorkService {
    /// A connection can outlive the participant, and must not keep its data directory open.
    resource: Weak<dyn AnyResource>,
    context: Arc<Context>,
}

/// What has not ended in the store or in the journal, the oldest first. Each transaction has one entry.
pub(crate) async fn merge(
    resource: &dyn AnyResource,
    undecided: Vec<Unfinished>,
) -> Vec<Unfinished> {
    // The store may know better what a transaction waits for.
    let mut unfinished = resource.unfinished().await;
    let known: BTreeSet<_> = unfinished.iter().filter_map(|one| one.txn).collect();
    let is_new = |one: &Unfinished| one.txn.is_none_or(|txn| !known.contains(&txn));
    unfinished.extend(undecided.into_iter().filter(is_new));
    // One transaction can have several pieces in a database. Those for a person come first.
    unfinished.sort_by_key(|one| (one.txn, !one.for_a_person));
    unfinished.dedup_by(|next, one| next.txn.is_some() && next.txn == one.txn);
    unfinished
}

/// What the cluster must record before the operator `by` ends a part as `ended`, unless that is known to be the outcome.
/// Without a decision, nothing shows that the other parts have ended in the same way.
pub fn heuristic_outcome(decided: Option<Decision>, ended: Decision, by: &str) -> Option<String> {
    let word = match ended {
        Decision::Commit => "committed",
        Decision::Abort => "rolled back",
    };
    match decided {
        None => Some(format!(
            "the outcome is unknown, and this part was {word} by {by}"
        )),
        Some(decided) => (decided != ended).then(|| format!("{word} by {by}")),
    }
}

impl PreparedWorkService {
    pub(crate) fn new(resource: &Arc<dyn AnyResource>, context: Arc<Context>) -> Self {
        Self {
            resource: Arc::downgrade(resource),
            context,
        }
    }

    fn resource(&self) -> Result<Arc<dyn AnyResource>, Failure> {
        let resource = self.resource.upgrade();
        resource.ok_or_else(|| Failure::from(Code::Stopped))
    }

    async fn unfinished(&self) -> Result<Vec<Unfinished>, Failure> {
        let stopped = || Failure::from(Code::Stopped);
        let (reply, undecided) = oneshot::channel();
        let sent = self.context.inbox.send(Input::Undecided { reply }).await;
        sent.map_err(|_| stopped())?;
        let undecided = undecided.await.map_err(|_| stopped())?;
        Ok(merge(&*self.resource()?, undecided).await)
    }

    async fn settle(
        &self,
        request: v1::SettleRequest,
        operator: &Origin,
    ) -> Result<v1::SettleResponse, Failure> {
        let txn = ids::txn("txn", &request.txn)?;
        let ended = message::decision("decision", request.decision)?;
        if request.because.trim().is_empty() {
            return Err(Failure::new(Code::Malformed, "a reason must be given"));
        }
        let refuse = |why: String| Err(Failure::new(Code::CannotBeSettled, why));
        let mut unfinished = self.unfinished().await?.into_iter();
        let Some(one) = unfinished.find(|one| one.txn == Some(txn)) else {
            return refuse(format!("{txn} has nothing here that has not ended"));
        };
        if !one.for_a_person {
            return refuse(format!(
                "{txn} waits for {}, and then ends by itself. `triumvir describe {txn}` shows what is missing",
                one.waits_for
            ));
        }
        if request.batch && !self.resource()?.is_in_open_batch(txn) {
            return refuse(format!(
                "{txn} is in no batch in doubt. It waits for {}",
                one.waits_for
            ));
        }
        let word = match (ended, request.batch) {
            (Decision::Commit, false) => "committed",
            (Decision::Abort, false) => "aborted",
            (Decision::Commit, true) => "undelivered",
            (Decision::Abort, true) => "delivered",
        };
        let action = format!("settle {txn} as {word} ({})", request.because);
        report_action(&self.context, operator, &action).await?;
        let by = format!("{} ({})", request.by, request.because);
        if !request.batch {
            self.compare(txn, ended, &by).await?;
        }
        if !self.resource()?.settle(txn, ended).await {
            return refuse(format!("{txn} waits for {}: end it there", one.waits_for));
        }
        tracing::warn!(%txn, ?ended, by, "an operator has ended a transaction here");
        // Otherwise the operator might have to repeat this after a restart.
        let is_left = |left: Vec<Unfinished>| left.iter().any(|one| one.txn == Some(txn));
        let is_whole = !self.resource()?.settles_in_parts(txn);
        while is_whole && is_left(self.unfinished().await?) {
            sleep(ENDED_EVERY).await;
        }
        Ok(v1::SettleResponse { finished: 1 })
    }

    /// If this part may differ from the others, raises an alarm, and returns once the cluster has recorded this. Only
    /// then may the work end.
    async fn compare(&self, txn: TxnId, ended: Decision, by: &str) -> Result<(), Failure> {
        // A transaction can abort without a record.
        let request = v1::OutcomeRequest {
            txn: ids::txn_bytes(txn),
            decide: true,
        };
        let answer = dial::call_a_replica(&self.context, request, |channel, request| async move {
            TransactionsClient::new(channel).outcome(request).await
        })
        .await?;
        let decided = answer.outcome.map(|outcome| outcome.decision);
        let decided = decided.map(|decided| message::decision("decision", decided));
        let Some(how) = heuristic_outcome(decided.transpose()?, ended, by) else {
            return Ok(());
        };
        metrics::counter!("triumvir_participant_ended_otherwise_total").increment(1);
        tracing::error!(%txn, how, "ALARM: a branch ended contrary to the decision");
        let config = &self.context.config;
        let report = v1::ReportEndedOtherwiseRequest {
            cluster: config.cluster.clone(),
            participant: config.name.clone(),
            txn: ids::txn_bytes(txn),
            how: Record::cut(&how).to_owned(),
        };
        dial::call_a_replica(&self.context, report, |channel, report| async move {
            let mut replica = ParticipantsClient::new(channel);
            replica.report_ended_otherwise(report).await
        })
        .await?;
        Ok(())
    }
}

#[tonic::async_trait]
impl PreparedWork for PreparedWorkService {
    async fn list_prepared(
        &self,
        _: Request<v1::ListPreparedRequest>,
    ) -> Result<Response<v1::ListPreparedResponse>, Status> {
        let now = clock::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
        let wire = |one: Unfinished| v1::PreparedTransaction {
            name: one.txn.map(|txn| txn.to_string()).unwrap_or_default(),
            txn: one.txn.map(ids::txn_bytes).unwrap_or_default(),
            age_millis: one.txn.map_or(0, |txn| now.saturating_sub(txn.millis())),
            waits_for: one.waits_for,
            for_a_person: one.for_a_person,
            ..v1::PreparedTransaction::default()
        };
        let unfinished = self.unfinished().await?.into_iter();
        Ok(Response::new(v1::ListPreparedResponse {
            transactions: unfinished.map(wire).collect(),
        }))
    }

    async fn settle(
        &self,
        request: Request<v1::SettleRequest>,
    ) -> Result<Response<v1::SettleResponse>, Status> {
        let operator = Origin::of(request.metadata());
        let mut request = request.into_inner();
        // The certificate is better evidence than the caller's own word.
        if let Some(caller) = operator.identity() {
            caller.name().clone_into(&mut request.by);
        }
        Ok(Response::new(Self::settle(self, request, &operator).await?))
    }
}
