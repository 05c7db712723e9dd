//! Databases that hang, are full, are down, or have two adapters.

use anyhow::ensure;
use triumvir_client::{CommitError, draw_txn, prepared};
use triumvir_postgres::{Console, PostgresConfig, check};
use triumvir_testkit::{Cluster, Postgres};
use triumvir_tests::{
    DEADLINE, PARTICIPANTS, Setup, Shop, System, before_commit, is_hosted, orders,
    refused_database, refused_start, stock, vote_no,
};
use triumvir_wire::document::branch::Branch;

/// Proves: a hanging database does not block its adapter. New work is refused with the reason, and
/// is accepted again when the database answers.
#[tokio::test(flavor = "multi_thread")]
async fn a_hanging_database_refuses_work_and_comes_back() -> anyhow::Result<()> {
    let setup = Setup::new()
        .either_form()
        .database_goes_down()
        .participants_with(&["--call-timeout", "4s"]);
    let mut shop = Shop::open_with(setup).await?;
    let before = draw_txn();
    shop.prepare_both(before).await?;
    shop.server.pause()?;
    let refused = shop.commit(before).await;
    if is_hosted() {
        // The adapter stops answering when its journal hangs, and the cluster gives the vote up.
        let is_aborted =
            matches!(&refused, Err(CommitError::Aborted { cause, .. }) if cause.is_retryable());
        ensure!(is_aborted, "{refused:?}");
        shop.system
            .wait_trouble("stock", "the database cannot be used")
            .await?;
    } else {
        let refused = vote_no(refused)?;
        ensure!(refused.word() == "unavailable", "{refused:?}");
    }
    shop.server.resume()?;
    shop.wait_nothing_prepared().await?;
    shop.check(before, false).await?;
    commit_soon(&mut shop).await
}

/// Proves: somebody who may read everything can dump the database, and so can its owner.
#[tokio::test(flavor = "multi_thread")]
async fn a_database_with_an_adapter_can_be_dumped() -> anyhow::Result<()> {
    let mut shop = Shop::open_with(Setup::new().either_form()).await?;
    let reader = "create role reader login; grant select on all tables in schema public to reader";
    let owner = "create role owner login; alter database orders owner to owner; grant app to owner";
    shop.server.psql("orders", &[reader, owner]).await?;
    commit_soon(&mut shop).await?;
    for role in ["reader", "owner"] {
        let dump = shop.server.dump(role, "orders").await?;
        ensure!(dump.contains("COPY public.orders"), "{dump}");
    }
    Ok(())
}

/// Proves: a role that is a member of the application's role, but may not act as it, cannot vote YES.
#[tokio::test(flavor = "multi_thread")]
async fn a_role_that_may_not_finish_the_work_refuses_it() -> anyhow::Result<()> {
    let server = Shop::server(&[]).await?;
    let version = server
        .psql("postgres", &["show server_version_num"])
        .await?;
    // Before version 16, every member of a role may act as it.
    let (grant, may) = match version.parse::<u32>()? < 160_000 {
        true => ("grant app to adapter", true),
        false => ("grant app to adapter with set false, inherit true", false),
    };
    let roles = ["create role adapter login", grant];
    server.psql("postgres", &roles).await?;
    let urls = PARTICIPANTS.map(|name| (name.to_owned(), server.url_as("adapter", name)));
    let system = System::start_with(Setup::new().either_form().databases(urls)).await?;
    let mut shop = Shop { system, server };
    // What is prepared before this check may be left to an operator.
    for participant in PARTICIPANTS {
        shop.wait_logged(participant, "checked the prepared transactions")
            .await?;
    }
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    let ended = shop.commit(txn).await;
    ensure!(ended.is_ok() == may, "{ended:?}");
    if !may {
        let owned = "grant app to adapter with set true";
        shop.server.psql("postgres", &[owned]).await?;
    }
    shop.wait_nothing_prepared().await
}

/// Repeats an order until it is committed, since the adapters may still be connecting.
async fn commit_soon(shop: &mut Shop) -> anyhow::Result<()> {
    let Shop { system, server } = shop;
    let (client, server) = (system.client.clone(), &*server);
    let probe = async |_: &mut Cluster| {
        let insert = "insert into orders (attempt) values (1)";
        let txn = draw_txn();
        let branch = Branch::postgres("orders", txn, "");
        let (first, last) = (branch.first.join("; "), branch.last.join("; "));
        let work = ["set role app", "begin", &first, insert, &last];
        server
            .psql("orders", &work)
            .await
            .map_err(|error| error.to_string())?;
        let committed = client
            .transaction()
            .id(txn)
            .at("orders", prepared())
            .commit()
            .await;
        if committed.is_err() {
            let _ = client.abort_at(txn, ["orders".to_owned()]).await;
        }
        committed.map(drop).map_err(|error| error.to_string())
    };
    Ok(system
        .cluster
        .wait_until("an order to be committed", probe)
        .await?)
}

