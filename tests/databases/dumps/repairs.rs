//! What happens around a journal in PostgreSQL: lost writes, a template, a lock, a search path, and a former cluster.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::ensure;
use serde_json::json;
use triumvir_client::{State, TxnId, draw_txn, prepared};
use triumvir_testkit::{Faults, Postgres, ProcessName};
use triumvir_tests::{FIRST, Left, PARTICIPANTS, Setup, Shop, System, gid, replicas, wait};

use crate::databases::half_alive::rig::{command, findings, wait_status};

fn hosted() -> Setup {
    Setup::new().hosted(&PARTICIPANTS)
}

async fn order(shop: &Shop) -> anyhow::Result<TxnId> {
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    shop.commit(txn).await?;
    Ok(txn)
}

/// Prepares a row for `txn` in the database `name`.
async fn prepare(server: &Postgres, name: &str, txn: TxnId) -> anyhow::Result<()> {
    let (table, gid) = (
        if name == "stock" { "taken" } else { "orders" },
        gid(name, txn),
    );
    let work =
        format!("begin; insert into {table} values ('{txn}', 1); prepare transaction '{gid}'");
    server.psql(name, &["set role app", &work]).await?;
    Ok(())
}

/// Waits until `count` copies are refused with these words. None may advise to give up its journal unseen.
async fn wait_refused(system: &System, words: &str, count: usize) -> anyhow::Result<()> {
    wait_status(system, "all copies to be refused", |status| {
        let troubles = status.copies.iter().flat_map(|one| &one.troubles);
        let troubles = troubles.filter(|copy| !copy.why.contains("--replace-lost-folder"));
        troubles.filter(|copy| copy.why.contains(words)).count() == count
    })
    .await
}

/// Proves: after a failover that has lost writes, the commands tell lost work from work that is still prepared. An
/// operator who does what they say has each order exactly once.
#[tokio::test(flavor = "multi_thread")]
async fn following_the_list_of_lost_commits_doubles_no_work() -> anyhow::Result<()> {
    let (orders, mut stock) = (Shop::server(&[]).await?, Shop::server(&[]).await?);
    let urls = [("orders", &orders), ("stock", &stock)];
    let urls = urls.map(|(name, server)| (name.to_owned(), server.url_as("app", name)));
    let setup = hosted().replicas_with(&["--adapters-orphan-after", "20s"]);
    let mut system = System::start_with(setup.databases(urls)).await?;
    let [kept, waiting, lost] = [(); 3].map(|()| draw_txn());
    for txn in [kept, waiting, lost] {
        prepare(&stock, "stock", txn).await?;
        if txn == waiting {
            stock.stop().await?;
            stock.copy_data(false).await?;
            stock.restart().await?;
            system.cluster.wait_holder("stock").await?;
        }
        prepare(&orders, "orders", txn).await?;
        let order = system.client.transaction().id(txn);
        let order = order.at("orders", prepared()).at("stock", prepared());
        order.commit().await?;
        system.wait_state(txn, State::Ended).await?;
    }
    stock.stop().await?;
    stock.copy_data(true).await?;
    stock.restart().await?;
    wait_refused(&system, "TV0020", 3).await?;

    let lists = json!([[lost.to_string()], [waiting.to_string()], []]);
    for line in [
        &["journal", "show", "stock"][..],
        &["journal", "go-on", "stock", "--because", "test"],
    ] {
        let shown = command(&system, line).await?;
        ensure!(
            json!([shown["lost"], shown["still_prepared"], shown["to_check"]]) == lists,
            "{shown}"
        );
    }
    let status = command(&system, &["cluster", "status"]).await?;
    ensure!(status["losses"][0]["transactions"] == lists[0], "{status}");
    stock
        .psql(
            "stock",
            &[&format!("insert into taken values ('{lost}', 1)")],
        )
        .await?;
    wait("the prepared work to be settled", async || {
        let settled = system.settle("stock", waiting, "committed").await?;
        let left = stock
            .psql("stock", &["select gid from pg_prepared_xacts"])
            .await?;
        Ok(left.is_empty().then_some(()).ok_or(settled))
    })
    .await?;
    let all = |table| format!("select txn from {table} order by 1");
    ensure!(
        stock.psql("stock", &[&all("taken")]).await?
            == orders.psql("orders", &[&all("orders")]).await?
    );
    command(
        &system,
        &["participant", "acknowledge", "stock", "--because", "test"],
    )
    .await?;
    wait_status(&system, "no finding", |status| findings(status).is_empty()).await
}

