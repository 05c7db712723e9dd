//! Data directories from feature level 9 on: a saga in a loop waits on disk, with a queued signal and a child that has finished.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::json;
use triumvir_client::{
    Client, ListSagasRequest, SagaPlan, SagaSignal, SagaState, SagaStep, StepAttempt, StepError,
    put,
};
use triumvir_tests::{DEADLINE, PARTICIPANTS, System, replicas, wait};

use super::recorded::{self, Network};
use super::{file, setup, to_record};

const RELEASES: [&str; 3] = ["level-9", "ebf3a2f2", "c0bf932b"];
/// The snapshots in this archive may still contain the sagas, so that a replica starts with them in memory.
const ALSO_IN_SNAPSHOT: &str = "level-9";

fn plan() -> SagaPlan {
    let call = |name| {
        SagaStep::call(name)
            .undo()
            .timeout(Duration::from_secs(300))
    };
    let steps = [
        call("take"),
        SagaStep::wait("go"),
        SagaStep::wait("mail").signals(["letter"]),
        SagaStep::join("join"),
        call("close"),
    ];
    SagaPlan::new("order", steps).worker("shop")
}

/// The next attempt, which must be this one.
async fn claim(client: &Client, saga: &str, step: &str, undo: bool) -> anyhow::Result<StepAttempt> {
    let attempt = client.sagas().claim(&plan(), DEADLINE).await?;
    let attempt = attempt.context("no attempt")?;
    ensure!(
        (&*attempt.saga, &*attempt.step, attempt.undo) == (saga, step, undo),
        "{attempt:?}"
    );
    Ok(attempt)
}

fn letter() -> SagaSignal {
    SagaSignal::new("order/1", "letter", 7).id("first")
}

/// Commits until each replica has a snapshot that it has begun after this call.
async fn take_snapshots(system: &System) -> anyhow::Result<()> {
    let mut applied = 0;
    for replica in replicas() {
        applied = applied.max(system.wait_status(&replica).await?.applied);
    }
    for replica in replicas() {
        wait("a new snapshot", async || {
            let filler = system.client.transaction();
            filler
                .at(PARTICIPANTS[0], put("filler", "x"))
                .commit()
                .await?;
            let snapshot = system.wait_status(&replica).await?.snapshot;
            Ok((snapshot > applied).then_some(()).ok_or(snapshot))
        })
        .await?;
    }
    Ok(())
}

/// Checks that the leader has neither the saga nor its child in memory.
async fn check_on_disk(client: &Client) -> anyhow::Result<()> {
    let kinds = client
        .sagas()
        .list(ListSagasRequest::default())
        .await?
        .kinds;
    let on_disk: u64 = kinds.iter().map(|kind| kind.on_disk).sum();
    ensure!(on_disk == 2, "{kinds:?}");
    Ok(())
}

async fn write(archive: &Path) -> anyhow::Result<()> {
    let setup = setup()
        .long_lock_wait()
        .replicas_with(&["--raft-snapshot-every-entries", "10"]);
    let cluster = recorded::cluster(setup, Network::Flows).await?;
    let mut system = recorded::begin(cluster).await?;
    let client = system.client.clone();
    let sagas = client.sagas();
    sagas
        .schedule("report/leap", "0 0 29 2 *", "Europe/Berlin", 1)
        .await?;
    sagas.send(letter().or_start(0)).await?;
    let first = claim(&client, "order/1", "take", false).await?;
    first.go_to("take");
    first.commit(1).await?;
    let second = claim(&client, "order/1", "take", false).await?;
    second.start_child("order/child", 0);
    second.commit(2).await?;
    let child = claim(&client, "order/child", "take", false).await?;
    child.end();
    child.commit(3).await?;
    // The first snapshot moves the sagas to the shelf, and only the second one lacks them.
    for _ in 0..2 {
        take_snapshots(&system).await?;
    }
    check_on_disk(&client).await?;
    system.wait_settled().await?;
    system.cluster.kill_all(&replicas()).await?;
    recorded::pack(&system.cluster, archive)
}

async fn open(archive: &Path, is_only_on_shelf: bool) -> anyhow::Result<()> {
    let mut cluster = recorded::cluster(setup(), Network::Flows).await?;
    recorded::unpack(archive, &cluster)?;
    recorded::start(&mut cluster, &[]).await?;
    let system = System::of(cluster)?;
    let (client, sagas) = (&system.client, system.client.sagas());
    if is_only_on_shelf {
        check_on_disk(client).await?;
    }
    ensure!(sagas.schedules("report").await?[0].zone == "Europe/Berlin");
    ensure!(sagas.send(letter()).await?.queued.len() == 1);
    sagas.signal("order/1", "go", true).await?;
    let close = claim(client, "order/1", "close", false).await?;
    let wanted =
        json!({"take": 2, "go": true, "mail": {"signal": "letter", "value": 7}, "join": [3]});
    ensure!(json!(close.results) == wanted, "{close:?}");
    close.abort(StepError::Refused("no".to_owned())).await?;
    for (saga, result) in [("order/child", 3), ("order/1", 2), ("order/1", 1)] {
        let undo = claim(client, saga, "take", true).await?;
        ensure!(undo.results["take"] == result, "{undo:?}");
        undo.commit("null").await?;
    }
    ensure!(sagas.describe("order/1").await?.state() == SagaState::Undone);
    Ok(())
}

/// Proves: this program goes on with the loops, children, signals and schedules that an earlier one has stored.
#[tokio::test(flavor = "multi_thread")]
async fn directories_with_flows_of_a_release_open() -> anyhow::Result<()> {
    if let Some(archive) = to_record("flows.tar.gz") {
        write(&archive).await?;
    }
    for release in RELEASES {
        open(&file(release, "flows.tar.gz"), release != ALSO_IN_SNAPSHOT)
            .await
            .context(release)?;
    }
    Ok(())
}
