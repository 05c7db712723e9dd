//! A cluster that hosts the database `stock`, which each replica reaches through a relay of its own. The orders are in a
//! key-value store.

use std::net::SocketAddr;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tokio::process::{Child, Command};
use tokio::task::JoinHandle;
use triumvir_client::{CommitError, Committed, StatusResponse, TxnId, draw_txn, put, sql};
use triumvir_testkit::{Entrance, Mariadb, Postgres, ProcessName, Relay};
use triumvir_tests::{DEADLINE, Setup, System, orders, replicas, wait};

pub(crate) const PASSWORD: &str = "open-sesame";
/// Between two orders of a series.
const PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Postgres,
    Mariadb,
}

impl Kind {
    pub(crate) fn pick<T>(self, postgres: T, mariadb: T) -> T {
        match self {
            Self::Postgres => postgres,
            Self::Mariadb => mariadb,
        }
    }
}

/// A server with the user `app`, who must give a password.
pub(crate) enum Server {
    Postgres(Postgres),
    Mariadb(Mariadb),
}

impl Server {
    /// Starts one with an empty `database`.
    pub(crate) async fn start(kind: Kind, database: &str) -> anyhow::Result<Self> {
        if kind == Kind::Mariadb {
            let server = Mariadb::start(&["--log-bin=log", "--sync-binlog=1"]).await?;
            let create = format!(
                "create database {database}; create user app identified by '{PASSWORD}'; grant all on {database}.* to app"
            );
            server.sql(&create).await?;
            return Ok(Self::Mariadb(server));
        }
        let server = Postgres::start(&[]).await?;
        let rules = "host all postgres 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 password\n";
        server.write("pg_hba.conf", rules)?;
        let role =
            format!("set password_encryption = md5; create role app login password '{PASSWORD}'");
        let create = format!("create database {database} owner app");
        server
            .psql("postgres", &[&role, &create, "select pg_reload_conf()"])
            .await?;
        Ok(Self::Postgres(server))
    }

    pub(crate) fn address(&self) -> SocketAddr {
        match self {
            Self::Postgres(server) => server.address(),
            Self::Mariadb(server) => server.address(),
        }
    }

    /// The URL of `database` for `app`, if the server is reached at `address`.
    pub(crate) fn url(&self, address: SocketAddr, database: &str) -> String {
        match self {
            Self::Postgres(_) => format!("postgres://app:{PASSWORD}@{address}/{database}"),
            Self::Mariadb(_) => format!("mysql://app:{PASSWORD}@{address}/{database}"),
        }
    }

    /// Runs SQL in `database`, as an administrator.
    pub(crate) async fn sql(&self, database: &str, text: &str) -> anyhow::Result<String> {
        Ok(match self {
            Self::Postgres(server) => server.psql(database, &[text]).await?,
            Self::Mariadb(server) => server.sql(&format!("use {database}; {text}")).await?,
        })
    }

    /// A command for a shell that runs the SQL of its input in `database`, or that dumps it.
    fn program(&self, database: &str, dumps: bool) -> anyhow::Result<String> {
        Ok(match self {
            Self::Postgres(server) => {
                let program = server.program_path(if dumps { "pg_dump" } else { "psql" });
                format!(
                    "'{}' {}",
                    program.display(),
                    self.url(server.address(), database)
                )
            }
            Self::Mariadb(server) => {
                let program =
                    server.program_path(if dumps { "mariadb-dump" } else { "mariadb" })?;
                let (program, port) = (program.display(), server.address().port());
                let options = if dumps {
                    "--single-transaction"
                } else {
                    "--unbuffered"
                };
                format!(
                    "'{program}' --no-defaults {options} -h 127.0.0.1 -P {port} -u app -p{PASSWORD} {database}"
                )
            }
        })
    }

    /// Loads a dump of its database `stock` into `database` of the server `to`.
    pub(crate) async fn dump_into(&self, to: &Self, database: &str) -> anyhow::Result<()> {
        let pipe = format!(
            "{} | {}",
            self.program("stock", true)?,
            to.program(database, false)?
        );
        let output = Command::new("bash")
            .args(["-o", "pipefail", "-c", &pipe])
            .output()
            .await?;
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    }
}

