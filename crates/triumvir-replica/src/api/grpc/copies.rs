//! The gRPC service `Copies`: the holders and standbys of participants whose journal is in a database.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use tonic::{Request, Response, Status};
use triumvir_protocol::Record;
use triumvir_transport::Origin;
use triumvir_wire::v1::copies_server::Copies;
use triumvir_wire::{ApiError, Code, ids, v1};

use crate::api::service::cluster::{check_cluster, check_name};
use crate::api::service::forward::status;
use crate::state::copies::{Contest, CopyCall};
use crate::state::handle::Shared;
use crate::state::input::Input;

/// How long an announcement waits for the owner.
const OWNER_MAX: Duration = Duration::from_millis(500);

/// The service `Copies` of one replica.
#[derive(Clone, Debug)]
pub(crate) struct CopiesService {
    shared: Arc<Shared>,
}

impl CopiesService {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }
}

#[tonic::async_trait]
impl Copies for CopiesService {
    async fn announce(
        &self,
        request: Request<v1::AnnounceRequest>,
    ) -> Result<Response<v1::AnnounceResponse>, Status> {
        let shared = &*self.shared;
        let (origin, copy) = (Origin::of(request.metadata()), request.into_inner());
        let copy = check_cluster(shared, &copy.cluster)
            .and_then(|()| check_name(&origin, &copy.name))
            .and_then(|()| checked(copy))
            .map_err(|failure| status(shared, failure))?;
        // If the owner is busy, the next announcement comes soon.
        let copy = Box::new(copy);
        let heard = timeout(
            OWNER_MAX,
            shared.ask(|reply| Input::Announce { copy, reply }),
        )
        .await;
        let view = shared.view();
        Ok(Response::new(v1::AnnounceResponse {
            // Raft's leader stays known at a replica that is cut off.
            has_leader: shared.health.borrow().no_leader().is_none(),
            replicas: view.directory.wire.replicas.clone(),
            revocations: shared.credentials.gate().revocations().list(),
            ..heard.ok().flatten().unwrap_or_default()
        }))
    }

    async fn contest(
        &self,
        request: Request<v1::ContestRequest>,
    ) -> Result<Response<v1::ContestResponse>, Status> {
        let shared = &*self.shared;
        let (origin, request) = (Origin::of(request.metadata()), request.into_inner());
        let contest = async {
            check_cluster(shared, &request.cluster)?;
            check_name(&origin, &request.name)?;
            let disk = ids::optional_disk("disk", &request.disk)?;
            let call = |reply| {
                Input::Copy(Box::new(CopyCall::Contest(Contest {
                    name: request.name,
                    journal: disk.map(|disk| (disk, request.journal_number)),
                    replaces: request.replaces,
                    reply,
                })))
            };
            shared.ask(call).await.ok_or(ApiError::from(Code::Stopped))
        };
        let answer = contest.await.map_err(|failure| status(shared, failure))?;
        Ok(Response::new(answer))
    }

    async fn answer(
        &self,
        request: Request<v1::JournalAnswer>,
    ) -> Result<Response<v1::AnswerResponse>, Status> {
        let shared = &*self.shared;
        let (origin, mut answer) = (Origin::of(request.metadata()), request.into_inner());
        check_name(&origin, &answer.participant).map_err(|failure| status(shared, failure))?;
        tidy(&mut answer.refusal);
        if let Some(state) = &mut answer.state {
            tidy(&mut state.why);
            tidy(&mut state.server);
        }
        // The owner is gone only when the replica stops.
        let call = Input::Copy(Box::new(CopyCall::Answer(answer)));
        let _ = shared.inbox.send(call).await;
        Ok(Response::new(v1::AnswerResponse {}))
    }
}

/// The announcement with texts that are short, and safe in a terminal.
fn checked(mut copy: v1::AnnounceRequest) -> Result<v1::AnnounceRequest, ApiError> {
    let max = Record::NAME_MAX;
    for (field, text) in [("name", &copy.name), ("address", &copy.address)] {
        if text.is_empty() || text.len() > max || text.contains(char::is_control) {
            let detail = format!("`{field}` must have 1 to {max} bytes, and no control characters");
            return Err(ApiError::new(Code::Malformed, detail));
        }
    }
    let texts = [
        &mut copy.trouble,
        &mut copy.ailment,
        &mut copy.warning,
        &mut copy.hindrance,
        &mut copy.not_reloaded,
        &mut copy.server,
    ];
    texts.into_iter().for_each(tidy);
    Ok(copy)
}

fn tidy(text: &mut String) {
    *text = Record::cut(text).replace(char::is_control, " ");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bad_name_or_address_is_refused_and_a_long_reason_is_cut() {
        let copy = |name: &str, address: &str| v1::AnnounceRequest {
            name: name.to_owned(),
            address: address.to_owned(),
            trouble: "é\n".repeat(1000),
            ..v1::AnnounceRequest::default()
        };
        for bad in ["", "a\nb", &"a".repeat(257)] {
            assert!(checked(copy(bad, "a:1")).is_err() && checked(copy("stock", bad)).is_err());
        }
        let kept = checked(copy("stock", "a:1")).unwrap();
        assert_eq!(kept.trouble, "é ".repeat(341));
    }
}
