//! A running deployment moves its journal into the database and back, and goes on after a failover that has lost writes.

use anyhow::ensure;
use triumvir_client::draw_txn;
use triumvir_tests::{Setup, Shop, gid, replicas, run, stock};

use super::shop::{HOLDS, log_of, order, second, set_adapter, start, wait_logged};

const COPY: [&str; 2] = ["--journal", "database"];
const REPLACES: [&str; 3] = ["--journal", "database", "--replace-lost-folder"];

async fn participant(shop: &Shop, words: &[&str]) -> anyhow::Result<()> {
    let done = shop.system.run(&[&["participant"], words].concat()).await?;
    ensure!(done.status == Some(0), "{done:?}");
    Ok(())
}

/// Restarts the replicas one by one, with or without a copy of the adapter of `stock`.
async fn host(shop: &mut Shop, is_hosted: bool) -> anyhow::Result<()> {
    let cluster = &mut shop.system.cluster;
    cluster.set_hosted("stock", is_hosted);
    for replica in replicas() {
        cluster.terminate(&replica)?;
        ensure!(cluster.wait_exit(&replica).await?.success());
        cluster.restart(&replica)?;
        cluster.wait_ready().await?;
    }
    Ok(())
}

/// Proves: the procedure of the manual, in both directions. Until it is complete, copies do not disturb the adapter with
/// the directory. Outcomes from before are kept.
#[tokio::test(flavor = "multi_thread")]
async fn a_journal_moves_into_the_database_and_back() -> anyhow::Result<()> {
    let mut shop = Shop::open().await?;
    let first = order(&mut shop).await?;

    host(&mut shop, true).await?;
    for replica in replicas() {
        shop.system
            .wait_logged(&replica, "an adapter with a data directory has the lock")
            .await?;
    }
    order(&mut shop).await?;
    let log = log_of(&shop.system.cluster, &stock())?;
    ensure!(!log.contains("to the database is lost"), "{log}");
    participant(&shop, &["drain", "stock"]).await?;
    shop.system.cluster.kill(&stock()).await?;
    participant(&shop, &["remove", "stock", "--force"]).await?;
    shop.system.cluster.wait_holder("stock").await?;
    shop.system.cluster.wait_ready().await?;
    let moved = order(&mut shop).await?;

    participant(&shop, &["drain", "stock"]).await?;
    host(&mut shop, false).await?;
    participant(&shop, &["remove", "stock", "--force"]).await?;
    let cluster = &mut shop.system.cluster;
    cluster.wipe(&stock())?;
    start(cluster, &stock(), "checked the prepared transactions").await?;
    cluster.wait_ready().await?;
    order(&mut shop).await?;
    for txn in [first, moved] {
        let outcome = shop.client().outcome(txn).await?;
        ensure!(format!("{outcome:?}").contains("Committed"), "{outcome:?}");
    }
    Ok(())
}

/// Proves: after a failover to a server that lacks a commit, no copy works, and nothing is rolled back. The other journal
/// names the commit. One command goes on, and the copies that were refused can take over again.
#[tokio::test(flavor = "multi_thread")]
async fn one_command_goes_on_after_lost_writes() -> anyhow::Result<()> {
    let server = Shop::server(&[]).await?;
    let setup = Setup::new()
        .journal("orders", "database")
        .journal("stock", "database");
    // Only the server of `stock` goes back.
    let other = Shop::server(&[]).await?;
    let setup = setup.database("orders", other.url_as("app", "orders"));
    let setup = setup.database("stock", server.url_as("app", "stock"));
    let system = triumvir_tests::System::start_with(setup).await?;
    let mut shop = Shop { system, server };
    for name in ["orders", "stock"] {
        shop.wait_logged(name, "checked the prepared transactions")
            .await?;
    }
    let commit = async |shop: &Shop, txn| {
        let work = format!(
            "set role app; begin; insert into orders values ('{txn}', 1); prepare transaction '{}'",
            gid("orders", txn)
        );
        other.psql("orders", &[&work]).await?;
        shop.prepare("stock", txn, 1).await?;
        anyhow::Ok(shop.commit(txn).await)
    };
    let mut behind = shop.server.standby().await?;
    behind.stop().await?;
    let lost = draw_txn();
    commit(&shop, lost).await??;
    shop.system.wait_branch(lost, "stock", "committed").await?;
    // A later End record is behind that of the first order.
    commit(&shop, draw_txn()).await??;
    shop.system.cluster.kill(&stock()).await?;
    shop.server.kill().await?;
    behind.restart().await?;
    behind.promote().await?;
    shop.server = behind;
    let host = shop.server.address().to_string();
    let cluster = &mut shop.system.cluster;
    set_adapter(cluster, &stock(), &host, &COPY)?;
    start(cluster, &stock(), "TV0020").await?;

    let list = [
        "select txn from triumvir_journal where committed and at like '%,stock,%' order by 1 limit 1",
    ];
    ensure!(other.psql("orders", &list).await? == lost.to_string());
    ensure!(shop.server.psql("stock", &list).await?.is_empty());

    cluster.add_slot(second())?;
    set_adapter(cluster, &second(), &host, &REPLACES)?;
    start(cluster, &second(), HOLDS).await?;
    let from = log_of(cluster, &stock())?.len();
    cluster.terminate(&second())?;
    ensure!(cluster.wait_exit(&second()).await?.success());
    wait_logged(cluster, &stock(), from, "checked the prepared transactions").await?;
    cluster.wait_ready().await?;
    let txn = draw_txn();
    let ended = commit(&shop, txn).await?;
    ensure!(ended.is_ok(), "{ended:?}");
    Ok(())
}

/// Proves: a copy that can never work ends at once, with the remedy.
#[tokio::test(flavor = "multi_thread")]
async fn a_copy_without_the_right_to_create_its_tables_names_the_remedy() -> anyhow::Result<()> {
    let mut shop = Shop::open().await?;
    let guest = [
        "create role guest login",
        "revoke create on schema public from public",
    ];
    shop.server.psql("postgres", &guest).await?;
    let (copy, url) = (stock(), shop.server.url_as("guest", "postgres"));
    let cluster = &mut shop.system.cluster;
    cluster.kill(&copy).await?;
    let replicas = cluster.addresses()[0].to_string();
    let line = ["participant", "postgres", "--name", "stock", "--url", &url];
    let addresses = ["--cluster", "testkit", "--replicas", &replicas];
    cluster.set_command(&copy, line.iter().chain(&addresses).chain(&COPY))?;
    cluster.restart(&copy)?;
    ensure!(cluster.wait_exit(&copy).await?.code() == Some(1));
    let log = log_of(cluster, &copy)?;
    ensure!(log.contains("GRANT CREATE ON SCHEMA"), "{log}");
    for (flags, words) in [
        (&["--journal", "disk"][..], "database"),
        (
            &["--journal", "database", "--takeover-after", "1ms"],
            "at least 100ms",
        ),
    ] {
        let refused = run(&[&line[..], flags].concat()).await?;
        ensure!(
            refused.status == Some(2) && refused.stderr.contains(words),
            "{refused:?}"
        );
    }
    Ok(())
}
