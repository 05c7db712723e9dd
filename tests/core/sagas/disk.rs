//! Waiting sagas on disk.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::future::try_join_all;
use serde_json::json;
use tokio::process::Command;
use triumvir_client::{Client, ListSagasRequest, SagaPlan, SagaState, SagaStep, put};
use triumvir_tests::{DEADLINE, FIRST, Left, PARTICIPANTS, Setup, System, wait};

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

/// Proves: a search pages through sagas on disk, in memory and ended, in the order of their starts.
#[tokio::test(flavor = "multi_thread")]
async fn sagas_are_found_by_the_beginning_of_their_keys() -> anyhow::Result<()> {
    let system = start().await?;
    let client = &system.client;
    for key in [17, 2, 1, 100, 0, 12] {
        fill(client, key..key + 1, None).await?;
    }
    park(client, 6).await?;
    close(client, 100).await?;
    fill(client, 11..12, None).await?;
    let mut found = Vec::new();
    for _ in 0..3 {
        found.extend(client.sagas().find("order", "1", 2, found.last()).await?);
    }
    let keys: Vec<_> = found
        .iter()
        .map(|saga| &saga.name["order/".len()..])
        .collect();
    ensure!(keys == ["11", "12", "100", "1", "17"], "{keys:?}");
    Ok(())
}

/// Proves: a replica that joins after an erasure has nothing of that saga in its files, and a start still finds it ended.
#[tokio::test(flavor = "multi_thread")]
async fn an_erased_saga_does_not_reach_a_new_replica() -> anyhow::Result<()> {
    let (mut system, _) = super::deploys::start(Setup::clear_text().one_replica()).await?;
    let client = system.client.clone();
    let (sagas, name) = (client.sagas(), "order/lovelace");
    sagas.start("order/kept", json!("Baker Street")).await?;
    sagas.start(name, json!("Lombard Street")).await?;
    ensure!(sagas.erase(name, "on request").await.is_err(), "it is open");
    sagas.cancel(name).await?;
    let before = system.wait_status(&FIRST).await?.snapshot;
    ensure!(sagas.erase(name, "on request").await?.input.is_empty());
    wait("a snapshot", async || {
        let now = system.cluster.status(&FIRST).await?.snapshot;
        Ok((now > before).then_some(()).ok_or(now))
    })
    .await?;
    let new = system.add_voter(2).await?;
    system.wait_caught_up(2).await?;
    let folder = system.cluster.slot(&new)?.folder();
    for (text, status) in [("Baker Street", 0), ("Lombard Street", 1), ("lovelace", 1)] {
        let found = Command::new("grep")
            .args(["-rqF", text])
            .arg(folder)
            .status()
            .await?;
        ensure!(found.code() == Some(status), "{text}");
    }
    ensure!(sagas.start(name, json!("Lombard Street")).await?.state() == SagaState::Undone);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erasure_reaches_the_history_of_a_predecessor() -> anyhow::Result<()> {
    let (system, orders) = super::deploys::start(Setup::clear_text().one_replica()).await?;
    let wait = json!({"name": "mail", "kind": "wait", "signals": ["letter"]});
    let plan = json!({"history": "archive", "steps": [wait, super::api::call("close")]});
    for _ in 0..2 {
        orders
            .post("1/signals", json!({"name": "letter", "start": {}}))
            .await?;
        orders.run_as(&plan, "close", json!([])).await?;
    }
    let sagas = system.client.sagas();
    let histories = sagas.find("archive", "", 10, None).await?;
    ensure!(histories.len() == 2 && sagas.erase("order/1", "asked").await.is_err());
    try_join_all(histories.iter().map(|one| sagas.cancel(&one.name))).await?;
    sagas.erase("order/1", "asked").await?;
    ensure!(sagas.find("archive", "", 10, None).await?.is_empty());
    Ok(())
}
