//! `--replica auto`: finds the id of this replica by its address.
//!
//! A replica that has lost its data folder must not use its old id again. Container orchestrators start it with
//! the same settings as before, though. So it asks the cluster which id an operator has added for its address.

use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use tokio::net::TcpListener;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use tonic::Request;
use triumvir_replication::is_pristine;
use triumvir_storage::{Database, Identity, Options, Process};
use triumvir_wire::v1::cluster_client::ClusterClient;
use triumvir_wire::{ids, v1};

use crate::state::peer_channels::PeerChannels;
use crate::{Config, InitialCluster, ReplicaError};

/// How long a member may take to answer.
const ANSWER_TIME: Duration = Duration::from_secs(2);
/// The pause before the members are asked again.
const ASK_EVERY: Duration = Duration::from_secs(1);
/// How often the replica logs why it is still waiting.
const LOG_EVERY: Duration = Duration::from_secs(10);

/// The result of one round of questions.
#[derive(Debug, PartialEq, Eq)]
enum Found {
    /// This id. `join`: the replica must join the running cluster, which knows no data folder for the id yet.
    Id { id: u64, join: bool },
    /// No id yet. The text tells an operator what to do.
    Wait(String),
}

/// The settings with this replica's id instead of `auto`. Waits while the cluster has no id for its address.
///
/// # Errors
///
/// The data folder cannot be read, or a setting is wrong.
pub async fn find_id(config: Config) -> Result<Config, ReplicaError> {
    config.check()?;
    let claimed = read(&config, None).await?;
    let disk = match claimed {
        // A folder with Raft's state belongs to its id for ever.
        Some((
            Identity {
                process: Process::Replica { id },
                ..
            },
            true,
        )) => return Ok(config.with_id(id)),
        Some((identity, _)) => Some(identity.disk),
        None => None,
    };
    // Otherwise Kubernetes restarts a replica that waits for its operator.
    let mut alive = match config.metrics_listen {
        Some(address) => Some(serve_alive(address).await?),
        None => None,
    };
    let channels = PeerChannels::new(config.credentials()?, config.raft.connect_timeout);
    let mut logged: Option<Instant> = None;
    loop {
        let own = config.advertised();
        let others = config.initial_cluster.members().values();
        let asked = others.filter(|address| **address != own);
        let asked = asked.map(|address| status(&channels, address));
        let answers = futures::future::join_all(asked).await;
        let answers: Vec<_> = answers.into_iter().flatten().collect();
        match choose(&config, disk, &answers) {
            Found::Id { id, join } => {
                tracing::info!(
                    id,
                    address = own,
                    "found the id of this replica by its address"
                );
                read(&config, Some(id)).await?;
                if let Some(alive) = alive.take() {
                    // The port must be free again.
                    alive.abort();
                    let _ = alive.await;
                }
                let join = config.join || join;
                return Ok(Config {
                    join,
                    ..config.with_id(id)
                });
            }
            Found::Wait(why) => {
                if logged.is_none_or(|at| at.elapsed() >= LOG_EVERY) {
                    logged = Some(Instant::now());
                    tracing::warn!("{why}");
                }
            }
        }
        sleep(ASK_EVERY).await;
    }
}

/// Answers at `address` that this process is alive and not ready, until the task is aborted.
async fn serve_alive(address: SocketAddr) -> Result<AbortOnDropHandle<()>, ReplicaError> {
    let listener = TcpListener::bind(address).await;
    let listener = listener.map_err(|source| ReplicaError::Listen { address, source })?;
    let waits = "this replica waits until the cluster has an id for its address\n";
    let routes = Router::new()
        .route("/livez", get(async || "alive\n"))
        .route(
            "/readyz",
            get(async move || (StatusCode::SERVICE_UNAVAILABLE, waits)),
        );
    let served = async move { drop(axum::serve(listener, routes).await) };
    Ok(AbortOnDropHandle::new(tokio::spawn(served)))
}

/// Reads which process has claimed the data folder, and whether the folder has Raft's state. If it has none, and
/// the claim is for another id than `id`, removes the claim.
async fn read(config: &Config, id: Option<u64>) -> Result<Option<(Identity, bool)>, ReplicaError> {
    let data = config.data.clone();
    let read = tokio::task::spawn_blocking(move || {
        let database = Database::open(&data, &Options::default())?;
        let used = !is_pristine(&database)?;
        let identity = Identity::read(&database)?;
        let wanted = id.map(|id| Process::Replica { id });
        if let (Some(identity), Some(wanted)) = (&identity, wanted)
            && identity.process != wanted
            && !used
        {
            Identity::release(&database)?;
        }
        Ok(identity.map(|identity| (identity, used)))
    });
    read.await.map_err(|error| ReplicaError::Task {
        name: "storage",
        reason: error.to_string(),
    })?
}

async fn status(channels: &PeerChannels, address: &str) -> Option<v1::StatusResponse> {
    let mut request = Request::new(v1::StatusRequest {});
    request.set_timeout(ANSWER_TIME);
    let mut client = ClusterClient::new(channels.to(address).ok()?);
    let answer = timeout(ANSWER_TIME, client.status(request)).await.ok()?;
    answer.ok().map(tonic::Response::into_inner)
}

