//! Kills the leader, a participant, and the database server or a worker with SIGKILL while orders are replayed,
//! and restarts them.

use std::fmt::Display;
use std::time::Duration;

use serde::Serialize;
use triumvir_testkit::{Cluster, ProcessName};

use super::contents::Store;
use super::database::Server;
use super::ledger::ClientOutcome;
use super::meter::{Answer, Meter};
use super::progress::Progress;
use super::saga::Workers;
use super::storage::Storage;
use crate::stall;
use triumvir_terminal::view::duration;

/// The participant to kill. Every order needs a lock there.
const VICTIM: Store = Store::Inventory;

/// One process that was killed and restarted. Times count from the beginning of the replay.
#[derive(Clone, Debug)]
pub(super) struct Fault {
    /// The process, as text for people.
    pub(super) who: String,
    /// What the process is: `leader`, `participant`, `database` or `worker`.
    pub(super) role: &'static str,
    /// The name of the process.
    pub(super) target: String,
    /// How many orders had ended.
    pub(super) settled: u64,
    /// How many orders were in progress.
    pub(super) in_flight: u64,
    /// When SIGKILL was sent.
    pub(super) killed: Duration,
    /// When the process was restarted.
    pub(super) restarted: Duration,
}

/// The effect of a fault on the clients.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub(super) struct Outage {
    /// Which process was killed.
    pub(super) killed: String,
    /// How many orders had ended.
    pub(super) after_orders: u64,
    /// How many orders were in progress.
    pub(super) orders_in_flight: u64,
    /// Milliseconds from the kill to the restart.
    pub(super) restarted_after_millis: f64,
    /// The longest time after the kill without an acknowledged commit, in milliseconds. `None` if
    /// no commit followed.
    pub(super) commits_stopped_millis: Option<f64>,
    /// Milliseconds from the kill to the end of this pause.
    pub(super) commits_resumed_after_millis: Option<f64>,
}

pub(super) fn millis(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 1e6).round() / 1e3
}

/// What to kill, and when.
pub(super) struct Plan<'a> {
    /// The number of orders. The faults are spread evenly over them.
    pub(super) total: u64,
    /// Where the stores keep their data.
    pub(super) storage: Storage,
    /// The database server, if it may be killed.
    pub(super) server: Option<&'a mut Server>,
    /// The workers, if the orders are sagas.
    pub(super) workers: Option<&'a mut Workers>,
}

/// Kills the leader, then a participant, then the database server or a worker. Restarts the replica when the
/// others have a leader, and the others at once.
///
/// # Errors
///
/// Another process exited, or a process cannot be restarted.
pub(super) async fn kill_processes(
    cluster: &mut Cluster,
    plan: Plan<'_>,
    meter: &Meter,
    progress: &Progress<'_>,
) -> anyhow::Result<Vec<Fault>> {
    let mut settled = meter.watch_settled();
    let count = 2 + u64::from(plan.server.is_some() || plan.workers.is_some());
    let total = plan.total;
    let at = |fault: u64| move |settled: &u64| *settled >= total * fault / (count + 1);
    // The sender lives as long as the meter.
    let _ = settled.wait_for(at(1)).await;
    let leader = ProcessName::Replica(cluster.wait_leader().await?);
    let mut first = Fault::new(format!("the leader, {leader}"), "leader", &leader, meter);
    cluster.kill(&leader).await?;
    progress.say(&first.text());
    let next = tokio::select! {
        next = cluster.wait_leader() => format!("replica {}", next?),
        // If commits continue, there is a leader, too.
        _ = settled.wait_for(at(2)) => "another replica".to_owned(),
    };
    cluster.restart(&leader)?;
    let after = first.end(meter);
    progress.say(&format!(
        "{next} is the leader; restarted {leader} after {after}"
    ));

    let _ = settled.wait_for(at(2)).await;
    let name = plan.storage.participant(VICTIM);
    let victim = ProcessName::participant(&name);
    let mut second = Fault::new(victim.to_string(), "participant", &name, meter);
    cluster.kill(&victim).await?;
    progress.say(&second.text());
    cluster.restart(&victim)?;
    let after = second.end(meter);
    progress.say(&format!("restarted {victim} after {after}"));
    let mut faults = vec![first, second];

    if let Some(server) = plan.server {
        let _ = settled.wait_for(at(3)).await;
        let name = server.engine().name();
        let mut third = Fault::new(format!("the {name} server"), "database", &name, meter);
        server.kill().await?;
        progress.say(&third.text());
        server.restart().await?;
        let after = third.end(meter);
        progress.say(&format!("the {name} server is up again after {after}"));
        faults.push(third);
    }
    if let Some(workers) = plan.workers {
        let _ = settled.wait_for(at(3)).await;
        let who = "one of two worker processes".to_owned();
        let mut third = Fault::new(who, "worker", &"worker", meter);
        workers.kill().await?;
        progress.say(&third.text());
        workers.add()?;
        progress.say(&format!("restarted the worker after {}", third.end(meter)));
        faults.push(third);
    }
    Ok(faults)
}

