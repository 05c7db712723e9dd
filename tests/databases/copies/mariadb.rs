//! The journal is in a MariaDB or MySQL database, and its holder is lost at every step of a branch.

mod address;
mod database;
mod sessions;
mod tables;

use anyhow::{Context as _, ensure};
use tokio::task::JoinHandle;
use triumvir_client::{Branch, CommitError, Committed, TxnId, draw_txn};
use triumvir_testkit::{Cluster, Faults, Mariadb, ProcessName};
use triumvir_tests::{FIRST, Setup, replicas, stock};

use crate::databases::mariadb::application::{order, prepare};
use crate::databases::mariadb::depot::{Depot, USER, server};

const BEFORE_VOTE: &str = "participant::before-vote-forced";
const AFTER_VOTE: &str = "participant::before-vote-sent";
const BEFORE_COMMIT: &str = "participant::before-commit";
const AFTER_COMMIT: &str = "participant::before-ack-sent";
const AFTER_LOAD: &str = "copy::after-load";

const OF_BRANCH: [&str; 6] = [
    BEFORE_VOTE,
    AFTER_VOTE,
    BEFORE_COMMIT,
    AFTER_COMMIT,
    "participant::before-committed-forced",
    "participant::before-committed-sent",
];
const OF_TAKEOVER: [&str; 3] = ["copy::after-lock", "copy::before-first-write", AFTER_LOAD];

const HOLDS: &str = "this copy is the holder";
const STANDS_BY: &str = "standing by";
/// The flags of a copy that leaves a slow holder alone, and of one that does not.
const PATIENT: &[&str] = &["--takeover-after", "1h"];
const IMPATIENT: &[&str] = &[];

/// Who prepares the stock's part of an order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Part {
    Sql,
    Application,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Loss {
    Killed,
    /// It resumes after the takeover.
    Paused,
}

/// An order that the cluster was asked to commit.
struct Asked(TxnId, JoinHandle<Result<Committed, CommitError>>);

/// A depot whose stock has its journal in the database.
struct Copies {
    depot: Depot,
    holder: ProcessName,
    started: u32,
}

impl Copies {
    async fn open() -> anyhow::Result<Self> {
        let server = server(&[]).await?;
        let url = server.url_as(USER, "stock");
        Self::open_at(Setup::new(), server, url).await
    }

    async fn open_at(setup: Setup, server: Mariadb, url: String) -> anyhow::Result<Self> {
        let depot = Depot::open_at(setup.journal("stock", "database"), server, url);
        Ok(Self::of(depot.await?))
    }

    fn of(depot: Depot) -> Self {
        Self {
            depot,
            holder: stock(),
            started: 0,
        }
    }

    fn cluster(&mut self) -> &mut Cluster {
        &mut self.depot.system.cluster
    }

    /// Starts another copy. It stops itself when it first reaches `point`.
    fn start(&mut self, flags: &[&str], point: Option<&str>) -> anyhow::Result<ProcessName> {
        self.started += 1;
        let copy = ProcessName::copy("stock", self.started);
        let cluster = self.cluster();
        cluster.set_args_of("stock", &[&["--journal", "database"], flags].concat());
        cluster.add_slot(copy.clone())?;
        let faults = Faults {
            failpoints: point.map_or(String::new(), |point| format!("{point}=1*return(stop)")),
            ..Faults::default()
        };
        cluster.set_next_faults(&copy, faults)?;
        cluster.restart(&copy)?;
        Ok(copy)
    }

    async fn standby(&mut self, point: Option<&str>) -> anyhow::Result<ProcessName> {
        let copy = self.start(PATIENT, point)?;
        self.depot.system.wait_logged(&copy, STANDS_BY).await?;
        Ok(copy)
    }

    async fn wait_holder(&mut self, copy: ProcessName) -> anyhow::Result<()> {
        self.depot.system.wait_logged(&copy, HOLDS).await?;
        self.holder = copy;
        Ok(())
    }

    async fn kill_holder(&mut self) -> anyhow::Result<()> {
        self.depot.system.cluster.kill(&self.holder).await?;
        Ok(())
    }

