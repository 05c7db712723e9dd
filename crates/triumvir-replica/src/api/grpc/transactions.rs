//! The gRPC service `Transactions`, which applications call.

use std::collections::BTreeSet;
use std::sync::Arc;

use prost::Message as _;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status};
use tracing::Instrument as _;
use triumvir_protocol::sagas::Then;
use triumvir_protocol::{Claim, ParticipantId, TxnId};
use triumvir_transport::{Origin, Role};
use triumvir_wire::status::LEADER_METADATA;
use triumvir_wire::v1::transactions_client::TransactionsClient;
use triumvir_wire::v1::transactions_server::Transactions;
use triumvir_wire::{Code, Failure, ids, limits, v1};

use super::commit::{Checked, Resolved, check_not_ahead};
use super::forward::{Call, Leader, status};
use super::limited::Limited;
use super::{answer, commit_many, watch};
use crate::state::handle::Shared;
use crate::state::input::{Answered, CommitCall, Input, ListQuery};
use crate::state::outside::{ClaimCall, OutsideCall};
use crate::state::sagas::{ResultCall, SagaCall};

/// The default and the maximum length of a list.
const LIST_DEFAULT: usize = 100;
const LIST_MAX: usize = 1000;

/// The service `Transactions` of one replica.
#[derive(Clone, Debug)]
pub(crate) struct TransactionsService {
    pub(super) shared: Arc<Shared>,
}

impl TransactionsService {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    pub(super) fn call<M>(&self, request: &Request<M>, unanswered: Code) -> Call {
        Call::new(
            request.metadata(),
            self.shared.config.call_timeout,
            unanswered,
        )
    }

    pub(super) fn client(leader: &Leader) -> TransactionsClient<tonic::transport::Channel> {
        TransactionsClient::new(leader.channel.clone())
            .max_decoding_message_size(limits::RESPONSE_BYTES_MAX)
    }

    pub(crate) async fn commit(
        &self,
        call: Call,
        request: v1::CommitRequest,
    ) -> Result<v1::CommitResponse, Failure> {
        self.commit_with(call, request, &BTreeSet::new(), None)
            .await
    }

    /// Commits `request`, whose caller has also prepared the transaction at the resources in `outside`. An attempt
    /// of a saga has a `result`.
    pub(super) async fn commit_with(
        &self,
        call: Call,
        mut request: v1::CommitRequest,
        outside: &BTreeSet<Arc<str>>,
        result: Option<&(Arc<str>, Then)>,
    ) -> Result<v1::CommitResponse, Failure> {
        let shared = &*self.shared;
        let checked = Checked::new(&mut request, &shared.config, &shared.clock)?;
        if request.parts.is_empty() && outside.is_empty() && result.is_none() {
            return Err(Failure::from(Code::NoParticipants));
        }
        let leads = shared.view.borrow().leading.is_some();
        if shared.shutdown.is_draining() && !leads && !call.is_forwarded() {
            return Err(Failure::from(Code::Draining));
        }
        let _waiting = shared.memory.charge(request.encoded_len());
        // The leader decides about this later: it must not refuse a transaction that is under way.
        if !leads && !shared.memory.has_room(0) {
            return Err(Failure::from(Code::MemoryBudget));
        }
        let (request, checked, origin) = (&request, &checked, &call.origin);
        let commit = || async move {
            self.commit_here(checked, outside, result, origin)
                .await
                .transpose()
        };
        let local = || self.if_permitted((checked.txn, origin), commit());
        let remote = |leader: Leader| async move {
            let request = request.clone();
            let answer = if let Some((result, then)) = result {
                let forwarded = leader.request(v1::CommitStepRequest {
                    request: Some(request),
                    outside: outside.iter().map(ToString::to_string).collect(),
                    result: result.to_string(),
                    then: v1::SagaThen::of(then),
                });
                super::sagas::client(&leader).commit(forwarded).await
            } else if outside.is_empty() {
                Self::client(&leader).commit(leader.request(request)).await
            } else {
                let forwarded = leader.request(v1::OutsideCommitRequest {
                    request: Some(request),
                    outside: outside.iter().map(ToString::to_string).collect(),
                });
                super::outside::client(&leader).commit(forwarded).await
            };
            answer.map(Response::into_inner)
        };
        let span = tracing::debug_span!("commit", txn = %checked.txn);
        let response = call.at_leader(shared, local, remote).instrument(span);
        Limited::filter(origin, response.await?)
    }

