//! Membership changes whose leader is killed or stopped before the change is finished. The cluster
//! keeps committing, a successor finishes every change that a majority has, and the operator only
//! has to repeat the command.

use triumvir_client::put;
use triumvir_testkit::ProcessName;
use triumvir_tests::{CommandOutput, Decision, FIRST, Load, Setup, System};

/// A majority has the first of the two steps, and the second is not yet proposed.
const BETWEEN: &str = "replica::before-joint-members-applied";
/// Only the leader has the first step, in its own log.
const OWN_LOG: &str = "replica::joint-members-appended";
/// The timeout of commands that cannot get an answer.
const SHORT: [&str; 2] = ["--timeout", "10s"];
/// The timeout of all other commands.
const LONG: [&str; 2] = ["--timeout", "60s"];
/// The replica whose membership changes.
const FOURTH: ProcessName = ProcessName::Replica(4);
/// The replicas that are members throughout and do not lead at the start.
const OTHERS: [ProcessName; 2] = [ProcessName::Replica(2), ProcessName::Replica(3)];

/// A cluster whose first replica has these failpoints. This replica leads as long as it runs,
/// however slow the machine is.
fn setup(points: &str) -> Setup {
    Setup::no_timeouts()
        .long_lock_wait()
        .failpoints(FIRST, points)
        .replicas_with(&["--raft-election-timeout-min", "2s"])
        .replicas_with(&["--raft-election-timeout-max", "3s"])
}

/// The change that is made to the fourth replica.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Change {
    /// A learner that has caught up becomes a voter.
    Promote,
    /// A voter is removed from the cluster.
    Remove,
}

impl Change {
    /// Starts a cluster in which the change is possible. The first replica leads. When it reaches
    /// `point`, it kills or stops itself, as `word` says.
    async fn prepared(self, point: &str, word: &str) -> anyhow::Result<System> {
        // The replica to remove was promoted before, which passes the same point.
        let first = match self {
            Self::Remove if point == BETWEEN || point == OWN_LOG => "1*off->",
            Self::Promote | Self::Remove => "",
        };
        let points = format!("{point}={first}1*return({word})");
        let mut system = System::start_with(setup(&points)).await?;
        let fourth = system.add_member(4).await?;
        system.cluster.restart(&fourth)?;
        system.cluster.wait_ready().await?;
        match self {
            Self::Promote => system.wait_caught_up(4).await?,
            Self::Remove => system.promote(4).await?,
        }
        Ok(system)
    }

