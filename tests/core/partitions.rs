//! Network partitions between the leader and the other replicas, in one or both directions, during
//! a transaction. Clients and participants can always reach every replica.

use anyhow::ensure;
use triumvir_client::put;
use triumvir_testkit::ProcessName;
use triumvir_tests::{Decision, FIRST, Setup, System, replicas};

/// Which direction between the leader and the others is cut.
#[derive(Clone, Copy)]
enum Cut {
    FromLeader,
    ToLeader,
    Both,
}

impl Cut {
    fn apply(
        self,
        system: &mut System,
        leader: &ProcessName,
        other: &ProcessName,
    ) -> anyhow::Result<()> {
        if !matches!(self, Self::ToLeader) {
            system.cluster.cut(leader, other)?;
        }
        if !matches!(self, Self::FromLeader) {
            system.cluster.cut(other, leader)?;
        }
        Ok(())
    }
}

/// Cuts the leader off after the last vote, before it proposes the record. It continues alone, but
/// cannot commit its proposal. The others elect a leader, which commits the same order for another
/// client. After the partition is healed, the client of the old leader must get the same outcome.
async fn partitioned(cut: Cut) -> anyhow::Result<()> {
    let points = "leader::after-all-votes=1*return(stop)";
    let setup = Setup::no_timeouts().proxies().failpoints(FIRST, points);
    let mut system = System::start_with(setup).await?;
    let others = &replicas()[1..];
    let pending = system.connect(&FIRST).await?.begin();
    system.cluster.wait_stopped(&FIRST).await?;
    for other in others {
        cut.apply(&mut system, &FIRST, other)?;
    }
    system.cluster.resume(&FIRST)?;
    let successor = system.wait_leader_among(others).await?;
    let again = system.repeat_at(&successor, &pending)?;
    system.wait_committed(again).await?;
    system.cluster.heal();
    system.check_outcome(pending, Decision::Commit).await
}

/// Proves: if the leader's messages are lost, the others elect a new one, and the old leader's
/// proposals have no effect.
#[tokio::test(flavor = "multi_thread")]
async fn leader_whose_messages_are_lost() -> anyhow::Result<()> {
    partitioned(Cut::FromLeader).await
}

/// Proves: a leader that receives nothing is also replaced, as soon as its connections are closed.
#[tokio::test(flavor = "multi_thread")]
async fn leader_that_receives_nothing() -> anyhow::Result<()> {
    partitioned(Cut::ToLeader).await
}

/// Proves: a leader that is cut off in both directions is also replaced.
#[tokio::test(flavor = "multi_thread")]
async fn leader_that_is_cut_off() -> anyhow::Result<()> {
    partitioned(Cut::Both).await
}

/// Proves: a leader that stays reachable remains the leader when connections break.
#[tokio::test(flavor = "multi_thread")]
async fn leader_whose_connections_break() -> anyhow::Result<()> {
    // So long that no replica stands for election because the machine is busy.
    let timeouts = ["min", "max"].map(|bound| format!("--raft-election-timeout-{bound}"));
    let timeouts = [&timeouts[0], "20s", &timeouts[1], "30s"];
    let mut system = System::start_with(
        Setup::new()
            .long_lock_wait()
            .replicas_with(&timeouts)
            .proxies(),
    )
    .await?;
    let leader = ProcessName::Replica(system.cluster.wait_leader().await?);
    let before = system.wait_status(&leader).await?;
    for _ in 0..20 {
        system.cluster.break_connections()?;
        let order = system.client.transaction();
        order.at("orders", put("42", "book")).commit().await?;
    }
    let after = system.wait_status(&leader).await?;
    ensure!(after.leader == before.leader && after.term == before.term);
    Ok(())
}
