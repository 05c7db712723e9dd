//! Processes of another cluster, and unsupported protocol versions. Every handshake is refused with
//! its error code and has no effect.

use anyhow::{Context as _, ensure};
use futures::stream;
use tonic::transport::Channel;
use triumvir_protocol::DiskId;
use triumvir_testkit::ProcessName;
use triumvir_tests::{System, orders, refused, replicas, run, stock};
use triumvir_wire::v1::cluster_client::ClusterClient;
use triumvir_wire::v1::participants_client::ParticipantsClient;
use triumvir_wire::v1::peers_client::PeersClient;
use triumvir_wire::v1::replication_client::ReplicationClient;
use triumvir_wire::{Applied, Code, ids, v1};

/// The name of another cluster.
const OTHER: &str = "another-cluster";
/// Any free port of this machine.
const ANYWHERE: &str = "127.0.0.1:0";
/// A term that no election in these tests reaches.
const CLAIMED_TERM: u64 = 1 << 40;

/// A wrong handshake, and the expected error code.
#[derive(Clone, Copy)]
struct Claim<'a> {
    cluster: &'a str,
    version: u32,
    code: Code,
}

/// Another cluster, and versions that are too old and too new.
fn claims(own: &str, version: u32) -> [Claim<'_>; 3] {
    let claim = |cluster, version, code| Claim {
        cluster,
        version,
        code,
    };
    [
        claim(OTHER, version, Code::WrongCluster),
        claim(own, version - 1, Code::UnsupportedVersion),
        claim(own, version + 1, Code::UnsupportedVersion),
    ]
}

fn channel(system: &System, process: &ProcessName) -> anyhow::Result<Channel> {
    Ok(system.cluster.target(process)?.channel())
}

/// Proves: a participant and a replica of another cluster that connect to this one exit and log the
/// reason. This cluster does not register them.
#[tokio::test(flavor = "multi_thread")]
async fn processes_of_another_cluster_end_and_say_why() -> anyhow::Result<()> {
    let system = System::start_clear_text().await?;
    let addresses = system.cluster.addresses();
    let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
    let decisions = addresses.join(",");
    let folder = system.cluster.folder().join("outsider");
    let folder = folder.to_string_lossy();
    let place = ["--cluster", OTHER, "--listen", ANYWHERE, "--data"];
    let participant = ["participant", "kv", "--name", "outsider"];
    let known = ["--replicas", &decisions];
    let line = [&participant[..], &known, &place, &[&folder]].concat();
    run(&line).await?.expect_error(1, "TV0016", None)?;

    let members = format!("1={},2={},9=127.0.0.1:9", addresses[0], addresses[1]);
    let replica = ["server", "--replica", "9", "--initial-cluster", &members];
    let own = format!("{folder}-replica");
    let line = [&replica[..], &["--http-listen", ANYWHERE], &place, &[&own]].concat();
    run(&line).await?.expect_error(1, "TV0016", None)?;
    let known = system.cluster.status(&ProcessName::Replica(1)).await?;
    ensure!(known.members.len() == 3 && known.participants.len() == 2);
    system.check_commit().await
}

/// Proves: a process refuses the data folder of another cluster and leaves it unchanged.
#[tokio::test(flavor = "multi_thread")]
async fn a_data_folder_of_another_cluster_is_refused() -> anyhow::Result<()> {
    let mut system = System::start_clear_text().await?;
    let third = ProcessName::Replica(3);
    for process in [third.clone(), stock()] {
        system.cluster.kill(&process).await?;
        let folder = system.cluster.slot(&process)?.folder().to_string_lossy();
        let place = ["--cluster", OTHER, "--listen", ANYWHERE];
        let place = [&place[..], &["--data", &folder]].concat();
        let line: &[&str] = match process {
            ProcessName::Replica(_) => &[
                "server",
                "--http-listen",
                ANYWHERE,
                "--replica",
                "3",
                "--initial-cluster",
                "3=127.0.0.1:9",
            ],
            ProcessName::Participant(_) => &["participant", "kv", "--name", "stock"],
        };
        let output = run(&[line, &place].concat()).await?;
        let error = output.expect_error(1, "TV0016", None);
        let error = error.with_context(|| format!("{process}"))?;
        ensure!(error.message.contains(OTHER), "{process}: {error:?}");
    }
    system.restart_missing().await?;
    system.check_commit().await
}

