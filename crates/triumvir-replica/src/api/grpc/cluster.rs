//! The gRPC service `Cluster`: status, membership changes, and `Identify`, with which replicas ask each
//! other for their identity. The service answers even before Raft runs.

use std::sync::Arc;

use tonic::transport::Channel;
use tonic::{Request, Response, Status};
use triumvir_replication::ReplicatedLog;
use triumvir_transport::{Origin, Role};
use triumvir_wire::v1::cluster_client::ClusterClient;
use triumvir_wire::v1::cluster_server::Cluster;
use triumvir_wire::versions::feature_level_max;
use triumvir_wire::{Address, ApiError, Code, ids, v1};

use super::backup;
use crate::ReplicaError;
use crate::api::service::cluster::members::Change;
use crate::api::service::cluster::{drain, losses, lost, participant_removal};
use crate::api::service::forward::{Call, Leader, status};
use crate::members::bootstrap;
use crate::observe::{concerns, findings};
use crate::state::handle::Shared;
use crate::state::input::Input;
use crate::time::clock;

/// The service `Cluster` of one replica.
#[derive(Clone, Debug)]
pub(crate) struct ClusterService {
    shared: Arc<Shared>,
}

impl ClusterService {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// Lets the leader change the membership: if this replica leads, `change` checks the request and
    /// returns the change to make; otherwise `remote` forwards the request.
    async fn change<M, R>(
        &self,
        request: Request<M>,
        change: impl FnOnce(&M) -> Result<Change, ApiError>,
        remote: impl Fn(ClusterClient<Channel>, Request<M>) -> R,
    ) -> Result<Response<v1::MembersResponse>, Status>
    where
        M: Clone,
        R: Future<Output = Result<Response<v1::MembersResponse>, Status>>,
    {
        let shared = &*self.shared;
        let default = shared.config.call_timeout;
        let call = Call::new(request.metadata(), default, Code::MembersUnknown);
        let message = request.into_inner();
        let change = change(&message).map_err(|failure| status(shared, failure))?;
        let call = match change.action() {
            Some(action) => call.audited(action),
            None => call,
        };
        let local = || async { Some(change.apply(shared, &call.origin).await) };
        let remote = |leader: Leader| {
            let forwarded = leader.request(message.clone());
            let answer = remote(ClusterClient::new(leader.channel), forwarded);
            async move { answer.await.map(Response::into_inner) }
        };
        let made = call.at_leader(shared, local, remote).await;
        made.map(Response::new)
            .map_err(|failure| status(shared, failure))
    }

    async fn is_initialized(&self) -> bool {
        match self.shared.log.get() {
            Some(log) => !log.is_pristine().await.unwrap_or(false),
            None => self.shared.had_state,
        }
    }
}

/// What only members learn: the participants whose copy works here, and the digests of the settings.
fn hosted(shared: &Shared) -> (Vec<String>, Vec<v1::SettingDigest>) {
    let working = shared.survey().lately_working();
    let settings = shared.config.hosting.now().settings.into_iter();
    let settings = settings.map(|(key, digest)| v1::SettingDigest { key, digest });
    (working, settings.collect())
}

#[tonic::async_trait]
impl Cluster for ClusterService {
    async fn status(
        &self,
        request: Request<v1::StatusRequest>,
    ) -> Result<Response<v1::StatusResponse>, Status> {
        let own = findings::status_for(&self.shared, &Origin::of(request.metadata())).await;
        own.map(Response::new)
            .ok_or_else(|| status(&self.shared, ApiError::from(Code::Stopped)))
    }

    type BackupStream = backup::Pieces;

    async fn backup(
        &self,
        _: Request<v1::BackupRequest>,
    ) -> Result<Response<Self::BackupStream>, Status> {
        backup::pieces(&self.shared).await.map(Response::new)
    }

