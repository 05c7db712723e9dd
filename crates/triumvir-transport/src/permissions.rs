//! Who may call what: one table for gRPC and HTTP. What is not in the table is refused.

use std::fmt;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::{Either, Ready, ready};
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{HeaderValue, Request, Response};
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};
use tower::Layer;
use triumvir_wire::{Code, Failure};

use crate::Role::{Client, Operator, Participant, Replica};
use crate::{Caller, Identity, Role};

/// Who has made a call. Set by [`Permissions`], and by a replica that forwards a call.
const CALLER_METADATA: &str = "triumvir-caller";
/// The value for a caller without a certificate, at a port that accepts clear text.
const CLEAR_TEXT: &str = "clear-text";

const EVERYBODY: &[Role] = &Role::ALL;

/// The roles that may make each call: a gRPC method, or a route of the HTTP port.
#[rustfmt::skip]
const TABLE: &[(&str, &[Role])] = &[
    ("/triumvir.v1.Transactions/CommitMany", &[Client, Operator]),
    ("/triumvir.v1.Transactions/Commit", &[Client, Operator]),
    ("/triumvir.v1.Transactions/Outcome", &[Client, Operator, Participant]),
    ("/triumvir.v1.Transactions/Describe", &[Client, Operator, Participant]),
    ("/triumvir.v1.Transactions/Abort", &[Client, Operator]),
    // A client only for the participants in its certificate.
    ("/triumvir.v1.Transactions/Hold", &[Client, Operator]),
    ("/triumvir.v1.Transactions/EndHold", &[Client, Operator]),
    ("/triumvir.v1.Transactions/List", &[Operator]),
    ("/triumvir.v1.Transactions/Watch", &[Operator]),

    // A client only for the names in its certificate.
    ("/triumvir.v1.Outside/Commit", &[Client, Operator]),
    ("/triumvir.v1.Outside/Introduce", &[Client, Operator]),
    // A participant only that branches are absent.
    ("/triumvir.v1.Outside/Confirm", &[Client, Operator, Participant]),
    ("/triumvir.v1.Outside/Resolve", &[Client, Operator, Participant]),
    ("/triumvir.v1.Outside/Owed", &[Client, Operator]),
    ("/triumvir.v1.Outside/List", &[Operator]),
    ("/triumvir.v1.Outside/Forget", &[Operator]),

    // A client only for the kinds in its certificate: `saga.KIND`, and for the last six `worker.KIND`.
    ("/triumvir.v1.Sagas/List", &[Operator]),
    ("/triumvir.v1.Sagas/Resolve", &[Operator]),
    ("/triumvir.v1.Sagas/Terminate", &[Operator]),
    ("/triumvir.v1.Sagas/Plans", &[Operator]),
    ("/triumvir.v1.Sagas/Start", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Describe", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Signal", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Send", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Schedule", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Unschedule", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Schedules", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Cancel", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Claim", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Commit", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Renew", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Heartbeat", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Advance", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Abort", &[Client, Operator]),

    // Each participant only under its own name.
    ("/triumvir.v1.Participants/Register", &[Participant]),
    ("/triumvir.v1.Participants/Session", &[Participant]),
    ("/triumvir.v1.Participants/ReportEndedOtherwise", &[Participant]),
    ("/triumvir.v1.Participants/ReportAction", &[Participant]),
    ("/triumvir.v1.Outside/Attend", &[Participant]),
    ("/triumvir.v1.Copies/Announce", &[Participant]),
    ("/triumvir.v1.Copies/Contest", &[Participant]),
    ("/triumvir.v1.Copies/Answer", &[Participant]),
    ("/triumvir.v1.Peers/Exchange", &[Participant]),

    ("/triumvir.v1.KeyValue/Get", &[Client, Operator]),
    ("/triumvir.v1.KeyValue/Scan", &[Client, Operator]),
    ("/triumvir.v1.KeyValue/Locks", &[Operator]),
    ("/triumvir.v1.Maintenance/Drain", &[Operator]),
    ("/triumvir.v1.Maintenance/Resume", &[Operator]),
    ("/triumvir.v1.PreparedWork/ListPrepared", &[Operator]),
    ("/triumvir.v1.PreparedWork/Settle", &[Operator]),
    ("/triumvir.v1.Outbox/Describe", &[Operator]),
    ("/triumvir.v1.Outbox/Repair", &[Operator]),

    // Each replica only under its own id.
    ("/triumvir.v1.Replication/Append", &[Replica]),
    ("/triumvir.v1.Replication/StreamAppend", &[Replica]),
    ("/triumvir.v1.Replication/Vote", &[Replica]),
    ("/triumvir.v1.Replication/PreVote", &[Replica]),
    ("/triumvir.v1.Replication/TransferLeader", &[Replica]),
    ("/triumvir.v1.Replication/LeaderGone", &[Replica]),
    ("/triumvir.v1.Replication/InstallSnapshot", &[Replica]),
    ("/triumvir.v1.Cluster/Identify", &[Replica]),
    ("/triumvir.v1.Cluster/Join", &[Replica]),

    ("/triumvir.v1.Cluster/Status", EVERYBODY),
    ("/triumvir.v1.Cluster/Audit", &[Operator]),
    // A replica has this state itself.
    ("/triumvir.v1.Cluster/Backup", &[Operator, Replica]),
    ("/triumvir.v1.Cluster/ReportBackup", &[Operator, Replica]),
    ("/triumvir.v1.Cluster/Lost", &[Operator]),
    // Each participant only under its own name.
    ("/triumvir.v1.Cluster/ReportLoss", &[Participant]),
    ("/triumvir.v1.Cluster/AcknowledgeLoss", &[Operator]),
    ("/triumvir.v1.Journals/Order", &[Operator]),
    // Participants only those whose name they have taken over.
    ("/triumvir.v1.Cluster/RemoveParticipant", &[Operator, Participant]),
    ("/triumvir.v1.Cluster/DrainParticipant", &[Operator]),
    ("/triumvir.v1.Cluster/AddMember", &[Operator]),
    ("/triumvir.v1.Cluster/PromoteMember", &[Operator]),
    ("/triumvir.v1.Cluster/RemoveMember", &[Operator]),

    ("/triumvir.v1.Support/Collect", &[Operator]),
    ("/triumvir.v1.Chaos/Check", &[Operator]),
    ("/triumvir.v1.Chaos/Inject", &[Operator]),

    ("/grpc.health.v1.Health/Check", EVERYBODY),
    ("/grpc.health.v1.Health/List", EVERYBODY),
    ("/grpc.health.v1.Health/Watch", EVERYBODY),
    ("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", EVERYBODY),

    ("POST /v1/transactions", &[Client, Operator]),
    ("GET /v1/transactions", &[Operator]),
    ("GET /v1/transactions/watch", &[Operator]),
    ("GET /v1/transactions/{id}", &[Client, Operator, Participant]),
    ("POST /v1/transactions/{id}/commit", &[Client, Operator]),
    ("POST /v1/transactions/{id}/abort", &[Client, Operator]),
    ("POST /v1/holds", &[Client, Operator]),
    ("DELETE /v1/holds/{id}", &[Client, Operator]),
    ("POST /v1/outside/{name}/confirm", &[Client, Operator]),
    ("POST /v1/outside/{name}/resolve", &[Client, Operator]),
    ("GET /v1/outside/{name}/owed", &[Client, Operator]),
    ("PUT /v1/outside/{name}", &[Client, Operator]),
    ("GET /v1/outside", &[Operator]),
    ("DELETE /v1/outside/{name}", &[Operator]),
    ("GET /v1/sagas", &[Operator]),
    ("PUT /v1/sagas/{kind}/{key}", &[Client, Operator]),
    ("GET /v1/sagas/{kind}/{key}", &[Client, Operator]),
    ("POST /v1/sagas/{kind}/{key}/signals/{signal}", &[Client, Operator]),
    ("POST /v1/sagas/{kind}/{key}/cancel", &[Client, Operator]),
    ("POST /v1/sagas/{kind}/{key}/retry", &[Operator]),
    ("POST /v1/sagas/{kind}/{key}/skip", &[Operator]),
    ("POST /v1/sagas/{kind}/{key}/terminate", &[Operator]),
    ("POST /v1/sagas/{kind}/{key}/signals", &[Client, Operator]),
    ("GET /v1/schedules/{kind}", &[Client, Operator]),
    ("PUT /v1/schedules/{kind}/{name}", &[Client, Operator]),
    ("DELETE /v1/schedules/{kind}/{name}", &[Client, Operator]),
    ("POST /v1/claims/{kind}/heartbeat", &[Client, Operator]),
    ("POST /v1/claims/{kind}", &[Client, Operator]),
    ("POST /v1/claims/{kind}/renew", &[Client, Operator]),
    ("GET /v1/cluster", EVERYBODY),
    ("GET /v1/openapi.json", EVERYBODY),
    ("GET /metrics", EVERYBODY),
    ("GET /livez", EVERYBODY),
    ("GET /readyz", EVERYBODY),
];

/// The roles that may make a call: the path of a gRPC method, or `GET /route`.
#[must_use]
pub fn allowed(call: &str) -> &'static [Role] {
    let row = TABLE.iter().find(|(row, _)| *row == call);
    row.map_or(&[], |(_, allowed)| allowed)
}

