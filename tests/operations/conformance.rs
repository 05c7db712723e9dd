//! `triumvir conformance`: the participants of Triumvir keep their promises, and for a participant
//! with a bug the suite names the broken promise.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tokio::process::Command;
use tokio::time::{sleep, timeout};
use triumvir_testkit::{Mariadb, Nats, PortLease, Postgres, RabbitMq, Redis, is_mysql};
use triumvir_tests::{binary, path, remove_variables};

/// Only a suite that hangs takes as long.
const SUITE_MAX: Duration = Duration::from_secs(540);

/// Runs the suite with a file. Returns the result for each promise, and whether the exit status says
/// that all are kept.
async fn suite(
    file: &str,
    options: &[&str],
    variables: &[(&str, &str)],
) -> anyhow::Result<(Vec<serde_json::Value>, bool)> {
    suite_in(&tempfile::tempdir()?, file, options, variables).await
}

/// Like [`suite`], in a folder that may contain programs for the tests.
pub(crate) async fn suite_in(
    folder: &tempfile::TempDir,
    file: &str,
    options: &[&str],
    variables: &[(&str, &str)],
) -> anyhow::Result<(Vec<serde_json::Value>, bool)> {
    let path = folder.path().join("participant.toml");
    std::fs::write(&path, file)?;
    let mut command = Command::new(binary());
    command.args(["conformance", "--output", "json"]).arg(path);
    command.current_dir(folder.path());
    // The participant would refuse those of the tests, because they are no settings.
    remove_variables(&mut command);
    command.args(options).envs(variables.iter().copied());
    let output = command.stdin(Stdio::null()).kill_on_drop(true).output();
    let output = timeout(SUITE_MAX, output)
        .await
        .context("it does not end")??;
    let stdout = String::from_utf8(output.stdout)?;
    let results = stdout.lines().map(serde_json::from_str);
    let results: Vec<serde_json::Value> = results.collect::<Result<_, _>>()?;
    let status = output.status.code();
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(
        matches!(status, Some(0 | 7)),
        "{status:?}: {stdout}{stderr}"
    );
    Ok((results, status == Some(0)))
}

/// Runs the suite with the file that `--example` prints, and checks that every promise is kept. Those in
/// `untested` need a key that the file does not have.
async fn example(kind: &str, variables: &[(&str, &str)], untested: &[&str]) -> anyhow::Result<()> {
    some_of_example(kind, &[], variables, untested).await
}

/// The same with further options of the command.
async fn some_of_example(
    kind: &str,
    options: &[&str],
    variables: &[(&str, &str)],
    untested: &[&str],
) -> anyhow::Result<()> {
    let file = triumvir_tests::run(&["conformance", "--example", kind]).await?;
    // As the file for MariaDB says.
    let file = match is_mysql() {
        true => file.stdout.replace("mariadb $MARIADB", "mysql $MARIADB"),
        false => file.stdout,
    };
    let (results, kept) = suite(&file, options, variables).await?;
    ensure!(kept, "{results:#?}");
    let without = results.iter().filter(|result| result["result"] != "kept");
    let without: Vec<_> = without
        .filter_map(|result| result["promise"].as_str())
        .collect();
    ensure!(without == untested, "{results:#?}");
    Ok(())
}

#[tokio::test]
async fn a_key_value_participant_keeps_its_promises() -> anyhow::Result<()> {
    let untested = [
        "store-prepared",
        "store-committing",
        "by-hand",
        "abandoned",
        "reservations",
    ];
    example("kv", &[], &untested).await
}

#[tokio::test]
async fn a_postgres_database_keeps_its_promises() -> anyhow::Result<()> {
    let server = Postgres::start(&[]).await?;
    let url = server.url("postgres");
    example(
        "postgres",
        &[("TRIUMVIR_URL", &url)],
        &["reads", "reservations"],
    )
    .await
}

/// The promises for which the suite puts a journal back.
const JOURNAL: [&str; 3] = [
    "--only=crash-voting",
    "--only=crash-committed",
    "--only=crash-aborted",
];

#[tokio::test]
async fn a_copy_for_postgres_keeps_its_promises_when_writes_are_taken_back() -> anyhow::Result<()> {
    postgres_copy(&JOURNAL, &[]).await
}

#[tokio::test]
async fn soak_a_copy_for_postgres_keeps_its_promises() -> anyhow::Result<()> {
    postgres_copy(&[], &["reads", "reservations"]).await
}

