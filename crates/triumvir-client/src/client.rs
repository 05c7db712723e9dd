//! The client and its calls.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout};
use tonic::{Response, Status};
use triumvir_protocol::TxnId;
use triumvir_transport::{Expected, Link, Role};
use triumvir_wire::v1::chaos_client::ChaosClient;
use triumvir_wire::v1::participants_client::ParticipantsClient;
use triumvir_wire::v1::support_client::SupportClient;
use triumvir_wire::{Code, Failure, ids, limits, v1};

use crate::call::call;
use crate::replicas::Replicas;
use crate::stub::{timed, transactions, unreadable};
use crate::{BuildError, ClientBuilder, KvReader, OutcomeReport, Transaction, Watch};

/// A client of one cluster. Clones are cheap and share their connections.
///
/// Every call returns before its timeout ([`ClientBuilder::timeout`], [`Client::with_timeout`]).
/// Needs a tokio runtime with time and I/O enabled.
#[derive(Clone, Debug)]
pub struct Client {
    replicas: Arc<Replicas>,
    timeout: Duration,
}

/// The state of the cluster as one replica sees it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ReplicaStatus {
    /// The replica's address, as the caller or another replica wrote it.
    pub address: String,
    /// The state, or why the replica did not answer.
    pub status: Result<v1::StatusResponse, Failure>,
}

impl Client {
    /// The settings of a client.
    pub fn builder() -> ClientBuilder {
        ClientBuilder::new()
    }

    pub(crate) fn new(replicas: Replicas, timeout: Duration) -> Self {
        Self {
            replicas: Arc::new(replicas),
            timeout,
        }
    }