/// Proves: an adapter that starts while its database is down answers the cluster and refuses new
/// work. When the database is back, it finishes the work that it has voted on.
#[tokio::test(flavor = "multi_thread")]
async fn an_adapter_starts_without_its_database() -> anyhow::Result<()> {
    let point = &before_commit("return(kill)");
    let setup = Setup::no_timeouts()
        .either_form()
        .database_goes_down()
        .replicas_with(&["--applied-wait", "1s"]);
    let mut shop = Shop::open_with(setup.failpoints(stock(), point)).await?;
    let adapter = shop.system.adapter("stock").await?;
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    let asked = shop.begin_commit(txn);
    shop.system.wait_killed(&adapter).await?;
    asked.await??;
    shop.server.stop().await?;
    shop.system.start_missing()?;
    let reason = match is_hosted() {
        true => {
            for participant in PARTICIPANTS {
                shop.system.wait_away(participant).await?;
            }
            "the database cannot be used"
        }
        false => {
            shop.system.cluster.wait_ready().await?;
            "the database cannot be reached"
        }
    };
    let refused = shop.commit(draw_txn()).await;
    // The adapter refuses, or the cluster does it for the adapter.
    let named = format!("{refused:?}").contains(reason);
    ensure!(refused.is_err() && named, "{refused:?}");
    shop.server.restart().await?;
    shop.wait_nothing_prepared().await?;
    shop.check(txn, true).await
}

/// Proves: every order is applied once, whatever the adapters do when their connections are closed.
#[tokio::test(flavor = "multi_thread")]
async fn lost_connections_lose_and_repeat_nothing() -> anyhow::Result<()> {
    const ORDERS: usize = 20;
    const CONNECTIONS: usize = 100;
    let mut shop = Shop::open_with(Setup::new().either_form()).await?;
    let operator = shop.server.psql_runner();
    let end = [
        "select count(pg_terminate_backend(pid)) from pg_stat_activity \
                where application_name like 'triumvir%'",
    ];
    let (mut orders, mut ended) = (0, 0);
    while orders < ORDERS || ended <= CONNECTIONS {
        // The connections are closed while an order is placed.
        let closing = operator.run("postgres", &end);
        let (closed, placed) = tokio::join!(closing, commit_soon(&mut shop));
        placed?;
        orders += 1;
        ended += closed?.parse::<usize>()?;
    }
    shop.wait_nothing_prepared().await?;
    let found = shop
        .server
        .psql("orders", &["select count(*) from orders"])
        .await?;
    ensure!(found == orders.to_string(), "{found} of {orders} orders");
    Ok(())
}

/// Proves: the adapters work with fewer connections than they try to open.
#[tokio::test(flavor = "multi_thread")]
async fn a_server_with_few_connections_is_enough() -> anyhow::Result<()> {
    // Each of the four standbys needs one more.
    let settings = [
        ("max_connections", if is_hosted() { "17" } else { "13" }),
        ("superuser_reserved_connections", "3"),
    ];
    let server = Shop::server(&settings).await?;
    let mut shop = Shop::open_at(Setup::new().either_form(), server).await?;
    // The superuser has reserved connections, so the adapters can use all others.
    for _ in 0..3 {
        commit_soon(&mut shop).await?;
    }
    Ok(())
}

/// Proves: a version that lacks what the adapter needs is refused by name, and no other one. `cargo xtask test --servers
/// oldest` runs this with PostgreSQL 12, too.
#[tokio::test(flavor = "multi_thread")]
async fn only_old_versions_are_refused() -> anyhow::Result<()> {
    let server = Postgres::start(&[]).await?;
    let version = "show server_version_num";
    let version: u32 = server.psql("postgres", &[version]).await?.parse()?;
    let config = PostgresConfig {
        url: server.url("postgres"),
        ..PostgresConfig::default()
    };
    let checked = check("orders", &config).await;
    let wanted = match version < 130_000 {
        true => {
            matches!(&checked, Err(why) if why.contains("the adapter needs PostgreSQL 13 or later"))
        }
        false => checked.is_ok(),
    };
    ensure!(wanted, "{version}: {checked:?}");
    Ok(())
}

/// Proves: if the server lacks a setting, the adapter does not work, and its error contains the
/// command that changes the setting.
#[tokio::test(flavor = "multi_thread")]
async fn a_server_without_prepared_transactions_is_refused_with_the_remedy() -> anyhow::Result<()> {
    let server = Shop::server(&[("max_prepared_transactions", "0")]).await?;
    let remedy = "ALTER SYSTEM SET max_prepared_transactions";
    let reason = refused_database("orders", &server.url("orders"), remedy).await?;
    ensure!(
        reason.contains("If it has standbys, do this on them first"),
        "{reason}"
    );
    Ok(())
}

/// Proves: a second adapter for the same name and database does not start, and its error says where
/// the first one runs.
#[tokio::test(flavor = "multi_thread")]
async fn a_second_adapter_for_one_database_is_refused() -> anyhow::Result<()> {
    let shop = Shop::open_with(Setup::new().either_form()).await?;
    let (url, words) = (
        shop.server.url_as("app", "orders"),
        "another adapter works for the participant orders",
    );
    refused_start("orders", &url, &[], words).await?;
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    shop.commit(txn).await?;
    shop.check(txn, true).await
}