    fn command(self, time: [&'static str; 2]) -> [&'static str; 5] {
        let word = match self {
            Self::Promote => "promote",
            Self::Remove => "remove",
        };
        ["cluster", word, "4", time[0], time[1]]
    }

    /// Checks that the remaining replicas have no part of the change.
    async fn is_lost(self, system: &mut System) -> anyhow::Result<()> {
        let others = [&OTHERS[..], &[FOURTH]].concat();
        system.wait_leader_among(&others).await?;
        // After this commit, the new leader has applied everything that it had in its log when it
        // was elected.
        let transaction = system.client.transaction().at("stock", put("k", 1));
        transaction.commit().await?;
        for process in &others {
            let members = system.wait_status(process).await?.members;
            let fourth = members.iter().find(|member| member.replica == 4);
            let voter = fourth.map(|member| member.voter);
            anyhow::ensure!(
                voter == Some(self == Self::Remove),
                "{process}: {members:?}"
            );
        }
        Ok(())
    }

    /// Waits until the change is finished without a new command. Checks that the repeated command
    /// succeeds.
    async fn is_made(self, system: &mut System) -> anyhow::Result<()> {
        match self {
            Self::Promote => system.wait_voters(&[1, 2, 3, 4]).await?,
            Self::Remove => {
                system.wait_removed(&FOURTH).await?;
                system.cluster.remove_slot(&FOURTH)?;
                system.wait_voters(&[1, 2, 3]).await?;
            }
        }
        system.run_ok(&self.command(LONG)).await?;
        Ok(())
    }
}

/// Kills the leader between the two steps. The client knows only that replica.
async fn killed_between(change: Change) -> anyhow::Result<()> {
    let mut system = change.prepared(BETWEEN, "kill").await?;
    let load = Load::start(&system.client);
    let output = system.run_at(&FIRST, &change.command(SHORT)).await?;
    output.expect_error(4, "TV0043", Some("unknown"))?;
    system.wait_killed(&FIRST).await?;
    change.is_made(&mut system).await?;
    load.wait_progress(&mut system).await?;
    system.restart_missing().await?;
    load.wait_progress(&mut system).await?;
    load.end(&system).await?;
    system.check_commit().await
}

/// Kills the leader before any other replica can have received the change. The client knows only
/// that replica.
async fn killed_with_its_own_log_alone(change: Change) -> anyhow::Result<()> {
    let mut system = change.prepared(OWN_LOG, "kill").await?;
    let output = system.run_at(&FIRST, &change.command(SHORT)).await?;
    output.expect_error(4, "TV0043", Some("unknown"))?;
    system.wait_killed(&FIRST).await?;
    change.is_lost(&mut system).await?;
    system.run_ok(&change.command(LONG)).await?;
    change.is_made(&mut system).await?;
    system.check_commit().await
}

/// Kills the leader after the change is made and before the client gets its answer.
async fn killed_before_it_answered(change: Change, point: &str) -> anyhow::Result<()> {
    let mut system = change.prepared(point, "kill").await?;
    let load = Load::start(&system.client);
    let asked = system.begin_run(&change.command(LONG));
    system.wait_killed(&FIRST).await?;
    succeeded(asked.await??)?;
    change.is_made(&mut system).await?;
    load.wait_progress(&mut system).await?;
    load.end(&system).await?;
    system.check_commit().await
}

fn succeeded(output: CommandOutput) -> anyhow::Result<()> {
    anyhow::ensure!(output.status == Some(0), "{output:?}");
    Ok(())
}

/// Defines each test once for a promotion and once for a removal.
macro_rules! changes {
    ($($name:ident, $change:expr, $answered:expr;)*) => {$(
        mod $name {
            use super::*;

            /// Proves: a successor finishes a change that a majority has. The operator is told that
            /// the outcome is unknown, and what to do.
            #[tokio::test(flavor = "multi_thread")]
            async fn leader_killed_between_the_steps() -> anyhow::Result<()> {
                killed_between($change).await
            }

            /// Proves: a change that was lost with the leader is not made until the operator, who
            /// was told that the outcome is unknown, repeats the command.
            #[tokio::test(flavor = "multi_thread")]
            async fn leader_killed_with_the_change_in_its_own_log_alone() -> anyhow::Result<()> {
                killed_with_its_own_log_alone($change).await
            }

            /// Proves: a finished change is not made twice, and the command succeeds.
            #[tokio::test(flavor = "multi_thread")]
            async fn leader_killed_before_it_answered() -> anyhow::Result<()> {
                killed_before_it_answered($change, $answered).await
            }
        }
    )*};
}

changes! {
    promotion, Change::Promote, "leader::after-member-promoted";
    removal, Change::Remove, "leader::after-member-removed";
}

/// Proves: a leader that stops between the steps and resumes after its successor has finished the
/// change changes nothing. Its client is told that the change is made.
#[tokio::test(flavor = "multi_thread")]
async fn a_paused_leader_resumes_after_the_change_is_finished() -> anyhow::Result<()> {
    let mut system = Change::Promote.prepared(BETWEEN, "stop").await?;
    let asked = system.begin_run(&Change::Promote.command(LONG));
    system.cluster.wait_stopped(&FIRST).await?;
    let others = [&OTHERS[..], &[FOURTH]].concat();
    system.wait_leader_among(&others).await?;
    system.wait_voters_at(&others, &[1, 2, 3, 4]).await?;
    let pending = system.begin();
    let pending = system.wait_committed(pending).await?;
    system.cluster.resume(&FIRST)?;
    succeeded(asked.await??)?;
    Change::Promote.is_made(&mut system).await?;
    system.check_outcome(pending, Decision::Commit).await
}

/// Proves: the next change does not alter an interrupted one. The replica that was being removed is
/// removed, and does not become a learner.
#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_change_is_finished_before_the_next_one() -> anyhow::Result<()> {
    let mut system = Change::Remove.prepared(BETWEEN, "kill").await?;
    let removed = system.begin_run(&Change::Remove.command(LONG));
    system.wait_killed(&FIRST).await?;
    let fifth = system.add_member(5).await?;
    system.wait_removed(&FOURTH).await?;
    system.cluster.remove_slot(&FOURTH)?;
    succeeded(removed.await??)?;
    system.cluster.restart(&fifth)?;
    system.cluster.wait_ready().await?;
    system.promote(5).await?;
    system.wait_voters(&[1, 2, 3, 5]).await?;
    system.check_commit().await
}

/// Proves: if the leader dies after it added a replica and before it answered, the replica is added
/// once. The repeated command prints the command line to start it.
#[tokio::test(flavor = "multi_thread")]
async fn leader_killed_before_it_answered_that_a_replica_is_added() -> anyhow::Result<()> {
    let points = "leader::after-member-added=return(kill)";
    let mut system = System::start_with(setup(points)).await?;
    let address = system.cluster.add_slot(FOURTH)?.address();
    let newcomer = format!("4={address}");
    let add = ["cluster", "add", &newcomer];
    let output = system.run_at(&FIRST, &[&add[..], &SHORT].concat()).await?;
    output.expect_error(4, "TV0043", Some("unknown"))?;
    system.wait_killed(&FIRST).await?;
    let added = system.run_ok(&[&add[..], &LONG].concat()).await?;
    system.take_command(&FOURTH, &added)?;
    system.cluster.restart(&FOURTH)?;
    system.cluster.wait_ready().await?;
    system.promote(4).await?;
    system.wait_voters(&[1, 2, 3, 4]).await?;
    system.check_commit().await
}

/// Proves: while a lost replica is being replaced and the leader is lost too, nothing is decided
/// without a majority of both the old and the new voters. When the leader is back, the removal is
/// finished and the replacement continues.
#[tokio::test(flavor = "multi_thread")]
async fn a_replacement_goes_on_when_the_leader_is_back() -> anyhow::Result<()> {
    let points = format!("{BETWEEN}=1*return(kill)");
    let mut system = System::start_with(setup(&points)).await?;
    let [_, lost] = &OTHERS;
    system.cluster.kill(lost).await?;
    system.cluster.wipe(lost)?;
    let remove = ["cluster", "remove", "3"];
    let output = system
        .run_at(&FIRST, &[&remove[..], &SHORT].concat())
        .await?;
    output.expect_error(4, "TV0043", Some("unknown"))?;
    system.wait_killed(&FIRST).await?;
    let pending = system.begin();
    system.cluster.restart(&FIRST)?;
    let pending = system.wait_committed(pending).await?;
    system.run_ok(&[&remove[..], &LONG].concat()).await?;
    system.add_voter(4).await?;
    system.cluster.restart(lost)?;
    system.wait_removed(lost).await?;
    system.cluster.remove_slot(lost)?;
    system.wait_voters(&[1, 2, 4]).await?;
    system.check_outcome(pending, Decision::Commit).await
}
