//! The calls by which the adapter of a database learns which outside resources are in it.

use tonic::Response;
use triumvir_wire::{ApiError, v1};

use super::Service;
use super::forward::{Call, Leader};
use super::outside::{checked_stuck, client, plain};
use crate::api::service::cluster::check_name;
use crate::observe::outside::RESOURCES_MAX;
use crate::state::outside::OutsideCall;

impl Service {
    pub(crate) async fn introduce(
        &self,
        call: Call,
        request: v1::OutsideIntroduction,
    ) -> Result<v1::IntroduceResponse, ApiError> {
        self.outside_name(&call, &request.name)?;
        let request = &checked(&request);
        let local = || async move {
            let introduction = request.clone();
            self.ask_outside(|reply| OutsideCall::Introduce {
                introduction,
                reply,
            })
            .await?;
            Some(Ok(v1::IntroduceResponse {}))
        };
        let remote = |leader: Leader| async move {
            let forwarded = leader.request(request.clone());
            let answer = client(&leader).introduce(forwarded).await;
            answer.map(Response::into_inner)
        };
        call.at_leader(&self.shared, local, remote).await
    }

    pub(crate) async fn attend(
        &self,
        call: Call,
        request: v1::AttendRequest,
    ) -> Result<v1::AttendResponse, ApiError> {
        check_name(&call.origin, &request.participant)?;
        // Anybody who may use the database can prepare a branch under any name.
        let is_name = |name: &str| self.outside_name(&call, name).is_ok();
        let known = request.known.iter().filter(|one| is_name(&one.name));
        let found = request.found.iter().filter(|one| is_name(&one.name));
        let found = found.take(RESOURCES_MAX).map(|one| {
            Ok(v1::OutsideFound {
                name: one.name.clone(),
                error: plain(&one.error),
                stuck: checked_stuck(&one.stuck)?,
            })
        });
        let request = &v1::AttendRequest {
            participant: plain(&request.participant),
            identity: plain(&request.identity),
            known: known.take(RESOURCES_MAX).map(checked).collect(),
            found: found.collect::<Result<_, ApiError>>()?,
        };
        let local = || async move {
            let request = request.clone();
            let attend = |reply| OutsideCall::Attend { request, reply };
            self.ask_outside(attend).await.map(Ok)
        };
        let remote = |leader: Leader| async move {
            let forwarded = leader.request(request.clone());
            let answer = client(&leader).attend(forwarded).await;
            answer.map(Response::into_inner)
        };
        call.at_leader(&self.shared, local, remote).await
    }
}

fn checked(introduction: &v1::OutsideIntroduction) -> v1::OutsideIntroduction {
    v1::OutsideIntroduction {
        name: introduction.name.clone(),
        application: plain(&introduction.application),
        server: plain(&introduction.server),
        identity: plain(&introduction.identity),
        delay_millis: introduction.delay_millis,
    }
}