    /// Replaces the holder by a standby.
    async fn replace_holder(&mut self, point: Option<&str>) -> anyhow::Result<()> {
        let next = self.standby(point).await?;
        self.kill_holder().await?;
        self.wait_holder(next).await?;
        Ok(self.cluster().wait_ready().await?)
    }

    async fn ask(&self, part: Part) -> anyhow::Result<Asked> {
        let (depot, txn) = (&self.depot, draw_txn());
        if part == Part::Sql {
            return Ok(Asked(txn, depot.begin(txn)));
        }
        drop(prepare(depot, USER, txn, Branch::mysql("stock", txn)).await?);
        Ok(Asked(txn, tokio::spawn(order(depot, txn).commit())))
    }

    /// Begins an order, and returns when a new holder stands still at `point`.
    async fn ask_until(&mut self, point: &str, part: Part) -> anyhow::Result<Asked> {
        let is_of_takeover = OF_TAKEOVER.contains(&point);
        let first = if is_of_takeover { AFTER_COMMIT } else { point };
        self.replace_holder(Some(first)).await?;
        let asked = self.ask(part).await?;
        self.depot.system.cluster.wait_stopped(&self.holder).await?;
        if is_of_takeover {
            self.kill_holder().await?;
            self.holder = self.start(PATIENT, Some(point))?;
            self.depot.system.cluster.wait_stopped(&self.holder).await?;
        }
        Ok(asked)
    }

    /// Checks that the order is applied exactly once at both participants, or at neither, and that no row stays locked.
    async fn check(&mut self, Asked(txn, answer): Asked, may_abort: bool) -> anyhow::Result<()> {
        let applied = match answer.await? {
            Err(CommitError::Aborted { .. }) if may_abort => false,
            answer => answer.map(|_| true)?,
        };
        self.depot.wait_nothing_prepared().await?;
        self.depot.system.wait_unlocked_at("orders").await?;
        self.wait_settled().await?;
        let order = self.depot.system.value("orders", &txn.to_string()).await?;
        let query = format!(
            "use stock; select (select count(*) from taken where txn = '{txn}'), \
             (select count(*) from triumvir_journal where txn = '{txn}' and committed), \
             (select count(*) from taken) + (select n from stock)"
        );
        let found = self.depot.server.sql(&query).await?;
        let expected = format!("{0}\t{0}\t1000", u8::from(applied));
        ensure!(
            order.is_some() == applied && found == expected,
            "applied: {applied}, but orders has {order:?} and stock {found:?}"
        );
        Ok(())
    }

    /// Waits until no replica has an open transaction. Checks that no log has an alarm.
    async fn wait_settled(&mut self) -> anyhow::Result<()> {
        let probe = async |cluster: &mut Cluster| {
            for replica in replicas() {
                match cluster.status(&replica).await {
                    Ok(status) if status.open == 0 && status.undecided == 0 => {}
                    status => return Err(format!("{status:?}")),
                }
            }
            Ok(())
        };
        let cluster = self.cluster();
        cluster.wait_until("nothing to be open", probe).await?;
        for slot in cluster.slots() {
            let log = std::fs::read_to_string(slot.log())?;
            let is_bad = |line: &&str| line.contains("ALARM") || line.contains("panicked");
            let line = log.lines().find(is_bad);
            ensure!(line.is_none(), "{}: {line:?}", slot.name());
        }
        Ok(())
    }

    async fn commit(&mut self, part: Part) -> anyhow::Result<()> {
        let asked = self.ask(part).await?;
        self.check(asked, false).await
    }

