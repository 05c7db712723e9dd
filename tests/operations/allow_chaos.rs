//! `--allow-chaos`: each fault really happens in the process that was asked for it, and ends by itself.

use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, ensure};
use tokio::time::sleep;
use triumvir_client::{Code, put};
use triumvir_testkit::{Cluster, ProcessName};
use triumvir_tests::{Setup, System, run_for, stock};
use triumvir_wire::v1::{Fault, InjectRequest};

/// How long most faults last.
const LASTS: Duration = Duration::from_secs(3);
/// How long a fault lasts that must be noticed before it ends, also on a slow machine.
const LONG: Duration = Duration::from_secs(15);
/// After this time, a fault has begun.
const BEGUN: Duration = Duration::from_millis(100);

fn setup() -> Setup {
    let flag = ["--allow-chaos"];
    Setup::new().replicas_with(&flag).participants_with(&flag)
}

async fn start() -> anyhow::Result<System> {
    System::start_with(setup()).await
}

fn request(fault: Fault) -> InjectRequest {
    let lasts = match fault {
        Fault::Pause | Fault::FullDisk => LONG,
        _ => LASTS,
    };
    InjectRequest {
        fault: fault.into(),
        lasts_millis: lasts.as_millis() as u64,
        ..InjectRequest::default()
    }
}

fn address(system: &System, process: &ProcessName) -> anyhow::Result<String> {
    Ok(system.cluster.slot(process)?.address().to_string())
}

async fn inject(
    system: &System,
    process: &ProcessName,
    request: InjectRequest,
) -> anyhow::Result<()> {
    let address = address(system, process)?;
    Ok(system.client.inject(&address, request).await?)
}

/// The id of the child process that does the work.
async fn child(system: &System, process: &ProcessName) -> anyhow::Result<u32> {
    let address = address(system, process)?;
    Ok(system.client.check_chaos(&address).await?)
}

/// Makes a fault that ends the process, and waits until another child works in its place. The parent process must
/// be the same.
async fn is_started_again(
    system: &mut System,
    process: &ProcessName,
    fault: Fault,
    log: &str,
) -> anyhow::Result<()> {
    let (parent, before) = (
        system.cluster.slot(process)?.pid(),
        child(system, process).await?,
    );
    inject(system, process, request(fault)).await?;
    let (client, address) = (system.client.clone(), address(system, process)?);
    let other = async |_: &mut Cluster| match client.check_chaos(&address).await {
        Ok(now) if now != before => Ok(()),
        other => Err(format!("{other:?}")),
    };
    // Only a write notices that the disk is full.
    let load = async {
        loop {
            let transaction = client.transaction().at("stock", put("a", "b"));
            let _ = transaction.commit().await;
        }
    };
    tokio::select! {
        again = system.cluster.wait_until("another child", other) => again?,
        () = load => {}
    }
    ensure!(system.cluster.slot(process)?.pid() == parent);
    let written = std::fs::read_to_string(system.cluster.slot(process)?.log())?;
    ensure!(
        written.contains(log),
        "{process} does not log {log:?}:\n{written}"
    );
    system.cluster.wait_ready().await?;
    system.wait_settled().await
}

/// Proves: SIGKILL, SIGTERM and a full disk end the process, and its parent starts it again. SIGSTOP stops it, and
/// its parent continues it. If the parent is killed, nothing is left running.
#[tokio::test(flavor = "multi_thread")]
async fn processes_that_a_fault_ends_are_started_again() -> anyhow::Result<()> {
    let mut system = start().await?;
    let (leader, followers) = system.roles().await?;
    is_started_again(&mut system, &leader, Fault::Kill, "FAULT_KILL").await?;
    is_started_again(&mut system, &followers[0], Fault::Terminate, "stopping").await?;
    is_started_again(&mut system, &stock(), Fault::FullDisk, "TV0035").await?;

    let paused = child(&system, &stock()).await?;
    inject(&system, &stock(), request(Fault::Pause)).await?;
    let is_stopped = async |_: &mut Cluster| match state(paused) {
        Some('T') => Ok(()),
        other => Err(format!("its state is {other:?}")),
    };
    let what = "the child to be stopped";
    system.cluster.wait_until(what, is_stopped).await?;
    let (client, address) = (system.client.clone(), address(&system, &stock())?);
    let continues = async |_: &mut Cluster| match client.check_chaos(&address).await {
        Ok(now) if now == paused => Ok(()),
        other => Err(format!("{other:?}")),
    };
    let what = "the stopped child to answer again";
    system.cluster.wait_until(what, continues).await?;

    let orphan = child(&system, &followers[1]).await?;
    system.cluster.kill(&followers[1]).await?;
    let is_gone = async |_: &mut Cluster| match state(orphan) {
        None | Some('Z') => Ok(()),
        other => Err(format!("its state is {other:?}")),
    };
    let what = "the child to die with its parent";
    Ok(system.cluster.wait_until(what, is_gone).await?)
}

/// The state of a process, as in /proc: `T` if it is stopped. `None` if there is no such process.
fn state(pid: u32) -> Option<char> {
    let process = procfs::process::Process::new(pid as i32).ok()?;
    Some(process.stat().ok()?.state)
}

