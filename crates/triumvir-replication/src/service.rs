//! The gRPC service that receives Raft's messages. Every call checks the envelope before Raft sees
//! the message. In a stream, only the first message has an envelope.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use futures::{Stream, StreamExt as _};
use openraft::raft::{TransferLeaderError, TransferLeaderRequest, VoteRequest, VoteResponse};
use tokio::sync::oneshot;
use tonic::{Request, Response, Status, Streaming};
use triumvir_storage::Writer;
use triumvir_transport::{Identity, Role, caller};
use triumvir_wire::v1::replication_server::Replication;
use triumvir_wire::{Code, Failure, v1};

use crate::applied_members::AppliedMembers;
use crate::codec::{self, DecodeError};
use crate::machine::Raft;
use crate::peers::FORMAT;
use crate::snapshots::Snapshots;
use crate::takeover::Takeover;
use crate::types::{GROUP, TypeConfig};
use crate::{append_stream, raft_state, snapshot_stream};

/// The gRPC service for other replicas. Created by
/// [`ReplicatedLog::service`](crate::ReplicatedLog::service).
#[derive(Clone)]
pub struct ReplicationService {
    pub(crate) raft: Raft,
    pub(crate) cluster: String,
    pub(crate) replica: u64,
    pub(crate) disk: u128,
    pub(crate) applied_members: AppliedMembers,
    pub(crate) takeover: Takeover,
    pub(crate) writer: Writer,
    pub(crate) snapshots: Snapshots,
    /// How another replica has shown that this data folder is an old copy.
    pub(crate) old_copy: Arc<OnceLock<String>>,
}

impl std::fmt::Debug for ReplicationService {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReplicationService")
            .field("replica", &self.replica)
            .finish_non_exhaustive()
    }
}

impl ReplicationService {
    /// Refuses messages in another format, messages for another cluster, replica or disk, and
    /// messages from removed replicas. `caller` is the sender by its certificate.
    async fn check(
        &self,
        caller: Option<&Identity>,
        envelope: Option<v1::ReplicaEnvelope>,
    ) -> Result<(), Status> {
        let envelope =
            envelope.ok_or_else(|| Status::invalid_argument("the envelope is missing"))?;
        let from = envelope.from_replica.to_string();
        if let Some(caller) = caller.filter(|caller| !caller.is(Role::Replica, &from)) {
            let detail = format!("{caller} sent a message of replica {from}");
            return Err(Failure::new(Code::NotPermitted, detail).into());
        }
        let says = |what: &str, found: &dyn std::fmt::Debug, own: &dyn std::fmt::Debug| {
            let (replica, from) = (self.replica, envelope.from_replica);
            format!(
                "replica {from} sent this to {what} {found:?}, but it arrived at {own:?} (replica {replica})"
            )
        };
        let refuse = |what: &str, found: &dyn std::fmt::Debug, own: &dyn std::fmt::Debug| {
            Err(Status::failed_precondition(says(what, found, own)))
        };
        if envelope.format != FORMAT {
            let detail = says("format", &envelope.format, &FORMAT);
            return Err(Failure::new(Code::UnsupportedVersion, detail).into());
        }
        if envelope.cluster != self.cluster {
            let detail = says("cluster", &envelope.cluster, &self.cluster);
            return Err(Failure::new(Code::WrongCluster, detail).into());
        }
        if envelope.group != GROUP {
            return refuse("group", &envelope.group, &GROUP);
        }
        if envelope.to_replica != self.replica {
            return refuse("replica", &envelope.to_replica, &self.replica);
        }
        if envelope.from_replica == self.replica {
            return refuse("itself, replica", &envelope.to_replica, &self.replica);
        }
        if self.applied_members.is_removed(envelope.from_replica) {
            let from = envelope.from_replica;
            let why = format!("replica {from} was removed from the cluster");
            return Err(Status::failed_precondition(why));
        }
        let disk = codec::disk_from(&envelope.to_disk).map_err(malformed)?;
        if disk != 0 && self.disk != 0 && disk != self.disk {
            return refuse(
                "disk",
                &format!("{disk:032x}"),
                &format!("{:032x}", self.disk),
            );
        }
        match (envelope.leader, envelope.acknowledged) {
            (Some(leader), Some(last)) => self.check_position(leader, last).await,
            _ => Ok(()),
        }
    }

