//! What a simulated cluster consists of, and its settings. The seed determines them.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::Context as _;
use rand::RngExt as _;
use rand::rngs::StdRng;
use triumvir_replica::InitialCluster;

use crate::loss::AFTER_NOTHING;
use crate::node::Program;

/// Clusters that forget outcomes at all do it after this number of milliseconds.
const FORGOTTEN: u64 = 2000;

/// The programs of a cluster, each with its name. The timers of a hasty cluster suit only fast disks and networks.
pub(crate) fn programs(
    replicas: u64,
    participants: u64,
    is_hasty: bool,
    random: &mut StdRng,
) -> anyhow::Result<Vec<(String, Program)>> {
    let members = (1..=replicas).map(|replica| (replica, address(replica).to_string()));
    let initial = InitialCluster::new(members).context("the replicas")?;
    let base = replica_settings(initial.clone(), random);
    let mut programs = Vec::new();
    for replica in 1..=replicas {
        let mut config = triumvir_replica::Config {
            replica,
            listen: address(replica),
            http_listen: address(100 + replica),
            ..base.clone()
        };
        // So low that snapshots are made, and that replicas which were away need one.
        config.raft.snapshot_every_entries = random.random_range(20..500);
        config.raft.kept_entries = random.random_range(0..50);
        programs.push((format!("replica {replica}"), Program::Replica(config)));
    }
    let timers = timers(is_hasty, random);
    for number in 1..=participants {
        let name = format!("p{number}");
        let config = triumvir_participant::Config {
            name: name.clone(),
            replicas: initial.members().values().cloned().collect(),
            data: "data".into(),
            listen: address(replicas + number),
            timers: timers.clone(),
            ..triumvir_participant::Config::default()
        };
        programs.push((name, Program::Participant(config)));
    }
    Ok(programs)
}

/// Adds the replica as which the cluster will be restored. The participants know its address.
pub(crate) fn add_spare(programs: &mut Vec<(String, Program)>) -> anyhow::Result<()> {
    let listen = spare_address();
    for (_, program) in &mut *programs {
        if let Program::Participant(config) = program {
            config.replicas.push(listen.to_string());
            config.network.reconnect_max = Duration::from_millis(200);
        }
    }
    let initial = InitialCluster::new([(AFTER_NOTHING, listen.to_string())]);
    let config = triumvir_replica::Config {
        replica: AFTER_NOTHING,
        listen,
        http_listen: address(100),
        data: "data".into(),
        initial_cluster: initial.context("the spare replica")?,
        ..triumvir_replica::Config::default()
    };
    programs.push(("spare replica".to_owned(), Program::Replica(config)));
    Ok(())
}

/// It is the lowest one, so participants register there first.
pub(crate) fn spare_address() -> SocketAddr {
    address(0)
}

/// Takes the last participant out of `programs`, so that it can run as copies.
pub(crate) fn take_participant(
    programs: &mut Vec<(String, Program)>,
) -> anyhow::Result<triumvir_participant::Config> {
    match programs.pop() {
        Some((_, Program::Participant(config))) => Ok(config),
        _ => anyhow::bail!("the last program is no participant"),
    }
}

/// The address of a further copy.
pub(crate) fn copy_address(number: usize) -> SocketAddr {
    address(300 + number as u64)
}

/// In some clusters, participants are impatient, so that they often ask their peers and fence.
fn timers(is_hasty: bool, random: &mut StdRng) -> triumvir_participant::Timers {
    let mut timers = triumvir_participant::Timers::default();
    let mut hurry = [1, 4, 20][random.random_range(0..3)];
    if is_hasty {
        hurry = 30;
        timers.repeat_max = Duration::from_millis(250);
    }
    let hurried = [
        &mut timers.inquire,
        &mut timers.fence,
        &mut timers.fence_rank,
        &mut timers.finish,
    ];
    hurried.into_iter().for_each(|time| *time /= hurry);
    timers
}

fn address(number: u64) -> SocketAddr {
    let port = u16::try_from(7000 + number).expect("a cluster is small");
    (Ipv4Addr::LOCALHOST, port).into()
}

/// What all replicas have in common.
fn replica_settings(
    initial_cluster: InitialCluster,
    random: &mut StdRng,
) -> triumvir_replica::Config {
    let mut settings = triumvir_replica::Config {
        data: "data".into(),
        initial_cluster,
        ..triumvir_replica::Config::default()
    };
    if random.random_bool(0.7) {
        // Heartbeats are most of the work in a simulation.
        settings.raft.heartbeat *= 3;
        settings.raft.election_timeout_min *= 2;
        settings.raft.election_timeout_max *= 2;
    }
    if random.random_bool(0.3) {
        // Transactions are aborted while their votes, or the records about them, are under way.
        settings.vote_timeout = Duration::from_millis(random.random_range(400..1000));
        settings.resend = Duration::from_millis(50);
    }
    if random.random_bool(0.5) {
        // Outcomes are forgotten while transactions run.
        let longest = [500, FORGOTTEN][random.random_range(0..2)];
        settings.retention = Duration::from_millis(random.random_range(200..longest));
        settings.outcomes_max = [Some(10), Some(50), None][random.random_range(0..3)];
    } else if random.random_bool(0.3) {
        // Only their number is limited.
        settings.outcomes_max = Some(10);
    }
    settings
}