    /// `None` if this replica has stopped leading.
    async fn commit_here(
        &self,
        checked: &Checked,
        outside: &BTreeSet<Arc<str>>,
        result: Option<&(Arc<str>, Then)>,
        origin: &Origin,
    ) -> Result<Option<v1::CommitResponse>, Failure> {
        let (txn, directory) = (checked.txn, self.shared.view().directory);
        let mut resolved = checked.resolve(&directory)?;
        let respond = |order: &[ParticipantId], answered| {
            let response = answer::commit(&directory, txn, order, answered);
            response.map_err(|failure| checked.in_use(&directory, failure))
        };
        let terms = resolved.as_mut().map(|one| &mut one.submission.terms);
        let claim = (!outside.is_empty()).then(|| Claim::new(outside.clone(), terms));
        if let Some((value, then)) = result {
            let digest = resolved.as_ref().map(|one| one.submission.terms.digest);
            let result = |reply| {
                SagaCall::Result(ResultCall {
                    txn,
                    digest: digest.or(claim.as_ref().map(|claim| claim.digest)),
                    value: value.clone(),
                    then: then.clone(),
                    origin: origin.clone(),
                    reply,
                })
            };
            match self.ask_sagas(result).await.transpose()? {
                None => return Ok(None),
                Some(Some(answered)) => return respond(&[], answered).map(Some),
                Some(None) => {}
            }
        }
        if let Some(claim) = claim {
            let terms = resolved.as_ref().map(|one| one.submission.terms.clone());
            let claim = |reply| {
                OutsideCall::Claim(ClaimCall {
                    txn,
                    claim,
                    terms,
                    trace: checked.trace,
                    reply,
                })
            };
            match self.ask_outside(claim).await.transpose()? {
                None => return Ok(None),
                Some(Some(answered)) => return respond(&[], answered).map(Some),
                Some(None) => {}
            }
        }
        let Resolved { submission, order } = resolved.ok_or(Code::NoParticipants)?;
        let commit = |reply| {
            Input::Commit(CommitCall {
                submission,
                own_id: checked.own_id,
                applied: checked.applied,
                trace: checked.trace,
                client: origin.limited_client().map(Into::into),
                reply,
            })
        };
        let answered = self.shared.ask(commit).await;
        answered.map(|one| respond(&order, one)).transpose()
    }

    /// Streams the outcomes that the leader broadcasts from now on.
    pub(crate) async fn watch(&self, call: Call) -> Result<watch::Events, Failure> {
        watch::watch(self.shared.clone(), call).await
    }

    /// Like [`Self::watch`], but the stream begins at the next leader.
    pub(crate) fn watch_next(&self, origin: Origin) -> watch::Events {
        watch::watch_next(self.shared.clone(), origin)
    }

    async fn outcome(
        &self,
        call: Call,
        request: v1::OutcomeRequest,
    ) -> Result<v1::OutcomeResponse, Failure> {
        let (txn, decide) = (self.txn(&request.txn)?, request.decide);
        if decide {
            call.origin.check_may_change("abort a transaction")?;
        }
        let shared = &*self.shared;
        // A follower can answer for an ended transaction from its own log.
        if shared.view.borrow().leading.is_none() {
            let ask = shared.ask(|reply| Input::Outcome {
                txn,
                decide: false,
                reply,
            });
            if let Ok(Some(answered @ Answered::Ended { .. })) =
                tokio::time::timeout_at(call.deadline(), ask).await
            {
                let response = answer::asked(&shared.view().directory, txn, answered)?;
                return Limited::filter(&call.origin, response);
            }
        }
        let call = match decide {
            true => by_operator(call, || format!("abort {txn} unless it has a record")),
            false => call,
        };
        let request = &request;
        let local = || async {
            let asked = self.asked(txn, move |reply| Input::Outcome { txn, decide, reply });
            match decide {
                true => self.if_permitted((txn, &call.origin), asked).await,
                false => asked.await,
            }
        };
        let remote = |leader: Leader| async move {
            let forwarded = leader.request(request.clone());
            Self::client(&leader)
                .outcome(forwarded)
                .await
                .map(Response::into_inner)
        };
        Limited::filter(&call.origin, call.at_leader(shared, local, remote).await?)
    }