    async fn identify(
        &self,
        request: Request<v1::IdentifyRequest>,
    ) -> Result<Response<v1::IdentifyResponse>, Status> {
        let shared = &*self.shared;
        check_id(&Origin::of(request.metadata()), request.get_ref().replica)?;
        let request = request.into_inner();
        let members = shared
            .log
            .get()
            .map(ReplicatedLog::members)
            .unwrap_or_default();
        // A replica of another cluster gets only the name of this cluster.
        let known = (request.cluster == shared.config.cluster)
            .then(|| members.member(request.replica))
            .flatten();
        let own = request.cluster == shared.config.cluster;
        let known_start = match own && (request.start > 0 || request.previous_start > 0) {
            true => shared.starts.hear(request.replica, request.start),
            false => 0,
        };
        if own {
            shared.named.hear(request.replica, request.address);
            shared.survey().callers.insert(request.replica);
        }
        if let Some(member) = known
            && request.not_reached_by.contains(&shared.config.replica)
        {
            let (shared, address) = (self.shared.clone(), member.address.clone());
            tokio::spawn(async move { bootstrap::identify(&shared, &address).await });
        }
        let (working, settings) = known.map(|_| hosted(shared)).unwrap_or_default();
        let committed = shared
            .log
            .get()
            .and_then(|log| log.status().committed_index);
        Ok(Response::new(v1::IdentifyResponse {
            known_start,
            working,
            settings,
            committed: committed.unwrap_or(0),
            cluster: shared.config.cluster.clone(),
            replica: shared.config.replica,
            disk: ids::disk_bytes(shared.disk),
            initialized: self.is_initialized().await,
            known_disk: known
                .filter(|member| member.disk != 0)
                .map(|member| ids::number_bytes(member.disk))
                .unwrap_or_default(),
            clock_millis: clock::own_millis(),
            removed: own
                && shared
                    .log
                    .get()
                    .is_some_and(|log| log.is_removed(request.replica)),
            feature_level_max: feature_level_max(),
            unready: shared
                .health
                .borrow()
                .no_leader()
                .unwrap_or_default()
                .to_owned(),
        }))
    }

    async fn remove_participant(
        &self,
        request: Request<v1::RemoveParticipantRequest>,
    ) -> Result<Response<v1::RemoveParticipantResponse>, Status> {
        let default = self.shared.config.call_timeout;
        let call = Call::new(request.metadata(), default, Code::OutcomeUnknown);
        let answer =
            participant_removal::remove_participant(&self.shared, call, request.into_inner()).await;
        answer
            .map(Response::new)
            .map_err(|failure| status(&self.shared, failure))
    }

    async fn drain_participant(
        &self,
        request: Request<v1::DrainParticipantRequest>,
    ) -> Result<Response<v1::DrainParticipantResponse>, Status> {
        let default = self.shared.config.call_timeout;
        let call = Call::new(request.metadata(), default, Code::OutcomeUnknown);
        let answer = drain::drain_participant(&self.shared, call, request.into_inner()).await;
        answer
            .map(Response::new)
            .map_err(|failure| status(&self.shared, failure))
    }

    async fn report_loss(
        &self,
        request: Request<v1::ReportLossRequest>,
    ) -> Result<Response<v1::ReportLossResponse>, Status> {
        let default = self.shared.config.call_timeout;
        let call = Call::new(request.metadata(), default, Code::OutcomeUnknown);
        let answer = losses::report(&self.shared, call, request.into_inner()).await;
        answer
            .map(Response::new)
            .map_err(|failure| status(&self.shared, failure))
    }

    async fn acknowledge_loss(
        &self,
        request: Request<v1::AcknowledgeLossRequest>,
    ) -> Result<Response<v1::AcknowledgeLossResponse>, Status> {
        let default = self.shared.config.call_timeout;
        let call = Call::new(request.metadata(), default, Code::OutcomeUnknown);
        let answer = losses::acknowledge(&self.shared, call, request.into_inner()).await;
        answer
            .map(Response::new)
            .map_err(|failure| status(&self.shared, failure))
    }

    async fn report_backup(
        &self,
        _: Request<v1::ReportBackupRequest>,
    ) -> Result<Response<v1::ReportBackupResponse>, Status> {
        concerns::backup_stored(self.shared.clock.millis());
        Ok(Response::new(v1::ReportBackupResponse {}))
    }

    async fn lost(
        &self,
        request: Request<v1::LostRequest>,
    ) -> Result<Response<v1::LostResponse>, Status> {
        let default = self.shared.config.call_timeout;
        let call = Call::new(request.metadata(), default, Code::OutcomeUnknown);
        let answer = lost::lost(&self.shared, call, request.into_inner()).await;
        answer
            .map(Response::new)
            .map_err(|failure| status(&self.shared, failure))
    }

