//! The sending half of Raft's network interface. Errors other than timeouts are reported as
//! unreachable, so that openraft waits before it retries.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt as _};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RPCTypes, RaftNetworkFactory};
use triumvir_wire::v1;

use crate::codec::{self, DecodeError};
use crate::peer_client::{CallError, PeerClient};
use crate::peers::Peers;
use crate::types::{Member, Snapshot, SnapshotContents, TypeConfig, Vote};
use crate::{append_stream, snapshot_stream};

/// The pauses before retries to a peer that does not answer. All further pauses are as long as the
/// last one.
const BACKOFF_MILLIS: [u64; 4] = [20, 50, 100, 200];

/// Creates the [`PeerClient`]s that openraft requests.
#[derive(Debug)]
pub(crate) struct Network {
    pub(crate) peers: Arc<Peers>,
    pub(crate) replica: u64,
    pub(crate) append_timeout: Duration,
}

impl Network {
    fn peer(&self, target: u64, member: &Member, heartbeat: bool) -> PeerClient {
        self.peers.add_member(target, member);
        let (peers, replica) = (self.peers.clone(), self.replica);
        PeerClient {
            peers,
            replica,
            target,
            append_timeout: self.append_timeout,
            heartbeat,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = PeerClient;

    async fn new_client(&mut self, target: u64, member: &Member) -> PeerClient {
        self.peer(target, member, false)
    }

    async fn new_heartbeat_client(&mut self, target: u64, member: &Member) -> PeerClient {
        self.peer(target, member, true)
    }
}

impl PeerClient {
    async fn heartbeat(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
        limit: Duration,
    ) -> Result<AppendResult<TypeConfig>, CallError> {
        let message = append_stream::request(request, self.envelope());
        let response = self.call(limit, message, async |mut client, request| {
            client.append(request).await
        });
        Ok(append_stream::result_from(response.await?)?)
    }

    async fn ask_vote(
        &self,
        request: VoteRequest<TypeConfig>,
        limit: Duration,
        pre_vote: bool,
    ) -> Result<VoteResponse<TypeConfig>, CallError> {
        let message = v1::RaftVoteRequest {
            envelope: self.envelope(),
            vote: Some(codec::vote(&request.vote)),
            last: request.last_log_id.as_ref().map(codec::log_id),
            transferred_by: request.leadership_transfer_from.as_ref().map(codec::vote),
        };
        let response = self
            .call(limit, message, async |mut client, request| match pre_vote {
                true => client.pre_vote(request).await,
                false => client.vote(request).await,
            })
            .await?;
        Ok(VoteResponse {
            vote: codec::vote_from(response.vote)?,
            vote_granted: response.granted,
            last_log_id: response.last.map(codec::log_id_from),
        })
    }
}

impl NetBackoff<TypeConfig> for PeerClient {
    fn backoff(&self) -> Option<Backoff> {
        let last = BACKOFF_MILLIS[BACKOFF_MILLIS.len() - 1];
        let waits = BACKOFF_MILLIS.into_iter().chain(std::iter::repeat(last));
        Some(Backoff::new(waits.map(Duration::from_millis)))
    }
}

impl NetStreamAppend<TypeConfig> for PeerClient {
    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<
            BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>,
            RPCError<TypeConfig>,
        >,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            // Take the first request before connecting. openraft waits here after a failure, so a
            // refused connection is not retried in a hot loop.
            let Some(first) = input.next().await else {
                return Ok(futures::stream::empty().boxed());
            };
            if self.heartbeat {
                let limit = option.soft_ttl();
                let failed = |error| self.rpc_error(RPCTypes::AppendEntries, limit, error);
                let result = self.heartbeat(first, limit).await.map_err(failed)?;
                return Ok(futures::stream::once(async move { Ok(result) }).boxed());
            }
            append_stream::open(self, first, input).await
        })
    }
}

impl NetVote<TypeConfig> for PeerClient {
    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let limit = option.soft_ttl();
        let answer = self.ask_vote(request, limit, false).await;
        answer.map_err(|error| self.rpc_error(RPCTypes::Vote, limit, error))
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let limit = option.soft_ttl();
        let answer = self.ask_vote(request, limit, true).await;
        answer.map_err(|error| self.rpc_error(RPCTypes::Vote, limit, error))
    }
}

impl NetTransferLeader<TypeConfig> for PeerClient {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        use v1::transfer_leader_response::Result as Answer;
        let limit = option.soft_ttl();
        let message = v1::TransferLeaderRequest {
            envelope: self.envelope(),
            from_leader: Some(codec::vote(request.from_leader())),
            to_replica: *request.to_node_id(),
            last: request.last_log_id().map(codec::log_id),
        };
        let answer = self.call(limit, message, async |mut client, request| {
            client.transfer_leader(request).await
        });
        let failed = |error| self.rpc_error(RPCTypes::TransferLeader, limit, error);
        match answer.await.map_err(failed)?.result {
            Some(Answer::Accepted(_)) => Ok(Ok(())),
            Some(Answer::VoteChanged(vote)) => {
                let actual = codec::vote_from(Some(vote)).map_err(|error| failed(error.into()))?;
                let expected = *request.from_leader();
                Ok(Err(TransferLeaderError::VoteChanged { expected, actual }))
            }
            Some(Answer::Behind(behind)) => {
                let actual = behind.last.map(codec::log_id_from);
                let expected = request.last_log_id().copied();
                Ok(Err(TransferLeaderError::LogNotFlushed { expected, actual }))
            }
            None => Err(failed(DecodeError::Missing("result").into())),
        }
    }
}

impl NetSnapshot<TypeConfig> for PeerClient {
    type SnapshotData = SnapshotContents;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let limit = option.soft_ttl();
        let sent = snapshot_stream::send(self, vote, snapshot, limit);
        tokio::select! {
            closed = cancel => Err(closed.into()),
            sent = sent => sent.map_err(|error| {
                self.rpc_error(RPCTypes::InstallSnapshot, limit, error).into()
            }),
        }
    }
}
