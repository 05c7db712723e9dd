//! A primary with a standby, behind an address that moves.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Error};
use tokio::sync::{Mutex, watch};
use triumvir_testkit::{Mariadb, Relay, is_mysql};
use triumvir_tests::{DEADLINE, PARTICIPANTS, Shop, wait};

use crate::brokers::outbox::rig::{Server, Session};
use crate::databases::mariadb::failover::moving_address;

/// How the waits for the standby end.
#[derive(Clone, Copy, Debug)]
pub(super) enum Waits {
    /// Only by the timeouts of the packages and the adapters.
    TimedOut,
    /// An administrator cancels their statements.
    Cancelled,
    /// An administrator ends their sessions.
    Killed,
    /// An administrator cancels them, and resets the counters of MariaDB that would show it.
    Hidden,
    /// The primary has lost its replica, and is shut down in order. MySQL then lets the commits succeed.
    ShutDown,
}

pub(crate) struct Pair {
    pub(super) address: SocketAddr,
    target: watch::Sender<SocketAddr>,
    primary: Server,
    /// At MariaDB's wait point `AFTER_COMMIT`, even the first query of a new session can wait for the standby.
    administrator: Mutex<Session>,
    /// The standby, and the network between the two.
    standby: Option<(Server, Relay)>,
}

impl Pair {
    pub(crate) async fn postgres() -> anyhow::Result<Self> {
        let primary = Shop::server(&[("max_connections", "300")]).await?;
        let standby = primary.standby().await?;
        let link = Relay::start(primary.address(), Duration::ZERO)?;
        let (port, reload) = (link.address().port(), "select pg_reload_conf()");
        let source = format!(
            "alter system set primary_conninfo = 'host=127.0.0.1 port={port} user=postgres application_name=behind'"
        );
        let retry = "alter system set wal_retrieve_retry_interval = 100";
        standby.psql("postgres", &[&source, retry, reload]).await?;
        let names = "alter system set synchronous_standby_names = 'behind'";
        primary.psql("postgres", &[names, reload]).await?;
        wait("a synchronous standby", async || {
            let state = "select sync_state from pg_stat_replication";
            let state = primary.psql("postgres", &[state]).await?;
            Ok((state == "sync").then_some(()).ok_or(state))
        })
        .await?;
        Self::of([primary, standby].map(Server::Postgres), link).await
    }

    /// With the settings of docs/run/mariadb.md, and this wait point. Without one, the replica is asynchronous.
    pub(crate) async fn mariadb(point: Option<&str>) -> anyhow::Result<Self> {
        let all = [
            "--log-bin",
            "--log-slave-updates",
            "--sync-binlog=1",
            "--binlog-format=ROW",
            "--max-connections=400",
            "--loose-gtid-mode=ON",
            "--loose-enforce-gtid-consistency",
            "--loose-replica-parallel-workers=0",
        ];
        // As options, the settings of the primary outlast a crash. MySQL knows them once its plugin is installed.
        let role = if is_mysql() { "source" } else { "master" };
        let waits = point.into_iter().flat_map(|point| {
            [
                "enabled=1",
                "timeout=86400000",
                &format!("wait-point={point}"),
            ]
            .map(|setting| format!("--loose-rpl-semi-sync-{role}-{setting}"))
        });
        let waits: Vec<_> = waits.collect();
        let mut first = [&all[..], &["--server-id=1"]].concat();
        first.extend(waits.iter().map(String::as_str));
        let second = [&all[..], &["--server-id=2"]].concat();
        let (primary, standby) =
            tokio::try_join!(Mariadb::start_on_disk(&first), Mariadb::start(&second))?;
        let link = Relay::start(primary.address(), Duration::ZERO)?;
        let port = link.address().port();
        let source =
            format!("master_host = '127.0.0.1', master_port = {port}, master_user = 'root'");
        let (reset, source) = match is_mysql() {
            true => (
                "install plugin rpl_semi_sync_source soname 'semisync_source.so'; reset binary logs and gtids",
                format!(
                    "install plugin rpl_semi_sync_replica soname 'semisync_replica.so'; reset binary logs and gtids; \
                     set global rpl_semi_sync_replica_enabled = 1; change replication source to {source}, source_auto_position = 1"
                )
                .replace("master", "source"),
            ),
            false => (
                "reset master",
                format!("reset master; set global rpl_semi_sync_slave_enabled = 1; change master to {source}, master_use_gtid = slave_pos"),
            ),
        };
        primary.sql(reset).await?;
        standby.sql(&format!("{source}; start replica")).await?;
        let databases = "create user app; create database orders; create database stock; \
            grant all on orders.* to app; grant all on stock.* to app; grant reload /*!80000 , xa_recover_admin */ on *.* to app";
        primary.sql(databases).await?;
        Self::of([primary, standby].map(Server::Mysql), link).await
    }

    async fn of([primary, standby]: [Server; 2], link: Relay) -> anyhow::Result<Self> {
        let (target, targets) = watch::channel(address(&primary));
        let mut administrator = primary.session().await?;
        administrator.run("select 1").await?;
        Ok(Self {
            administrator: administrator.into(),
            address: moving_address(targets).await?,
            target,
            primary,
            standby: Some((standby, link)),
        })
    }

