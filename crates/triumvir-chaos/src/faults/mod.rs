//! Breaks the cluster while the transactions run. Each process makes its faults itself, so that they work
//! wherever the process runs.

mod cluster;
mod lost_machine;
mod lost_majority;
mod schedule;

use std::time::Duration;

use futures::future::try_join_all;
use tokio::time::sleep;
use triumvir_client::Code;
use triumvir_terminal::exit::Exit;
use triumvir_terminal::failure::Failure;
use triumvir_wire::v1::{Fault, InjectRequest};

use self::cluster::{Cluster, Process};
use self::lost_machine::Machines;
pub use self::schedule::{Damage, Kind, Planned, Role, Schedule};
pub(crate) use self::schedule::{LOST_MACHINE, LOST_MAJORITY, kind};
use crate::history::{Leftover, Record, Recorder};
use crate::local::Local;
use crate::target::Target;
use crate::until::Until;

/// How long the cluster may take to heal after a fault. Much longer than usual, for slow machines.
const HEALED_MAX: Duration = Duration::from_secs(90);
/// How often a request for a fault is sent before the run ends with an error.
const ATTEMPTS: u32 = 5;
/// The time between two attempts.
const BETWEEN: Duration = Duration::from_secs(1);

/// Checks that every process of the cluster allows chaos.
///
/// # Errors
///
/// One of them does not.
pub async fn check_allowed(target: &Target) -> Result<(), Failure> {
    let cluster = Cluster::look(target).await.map_err(|why| {
        Failure::new(
            Exit::Unreachable,
            format!("the cluster is not healthy: {why}"),
        )
    })?;
    for process in cluster.processes() {
        if let Err(failure) = target.client.check_chaos(&process.address).await {
            let message = format!("{} at {}: {failure}", process.name, process.address);
            return Err(match failure.code {
                Code::ChaosNotAllowed => Failure::coded(Exit::Refused, failure.code, message).next(
                    "start every replica and participant with --allow-chaos, only in a cluster that you can \
                     do without. Or use `triumvir chaos --local`, which starts a cluster of its own",
                ),
                _ => Failure { message, ..failure.into() },
            });
        }
    }
    Ok(())
}

/// Breaks and repairs the cluster until `until`. When this returns, every fault has ended, and every
/// process runs again. Transactions go on for some seconds after that, so that the history shows how
/// commits resume after the last fault.
///
/// If the cluster does not heal after a fault, records that and makes no more faults.
///
/// # Errors
///
/// A fault cannot be made.
pub(crate) async fn inject(
    target: &Target,
    local: Option<&Local>,
    schedule: Schedule,
    until: &Until,
    recorder: &Recorder,
) -> anyhow::Result<()> {
    // Whether the last lost machine was frozen. They take turns.
    let mut was_frozen: Option<bool> = None;
    for planned in schedule {
        let Some(cluster) = healed(target, recorder).await else {
            return Ok(());
        };
        // Even the shortest run loses one machine.
        let is_owed = planned.damage == Damage::LostMachine && was_frozen.is_none();
        tokio::select! {
            () = sleep(planned.pause) => {}
            () = until.reached(), if !is_owed => return Ok(()),
        }
        if let (Damage::LostMachine, Some(local)) = (planned.damage, local) {
            let machines = Machines {
                target,
                local,
                recorder,
                until,
            };
            let freezes = was_frozen.map_or(planned.draw % 2 == 1, |was| !was);
            if !machines.lose(freezes).await? {
                return Ok(());
            }
            was_frozen = Some(freezes);
            continue;
        }
        let victims = cluster.victims(&planned);
        let names: Vec<_> = victims.iter().flat_map(|victim| victim.names()).collect();
        let fault = recorder.fault_began(planned.kind, planned.role.name(), &names);
        match (planned.damage, local) {
            (Damage::Own(kind), _) => {
                let requests = requests(&planned, kind, &cluster, &victims);
                let calls = requests
                    .into_iter()
                    .map(|(process, request)| ask(target, process, request));
                try_join_all(calls).await?;
                // Not shorter if the run is interrupted: the fault goes on in the processes.
                sleep(planned.lasts).await;
            }
            (Damage::LostMajority, Some(local)) => {
                lost_majority::lose(target, local, &victims, planned.lasts).await?;
            }
            _ => unreachable!("the command line requires --local"),
        }
        recorder.fault_ended(fault);
    }
    Ok(())
}

/// Waits until the cluster is healthy. `None` if that takes too long.
async fn healed(target: &Target, recorder: &Recorder) -> Option<Cluster> {
    let until = tokio::time::Instant::now() + HEALED_MAX;
    loop {
        match Cluster::look(target).await {
            Ok(cluster) => return Some(cluster),
            Err(_) if tokio::time::Instant::now() < until => sleep(BETWEEN / 4).await,
            Err(why) => {
                let seconds = HEALED_MAX.as_secs();
                recorder.write(&Record::Leftover(Leftover {
                    process: "the cluster".to_owned(),
                    txn: None,
                    what: format!("it has not healed {seconds} seconds after a fault: {why}"),
                }));
                return None;
            }
        }
    }
}

/// What to ask of which process. A partition must be made at both sides.
fn requests<'a>(
    planned: &Planned,
    fault: Fault,
    cluster: &'a Cluster,
    victims: &[&'a Process],
) -> Vec<(&'a Process, InjectRequest)> {
    let request = |fault: Fault, peers: Vec<String>| InjectRequest {
        fault: fault.into(),
        lasts_millis: u64::try_from(planned.lasts.as_millis()).unwrap_or(u64::MAX),
        peers,
        delay_millis: planned.delay_millis,
        step_millis: planned.step_millis,
    };
    let other_side = match fault {
        Fault::Partition => Fault::Partition,
        Fault::OutgoingLost => Fault::IncomingLost,
        Fault::IncomingLost => Fault::OutgoingLost,
        fault => {
            let alone = victims
                .iter()
                .map(|victim| (*victim, request(fault, Vec::new())));
            return alone.collect();
        }
    };
    let mut requests = Vec::new();
    for victim in victims {
        let others: Vec<_> = cluster
            .processes()
            .filter(|other| other.name != victim.name)
            .filter(|other| other.is_replica || !planned.replicas_only)
            .collect();
        let peers = others.iter().flat_map(|other| other.addresses());
        requests.push((*victim, request(fault, peers.collect())));
        let to_others = others
            .into_iter()
            .map(|other| (other, request(other_side, victim.addresses())));
        requests.extend(to_others);
    }
    requests
}

async fn ask(target: &Target, process: &Process, request: InjectRequest) -> Result<(), Failure> {
    let mut attempts = 1;
    loop {
        match target
            .client
            .inject(&process.address, request.clone())
            .await
        {
            Ok(()) => return Ok(()),
            Err(_) if attempts < ATTEMPTS => attempts += 1,
            Err(failure) => {
                let message = format!("{} cannot make a fault: {failure}", process.name);
                return Err(Failure {
                    message,
                    ..failure.into()
                });
            }
        }
        sleep(BETWEEN).await;
    }
}