/// Cuts the leader off from the other replicas, for data in the direction of `fault`, which `other_side` names at
/// the others. The others must elect a new leader, and all must work together again afterwards.
async fn leader_is_replaced(
    system: &mut System,
    fault: Fault,
    other_side: Fault,
) -> anyhow::Result<()> {
    let (leader, others) = system.roles().await?;
    let before = child(system, &leader).await?;
    let peers = others.iter().map(|other| address(system, other));
    let peers = peers.collect::<anyhow::Result<_>>()?;
    inject(
        system,
        &leader,
        InjectRequest {
            peers,
            ..cut(fault)
        },
    )
    .await?;
    for other in &others {
        let peers = vec![address(system, &leader)?];
        inject(
            system,
            other,
            InjectRequest {
                peers,
                ..cut(other_side)
            },
        )
        .await?;
    }
    system.wait_leader_among(&others).await?;
    system.cluster.wait_ready().await?;
    ensure!(
        child(system, &leader).await? == before,
        "no process was restarted"
    );
    system.wait_settled().await
}

/// A partition that is long enough for an election on a slow machine.
fn cut(fault: Fault) -> InjectRequest {
    let lasts_millis = 8_000;
    InjectRequest {
        lasts_millis,
        ..request(fault)
    }
}

/// Proves: a partition, in one or both directions, cuts open connections and new ones, and heals.
#[tokio::test(flavor = "multi_thread")]
async fn partitions_cut_connections_and_heal() -> anyhow::Result<()> {
    let mut system = System::start_with(setup().election_timeout("600ms", "900ms")).await?;
    leader_is_replaced(&mut system, Fault::Partition, Fault::Partition).await?;
    leader_is_replaced(&mut system, Fault::OutgoingLost, Fault::IncomingLost).await?;
    leader_is_replaced(&mut system, Fault::IncomingLost, Fault::OutgoingLost).await?;
    system.check_commit().await
}

/// How far the clock of a replica is behind, in milliseconds.
async fn behind(cluster: &Cluster, process: &ProcessName) -> anyhow::Result<u64> {
    let status = cluster.status(process).await?;
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
    Ok((now.as_millis() as u64).saturating_sub(status.clock_millis))
}

/// Proves: a slow disk delays commits, and a wrong clock is seen by operators. Both end by themselves. On a slow
/// machine, a fault can end before anything notices it. So the test makes it again.
#[tokio::test(flavor = "multi_thread")]
async fn slow_disks_and_wrong_clocks_end() -> anyhow::Result<()> {
    let mut system = start().await?;
    let (client, disk) = (system.client.clone(), address(&system, &stock())?);
    // Longer than the test: if the fault did not end, nothing would be committed.
    let slow = InjectRequest {
        delay_millis: 3_600_000,
        ..request(Fault::SlowDisk)
    };
    let delayed = async |_: &mut Cluster| {
        let injected = client.inject(&disk, slow.clone()).await;
        injected.map_err(|error| error.to_string())?;
        sleep(BEGUN).await;
        let began = Instant::now();
        let commit = client.transaction().at("stock", put("a", "b")).commit();
        commit.await.map_err(|error| error.to_string())?;
        match began.elapsed() {
            took if took > LASTS / 2 => Ok(()),
            took => Err(format!("a commit took {took:?}")),
        }
    };
    let what = "a delayed commit";
    system.cluster.wait_until(what, delayed).await?;

    let follower = system.roles().await?.1.swap_remove(0);
    let clock = address(&system, &follower)?;
    let wrong = InjectRequest {
        step_millis: -100_000,
        ..request(Fault::ClockStep)
    };
    let is_wrong = async |cluster: &mut Cluster| {
        let injected = client.inject(&clock, wrong.clone()).await;
        injected.map_err(|error| error.to_string())?;
        sleep(BEGUN).await;
        match behind(cluster, &follower).await {
            Ok(90_000..) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    };
    let what = "the clock to be wrong";
    system.cluster.wait_until(what, is_wrong).await?;
    let is_right = async |cluster: &mut Cluster| match behind(cluster, &follower).await {
        Ok(..90_000) => Ok(()),
        other => Err(format!("{other:?}")),
    };
    let what = "the clock to be right again";
    system.cluster.wait_until(what, is_right).await?;
    system.check_commit().await
}

/// Proves: a process without the flag refuses, and says what to do.
#[tokio::test(flavor = "multi_thread")]
async fn without_the_flag_no_fault_is_made() -> anyhow::Result<()> {
    let system = System::start().await?;
    let refused = inject(&system, &stock(), request(Fault::Kill)).await;
    let refused = refused.err().context("it was not refused")?;
    let failure = refused.downcast::<triumvir_client::Failure>()?;
    ensure!(failure.code == Code::ChaosNotAllowed, "{failure}");
    Ok(())
}

/// Proves: `triumvir chaos --local` starts a cluster, breaks it, and finds that every transaction of all workloads is
/// at all of its participants or at none.
#[tokio::test(flavor = "multi_thread")]
async fn a_short_run_has_a_good_verdict() -> anyhow::Result<()> {
    has_a_good_verdict(20, &["--seed", "1"]).await
}

/// Proves the same for many more faults.
#[tokio::test(flavor = "multi_thread")]
async fn soak_a_long_run_has_a_good_verdict() -> anyhow::Result<()> {
    has_a_good_verdict(300, &[]).await
}

async fn has_a_good_verdict(seconds: u64, settings: &[&str]) -> anyhow::Result<()> {
    let parent = tempfile::tempdir()?;
    let folder = parent.path().join("run").display().to_string();
    let time = format!("{seconds}s");
    let line = ["chaos", "--local", "--for", &time, "--folder", &folder];
    let line = [&line[..], settings].concat();
    let ended = run_for(Duration::from_secs(seconds), &line).await?;
    ensure!(ended.status == Some(0), "{ended:?}");
    let verdict: serde_json::Value = serde_json::from_str(&ended.stdout)?;
    let faults = verdict["faults"].as_array().context("no faults")?;
    let committed = verdict["counts"]["committed"].as_u64();
    ensure!(!faults.is_empty() && committed > Some(0), "{verdict}");
    Ok(())
}
