//! The holder of a PostgreSQL database is lost at every step: killed, paused or cut off, alone or with the leader, and
//! while the database fails over.

use std::time::Duration;

use anyhow::ensure;
use triumvir_client::{CommitError, TxnId, draw_txn, prepared, sql};
use triumvir_testkit::{Faults, Postgres, ProcessName, Relay};
use triumvir_tests::{FIRST, Setup, Shop, replicas, stock, wait};

use super::shop::{HOLDS, STANDS_BY, log_of, order, second, set_adapter, start, wait_logged};

/// The steps of a branch, and those of a takeover.
const STEPS: [&str; 9] = [
    "participant::before-vote-forced",
    "participant::before-vote-sent",
    "participant::before-commit",
    "participant::before-ack-sent",
    "participant::before-committed-forced",
    "participant::before-committed-sent",
    "copy::after-lock",
    "copy::before-first-write",
    "copy::after-load",
];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    Kill,
    /// It goes on after the takeover.
    Pause,
    /// From the database only. What it has sent arrives after the takeover.
    Cut,
}

/// One loss of the holder.
#[derive(Clone, Copy, Debug)]
struct Loss {
    step: &'static str,
    fault: Fault,
    with_leader: bool,
    /// Whether the adapter runs the SQL. Otherwise the application prepares.
    sends_sql: bool,
}

/// A shop in which `stock` has two copies. The first one reaches the database through a relay.
pub(super) struct Pair {
    pub(super) shop: Shop,
    relay: Relay,
    /// The hosts in the URL of the second copy.
    hosts: String,
    /// The synchronous standby server, until it is promoted.
    spare: Option<Postgres>,
}

impl Pair {
    async fn open(has_spare: bool) -> anyhow::Result<Self> {
        let setup =
            Setup::no_timeouts().participants_with(&["--allow-sql", "--call-timeout", "1m"]);
        let setup = setup
            .journal("orders", "database")
            .journal("stock", "database");
        let server = Shop::server(&[]).await?;
        let (shop, spare) = match has_spare {
            true => {
                let spare = synchronous_standby(&server).await?;
                (
                    Shop::open_with_standby(setup, server, &spare).await?,
                    Some(spare),
                )
            }
            false => (Shop::open_at(setup, server).await?, None),
        };
        let servers = std::iter::once(&shop.server).chain(&spare);
        let hosts: Vec<_> = servers.map(|server| server.address().to_string()).collect();
        let mut pair = Self {
            relay: Relay::start(shop.server.address(), Duration::ZERO)?,
            hosts: hosts.join(","),
            shop,
            spare,
        };
        let cluster = &mut pair.shop.system.cluster;
        let first = pair
            .hosts
            .replacen(&hosts[0], &pair.relay.address().to_string(), 1);
        set_adapter(
            cluster,
            &stock(),
            &first,
            &["--journal", "database", "--takeover-after", "1h"],
        )?;
        cluster.add_slot(second())?;
        set_adapter(cluster, &second(), &pair.hosts, &["--journal", "database"])?;
        Ok(pair)
    }

    /// Starts the first copy again, so that it stops at `step`.
    async fn arm(&mut self, step: &str) -> anyhow::Result<()> {
        let cluster = &mut self.shop.system.cluster;
        cluster.kill(&stock()).await?;
        let faults = Faults {
            failpoints: format!("{step}=1*return(stop)"),
            ..Faults::default()
        };
        cluster.set_next_faults(&stock(), faults)?;
        match step.starts_with("copy::") {
            true => cluster.restart(&stock())?,
            false => {
                start(cluster, &stock(), HOLDS).await?;
                cluster.wait_ready().await?;
            }
        }
        Ok(())
    }

    /// Begins an order, and returns when the first copy has stopped at the step.
    async fn run_to(
        &mut self,
        loss: Loss,
        txn: TxnId,
    ) -> anyhow::Result<impl Future<Output = anyhow::Result<bool>> + use<>> {
        let takes_over = loss.step.starts_with("copy::");
        // A takeover begins with a vote in the journal.
        self.arm(if takes_over { STEPS[1] } else { loss.step })
            .await?;
        self.shop.prepare("orders", txn, 1).await?;
        let order = self
            .shop
            .client()
            .transaction()
            .id(txn)
            .at("orders", prepared());
        let order = match loss.sends_sql {
            true => order.at(
                "stock",
                sql(format!("insert into taken values ('{txn}', 1)")),
            ),
            false => {
                self.shop.prepare("stock", txn, 1).await?;
                order.at("stock", prepared())
            }
        };
        let asked = tokio::spawn(order.commit());
        self.shop.system.cluster.wait_stopped(&stock()).await?;
        if takes_over {
            self.arm(loss.step).await?;
            self.shop.system.cluster.wait_stopped(&stock()).await?;
        }
        Ok(async move {
            match asked.await? {
                Ok(_) => Ok(true),
                Err(CommitError::Aborted { .. }) => Ok(false),
                Err(error) => Err(error.into()),
            }
        })
    }

