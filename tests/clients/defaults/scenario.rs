//! The orders, the faults and the audit, which are the same for all packages.

use anyhow::{Context as _, ensure};
use triumvir_tests::packages::shipped_defaults;
use triumvir_tests::{Shop, wait};

use super::application::Application;
use super::orders::connect;

/// The table has no key, so that the audit would see an order that is placed twice.
const ORDERS: &str = "create table placed_orders (number int, item text)";

/// The trigger runs inside PREPARE TRANSACTION. It refuses an item that is sold out, and lets the test hold an order there.
const STOCK: &str = "
    create table items (name text primary key, in_stock int);
    insert into items values ('book', 100), ('pen', 0);
    create function at_prepare() returns trigger language plpgsql set lock_timeout = 0 as $$ begin
        if new.in_stock < 0 then raise check_violation using message = 'sold out'; end if;
        perform pg_advisory_xact_lock_shared(42);
        return null;
    end $$;
    create constraint trigger at_prepare after update on items initially deferred
        for each row execute function at_prepare()";

/// Proves: an order is in both databases once if its caller was told so, and otherwise in neither. The death of the leader
/// fails no order, and that of the application leaves no lock.
pub(super) async fn run(
    start: impl Fn(&Shop) -> anyhow::Result<Application>,
) -> anyhow::Result<()> {
    let server = Shop::server(&[("log_statement", "all")]).await?;
    server.psql("orders", &["set role app", ORDERS]).await?;
    server.psql("stock", &["set role app", STOCK]).await?;
    let shop = Shop::open_at(shipped_defaults(), server).await?;
    let mut scenario = Scenario {
        application: start(&shop)?,
        shop,
        number: 0,
        placed: Vec::new(),
    };
    scenario.place_and_audit().await.context("at the start")?;

    scenario.order("pen")?;
    let answer = scenario.application.answer().await?;
    ensure!(answer.contains("sold out"), "{answer}");
    scenario
        .place_and_audit()
        .await
        .context("after a refusal")?;

    let (leader, _) = scenario.shop.system.roles().await?;
    let (hold, _) = scenario.hold_order().await?;
    scenario.shop.system.cluster.kill(&leader).await?;
    drop(hold);
    scenario
        .expect_placed()
        .await
        .context("as the leader dies")?;
    scenario
        .place_and_audit()
        .await
        .context("with two replicas")?;
    scenario.shop.system.restart_missing().await?;

    let (hold, gid) = scenario.hold_order().await?;
    scenario.application.kill().await?;
    // The server finishes the PREPARE of the dead application, so the row of the books stays locked.
    drop(hold);
    // In Java, it is the next instance that rolls back.
    scenario.application = start(&scenario.shop)?;
    scenario.wait_rolled_back(&gid).await?;
    scenario
        .place_and_audit()
        .await
        .context("after the restart")
}

struct Scenario {
    application: Application,
    shop: Shop,
    /// The number of the last order.
    number: u32,
    /// The numbers of the orders that the application has reported as placed.
    placed: Vec<String>,
}

impl Scenario {
    fn order(&mut self, item: &str) -> anyhow::Result<()> {
        self.number += 1;
        self.application.order(self.number, item)
    }

    async fn expect_placed(&mut self) -> anyhow::Result<()> {
        let answer = self.application.answer().await?;
        ensure!(answer == "placed", "order {} {answer}", self.number);
        self.placed.push(self.number.to_string());
        Ok(())
    }

    async fn place_and_audit(&mut self) -> anyhow::Result<()> {
        for _ in 0..5 {
            self.order("book")?;
            self.expect_placed().await?;
        }
        self.shop.wait_nothing_prepared().await?;
        let (server, placed) = (&self.shop.server, &self.placed);
        let orders = "select number from placed_orders order by 1";
        let orders = server.psql("orders", &[orders]).await?;
        ensure!(orders == placed.join("\n"), "{orders:?}, not {placed:?}");
        let stock = "select in_stock from items order by name for update";
        let stock = server.psql("stock", &[stock]).await?;
        let left = format!("{}\n0", 100 - placed.len());
        ensure!(stock == left, "{stock:?} are left after {placed:?}");
        Ok(())
    }

    /// Orders a book, and waits until it is being prepared at `stock`. Returns the connection whose end lets that go on,
    /// and the gid.
    async fn hold_order(&mut self) -> anyhow::Result<(tokio_postgres::Client, String)> {
        let hold = connect(&self.shop.server.url_as("app", "stock")).await?;
        hold.batch_execute("select pg_advisory_lock(42)").await?;
        self.order("book")?;
        // The view is read before the locks are, so it may show an earlier statement of a session that waits by now.
        let blocked = "select substring(query from '(?i)prepare transaction ''([^'']+)') from pg_stat_activity
            where query ~* 'prepare transaction' and pg_backend_pid() = any(pg_blocking_pids(pid))";
        let probe = async || Ok(hold.query_opt(blocked, &[]).await?.ok_or("nobody waits"));
        let gid = wait("the order to prepare", probe).await?.try_get(0)?;
        Ok((hold, gid))
    }

    /// Reads the server's log, because a query could miss the short time for which the work is prepared.
    async fn wait_rolled_back(&self, gid: &str) -> anyhow::Result<()> {
        let statement = format!("ROLLBACK PREPARED '{gid}'");
        let probe = async || {
            let log = std::fs::read_to_string(self.shop.server.log())?;
            Ok(log.contains(&statement).then_some(()).ok_or("not logged"))
        };
        wait(&statement, probe).await
    }
}
