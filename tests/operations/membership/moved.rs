//! Replicas that get new addresses.

use triumvir_testkit::{Cluster, PortLease, ProcessName};
use triumvir_tests::{FIRST, System, orders, replicas, stock};

const COMMIT: [&str; 4] = ["commit", "--at", "orders", "put:moved=1"];

/// Waits until the members of the cluster have the addresses of the processes.
async fn wait_stored(system: &mut System) -> anyhow::Result<()> {
    let wanted: Vec<_> = system.cluster.addresses();
    let probe = async |cluster: &mut Cluster| {
        let status = cluster.status(&FIRST).await;
        let mut members = status.map_err(|error| error.to_string())?.members;
        members.sort_by_key(|member| member.replica);
        let found: Vec<_> = members.into_iter().map(|member| member.address).collect();
        let wanted: Vec<_> = wanted.iter().map(ToString::to_string).collect();
        match found == wanted {
            true => Ok(()),
            false => Err(format!("{found:?}")),
        }
    };
    let waited_for = "the new addresses to be stored";
    Ok(system.cluster.wait_until(waited_for, probe).await?)
}

/// Proves: if the addresses of all replicas have changed, the first one to start says where it looks for the others.
/// They find each other, and store the new addresses.
#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_finds_itself_at_new_addresses() -> anyhow::Result<()> {
    let mut system = System::start().await?;
    let others = [orders(), stock()];
    // A former follower still remembers its leader.
    let first = match system.cluster.wait_leader().await? {
        1 => ProcessName::Replica(3),
        _ => FIRST,
    };
    system
        .cluster
        .kill_all(&[&replicas()[..], &others].concat())
        .await?;
    let second = ProcessName::Replica(2);
    let old = system.cluster.slot(&second)?.address();
    for replica in replicas() {
        system.cluster.set_address(&replica, PortLease::take()?)?;
    }
    system.cluster.restart(&first)?;
    let new = system.cluster.slot(&second)?.address();
    let tried = format!("replica 2 at {old} and {new}");
    system.wait_logged(&first, &tried).await?;
    system.restart_missing().await?;
    system.run_ok(&COMMIT).await?;
    wait_stored(&mut system).await
}

/// Proves: a single replica that comes back at a new address is found, although the settings of the others do not have it.
#[tokio::test(flavor = "multi_thread")]
async fn one_replica_moves_alone() -> anyhow::Result<()> {
    let mut system = System::start().await?;
    let third = ProcessName::Replica(3);
    system.cluster.kill(&third).await?;
    system.cluster.set_address(&third, PortLease::take()?)?;
    system.cluster.restart(&third)?;
    wait_stored(&mut system).await?;
    system.cluster.wait_ready().await?;
    system.run_ok(&COMMIT).await?;
    Ok(())
}
