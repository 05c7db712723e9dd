//! The HTTP API for transactions, for applications in any language. Each call is the gRPC call of the same
//! name, in JSON.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use serde_json::json;
use tokio::time::{Instant, timeout_at};
use triumvir_protocol::{ParticipantKind, TxnId};
use triumvir_transport::Origin;
use triumvir_wire::document::branch::{self, Branch};
use triumvir_wire::document::prepared::{self, COMMIT_FOLLOWS};
use triumvir_wire::{Code, Failure, ids, v1};

use super::answers::{self, Begun, Identity, Json, Participant};
use super::problem::Problem;
use super::requests;
use crate::api::grpc::{Call, TransactionsService};
use crate::named_ids;
use crate::observe::health::refuse_in_outage;
use crate::state::handle::Shared;
use crate::state::input::{Input, Stores};
use crate::state::view::{Directory, View};

/// How long after its start a replica may need to apply the registrations of all participants.
const CATCH_UP: Duration = Duration::from_secs(3);

const PREPARE_NOTHING: &str = "prepare nothing; ask for an id again once the participant is back";

#[derive(Clone)]
pub(super) struct Api {
    started: Instant,
    pub(super) shared: Arc<Shared>,
    pub(super) service: TransactionsService,
}

impl Api {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self {
            service: TransactionsService::new(shared.clone()),
            started: Instant::now(),
            shared,
        }
    }

    pub(super) fn call(&self, origin: Origin, unanswered: Code) -> Call {
        Call::within(self.shared.config.call_timeout, unanswered, origin)
    }

    /// Returns the participants. Shortly after the replica's start, it first waits until the replica knows
    /// all of `names`.
    async fn directory(&self, names: &[String]) -> Arc<Directory> {
        let mut view = self.shared.view.clone();
        let all = |view: &View| names.iter().all(|name| view.directory.kind(name).is_some());
        // A participant that is unknown after this time does not exist.
        let _ = timeout_at(self.started + CATCH_UP, view.wait_for(all)).await;
        self.shared.view().directory
    }

    pub(super) fn leads(&self) -> bool {
        self.shared.view.borrow().leading.is_some()
    }

    /// What is known about the stores of `names`. Each replica has a session with each participant.
    async fn stores(&self, names: &[String]) -> Stores {
        if names.is_empty() {
            return Stores::default();
        }
        let stores = self.shared.ask(|reply| Input::Stores { reply }).await;
        stores.unwrap_or_default()
    }

    pub(super) async fn body(
        &self,
        headers: &HeaderMap,
        body: Body,
    ) -> Result<bytes::Bytes, Problem> {
        requests::body(headers, body, self.shared.config.request_max_bytes).await
    }
}