/// Proves: the lists have the commits that both journals of one server have lost, and none of a former journal. Neither
/// a drain nor the command for staging hides that a database has lost its journal.
#[tokio::test(flavor = "multi_thread")]
async fn the_lists_have_what_the_present_journal_has_lost() -> anyhow::Result<()> {
    let mut shop = Shop::open_with(hosted()).await?;
    let go_on = ["journal", "go-on", "stock", "--because", "test"];
    order(&shop).await?;
    command(&shop.system, &["participant", "drain", "stock"]).await?;
    command(&shop.system, &["journal", "detach", "stock"]).await?;
    let drop = "drop table triumvir_journal, triumvir_participant";
    shop.server.psql("stock", &[drop]).await?;
    shop.system.cluster.kill_all(&replicas()).await?;
    shop.system.start_missing()?;
    wait_refused(&shop.system, "TV0019", 3).await?;
    super::refused(&shop.system, &["journal", "reset", "stock"], "--force").await?;
    command(&shop.system, &go_on).await?;
    wait_status(&shop.system, "the loss", |status| {
        findings(status).contains("lost-commits")
    })
    .await?;
    command(&shop.system, &["participant", "resume", "stock"]).await?;
    shop.system.cluster.wait_holder("stock").await?;

    shop.server.stop().await?;
    shop.server.copy_data(false).await?;
    shop.server.restart().await?;
    for name in PARTICIPANTS {
        shop.system.cluster.wait_holder(name).await?;
    }
    let lost = order(&shop).await?;
    shop.system.wait_state(lost, State::Ended).await?;
    shop.server.stop().await?;
    shop.server.copy_data(true).await?;
    shop.server.restart().await?;
    wait_refused(&shop.system, "TV0020", 6).await?;
    let shown = command(&shop.system, &["journal", "show", "stock"]).await?;
    let lists = json!([shown["lost"], shown["to_check"], shown["also_lost"]]);
    ensure!(
        lists == json!([[lost.to_string()], [], ["orders"]]),
        "{shown}"
    );
    Ok(())
}

/// Proves: while one refused copy keeps the lock, the others do not claim that the cluster accepts the journal.
#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_lasts_while_a_refused_copy_has_the_lock() -> anyhow::Result<()> {
    let mut shop = Shop::open_with(Setup::new().hosted_with(&PARTICIPANTS, "1h")).await?;
    order(&shop).await?;
    shop.wait_nothing_prepared().await?;
    shop.system.cluster.kill_all(&replicas()).await?;
    let drop = "drop table triumvir_journal, triumvir_participant";
    shop.server.psql("stock", &[drop]).await?;
    let (system, replicas) = (&mut shop.system, replicas());
    let (slow, others) = (&replicas[2], &replicas[..2]);
    for replica in others {
        system.cluster.restart(replica)?;
    }
    system.cluster.wait_holder("orders").await?;
    wait_refused(system, "TV0019", 2).await?;

    let faults = Faults {
        failpoints: "copy::after-lock=return(stop)".to_owned(),
        ..Faults::default()
    };
    system.cluster.set_next_faults(slow, faults)?;
    system.cluster.restart(slow)?;
    system.cluster.wait_stopped(slow).await?;
    // This is time for several tries of each copy.
    let until = Instant::now() + Duration::from_secs(10);
    while Instant::now() < until {
        let shown = command(system, &["journal", "show", "stock"]).await?;
        ensure!(shown["refused"].to_string().contains("TV0019"), "{shown}");
    }
    Ok(())
}

/// Proves: a detached participant has no sessions until it is resumed. After a change of the search path, the next
/// holder finds the journal where it is.
#[tokio::test(flavor = "multi_thread")]
async fn a_detached_database_can_be_a_template() -> anyhow::Result<()> {
    let mut shop = Shop::open_with(hosted()).await?;
    order(&shop).await?;
    let detach = ["journal", "detach", "stock"];
    super::refused(&shop.system, &detach, "drain it first").await?;
    command(&shop.system, &["participant", "drain", "stock"]).await?;
    command(&shop.system, &detach).await?;
    shop.server
        .psql("postgres", &["create database copy template stock"])
        .await?;
    let path = [
        "create schema app authorization app",
        "alter role app set search_path = app, public",
    ];
    shop.server.psql("stock", &path).await?;
    let hide = "create schema old authorization app; alter table triumvir_journal set schema old; \
        alter table triumvir_participant set schema old";
    shop.server.psql("stock", &[hide]).await?;
    command(&shop.system, &["participant", "resume", "stock"]).await?;
    wait_status(&shop.system, "stock to be back", |status| {
        status
            .participants
            .iter()
            .all(|one| one.session && !one.drained)
    })
    .await?;
    let txn = order(&shop).await?;
    shop.wait_nothing_prepared().await?;
    let tables =
        "select string_agg(schemaname, ',') from pg_tables where tablename = 'triumvir_journal'";
    ensure!(shop.server.psql("stock", &[tables]).await? == "old");
    shop.check(txn, true).await
}

