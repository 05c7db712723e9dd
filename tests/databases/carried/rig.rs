//! Two hosted databases in MariaDB, each with a table `done` of transaction ids.

use anyhow::ensure;
use triumvir_client::TxnId;
use triumvir_testkit::Mariadb;
use triumvir_tests::{PARTICIPANTS, Setup, System, wait};
use triumvir_wire::v1::{BranchStatements, CarriedStatements};

pub(super) struct Rig {
    /// Declared before the server, so that it ends first.
    pub(super) system: System,
    pub(super) server: Mariadb,
    /// Where the application connects. Its user is not that of the adapters, and they may not end its sessions.
    pub(super) urls: [String; 2],
}

impl Rig {
    /// `None` with MySQL, after a check that there is no offer.
    pub(super) async fn open(setup: Setup) -> anyhow::Result<Option<Self>> {
        Self::open_on(Mariadb::start(&[]).await?, setup).await
    }

    pub(super) async fn open_on(server: Mariadb, mut setup: Setup) -> anyhow::Result<Option<Self>> {
        let users = "create user app; create user adapter; grant usage /*!80000 , xa_recover_admin */ on *.* to adapter";
        server.sql(users).await?;
        for name in PARTICIPANTS {
            let tables = format!(
                "create database {name}; create table {name}.done (txn char(36)); grant insert on {name}.* to app; \
                 grant select, insert, update, delete, create on {name}.* to adapter"
            );
            server.sql(&tables).await?;
            setup = setup.database(name, server.url_as("adapter", name));
        }
        let system = System::start_with(setup.hosted(&PARTICIPANTS)).await?;
        let urls = PARTICIPANTS.map(|name| server.url_as("app", name));
        let rig = Self {
            system,
            server,
            urls,
        };
        match triumvir_testkit::is_mysql() {
            true => rig.wait_no_offer(1, "MySQL").await.map(|()| None),
            false => Ok(Some(rig)),
        }
    }

    /// Runs statements as the administrator, in the database of the participant `at`.
    pub(super) async fn sql(&self, at: usize, statements: &str) -> anyhow::Result<String> {
        Ok(self
            .server
            .sql(&format!("use {}; {statements}", PARTICIPANTS[at]))
            .await?)
    }

    /// Points the application at a copy of the second database.
    pub(super) async fn connect_to_copy(&mut self) -> anyhow::Result<()> {
        let copy = "create database clone; create table clone.done like done; \
            create table clone.triumvir_branch like triumvir_branch; grant insert on clone.* to app";
        self.urls[1] = self.urls[1].replace("/stock", "/clone");
        self.sql(1, copy).await.map(drop)
    }

    pub(super) async fn begin(&self) -> Result<Vec<BranchStatements>, String> {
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
        let probe = async || {
            let left = self.sql(at, "xa recover").await?;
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