type Told = Result<Committed, CommitError>;

pub(crate) struct Rig {
    /// Declared before the server, so that it ends first.
    pub(crate) system: System,
    pub(crate) server: Server,
    kind: Kind,
    relays: Vec<Relay>,
    /// All orders, and what their clients are told.
    begun: Vec<(TxnId, JoinHandle<Told>)>,
    told: Vec<(TxnId, Told)>,
}

/// The settings of a cluster that hosts the database at `url`.
pub(crate) fn setup(url: String) -> Setup {
    let setup = Setup::new().database("stock", url).hosted(&["stock"]);
    setup.replicas_with(&["--adapters-allow-sql", "--away-after", "3s"])
}

impl Rig {
    pub(crate) async fn start(kind: Kind) -> anyhow::Result<Self> {
        let server = Server::start(kind, "stock").await?;
        let table = "create table taken (txn char(36))";
        server
            .sql(
                "stock",
                &format!("{} {table}", kind.pick("set role app;", "")),
            )
            .await?;
        let mut cluster = setup(String::new()).cluster()?;
        let mut relays = Vec::new();
        for replica in replicas() {
            let relay = Relay::start(server.address(), Duration::ZERO)?;
            cluster.set_database("stock", server.url(relay.address(), "stock"));
            cluster.restart(&replica)?;
            relays.push(relay);
        }
        cluster.restart(&orders())?;
        cluster.wait_ready().await?;
        let mut rig = Self {
            system: System::of(cluster)?,
            server,
            kind,
            relays,
            begun: Vec::new(),
            told: Vec::new(),
        };
        rig.wait_healthy().await?;
        Ok(rig)
    }

    pub(crate) async fn sql(&self, text: &str) -> anyhow::Result<String> {
        self.server.sql("stock", text).await
    }

    /// Runs SQL that may change the server's settings.
    pub(crate) async fn administer(&self, text: &str) -> anyhow::Result<()> {
        match &self.server {
            Server::Postgres(server) => {
                let writable = "set default_transaction_read_only = off";
                server
                    .psql("stock", &[writable, text, "select pg_reload_conf()"])
                    .await?
            }
            Server::Mariadb(_) => self.sql(text).await?,
        };
        Ok(())
    }

    pub(crate) async fn set_password(&self, password: &str) -> anyhow::Result<()> {
        let change = self
            .kind
            .pick("alter role app password", "alter user app identified by");
        self.administer(&format!("{change} '{password}'")).await
    }

    /// Ends all sessions of `app`.
    pub(crate) async fn end_sessions(&self) -> anyhow::Result<()> {
        let terminate =
            "select pg_terminate_backend(pid) from pg_stat_activity where usename = 'app'";
        self.administer(self.kind.pick(terminate, "kill user app"))
            .await
    }

    /// Returns a client whose session has locked the journal.
    pub(crate) async fn lock_journal(&self) -> anyhow::Result<Child> {
        let lock = self.kind.pick(
            "begin; lock table triumvir_participant, triumvir_journal;",
            "lock tables triumvir_participant write, triumvir_journal write;",
        );
        let pipe = format!(
            "(echo '{lock}'; cat) | {}",
            self.server.program("stock", false)?
        );
        let mut client = Command::new("sh");
        client
            .args(["-c", &pipe])
            .stdin(Stdio::piped())
            .stdout(Stdio::null());
        Ok(client.spawn()?)
    }

    pub(crate) async fn unlock(&self, mut client: Child) -> anyhow::Result<()> {
        // This closes its input first.
        ensure!(client.wait().await?.success());
        Ok(())
    }

    /// Sets what happens to new connections of a replica. They count from 0.
    pub(crate) fn set_entrance(&self, copy: usize, entrance: Entrance) {
        self.relays[copy].set_entrance(entrance);
    }