    pub(crate) fn is_postgres(&self) -> bool {
        matches!(self.primary, Server::Postgres(_))
    }

    pub(super) fn url(&self, user: &str, database: &str) -> String {
        let scheme = if self.is_postgres() {
            "postgres"
        } else {
            "mysql"
        };
        format!("{scheme}://{user}@{}/{database}", self.address)
    }

    /// Runs statements as the applications' user, and returns all values. The future may be spawned.
    pub(super) fn sql(
        &self,
        database: &str,
        text: &str,
    ) -> impl Future<Output = anyhow::Result<Vec<String>>> + use<> {
        let (is_postgres, url, text) = (
            self.is_postgres(),
            self.url("app", database),
            text.to_owned(),
        );
        async move {
            let rows = if is_postgres {
                let console = triumvir_postgres::Console::connect(&url, DEADLINE).await;
                console.map_err(Error::msg)?.rows(&text).await?
            } else {
                let console = triumvir_mariadb::Console::connect(&url, DEADLINE).await;
                console.map_err(Error::msg)?.rows(&text).await?
            };
            Ok(rows.concat())
        }
    }

    pub(super) fn cut(&self) {
        self.standby.iter().for_each(|(_, link)| link.hold());
    }

    /// Ends the present waits for the standby. Returns how many there were.
    pub(super) async fn end_waits(&self, waits: Waits) -> anyhow::Result<usize> {
        let [function, kill] = match waits {
            Waits::TimedOut | Waits::ShutDown => ["abs", "do"],
            Waits::Cancelled | Waits::Hidden => ["pg_cancel_backend", "kill query"],
            Waits::Killed => ["pg_terminate_backend", "kill"],
        };
        let mut session = self.administrator.lock().await;
        if self.is_postgres() {
            let all = format!(
                "select {function}(pid) from pg_stat_activity where wait_event = 'SyncRep'"
            );
            return Ok(session.run(&all).await?.len());
        }
        let all = "select id from information_schema.processlist where state like '%semi-sync%'";
        let all = session.run(all).await?.concat();
        let also = if matches!(waits, Waits::Hidden) {
            "; flush local status"
        } else {
            ""
        };
        for id in &all {
            // The session may have ended meanwhile.
            let _ = session.run(&format!("{kill} {id}{also}")).await;
        }
        Ok(all.len())
    }

    /// Kills the primary, and starts it again.
    pub(crate) async fn crash(&mut self) -> anyhow::Result<()> {
        match &mut self.primary {
            Server::Postgres(server) => {
                server.kill().await?;
                server.restart().await?;
            }
            Server::Mysql(server) => {
                server.kill().await?;
                server.restart().await?;
            }
        }
        if let Some((Server::Mysql(replica), _)) = &self.standby {
            // It would connect again only after a minute. An applier that has failed stays stopped.
            let reconnect = "stop replica io_thread; start replica io_thread";
            replica.sql(reconnect).await?;
        }
        Ok(())
    }

    /// Writes a row, and waits until the standby has the same effects as the primary.
    pub(crate) async fn wait_replicated(&self) -> anyhow::Result<()> {
        let (standby, _) = self.standby.as_ref().context("no standby")?;
        let effects = async |server: &Server, database: &str| {
            let all = "select name from effects order by name";
            match server {
                Server::Postgres(server) => server.psql(database, &[all]).await,
                Server::Mysql(server) => server.sql(&format!("use {database}; {all}")).await,
            }
        };
        self.sql("orders", "insert into effects values ('replicated')")
            .await?;
        for database in PARTICIPANTS {
            let wanted = effects(&self.primary, database).await?;
            wait("the standby to have all effects", async || {
                let found = effects(standby, database).await?;
                Ok((found == wanted).then_some(()).ok_or(found))
            })
            .await?;
        }
        Ok(())
    }

    /// Ends the primary, and promotes the standby when it has applied what it has received.
    pub(super) async fn fail_over(&mut self, waits: Waits) -> anyhow::Result<()> {
        match &mut self.primary {
            Server::Postgres(server) => server.kill().await?,
            Server::Mysql(server) if matches!(waits, Waits::ShutDown) => {
                let sender = "select id from information_schema.processlist where command like 'Binlog Dump%'";
                server
                    .sql(&format!("kill {}", server.sql(sender).await?))
                    .await?;
                server.stop().await?;
            }
            Server::Mysql(server) => server.kill().await?,
        }
        self.primary = self.standby.take().context("no standby")?.0;
        match &self.primary {
            Server::Postgres(server) => server.promote().await?,
            Server::Mysql(server) => {
                server.sql("stop replica io_thread").await?;
                wait("the relay log to be applied", async || {
                    let threads = server.sql("show processlist").await?;
                    Ok(threads
                        .contains("has read all relay log")
                        .then_some(())
                        .ok_or(threads))
                })
                .await?;
                server.sql("stop replica; reset replica all").await?;
            }
        }
        Ok(self.target.send(address(&self.primary))?)
    }
}

fn address(server: &Server) -> SocketAddr {
    match server {
        Server::Postgres(server) => server.address(),
        Server::Mysql(server) => server.address(),
    }
}