    /// Loses the holder at `point`, and checks that a standby finishes the order.
    async fn lose(
        &mut self,
        point: &str,
        part: Part,
        loss: Loss,
        with_leader: bool,
    ) -> anyhow::Result<()> {
        let asked = self.ask_until(point, part).await?;
        let (leader, _) = self.depot.system.roles().await?;
        let mut lost = vec![self.holder.clone()];
        lost.extend(with_leader.then_some(leader.clone()));
        match loss {
            Loss::Killed => {
                let next = self.start(PATIENT, None)?;
                // On a starved machine, the server may have ended the holder's session already.
                let system = &mut self.depot.system;
                system.wait_logged(&next, "name=\"stock\"").await?;
                system.cluster.kill_all(&lost).await?;
                self.wait_holder(next).await?;
                if with_leader {
                    self.cluster().restart(&leader)?;
                }
            }
            Loss::Paused => {
                if with_leader {
                    self.depot.system.freeze(&leader).await?;
                }
                let next = self.start(IMPATIENT, None)?;
                self.wait_holder(next).await?;
                for process in &lost {
                    self.cluster().resume(process)?;
                }
                let ended = "this copy cannot work now";
                self.depot.system.wait_logged(&lost[0], ended).await?;
                self.cluster().kill(&lost[0]).await?;
            }
        }
        // Prepared work without a vote does not wait long.
        self.check(asked, with_leader || point == BEFORE_VOTE).await
    }
}

/// Proves: a standby runs SQL again that has no vote, commits what has one, and finds what is committed without a row. A
/// holder that hangs loses the lock, and changes nothing when it resumes.
#[tokio::test(flavor = "multi_thread")]
async fn a_standby_finishes_what_the_holder_has_begun() -> anyhow::Result<()> {
    let mut copies = Copies::open().await?;
    for (point, part, loss, with_leader) in [
        (BEFORE_VOTE, Part::Sql, Loss::Paused, false),
        (BEFORE_COMMIT, Part::Application, Loss::Killed, false),
        (AFTER_COMMIT, Part::Sql, Loss::Killed, true),
    ] {
        copies.lose(point, part, loss, with_leader).await?;
    }
    Ok(())
}

async fn at_every_step(loss: Loss, with_leader: bool) -> anyhow::Result<()> {
    let mut copies = Copies::open().await?;
    for point in OF_BRANCH.into_iter().chain(OF_TAKEOVER) {
        for part in [Part::Sql, Part::Application] {
            let lost = copies.lose(point, part, loss, with_leader).await;
            lost.with_context(|| format!("{point}, {part:?}"))?;
        }
    }
    Ok(())
}

/// Proves: the holder can be killed at every step.
#[tokio::test(flavor = "multi_thread")]
async fn soak_the_holder_is_killed() -> anyhow::Result<()> {
    at_every_step(Loss::Killed, false).await
}

/// Proves: the holder can hang at every step, and resume after the takeover.
#[tokio::test(flavor = "multi_thread")]
async fn soak_the_holder_hangs() -> anyhow::Result<()> {
    at_every_step(Loss::Paused, false).await
}

/// Proves: the holder and the leader can be killed together at every step.
#[tokio::test(flavor = "multi_thread")]
async fn soak_holder_and_leader_are_killed() -> anyhow::Result<()> {
    at_every_step(Loss::Killed, true).await
}

/// Proves: the holder and the leader can hang together at every step, and resume after the takeover.
#[tokio::test(flavor = "multi_thread")]
async fn soak_holder_and_leader_hang() -> anyhow::Result<()> {
    at_every_step(Loss::Paused, true).await
}

/// Proves: if only the marker shows that the stock has accepted commit, the next holder does not help to abort.
#[tokio::test(flavor = "multi_thread")]
async fn the_marker_decides_when_all_replicas_are_lost() -> anyhow::Result<()> {
    let setup = Setup::short_timers()
        .failpoints(FIRST, "leader::before-pre-commit=return(drop orders)")
        .failpoints(stock(), &format!("{AFTER_COMMIT}=return(stop)"));
    let server = server(&[]).await?;
    let url = server.url_as(USER, "stock");
    let Copies { mut depot, .. } = Copies::open_at(setup, server, url).await?;
    let txn = draw_txn();
    let asked = depot.begin(txn);
    let cluster = &mut depot.system.cluster;
    cluster.wait_stopped(&stock()).await?;
    asked.abort();
    cluster
        .kill_all(&[replicas(), vec![stock()]].concat())
        .await?;
    let live = "select count(*) from stock.triumvir_journal where ended is null";
    ensure!(depot.server.sql(live).await? == "1");
    cluster.restart(&stock())?;
    depot.wait_sql(live, "0").await?;
    depot.system.wait_unlocked_at("orders").await?;
    depot.check(txn, true).await
}
