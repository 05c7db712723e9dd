//! The gRPC service `Access`: who a caller is, the revocations, and the logouts from the console.

use std::sync::Arc;

use tonic::{Request, Response, Status};
use triumvir_protocol::{Logout, Record, Revocation, Revoked};
use triumvir_transport::{Origin, Role, Serial};
use triumvir_wire::v1::access_client::AccessClient;
use triumvir_wire::v1::access_server::Access;
use triumvir_wire::{ApiError, Code, v1};

use crate::api::service::cluster::losses::propose;
use crate::api::service::forward::{Call, Leader, status};
use crate::state::handle::Shared;
use crate::state::input::Input;

/// How far a logout may reach beyond the leader's clock. A replica whose clock is wrong must not lock a person out.
const AHEAD_MILLIS_MAX: u64 = 60_000;

/// Every participant gets the whole list with each change.
const REVOCATIONS_MAX: usize = 1000;

/// The service `Access` of one replica.
#[derive(Clone, Debug)]
pub(super) struct AccessService(pub(super) Arc<Shared>);

impl AccessService {
    fn call<T>(&self, request: &Request<T>, unanswered: Code) -> Call {
        Call::new(request.metadata(), self.0.config.call_timeout, unanswered)
    }

    fn answer<T>(&self, answer: Result<T, ApiError>) -> Result<Response<T>, Status> {
        answer
            .map(Response::new)
            .map_err(|failure| status(&self.0, failure))
    }

    async fn change(
        &self,
        call: Call,
        request: v1::RevokeRequest,
    ) -> Result<v1::RevokeResponse, ApiError> {
        let shared = &*self.0;
        if !shared.credentials.are_encrypted() {
            let detail = "without certificates, the cluster does not know who calls, so it can revoke nobody";
            return Err(ApiError::new(Code::Malformed, detail));
        }
        let revoked = checked(request.revoked.clone().unwrap_or_default().try_into()?)?;
        if !request.allow && is_own(&call.origin, &revoked) {
            let detail = "you would shut yourself out: let another operator revoke this";
            return Err(ApiError::new(Code::Malformed, detail));
        }
        if request.allow
            && call
                .origin
                .identity()
                .is_some_and(|caller| caller.role() == Role::Replica)
        {
            return Err(ApiError::new(
                Code::NotPermitted,
                "only an operator may take a revocation back",
            ));
        }
        let local = || self.change_here(&call.origin, &revoked, &request);
        let remote = |leader: Leader| {
            let forwarded = leader.request(request.clone());
            let mut client = AccessClient::new(leader.channel);
            async move { client.revoke(forwarded).await.map(Response::into_inner) }
        };
        call.at_leader(shared, local, remote).await
    }

    async fn end_sessions(
        &self,
        call: Call,
        request: v1::LogOutRequest,
    ) -> Result<v1::LogOutResponse, ApiError> {
        let (shared, request) = (&*self.0, &request);
        if request.subject.is_empty() || request.subject.len() > Record::TEXT_MAX {
            let detail = format!("a subject has 1 to {} bytes", Record::TEXT_MAX);
            return Err(ApiError::new(Code::Malformed, detail));
        }
        let local = || async move {
            let at_millis = shared.clock.millis();
            if request.until_millis > at_millis + AHEAD_MILLIS_MAX {
                let detail = "the clock of this replica is far ahead of the leader's";
                return Some(Err(ApiError::new(Code::Malformed, detail)));
            }
            let logout = Logout {
                subject: request.subject.as_str().into(),
                until_millis: request.until_millis,
                at_millis,
            };
            shared.ask(|reply| Input::LogOut(logout, reply)).await?;
            Some(Ok(v1::LogOutResponse {}))
        };
        let remote = |leader: Leader| {
            let forwarded = leader.request(request.clone());
            let mut client = AccessClient::new(leader.channel);
            async move { client.log_out(forwarded).await.map(Response::into_inner) }
        };
        call.at_leader(shared, local, remote).await
    }