    /// Kills the replica with the `holder`, and keeps the `other` standby from the lock until `next` has it.
    pub(crate) async fn hand_lock_to(
        &mut self,
        next: usize,
        holder: usize,
        other: usize,
    ) -> anyhow::Result<()> {
        let all = replicas();
        self.relays[other].hold();
        self.system.cluster.kill(&all[holder]).await?;
        let probe = async || {
            let metrics = self.system.cluster.metrics(&all[next]).await?;
            let holds = metrics.value("triumvir_adapter_holder", &[("participant", "stock")]);
            Ok((holds == Some(1.0)).then_some(()).ok_or(holds))
        };
        wait("the standby to take the lock", probe).await?;
        self.relays[other].release();
        Ok(())
    }

    /// Starts a replica again, with its relay.
    pub(crate) fn restart(&mut self, copy: usize) -> anyhow::Result<()> {
        let url = self.server.url(self.relays[copy].address(), "stock");
        self.system.cluster.set_database("stock", url);
        Ok(self.system.cluster.restart(&replicas()[copy])?)
    }

    /// Waits until a replica that `is_wanted` has the holder, and returns its number from 0.
    pub(crate) async fn wait_holder(
        &self,
        is_wanted: impl Fn(usize) -> bool,
    ) -> anyhow::Result<usize> {
        let probe = async || {
            for (copy, replica) in replicas().iter().enumerate() {
                let Ok(metrics) = self.system.cluster.metrics(replica).await else {
                    continue;
                };
                let is = |gauge| metrics.value(gauge, &[("participant", "stock")]) == Some(1.0);
                if is_wanted(copy)
                    && is("triumvir_adapter_holder")
                    && is("triumvir_adapter_checked")
                {
                    return Ok(Ok(copy));
                }
            }
            Ok(Err("it is elsewhere"))
        };
        wait("the holder", probe).await
    }

    /// Waits until replicas that were started again have a holder.
    pub(crate) async fn wait_holder_again(&mut self) -> anyhow::Result<()> {
        self.system.cluster.wait_holder("stock").await?;
        Ok(())
    }

    /// Stops these replicas, and starts them again with `url`.
    pub(crate) async fn restart_with(
        &mut self,
        some: &[ProcessName],
        url: String,
    ) -> anyhow::Result<()> {
        let cluster = &mut self.system.cluster;
        cluster.kill_all(some).await?;
        cluster.set_database("stock", url);
        Ok(some
            .iter()
            .try_for_each(|replica| cluster.restart(replica))?)
    }

    /// Asks the cluster to commit an order, in the background.
    pub(crate) fn begin_order(&mut self) {
        let txn = draw_txn();
        let order = self.system.client.transaction().id(txn);
        let order = order.at("orders", put(txn.to_string(), "one book"));
        let order = order.at("stock", sql(format!("insert into taken values ('{txn}')")));
        self.begun.push((txn, tokio::spawn(order.commit())));
    }

    /// Makes orders until one commits.
    pub(crate) async fn wait_commit(&mut self) -> anyhow::Result<()> {
        let (mut last, began) = (String::new(), Instant::now());
        while began.elapsed() < 2 * DEADLINE {
            self.begin_order();
            let (txn, told) = self.begun.pop().context("no order")?;
            self.told.push((txn, told.await?));
            match self.told.last() {
                Some((_, Ok(_))) => return Ok(()),
                told => last = format!("{told:?}"),
            }
            tokio::time::sleep(PAUSE).await;
        }
        anyhow::bail!("no order commits: {last}")
    }

    /// Waits until the journal has no live branch.
    pub(crate) async fn wait_all_ended(&self) -> anyhow::Result<()> {
        let live = "select count(*) from triumvir_journal where ended is null";
        let probe = async || {
            Ok((self.sql(live).await? == "0")
                .then_some(())
                .ok_or("some are live"))
        };
        wait("all branches to end", probe).await
    }

    /// Waits until a finding about `stock` has these words.
    pub(crate) async fn wait_finding(&self, words: &str) -> anyhow::Result<()> {
        wait_status(&self.system, words, |status| {
            findings(status).contains(words)
        })
        .await
    }

    /// The same, while orders are made.
    pub(crate) async fn order_until_finding(&self, words: &str) -> anyhow::Result<()> {
        let order = async {
            loop {
                let order = self
                    .system
                    .client
                    .transaction()
                    .at("stock", sql("insert into taken values ('')"));
                let _ = order.commit().await;
                tokio::time::sleep(PAUSE).await;
            }
        };
        tokio::select! {
            found = self.wait_finding(words) => found,
            never = order => never,
        }
    }

