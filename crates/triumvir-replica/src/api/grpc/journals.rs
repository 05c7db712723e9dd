//! The gRPC service `Journals`: an operator's orders for the copies of a participant.

use std::sync::Arc;

use tonic::{Request, Response, Status};
use triumvir_wire::v1::journals_client::JournalsClient;
use triumvir_wire::v1::journals_server::Journals;
use triumvir_wire::v1::{self, JournalAction};
use triumvir_wire::{ApiError, Code};

use crate::api::service::forward::{Call, Leader, status};
use crate::state::copies::CopyCall;
use crate::state::handle::Shared;
use crate::state::input::Input;

/// The service `Journals` of one replica.
#[derive(Clone, Debug)]
pub(crate) struct JournalsService {
    shared: Arc<Shared>,
}

impl JournalsService {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }
}

#[tonic::async_trait]
impl Journals for JournalsService {
    async fn order(
        &self,
        request: Request<v1::JournalOrder>,
    ) -> Result<Response<v1::JournalAnswer>, Status> {
        let shared = &*self.shared;
        let call = Call::new(
            request.metadata(),
            shared.config.call_timeout,
            Code::OutcomeUnknown,
        );
        let answer = order(shared, call, request.get_ref()).await;
        answer
            .map(Response::new)
            .map_err(|failure| status(shared, failure))
    }
}

async fn order(
    shared: &Shared,
    mut call: Call,
    order: &v1::JournalOrder,
) -> Result<v1::JournalAnswer, ApiError> {
    let action = match order.action() {
        JournalAction::Unspecified => {
            return Err(ApiError::new(Code::Malformed, "`action` is unknown"));
        }
        JournalAction::Inspect | JournalAction::List => None,
        JournalAction::GoOn => Some("go on with a new journal"),
        JournalAction::Reset => Some("reset the journal of another cluster"),
        JournalAction::Accept => Some("accept the moved database"),
        JournalAction::Detach => Some("detach from the database"),
    };
    if let Some(action) = action {
        call = call.audited(match order.because.as_str() {
            "" => format!("at {}: {action}", order.participant),
            because => format!("at {}: {action}: {because}", order.participant),
        });
    }
    let local = || async move {
        let input = |reply| Input::Copy(Box::new(CopyCall::Order(order.clone(), reply)));
        Some(match shared.ask(input).await? {
            // Only an error can say that an earlier attempt at this order may have been carried out.
            answer if action.is_some() && !answer.refusal.is_empty() => {
                Err(ApiError::new(Code::RestoreUndecided, answer.refusal))
            }
            answer => Ok(answer),
        })
    };
    let remote = |leader: Leader| async move {
        let mut client = JournalsClient::new(leader.channel.clone());
        let answer = client.order(leader.request(order.clone()));
        answer.await.map(Response::into_inner)
    };
    call.at_leader(shared, local, remote).await
}
