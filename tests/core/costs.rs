//! Counts what a transaction costs: fsyncs, Raft entries and frames. Unlike a benchmark, the counts
//! do not depend on the speed of the machine. A change that adds a step to every transaction fails
//! here. The savings from batching depend on timing; docs/internals/performance.md describes them.

use anyhow::{Context as _, ensure};
use procfs::process::Process;
use serde_json::json;
use triumvir_client::{Mode, put};
use triumvir_testkit::{Cluster, ProcessName, ProcessSlot};
use triumvir_tests::{PARTICIPANTS, Setup, System};

use super::sagas::api::{Orders, call, id};

/// Transactions run one after the other, so that no two share a batch.
const COMMITS: u32 = 50;

/// Totals since the processes started.
#[derive(Clone, Copy, Debug)]
struct Counted {
    replica_forces: f64,
    participant_forces: f64,
    entries: f64,
    replica_frames: f64,
    participant_frames: f64,
}

async fn count(system: &System, leader: &ProcessName) -> anyhow::Result<Counted> {
    let cluster = &system.cluster;
    let mut counted = Counted {
        replica_forces: 0.0,
        participant_forces: 0.0,
        entries: 0.0,
        replica_frames: 0.0,
        participant_frames: 0.0,
    };
    for slot in cluster.slots() {
        let metrics = cluster.metrics(slot.name()).await?;
        let forces = metrics.histogram("triumvir_storage_fsync_seconds", &[]);
        let forces = forces
            .context("every process reports its forced writes")?
            .count;
        // A counter that was never incremented is missing. A follower sends no frames.
        let frames = |name| metrics.value(name, &[]).unwrap_or_default();
        match slot.name() {
            ProcessName::Replica(_) => {
                counted.replica_forces += forces;
                counted.replica_frames += frames("triumvir_session_frames_total");
            }
            ProcessName::Participant(_) => {
                counted.participant_forces += forces;
                counted.participant_frames += frames("triumvir_participant_frames_total");
            }
        }
    }
    counted.entries = system.wait_status(leader).await?.applied as f64;
    Ok(counted)
}

/// Proves: a single commit at two participants costs at most two Raft entries (its record and its
/// end), two fsyncs for them at each replica, three fsyncs at each participant (vote, pre-commit,
/// commit), and three frames to and from each participant.
#[tokio::test(flavor = "multi_thread")]
async fn a_commit_forces_and_replicates_no_more_than_its_steps() -> anyhow::Result<()> {
    costs_no_more_than(Mode::ThreePhase, 3.0).await
}

/// Proves: in two-phase mode, the limits are the same, except that each participant has only two
/// steps (vote, commit).
#[tokio::test(flavor = "multi_thread")]
async fn a_commit_in_two_phases_forces_and_replicates_no_more_than_its_steps() -> anyhow::Result<()>
{
    costs_no_more_than(Mode::TwoPhase, 2.0).await
}

/// `steps` is the number of steps at each of the two participants. The limits allow 10% more for
/// background work.
async fn costs_no_more_than(mode: Mode, steps: f64) -> anyhow::Result<()> {
    let setup = Setup::no_timeouts().replicas_with(&["--resend", "1h", "--resend-max", "1h"]);
    // Otherwise, the horizon costs an entry every two seconds.
    let setup = setup.replicas_with(&["--retention", "100years"]);
    let mut system = System::start_with(setup).await?;
    let (leader, _) = system.roles().await?;
    buy(&system, mode, 0).await?;
    system.wait_unlocked().await?;
    let before = count(&system, &leader).await?;
    for number in 1..=COMMITS {
        buy(&system, mode, number).await?;
    }
    system.wait_unlocked().await?;
    let after = count(&system, &leader).await?;

    let of_both = 2.0 * steps * 1.1;
    let bounds = [
        ("Raft entries", before.entries, after.entries, 2.2),
        (
            "forced writes at replicas",
            before.replica_forces,
            after.replica_forces,
            6.6,
        ),
        (
            "forced writes at participants",
            before.participant_forces,
            after.participant_forces,
            of_both,
        ),
        (
            "frames of replicas",
            before.replica_frames,
            after.replica_frames,
            of_both,
        ),
        (
            "frames of participants",
            before.participant_frames,
            after.participant_frames,
            of_both,
        ),
    ];
    for (what, before, after, most) in bounds {
        let each = (after - before) / f64::from(COMMITS);
        ensure!(
            each > 0.0 && each <= most,
            "{each} {what} for each commit; the limit is {most}"
        );
    }
    Ok(())
}