    pub(crate) async fn abort(
        &self,
        call: Call,
        request: v1::AbortRequest,
    ) -> Result<v1::OutcomeResponse, Failure> {
        let txn = self.txn(&request.txn)?;
        let call = by_operator(call, || format!("abort {txn}"));
        let request = &request;
        let local = || self.abort_here(txn, &call.origin, &request.participants);
        let remote = |leader: Leader| async move {
            let forwarded = leader.request(request.clone());
            Self::client(&leader)
                .abort(forwarded)
                .await
                .map(Response::into_inner)
        };
        call.at_leader(&self.shared, local, remote).await
    }

    /// `None` if this replica has stopped leading.
    pub(super) async fn abort_here(
        &self,
        txn: TxnId,
        origin: &Origin,
        participants: &[String],
    ) -> Option<Result<v1::OutcomeResponse, Failure>> {
        let directory = self.shared.view().directory;
        let find = |name: &String| match directory.id(name) {
            Some(id) => Ok(id),
            None => Err(Failure::new(Code::UnknownParticipant, format!("{name:?}"))),
        };
        // The owner task gets each participant once, however often it is named.
        let tell = match BTreeSet::from_iter(participants)
            .into_iter()
            .map(find)
            .collect()
        {
            Ok(tell) => tell,
            Err(failure) => return Some(Err(failure)),
        };
        let abort = self.asked(txn, move |reply| Input::Abort { txn, tell, reply });
        let response = self.if_permitted((txn, origin), abort).await?;
        Some(response.and_then(|response| Limited::filter(origin, response)))
    }

    async fn asked(
        &self,
        txn: TxnId,
        input: impl FnOnce(tokio::sync::oneshot::Sender<Answered>) -> Input,
    ) -> Option<Result<v1::OutcomeResponse, Failure>> {
        let answered = self.shared.ask(input).await?;
        Some(answer::asked(&self.shared.view().directory, txn, answered))
    }

    pub(crate) async fn describe(
        &self,
        call: Call,
        request: v1::DescribeRequest,
    ) -> Result<v1::TransactionDescription, Failure> {
        let txn = ids::txn("txn", &request.txn)?;
        let (shared, request) = (&*self.shared, &request);
        let local = || async move {
            shared
                .ask(|reply| Input::Describe { txn, reply })
                .await
                .map(Ok)
        };
        let remote = |leader: Leader| async move {
            let forwarded = leader.request(request.clone());
            Self::client(&leader)
                .describe(forwarded)
                .await
                .map(Response::into_inner)
        };
        Limited::filter(&call.origin, call.at_leader(shared, local, remote).await?)
    }

    pub(crate) async fn list(
        &self,
        call: Call,
        request: v1::ListRequest,
    ) -> Result<v1::ListResponse, Failure> {
        let limit = match usize::try_from(request.limit).unwrap_or(LIST_MAX) {
            0 => LIST_DEFAULT,
            limit => limit.min(LIST_MAX),
        };
        let after = ids::optional_txn("after", &request.after)?;
        let query = ListQuery {
            ended: request.ended,
            failed: request.failed,
            committed: request.committed,
            limit,
            after,
        };
        let (shared, request) = (&*self.shared, &request);
        let local = || async move {
            shared
                .ask(|reply| Input::List { query, reply })
                .await
                .map(Ok)
        };
        let remote = |leader: Leader| async move {
            let forwarded = leader.request(request.clone());
            Self::client(&leader)
                .list(forwarded)
                .await
                .map(Response::into_inner)
        };
        call.at_leader(shared, local, remote).await
    }