    /// Loses the holder, and checks that both databases do what the client is told.
    async fn lose(&mut self, loss: Loss) -> anyhow::Result<()> {
        let txn = draw_txn();
        let asked = self.run_to(loss, txn).await?;
        let (leader, _) = self.shop.system.roles().await?;
        let cluster = &mut self.shop.system.cluster;
        match loss.fault {
            Fault::Kill => drop(cluster.kill(&stock()).await?),
            Fault::Pause => {}
            Fault::Cut => {
                self.relay.hold();
                cluster.resume(&stock())?;
            }
        }
        match loss.fault {
            _ if !loss.with_leader => {}
            Fault::Kill => drop(cluster.kill(&leader).await?),
            Fault::Pause | Fault::Cut => cluster.pause(&leader)?,
        }
        let fails_over = self.spare.is_some();
        if let Some(spare) = self.spare.take() {
            self.shop.server.kill().await?;
            spare
                .psql(
                    "postgres",
                    &[
                        "alter system reset synchronous_standby_names",
                        "select pg_reload_conf()",
                    ],
                )
                .await?;
            spare.promote().await?;
            self.shop.server = spare;
        }
        let began = self
            .shop
            .server
            .psql("stock", &["select clock_timestamp()"])
            .await?;
        start(&mut self.shop.system.cluster, &second(), HOLDS).await?;
        let former = format!(
            "select count(*) from pg_stat_activity where application_name ~ '^triumvir.*/stock$' and backend_start < '{began}'"
        );
        let left = self.shop.server.psql("stock", &[&former]).await?;
        ensure!(
            left == "0",
            "{loss:?}: {left} sessions of the former holder are left"
        );
        let committed = asked.await?;
        // Otherwise a new leader may lack the SQL, or the other adapter its database.
        ensure!(
            committed || loss.with_leader || fails_over,
            "{loss:?}: aborted"
        );
        self.shop.wait_nothing_prepared().await?;
        self.come_back(loss, &leader).await?;
        self.shop.check(txn, committed).await?;
        self.check_no_alarm()
    }

    /// Brings back what was lost. A former holder finds that it is none, and the new one keeps working.
    async fn come_back(&mut self, loss: Loss, leader: &ProcessName) -> anyhow::Result<()> {
        let cluster = &mut self.shop.system.cluster;
        let from = log_of(cluster, &stock())?.len();
        self.relay.release();
        for process in [stock()].iter().chain(loss.with_leader.then_some(leader)) {
            match loss.fault {
                Fault::Kill => cluster.restart(process)?,
                Fault::Pause | Fault::Cut => cluster.resume(process)?,
            }
        }
        wait_logged(cluster, &stock(), from, STANDS_BY).await?;
        self.shop.system.cluster.wait_ready().await?;
        order(&mut self.shop).await?;
        self.shop.system.cluster.kill(&second()).await?;
        Ok(())
    }

    fn check_no_alarm(&self) -> anyhow::Result<()> {
        let cluster = &self.shop.system.cluster;
        for slot in cluster.slots() {
            let log = log_of(cluster, slot.name())?;
            ensure!(!log.contains("ALARM"), "{}: {log}", slot.name());
        }
        Ok(())
    }
}

/// A standby of `server` for which every commit waits.
async fn synchronous_standby(server: &Postgres) -> anyhow::Result<Postgres> {
    let standby = server.standby().await?;
    let wait_for_it = [
        "alter system set synchronous_standby_names = '*'",
        "select pg_reload_conf()",
    ];
    server.psql("postgres", &wait_for_it).await?;
    wait("the standby to be synchronous", async || {
        let state = server
            .psql("postgres", &["select sync_state from pg_stat_replication"])
            .await?;
        Ok(if state == "sync" { Ok(()) } else { Err(state) })
    })
    .await?;
    Ok(standby)
}

/// Every step with each of these faults.
fn losses(faults: &[Fault], with_leader: bool, sends_sql: bool) -> Vec<Loss> {
    let at = |step| {
        faults.iter().map(move |&fault| Loss {
            step,
            fault,
            with_leader,
            sends_sql,
        })
    };
    STEPS.into_iter().flat_map(at).collect()
}

async fn lose_all(losses: impl IntoIterator<Item = Loss>) -> anyhow::Result<()> {
    let mut pair = Pair::open(false).await?;
    for loss in losses {
        let lost = pair.lose(loss).await;
        lost.map_err(|error| error.context(format!("{loss:?}")))?;
    }
    Ok(())
}

const FAULTS: [Fault; 3] = [Fault::Kill, Fault::Pause, Fault::Cut];

/// Proves: a standby finishes the order exactly once, at whichever step the holder is lost. The faults and the kinds of
/// work take turns.
#[tokio::test(flavor = "multi_thread")]
async fn a_standby_goes_on_from_every_step() -> anyhow::Result<()> {
    lose_all(STEPS.into_iter().enumerate().map(|(at, step)| Loss {
        step,
        fault: FAULTS[at % 3],
        with_leader: at == 3,
        sends_sql: at % 2 == 0,
    }))
    .await
}

