//! A database with an outbox, a stream, and a cluster between them.

use std::fs::File;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Error, ensure};
use serde_json::Value;
use tokio::process::Command;
use triumvir_testkit::{Mariadb, Postgres, is_mysql};
use triumvir_tests::{DEADLINE, Setup, System, run, wait};
use triumvir_transport::Role;

use super::broker::Broker;
use crate::brokers::nats::{EVENTS, Shop};

pub(super) const ORDERS: &str = "orders";
/// So short that NATS recognises no repetition.
const NO_WINDOW: Duration = Duration::from_millis(100);

pub(crate) enum Server {
    Postgres(Postgres),
    Mysql(Mariadb),
}

impl Server {
    /// It allows no prepared transactions, as by default.
    pub(crate) async fn postgres() -> anyhow::Result<Self> {
        let server = Postgres::start(&[("max_prepared_transactions", "0")]);
        Ok(Self::Postgres(server.await?))
    }

    /// Its sessions see uncommitted rows, unless they say otherwise. In MySQL, its user lacks the right that XA needs.
    pub(crate) async fn mysql() -> anyhow::Result<Self> {
        let server = Mariadb::start(&["--transaction-isolation=READ-UNCOMMITTED"]).await?;
        let user = "create database orders; create user app; grant all on orders.* to app";
        server.sql(user).await?;
        Ok(Self::Mysql(server))
    }

    pub(crate) async fn session(&self) -> anyhow::Result<Session> {
        let url = self.url();
        Ok(match self {
            Self::Postgres(_) => {
                let console = triumvir_postgres::Console::connect(&url, DEADLINE).await;
                Session::Postgres(console.map_err(Error::msg)?.into())
            }
            Self::Mysql(_) => {
                let console = triumvir_mariadb::Console::connect(&url, DEADLINE).await;
                Session::Mysql(console.map_err(Error::msg)?.into())
            }
        })
    }

    /// Dumps the database into `file`, or loads that `back` into it.
    pub(crate) async fn dump(&self, file: &Path, back: bool) -> anyhow::Result<()> {
        let mut command = match self {
            Self::Postgres(own) => {
                let (program, options) = match back {
                    true => ("psql", ["--single-transaction", "--set=ON_ERROR_STOP=1"]),
                    false => ("pg_dump", ["--clean", "--if-exists"]),
                };
                let mut command = Command::new(own.program_path(program));
                command.args(options).arg(self.url());
                command
            }
            Self::Mysql(own) => {
                let program = if back { "mariadb" } else { "mariadb-dump" };
                let mut command = Command::new(own.program_path(program)?);
                let port = format!("-P{}", own.address().port());
                command.args(["--no-defaults", "-h127.0.0.1", &port, "-uapp", ORDERS]);
                // MySQL 9 has GTIDs by default, and only an administrator could load a dump with them.
                command.args((is_mysql() && !back).then_some("--set-gtid-purged=OFF"));
                command
            }
        };
        match back {
            true => command.stdin(File::open(file)?).stdout(Stdio::null()),
            false => command.stdout(File::create(file)?),
        };
        let running = command.stderr(Stdio::piped()).spawn()?;
        let output = running.wait_with_output().await?;
        let reason = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{command:?}: {reason}");
        Ok(())
    }

    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Postgres(_) => "postgres",
            Self::Mysql(_) => "mysql",
        }
    }

    pub(crate) fn url(&self) -> String {
        match self {
            Self::Postgres(server) => server.url("postgres"),
            Self::Mysql(server) => server.url_as("app", ORDERS),
        }
    }

    /// The number of the database's own journal, as its row of the state has it.
    pub(crate) async fn journal_number(&self) -> anyhow::Result<Vec<Vec<String>>> {
        let query = "select value from triumvir_participant p where name = 'orders' and part = 'journal' and p.key = 'number'";
        self.session().await?.run(query).await
    }

    /// Waits until that is no longer `before`.
    pub(crate) async fn wait_number_raised(&self, before: &[Vec<String>]) -> anyhow::Result<()> {
        wait("a higher number", async || {
            let now = self.journal_number().await?;
            Ok((now != before).then_some(()).ok_or(now))
        })
        .await
    }
}

/// A connection of the application.
pub(crate) enum Session {
    Postgres(Box<triumvir_postgres::Console>),
    Mysql(Box<triumvir_mariadb::Console>),
}

impl Session {
    pub(crate) async fn run(&mut self, statements: &str) -> anyhow::Result<Vec<Vec<String>>> {
        Ok(match self {
            Self::Postgres(console) => console.rows(statements).await?,
            // The adapter's sessions are closed when they are idle.
            Self::Mysql(console) => {
                let statements = format!("set wait_timeout = 3600; {statements}");
                console.rows(&statements).await?
            }
        })
    }
}