/// Proves: a migration that locks the journal does not wait for ever: neither for abandoned work, nor for work whose vote
/// it keeps from being written.
#[tokio::test(flavor = "multi_thread")]
async fn a_migration_that_locks_the_journal_does_not_deadlock() -> anyhow::Result<()> {
    let timeouts = ["--adapters-orphan-after", "15s", "--vote-timeout", "10s"];
    let mut shop = Shop::open_with(hosted().replicas_with(&timeouts)).await?;
    order(&shop).await?;
    let [abandoned, unvoted] = [(); 2].map(|()| draw_txn());
    shop.prepare("stock", abandoned, 1).await?;
    for name in PARTICIPANTS {
        prepare(&shop.server, name, unvoted).await?;
    }
    let migration = ["begin; lock table triumvir_participant, triumvir_journal; \
        alter table taken add column note text; commit"];
    let commit = async {
        let waits =
            ["select count(*) from pg_locks where relation = 'taken'::regclass and not granted"];
        wait("the migration to wait", async || {
            let count = shop.server.psql("stock", &waits).await?;
            Ok((count == "1").then_some(()).ok_or(count))
        })
        .await?;
        anyhow::Ok(shop.commit(unvoted).await)
    };
    let (migrated, told) = tokio::join!(shop.server.psql("stock", &migration), commit);
    migrated?;
    ensure!(told?.is_err());
    shop.system.cluster.wait_holder("stock").await?;
    shop.wait_nothing_prepared().await?;
    shop.check(abandoned, false).await?;
    shop.check(unvoted, false).await
}

/// Proves: a cluster that was restored from nothing has a new id, and accepts its own journals before they know that id.
/// That does not make it accept the journal of another cluster.
#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_from_nothing_accepts_only_its_own_journals() -> anyhow::Result<()> {
    let open = || Shop::open_with(Setup::clear_text().default_name().hosted(&PARTICIPANTS));
    let (mut shop, other) = tokio::try_join!(open(), open())?;
    tokio::try_join!(order(&shop), order(&other))?;
    shop.system.lose_all(Left::Nothing, Path::new("")).await?;
    let cluster = &mut shop.system.cluster;
    for _ in 0..2 {
        for name in PARTICIPANTS {
            cluster.wait_holder(name).await?;
        }
        cluster.kill(&FIRST).await?;
        cluster.restart(&FIRST)?;
    }
    cluster.kill(&FIRST).await?;
    cluster.set_database("stock", other.server.url_as("app", "stock"));
    cluster.restart(&FIRST)?;
    wait_status(&shop.system, "the other journal to be refused", |status| {
        findings(status).contains("journal-foreign")
    })
    .await?;
    order(&other).await.map(drop)
}

/// Proves: replicas that return after their cluster was restored elsewhere stop, and the restored cluster goes on.
#[tokio::test(flavor = "multi_thread")]
async fn a_former_cluster_that_returns_stops() -> anyhow::Result<()> {
    let mut shop =
        Shop::open_with(Setup::clear_text().default_name().hosted(&PARTICIPANTS)).await?;
    order(&shop).await?;
    let backup = shop.system.cluster.folder().join("backup");
    command(&shop.system, &["backup", "save", &backup.to_string_lossy()]).await?;
    shop.system.lose_all(Left::Backup, &backup).await?;
    shop.system.wait_new_ids().await?;
    for name in PARTICIPANTS {
        shop.system.cluster.wait_holder(name).await?;
    }
    order(&shop).await?;

    // The restored replica has the address of the first one, which would tell the others that they are removed.
    let cluster = &mut shop.system.cluster;
    cluster.kill(&FIRST).await?;
    let former: Vec<ProcessName> = replicas().split_off(1);
    former
        .iter()
        .try_for_each(|replica| cluster.restart(replica))?;
    for replica in &former {
        ensure!(!cluster.wait_exit(replica).await?.success());
        let log = std::fs::read_to_string(cluster.slot(replica)?.log())?;
        ensure!(
            log.contains("TV0039") && log.contains("was restored from it"),
            "{log}"
        );
    }
    cluster.restart(&FIRST)?;
    for name in PARTICIPANTS {
        cluster.wait_holder(name).await?;
    }
    let txn = order(&shop).await?;
    shop.wait_nothing_prepared().await?;
    shop.check(txn, true).await
}
