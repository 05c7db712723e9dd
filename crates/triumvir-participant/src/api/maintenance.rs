//! The gRPC service `Maintenance`: an operator drains this participant, and resumes it later.

use std::sync::{Arc, Weak};

use tokio::sync::oneshot;
use tonic::{Request, Response, Status};
use triumvir_transport::Origin;
use triumvir_wire::v1::maintenance_server::Maintenance;
use triumvir_wire::v1::participants_client::ParticipantsClient;
use triumvir_wire::{Code, Failure, ids, v1};

use crate::api::prepared;
use crate::driver::erased::AnyResource;
use crate::members::context::{Context, Input};
use crate::network::dial;
use crate::resource::Unfinished;

/// Maximum number of transactions in one response.
const LISTED_MAX: usize = 100;

/// Serves `triumvir.v1.Maintenance`.
#[derive(Debug)]
pub(crate) struct MaintenanceService {
    /// A connection can outlive the participant, and must not keep its data directory open.
    resource: Weak<dyn AnyResource>,
    context: Arc<Context>,
}

impl MaintenanceService {
    pub(crate) fn new(resource: &Arc<dyn AnyResource>, context: Arc<Context>) -> Self {
        Self {
            resource: Arc::downgrade(resource),
            context,
        }
    }

    /// Drains or resumes the participant, as the operator with the identity `by` asks. Returns its undecided
    /// transactions once the change is durable. The cluster's log records the action first.
    async fn set_drained(&self, drained: bool, by: &Origin) -> Result<Vec<Unfinished>, Failure> {
        if *self.context.drained.borrow() != drained {
            let action = if drained { "drain" } else { "resume" };
            report_action(&self.context, by, action).await?;
        }
        let stopped = || Failure::from(Code::Stopped);
        let (reply, undecided) = oneshot::channel();
        let input = Input::SetDrained {
            drained,
            order: None,
            reply,
        };
        self.context
            .inbox
            .send(input)
            .await
            .map_err(|_| stopped())?;
        undecided.await.map_err(|_| stopped())
    }

    async fn drain(&self, by: &Origin) -> Result<v1::DrainResponse, Failure> {
        let undecided = self.set_drained(true, by).await?;
        self.context.carried.until_quiet().await;
        let resource = self.resource.upgrade();
        let resource = resource.ok_or_else(|| Failure::from(Code::Stopped))?;
        let unfinished = prepared::merge(&*resource, undecided).await;
        let count = unfinished.len() as u64;
        let listed = unfinished.into_iter().take(LISTED_MAX);
        let wire = |one: Unfinished| v1::UnfinishedTransaction {
            txn: one.txn.map(ids::txn_bytes).unwrap_or_default(),
            waits_for: one.waits_for,
            for_a_person: one.for_a_person,
        };
        Ok(v1::DrainResponse {
            unfinished: listed.map(wire).collect(),
            count,
        })
    }
}

/// Records in the cluster's log what the operator `by` asks this participant to do.
pub(crate) async fn report_action(
    context: &Context,
    by: &Origin,
    action: &str,
) -> Result<(), Failure> {
    let config = &context.config;
    let report = v1::ReportActionRequest {
        cluster: config.cluster.clone(),
        participant: config.name.clone(),
        by: by.uri().to_owned(),
        action: format!("at {}: {action}", config.name),
    };
    dial::call_a_replica(context, report, |channel, report| async move {
        ParticipantsClient::new(channel).report_action(report).await
    })
    .await?;
    Ok(())
}

#[tonic::async_trait]
impl Maintenance for MaintenanceService {
    async fn drain(
        &self,
        request: Request<v1::DrainRequest>,
    ) -> Result<Response<v1::DrainResponse>, Status> {
        Ok(Response::new(
            Self::drain(self, &Origin::of(request.metadata())).await?,
        ))
    }

    async fn resume(
        &self,
        request: Request<v1::ResumeRequest>,
    ) -> Result<Response<v1::ResumeResponse>, Status> {
        self.set_drained(false, &Origin::of(request.metadata()))
            .await?;
        Ok(Response::new(v1::ResumeResponse {}))
    }
}