/// Creates a transaction id. The cluster does not store it before the commit request.
pub(super) async fn begin(
    State(api): State<Api>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Begun>, Problem> {
    let body = api.body(&headers, body).await?;
    let asked: requests::Begin = requests::optional(&body)?;
    let max = api.shared.config.participants_max;
    if asked.participants.len() > max {
        let detail = format!("`participants` has more than {max} names");
        return Err(Failure::new(Code::TooManyParticipants, detail).into());
    }
    let txn = match &asked.id {
        Some(id) => requests::txn("id", id)?,
        None => {
            refuse_in_outage(&api.shared).await?;
            named_ids::with_names(api.shared.clock.new_txn(), &asked.participants)
        }
    };
    let directory = api.directory(&asked.participants).await;
    let stores = api.stores(&asked.participants).await;
    let participant = |name: String| {
        let kind = directory.kind(&name).ok_or_else(|| {
            Problem::from(Failure::new(Code::UnknownParticipant, format!("{name:?}")))
        })?;
        // Nobody would roll back what the application prepares there.
        if let Some(why) = stores.away.get(&name) {
            let failure = Failure::new(Code::ParticipantAway, format!("{name} has been {why}"));
            return Err(Problem::from(failure).next(PREPARE_NOTHING));
        }
        let identity = stores.identities.get(&name).cloned();
        Ok(branch_at(name, kind, txn, asked.commit_follows, identity))
    };
    let participants: Result<_, Problem> =
        asked.participants.into_iter().map(participant).collect();
    let begun = Begun {
        id: txn.to_string(),
        participants: participants?,
        leader: api.leads(),
        cluster: api.shared.view().cluster.map(|id| id.to_string()),
    };
    Ok(Json(StatusCode::OK, begun))
}

/// How an application does its own work for `txn` at the participant `name`.
fn branch_at(
    name: String,
    kind: &ParticipantKind,
    txn: TxnId,
    commit_follows: bool,
    identity: Option<String>,
) -> Participant {
    let own = kind.prepare.replace("{txn}", &txn.to_string());
    let (prepare, branch, pieces, query) = match &*kind.name {
        _ if own.is_empty() => (None, Branch::default(), None, None),
        "postgres" => {
            let (piece, pieces) = match commit_follows {
                true => (COMMIT_FOLLOWS, json!([COMMIT_FOLLOWS])),
                false => ("", json!(true)),
            };
            let prepare = prepared::statement(&name, txn, piece);
            let query = identity.as_deref().map(branch::postgres_identity_query);
            let branch = Branch::postgres(&name, txn, piece);
            (Some(prepare), branch, Some(pieces), query)
        }
        "mariadb" => {
            let branch = Branch::mysql_with(&name, txn, commit_follows);
            (
                None,
                branch,
                Some(json!(true)),
                Some(branch::MYSQL_IDENTITY.to_owned()),
            )
        }
        _ => (Some(own), Branch::default(), None, None),
    };
    Participant {
        part: pieces.map(|pieces| json!({"at": name, "prepared": pieces})),
        identity: query
            .zip(identity)
            .map(|(query, value)| Identity { query, value }),
        name,
        kind: kind.name.to_string(),
        prepare,
        branch,
    }
}

pub(super) async fn commit(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<impl IntoResponse, Problem> {
    let txn = requests::txn("id", &id)?;
    let body = api.body(&headers, body).await?;
    let (mut request, outside, step) = requests::commit(txn, &body)?;
    let trace_parent = headers
        .get("traceparent")
        .and_then(|value| value.to_str().ok());
    request.trace_parent = trace_parent.unwrap_or_default().to_owned();
    let call = api.call(origin, Code::OutcomeUnknown);
    let request = Some(request);
    let Some(step) = step else {
        let request = v1::OutsideCommitRequest { request, outside };
        let response = api.service.commit_outside(call, request).await?;
        return answers::committed(response, None, api.leads());
    };
    let (commit, next) = step.commit(request, outside)?;
    if next.is_none() {
        let response = api.service.commit_step(call, commit).await?;
        return answers::committed(response, None, api.leads());
    }
    let commit = Some(commit);
    let response = api
        .service
        .advance_saga(call, v1::AdvanceRequest { commit, next })
        .await?;
    answers::committed(
        response.commit.unwrap_or_default(),
        response.next,
        api.leads(),
    )
}

pub(super) async fn abort(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<impl IntoResponse, Problem> {
    let txn = requests::txn("id", &id)?;
    let body = api.body(&headers, body).await?;
    let asked: requests::Abort = requests::optional(&body)?;
    let request = v1::AbortRequest {
        txn: ids::txn_bytes(txn),
        participants: asked.participants,
    };
    let call = api.call(origin, Code::OutcomeUnknown);
    let Some(release) = asked.step else {
        return answers::aborted(api.service.abort(call, request).await?);
    };
    let request = v1::AbortStepRequest {
        request: Some(request),
        release: Some(release.into()),
        traceback: asked.traceback.unwrap_or_default(),
    };
    answers::aborted(api.service.abort_step(call, request).await?)
}

pub(super) async fn describe(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    Path(id): Path<String>,
) -> Result<impl IntoResponse, Problem> {
    let txn = ids::txn_bytes(requests::txn("id", &id)?);
    let call = api.call(origin, Code::NoAnswer);
    let request = v1::DescribeRequest { txn };
    Ok(answers::described(
        api.service.describe(call, request).await?,
    ))
}

pub(super) async fn list(
    State(api): State<Api>,
    Extension(origin): Extension<Origin>,
    query: Result<Query<requests::List>, axum::extract::rejection::QueryRejection>,
) -> Result<impl IntoResponse, Problem> {
    let Query(asked) = query.map_err(|error| Problem::malformed(error.body_text()))?;
    let limit = asked.limit.unwrap_or_default();
    if asked.limit == Some(0) || limit > 1000 {
        return Err(Problem::malformed("`limit` must be 1 to 1000"));
    }
    let after = asked.after.map(|after| requests::txn("after", &after));
    let request = v1::ListRequest {
        ended: asked.ended,
        failed: asked.failed,
        committed: false,
        limit,
        after: after.transpose()?.map(ids::txn_bytes).unwrap_or_default(),
    };
    let call = api.call(origin, Code::NoAnswer);
    Ok(answers::listed(api.service.list(call, request).await?))
}
