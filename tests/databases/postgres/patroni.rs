//! A database that Patroni manages, set up with the commands in the manual.

mod nodes;

use anyhow::{Context as _, ensure};
use triumvir_client::{draw_txn, prepare_statement, prepared, put};
use triumvir_postgres::{Console, PostgresConfig, check};
use triumvir_tests::{DEADLINE, Setup, System, orders, path, wait};

use self::nodes::Patroni;

/// Runs statements on the primary, as soon as there is one.
async fn sql(url: &str, statements: &str) -> anyhow::Result<String> {
    let console = wait("a primary", async || {
        Ok(Console::connect(url, DEADLINE).await)
    })
    .await?;
    console.run(statements).await.map_err(anyhow::Error::msg)
}

async fn wait_sql(url: &str, query: &str, wanted: &str) -> anyhow::Result<()> {
    wait(query, async || {
        let found = sql(url, query).await;
        Ok(if found.as_ref().is_ok_and(|found| found == wanted) {
            Ok(())
        } else {
            Err(found)
        })
    })
    .await
}

/// Commits an order. `meanwhile` happens between the vote of the database and the decision.
async fn order(
    system: &mut System,
    url: &str,
    meanwhile: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    let txn = draw_txn();
    let prepare = prepare_statement("stock", txn, "");
    sql(
        url,
        &format!("begin; insert into taken values ('{txn}'); {prepare}"),
    )
    .await?;
    system.freeze(&orders()).await?;
    let order = system.client.transaction().id(txn).at("stock", prepared());
    let asked = tokio::spawn(
        order
            .at("orders", put(txn.to_string(), "one book"))
            .commit(),
    );
    system.wait_branch(txn, "stock", "yes").await?;
    meanwhile.await?;
    system.cluster.resume(&orders())?;
    wait_sql(
        url,
        &format!("select count(*) from taken where txn = '{txn}'"),
        "1",
    )
    .await?;
    // The answer depends on how long all this has taken.
    asked.abort();
    system.wait_settled().await
}

/// Proves: `ALTER SYSTEM` is not enough, and the commands in the manual are. Transactions that the database has voted on
/// commit across a switchover and across a crash of the primary, without an alarm.
#[tokio::test(flavor = "multi_thread")]
async fn soak_votes_outlive_a_switchover_and_a_failover() -> anyhow::Result<()> {
    let mut patroni = Patroni::start().await?;
    let admin = patroni.url("postgres", "postgres");
    sql(&admin, "create role app login password 'secret'").await?;
    sql(&admin, "create database stock owner app").await?;
    let url = patroni.url("app", "stock");
    sql(&url, "create table taken (txn uuid)").await?;

    sql(&admin, "alter system set max_prepared_transactions = 100").await?;
    patroni.control("restart CLUSTER db0").await?;
    patroni.wait_role(0, "/primary").await?;
    let config = PostgresConfig {
        url: url.clone(),
        ..PostgresConfig::default()
    };
    let advice = check("stock", &config)
        .await
        .err()
        .context("ALTER SYSTEM has had an effect")?;
    ensure!(advice.contains("patronictl edit-config"), "{advice}");
    sql(&admin, "alter system reset max_prepared_transactions").await?;

    let manual = std::fs::read_to_string(path("docs/run/postgres.md"))?;
    let commands = manual
        .lines()
        .filter_map(|line| line.strip_prefix("    patronictl "));
    for command in commands {
        patroni.control(command).await?;
        if command.starts_with("edit-config") {
            patroni.wait_pending_restart().await?;
        }
    }
    patroni.wait_role(1, "/synchronous").await?;

    let replication = patroni.url("replicator", "postgres");
    let setup = Setup::new().either_form().database("stock", url.clone());
    let mut system =
        System::start_with(setup.environment("TRIUMVIR_REPLICATION_URL", &replication)).await?;
    system
        .wait_adapter_logged("stock", "checked the prepared transactions")
        .await?;
    let switchover = async {
        patroni
            .control("switchover CLUSTER --candidate db1")
            .await?;
        patroni.wait_role(1, "/primary").await?;
        patroni.wait_role(0, "/synchronous").await
    };
    order(&mut system, &url, switchover).await?;
    let failover = async {
        patroni.nodes[1].crash();
        patroni.wait_role(0, "/primary").await
    };
    order(&mut system, &url, failover).await?;
    order(&mut system, &url, async { Ok(()) }).await?;

    wait_sql(&url, "select count(*) from taken", "3").await?;
    wait_sql(&url, "select count(*) from pg_prepared_xacts", "0").await?;
    let log = system.adapter_log("stock");
    ensure!(
        !log.contains("ALARM") && !log.contains("--replication-url"),
        "{log}"
    );
    Ok(())
}
