//! A run with every kind of participant: databases, message brokers and a service.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;
use tokio::process::Command;
use triumvir_chaos::faults::{Role, Schedule};
use triumvir_testkit::{
    Mariadb, Nats, PortLease, Postgres, Process, ProcessGroup, RabbitMq, Redis,
};
use triumvir_tests::{Setup, System, path};

const SECRET: &str = "whsec_MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";

/// The command names the second statement if the table is missing.
pub(super) const DEPOT: &str = "create database depot; create table depot.triumvir_chaos (id varchar(100) \
    character set ascii collate ascii_bin primary key, number bigint, list text)";

const STREAM: &str = "import asyncio, nats, sys
async def main():
    client = await nats.connect(sys.argv[1])
    stream = client.jetstream()
    if sys.argv[2] == 'create':
        await stream.add_stream(name='chaos', subjects=['chaos.>'])
    else:
        info = await stream.stream_info('chaos', subjects_filter='>')
        for subject, count in (info.state.subjects or {}).items():
            print(*[subject.split('.')[1]] * count)
    await client.close()
asyncio.run(main())";

const QUEUE: &str = "import pika, sys
channel = pika.BlockingConnection(pika.URLParameters(sys.argv[1])).channel()
if sys.argv[2] == 'create':
    channel.queue_declare('chaos', durable=True)
else:
    while (message := channel.basic_get('chaos'))[0]:
        print(message[2].decode())";

const PAYMENTS: &str = "import sqlite3, sys
paid = sqlite3.connect(sys.argv[1]).execute(\"select account from payments where state = 'paid'\")
print(*(account for account, in paid))";

/// Writes a Python program. Returns the command that runs it for `store`.
fn program(folder: &TempDir, name: &str, text: &str, store: &str) -> anyhow::Result<String> {
    let file = folder.path().join(format!("read-{name}.py"));
    std::fs::write(&file, text)?;
    let python = path("target/python/bin/python");
    Ok(format!("{} {} {store}", python.display(), file.display()))
}

/// Writes the file that says how to use a participant. Returns the value of `--other`.
fn other(
    folder: &TempDir,
    name: &str,
    once: bool,
    add: &str,
    list: &str,
) -> anyhow::Result<String> {
    let file = folder.path().join(name).with_extension("toml");
    std::fs::write(
        &file,
        format!("once = {once}\nadd = '{add}'\nlist = '{list}'\n"),
    )?;
    Ok(format!("{name}={}", file.display()))
}

async fn shell(line: &str) -> anyhow::Result<()> {
    let output = Command::new("sh").args(["-c", line]).output().await?;
    ensure!(output.status.success(), "{line}: {output:?}");
    Ok(())
}

/// The service of the documentation.
fn payments(folder: &Path) -> anyhow::Result<(Process, ProcessGroup, PortLease)> {
    let (port, group) = (PortLease::take()?, ProcessGroup::new()?);
    let mut service = Command::new(path("target/python/bin/python"));
    service.arg(path("docs/examples/python/payments.py").canonicalize()?);
    service.arg(port.address().port().to_string());
    service.env("TRIUMVIR_SECRET", SECRET).current_dir(folder);
    let log: PathBuf = folder.join("payments.log");
    Ok((Process::spawn(&mut service, &group, &log)?, group, port))
}

/// A seed whose run begins with the kill of a participant and a partition, and leaves most of its time to commits.
fn seed() -> anyhow::Result<String> {
    let limit = Duration::from_secs(3);
    let fits = |seed: &u64| {
        let first: Vec<_> = Schedule::new(*seed, false).take(3).collect();
        (first[0].kind, first[1].kind) == ("kill", "partition")
            && first[0].role == Role::Participant
            && first.iter().all(|one| one.lasts < limit)
            && first[..2].iter().all(|one| one.pause > limit)
    };
    Ok((0..).find(fits).context("no seed")?.to_string())
}

/// Proves: while processes are killed and cut off, each transaction is at all of its participants or at none, whatever
/// they are. Those that promise it have nothing twice. With MySQL in place of MariaDB, too.
#[tokio::test(flavor = "multi_thread")]
async fn every_kind_with_mariadb_or_mysql_gets_a_good_verdict() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let (postgres, mariadb) = tokio::try_join!(Postgres::start(&[]), Mariadb::start(&[]))?;
    let (nats, rabbitmq) = tokio::try_join!(Nats::start(), RabbitMq::start())?;
    let redis = Redis::start(&[]).await?;
    let (_service, _group, port) = payments(folder.path())?;
    mariadb.sql(DEPOT).await?;
    let stream = program(&folder, "stream", STREAM, &nats.url())?;
    let queue = program(&folder, "queue", QUEUE, &rabbitmq.url())?;
    for store in [&stream, &queue] {
        shell(&format!("{store} create")).await?;
    }
    let data = folder.path().join("payments.db");
    let paid = program(&folder, "paid", PAYMENTS, &data.to_string_lossy())?;
    let publish =
        |to: &str, data: &str| format!(r#"{{"publish":[{{"to":"{to}","data":"{data}"}}]}}"#);
    let pay = r#"{"request":{"account":"{txn}","amount":1}}"#;
    let job = publish("list:chaos", "{txn}");
    let jobs = format!("redis-cli -u {} lrange chaos 0 -1", redis.url());
    let others = [
        other(
            &folder,
            "events",
            true,
            &publish("chaos.{txn}", ""),
            &format!("{stream} list"),
        )?,
        other(
            &folder,
            "letters",
            false,
            &publish("chaos", "{txn}"),
            &format!("{queue} list"),
        )?,
        other(&folder, "till", true, pay, &paid)?,
        other(&folder, "jobs", true, &job, &jobs)?,
    ];

    let setup = Setup::production()
        .environment("TRIUMVIR_ALLOW_CHAOS", "true")
        .environment("TRIUMVIR_ALLOW_SQL", "true")
        .environment("TRIUMVIR_SECRET", SECRET)
        .database("ledger", postgres.url("postgres"))
        .database("depot", mariadb.url_as("root", "depot"))
        .database("events", nats.url())
        .database("letters", rabbitmq.url())
        .database("jobs", redis.url())
        .database("till", format!("http://{}/triumvir", port.address()));
    let system = System::start_with(setup).await?;
    let report = folder.path().join("chaos");
    let report = report.to_string_lossy();
    let with_data = ["orders", "ledger", "depot"].map(|name| ["--at", name]);
    let others = others.each_ref().map(|other| ["--other", other]);
    let settings = ["chaos", "--for", "30s", "--rate", "50", "--folder", &report];
    let seed = seed()?;
    let line = [
        &settings[..],
        &["--seed", &seed],
        with_data.as_flattened(),
        others.as_flattened(),
    ]
    .concat();
    let output = system.run(&line).await?;
    ensure!(output.status == Some(0), "{output:?}");
    let verdict: serde_json::Value = serde_json::from_str(&output.stdout)?;
    ensure!(
        verdict["counts"]["committed"].as_u64() > Some(50),
        "{verdict}"
    );
    Ok(())
}
