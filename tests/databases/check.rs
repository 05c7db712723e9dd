//! `triumvir check` on machines and servers that are not set up. An administrator runs what it prints.

mod machine;

use std::fs;
use std::net::TcpListener;

use anyhow::ensure;
use triumvir_testkit::{Mariadb, Postgres, Redis, is_mysql};

use self::machine::Machine;

/// The database `orders`, and a broker that has its journal there and gets the rows of its outbox.
fn shop(database: &str, broker: &str) -> String {
    format!(
        "[adapters]\nallow_sql = true\n[database.orders]\nurl = \"{database}\"\n\
         [participant.events]\nkind = \"redis\"\nurl = \"{broker}\"\njournal = \"orders\"\n\
         [outbox]\norders = [\"events\"]\n"
    )
}

const ROW: &str = r#"insert into triumvir_outbox (at, part) values ('events', '{"publish": [{"to": "stream:placed", "data": "book"}]}')"#;

/// The check passes, a replica commits and relays the [`ROW`], and the check passes beside it.
async fn works(machine: &Machine, broker: &Redis) -> anyhow::Result<()> {
    machine.check(&[]).await?.passes()?;
    let _replica = machine.start()?;
    machine
        .until(&["commit", "--at", "orders", "--sql", "select 1"])
        .await?;
    triumvir_tests::wait("the row at the broker", async || {
        let count = broker.command(&["XLEN", "placed"]).await?;
        Ok((count.trim() == "1").then_some(()).ok_or(count))
    })
    .await?;
    machine.check(&["--running"]).await?.passes()
}

/// Proves: one check names all that PostgreSQL lacks, and changes nothing. Its statements are enough, also for names that
/// need quotes, and for tables that exist already.
#[tokio::test(flavor = "multi_thread")]
async fn the_printed_statements_set_up_postgres() -> anyhow::Result<()> {
    let settings = [
        ("max_prepared_transactions", "0"),
        ("track_activities", "off"),
    ];
    let (mut server, broker) = (Postgres::start(&settings).await?, Redis::start(&[]).await?);
    server
        .psql(
            "postgres",
            &[
                "create database orders",
                r#"create role "O'Neil ""x""" login"#,
            ],
        )
        .await?;
    let harden = [
        "revoke all on schema public from public",
        "revoke execute on function pg_control_system() from public",
    ];
    server.psql("orders", &harden).await?;
    let url = server.url_as("O%27Neil%20%22x%22", "orders");
    let other = format!("[database.stock]\nurl = \"{url}?journal_schema=Own%20Place\"\n");
    let machine = Machine::new(&(shop(&url, &broker.url()) + &other)).await?;

    let written =
        ["select (select count(*) from pg_class), (select count(*) from pg_largeobject_metadata)"];
    let before = server.psql("orders", &written).await?;
    let report = machine.check(&[]).await?;
    ensure!(server.psql("orders", &written).await? == before && !machine.path("data").exists());
    report.has(
        "participant orders",
        "warning",
        &["only the outbox works", "track_activities"],
    )?;
    report.has(
        "participant orders",
        "missing",
        &[
            "GRANT CREATE ON SCHEMA",
            "pg_control_system",
            "triumvir_outbox",
        ],
    )?;
    report.has(
        "participant stock",
        "missing",
        &["max_prepared_transactions", "Own Place"],
    )?;
    let table = machine.table().await?;
    ensure!(
        report
            .statements()
            .iter()
            .all(|one| table.contains(&format!("\n{one};\n"))),
        "{table}"
    );
    server.psql("orders", &report.statements()).await?;
    server.stop().await?;
    server.restart().await?;
    server.psql("orders", &[ROW]).await?;
    works(&machine, &broker).await?;
    existing_tables_are_checked(&server, &machine).await
}

async fn existing_tables_are_checked(server: &Postgres, machine: &Machine) -> anyhow::Result<()> {
    let take = [
        r#"revoke update, delete on triumvir_journal, triumvir_outbox from "O'Neil ""x""""#,
        "alter table triumvir_outbox enable row level security",
    ];
    server.psql("orders", &take).await?;
    let report = machine.check(&["--running"]).await?;
    report.has(
        "participant orders",
        "missing",
        &["UPDATE, DELETE on public.triumvir_journal", "CREATE POLICY"],
    )?;
    server.psql("orders", &report.statements()).await?;
    machine.check(&["--running"]).await?.passes()?;
    server
        .psql("orders", &["alter table triumvir_outbox drop created"])
        .await?;
    machine
        .check(&["--running"])
        .await?
        .has("participant orders", "missing", &["created"])
}

