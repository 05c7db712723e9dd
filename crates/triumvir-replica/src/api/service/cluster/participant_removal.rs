//! The call `RemoveParticipant`: an operator removes a participant permanently, or asks for the
//! consequences of that.

use tonic::Response;
use triumvir_protocol::ParticipantId;
use triumvir_transport::{Origin, Role};
use triumvir_wire::v1::cluster_client::ClusterClient;
use triumvir_wire::v1::remove_participant_request::Who;
use triumvir_wire::{ApiError, Code, WireError, ids, v1};

use crate::api::service::forward::{Call, Leader};
use crate::state::handle::Shared;
use crate::state::input::{Input, ParticipantSelector, RemovalReport};
use crate::state::view::Directory;
use crate::time::clock::ClusterClock;

/// Removes a participant, or without `force` only reports the consequences.
///
/// # Errors
///
/// If there is no such participant, or no leader answers in time. A removal without an answer may have been
/// recorded.
pub(crate) async fn remove_participant(
    shared: &Shared,
    call: Call,
    request: v1::RemoveParticipantRequest,
) -> Result<v1::RemoveParticipantResponse, ApiError> {
    let force = request.force;
    let selector = selector(&request)?;
    check_caller(&call.origin, &selector, &shared.view().directory)?;
    let call = match (force, &selector) {
        (true, ParticipantSelector::Id(id)) => {
            call.audited(format!("remove participant {}", named(shared, *id)))
        }
        _ => call,
    };
    let (request, selector, call) = (&request, &selector, &call);
    let local = || async move {
        let selector = selector.clone();
        let report = shared
            .ask(|reply| Input::Remove {
                selector,
                force,
                reply,
            })
            .await?;
        if force && let Some(report) = &report {
            let (by, participant) = (&call.origin, report.participant);
            tracing::info!(%by, %participant, name = report.name, "removed a participant");
        }
        Some(
            report
                .map(|report| response(report, &shared.clock))
                .ok_or_else(|| unknown(request)),
        )
    };
    let remote = |leader: Leader| async move {
        let mut client = ClusterClient::new(leader.channel.clone());
        let answer = client.remove_participant(leader.request(request.clone()));
        answer.await.map(Response::into_inner)
    };
    call.at_leader(shared, local, remote).await
}

/// A participant may only remove those whose name it has taken over.
fn check_caller(
    origin: &Origin,
    selector: &ParticipantSelector,
    directory: &Directory,
) -> Result<(), ApiError> {
    let Some(caller) = origin.identity() else {
        return Ok(());
    };
    let has_taken_over = || match selector {
        ParticipantSelector::Name(_) => false,
        ParticipantSelector::Id(id) => {
            directory.known_name(*id).as_deref() == Some(caller.name())
                && directory.id(caller.name()) != Some(*id)
        }
    };
    if caller.role() != Role::Participant || has_taken_over() {
        return Ok(());
    }
    let detail = format!("{caller} may only remove participants whose name it has taken over");
    Err(ApiError::new(Code::NotPermitted, detail))
}

/// The participant's id and its name.
fn named(shared: &Shared, id: ParticipantId) -> String {
    match shared.view.borrow().directory.known_name(id) {
        Some(name) => format!("{id} ({name})"),
        None => id.to_string(),
    }
}

fn selector(request: &v1::RemoveParticipantRequest) -> Result<ParticipantSelector, ApiError> {
    match &request.who {
        None => Err(WireError::Missing { field: "who" }.into()),
        Some(Who::Participant(id)) => Ok(ParticipantSelector::Id(ids::participant(
            "participant",
            *id,
        )?)),
        Some(Who::Name(_)) if request.force => Err(ApiError::new(
            Code::Malformed,
            "name the participant to remove by its id: another participant may have its name by now",
        )),
        Some(Who::Name(name)) => Ok(ParticipantSelector::Name(name.clone())),
    }
}

fn unknown(request: &v1::RemoveParticipantRequest) -> ApiError {
    let who = match &request.who {
        Some(Who::Participant(id)) => format!("p{id}"),
        Some(Who::Name(name)) => format!("{name:?}"),
        None => String::new(),
    };
    ApiError::new(Code::UnknownParticipant, who)
}

fn response(report: RemovalReport, clock: &ClusterClock) -> v1::RemoveParticipantResponse {
    let age = |created: u64| clock.millis().saturating_sub(created);
    v1::RemoveParticipantResponse {
        participant: report.participant.0,
        name: report.name,
        records: report.records as u64,
        oldest_millis: report.oldest.map(|txn| age(txn.millis())),
        session: report.session,
        removed: report.removed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forced_removal_needs_the_participants_id() {
        let ask = |who, force| {
            selector(&v1::RemoveParticipantRequest { who, force }).map_err(|failure| failure.code)
        };
        let name = || Some(Who::Name("stock".to_owned()));
        assert!(matches!(
            ask(name(), false),
            Ok(ParticipantSelector::Name(_))
        ));
        assert!(matches!(ask(name(), true), Err(Code::Malformed)));
        let id = |id| Some(Who::Participant(id));
        assert!(matches!(ask(id(3), true), Ok(ParticipantSelector::Id(_))));
        assert!(matches!(ask(id(0), true), Err(Code::Malformed)));
        assert!(matches!(ask(None, false), Err(Code::Malformed)));
    }
}
