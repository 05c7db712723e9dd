//! `triumvir saga lost`, with one database in PostgreSQL and one in MariaDB or MySQL.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::ensure;
use serde_json::{Value, json};
use triumvir_testkit::Mariadb;
use triumvir_tests::{Left, PARTICIPANTS, Setup, Shop, System, wait};
use triumvir_wire::versions::feature_level_max;

const MARKERS: &str = include_str!("../../../crates/triumvir-wire/src/sagas/markers.json");
const WEEK: u128 = 7 * 24 * 3600 * 1000;

/// The statement with which workers create the table.
fn create(kind: &str) -> anyhow::Result<String> {
    let statements: Value = serde_json::from_str(MARKERS)?;
    Ok(serde_json::from_value(
        statements[kind]["create"][0].clone(),
    )?)
}

/// The statement that inserts the marker of a step, so many milliseconds ago.
fn marker(saga: &str, step: &str, ago: u128) -> anyhow::Result<String> {
    let at = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis() - ago;
    let id = triumvir_client::draw_txn();
    Ok(format!(
        "insert into triumvir_step values ('{id}', 'order', {at}, '{saga}', '{step}', false, 'null');"
    ))
}

/// Runs the command, and returns its exit status and its report.
async fn lost(system: &System, flags: &[&str]) -> anyhow::Result<(Option<i32>, Value)> {
    let output = system.run(&[&["saga", "lost"], flags].concat()).await?;
    ensure!(!output.stdout.is_empty(), "{output:?}");
    Ok((output.status, serde_json::from_str(&output.stdout)?))
}

fn names(report: &Value) -> Value {
    let sagas = report["sagas"].as_array().into_iter().flatten();
    sagas.map(|saga| saga["name"].clone()).collect()
}

/// Proves: after a restore, the command lists the sagas and successors that started after the backup, from all pages of
/// all tables. It lists no saga that is open, ended, erased or forgotten, and names a database that it may not read.
#[tokio::test(flavor = "multi_thread")]
async fn sagas_from_after_the_backup_are_listed() -> anyhow::Result<()> {
    let (orders, stock) = (Shop::server(&[]).await?, Mariadb::start(&[]).await?);
    let user = "create database stock; create user adapter; grant all on stock.* to adapter; \
        grant usage /*!80000 , xa_recover_admin */ on *.* to adapter";
    stock.sql(user).await?;
    let setup = Setup::clear_text().default_name().hosted(&PARTICIPANTS);
    let setup = setup.database("orders", orders.url_as("app", "orders"));
    let setup = setup.database("stock", stock.url_as("adapter", "stock"));
    let mut system = System::start_with(setup).await?;
    system.wait_level(feature_level_max()).await?;
    let (status, report) = lost(&system, &[]).await?;
    ensure!(status == Some(0) && names(&report) == json!([]), "{report}");

    let client = system.client.clone();
    let in_orders = async |sql: &str| orders.psql("orders", &["set role app", sql]).await;
    in_orders(&create("postgres")?).await?;
    let table = format!("use stock; {}", create("mariadb")?);
    stock.sql(&table).await?;
    for saga in ["order/open", "order/ended", "order/erased", "order/again"] {
        client.sagas().start(saga, "1").await?;
        in_orders(&marker(saga, "place", 0)?).await?;
        if saga != "order/open" {
            client.sagas().terminate(saga, "a test").await?;
        }
    }
    client.sagas().erase("order/erased", "a test").await?;
    let backup = system.cluster.folder().join("backup");
    let save = ["backup", "save", &backup.display().to_string()];
    system.run_ok(&save).await?;

    // These ids sort before all others, so the lost sagas are on a later page.
    let many = "insert into triumvir_step select '0-' || n, kind, at_millis, saga, step, refused, value \
        from triumvir_step, generate_series(1, 4000) n where saga = 'order/open';";
    let rows = [
        many.to_owned(),
        marker("order/forgotten", "place", WEEK + 1000)?,
        marker("-", "place", 0)?,
        marker("order/again", "place", 0)?,
        marker("order/lost", "place", 0)?,
        format!(
            "create schema tenant; set search_path = tenant; {};",
            create("postgres")?
        ),
        marker("order/tenant", "place", 0)?,
    ];
    in_orders(&rows.concat()).await?;
    let rows = [
        marker("order/lost", "take", 0)?,
        marker("order/lost", "take", 0)?,
    ];
    stock.sql(&format!("use stock; {}", rows.concat())).await?;
    system.lose_all(Left::Backup, &backup).await?;

    let report = wait("both databases to be read", async || {
        let (status, report) = lost(&system, &[]).await?;
        Ok((status == Some(0)).then(|| report.clone()).ok_or(report))
    })
    .await?;
    let all = json!(["order/again", "order/lost", "order/tenant"]);
    ensure!(names(&report) == all && report["more"] == false, "{report}");
    let last = &report["sagas"][1]["steps"][1];
    ensure!(
        last["step"] == "take" && last["database"] == "stock" && last["markers"] == 2,
        "{report}"
    );
    let (_, page) = lost(&system, &["--after=order/again", "--limit=1"]).await?;
    ensure!(
        page["sagas"] == json!([report["sagas"][1]]) && page["more"] == true,
        "{page}"
    );
    check_refusal(system, &stock, all).await
}

/// Leaves the adapter only the rights that it needs, so that the catalogue hides the table of the markers from it.
async fn check_refusal(mut system: System, stock: &Mariadb, all: Value) -> anyhow::Result<()> {
    let grant = |table| format!("grant all on stock.triumvir_{table} to adapter;");
    let grants = ["branch", "participant", "journal"].map(grant).concat();
    let fewer = format!("{grants} revoke all on stock.* from adapter");
    stock.sql(&fewer).await?;
    system.cluster.kill(&triumvir_tests::FIRST).await?;
    system.cluster.restart(&triumvir_tests::FIRST)?;
    wait("the refusal to be named", async || {
        let output = system.run(&["saga", "lost"]).await?;
        let report: Value = serde_json::from_str(&output.stdout).unwrap_or_default();
        let is_named = report["databases"].to_string().contains("denied");
        let is_right = is_named && output.status == Some(6) && names(&report) == all;
        Ok(is_right.then_some(()).ok_or(output))
    })
    .await
}