async fn postgres_copy(options: &[&str], untested: &[&str]) -> anyhow::Result<()> {
    let server = Postgres::start(&[]).await?;
    let url = server.url("postgres");
    let variables = [("TRIUMVIR_URL", &*url), ("TRIUMVIR_JOURNAL", "database")];
    some_of_example("postgres", options, &variables, untested).await?;
    check_saved(&server).await
}

/// Checks that the suite has tested a copy.
async fn check_saved(server: &Postgres) -> anyhow::Result<()> {
    let saved = server
        .psql("postgres", &["select count(*) > 0 from saved_journal"])
        .await?;
    ensure!(saved.trim() == "t", "{saved}");
    Ok(())
}

#[tokio::test]
async fn soak_a_copy_for_nats_keeps_its_promises() -> anyhow::Result<()> {
    let (broker, server) = (Nats::start().await?, Postgres::start(&[]).await?);
    let path = with_path(&path("target/python/bin").canonicalize()?)?;
    let (url, journal) = (broker.url(), server.url("postgres"));
    let variables = [
        ("NATS_URL", &*url),
        ("TRIUMVIR_JOURNAL", &journal),
        ("PATH", &path),
    ];
    let untested = [
        "reads",
        "store-prepared",
        "store-committing",
        "by-hand",
        "abandoned",
        "reservations",
    ];
    example("nats", &variables, &untested).await?;
    check_saved(&server).await
}

#[tokio::test]
async fn soak_a_copy_for_a_service_keeps_its_promises() -> anyhow::Result<()> {
    let server = Postgres::start(&[]).await?;
    let other = payments(str::to_owned, &[], &server.url("postgres")).await?;
    let untested =
        ["reads", "by-hand", "abandoned"].map(|promise| format!("{promise}: not-tested"));
    ensure!(other == untested, "{other:?}");
    check_saved(&server).await
}

#[tokio::test]
async fn a_mariadb_or_mysql_database_keeps_its_promises() -> anyhow::Result<()> {
    mariadb("directory").await
}

#[tokio::test]
async fn soak_a_copy_for_mariadb_or_mysql_keeps_its_promises() -> anyhow::Result<()> {
    mariadb("database").await
}

async fn mariadb(journal: &str) -> anyhow::Result<()> {
    let mut server = Mariadb::start(&[]).await?;
    server.sql("create database conformance").await?;
    let url = server.url_as("root", "conformance");
    let port = server.address().port();
    let options = format!("--no-defaults --user=root --host=127.0.0.1 --port={port} conformance");
    let client = server.program_path("mariadb")?;
    let path = with_path(client.parent().context("a folder")?)?;
    let variables = [
        ("TRIUMVIR_URL", &*url),
        ("TRIUMVIR_JOURNAL", journal),
        ("MARIADB", &*options),
        ("PATH", &path),
    ];
    tokio::select! {
        tested = example("mariadb", &variables, &["reads", "abandoned", "reservations"]) => tested,
        failed = keep_running(&mut server) => failed,
    }
}

/// The variable PATH with another folder in front.
pub(crate) fn with_path(folder: &Path) -> anyhow::Result<String> {
    Ok(format!("{}:{}", folder.display(), std::env::var("PATH")?))
}

/// The promises that depend on the broker. Every look at its messages starts a Python program, so all promises would take
/// minutes.
const BROKER: [&str; 10] = [
    "--only",
    "commit",
    "--only",
    "hidden",
    "--only",
    "refusal",
    "--only",
    "crash-committed",
    "--only",
    "crash-aborted",
];

/// The file for a message broker looks at the messages with packages for Python.
pub(crate) async fn broker(kind: &str, variable: &str, url: &str) -> anyhow::Result<()> {
    let path = with_path(&path("target/python/bin").canonicalize()?)?;
    some_of_example(kind, &BROKER, &[(variable, url), ("PATH", &path)], &[]).await
}

#[tokio::test]
async fn nats_keeps_its_promises() -> anyhow::Result<()> {
    let server = Nats::start().await?;
    broker("nats", "NATS_URL", &server.url()).await
}

#[tokio::test]
async fn rabbitmq_keeps_its_promises() -> anyhow::Result<()> {
    let server = RabbitMq::start().await?;
    broker("rabbitmq", "AMQP_URL", &server.url()).await
}

