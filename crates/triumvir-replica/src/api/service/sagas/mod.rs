//! What applications and operators ask about sagas.

mod clock;
mod schedules;
mod signals;
mod workers;

use std::collections::BTreeSet;
use std::future::Future;
use std::ops::ControlFlow;
use std::time::Duration;

use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Response, Status};
use triumvir_protocol::sagas::{SagaName, SagaRecord};
use triumvir_transport::Role;
use triumvir_wire::sagas::{self, WAIT_MAX};
use triumvir_wire::v1::sagas_client::SagasClient;
use triumvir_wire::{ApiError, Code, ids, limits, v1};

use crate::api::service::Service;
use crate::api::service::checked::check_not_ahead;
use crate::api::service::forward::{Call, Leader};
use crate::state::input::Input;
use crate::state::sagas::{Action, Answer, Change, SagaCall, Search, permit};

const LIST_DEFAULT: u32 = 100;
const LIST_MAX: u32 = 1000;
/// A wait ends so long before the call's deadline, because the owner looks at it only on ticks.
const WAIT_MARGIN: Duration = Duration::from_millis(500);

pub(super) type Described = Result<v1::SagaDescription, ApiError>;

pub(super) fn client(leader: &Leader) -> SagasClient<Channel> {
    SagasClient::new(leader.channel.clone()).max_decoding_message_size(limits::RESPONSE_BYTES_MAX)
}

/// The closure that forwards `request` to the leader's `method`.
macro_rules! forward {
    ($method:ident, $request:expr) => {
        |leader: Leader| {
            let request = leader.request($request);
            async move {
                $crate::api::service::sagas::client(&leader)
                    .$method(request)
                    .await
                    .map(Response::into_inner)
            }
        }
    };
}
pub(super) use forward;

impl Service {
    /// How long a call may take that waits for `wait_millis`, unless it has a deadline of its own.
    pub(crate) fn time_with_wait(&self, wait_millis: u64) -> Duration {
        self.shared.config.call_timeout + Duration::from_millis(wait_millis).min(WAIT_MAX)
    }

    pub(crate) async fn start_saga(&self, call: Call, request: v1::StartSagaRequest) -> Described {
        let change = self.check_start(&call, &request)?;
        self.change(call, change, forward!(start, request.clone()))
            .await
    }

    fn check_start(&self, call: &Call, request: &v1::StartSagaRequest) -> Result<Change, ApiError> {
        let name = permitted(call, &request.name)?;
        let txn = ids::client_txn("txn", &request.txn)?;
        if let Some(txn) = txn {
            check_not_ahead(txn, &self.shared.config, &self.shared.clock)?;
        }
        let record = SagaRecord::Start {
            name: name.clone(),
            input: sagas::value("input", &request.input)?,
            txn,
        };
        let audit = is_operator(call).then(|| action(call, format!("start saga {name}")));
        Ok(Change::new(name, record, audit).traced(&request.traceparent))
    }

    pub(crate) async fn cancel_saga(
        &self,
        call: Call,
        mut request: v1::CancelSagaRequest,
    ) -> Described {
        draw_id(&mut request.id);
        let name = permitted(&call, &request.name)?;
        let audit = match sagas::because("a cancel", &request.because) {
            Ok(because) => Some(format!("cancel saga {name}: {because}")),
            Err(_) => is_operator(&call).then(|| format!("cancel saga {name}")),
        };
        let (record, audit) = (
            SagaRecord::Cancel(name.clone()),
            audit.map(|text| action(&call, text)),
        );
        self.change(
            call,
            Change::new(name, record, audit).once(&request.id),
            forward!(cancel, request.clone()),
        )
        .await
    }

    pub(crate) async fn resolve_saga(
        &self,
        call: Call,
        request: v1::ResolveSagaRequest,
    ) -> Described {
        let name = sagas::name(&request.name)?;
        let (text, record) = match request.skip.as_ref().map(sagas::skip).transpose()? {
            None => (
                format!("retry saga {name}"),
                SagaRecord::Retry(name.clone()),
            ),
            Some(skip) => {
                let what = if skip.undo {
                    "the compensation of"
                } else {
                    "step"
                };
                let how = if skip.result.is_some() {
                    "done"
                } else {
                    "refused"
                };
                let text = format!(
                    "skip {what} {} of saga {name} as {how}: {}",
                    skip.step, skip.because
                );
                (text, SagaRecord::Skip(name.clone(), skip))
            }
        };
        let audit = Some(action(&call, text));
        self.change(
            call,
            Change::new(name, record, audit),
            forward!(resolve, request.clone()),
        )
        .await
    }

    pub(crate) async fn terminate_saga(
        &self,
        call: Call,
        mut request: v1::TerminateSagaRequest,
    ) -> Described {
        draw_id(&mut request.id);
        let name = sagas::name(&request.name)?;
        let because = sagas::because("to terminate a saga", &request.because)?;
        let audit = Some(action(&call, format!("terminate saga {name}: {because}")));
        let record = SagaRecord::Terminate(name.clone(), because);
        self.change(
            call,
            Change::new(name, record, audit).once(&request.id),
            forward!(terminate, request.clone()),
        )
        .await
    }

