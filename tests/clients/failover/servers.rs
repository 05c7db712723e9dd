//! A primary with a synchronous standby, behind an address that moves.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Error};
use tokio::sync::{Mutex, watch};
use triumvir_testkit::{Mariadb, Relay, is_mysql};
use triumvir_tests::{DEADLINE, Shop, wait};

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

pub(super) struct Pair {
    pub(super) address: SocketAddr,
    target: watch::Sender<SocketAddr>,
    primary: Server,
    /// At MariaDB's wait point `AFTER_COMMIT`, even the first query of a new session can wait for the standby.
    administrator: Mutex<Session>,
    /// The standby, and the network between the two.
    standby: Option<(Server, Relay)>,
}

impl Pair {
    pub(super) async fn postgres() -> anyhow::Result<Self> {
        let primary = Shop::server(&[("max_connections", "300")]).await?;
        let standby = primary.standby().await?;
        let link = Relay::start(primary.address(), Duration::ZERO)?;
        let (port, reload) = (link.address().port(), "select pg_reload_conf()");
        let source = format!(
            "alter system set primary_conninfo = 'host=127.0.0.1 port={port} user=postgres application_name=behind'"
        );
        standby.psql("postgres", &[&source, reload]).await?;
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

    /// With the settings of docs/run/mariadb.md, and this wait point.
    pub(super) async fn mariadb(point: &str) -> anyhow::Result<Self> {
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
        let start = async |id| Mariadb::start(&[&all[..], &[id]].concat()).await;
        let (primary, standby) = tokio::try_join!(start("--server-id=1"), start("--server-id=2"))?;
        let link = Relay::start(primary.address(), Duration::ZERO)?;
        let port = link.address().port();
        let waits = format!(
            "set global rpl_semi_sync_master_timeout = 86400000, global rpl_semi_sync_master_wait_point = {point}, \
             global rpl_semi_sync_master_enabled = 1"
        );
        let source =
            format!("master_host = '127.0.0.1', master_port = {port}, master_user = 'root'");
        let [waits, source] = match is_mysql() {
            true => [
                format!("install plugin rpl_semi_sync_source soname 'semisync_source.so'; reset binary logs and gtids; {waits}"),
                format!(
                    "install plugin rpl_semi_sync_replica soname 'semisync_replica.so'; reset binary logs and gtids; \
                     set global rpl_semi_sync_replica_enabled = 1; change replication source to {source}, source_auto_position = 1"
                ),
            ]
            .map(|text| text.replace("master", "source")),
            false => [
                format!("reset master; {waits}"),
                format!("reset master; set global rpl_semi_sync_slave_enabled = 1; change master to {source}, master_use_gtid = slave_pos"),
            ],
        };
        primary.sql(&waits).await?;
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

    pub(super) fn is_postgres(&self) -> bool {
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