/// Checks one call: the path of a gRPC method, or `GET /route`. `caller` is `None` if the connection
/// does not say who it is.
///
/// # Errors
///
/// The caller may not do this.
pub fn check(call: &str, caller: Option<&Caller>) -> Result<(), Failure> {
    check_with(call, caller, &[])
}

fn check_with(call: &str, caller: Option<&Caller>, own: &[&str]) -> Result<(), Failure> {
    let refuse = |detail: String| Err(Failure::new(Code::NotPermitted, detail));
    match caller {
        Some(Caller::ClearText) => Ok(()),
        Some(Caller::Known { identity, .. }) => check_role(call, identity, own),
        Some(Caller::Stranger(why)) => refuse(why.to_string()),
        None => refuse("the connection does not say who the caller is".to_owned()),
    }
}

fn check_role(call: &str, caller: &Identity, own: &[&str]) -> Result<(), Failure> {
    let row = TABLE.iter().find(|(row, _)| *row == call);
    let is_own = || {
        let service = call.strip_prefix('/').and_then(|call| call.split_once('/'));
        service.is_some_and(|(service, _)| own.contains(&service))
    };
    let allowed = match row {
        Some((_, allowed)) => allowed,
        None if is_own() => &[Client, Operator][..],
        None => &[],
    };
    if allowed.contains(&caller.role()) {
        return Ok(());
    }
    let roles: Vec<_> = allowed.iter().map(|role| role.as_str()).collect();
    let who = match roles[..] {
        [] => "nobody".to_owned(),
        _ => roles.join(" or "),
    };
    let detail = format!("{caller} may not call {call}; allowed: {who}");
    Err(Failure::new(Code::NotPermitted, detail))
}