    /// Like [`wait_finding`](Self::wait_finding), while the status does not show `stock` as up.
    pub(crate) async fn wait_down(&self, words: &str) -> anyhow::Result<()> {
        let is_so = |status: &StatusResponse| !is_up(status) && findings(status).contains(words);
        wait_status(&self.system, words, is_so).await
    }

    /// Waits until an order has committed, and there are two standbys and no finding about `stock`.
    pub(crate) async fn wait_healthy(&mut self) -> anyhow::Result<()> {
        self.wait_commit().await?;
        wait_status(&self.system, "all to be well", |status| {
            let has_standbys = status.copies.iter().all(|one| one.standbys.len() == 2);
            is_up(status) && has_standbys && findings(status).is_empty()
        })
        .await
    }

    /// Runs a command that must succeed, and returns its JSON.
    pub(crate) async fn command(&self, line: &[&str]) -> anyhow::Result<Value> {
        command(&self.system, line).await
    }

    /// Checks that each order is in both stores once or in neither, as its client was told.
    pub(crate) async fn audit(mut self) -> anyhow::Result<()> {
        self.wait_commit().await?;
        for (txn, told) in std::mem::take(&mut self.begun) {
            self.told.push((txn, told.await?));
        }
        self.system.wait_unlocked_at("orders").await?;
        let prepared = self
            .kind
            .pick("select gid from pg_prepared_xacts", "xa recover");
        let probe = async || {
            Ok(self
                .sql(prepared)
                .await?
                .is_empty()
                .then_some(())
                .ok_or("some is"))
        };
        wait("nothing to be prepared", probe).await?;
        let taken = self.sql("select txn from taken").await?;
        for (txn, told) in &self.told {
            let is_ordered = self
                .system
                .value("orders", &txn.to_string())
                .await?
                .is_some();
            let rows = taken.matches(&txn.to_string()).count();
            let is_as_told =
                matches!(told, Err(CommitError::Unknown { .. })) || told.is_ok() == is_ordered;
            ensure!(
                rows == usize::from(is_ordered) && is_as_told,
                "{txn}: ordered: {is_ordered}, rows: {rows}, told: {told:?}"
            );
        }
        Ok(())
    }
}

/// Runs a command that must succeed, and returns its JSON.
pub(crate) async fn command(system: &System, line: &[&str]) -> anyhow::Result<Value> {
    let output = system.run(&[line, &["--timeout", "60s"]].concat()).await?;
    ensure!(output.status == Some(0), "{line:?}: {output:?}");
    Ok(serde_json::from_str(&output.stdout)?)
}

/// Waits until the leader's status `is_so`.
pub(crate) async fn wait_status(
    system: &System,
    waited_for: &str,
    is_so: impl Fn(&StatusResponse) -> bool,
) -> anyhow::Result<()> {
    let probe = async || {
        let statuses = system.client.status().await.into_iter();
        let mut statuses = statuses.filter_map(|one| one.status.ok());
        Ok(
            match statuses.find(|status| status.leading_millis.is_some()) {
                Some(status) if is_so(&status) => Ok(()),
                status => Err(status.map(|status| (status.findings, status.copies))),
            },
        )
    };
    timed(waited_for, wait(waited_for, probe)).await
}

/// Prints how long `step` takes. The manual's figures come from this.
#[allow(clippy::print_stdout)]
pub(crate) async fn timed<T>(what: &str, step: impl Future<Output = T>) -> T {
    let began = Instant::now();
    let done = step.await;
    println!("{:5.1} s: {what}", began.elapsed().as_secs_f64());
    done
}

fn is_up(status: &StatusResponse) -> bool {
    let mut all = status.participants.iter();
    all.any(|one| one.name == "stock" && one.session && one.trouble.is_empty() && !one.replaced)
}

/// The texts of all findings about `stock`.
pub(crate) fn findings(status: &StatusResponse) -> String {
    let own = status.findings.iter().filter(|one| one.subject == "stock");
    own.map(|one| format!("{}: {}: {}\n", one.kind, one.summary, one.cause))
        .collect()
}