/// Proves: if another cluster has a participant of the same name for the same database, its adapter does not undo what
/// the first cluster has committed.
#[tokio::test(flavor = "multi_thread")]
async fn another_cluster_with_the_same_name_undoes_nothing() -> anyhow::Result<()> {
    let server = Shop::server(&[]).await?;
    // With a journal in the database, only one of the two clusters could use it at all.
    let setup = Setup::new()
        .directory_form()
        .participants_with(&["--orphan-after", "1s"]);
    let mut other = System::start_with(setup.databases(Shop::urls(&server))).await?;
    other.cluster.kill_all(&[orders(), stock()]).await?;

    let point = &before_commit("return(kill)");
    let setup = Setup::no_timeouts()
        .either_form()
        .replicas_with(&["--applied-wait", "1s"]);
    let mut shop = Shop::open_at(setup.failpoints(stock(), point), server).await?;
    let adapter = shop.system.adapter("stock").await?;
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    let asked = shop.begin_commit(txn);
    shop.system.wait_killed(&adapter).await?;
    asked.await??;

    other.cluster.restart(&stock())?;
    let log = other.cluster.slot(&stock())?.log().to_owned();
    let probe = async |_: &mut Cluster| match std::fs::read_to_string(&log) {
        Ok(text) if text.contains("an operator must decide") => Ok(()),
        other => Err(format!("{} bytes", other.unwrap_or_default().len())),
    };
    let waited_for = "the other cluster to find the prepared transaction";
    other.cluster.wait_until(waited_for, probe).await?;
    other.cluster.kill(&stock()).await?;
    shop.system.restart_missing().await?;
    shop.wait_nothing_prepared().await?;
    shop.check(txn, true).await
}

/// Proves: if the server has no free slot for prepared transactions, statements are refused with an
/// error that says that a retry can help.
#[tokio::test(flavor = "multi_thread")]
async fn a_server_full_of_prepared_transactions_is_a_retryable_cause() -> anyhow::Result<()> {
    let server = Shop::server(&[("max_prepared_transactions", "1")]).await?;
    let setup =
        Setup::new()
            .either_form()
            .participants_with(&["--allow-sql", "--orphan-after", "1h"]);
    let shop = Shop::open_at(setup, server).await?;
    let first = draw_txn();
    shop.prepare("stock", first, 1).await?;
    let insert = triumvir_client::sql("insert into orders (attempt) values (1)");
    let ended = shop
        .client()
        .transaction()
        .at("orders", insert.clone())
        .commit()
        .await;
    ensure!(
        ended.as_ref().is_err_and(CommitError::is_retryable),
        "{ended:?}"
    );
    shop.client().abort_at(first, ["stock"]).await?;
    shop.client()
        .transaction()
        .at("orders", insert)
        .retry_conflicts()
        .commit()
        .await?;
    Ok(())
}

/// Proves: a question of an operator that the server does not answer in time costs the adapter nothing but a connection.
#[tokio::test(flavor = "multi_thread")]
async fn a_slow_answer_for_an_operator_does_not_end_the_session() -> anyhow::Result<()> {
    let setup = Setup::new()
        .either_form()
        .participants_with(&["--call-timeout", "4s"]);
    let shop = Shop::open_with(setup).await?;
    let sessions = |log: &str| log.matches("connected to the database").count();
    let before = sessions(&shop.system.adapter_log("orders"));
    // `participant orphans` reads this table, and commits do not.
    let lock = "begin; lock table pg_class in access exclusive mode";
    let holder = Console::connect(&shop.server.url("orders"), DEADLINE).await;
    let holder = holder.map_err(anyhow::Error::msg)?;
    holder.run(lock).await.map_err(anyhow::Error::msg)?;
    let ask = ["participant", "orphans", "orders"];
    let asked = shop.system.run(&ask).await?;
    ensure!(asked.status != Some(0), "{asked:?}");
    holder.run("rollback").await.map_err(anyhow::Error::msg)?;
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    shop.commit(txn).await?;
    let log = shop.system.adapter_log("orders");
    ensure!(!log.contains("to the database is lost"), "{log}");
    ensure!(sessions(&log) == before, "{log}");
    shop.check(txn, true).await
}

/// Proves: defaults of the database do not keep the adapter away, and a setting that it does not know is named.
#[tokio::test(flavor = "multi_thread")]
async fn settings_are_overridden_or_named() -> anyhow::Result<()> {
    let server = Shop::server(&[]).await?;
    let read_only = "alter database orders set default_transaction_read_only = on";
    server.psql("postgres", &[read_only]).await?;
    let check = async |settings: &str| {
        let config = PostgresConfig {
            url: format!("{}{settings}", server.url("orders")),
            ..PostgresConfig::default()
        };
        check("orders", &config).await
    };
    check("").await.map_err(anyhow::Error::msg)?;
    let refused = check("?gssencmode=require").await;
    ensure!(
        matches!(&refused, Err(why) if why.contains("gssencmode")),
        "{refused:?}"
    );
    let refused = check("?channel_binding=require&sslmode=disable").await;
    ensure!(refused.is_err(), "it has no channel binding");
    Ok(())
}
