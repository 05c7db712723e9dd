//! What callers ask about transactions, beside their commit.

use std::collections::BTreeSet;

use tonic::Response;
use triumvir_protocol::TxnId;
use triumvir_transport::{Origin, Role};
use triumvir_wire::v1::transactions_client::TransactionsClient;
use triumvir_wire::{ApiError, Code, ids, limits, v1};

use super::checked::check_not_ahead;
use super::forward::{Call, Leader};
use super::limited::Limited;
use super::{Service, answer, watch};
use crate::state::input::{Answered, Input, ListQuery};

/// The default and the maximum length of a list.
const LIST_DEFAULT: usize = 100;
const LIST_MAX: usize = 1000;

impl Service {
    pub(super) fn client(leader: &Leader) -> TransactionsClient<tonic::transport::Channel> {
        TransactionsClient::new(leader.channel.clone())
            .max_decoding_message_size(limits::RESPONSE_BYTES_MAX)
    }

    /// Streams the outcomes that the leader broadcasts from now on.
    pub(crate) async fn watch(&self, call: Call) -> Result<watch::Events, ApiError> {
        watch::watch(self.shared.clone(), call).await
    }

    /// Like [`Self::watch`], but the stream begins at the next leader.
    pub(crate) fn watch_next(&self, origin: Origin) -> watch::Events {
        watch::watch_next(self.shared.clone(), origin)
    }

    pub(crate) async fn outcome(
        &self,
        call: Call,
        request: v1::OutcomeRequest,
    ) -> Result<v1::OutcomeResponse, ApiError> {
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
    ) -> Result<v1::OutcomeResponse, ApiError> {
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
    ) -> Option<Result<v1::OutcomeResponse, ApiError>> {
        let directory = self.shared.view().directory;
        let find = |name: &String| match directory.id(name) {
            Some(id) => Ok(id),
            None => Err(ApiError::new(Code::UnknownParticipant, format!("{name:?}"))),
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
    ) -> Option<Result<v1::OutcomeResponse, ApiError>> {
        let answered = self.shared.ask(input).await?;
        Some(answer::asked(&self.shared.view().directory, txn, answered))
    }

    pub(crate) async fn describe(
        &self,
        call: Call,
        request: v1::DescribeRequest,
    ) -> Result<v1::TransactionDescription, ApiError> {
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
    ) -> Result<v1::ListResponse, ApiError> {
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
    pub(super) fn txn(&self, bytes: &[u8]) -> Result<TxnId, ApiError> {
        let txn = ids::txn("txn", bytes)?;
        check_not_ahead(txn, &self.shared.config, &self.shared.clock)?;
        Ok(txn)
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