    /// A clone of the client with another timeout.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self {
            timeout,
            ..self.clone()
        }
    }

    /// Begins a transaction. Nothing is sent before [`Transaction::commit`].
    pub fn transaction(&self) -> Transaction {
        Transaction::new(self.clone())
    }

    /// Waits for the outcome of a transaction, but no longer than the timeout. If the report has no
    /// outcome, the transaction may still be committed or aborted.
    ///
    /// # Errors
    ///
    /// The cluster did not answer.
    pub async fn outcome(&self, txn: TxnId) -> Result<OutcomeReport, Failure> {
        self.ask_outcome(txn, false).await
    }

    /// Like [`Client::outcome`], but if the cluster has no record of the transaction, it aborts the
    /// transaction, so that the report is final.
    ///
    /// # Errors
    ///
    /// The cluster did not answer, and the outcome is still unknown. Repeating the call is safe.
    pub async fn decide(&self, txn: TxnId) -> Result<OutcomeReport, Failure> {
        self.ask_outcome(txn, true).await
    }

    async fn ask_outcome(&self, txn: TxnId, decide: bool) -> Result<OutcomeReport, Failure> {
        let request = v1::OutcomeRequest {
            txn: ids::txn_bytes(txn),
            decide,
        };
        let on_timeout = Code::OutcomeUnknown;
        let answer = call(
            &self.replicas,
            self.deadline(),
            on_timeout,
            |channel, time| {
                let request = timed(request.clone(), time);
                async move { transactions(channel).outcome(request).await }
            },
        );
        let response = answer.await.map_err(|error| error.into_open_question())?;
        OutcomeReport::from_wire(response).map_err(|error| unreadable(&error))
    }

    /// Aborts a transaction unless it is committed, and returns its outcome.
    ///
    /// # Errors
    ///
    /// As [`Client::decide`].
    pub async fn abort(&self, txn: TxnId) -> Result<OutcomeReport, Failure> {
        self.abort_at::<String>(txn, []).await
    }

    /// Like [`Client::abort`]. In addition, `participants` undo at once the work that an
    /// application has prepared with this id. Without this call, they undo it only after the time
    /// of their setting `--orphan-after`.
    ///
    /// # Errors
    ///
    /// As [`Client::decide`], or there is no such participant.
    pub async fn abort_at<S: Into<String>>(
        &self,
        txn: TxnId,
        participants: impl IntoIterator<Item = S>,
    ) -> Result<OutcomeReport, Failure> {
        let request = v1::AbortRequest {
            txn: ids::txn_bytes(txn),
            participants: participants.into_iter().map(Into::into).collect(),
        };
        let on_timeout = Code::OutcomeUnknown;
        let answer = call(
            &self.replicas,
            self.deadline(),
            on_timeout,
            |channel, time| {
                let request = timed(request.clone(), time);
                async move { transactions(channel).abort(request).await }
            },
        );
        let response = answer.await.map_err(|error| error.into_open_question())?;
        OutcomeReport::from_wire(response).map_err(|error| unreadable(&error))
    }

    /// Records that `participant` ended its part of `txn` contrary to the decision. The
    /// adapter of a database calls this before it confirms the decision.
    ///
    /// # Errors
    ///
    /// It is unknown whether this was recorded. Repeating the call is safe.
    pub async fn report_ended_otherwise(
        &self,
        cluster: &str,
        participant: &str,
        txn: TxnId,
        how: &str,
    ) -> Result<(), Failure> {
        let request = v1::ReportEndedOtherwiseRequest {
            cluster: cluster.to_owned(),
            participant: participant.to_owned(),
            txn: ids::txn_bytes(txn),
            how: how.to_owned(),
        };
        let send = |link, request| async move {
            ParticipantsClient::new(link)
                .report_ended_otherwise(request)
                .await
        };
        self.change(request, send).await.map(drop)
    }

    /// Records in the cluster's log what the operator `by` asks `participant` to do: see `triumvir cluster
    /// audit`. The adapter of a database calls this before it does it.
    ///
    /// # Errors
    ///
    /// It is unknown whether this was recorded.
    pub async fn report_action(
        &self,
        cluster: &str,
        participant: &str,
        by: &str,
        action: &str,
    ) -> Result<(), Failure> {
        let request = v1::ReportActionRequest {
            cluster: cluster.to_owned(),
            participant: participant.to_owned(),
            by: by.to_owned(),
            action: action.to_owned(),
        };
        let send = |link, request| async move {
            ParticipantsClient::new(link).report_action(request).await
        };
        // The adapter passes this failure on to the operator, whose action it then has not begun.
        self.read(request, send).await.map(drop)
    }

    /// The state of a transaction, with its timeline.
    ///
    /// # Errors
    ///
    /// The cluster did not answer.
    pub async fn describe(&self, txn: TxnId) -> Result<v1::TransactionDescription, Failure> {
        let request = v1::DescribeRequest {
            txn: ids::txn_bytes(txn),
        };
        let send = |link, request| async move { transactions(link).describe(request).await };
        self.read(request, send).await
    }

    /// Lists transactions in progress, and with `ended` also ended transactions, oldest first.
    /// Returns at most `limit` transactions (0: the server's default) with ids above `after`. To
    /// get more, pass the last id as `after`.
    ///
    /// # Errors
    ///
    /// The cluster did not answer.
    pub async fn list(
        &self,
        ended: bool,
        limit: u32,
        after: Option<TxnId>,
    ) -> Result<v1::ListResponse, Failure> {
        let after = after.map(ids::txn_bytes).unwrap_or_default();
        self.list_as(v1::ListRequest {
            ended,
            limit,
            after,
            ..v1::ListRequest::default()
        })
        .await
    }

    /// Lists the transactions that failed last, at most `limit`, oldest first. Lock conflicts and aborts that a
    /// client has asked for are not among them.
    ///
    /// # Errors
    ///
    /// The cluster did not answer.
    pub async fn list_failed(&self, limit: u32) -> Result<v1::ListResponse, Failure> {
        self.list_as(v1::ListRequest {
            failed: true,
            limit,
            ..v1::ListRequest::default()
        })
        .await
    }

    /// Lists the latest commits that have ended, at most `limit`, oldest first.
    ///
    /// # Errors
    ///
    /// The cluster did not answer.
    pub async fn list_committed(&self, limit: u32) -> Result<v1::ListResponse, Failure> {
        let request = v1::ListRequest {
            committed: true,
            limit,
            ..v1::ListRequest::default()
        };
        self.list_as(request).await
    }

    async fn list_as(&self, request: v1::ListRequest) -> Result<v1::ListResponse, Failure> {
        let send = |link, request| async move { transactions(link).list(request).await };
        self.read(request, send).await
    }

    /// A stream of all outcomes from now on. If the connection breaks, it continues at another
    /// replica.
    pub fn watch(&self) -> Watch {
        Watch::new(Arc::clone(&self.replicas), self.timeout)
    }

    /// What the replica or participant at `address` (`host:port`) tells about itself: settings, metrics
    /// and the latest log lines.
    ///
    /// # Errors
    ///
    /// The address is not valid, or the process did not answer.
    pub async fn support_info(&self, address: &str) -> Result<v1::CollectResponse, Failure> {
        let mut client = SupportClient::new(self.process(address)?)
            .max_decoding_message_size(limits::RESPONSE_BYTES_MAX);
        let request = timed(v1::CollectRequest {}, self.timeout);
        answered(timeout(self.timeout, client.collect(request)).await)
    }

    /// Asks the replica or participant at `address` (`host:port`) whether it allows chaos. Returns its
    /// process id.
    ///
    /// # Errors
    ///
    /// [`Code::ChaosNotAllowed`]: it was started without `--allow-chaos`. Otherwise as for
    /// [`Client::support_info`].
    pub async fn check_chaos(&self, address: &str) -> Result<u32, Failure> {
        let mut client = ChaosClient::new(self.process(address)?);
        let request = timed(v1::CheckChaosRequest {}, self.timeout);
        let answer = answered(timeout(self.timeout, client.check(request)).await);
        answer.map(|response| response.pid)
    }

    /// Lets the replica or participant at `address` (`host:port`) make a fault in itself. The fault begins
    /// shortly after this call, and ends by itself.
    ///
    /// # Errors
    ///
    /// As for [`Client::check_chaos`], or the request is not valid.
    pub async fn inject(&self, address: &str, request: v1::InjectRequest) -> Result<(), Failure> {
        let mut client = ChaosClient::new(self.process(address)?);
        let request = timed(request, self.timeout);
        let answer = timeout(self.timeout, client.inject(request)).await;
        answered(Ok(answer.map_err(|_| Code::OutcomeUnknown)?)).map(drop)
    }

    /// A connection to any process of the cluster.
    fn process(&self, address: &str) -> Result<Link, Failure> {
        self.link(address, Expected::anybody())
    }

    /// A connection to the participant `name` at `address`.
    ///
    /// # Errors
    ///
    /// The address is not valid.
    #[doc(hidden)]
    pub fn participant_link(&self, name: &str, address: &str) -> Result<Link, Failure> {
        self.link(address, Expected::named(Role::Participant, name))
    }

    fn link(&self, address: &str, expected: Expected) -> Result<Link, Failure> {
        let process = self.replicas.process(address, expected);
        let process =
            process.map_err(|error| Failure::new(Code::BadSettings, error.to_string()))?;
        Ok(process.current().channel)
    }

    /// A reader for the key-value participant at `address` (`host:port`).
    ///
    /// # Errors
    ///
    /// The address is not valid.
    pub fn kv(&self, address: impl Into<String>) -> Result<KvReader, BuildError> {
        let expected = Expected::any(Role::Participant);
        let replicas = self.replicas.process(&address.into(), expected)?;
        Ok(KvReader::new(replicas, self.timeout))
    }

    pub(crate) fn replicas(&self) -> &Replicas {
        &self.replicas
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.timeout
    }

    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.timeout
    }
}

/// The answer to a call that was made once.
fn answered<T>(answer: Result<Result<Response<T>, Status>, Elapsed>) -> Result<T, Failure> {
    match answer {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(Failure::from_status(&status)),
        Err(_) => Err(Code::NoAnswer.into()),
    }
}