/// Who has made a call. For a call that a replica has forwarded: who has called that replica.
///
/// Correct only after [`Permissions`] (gRPC) or [`check`] (HTTP) has admitted the call.
#[derive(Clone, Debug, Default)]
pub struct Origin(Option<HeaderValue>);

impl Origin {
    /// The caller of a gRPC method.
    #[must_use]
    pub fn of(metadata: &MetadataMap) -> Self {
        let uri = metadata.get(CALLER_METADATA);
        Self(uri.and_then(|uri| HeaderValue::from_bytes(uri.as_bytes()).ok()))
    }

    /// The caller's identity, if the connection was encrypted.
    #[must_use]
    pub fn identity(&self) -> Option<Identity> {
        self.0.as_ref()?.to_str().ok()?.parse().ok()
    }

    /// The URI in the caller's certificate. Empty if the connection was not encrypted.
    #[must_use]
    pub fn uri(&self) -> &str {
        let uri = self.0.as_ref().and_then(|uri| uri.to_str().ok());
        uri.unwrap_or_default()
    }

    /// The URI of a client whose certificate names the participants that it may use.
    #[must_use]
    pub fn limited_client(&self) -> Option<&str> {
        // Called for every commit, so it only looks for a fifth slash: spiffe://CLUSTER/client/NAME/PARTICIPANT
        let slashes = self.uri().bytes().filter(|byte| *byte == b'/').count();
        (slashes > 4).then(|| self.uri())
    }