impl Fault {
    /// A process that is killed now.
    fn new(who: String, role: &'static str, target: &dyn Display, meter: &Meter) -> Self {
        let killed = meter.elapsed();
        Self {
            who,
            role,
            target: target.to_string(),
            settled: *meter.watch_settled().borrow(),
            in_flight: meter.in_flight(),
            killed,
            restarted: killed,
        }
    }

    fn text(&self) -> String {
        let Self {
            who,
            settled,
            in_flight,
            ..
        } = self;
        format!("killed {who} after {settled} orders, with {in_flight} in progress")
    }

    /// Notes that the process runs again. Returns the time since it was killed, as text.
    fn end(&mut self, meter: &Meter) -> String {
        self.restarted = meter.elapsed();
        duration(self.restarted - self.killed)
    }
}

/// The effect of each fault on the answers to the clients.
pub(super) fn outages(faults: &[Fault], answers: &[Answer]) -> Vec<Outage> {
    let committed = |answer: &&Answer| answer.outcome == ClientOutcome::Committed;
    let acknowledged = answers.iter().filter(committed);
    let acknowledged: Vec<_> = acknowledged.map(|answer| answer.moment).collect();
    let ends = faults
        .iter()
        .skip(1)
        .map(|next| next.killed)
        .chain([Duration::MAX]);
    let outage = |(fault, until): (&Fault, Duration)| {
        let stall = stall::longest(&acknowledged, fault.killed, until);
        Outage {
            killed: fault.who.clone(),
            after_orders: fault.settled,
            orders_in_flight: fault.in_flight,
            restarted_after_millis: millis(fault.restarted - fault.killed),
            commits_stopped_millis: stall.map(|stall| millis(stall.lasts)),
            commits_resumed_after_millis: stall.map(|stall| millis(stall.begins + stall.lasts)),
        }
    };
    faults.iter().zip(ends).map(outage).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_ends_at_the_next_fault() {
        let fault = |killed| Fault {
            who: "x".to_owned(),
            role: "leader",
            target: "replica 1".to_owned(),
            settled: 1,
            in_flight: 2,
            killed: Duration::from_millis(killed),
            restarted: Duration::from_millis(killed + 30),
        };
        let answer = |moment| Answer {
            row: 1,
            outcome: ClientOutcome::Committed,
            moment: Duration::from_millis(moment),
            latency: Duration::ZERO,
        };
        let refused = Answer {
            outcome: ClientOutcome::Refused,
            ..answer(400)
        };
        let answers = [
            answer(5),
            refused,
            answer(900),
            answer(1_000),
            answer(1_500),
        ];
        let outages = outages(&[fault(10), fault(1_000)], &answers);
        assert_eq!(outages[0].commits_stopped_millis, Some(890.0));
        assert_eq!(outages[0].restarted_after_millis, 30.0);
        assert_eq!(outages[1].commits_stopped_millis, Some(500.0));
        assert_eq!(outages[1].commits_resumed_after_millis, Some(500.0));
    }
}