    /// `None` if this replica has stopped leading.
    async fn change_here(
        &self,
        by: &Origin,
        revoked: &Revoked,
        request: &v1::RevokeRequest,
    ) -> Option<Result<v1::RevokeResponse, ApiError>> {
        let shared = &*self.0;
        let known = shared.ask(Input::ListRevocations).await?.entries;
        let stored = stored(&known, revoked);
        let (was_revoked, revoked) = (stored.is_some(), stored.as_ref().unwrap_or(revoked));
        if !request.allow && !was_revoked && known.len() >= REVOCATIONS_MAX {
            let detail = format!(
                "there are {REVOCATIONS_MAX} revocations: first allow those whose certificates and tokens have expired"
            );
            return Some(Err(ApiError::new(Code::Malformed, detail)));
        }
        let word = Box::new(Revocation {
            revoked: revoked.clone(),
            at_millis: shared.clock.millis(),
            by: Record::cut(by.uri()).into(),
            because: Record::cut(request.because.trim()).into(),
        });
        let what = match revoked {
            Revoked::Name(name) => name.to_string(),
            Revoked::Certificate(serial) => format!("the certificate {serial}"),
        };
        let what = format!("{what}: {}", word.because);
        let (record, action) = match request.allow {
            true => (Record::Allow(word), format!("allow {what}")),
            false => (Record::Revoke(word), format!("revoke {what}")),
        };
        propose(shared, record, by.uri(), action.trim_end_matches(": ")).await?;
        Some(Ok(v1::RevokeResponse { was_revoked }))
    }
}

/// `revoked` in the spelling with which callers are compared.
fn checked(revoked: Revoked) -> Result<Revoked, ApiError> {
    let malformed = |detail| ApiError::new(Code::Malformed, detail);
    match revoked {
        Revoked::Certificate(serial) => {
            let serial: Serial = serial.parse().map_err(malformed)?;
            Ok(Revoked::Certificate(serial.as_str().into()))
        }
        Revoked::Name(name)
            if name.is_empty()
                || name.len() > Record::NAME_MAX
                || name.contains(char::is_control) =>
        {
            let most = Record::NAME_MAX;
            Err(malformed(format!(
                "a name has 1 to {most} bytes, and no control characters"
            )))
        }
        name @ Revoked::Name(_) => Ok(name),
    }
}

/// `revoked` as it is spelt in `known`. Capital letters do not matter in a name.
fn stored(known: &[v1::Revocation], revoked: &Revoked) -> Option<Revoked> {
    let mut all = known
        .iter()
        .filter_map(|one| Revoked::try_from(one.revoked.clone()?).ok());
    all.find(|one| match (one, revoked) {
        (Revoked::Name(one), Revoked::Name(name)) => one.to_lowercase() == name.to_lowercase(),
        _ => one == revoked,
    })
}

fn is_own(caller: &Origin, revoked: &Revoked) -> bool {
    match revoked {
        Revoked::Name(name) => caller.identity().is_some_and(|own| {
            own.names()
                .any(|own| own.to_lowercase() == name.to_lowercase())
        }),
        Revoked::Certificate(serial) => caller
            .certificate()
            .is_some_and(|own| own.as_str() == &**serial),
    }
}

#[tonic::async_trait]
impl Access for AccessService {
    async fn who_am_i(
        &self,
        request: Request<v1::WhoAmIRequest>,
    ) -> Result<Response<v1::WhoAmIResponse>, Status> {
        let origin = Origin::of(request.metadata());
        let certificate = origin.certificate().map(|serial| serial.to_string());
        Ok(Response::new(v1::WhoAmIResponse {
            identity: origin.uri().to_owned(),
            certificate: certificate.unwrap_or_default(),
        }))
    }

    async fn revoke(
        &self,
        request: Request<v1::RevokeRequest>,
    ) -> Result<Response<v1::RevokeResponse>, Status> {
        let call = self.call(&request, Code::OutcomeUnknown);
        self.answer(self.change(call, request.into_inner()).await)
    }

    async fn log_out(
        &self,
        request: Request<v1::LogOutRequest>,
    ) -> Result<Response<v1::LogOutResponse>, Status> {
        let call = self.call(&request, Code::OutcomeUnknown);
        self.answer(self.end_sessions(call, request.into_inner()).await)
    }

    async fn list_revocations(
        &self,
        request: Request<v1::ListRevocationsRequest>,
    ) -> Result<Response<v1::Revocations>, Status> {
        let (shared, call) = (&*self.0, self.call(&request, Code::NoAnswer));
        let local = || async { shared.ask(Input::ListRevocations).await.map(Ok) };
        let remote = |leader: Leader| async move {
            let forwarded = leader.request(v1::ListRevocationsRequest {});
            let mut client = AccessClient::new(leader.channel);
            client
                .list_revocations(forwarded)
                .await
                .map(Response::into_inner)
        };
        self.answer(call.at_leader(shared, local, remote).await)
    }
}