/// Chooses the id. `disk` is the disk id of this replica's folder, if it has one. An outdated answer does no harm:
/// the leader refuses to let a replica join if the id belongs to another folder.
fn choose(config: &Config, disk: Option<u128>, answers: &[v1::StatusResponse]) -> Found {
    let own = config.advertised();
    let of_cluster = answers
        .iter()
        .filter(|answer| answer.cluster == config.cluster);
    let formed = of_cluster.filter(|answer| !answer.members.is_empty());
    let Some(latest) = formed.max_by_key(|answer| answer.applied) else {
        let mut founders = config.initial_cluster.members().iter();
        return match founders.find(|(_, address)| **address == own) {
            Some((id, _)) => Found::Id {
                id: *id,
                join: false,
            },
            None => Found::Wait(format!(
                "no replica of a running cluster answers, and --initial-cluster does not have the address {own}"
            )),
        };
    };
    let member = latest.members.iter().find(|member| member.address == own);
    let known = latest.members.iter().map(|member| member.replica);
    let known = known.chain(config.initial_cluster.members().keys().copied());
    let next = known.max().unwrap_or(0) + 1;
    let add = format!("triumvir cluster add {next}={own}");
    let Some(member) = member else {
        return Found::Wait(format!(
            "the cluster has no replica with the address {own}. To add this one, run `{add}`. If {next} was the id \
             of an earlier replica, use a higher one"
        ));
    };
    let id = member.replica;
    match ids::optional_disk("disk", &member.disk) {
        Ok(None) => Found::Id { id, join: true },
        Ok(Some(known)) if known.0 == 0 => Found::Id { id, join: true },
        Ok(Some(known)) if Some(known.0) == disk => Found::Id { id, join: false },
        _ => Found::Wait(format!(
            "replica {id} had this address and another data directory, which is lost. To replace it, run `triumvir \
             cluster remove {id}`, then `{add}`. If {next} was the id of an earlier replica, use a higher one"
        )),
    }
}

impl Config {
    /// The value of `replica` that stands for `auto`.
    pub const AUTO: u64 = 0;

    /// A copy of these settings in which this replica has the id `id`.
    pub(crate) fn with_id(&self, id: u64) -> Self {
        let own = self.advertised();
        let members = self.initial_cluster.members().clone();
        let others = members
            .into_iter()
            .filter(|(other, address)| *other != id && *address != own);
        let members = others.chain([(id, own.clone())]);
        let initial_cluster = InitialCluster::new(members).expect("no id or address occurs twice");
        Self {
            replica: id,
            initial_cluster,
            ..self.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config() -> Config {
        Config {
            replica: Config::AUTO,
            advertise: Some("b:1".to_owned()),
            initial_cluster: "1=a:1,2=b:1,3=c:1".parse().unwrap(),
            ..Config::default()
        }
    }

    /// The answer of a replica that knows one member at the address `b:1`.
    fn answer(replica: u64, disk: u128, applied: u64) -> v1::StatusResponse {
        let member = |replica, address: &str, disk| v1::Member {
            replica,
            address: address.to_owned(),
            disk: ids::number_bytes(disk),
            ..v1::Member::default()
        };
        v1::StatusResponse {
            cluster: Config::default().cluster,
            members: vec![member(1, "a:1", 1), member(replica, "b:1", disk)],
            applied,
            ..v1::StatusResponse::default()
        }
    }

    #[test]
    fn a_founder_has_the_id_of_its_address() {
        let unformed = v1::StatusResponse {
            cluster: Config::default().cluster,
            ..Default::default()
        };
        for answers in [vec![], vec![unformed]] {
            let found = choose(&config(), None, &answers);
            assert_eq!(found, Found::Id { id: 2, join: false });
        }
        assert_eq!(
            config().with_id(2).initial_cluster,
            config().initial_cluster
        );
    }

    #[test]
    fn a_lost_folder_waits_until_an_id_is_added_for_its_address() {
        for disk in [None, Some(8)] {
            let Found::Wait(why) = choose(&config(), disk, &[answer(2, 7, 5)]) else {
                panic!("it uses the id of the lost folder");
            };
            assert!(
                why.contains("cluster remove 2") && why.contains("cluster add 4=b:1"),
                "{why}"
            );
            // Another replica has not applied the change yet.
            let added = [answer(2, 7, 5), answer(4, 0, 6)];
            assert_eq!(
                choose(&config(), disk, &added),
                Found::Id { id: 4, join: true }
            );
        }
        assert_eq!(
            config().with_id(4).initial_cluster.to_string(),
            "1=a:1,3=c:1,4=b:1"
        );
    }

    #[test]
    fn a_member_that_crashed_at_its_first_start_keeps_its_id() {
        let found = choose(&config(), Some(7), &[answer(4, 7, 5)]);
        assert_eq!(found, Found::Id { id: 4, join: false });
    }
}