pub(crate) struct Rig {
    /// Declared before the servers, so that it ends first.
    pub(crate) system: System,
    pub(super) server: Server,
    pub(super) broker: Broker,
}

pub(crate) fn insert(at: &str, part: &str) -> String {
    format!("insert into triumvir_outbox (at, part) values ('{at}', '{part}')")
}

pub(crate) fn message(to: &str, key: &str, data: &str) -> String {
    let part = format!(r#"{{"publish": [{{"to": "{to}", "key": "{key}", "data": "{data}"}}]}}"#);
    insert(EVENTS, &part)
}

impl Rig {
    pub(crate) async fn hosted(server: Server) -> anyhow::Result<Self> {
        let setup = Setup::new().hosted(&[ORDERS]);
        let flags = ["--outbox", "orders=events,saga.order", "--sagas-max", "1"];
        Self::start(server, setup.replicas_with(&flags)).await
    }

    pub(super) async fn apart(server: Server) -> anyhow::Result<Self> {
        let flags = ["--journal", "database", "--outbox", EVENTS];
        Self::start(server, Setup::new().args_of(ORDERS, &flags)).await
    }

    pub(super) async fn start(server: Server, setup: Setup) -> anyhow::Result<Self> {
        Self::with(server, Broker::nats(NO_WINDOW).await?, setup).await
    }

    pub(super) async fn with(server: Server, broker: Broker, setup: Setup) -> anyhow::Result<Self> {
        let urls = [
            (ORDERS.to_owned(), server.url()),
            (EVENTS.to_owned(), broker.url()),
        ];
        let cluster = setup.databases(urls).cluster()?;
        cluster.issue(Role::Client, "orders-outbox")?;
        let kind = server.kind();
        let table: Value = serde_json::from_str(&run(&["outbox", "table", kind]).await?.stdout)?;
        let system = System::of(cluster)?;
        let mut rig = Self {
            system,
            server,
            broker,
        };
        rig.sql(table["sql"].as_str().context("no statement")?)
            .await?;
        rig.system.restart_missing().await?;
        Ok(rig)
    }

    pub(super) async fn session(&self) -> anyhow::Result<Session> {
        self.server.session().await
    }

    pub(crate) async fn sql(&self, statements: &str) -> anyhow::Result<Vec<Vec<String>>> {
        let mut session = self.session().await?;
        session
            .run("set session transaction isolation level read committed")
            .await?;
        session.run(statements).await
    }

    /// Waits until the table has so many rows in each state, such as `bad:1 ready:2`.
    pub(crate) async fn wait_rows(&self, wanted: &str) -> anyhow::Result<()> {
        let query =
            "select concat(state, ':', count(*)) from triumvir_outbox group by state order by 1";
        wait(wanted, async || {
            let found = self.sql(query).await?.concat().join(" ");
            Ok((found == wanted).then_some(()).ok_or(found))
        })
        .await
    }

    /// Waits until the relay has removed its last batch from the journal.
    pub(super) async fn wait_no_batch(&self) -> anyhow::Result<()> {
        let query = "select 1 from triumvir_participant where part = 'outbox_batches'";
        wait("the last batch to be cleared", async || {
            let found = self.sql(query).await?;
            Ok(found.is_empty().then_some(()).ok_or(found))
        })
        .await
    }

    /// Waits until the stream has exactly these messages, in this order.
    pub(crate) async fn wait_stream(&self, wanted: &[impl AsRef<str>]) -> anyhow::Result<()> {
        let wanted: Vec<_> = wanted.iter().map(AsRef::as_ref).collect();
        wait(&format!("{wanted:?}"), async || {
            let stored = Shop::stored(&self.broker.url()).await?.into_iter();
            let stored: Vec<_> = stored.map(|(_, data)| data).collect();
            Ok((stored == wanted).then_some(()).ok_or(stored))
        })
        .await
    }

    /// Runs `triumvir outbox`, for the database.
    pub(super) async fn outbox(&self, verb: &str, rest: &[&str]) -> anyhow::Result<Value> {
        let words = [&["outbox", verb, ORDERS], rest].concat();
        Ok(serde_json::from_str(
            &self.system.run_ok(&words).await?.stdout,
        )?)
    }

    /// Adds the columns for the earliest time and for kept rows.
    pub(super) async fn extend(&self) -> anyhow::Result<()> {
        let printed = run(&["outbox", "migration", self.server.kind()]).await?;
        let printed: Value = serde_json::from_str(&printed.stdout)?;
        let statements = printed["sql"].as_str().context("no statement")?;
        self.sql(statements).await.map(drop)
    }

    pub(super) async fn wait_finding(&self, kind: &str) -> anyhow::Result<()> {
        self.system.wait_finding(kind).await
    }
}
