//! What the adapter keeps in the database does not disturb event triggers, nor a move to another server.

use anyhow::ensure;
use tokio::process::Command;
use triumvir_client::{draw_txn, prepared};
use triumvir_testkit::{Postgres, ProcessName};
use triumvir_tests::{Setup, Shop, System, is_hosted, wait};

const CHECKED: &str = "checked the prepared transactions";

const COUNT_DDL: [&str; 3] = [
    "create table ddl (tag text)",
    "create function count_ddl() returns event_trigger security definer language plpgsql \
         as 'begin insert into ddl values (tg_tag); end'",
    "create event trigger count_ddl on ddl_command_start execute function count_ddl()",
];

async fn order(shop: &Shop) -> anyhow::Result<()> {
    let txn = draw_txn();
    shop.prepare("stock", txn, 1).await?;
    let order = shop.client().transaction().id(txn);
    order.at("stock", prepared()).commit().await?;
    Ok(())
}

async fn participant(shop: &Shop, act: &str) -> anyhow::Result<()> {
    let done = shop.system.run(&["participant", act, "stock"]).await?;
    ensure!(done.status == Some(0), "{done:?}");
    Ok(())
}

/// Starts the adapter again, and waits until it has compared the database with its journal. Returns what it has logged.
async fn restart(shop: &mut Shop, adapter: &ProcessName) -> anyhow::Result<String> {
    shop.system.cluster.kill(adapter).await?;
    let before = shop.system.adapter_log("stock").len();
    shop.system.cluster.restart(adapter)?;
    wait("the adapter's check", async || {
        let new = shop.system.adapter_log("stock").split_off(before);
        Ok(if new.contains(CHECKED) {
            Ok(new)
        } else {
            Err(new)
        })
    })
    .await
}

async fn complete(command: &mut Command) -> anyhow::Result<()> {
    let output = command.output().await?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

/// Proves: commits and restarts run no DDL. The database's owner can load a dump in one transaction, also where an adapter
/// has been before. After a move to a server with a shorter log, no start of the adapter raises an alarm.
#[tokio::test(flavor = "multi_thread")]
async fn a_database_moves_without_ddl_and_without_an_alarm() -> anyhow::Result<()> {
    let old = Shop::server(&[]).await?;
    let new = Postgres::start(&[]).await?;
    let role = "create role adapter login in role app";
    let empty = [
        "create role app login",
        role,
        "create database stock owner app",
    ];
    new.psql("postgres", &empty).await?;
    old.psql("postgres", &[role, "select pg_switch_wal()"])
        .await?;
    let (first, second) = (old.address(), new.address());
    let url = format!("postgres://adapter@{first},{second}/stock?connect_timeout=60");
    // Somebody has tried the new server with another cluster. Its adapter leaves a mark there, and no tables.
    let trial = [("stock".to_owned(), new.url_as("adapter", "stock"))];
    let mut trial = System::start_with(Setup::new().directory_form().databases(trial)).await?;
    trial.wait_adapter_logged("stock", CHECKED).await?;
    drop(trial);

    let setup = Setup::new().either_form().apart(&["stock"]);
    let system = System::start_with(setup.databases([("stock".to_owned(), url)])).await?;
    let mut shop = Shop {
        system,
        server: old,
    };
    let adapter = shop.system.adapter("stock").await?;
    shop.wait_logged("stock", CHECKED).await?;
    shop.server.psql("stock", &COUNT_DDL).await?;
    restart(&mut shop, &adapter).await?;
    shop.system.cluster.wait_ready().await?;
    order(&shop).await?;
    participant(&shop, "drain").await?;
    let ddl = shop.server.psql("stock", &["table ddl"]).await?;
    ensure!(ddl.is_empty(), "{ddl}");
    let remove = ["drop function count_ddl cascade", "drop table ddl"];
    shop.server.psql("stock", &remove).await?;

    // The tables of a journal belong to the adapter's role, which is a member of the owner.
    let role = if is_hosted() { "adapter" } else { "app" };
    let file = shop.system.cluster.folder().join("stock.dump");
    let mut dump = Command::new(new.program_path("pg_dump"));
    dump.args([
        "--format",
        "custom",
        "--dbname",
        &shop.server.url_as(role, "stock"),
    ]);
    complete(dump.arg("--file").arg(&file)).await?;
    let mut restore = Command::new(new.program_path("pg_restore"));
    restore.args([
        "--single-transaction",
        "--dbname",
        &new.url_as(role, "stock"),
    ]);
    complete(restore.arg(&file)).await?;
    shop.system.freeze(&adapter).await?;
    shop.server = new;
    for _ in 0..2 {
        let log = restart(&mut shop, &adapter).await?;
        ensure!(!log.contains("ALARM"), "{log}");
    }
    participant(&shop, "resume").await?;
    shop.system.cluster.wait_ready().await?;
    order(&shop).await
}
