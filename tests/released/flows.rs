//! Data directories of feature level 9: a saga in a loop waits on disk, with a queued signal and a child that has finished.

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

const RELEASES: [&str; 1] = ["level-9"];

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
    SagaPlan::new("order", steps)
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

async fn write(archive: &Path) -> anyhow::Result<()> {
    let setup = setup().replicas_with(&["--raft-snapshot-every-entries", "10"]);
    let mut cluster = recorded::cluster(setup, Network::Flows).await?;
    recorded::start(&mut cluster, &[]).await?;
    let mut system = System::of(cluster)?;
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
    wait("both sagas to be on disk", async || {
        client
            .transaction()
            .at(PARTICIPANTS[0], put("filler", "x"))
            .commit()
            .await?;
        let kinds = sagas.list(ListSagasRequest::default()).await?.kinds;
        Ok((kinds[0].on_disk == 2).then_some(()).ok_or(kinds))
    })
    .await?;
    system.wait_settled().await?;
    system.cluster.kill_all(&replicas()).await?;
    recorded::pack(&system.cluster, archive)
}

async fn open(archive: &Path) -> anyhow::Result<()> {
    let mut cluster = recorded::cluster(setup(), Network::Flows).await?;
    recorded::unpack(archive, &cluster)?;
    recorded::start(&mut cluster, &[]).await?;
    let system = System::of(cluster)?;
    let (client, sagas) = (&system.client, system.client.sagas());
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
        open(&file(release, "flows.tar.gz"))
            .await
            .context(release)?;
    }
    Ok(())
}