#[tokio::test]
async fn redis_keeps_its_promises() -> anyhow::Result<()> {
    let server = Redis::start(&[]).await?;
    broker("redis", "REDIS_URL", &server.url()).await
}

#[tokio::test]
async fn webhooks_keep_their_promises() -> anyhow::Result<()> {
    let port = PortLease::take()?;
    let number = port.address().port().to_string();
    broker("webhook", "RECEIVER_PORT", &number).await
}

/// Tests payments.py, after `change` was made to it. Returns the promises that are not kept.
async fn payments(
    change: impl Fn(&str) -> String,
    options: &[&str],
    journal: &str,
) -> anyhow::Result<Vec<String>> {
    let folder = tempfile::tempdir()?;
    let service =
        std::fs::read_to_string(triumvir_tests::path("docs/examples/python/payments.py"))?;
    std::fs::write(folder.path().join("payments.py"), change(&service))?;
    let file = triumvir_tests::run(&["conformance", "--example", "service"]).await?;
    let port = PortLease::take()?;
    let file = file
        .stdout
        .replace("8080", &port.address().port().to_string());
    // The tests need the program in the path, like its users.
    let path = std::env::var("PATH")?;
    let program = binary();
    let program = program.parent().context("a folder")?.display();
    let path = format!("{program}:{path}");
    let variables = [("PATH", &*path), ("TRIUMVIR_JOURNAL", journal)];
    let (results, _) = suite_in(&folder, &file, options, &variables).await?;
    let mut other = Vec::new();
    for result in results.iter().filter(|result| result["result"] != "kept") {
        other.push(format!("{}: {}", result["promise"], result["result"]).replace('"', ""));
    }
    Ok(other)
}

#[tokio::test]
async fn the_service_in_the_documentation_keeps_its_promises() -> anyhow::Result<()> {
    let other = payments(str::to_owned, &[], "directory").await?;
    let untested =
        ["reads", "by-hand", "abandoned"].map(|promise| format!("{promise}: not-tested"));
    ensure!(other == untested, "{other:?}");
    Ok(())
}

/// Proves: a service may need longer for its start than its adapter waits for a `prepare`.
#[tokio::test]
async fn a_service_that_starts_slowly_breaks_no_promise() -> anyhow::Result<()> {
    let change = |service: &str| format!("import time; time.sleep(6)\n{service}");
    let other = payments(change, &["--only=crash-voting"], "directory").await?;
    ensure!(other.is_empty(), "{other:?}");
    Ok(())
}

/// Proves: the author of a service that forgets its reservations when it is killed learns this.
#[tokio::test]
async fn a_service_that_forgets_its_reservations_is_named() -> anyhow::Result<()> {
    let change = |service: &str| {
        let (start, lost) = (
            "    ThreadingHTTPServer(",
            " if paid else (500, {\"text\": \"the reservation is lost\"})",
        );
        assert!(service.contains(start) && service.contains(lost));
        let forget = "    with connect() as database:\n        \
                      database.execute(\"delete from payments where state = 'reserved'\")\n";
        let service = service.replace(start, &format!("{forget}{start}"));
        service.replace(lost, "")
    };
    let promises = ["--only", "hidden", "--only", "store-prepared"];
    let broken = payments(change, &promises, "directory").await?;
    ensure!(broken == ["store-prepared: broken"], "{broken:?}");
    Ok(())
}

#[tokio::test]
async fn a_service_that_reserves_after_the_abort_is_named() -> anyhow::Result<()> {
    let remember = "insert into payments values (?, '', 0, 'released') on conflict do nothing";
    let change = |service: &str| service.replace(remember, "select ?");
    let broken = payments(change, &["--only=reservations"], "directory").await?;
    assert_eq!(broken, ["reservations: broken"]);
    Ok(())
}

/// Proves: the suite sends a delayed `prepare` after a refusal. This service stores neither the refusal nor its `abort`.
#[tokio::test]
async fn a_service_that_reserves_after_its_refusal_is_named() -> anyhow::Result<()> {
    let change = |service: &str| {
        let skip =
            r#"lambda database, txn, _: (200, {}) if txn in REFUSED else abort(database, txn, _)"#;
        service
            .replace("abort(database, txn, None)", "REFUSED.add(txn)")
            .replace(
                r#""abort": abort}"#,
                &format!("\"abort\": {skip}}}\nREFUSED = set()"),
            )
    };
    let broken = payments(change, &["--only=reservations"], "directory").await?;
    assert_eq!(broken, ["reservations: broken"]);
    Ok(())
}

