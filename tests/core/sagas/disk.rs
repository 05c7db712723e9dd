//! Waiting sagas on disk.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::future::try_join_all;
use serde_json::json;
use triumvir_client::{Client, ListSagasRequest, SagaPlan, SagaState, SagaStep, put};
use triumvir_tests::{DEADLINE, Left, PARTICIPANTS, Setup, System, wait};

/// Their rows take several batches, and several pages of a list.
const COUNT: u64 = 300;

fn plan() -> SagaPlan {
    let (patient, day) = (Duration::from_secs(300), Duration::from_secs(86_400));
    let steps = [
        SagaStep::call("open").timeout(patient),
        SagaStep::wait("mail")
            .signals(["letter"])
            .within(day)
            .otherwise("null"),
        SagaStep::call("close").timeout(patient),
    ];
    SagaPlan::new("order", steps)
}

async fn start() -> anyhow::Result<System> {
    let flags = [
        "--raft-snapshot-every-entries",
        "10",
        "--raft-kept-entries",
        "5",
    ];
    System::start_with(Setup::clear_text().default_name().replicas_with(&flags)).await
}

/// Takes sagas to their wait. Each has its number as input and as first result.
async fn fill(
    client: &Client,
    keys: std::ops::Range<u64>,
    time: Option<Duration>,
) -> anyhow::Result<()> {
    let (sagas, plan) = (client.sagas(), &plan());
    let all = keys.map(|key| async move {
        sagas.start(&format!("order/{key}"), key).await?;
        let step = sagas.claim(plan, DEADLINE).await?.context("no attempt")?;
        time.into_iter().for_each(|time| step.wake_after(time));
        anyhow::Ok(step.commit(&step.input).await?)
    });
    try_join_all(all).await.map(drop)
}

/// Commits until the leader has `count` sagas only on disk.
async fn park(client: &Client, count: u64) -> anyhow::Result<()> {
    let probe = async || {
        let filler = client.transaction().at(PARTICIPANTS[0], put("filler", "x"));
        let _ = filler.commit().await;
        let kinds = client
            .sagas()
            .list(ListSagasRequest::default())
            .await?
            .kinds;
        Ok((kinds[0].on_disk >= count).then_some(()).ok_or(kinds))
    };
    wait("the sagas to be on disk", probe).await
}

/// Signals a saga, and ends it.
async fn close(client: &Client, key: u64) -> anyhow::Result<()> {
    let (sagas, name) = (client.sagas(), format!("order/{key}"));
    sagas.signal(&name, "letter", key).await?;
    let step = sagas
        .claim(&plan(), DEADLINE)
        .await?
        .context("no attempt")?;
    let wanted = json!({"open": key, "mail": {"signal": "letter", "value": key}});
    ensure!(
        step.input == key && json!(step.results) == wanted,
        "{step:?}"
    );
    step.commit(0).await?;
    ensure!(sagas.describe(&name).await?.state() == SagaState::Done);
    Ok(())
}

async fn open(client: &Client) -> anyhow::Result<usize> {
    let request = ListSagasRequest {
        step: "close".to_owned(),
        limit: 1000,
        ..ListSagasRequest::default()
    };
    Ok(client.sagas().list(request).await?.sagas.len())
}

/// Proves: waiting sagas leave the memory, and are still found, listed, signalled and woken. A replica that gets them in a
/// snapshot has the same ones, also after a crash, and an ended one does not come back.
#[tokio::test(flavor = "multi_thread")]
async fn waiting_sagas_are_on_disk() -> anyhow::Result<()> {
    let mut system = start().await?;
    let (client, (leader, followers)) = (system.client.clone(), system.roles().await?);
    fill(&client, 0..10, None).await?;
    park(&client, 10).await?;
    system.cluster.kill(&followers[0]).await?;
    fill(&client, 10..COUNT, None).await?;
    close(&client, 1).await?;
    park(&client, COUNT - 1).await?;
    ensure!(
        client.sagas().start("order/2", 3).await.is_err(),
        "it has another input"
    );
    fill(&client, COUNT..COUNT + 1, Some(Duration::from_secs(3))).await?;

    system.cluster.restart(&followers[0])?;
    system
        .wait_logged(&followers[0], "installed a snapshot")
        .await?;
    // Only the replica that has come back has the last entry, so it is the next leader.
    system.cluster.kill(&followers[1]).await?;
    client.sagas().start("other/1", 0).await?;
    system
        .cluster
        .kill_all(&[leader, followers[0].clone()])
        .await?;
    followers
        .iter()
        .try_for_each(|one| system.cluster.restart(one))?;
    ensure!(system.wait_leader_among(&followers).await? == followers[0]);

    let woken = client.sagas().claim(&plan(), DEADLINE).await?;
    ensure!(woken.context("no timer has fired")?.input == COUNT);
    close(&client, 2).await?;
    close(&client, COUNT - 1).await?;
    ensure!(client.sagas().describe("order/1").await?.state() == SagaState::Done);
    ensure!(open(&client).await? as u64 == COUNT - 2);
    Ok(())
}

/// Proves: a backup has the sagas that are on disk, and so has the directory of a replica. They go on after a restore.
#[tokio::test(flavor = "multi_thread")]
async fn waiting_sagas_are_restored() -> anyhow::Result<()> {
    for left in [Left::Backup, Left::Folder] {
        let mut system = start().await?;
        let (client, backup) = (
            system.client.clone(),
            system.cluster.folder().join("backup"),
        );
        fill(&client, 0..20, None).await?;
        park(&client, 20).await?;
        system
            .run_ok(&["backup", "save", &backup.to_string_lossy()])
            .await?;
        system.lose_all(left, &backup).await?;
        wait("the restore to be closed", async || {
            let command = ["backup", "close", "--because", "all are back"];
            let output = system.run(&command).await?;
            Ok((output.status == Some(0)).then_some(()).ok_or(output))
        })
        .await?;
        system.wait_new_ids().await?;
        let retried = system
            .run_ok(&["saga", "retry", "--restored", "--yes"])
            .await?;
        ensure!(retried.stdout.contains("20"), "{retried:?}");
        close(&client, 7).await?;
        ensure!(open(&client).await? == 19);
    }
    Ok(())
}
