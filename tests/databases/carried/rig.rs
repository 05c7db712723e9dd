//! Two hosted databases, each with a table `done` of transaction ids.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use triumvir_client::TxnId;
use triumvir_testkit::{Mariadb, Postgres};
use triumvir_tests::{PARTICIPANTS, Setup, System, wait};
use triumvir_wire::v1::{BranchStatements, CarriedStatements};

use crate::databases::mariadb::depot;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Postgres,
    Mariadb,
}

pub(crate) enum Session {
    Postgres(triumvir_postgres::Console),
    Mariadb(triumvir_mariadb::Console),
}

pub(super) struct Rig {
    /// Declared before the servers, so that it ends first.
    pub(super) system: System,
    pub(super) postgres: Option<Postgres>,
    pub(super) mariadb: Option<Mariadb>,
    pub(super) kinds: [Kind; 2],
    /// Where the application connects. Its user is not that of the adapters, and they may not end its sessions.
    pub(super) urls: [String; 2],
}

impl Session {
    pub(crate) async fn open(url: &str) -> anyhow::Result<Self> {
        if url.starts_with("postgres") {
            let console = triumvir_postgres::Console::connect(url, Duration::from_secs(300)).await;
            return console.map(Self::Postgres).map_err(anyhow::Error::msg);
        }
        depot::session(url).await.map(Self::Mariadb)
    }

    /// Returns the first value, or an empty text.
    pub(crate) async fn run(&mut self, statements: &str) -> anyhow::Result<String> {
        let rows = match self {
            Self::Postgres(console) => console.rows(statements).await?,
            Self::Mariadb(console) => console.rows(statements).await?,
        };
        Ok(rows.into_iter().flatten().next().unwrap_or_default())
    }
}

/// Creates the database `name`, and returns the URLs of its adapter and of its application.
async fn in_postgres(server: &mut Option<Postgres>, name: &str) -> anyhow::Result<[String; 2]> {
    if server.is_none() {
        let roles = [
            "create role app login",
            "create role adapter login noinherit in role app",
        ];
        server
            .insert(Postgres::start(&[]).await?)
            .psql("postgres", &roles)
            .await?;
    }
    let server = server.as_ref().context("no server")?;
    server
        .psql(
            "postgres",
            &[&format!("create database {name} owner adapter")],
        )
        .await?;
    let tables = "create table done (txn text); grant all on done to app; grant create on schema public to adapter; \
        alter default privileges for role adapter grant insert on tables to app";
    server.psql(name, &[tables]).await?;
    Ok(["adapter", "app"].map(|role| server.url_as(role, name)))
}

async fn in_mariadb(server: &mut Option<Mariadb>, name: &str) -> anyhow::Result<[String; 2]> {
    if server.is_none() {
        let users = "create user app; create user adapter; grant usage /*!80000 , xa_recover_admin */ on *.* to adapter";
        server.insert(Mariadb::start(&[]).await?).sql(users).await?;
    }
    let server = server.as_ref().context("no server")?;
    let tables = format!(
        "create database {name}; create table {name}.done (txn char(36)); grant insert on {name}.* to app; \
         grant select, insert, update, delete, create on {name}.* to adapter"
    );
    server.sql(&tables).await?;
    Ok(["adapter", "app"].map(|user| server.url_as(user, name)))
}

impl Rig {
    pub(super) async fn open(kinds: [Kind; 2], mut setup: Setup) -> anyhow::Result<Self> {
        let (mut postgres, mut mariadb, mut urls) = (None, None, [String::new(), String::new()]);
        for (at, name) in PARTICIPANTS.into_iter().enumerate() {
            let [adapter, application] = match kinds[at] {
                Kind::Postgres => in_postgres(&mut postgres, name).await?,
                Kind::Mariadb => in_mariadb(&mut mariadb, name).await?,
            };
            (setup, urls[at]) = (setup.database(name, adapter), application);
        }
        let system = System::start_with(setup.hosted(&PARTICIPANTS)).await?;
        Ok(Self {
            system,
            postgres,
            mariadb,
            kinds,
            urls,
        })
    }

    /// Runs statements as the administrator, in the database of the participant `at`.
    pub(super) async fn sql(&self, at: usize, statements: &str) -> anyhow::Result<String> {
        let name = PARTICIPANTS[at];
        Ok(match (self.kinds[at], &self.postgres, &self.mariadb) {
            (Kind::Postgres, Some(server), _) => server.psql(name, &[statements]).await?,
            (_, _, server) => {
                server
                    .as_ref()
                    .context("no server")?
                    .sql(&format!("use {name}; {statements}"))
                    .await?
            }
        })
    }

    async fn begin(&self) -> Result<Vec<BranchStatements>, String> {
        let begun = self
            .system
            .client
            .begin(PARTICIPANTS.map(String::from).into())
            .await;
        Ok(begun.map_err(|failure| failure.to_string())?.participants)
    }

    pub(super) async fn wait_offers(&self) -> anyhow::Result<Vec<CarriedStatements>> {
        let offer = |said: BranchStatements| said.carried.ok_or(said.not_carried);
        let probe = async || {
            Ok(self
                .begin()
                .await
                .and_then(|all| all.into_iter().map(offer).collect()))
        };
        wait("both offers", probe).await
    }

    /// Waits until the participant `at` has no offer, for a reason with these words.
    pub(super) async fn wait_no_offer(&self, at: usize, words: &str) -> anyhow::Result<()> {
        let probe = async || {
            let said = self.begin().await.map(|mut all| all.swap_remove(at));
            let is_gone = said
                .as_ref()
                .is_ok_and(|it| it.carried.is_none() && it.not_carried.contains(words));
            Ok(is_gone.then_some(()).ok_or(said))
        };
        wait(words, probe).await
    }

    pub(super) async fn is_applied_at(&self, at: usize, txn: TxnId) -> anyhow::Result<bool> {
        let count = self
            .sql(
                at,
                &format!("select count(*) from done where txn = '{txn}'"),
            )
            .await?;
        ensure!(count == "0" || count == "1", "{count} rows of {txn}");
        Ok(count == "1")
    }

    pub(super) async fn wait_unlocked_at(&self, at: usize) -> anyhow::Result<()> {
        let query = match self.kinds[at] {
            Kind::Postgres => "select gid from pg_prepared_xacts",
            Kind::Mariadb => "xa recover",
        };
        let probe = async || {
            let left = self.sql(at, query).await?;
            Ok((!left.contains(PARTICIPANTS[at])).then_some(()).ok_or(left))
        };
        wait("nothing to be prepared", probe).await
    }

    /// Waits until no row is locked, and returns whether `txn` is committed. Both databases must agree.
    pub(super) async fn wait_end(&self, txn: TxnId) -> anyhow::Result<bool> {
        self.wait_unlocked_at(0).await?;
        self.wait_unlocked_at(1).await?;
        let (orders, stock) = (
            self.is_applied_at(0, txn).await?,
            self.is_applied_at(1, txn).await?,
        );
        ensure!(
            orders == stock,
            "{txn} is half done: orders {orders}, stock {stock}"
        );
        Ok(orders)
    }
}