/// Starts the server again whenever it is killed, like a service manager.
async fn keep_running(server: &mut Mariadb) -> anyhow::Result<()> {
    loop {
        sleep(Duration::from_millis(100)).await;
        if server.sql("select 1").await.is_err() {
            server.restart().await?;
        }
    }
}

/// Runs the suite for the test participant with a bug. Returns the broken promises.
async fn broken(bug: &str, promises: &[&str]) -> anyhow::Result<Vec<String>> {
    broken_with("", bug, promises).await
}

/// The same, with further `keys` in the file.
async fn broken_with(keys: &str, bug: &str, promises: &[&str]) -> anyhow::Result<Vec<String>> {
    let counter = env!("CARGO_BIN_EXE_counter");
    let file = format!(
        "start = '{counter} {bug}'\n\
         add = 'add {{id}}'\n\
         refuse = 'refuse {{id}}'\n\
         count = 'cat $TRIUMVIR_DATA.store/{{id}} || true'\n\
         reserved = 'find $TRIUMVIR_DATA.store -name \"*.prepared\" | wc -l'\n{keys}"
    );
    let only: Vec<_> = promises.iter().flat_map(|name| ["--only", *name]).collect();
    let (results, kept) = suite(&file, &only, &[]).await?;
    let broken = results.iter().filter(|result| result["result"] == "broken");
    for result in broken.clone() {
        let details = &result["details"];
        let text = |name: &str| details[name].as_str().is_some_and(|text| !text.is_empty());
        ensure!(
            text("expected") && text("seen") && text("repeat"),
            "{result:#}"
        );
    }
    let broken: Vec<_> = broken
        .filter_map(|result| result["promise"].as_str())
        .collect();
    ensure!(kept == broken.is_empty(), "{results:#?}");
    Ok(broken.into_iter().map(str::to_owned).collect())
}

/// Proves: the suite accepts a store outside the data folder, also if a crash separates the two.
#[tokio::test]
async fn a_correct_participant_breaks_no_promise() -> anyhow::Result<()> {
    ensure!(broken("", &[]).await?.is_empty());
    Ok(())
}

/// Proves: a store need not look for the work that a crash has left without a vote. It gets an `abort`.
#[tokio::test]
async fn a_store_that_waits_for_its_abort_keeps_no_reservation() -> anyhow::Result<()> {
    assert_eq!(broken("waits-for-abort", &["reservations"]).await?, [""; 0]);
    Ok(())
}

/// Proves: only `receipts` keeps the commit in the journal. A store that is merely late gets the commit again.
#[tokio::test]
async fn a_late_store_that_applies_twice_is_named() -> anyhow::Result<()> {
    let broken = |keys| broken_with(keys, "applies-twice", &["crash-committed"]);
    assert_eq!(broken("late = 1").await?, ["crash-committed"]);
    assert_eq!(broken("receipts = true").await?, [""; 0]);
    Ok(())
}

/// Defines one test for each bug: the suite names the last of these promises, and no other.
macro_rules! bugs {
    ($($test:ident: $bug:literal, $kept:expr, $broken:literal;)*) => {$(
        #[tokio::test]
        async fn $test() -> anyhow::Result<()> {
            let promises = [&$kept[..], &[$broken]].concat();
            let broken = broken($bug, &promises).await?;
            ensure!(broken == [$broken], "{broken:?}");
            Ok(())
        }
    )*};
}

bugs! {
    a_reservation_that_is_left_behind_is_named:
        "keeps-aborted", ["abort"], "reservations";
    prepared_work_forgotten_at_a_restart_is_named:
        "forgets-prepared", ["together", "repeats"], "crash-prepared";
    a_vote_before_the_work_is_durable_is_named:
        "votes-early", ["hidden"], "crash-prepared";
    a_commit_applied_twice_is_named:
        "applies-twice", ["repeats", "crash-prepared"], "crash-committed";
    locks_released_before_the_decision_are_named:
        "unlocks-early", ["hidden", "crash-prepared"], "isolation";
    refused_work_that_leaves_a_trace_is_named:
        "applies-refused", ["abort", "isolation"], "refusal";
    changes_visible_before_the_commit_are_named:
        "shows-prepared", ["commit"], "hidden";
}