/// Proves: the same for MariaDB and MySQL, with a user that has no right at all in its database.
#[tokio::test(flavor = "multi_thread")]
async fn the_printed_statements_set_up_mysql() -> anyhow::Result<()> {
    let mut flags = vec![
        "--log-bin",
        "--sync-binlog=0",
        "--innodb-flush-log-at-trx-commit=2",
        "--max-allowed-packet=1M",
    ];
    flags.extend(is_mysql().then_some("--xa-detach-on-prepare=OFF"));
    let (server, broker) = (Mariadb::start(&flags).await?, Redis::start(&[]).await?);
    let given = "create user `o'neil`; create database `my-shop`; create database `order`; \
        grant select on `order`.* to `o'neil`; create table `order`.`old ``one` (a int) engine = MyISAM; \
        create table `order`.`group` (a int) engine = MyISAM";
    server.sql(given).await?;
    let machine = Machine::new(&shop(&server.url_as("o%27neil", "my-shop"), &broker.url())).await?;

    let report = machine.check(&[]).await?;
    let wanted = [
        "sync_binlog",
        "innodb_flush_log",
        "max_allowed_packet",
        "triumvir_branch",
        "triumvir_outbox",
    ];
    report.has("participant orders", "missing", &wanted)?;
    let mut wanted = vec!["only the outbox works", "order.group"];
    wanted.extend(is_mysql().then_some("XA_RECOVER_ADMIN"));
    report.has("participant orders", "warning", &wanted)?;
    server.sql(&report.statements().join(";")).await?;
    machine.check(&[]).await?.passes()?;
    ensure!(server.sql("show tables in `my-shop`").await? == "triumvir_outbox");
    server.sql(&format!("use `my-shop`; {ROW}")).await?;
    works(&machine, &broker).await?;

    for right in ["SELECT", "INSERT", "UPDATE", "DELETE"] {
        server
            .sql(&format!(
                "revoke {right} on `my-shop`.triumvir_journal from `o'neil`"
            ))
            .await?;
        let report = machine.check(&["--running"]).await?;
        report.has(
            "participant orders",
            "missing",
            &[&format!("lacks {right} on")],
        )?;
        server.sql(&report.statements().join(";")).await?;
    }
    machine.check(&["--running"]).await?.passes()
}

/// Proves: one check names all faults of a machine, also while servers hang, and prints no password.
#[tokio::test(flavor = "multi_thread")]
async fn all_faults_of_a_machine_are_named_at_once() -> anyhow::Result<()> {
    let silent = TcpListener::bind("127.0.0.1:0")?;
    let at = silent.local_addr()?;
    let tables = shop(
        &format!("postgres://app:hunter2@{at}/orders"),
        &format!("redis://:hunter2@{at}"),
    );
    let others = format!(
        "[database.stock]\nurl = \"mysql://app:hunter2@{at}/stock\"\n[database.lost]\nurl_file = \"lost.url\"\n"
    );
    let machine = Machine::new(&(tables + &others)).await?;
    fs::write(machine.path("data"), "")?;
    fs::copy(
        machine.path("ca/replica-2/tls.key"),
        machine.path("ca/replica-1/tls.key"),
    )?;
    let _taken = TcpListener::bind(machine.address())?;
    // No resolver sends a question for so long a label.
    let members = format!(
        "--initial-cluster=1={},2={}.invalid:7401",
        machine.address(),
        "x".repeat(70)
    );
    let report = machine
        .check(&[
            "--replica=1",
            &members,
            "--retention=0s",
            "--adapters-call-timeout=1s",
        ])
        .await?;
    for (subject, words) in [
        ("settings", "retention"),
        ("certificate", "cannot be used"),
        ("data directory", "not a directory"),
        ("ports", "cannot listen"),
        ("replica 2", "cannot be resolved"),
        ("participant events", "cannot use the broker"),
        ("participant orders", "cannot log in"),
        ("participant stock", "cannot log in"),
        ("participant lost", "the file with the URL"),
    ] {
        report.has(subject, "missing", &[words])?;
    }
    ensure!(!format!("{report:?}").contains("hunter2"), "{report:?}");
    Ok(())
}

/// Proves: the check notices a replica that runs, a peer with another CA, and the data directory of another replica.
#[tokio::test(flavor = "multi_thread")]
async fn what_belongs_to_another_process_is_noticed() -> anyhow::Result<()> {
    let (machine, stranger) = (Machine::new("").await?, Machine::new("").await?);
    let mut replica = machine.start()?;
    machine.until(&["list"]).await?;
    let report = machine.check(&[]).await?;
    report.has("ports", "missing", &["--running"])?;
    report.has("data directory", "missing", &["--running"])?;
    let both = format!(
        "--initial-cluster=1={},2={}",
        stranger.address(),
        machine.address()
    );
    stranger
        .check(&[&both])
        .await?
        .has("replica 2", "missing", &["same CA"])?;

    replica.signal(nix::sys::signal::Signal::SIGKILL)?;
    replica.wait().await?;
    let before = fs::read(machine.path("data/triumvir.redb"))?;
    machine.check(&[]).await?.passes()?;
    let report = machine.check(&[&both, "--tls=ca/replica-2"]).await?;
    report.has("data directory", "missing", &["belongs to replica 1"])?;
    let report = machine.check(&["--cluster=staging"]).await?;
    report.has("data directory", "missing", &["staging"])?;
    report.has("certificate", "missing", &["staging"])?;
    ensure!(fs::read(machine.path("data/triumvir.redb"))? == before);
    Ok(())
}

/// Proves: a file from Windows passes, and one with a misspelt key gets a report, too.
#[tokio::test(flavor = "multi_thread")]
async fn files_are_read_as_the_replica_reads_them() -> anyhow::Result<()> {
    let machine = Machine::new("").await?;
    let file = machine.path("server.toml");
    let text = format!(
        "\u{feff}{}",
        fs::read_to_string(&file)?.replace('\n', "\r\n")
    );
    let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.as_bytes(), &wide] {
        fs::write(&file, bytes)?;
        machine.check(&[]).await?.passes()?;
    }
    fs::write(&file, text + "retension = \"1h\"")?;
    machine
        .check(&[])
        .await?
        .has("settings", "missing", &["retension"])
}