/// Proves: every replica refuses registrations and sessions of another cluster or with another
/// version.
#[tokio::test(flavor = "multi_thread")]
async fn a_participant_of_another_cluster_gets_no_session() -> anyhow::Result<()> {
    let system = System::start_clear_text().await?;
    let own = system
        .cluster
        .status(&ProcessName::Replica(1))
        .await?
        .cluster;
    for process in replicas() {
        let mut client = ParticipantsClient::new(channel(&system, &process)?);
        for claim in claims(&own, 1) {
            let (versions, cluster) = (Some(only(claim.version)), claim.cluster.to_owned());
            let register = v1::RegisterRequest {
                versions,
                cluster: cluster.clone(),
                name: "outsider".to_owned(),
                disk: vec![7; 16].into(),
                nonce: vec![8; 16].into(),
                address: ANYWHERE.to_owned(),
                ..v1::RegisterRequest::default()
            };
            let none = Applied::NotApplied;
            refused(client.register(register).await, claim.code, none)?;
            // It pretends to be participant 1, which has a session.
            let hello = v1::ParticipantHello {
                versions,
                cluster,
                participant: 1,
                incarnation: u64::MAX,
                disk: vec![7; 16].into(),
                program: String::new(),
                ..Default::default()
            };
            let first = v1::ParticipantFrame {
                hello: Some(hello),
                ..v1::ParticipantFrame::default()
            };
            let opened = client.session(stream::iter([first])).await;
            refused(opened.map(drop_stream), claim.code, none)?;
        }
    }
    system.check_commit().await
}

/// Proves: participants refuse connections from another cluster or with another version.
#[tokio::test(flavor = "multi_thread")]
async fn a_peer_of_another_cluster_gets_no_exchange() -> anyhow::Result<()> {
    let system = System::start_clear_text().await?;
    let own = system
        .cluster
        .status(&ProcessName::Replica(1))
        .await?
        .cluster;
    for process in [orders(), stock()] {
        let mut client = PeersClient::new(channel(&system, &process)?);
        for claim in claims(&own, 1) {
            let hello = v1::PeerHello {
                versions: Some(only(claim.version)),
                cluster: claim.cluster.to_owned(),
                participant: 1,
            };
            let first = v1::PeerFrame {
                hello: Some(hello),
                messages: Vec::new(),
            };
            let opened = client.exchange(stream::iter([first])).await;
            refused(opened.map(drop_stream), claim.code, Applied::NotApplied)?;
        }
        let silent = client
            .exchange(stream::iter([v1::PeerFrame::default()]))
            .await;
        let none = Applied::NotApplied;
        refused(silent.map(drop_stream), Code::Malformed, none)?;
    }
    system.check_commit().await
}

/// Proves: replicas ignore Raft messages of another cluster or in another format. Even a much
/// higher term changes nothing.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_of_another_cluster_is_ignored() -> anyhow::Result<()> {
    let system = System::start_clear_text().await?;
    let own = system
        .cluster
        .status(&ProcessName::Replica(1))
        .await?
        .cluster;
    for to_replica in 1..=3 {
        let process = ProcessName::Replica(to_replica);
        let mut client = ReplicationClient::new(channel(&system, &process)?);
        for claim in claims(&own, 1) {
            let envelope = Some(v1::ReplicaEnvelope {
                format: claim.version,
                cluster: claim.cluster.to_owned(),
                from_replica: to_replica % 3 + 1,
                to_replica,
                ..v1::ReplicaEnvelope::default()
            });
            let vote = Some(v1::RaftVote {
                term: CLAIMED_TERM,
                replica: to_replica % 3 + 1,
                granted: true,
            });
            let ask = v1::RaftVoteRequest {
                envelope: envelope.clone(),
                vote,
                ..v1::RaftVoteRequest::default()
            };
            let append = v1::AppendRequest {
                envelope: envelope.clone(),
                vote,
                ..v1::AppendRequest::default()
            };
            let transfer = v1::TransferLeaderRequest {
                envelope: envelope.clone(),
                from_leader: vote,
                to_replica,
                last: None,
            };
            let snapshot = v1::SnapshotPiece {
                envelope,
                ..v1::SnapshotPiece::default()
            };
            let none = Applied::NotApplied;
            refused(client.vote(ask.clone()).await, claim.code, none)?;
            refused(client.pre_vote(ask).await, claim.code, none)?;
            refused(client.append(append.clone()).await, claim.code, none)?;
            let opened = client.stream_append(stream::iter([append])).await;
            refused(opened.map(drop_stream), claim.code, none)?;
            refused(client.transfer_leader(transfer).await, claim.code, none)?;
            let sent = client.install_snapshot(stream::iter([snapshot])).await;
            refused(sent, claim.code, none)?;
        }
        let joining = v1::JoinRequest {
            cluster: OTHER.to_owned(),
            replica: to_replica,
            feature_level_max: 0,
            disk: ids::disk_bytes(DiskId(7)),
        };
        let mut members = ClusterClient::new(channel(&system, &process)?);
        let joined = members.join(joining).await;
        refused(joined, Code::WrongCluster, Applied::NotApplied)?;
        let term = system.cluster.status(&process).await?.term;
        ensure!(term < CLAIMED_TERM, "{process} is in term {term}");
    }
    system.check_commit().await
}

/// Drops a response whose stream has no `Debug`, so that `refused` can print the result.
fn drop_stream<T>(_: tonic::Response<T>) {}

/// A caller that supports one version.
fn only(version: u32) -> v1::VersionRange {
    v1::VersionRange {
        min: version,
        max: version,
    }
}