/// Proves: the same for every fault at every step.
#[tokio::test(flavor = "multi_thread")]
async fn soak_the_holder_is_lost_alone() -> anyhow::Result<()> {
    lose_all(
        [false, true]
            .into_iter()
            .flat_map(|sends_sql| losses(&FAULTS, false, sends_sql)),
    )
    .await
}

/// Proves: the same if the leader is lost with it.
#[tokio::test(flavor = "multi_thread")]
async fn soak_the_holder_is_lost_with_the_leader() -> anyhow::Result<()> {
    lose_all(
        [false, true]
            .into_iter()
            .flat_map(|sends_sql| losses(&FAULTS, true, sends_sql)),
    )
    .await
}

/// Proves: the journal fails over with the data. A commit that has no row yet is found on the new server.
#[tokio::test(flavor = "multi_thread")]
async fn the_database_fails_over_during_a_takeover() -> anyhow::Result<()> {
    let loss = Loss {
        step: "participant::before-ack-sent",
        fault: Fault::Pause,
        with_leader: false,
        sends_sql: false,
    };
    Pair::open(true).await?.lose(loss).await
}

/// Proves: the same at every step.
#[tokio::test(flavor = "multi_thread")]
async fn soak_the_database_fails_over_at_every_step() -> anyhow::Result<()> {
    for (at, mut loss) in losses(&FAULTS, false, false).into_iter().enumerate() {
        (loss.with_leader, loss.sends_sql) = (at % 2 == 0, at % 4 < 2);
        let lost = Pair::open(true).await?.lose(loss).await;
        lost.map_err(|error| error.context(format!("{loss:?}")))?;
    }
    Ok(())
}

/// Proves: a commit is an acceptance, also without a row. The successor finds it, and lets no fence round abort the order.
#[tokio::test(flavor = "multi_thread")]
async fn a_commit_without_a_row_decides_without_any_coordinator() -> anyhow::Result<()> {
    // Only `stock` receives the pre-commit.
    let setup = Setup::short_timers().journal("stock", "database");
    let setup = setup.failpoints(FIRST, "leader::before-pre-commit=return(drop orders)");
    let setup = setup.failpoints(stock(), "participant::before-ack-sent=return(kill)");
    let mut shop = Shop::open_with(setup).await?;
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    let _asked = shop.begin_commit(txn);
    shop.system.wait_killed(&stock()).await?;
    shop.system.cluster.kill_all(&replicas()).await?;
    let live = ["select count(*) from triumvir_journal where ended is null"];
    ensure!(shop.server.psql("stock", &live).await? == "1");
    shop.system.cluster.restart(&stock())?;
    shop.wait_nothing_prepared().await?;
    shop.check(txn, true).await
}

/// Proves: a vote that the synchronous standby lacks is not sent, also if somebody cancels the wait for it.
#[tokio::test(flavor = "multi_thread")]
async fn no_vote_leaves_before_the_standby_server_has_it() -> anyhow::Result<()> {
    let Pair {
        mut shop, spare, ..
    } = Pair::open(true).await?;
    let spare = spare.expect("it was asked for");
    // No default of the role may weaken the journal's writes.
    let careless = [
        "alter role app set synchronous_commit = off",
        "alter role app set client_min_messages = error",
    ];
    shop.server.psql("postgres", &careless).await?;
    let cluster = &mut shop.system.cluster;
    cluster.kill(&stock()).await?;
    start(cluster, &second(), HOLDS).await?;
    let txn = draw_txn();
    shop.prepare("stock", txn, 1).await?;
    spare.pause()?;
    let asked = tokio::spawn(
        shop.client()
            .transaction()
            .id(txn)
            .at("stock", prepared())
            .commit(),
    );
    let waits = "from pg_stat_activity where application_name = 'triumvir-copy/stock' and wait_event = 'SyncRep'";
    let from = log_of(&shop.system.cluster, &second())?.len();
    wait("the vote to wait for the standby", async || {
        let cancel = format!("select count(pg_cancel_backend(pid)) {waits}");
        let cancelled = shop.server.psql("postgres", &[&cancel]).await?;
        Ok(if cancelled == "0" {
            Err(cancelled)
        } else {
            Ok(())
        })
    })
    .await?;
    wait_logged(
        &mut shop.system.cluster,
        &second(),
        from,
        "synchronous standby was cancelled",
    )
    .await?;
    // The next term must not repeat the vote that it can see.
    wait("the next term to wait, too", async || {
        let count = shop
            .server
            .psql("postgres", &[&format!("select count(*) {waits}")])
            .await?;
        Ok(if count == "0" { Err(count) } else { Ok(()) })
    })
    .await?;
    let described = shop.client().describe(txn).await?;
    ensure!(
        described
            .branches
            .iter()
            .all(|branch| branch.state == "asked"),
        "{described:?}"
    );
    spare.resume()?;
    asked.await??;
    shop.wait_nothing_prepared().await?;
    ensure!(shop.attempts(txn).await?[1] == "1");
    Ok(())
}