    /// Checks the id of a transaction that a client asks about.
    pub(super) fn txn(&self, bytes: &[u8]) -> Result<TxnId, Failure> {
        let txn = ids::txn("txn", bytes)?;
        check_not_ahead(txn, &self.shared.config, &self.shared.clock)?;
        Ok(txn)
    }

    /// Builds the gRPC response. If this replica does not lead, the response names the leader.
    pub(super) fn answer<T>(&self, result: Result<T, Failure>) -> Result<Response<T>, Status> {
        let message = result.map_err(|failure| status(&self.shared, failure))?;
        let mut response = Response::new(message);
        let leader = self.shared.leader_address();
        if let Some(Ok(leader)) = leader.map(MetadataValue::try_from) {
            response.metadata_mut().insert(LEADER_METADATA, leader);
        }
        Ok(response)
    }
}

/// Records `action` if an operator has made the call. For applications, aborts are part of their normal work.
pub(super) fn by_operator(call: Call, action: impl FnOnce() -> String) -> Call {
    let role = call.origin.identity().map(|identity| identity.role());
    match role {
        Some(Role::Operator) => call.audited(action()),
        _ => call,
    }
}

#[tonic::async_trait]
impl Transactions for TransactionsService {
    async fn commit(
        &self,
        request: Request<v1::CommitRequest>,
    ) -> Result<Response<v1::CommitResponse>, Status> {
        let call = self.call(&request, Code::OutcomeUnknown);
        self.answer(Self::commit(self, call, request.into_inner()).await)
    }

    type CommitManyStream = commit_many::Answers;

    async fn commit_many(
        &self,
        request: Request<tonic::Streaming<v1::CommitFrame>>,
    ) -> Result<Response<Self::CommitManyStream>, Status> {
        let (service, shared) = (self.clone(), self.shared.clone());
        let origin = Origin::of(request.metadata());
        let answers = commit_many::serve(service, shared, origin, request.into_inner());
        Ok(Response::new(answers))
    }

    async fn outcome(
        &self,
        request: Request<v1::OutcomeRequest>,
    ) -> Result<Response<v1::OutcomeResponse>, Status> {
        let call = self.call(&request, Code::OutcomeUnknown);
        self.answer(Self::outcome(self, call, request.into_inner()).await)
    }

    async fn describe(
        &self,
        request: Request<v1::DescribeRequest>,
    ) -> Result<Response<v1::TransactionDescription>, Status> {
        let call = self.call(&request, Code::NoAnswer);
        self.answer(Self::describe(self, call, request.into_inner()).await)
    }

    async fn list(
        &self,
        request: Request<v1::ListRequest>,
    ) -> Result<Response<v1::ListResponse>, Status> {
        let call = self.call(&request, Code::NoAnswer);
        self.answer(Self::list(self, call, request.into_inner()).await)
    }

    async fn abort(
        &self,
        request: Request<v1::AbortRequest>,
    ) -> Result<Response<v1::OutcomeResponse>, Status> {
        let call = self.call(&request, Code::OutcomeUnknown);
        self.answer(Self::abort(self, call, request.into_inner()).await)
    }

    type WatchStream = watch::Events;

    async fn watch(
        &self,
        request: Request<v1::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let call = self.call(&request, Code::NoAnswer);
        self.answer(Self::watch(self, call).await)
    }

    async fn hold(
        &self,
        request: Request<v1::HoldRequest>,
    ) -> Result<Response<v1::HoldResponse>, Status> {
        let call = self.call(&request, Code::NoAnswer);
        self.answer(Self::hold(self, call, request.into_inner()).await)
    }

    async fn end_hold(
        &self,
        request: Request<v1::EndHoldRequest>,
    ) -> Result<Response<v1::EndHoldResponse>, Status> {
        let call = self.call(&request, Code::NoAnswer);
        self.answer(Self::end_hold(self, call, request.into_inner()).await)
    }
}
