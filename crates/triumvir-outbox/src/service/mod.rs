//! The calls with which operators look at the table, and retry or drop rows.

mod describe;
mod repair;
mod walk;

use std::sync::Arc;

use tonic::{Request, Response, Status};
use triumvir_messages::selection;
use triumvir_transport::Origin;
use triumvir_wire::v1::outbox_server::Outbox;
use triumvir_wire::{Applied, Code, Failure, v1};

use self::walk::Walk;
use crate::shared::Shared;
use crate::table::{Answer, Table};

#[derive(Debug)]
pub(crate) struct Operators<T>(pub(crate) Arc<Shared<T>>);

impl<T: Table> Operators<T> {
    /// Each of the `destinations`, and whether it takes webhooks.
    fn kinds(&self, destinations: &[String]) -> Vec<(String, bool)> {
        let kind = |at: &String| self.0.progress_of(at).is_some_and(|own| own.has_receivers);
        destinations
            .iter()
            .map(|at| (at.clone(), kind(at)))
            .collect()
    }

    /// The destinations that `wanted` names: one, or all that are relayed or have rows.
    async fn destinations(&self, wanted: &str) -> Answer<Vec<String>> {
        let known = self.0.names();
        Ok(match wanted {
            _ if known.is_empty() => Vec::new(),
            "" => {
                let others = self.0.table.others(&known).await?;
                known.into_iter().map(str::to_owned).chain(others).collect()
            }
            one => vec![one.to_owned()],
        })
    }
}

fn unusable(why: String) -> Failure {
    Failure::new(Code::NoAnswer, format!("triumvir_outbox: {why}"))
}

#[tonic::async_trait]
impl<T: Table> Outbox for Operators<T> {
    async fn describe(
        &self,
        request: Request<v1::DescribeOutboxRequest>,
    ) -> Result<Response<v1::DescribeOutboxResponse>, Status> {
        let request = request.into_inner();
        let all = self.destinations(&request.destination).await;
        let all = all.map_err(unusable)?;
        let walk = Walk::new(
            self.kinds(&all),
            &request.state,
            request.filter.clone(),
            &request.resume,
        )?;
        let described = self.show(&request, &all, walk).await;
        Ok(Response::new(described.map_err(unusable)?))
    }

    async fn repair(
        &self,
        request: Request<v1::RepairOutboxRequest>,
    ) -> Result<Response<v1::RepairOutboxResponse>, Status> {
        let (origin, mut request) = (Origin::of(request.metadata()), request.into_inner());
        request.ids.sort_unstable();
        request.ids.dedup();
        let action = selection::action(&request)?;
        let all = self.destinations(&request.destination).await;
        let (all, resume) = (all.map_err(unusable)?, request.resume.as_deref());
        let walk = Walk::new(
            self.kinds(&all),
            selection::states_to_repair(&request),
            request.filter.clone(),
            resume.unwrap_or_default(),
        )?;
        self.0.cluster.report_action(origin.uri(), &action).await?;
        let repaired = self.change(&request, walk).await;
        let repaired = repaired.map_err(|why| unusable(why).with_applied(Applied::Unknown))?;
        Ok(Response::new(repaired))
    }
}