    pub(crate) async fn move_saga(&self, call: Call, request: v1::MoveSagaRequest) -> Described {
        let name = sagas::name(&request.name)?;
        let because = sagas::because("to move a saga", &request.because)?;
        let audit = action(&call, format!("move saga {name}: {because}"));
        let change = Change::new(name.clone(), SagaRecord::Move(name), Some(audit));
        self.change(call, change, forward!(r#move, request.clone()))
            .await
    }

    pub(crate) async fn erase_saga(&self, call: Call, request: v1::EraseSagaRequest) -> Described {
        let name = sagas::name(&request.name)?;
        let because = sagas::because("to erase a saga", &request.because)?;
        // The key may be the very data that is to go.
        let audit = action(&call, format!("erase saga {}/…: {because}", name.kind()));
        let change = Change::new(name.clone(), SagaRecord::Erase(name), Some(audit));
        self.change(call, change, forward!(erase, request.clone()))
            .await
    }

    pub(crate) async fn saga_plans(
        &self,
        call: Call,
        request: v1::SagaPlansRequest,
    ) -> Result<v1::SagaPlansResponse, ApiError> {
        let kind = match request.kind.as_str() {
            "" if !request.forget => "".into(),
            kind => sagas::word("a saga's kind", kind)?,
        };
        if request.forget {
            call.origin.check_may_change("withdraw plans")?;
        }
        let text = format!("forget the plans of the sagas {kind} whose workers are gone");
        let forget = request.forget.then(|| action(&call, text));
        let local = || self.ask_sagas(|reply| SagaCall::Plans(kind.clone(), forget.clone(), reply));
        call.at_leader(&self.shared, local, forward!(plans, request.clone()))
            .await
    }

    pub(super) async fn change<R>(
        &self,
        call: Call,
        change: Change,
        remote: impl Fn(Leader) -> R,
    ) -> Described
    where
        R: Future<Output = Result<v1::SagaDescription, Status>>,
    {
        let local = || self.ask_sagas(|reply| SagaCall::Change(change.clone(), reply));
        call.at_leader(&self.shared, local, remote).await
    }

    pub(crate) async fn describe_saga(
        &self,
        call: Call,
        request: v1::DescribeSagaRequest,
    ) -> Described {
        let name = permitted(&call, &request.name)?;
        let until = end_of_wait(&call, request.wait_millis);
        let local = || self.ask_sagas(|reply| SagaCall::Describe(name.clone(), until, reply));
        let rest = || v1::DescribeSagaRequest {
            wait_millis: millis_until(until),
            ..request.clone()
        };
        self.unless_draining(call.at_leader(&self.shared, local, forward!(describe, rest())))
            .await
    }

    pub(crate) async fn list_sagas(
        &self,
        call: Call,
        request: v1::ListSagasRequest,
    ) -> Result<v1::ListSagasResponse, ApiError> {
        let is_client = call
            .origin
            .identity()
            .is_some_and(|one| one.role() == Role::Client);
        if is_client {
            if request.kind.is_empty() {
                return Err(ApiError::new(
                    Code::NotPermitted,
                    "a client lists only the sagas of one kind: name it",
                ));
            }
            permit(&call.origin, "saga", &request.kind)?;
        }
        if request.newest && !request.after.is_empty() && request.after_millis == 0 {
            return Err(ApiError::new(
                Code::Malformed,
                "with `newest`, `after` needs `after_millis`",
            ));
        }
        let local = || self.list_here(request.clone());
        let remote = forward!(list, request.clone());
        let mut found = call.at_leader(&self.shared, local, remote).await?;
        found
            .kinds
            .retain(|kind| !is_client || kind.name == request.kind);
        Ok(found)
    }

    /// A search through many sagas asks the owner several times.
    async fn list_here(
        &self,
        mut request: v1::ListSagasRequest,
    ) -> Option<Result<v1::ListSagasResponse, ApiError>> {
        request.limit = match request.limit {
            0 => LIST_DEFAULT,
            limit => limit.min(LIST_MAX),
        };
        let after = if request.newest { "" } else { &request.after };
        let mut search = Search {
            searched: SagaName(after.into()),
            found: BTreeSet::new(),
            request,
        };
        loop {
            match self
                .ask_sagas(|reply| SagaCall::List(search, reply))
                .await?
            {
                Ok(ControlFlow::Continue(rest)) => search = rest,
                Ok(ControlFlow::Break(page)) => return Some(Ok(page)),
                Err(failure) => return Some(Err(failure)),
            }
        }
    }

    pub(super) async fn ask_sagas<T>(
        &self,
        call: impl FnOnce(Answer<T>) -> SagaCall,
    ) -> Option<Result<T, ApiError>> {
        self.shared
            .ask(|reply| Input::Saga(Box::new(call(reply))))
            .await
    }

    /// A replica that stops does not wait for calls that may take a minute.
    pub(super) async fn unless_draining<T>(
        &self,
        answer: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        tokio::select! {
            biased;
            answer = answer => answer,
            () = self.shared.shutdown.draining() => Err(Code::Draining.into()),
        }
    }
}

/// For applications, these calls are part of their normal work.
pub(super) fn is_operator(call: &Call) -> bool {
    call.origin
        .identity()
        .is_some_and(|identity| identity.role() == Role::Operator)
}

pub(super) fn action(call: &Call, text: String) -> Action {
    Action {
        by: call.origin.uri().into(),
        action: sagas::plain(&text),
    }
}

pub(super) fn permitted(call: &Call, name: &str) -> Result<SagaName, ApiError> {
    let name = sagas::name(name)?;
    permit(&call.origin, "saga", name.kind())?;
    Ok(name)
}

pub(super) fn end_of_wait(call: &Call, wait_millis: u64) -> Instant {
    let now = Instant::now();
    let most = call.deadline().saturating_duration_since(now + WAIT_MARGIN);
    now + Duration::from_millis(wait_millis).min(WAIT_MAX).min(most)
}

pub(super) fn millis_until(until: Instant) -> u64 {
    until.saturating_duration_since(Instant::now()).as_millis() as u64
}

/// A replica may send a request to the leader more than once.
fn draw_id(id: &mut String) {
    if id.is_empty() {
        *id = rand::random::<u128>().to_string();
    }
}