    /// Names the caller in the request with which a replica forwards the call.
    pub fn forward(&self, metadata: &mut MetadataMap) {
        let clear_text = || MetadataValue::<Ascii>::from_static(CLEAR_TEXT);
        let uri = self
            .0
            .as_ref()
            .and_then(|uri| uri.as_bytes().try_into().ok());
        metadata.insert(CALLER_METADATA, uri.unwrap_or_else(clear_text));
    }
}

/// For logs.
impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.identity() {
            Some(identity) => identity.fmt(f),
            None => f.write_str("somebody without a certificate"),
        }
    }
}

/// The caller on a connection.
impl From<&Caller> for Origin {
    fn from(caller: &Caller) -> Self {
        match caller {
            Caller::Known { uri, .. } => Self(Some(uri.clone())),
            Caller::ClearText | Caller::Stranger(_) => Self(None),
        }
    }
}

/// The identity of a caller: [`Origin::identity`].
#[must_use]
pub fn caller(metadata: &MetadataMap) -> Option<Identity> {
    Origin::of(metadata).identity()
}

/// Wraps the services of a gRPC server, and refuses the calls that the table does not allow.
#[derive(Clone, Debug, Default)]
pub struct Permissions {
    /// Services that are not part of Triumvir.
    own: Vec<&'static str>,
    /// The participant that serves the calls.
    participant: Option<Arc<str>>,
}

impl Permissions {
    /// The permissions at the port of `participant`. Clients and operators may call all methods of its own
    /// services, which are not part of Triumvir.
    #[must_use]
    pub fn of_participant(participant: &str, own: Vec<&'static str>) -> Self {
        let known = |name: &&str| !TABLE.iter().any(|(row, _)| row[1..].starts_with(*name));
        let own = own.into_iter().filter(known).collect();
        let participant = Some(participant.into());
        Self { own, participant }
    }

    /// Checks a request and writes the caller into its metadata.
    fn admit(&self, request: &mut Request<Body>) -> Result<(), Failure> {
        let named = request.headers_mut().remove(CALLER_METADATA);
        let direct = request.extensions().get::<Caller>().cloned();
        let caller = match (&direct, named) {
            (Some(Caller::Known { identity, .. }), Some(named)) if identity.role() == Replica => {
                forwarded(named, identity.cluster())?
            }
            _ => direct,
        };
        let call = request.uri().path();
        check_with(call, caller.as_ref(), &self.own)?;
        if let (Some(participant), Some(Caller::Known { identity, .. })) =
            (&self.participant, &caller)
            && allowed(call) != EVERYBODY
        {
            identity.check_use(participant)?;
        }
        if let Some(Caller::Known { uri, .. }) = caller {
            request.headers_mut().insert(CALLER_METADATA, uri);
        }
        Ok(())
    }
}

/// The caller that a replica names in a forwarded call.
fn forwarded(uri: HeaderValue, cluster: &str) -> Result<Option<Caller>, Failure> {
    if uri == CLEAR_TEXT {
        return Ok(Some(Caller::ClearText));
    }
    let identity = uri
        .to_str()
        .ok()
        .and_then(|uri| uri.parse::<Identity>().ok());
    match identity.filter(|identity| identity.is_in(cluster)) {
        Some(identity) => Ok(Some(Caller::Known { identity, uri })),
        None => {
            let detail = "a forwarded call names no caller of this cluster";
            Err(Failure::new(Code::NotPermitted, detail))
        }
    }
}

impl<S> Layer<S> for Permissions {
    type Service = Guarded<S>;

    fn layer(&self, service: S) -> Guarded<S> {
        let permissions = self.clone();
        Guarded {
            permissions,
            service,
        }
    }
}

/// A service behind [`Permissions`].
#[derive(Clone, Debug)]
pub struct Guarded<S> {
    permissions: Permissions,
    service: S,
}

impl<S> Service<Request<Body>> for Guarded<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Either<S::Future, Ready<Result<Response<Body>, S::Error>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        match self.permissions.admit(&mut request) {
            Ok(()) => Either::Left(self.service.call(request)),
            Err(failure) => {
                tracing::info!(detail = failure.detail, "refused a call");
                Either::Right(ready(Ok(tonic::Status::from(failure).into_http())))
            }
        }
    }
}

#[cfg(test)]
mod tests;
