//! The call `Lost`: what a person decides after a restore.

use tonic::Response;
use triumvir_protocol::Decision;
use triumvir_wire::v1::cluster_client::ClusterClient;
use triumvir_wire::v1::lost_request::Action;
use triumvir_wire::{ApiError, Code, ids, v1};

use crate::api::service::forward::{Call, Leader};
use crate::state::handle::Shared;
use crate::state::input::{Input, LostAction, LostCall};

/// Lists, decides or closes.
///
/// # Errors
///
/// [`Code::RestoreUndecided`] if that is not possible, or no leader answers in time.
pub(crate) async fn lost(
    shared: &Shared,
    call: Call,
    request: v1::LostRequest,
) -> Result<v1::LostResponse, ApiError> {
    let (action, text) = action(&request)?;
    if !matches!(action, LostAction::List) {
        call.origin
            .check_may_change("decide a transaction, or close a restore")?;
    }
    let (request, by, text) = (&request, &call.origin.uri().to_owned(), &text);
    let local = || async move {
        let call = |reply| {
            Input::Lost(LostCall {
                action,
                by: by.as_str().into(),
                text: text.clone(),
                reply,
            })
        };
        shared.ask(call).await
    };
    let remote = |leader: Leader| async move {
        let mut client = ClusterClient::new(leader.channel.clone());
        let answer = client.lost(leader.request(request.clone()));
        answer.await.map(Response::into_inner)
    };
    call.at_leader(shared, local, remote).await
}

/// What to do, and the text for the audit log.
fn action(request: &v1::LostRequest) -> Result<(LostAction, String), ApiError> {
    let because = &request.because;
    match &request.action {
        None => Ok((LostAction::List, String::new())),
        Some(Action::Close(close)) => {
            let without_missing = close.without_missing;
            let action = LostAction::Close { without_missing };
            Ok((action, format!("close the restore: {because}")))
        }
        Some(Action::Decide(decide)) => {
            let txn = ids::txn("decide.txn", &decide.txn)?;
            let (outcome, word) = match decide.outcome() {
                v1::Decision::Commit => (Decision::Commit, "committed"),
                v1::Decision::Abort => (Decision::Abort, "aborted"),
                v1::Decision::Unspecified => {
                    return Err(ApiError::new(Code::Malformed, "decide.outcome is missing"));
                }
            };
            let action = LostAction::Decide {
                txn,
                outcome,
                without_missing: decide.without_missing,
            };
            Ok((action, format!("decide {txn} as {word}: {because}")))
        }
    }
}
