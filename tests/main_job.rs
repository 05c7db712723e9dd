//! The product's main job, deployed as the README teaches: three replicas that host the adapters of two PostgreSQL
//! databases. `cargo xtask test` runs these tests with a program that has no optional adapter.

#[path = "main_job/readme.rs"]
mod readme;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use triumvir_client::{
    CommitError, SagaPlan, SagaState, SagaStep, StepAttempt, StepError, draw_txn, prepared,
};
use triumvir_testkit::{Postgres, Psql};
use triumvir_tests::{DEADLINE, PARTICIPANTS, Setup, Shop, gid, replicas};

async fn open_shop() -> anyhow::Result<Shop> {
    Shop::open_with(Setup::new().hosted(&PARTICIPANTS)).await
}

/// Proves: an order commits in both databases. If the application has prepared only one, that one is rolled back.
#[tokio::test(flavor = "multi_thread")]
async fn an_order_is_in_both_databases_or_in_neither() -> anyhow::Result<()> {
    let mut shop = open_shop().await?;
    let (whole, half) = (draw_txn(), draw_txn());
    shop.prepare_both(whole).await?;
    shop.commit(whole).await?;

    shop.prepare("stock", half, 1).await?;
    let answer = shop.commit(half).await;
    ensure!(
        matches!(answer, Err(CommitError::Aborted { .. })),
        "{answer:?}"
    );

    shop.wait_nothing_prepared().await?;
    shop.check(whole, true).await?;
    shop.check(half, false).await
}

/// Proves: whichever replica is killed during a commit, both databases agree with the answer. The next order commits
/// while that replica is down, so no row has stayed locked.
#[tokio::test(flavor = "multi_thread")]
async fn orders_go_on_while_each_replica_is_killed() -> anyhow::Result<()> {
    let mut shop = open_shop().await?;
    // The leader and each holder change only when they are killed, so each of them gets its turn.
    for replica in replicas() {
        let (interrupted, next) = (draw_txn(), draw_txn());
        shop.prepare_both(interrupted).await?;
        let asked = shop.begin_commit(interrupted);
        shop.system.cluster.kill(&replica).await?;
        let is_committed = match asked.await? {
            Ok(_) => true,
            Err(CommitError::Aborted { .. }) => false,
            Err(error) => return Err(error).context(format!("{replica} was killed")),
        };
        shop.prepare_both(next).await?;
        shop.commit(next).await?;

        shop.wait_nothing_prepared().await?;
        shop.check(interrupted, is_committed).await?;
        shop.check(next, true).await?;
        shop.system.restart_missing().await?;
    }
    Ok(())
}

/// Proves: a saga outlives the leader. Each step commits once, and a refusal compensates the steps before it.
#[tokio::test(flavor = "multi_thread")]
async fn a_saga_ends_or_is_compensated_after_a_kill() -> anyhow::Result<()> {
    let mut shop = open_shop().await?;
    let (client, psql) = (shop.client().clone(), shop.server.psql_runner());
    let steps = [
        SagaStep::step("take").undo().timeout(DEADLINE),
        SagaStep::wait("card"),
        SagaStep::step("order").timeout(DEADLINE),
    ];
    let (sagas, plan) = (client.sagas(), SagaPlan::new("purchase", steps));
    let worker = sagas.work(&plan, |step| purchase(step, &psql));
    let purchases = [("good", SagaState::Done), ("bad", SagaState::Undone)];
    let application = async {
        for (card, _) in purchases {
            sagas.start(&format!("purchase/{card}"), 1).await?;
        }
        wait_for(&shop.server, "stock", "select n from stock", "998").await?;
        let (leader, _) = shop.system.roles().await?;
        shop.system.cluster.kill(&leader).await?;
        for (card, state) in purchases {
            let name = format!("purchase/{card}");
            sagas.signal(&name, "card", json!(card)).await?;
            let saga = sagas.wait(&name, DEADLINE).await?;
            ensure!(saga.state() == state, "{saga:?}");
        }
        shop.wait_nothing_prepared().await
    };
    tokio::select! {
        failure = worker => return Err(failure.into()),
        ended = application => ended?,
    }
    let books = shop.server.psql("stock", &["select n from stock"]).await?;
    let orders = shop
        .server
        .psql("orders", &["select count(*) from orders"])
        .await?;
    ensure!(
        [&books, &orders] == ["999", "1"],
        "{books} books, {orders} orders"
    );
    Ok(())
}

/// Does and prepares the work of one step.
async fn purchase(step: StepAttempt, psql: &Psql) -> Result<Value, StepError> {
    let (database, work) = match (&*step.step, step.undo) {
        ("take", false) => ("stock", "update stock set n = n - 1"),
        ("take", true) => ("stock", "update stock set n = n + 1"),
        _ if step.results["card"] == "bad" => return Err(StepError::Refused("declined".into())),
        _ => ("orders", "insert into orders default values"),
    };
    step.at(database, prepared());
    let prepare = format!("prepare transaction '{}'", gid(database, step.txn()));
    let statements = ["set role app", "begin", work, &prepare];
    psql.run(database, &statements).await?;
    Ok(Value::Null)
}

async fn wait_for(
    server: &Postgres,
    database: &str,
    query: &str,
    answer: &str,
) -> anyhow::Result<()> {
    let probe = async || {
        let found = server.psql(database, &[query]).await?;
        Ok((found == answer).then_some(()).ok_or(found))
    };
    triumvir_tests::wait(&format!("{query} to give {answer}"), probe).await
}