    async fn audit(
        &self,
        request: Request<v1::AuditRequest>,
    ) -> Result<Response<v1::AuditResponse>, Status> {
        let shared = &*self.shared;
        let call = Call::new(
            request.metadata(),
            shared.config.call_timeout,
            Code::NoAnswer,
        );
        let local = || async move {
            let entries = shared.ask(|reply| Input::ListAudit { reply }).await?;
            let entries = entries.iter().map(Into::into).collect();
            Some(Ok(v1::AuditResponse { entries }))
        };
        let remote = |leader: Leader| async move {
            let mut client = ClusterClient::new(leader.channel.clone());
            let answer = client.audit(leader.request(v1::AuditRequest {}));
            answer.await.map(Response::into_inner)
        };
        let answered = call.at_leader(shared, local, remote).await;
        answered
            .map(Response::new)
            .map_err(|failure| status(shared, failure))
    }

    async fn add_member(
        &self,
        request: Request<v1::AddMemberRequest>,
    ) -> Result<Response<v1::MembersResponse>, Status> {
        let checked = |request: &v1::AddMemberRequest| {
            let replica = replica_id(request.replica)?;
            match Address::parse(&request.address) {
                Ok(address) => Ok(Change::Add {
                    replica,
                    address: address.to_string(),
                }),
                Err(error) => Err(ApiError::new(Code::Malformed, error.to_string())),
            }
        };
        self.change(request, checked, |mut client, request| async move {
            client.add_member(request).await
        })
        .await
    }

    async fn promote_member(
        &self,
        request: Request<v1::PromoteMemberRequest>,
    ) -> Result<Response<v1::MembersResponse>, Status> {
        let checked = |request: &v1::PromoteMemberRequest| {
            let replica = replica_id(request.replica)?;
            Ok(Change::Promote { replica })
        };
        self.change(request, checked, |mut client, request| async move {
            client.promote_member(request).await
        })
        .await
    }

    async fn remove_member(
        &self,
        request: Request<v1::RemoveMemberRequest>,
    ) -> Result<Response<v1::MembersResponse>, Status> {
        let checked = |request: &v1::RemoveMemberRequest| {
            let (replica, force) = (replica_id(request.replica)?, request.force);
            Ok(Change::Remove { replica, force })
        };
        self.change(request, checked, |mut client, request| async move {
            client.remove_member(request).await
        })
        .await
    }

    async fn join(
        &self,
        request: Request<v1::JoinRequest>,
    ) -> Result<Response<v1::MembersResponse>, Status> {
        let own = &self.shared.config.cluster;
        check_id(&Origin::of(request.metadata()), request.get_ref().replica)?;
        let checked = |request: &v1::JoinRequest| {
            if request.cluster != *own {
                let theirs = &request.cluster;
                let detail = format!(
                    "the calling replica belongs to cluster {theirs:?}, this replica to {own:?}"
                );
                return Err(ApiError::new(Code::WrongCluster, detail));
            }
            let replica = replica_id(request.replica)?;
            let disk = ids::disk("disk", &request.disk)?;
            let level = self.shared.view.borrow().feature_level;
            if request.feature_level_max < level {
                let supported = request.feature_level_max;
                let error = ReplicaError::FeatureLevel { level, supported };
                return Err(ApiError::new(Code::VersionTooOld, error.to_string()));
            }
            Ok(Change::Join { replica, disk })
        };
        self.change(request, checked, |mut client, request| async move {
            client.join(request).await
        })
        .await
    }
}

/// A replica may act only under the id in its certificate.
fn check_id(origin: &Origin, replica: u64) -> Result<(), ApiError> {
    match origin.identity() {
        Some(caller) if !caller.is(Role::Replica, &replica.to_string()) => {
            let detail = format!("{caller} may not act as replica {replica}");
            Err(ApiError::new(Code::NotPermitted, detail))
        }
        _ => Ok(()),
    }
}

fn replica_id(replica: u64) -> Result<u64, ApiError> {
    match replica {
        0 => Err(ApiError::new(Code::Malformed, "replica ids start at 1")),
        replica => Ok(replica),
    }
}
