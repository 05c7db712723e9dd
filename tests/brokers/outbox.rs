//! Rows of `triumvir_outbox` reach a stream of NATS exactly once and in order.

mod alone;
pub(crate) mod broker;
mod crashes;
mod dumps;
mod extended;
mod faults;
mod losses;
mod ordinary;
mod others;
mod repairs;
pub(crate) mod rig;
mod rust;
mod twins;
pub(crate) mod webhooks;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use triumvir_client::{SagaPlan, SagaStep};
use triumvir_testkit::Postgres;
use triumvir_tests::{DEADLINE, Setup, wait};

use self::rig::{ORDERS, Rig, Server, insert, message};

/// Proves, on the form that the README teaches: a row whose transaction is still open delays no other, and is delivered
/// when that commits. A bad row delays only its key, is a finding, and can be retried or dropped. Rows start sagas.
async fn only_what_must_wait_waits(server: Server) -> anyhow::Result<()> {
    let rig = Rig::hosted(server).await?;
    let mut open = rig.session().await?;
    open.run(&format!("begin; {}", message("orders.new", "late", "late")))
        .await?;
    let large = format!(
        r#"insert into triumvir_outbox (at, part) values ('events', concat('{{"publish": [{{"to": "orders.new", "data": "', repeat('x', {}), '"}}]}}'))"#,
        2 << 20
    );
    let statements = [
        format!("begin; {}; rollback", message("orders.new", "a", "never")),
        message("orders.new", "a", "a1 ''é😀''"),
        message("nowhere", "b", "b1"),
        message("orders.new", "b", "b2"),
        insert("events", "not JSON"),
        insert("events", r#"{"sql": [{"text": "select 1"}]}"#),
        large,
        message("two words", "c", "c1"),
        message("orders.new", "c", "c2"),
        insert("elsewhere", "{}"),
        insert(
            "saga.order",
            r#"{"start": {"key": "42", "input": {"n": 1}}}"#,
        ),
        insert(
            "saga.order",
            r#"{"start": {"key": "42", "input": {"n": 2}}}"#,
        ),
        message("orders.new", "a", "a2"),
    ];
    for statement in statements {
        rig.sql(&statement).await?;
    }
    let mut wanted = vec!["a1 'é😀'", "a2"];
    rig.wait_stream(&wanted).await?;
    rig.wait_rows("bad:6 ready:1 waiting:2").await?;
    for kind in ["outbox-bad-rows", "outbox-unknown-destination"] {
        rig.wait_finding(kind).await?;
    }
    let saga = rig.system.client.sagas().describe("order/42").await?;
    ensure!(saga.input == r#"{"n":1}"#, "{saga:?}");
    open.run("commit").await?;
    wanted.push("late");
    rig.wait_stream(&wanted).await?;

    let listed = rig.system.run_ok(&["outbox", "list", ORDERS]).await?;
    let listed: Value = serde_json::from_str(&listed.stdout)?;
    let (nowhere, too_large) = (&listed["rows"][0], &listed["rows"][3]);
    ensure!(nowhere["error"].to_string().contains("nowhere"), "{listed}");
    ensure!(too_large["part_bytes"].as_u64() > Some(2 << 20), "{listed}");
    let id = nowhere["id"].to_string();
    rig.sql(&format!(
        "update triumvir_outbox set part = replace(part, 'nowhere', 'orders.new') where id = {id}"
    ))
    .await?;
    rig.system.run_ok(&["outbox", "retry", ORDERS, &id]).await?;
    wanted.extend(["b1", "b2"]);
    rig.wait_stream(&wanted).await?;
    rig.wait_rows("bad:5 ready:1 waiting:1").await?;
    let drop = ["outbox", "drop", ORDERS, "--all", "--because", "mistakes"];
    rig.system.run_ok(&drop).await?;
    wanted.push("c2");
    rig.wait_rows("ready:1").await?;
    rig.wait_stream(&wanted).await?;
    let audit = rig.system.run_ok(&["cluster", "audit"]).await?.stdout;
    ensure!(
        audit.contains("drop all bad rows of the outbox (mistakes)"),
        "{audit}"
    );
    signals_pass_starts_without_room(&rig).await
}

/// The cluster has room only for the saga 42. Its signal must not wait for the start of another one.
async fn signals_pass_starts_without_room(rig: &Rig) -> anyhow::Result<()> {
    for part in [
        r#"{"start": {"key": "43"}}"#,
        r#"{"signal": {"key": "43", "name": "paid"}}"#,
        r#"{"signal": {"key": "42", "name": "paid"}}"#,
    ] {
        rig.sql(&insert("saga.order", part)).await?;
    }
    rig.wait_rows("ready:3").await?;
    rig.wait_finding("outbox-stalled").await
}

/// Proves: a row's signal starts its saga. Rows for a full queue are not bad, hold up no other saga, and arrive in order when there
/// is room.
#[tokio::test(flavor = "multi_thread")]
async fn signals_wait_for_room_in_their_queue() -> anyhow::Result<()> {
    let setup = Setup::new().replicas_with(&["--outbox", "orders=events,saga.order"]);
    let rig = Rig::start(Server::postgres().await?, setup.hosted(&[ORDERS])).await?;
    let (sagas, large) = (rig.system.client.sagas(), "x".repeat(16_000));
    let signal = |key, value: Value| {
        json!({"signal": {"key": key, "name": "add", "value": value, "start": {}}}).to_string()
    };
    rig.sql(&insert("saga.order", &signal("full", 0.into())))
        .await?;
    for number in 1..=6 {
        rig.sql(&insert(
            "saga.order",
            &signal("full", json!([number, large])),
        ))
        .await?;
    }
    rig.sql(&insert("saga.order", &signal("other", 1.into())))
        .await?;
    rig.wait_rows("waiting:2").await?;
    sagas.cancel("order/other").await?;
    let plan = SagaPlan::new(
        "order",
        [
            SagaStep::wait("mail").signals(["add"]),
            SagaStep::call("read").timeout(DEADLINE),
        ],
    );
    for number in 0..=6 {
        let step = sagas.claim(&plan, DEADLINE).await?.context("no attempt")?;
        ensure!(
            step.results["mail"]["value"][0]
                .as_u64()
                .unwrap_or_default()
                == number
        );
        step.go_to("mail");
        step.commit(Value::Null).await?;
    }
    rig.wait_rows("").await
}

/// Proves: a signal that comes before the start of its saga does not hold that start up, and follows it.
#[tokio::test(flavor = "multi_thread")]
async fn a_start_passes_a_signal_that_has_come_too_early() -> anyhow::Result<()> {
    let rig = Rig::hosted(Server::postgres().await?).await?;
    let signal = r#"{"signal": {"key": 42, "name": "paid", "value": 7}}"#;
    rig.sql(&insert("saga.order", signal)).await?;
    rig.wait_rows("bad:1").await?;
    rig.sql(&insert("saga.order", r#"{"start": {"key": 42}}"#))
        .await?;
    rig.wait_rows("").await?;
    let steps = [
        SagaStep::wait("paid"),
        SagaStep::call("ship").timeout(DEADLINE),
    ];
    let (sagas, plan) = (rig.system.client.sagas(), SagaPlan::new("order", steps));
    let step = sagas.claim(&plan, DEADLINE).await?.context("no attempt")?;
    ensure!(step.results["paid"] == 7, "{:?}", step.results);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_rows_in_postgres() -> anyhow::Result<()> {
    only_what_must_wait_waits(Server::postgres().await?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_rows_in_mysql() -> anyhow::Result<()> {
    only_what_must_wait_waits(Server::mysql().await?).await
}

/// A database with the encoding SQL_ASCII stores any bytes, and cuts a text between any two.
#[tokio::test(flavor = "multi_thread")]
async fn a_row_that_is_not_utf_8_is_bad() -> anyhow::Result<()> {
    let server = Postgres::start(&[]).await?;
    let ascii = "update pg_database set encoding = pg_char_to_encoding('SQL_ASCII')";
    server.psql("postgres", &[ascii]).await?;
    let rig = Rig::hosted(Server::Postgres(server)).await?;
    let latin = r#"insert into triumvir_outbox (at, part) values
        ('events', '{"publish": [{"to": "orders.new", "data": "' || chr(233) || '"}]}')"#;
    let cut = insert("events", &format!("x{}", "é".repeat(5000)));
    for statement in [latin, &cut, &message("orders.new", "a", "é")] {
        rig.sql(statement).await?;
    }
    rig.wait_stream(&["é"]).await?;
    rig.wait_rows("bad:2").await?;
    let listed = rig.system.run_ok(&["outbox", "list", ORDERS]).await?.stdout;
    ensure!(listed.contains("xéé"), "{listed}");
    Ok(())
}

/// Row-level security hides rows without an error.
#[tokio::test(flavor = "multi_thread")]
async fn rows_that_a_policy_hides_are_a_finding() -> anyhow::Result<()> {
    let server = Postgres::start(&[]).await?;
    let role = "create role app in role pg_monitor, pg_signal_backend; grant all on schema public to app; \
                alter role postgres set role = app";
    server.psql("postgres", &[role]).await?;
    let rig = Rig::hosted(Server::Postgres(server)).await?;
    let hide = "alter table triumvir_outbox enable row level security, force row level security; \
                create policy writers on triumvir_outbox for insert with check (true)";
    rig.sql(hide).await?;
    rig.sql(&message("orders.new", "a", "hidden")).await?;
    rig.wait_finding("row-level security").await?;
    rig.sql("create policy relay on triumvir_outbox to app using (true)")
        .await?;
    rig.wait_stream(&["hidden"]).await?;
    let status = rig
        .system
        .run_ok(&["outbox", "status", ORDERS])
        .await?
        .stdout;
    ensure!(!status.contains("row-level security"), "{status}");
    Ok(())
}

/// Each bad row costs one abort, so they do not look like a broker that refuses everything.
#[tokio::test(flavor = "multi_thread")]
async fn the_broker_names_the_message_without_a_stream() -> anyhow::Result<()> {
    let rig = Rig::hosted(Server::postgres().await?).await?;
    let mut rows = vec![message("orders.new", "a", "good"); 40];
    rows.insert(30, message("nowhere", "b", "short"));
    rows.push(message("nowhere", "c", "a longer one"));
    rig.sql(&rows.join(";")).await?;
    rig.wait_rows("bad:2").await?;
    rig.wait_stream(&["good"; 40]).await?;
    // The leader records failures a moment after its answer.
    wait("the refusal to be listed", async || {
        let failed = rig.system.run_ok(&["list", "--failed"]).await?.stdout;
        Ok(failed.contains("message 31: ").then_some(()).ok_or(failed))
    })
    .await
}
