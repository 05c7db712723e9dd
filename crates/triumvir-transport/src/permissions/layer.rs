//! Applies the table of permissions to a gRPC server.

use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use http_body::Frame;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::header::AUTHORIZATION;
use tonic::codegen::http::{HeaderMap, Request, Response};
use tonic::codegen::{Bytes, Service};
use tower::Layer;
use triumvir_wire::{Code, Failure};

use super::{CALLER_METADATA, EVERYBODY, TABLE, allowed, check_with, origin};
use crate::{Caller, Gate, NotAdmitted, RELAY_METADATA, Role};

/// The call whose answer goes on for ever.
const WATCH: &str = "/triumvir.v1.Transactions/Watch";
/// The call of replicas that does not check the membership itself.
const LOG_OUT: &str = "/triumvir.v1.Access/LogOut";

/// Wraps the services of a gRPC server, and refuses the calls that the table does not allow.
#[derive(Clone, Debug, Default)]
pub struct Permissions {
    /// Services that are not part of Triumvir.
    own: Arc<[&'static str]>,
    /// The participant that serves the calls.
    participant: Option<Arc<str>>,
    gate: Gate,
}

impl Permissions {
    /// The permissions at the port of `participant`. Clients and operators may call all methods of its own
    /// services, which are not part of Triumvir.
    #[must_use]
    pub fn of_participant(participant: &str, own: Vec<&'static str>) -> Self {
        let known = |name: &&str| !TABLE.iter().any(|(row, _)| row[1..].starts_with(*name));
        Self {
            own: own.into_iter().filter(known).collect(),
            participant: Some(participant.into()),
            gate: Gate::default(),
        }
    }

    /// The same permissions, for those whom `gate` admits.
    #[doc(hidden)]
    #[must_use]
    pub fn behind(self, gate: Gate) -> Self {
        Self { gate, ..self }
    }

    /// Checks a request and writes the caller into its metadata.
    pub(super) async fn admit(&self, request: &mut Request<Body>) -> Result<Caller, NotAdmitted> {
        let direct = request.extensions().get::<Caller>().cloned();
        let nobody = "the connection does not say who the caller is";
        let direct = direct.ok_or_else(|| Failure::new(Code::NotPermitted, nobody))?;
        let direct = self.gate.admit(direct, request.headers()).await?;
        self.check_membership(&direct, request)?;
        let caller = origin::take_named(direct, request.headers_mut())?;
        self.gate.check(&caller)?;
        if caller.has_token() {
            request.headers_mut().remove(AUTHORIZATION);
        } else {
            request.headers_mut().remove(RELAY_METADATA);
        }
        self.check(request.uri().path(), &caller)?;
        origin::name(&caller, request.headers_mut());
        Ok(caller)
    }

    /// A removed replica may still read the status, with which `--replica auto` finds its new id. The calls among
    /// replicas check the membership themselves, and tell it of its removal.
    fn check_membership(&self, direct: &Caller, request: &Request<Body>) -> Result<(), Failure> {
        let removed = match direct {
            Caller::Known { identity, .. } if self.gate.revocations.is_removed(identity) => {
                identity
            }
            _ => return Ok(()),
        };
        let code = match allowed(request.uri().path()) {
            // The original caller is not at fault, and must try another replica.
            _ if request.headers().contains_key(CALLER_METADATA) => Code::NoLeader,
            EVERYBODY | [Role::Replica] if request.uri().path() != LOG_OUT => return Ok(()),
            _ => Code::NotPermitted,
        };
        Err(Failure::new(
            code,
            format!("{removed} was removed from the cluster"),
        ))
    }

    fn check(&self, call: &str, caller: &Caller) -> Result<(), Failure> {
        check_with(call, Some(caller), &self.own)?;
        match (&self.participant, caller) {
            (Some(participant), Caller::Known { identity, .. }) if allowed(call) != EVERYBODY => {
                identity.check_use(participant)
            }
            _ => Ok(()),
        }
    }

    /// Lets `service` answer a request. Every request ends with the caller's token or with its revocation, so that nothing
    /// more is read from a stream. The answers to what was read are still sent.
    async fn serve<S>(
        self,
        mut service: S,
        mut request: Request<Body>,
    ) -> Result<Response<Body>, S::Error>
    where
        S: Service<Request<Body>, Response = Response<Body>>,
    {
        // A replica that names another caller, such as a participant that it hosts, can be revoked, too.
        let names_caller = request.headers().contains_key(CALLER_METADATA);
        let direct = request.extensions().get::<Caller>();
        let direct = direct.filter(|_| names_caller).cloned();
        let caller = match self.admit(&mut request).await {
            Ok(caller) => caller,
            Err(refusal) => {
                match &refusal {
                    NotAdmitted::Other(failure) if failure.code == Code::NotPermitted => {
                        tracing::info!(detail = failure.detail, "refused a call");
                    }
                    // Anybody can cause these.
                    _ => tracing::debug!(?refusal, "refused a call"),
                }
                return Ok(Status::from(refusal).into_http());
            }
        };
        let is_known = |one: &Caller| matches!(one, Caller::Known { .. });
        let watches = is_known(&caller) && request.uri().path() == WATCH;
        for one in direct.iter().chain([&caller]).filter(|one| is_known(one)) {
            let fail = |failure: Failure| Err(failure.into());
            request = request.map(|body| Body::new(self.gate.watched(one, body, fail)));
        }
        let response = service.call(request).await?;
        // An answer with a status in its headers has no body.
        if !watches || response.headers().contains_key(Status::GRPC_STATUS) {
            return Ok(response);
        }
        Ok(response.map(|body| Body::new(self.gate.watched(&caller, body, trailers))))
    }
}

/// The end of an answer that `failure` has cut short.
fn trailers(failure: Failure) -> Result<Frame<Bytes>, Status> {
    let mut trailers = HeaderMap::new();
    Status::from(failure).add_header(&mut trailers)?;
    Ok(Frame::trailers(trailers))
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
    S: Service<Request<Body>, Response = Response<Body>> + Clone + Send + 'static,
    S::Future: Send,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let next = self.service.clone();
        let ready = std::mem::replace(&mut self.service, next);
        Box::pin(self.permissions.clone().serve(ready, request))
    }
}