    /// Refuses every message if this replica has acknowledged more to the leader with the vote `leader` than its data
    /// folder has: up to the entry `last`. After a higher vote there is no proof, because a later leader may have
    /// shortened the log.
    async fn check_position(
        &self,
        leader: v1::RaftVote,
        last: v1::RaftLogId,
    ) -> Result<(), Status> {
        let leader = codec::vote_from(Some(leader)).map_err(malformed)?.leader_id;
        let last = codec::log_id_from(last);
        let own = raft_state::read(&self.raft, |state| {
            let last = state.log_ids.last().copied();
            (state.vote_ref().leader_id, last)
        });
        let (vote, found) = own.await.map_err(stopped)?;
        if vote > leader || vote == leader && found >= Some(last) {
            return Ok(());
        }
        let found = found.map_or("none".to_owned(), |found| found.to_string());
        let why = format!("it has acknowledged the log entry {last}, and its last one is {found}");
        let _ = self.old_copy.set(why.clone());
        Err(Failure::new(Code::OldCopy, why).into())
    }

    async fn vote_request(
        &self,
        request: Request<v1::RaftVoteRequest>,
    ) -> Result<VoteRequest<TypeConfig>, Status> {
        let caller = caller(request.metadata());
        let request = request.into_inner();
        self.check(caller.as_ref(), request.envelope).await?;
        let vote = codec::vote_from(request.vote).map_err(malformed)?;
        let mut ask = VoteRequest::new(vote, request.last.map(codec::log_id_from));
        ask.leadership_transfer_from = request
            .transferred_by
            .map(|leader| codec::vote_from(Some(leader)))
            .transpose()
            .map_err(malformed)?;
        Ok(ask)
    }
}

fn malformed(error: DecodeError) -> Status {
    Status::invalid_argument(error.to_string())
}

fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("replication has stopped: {error}"))
}

fn vote_response(response: VoteResponse<TypeConfig>) -> Response<v1::RaftVoteResponse> {
    Response::new(v1::RaftVoteResponse {
        vote: Some(codec::vote(&response.vote)),
        granted: response.vote_granted,
        last: response.last_log_id.as_ref().map(codec::log_id),
    })
}

#[tonic::async_trait]
impl Replication for ReplicationService {
    async fn append(
        &self,
        request: Request<v1::AppendRequest>,
    ) -> Result<Response<v1::AppendResponse>, Status> {
        let caller = caller(request.metadata());
        let mut request = request.into_inner();
        self.check(caller.as_ref(), request.envelope.take()).await?;
        let append = append_stream::request_from(request).map_err(malformed)?;
        // Use the stream API: its answer contains the last matching log id, while the answer to a
        // single append does not.
        let mut results = Box::pin(self.raft.stream_append(futures::stream::iter([append])));
        let result = results.next().await.ok_or_else(|| stopped("no answer"))?;
        Ok(Response::new(append_stream::result(
            result.map_err(stopped)?,
        )))
    }

    type StreamAppendStream =
        Pin<Box<dyn Stream<Item = Result<v1::AppendResponse, Status>> + Send>>;

    async fn stream_append(
        &self,
        request: Request<Streaming<v1::AppendRequest>>,
    ) -> Result<Response<Self::StreamAppendStream>, Status> {
        let caller = caller(request.metadata());
        let mut rest = request.into_inner();
        let mut first = rest
            .message()
            .await?
            .ok_or_else(|| Status::invalid_argument("the stream is empty"))?;
        self.check(caller.as_ref(), first.envelope.take()).await?;
        let first = append_stream::request_from(first).map_err(malformed)?;
        let takeover = self.takeover.clone();
        // A malformed request ends the stream. Earlier answers remain valid.
        let rest = rest
            .map(|request| request.map(append_stream::request_from))
            .scan((), move |(), request| {
                let request = match request {
                    Ok(Ok(request)) => Some(request),
                    Ok(Err(error)) => {
                        tracing::warn!(%error, "received a malformed append; closing the stream");
                        None
                    }
                    Err(_) => {
                        takeover.raise_alarm();
                        None
                    }
                };
                futures::future::ready(request)
            });
        let requests = futures::stream::iter([first]).chain(rest);
        let results = self
            .raft
            .stream_append(requests)
            .map(|result| match result {
                Ok(result) => Ok(append_stream::result(result)),
                Err(error) => Err(stopped(error)),
            });
        Ok(Response::new(Box::pin(results)))
    }