/// Linux's default scheduling class.
const SCHED_NORMAL: u32 = 0;
/// Linux's scheduling class for threads that do not preempt others when they wake up.
const SCHED_BATCH: u32 = 3;

/// Proves: in every process the serving threads run as SCHED_BATCH, which makes batches larger, and
/// the fsync thread has the default class, so that it starts at once. The test waits for the
/// classes, because a new thread needs time to change its class.
#[tokio::test(flavor = "multi_thread")]
async fn serving_threads_are_scheduled_as_batch_and_the_fsync_thread_is_not() -> anyhow::Result<()>
{
    let mut system = System::start().await?;
    buy(&system, Mode::ThreePhase, 0).await?;
    let probe = async |cluster: &mut Cluster| {
        let mut slots = cluster.slots().iter();
        slots.try_for_each(|slot| check_classes(slot).map_err(|error| error.to_string()))
    };
    Ok(system
        .cluster
        .wait_until("the scheduling classes", probe)
        .await?)
}

fn check_classes(slot: &ProcessSlot) -> anyhow::Result<()> {
    let (mut serving, mut forcing) = (Vec::new(), Vec::new());
    for task in Process::new(slot.pid().context("it runs")?)?.tasks()? {
        let stat = task?.stat()?;
        match stat.comm.as_str() {
            "tokio-rt-worker" => serving.push(stat.policy),
            "triumvir-writer" => forcing.push(stat.policy),
            _ => (),
        }
    }
    let serve = !serving.is_empty() && serving.iter().all(|class| *class == Some(SCHED_BATCH));
    ensure!(
        serve && forcing == [Some(SCHED_NORMAL)],
        "{}: classes of the serving threads {serving:?}, of the fsync thread {forcing:?}",
        slot.name()
    );
    Ok(())
}

async fn buy(system: &System, mode: Mode, number: u32) -> anyhow::Result<()> {
    let [orders, stock] = PARTICIPANTS;
    let key = number.to_string();
    let transaction = system.client.transaction().mode(mode);
    let transaction = transaction.at(orders, put(key.clone(), "1"));
    transaction.at(stock, put(key, "1")).commit().await?;
    Ok(())
}

/// Proves: a step of a saga costs one Raft entry while the same worker has the next.
#[tokio::test(flavor = "multi_thread")]
async fn a_step_replicates_one_entry() -> anyhow::Result<()> {
    const STEPS: u32 = 30;
    let setup = Setup::clear_text().replicas_with(&["--retention", "100years"]);
    let mut system = System::start_with(setup).await?;
    let (leader, _) = system.roles().await?;
    let orders = Orders::at(&system, &leader)?;
    let steps: Vec<_> = (0..=STEPS)
        .map(|number| call(&format!("s{number}")))
        .collect();
    orders.start("1").await?;
    let mut attempt = orders.claim(&steps, "s0").await?;
    let before = system.wait_status(&leader).await?.applied;
    for number in 1..=STEPS {
        let next = json!({"kind": "order", "claim": number.to_string(), "steps": steps});
        let body = json!({"parts": [], "step": {"next": next}});
        attempt = orders.0.commit(id(&attempt)?, body).await?.1["next"].take();
        ensure!(attempt["step"] == format!("s{number}"), "{attempt}");
    }
    let entries = system.wait_status(&leader).await?.applied - before;
    ensure!(entries <= u64::from(STEPS + STEPS / 5), "{entries} entries");
    Ok(())
}