    async fn vote(
        &self,
        request: Request<v1::RaftVoteRequest>,
    ) -> Result<Response<v1::RaftVoteResponse>, Status> {
        let request = self.vote_request(request).await?;
        Ok(vote_response(
            self.raft.vote(request).await.map_err(stopped)?,
        ))
    }

    async fn pre_vote(
        &self,
        request: Request<v1::RaftVoteRequest>,
    ) -> Result<Response<v1::RaftVoteResponse>, Status> {
        let request = self.vote_request(request).await?;
        Ok(vote_response(
            self.raft.pre_vote(request).await.map_err(stopped)?,
        ))
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderResponse>, Status> {
        use v1::transfer_leader_response::{Accepted, Behind, Result as Answer};
        let caller = caller(request.metadata());
        let request = request.into_inner();
        self.check(caller.as_ref(), request.envelope).await?;
        let transfer = TransferLeaderRequest::new(
            codec::vote_from(request.from_leader).map_err(malformed)?,
            request.to_replica,
            request.last.map(codec::log_id_from),
        );
        let answer = match self
            .raft
            .handle_transfer_leader(transfer)
            .await
            .map_err(stopped)?
        {
            Ok(()) => Answer::Accepted(Accepted {}),
            Err(TransferLeaderError::VoteChanged { actual, .. }) => {
                Answer::VoteChanged(codec::vote(&actual))
            }
            Err(TransferLeaderError::LogNotFlushed { actual, .. }) => Answer::Behind(Behind {
                last: actual.as_ref().map(codec::log_id),
            }),
        };
        Ok(Response::new(v1::TransferLeaderResponse {
            result: Some(answer),
        }))
    }

    async fn leader_gone(
        &self,
        request: Request<v1::LeaderGoneRequest>,
    ) -> Result<Response<v1::LeaderGoneResponse>, Status> {
        let caller = caller(request.metadata());
        let request = request.into_inner();
        self.check(caller.as_ref(), request.envelope).await?;
        let expected = codec::vote_from(request.vote).map_err(malformed)?;
        let view = self.takeover.view().await.map_err(stopped)?;
        let gone = view.vote == expected && self.takeover.is_gone(&view).await;
        if gone {
            // The leader's process may have died, so check whether this replica must take over.
            self.takeover.raise_alarm();
        }
        Ok(Response::new(v1::LeaderGoneResponse {
            gone,
            last: view.last.as_ref().map(codec::log_id),
        }))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<v1::SnapshotPiece>>,
    ) -> Result<Response<v1::SnapshotResponse>, Status> {
        let caller = caller(request.metadata());
        let mut rest = request.into_inner();
        let mut first = rest
            .message()
            .await?
            .ok_or_else(|| Status::invalid_argument("the stream is empty"))?;
        self.check(caller.as_ref(), first.envelope.take()).await?;
        let staged = Arc::new(self.snapshots.stage().await.map_err(stopped)?);
        let (vote, snapshot) = snapshot_stream::receive(first, rest, &staged).await?;
        let installed = self
            .raft
            .install_full_snapshot(vote, snapshot)
            .await
            .map_err(stopped)?;
        // If the snapshot was not wanted, its rows are garbage.
        if let Some(staged) = Arc::into_inner(staged) {
            staged.clear().await.map_err(stopped)?;
        }
        // A snapshot of entries that are committed here is skipped. Before 0.10.2, openraft then answers at once, although
        // these entries may not be on disk yet.
        let (sender, durable) = oneshot::channel();
        self.writer.barrier(move |result| drop(sender.send(result)));
        durable.await.map_err(stopped)?.map_err(stopped)?;
        Ok(Response::new(v1::SnapshotResponse {
            vote: Some(codec::vote(&installed.vote)),
        }))
    }
}
