//! The journal's tables and locks on a real server, without a cluster.

use std::time::Duration;

use anyhow::{anyhow, ensure};
use futures::future::try_join_all;
use triumvir_adapter::copies::{JournalServer, Lock};
use triumvir_adapter::database::Missed;
use triumvir_client::TxnId;
use triumvir_mariadb::{Journal, Mariadb as Adapter, MariadbConfig};
use triumvir_participant::tables::{BranchRow, Changes, Prune, StateRow, Stored, Wanted};
use triumvir_testkit::{Mariadb, is_mysql};
use triumvir_tests::{DEADLINE, wait};

use crate::databases::mariadb::depot::{USER, server, session};

/// One copy's connection.
struct Copy(Journal, <Journal as JournalServer>::Connection);

impl Copy {
    async fn open(journal: Journal) -> anyhow::Result<Self> {
        let link = journal.open().await.map_err(|why| anyhow!("{why:?}"))?;
        Ok(Self(journal, link))
    }

    /// Takes the lock as a user with the fewest rights.
    async fn holder(server: &Mariadb, name: &str) -> anyhow::Result<Self> {
        let url = server.url_as("broker", "stock");
        let mut copy = Self::open(Journal::new(name, &url, DEADLINE)?).await?;
        copy.take_over().await?;
        Ok(copy)
    }

    async fn take_over(&mut self) -> anyhow::Result<()> {
        let is_taken = async {
            while self.lock().await? != Lock::Taken {
                tokio::task::yield_now().await;
            }
            anyhow::Ok(())
        };
        tokio::time::timeout(DEADLINE, is_taken).await??;
        let begun = self.0.begin(&mut self.1).await;
        begun.map(drop).map_err(|why| anyhow!("{why:?}"))
    }

    /// Tries the lock without any patience.
    async fn lock(&mut self) -> anyhow::Result<Lock> {
        let lock = self.0.lock(&mut self.1, Duration::ZERO).await;
        lock.map_err(anyhow::Error::msg)
    }

    async fn write(&mut self, changes: &Changes) -> anyhow::Result<()> {
        let written = self.0.write(&mut self.1, changes).await;
        written.map_err(anyhow::Error::msg)
    }

    async fn load(&mut self) -> anyhow::Result<Stored> {
        self.0.load(&mut self.1).await.map_err(anyhow::Error::msg)
    }

    async fn read(&mut self, wanted: Wanted) -> anyhow::Result<Vec<BranchRow>> {
        let rows = self.0.read(&mut self.1, &wanted).await;
        rows.map_err(anyhow::Error::msg)
    }
}

fn id(number: u64) -> TxnId {
    TxnId::at_millis(number)
}

fn branch(number: u64, ended: Option<u64>) -> BranchRow {
    BranchRow {
        txn: id(number),
        ended,
        committed: ended.is_some(),
        at: ",stock,📦,".to_owned(),
        branch: vec![0, b'\'', b'\\', 255],
        note: Vec::new(),
        seen: number.to_be_bytes().into(),
    }
}

fn state(key: impl Into<Vec<u8>>, bytes: usize) -> StateRow {
    StateRow {
        part: "outbox".to_owned(),
        key: key.into(),
        value: vec![0xfe; bytes],
    }
}

fn put(put_branches: Vec<BranchRow>, put_state: Vec<StateRow>) -> Changes {
    Changes {
        put_branches,
        put_state,
        ..Changes::default()
    }
}

/// Proves: with a statement-based binary log, odd defaults and few rights, the tables give back what was written, byte by
/// byte. Writes are atomic at any size, and participants do not deadlock. Only the session of an idle copy is ended.
/// The holder puts no row of its header into a table that a dump has just created.
#[tokio::test(flavor = "multi_thread")]
async fn the_tables_and_the_lock_keep_their_promises() -> anyhow::Result<()> {
    let server = server(&[
        "--log-bin=binlog",
        "--server-id=1",
        "--sync-binlog=1",
        "--binlog-format=STATEMENT",
        "--max-allowed-packet=8M",
    ])
    .await?;
    let odd = "create user broker; grant select, insert, update, delete, create on stock.* to broker; \
        set global transaction isolation level read committed; \
        set global sql_mode = 'ANSI,NO_BACKSLASH_ESCAPES', global sql_select_limit = 1, global autocommit = 0";
    server.sql(odd).await?;
    rows_come_back(&server).await?;
    a_dump_finds_its_table_empty(&server).await?;
    neighbours_do_not_deadlock(&server).await?;
    only_an_idle_copy_is_ended(&server).await?;

    server.sql("set global sync_binlog = 0").await?;
    let journal = Journal::new("a", &server.url_as("broker", "stock"), DEADLINE)?;
    let refused = journal.open().await;
    ensure!(
        matches!(&refused, Err(Missed::Problem(why)) if why.contains("sync_binlog")),
        "{refused:?}"
    );
    Ok(())
}

async fn rows_come_back(server: &Mariadb) -> anyhow::Result<()> {
    let name = format!("{:é<120}", "O'Brien\\ ");
    let mut copy = Copy::holder(server, &name).await?;
    let mut keys = vec![state("", 0), state("A", 1), state("a", 2), state("a ", 3)];
    keys.extend((0..4).map(|at| state(vec![0xf0 + at; 1024], 2 << 20)));
    let branches = (1..=1200).map(|at| branch(at, (at % 600 != 0).then_some(at)));
    let changes = put(branches.collect(), keys);
    copy.write(&changes).await?;
    let stored = Stored {
        state: changes.put_state.clone(),
        branches: vec![
            branch(600, None),
            branch(1200, None),
            branch(1199, Some(1199)),
        ],
        highest: Some(id(1200)),
    };
    ensure!(copy.load().await? == stored);
    // It connects only now, because the server ends a copy's session that is idle for 20 seconds.
    let mut other = Copy::holder(server, &name.replace('O', "o")).await?;
    ensure!(other.load().await? == Stored::default());
    let all = Wanted::These((1..=1300).map(id).collect());
    ensure!(copy.read(all).await? == changes.put_branches);

    let mut prune = Prune {
        after: id(1),
        up_to: id(1197),
        except: vec![id(3)],
        older_than: id(1100),
        ended_max: 0,
        rows_max: 1000,
    };
    for (ended_max, left) in [(0, 200), (0, 104), (1150, 53), (1199, 6)] {
        prune.ended_max = ended_max;
        let pruned = copy.0.prune(&mut copy.1, &prune).await;
        pruned.map_err(anyhow::Error::msg)?;
        let found = copy.read(Wanted::Above(id(0))).await?.len();
        ensure!(found == left, "{found} rows are left, not {left}");
    }

    let gone = stored.state[2..].iter();
    let changes = Changes {
        delete_branches: vec![id(1200)],
        delete_state: gone
            .map(|row| (row.part.clone(), row.key.clone()))
            .collect(),
        ..put(vec![branch(600, Some(1201))], vec![state("A", 4)])
    };
    copy.write(&changes).await?;
    // The last statement fails, in a later round trip than the first.
    let too_long = vec![state("b", 1 << 20), state([0; 1025], 0)];
    ensure!(
        copy.write(&put(vec![branch(7, None)], too_long))
            .await
            .is_err()
    );
    let stored = Stored {
        state: vec![state("", 0), state("A", 4)],
        branches: vec![branch(600, Some(1201))],
        highest: Some(id(1199)),
    };
    ensure!(Copy::holder(server, &name).await?.load().await? == stored);
    Ok(())
}

async fn a_dump_finds_its_table_empty(server: &Mariadb) -> anyhow::Result<()> {
    let row = |key: &str, bytes| StateRow {
        part: "journal".to_owned(),
        ..state(key, bytes)
    };
    let both = |bytes| put(Vec::new(), vec![row("holder", bytes), row("number", bytes)]);
    let mut first = Copy::holder(server, "staging").await?;
    first
        .write(&put(Vec::new(), vec![row("number", 1)]))
        .await?;
    first.0.close(first.1).await;

    // This holder reads one of the rows, and inserts the other.
    let mut copy = Copy::holder(server, "staging").await?;
    copy.load().await?;
    copy.write(&both(2)).await?;
    let lengths =
        "select length(value) from stock.triumvir_participant where name = 'staging' limit 9";
    ensure!(server.sql(lengths).await?.split_whitespace().eq(["2", "2"]));

    // A row that it has deleted itself is inserted again.
    let delete = Changes {
        delete_state: vec![("journal".to_owned(), "holder".into())],
        ..Changes::default()
    };
    copy.write(&delete).await?;
    copy.write(&both(3)).await?;
    ensure!(server.sql(lengths).await?.split_whitespace().eq(["3", "3"]));

    let as_root = async |statements| {
        let session = "use stock; set session transaction isolation level repeatable read";
        server
            .sql(&format!("{session}; {statements}; commit"))
            .await
    };
    as_root(
        "create table dumped as select * from triumvir_participant; truncate triumvir_participant",
    )
    .await?;
    copy.write(&both(4)).await?;
    as_root("insert into triumvir_participant select * from dumped").await?;
    ensure!(copy.load().await?.state == both(3).put_state);
    Ok(())
}

async fn neighbours_do_not_deadlock(server: &Mariadb) -> anyhow::Result<()> {
    let work = async |name: &str| {
        let mut copy = Copy::holder(server, name).await?;
        for at in 1..50 {
            // Rows come and go at both ends of the participant's range, and some were never there.
            let key = |key: u8| ("outbox".to_owned(), vec![key]);
            let changes = Changes {
                delete_branches: vec![id(0), id(at), id(1000)],
                delete_state: vec![key(0), key(101 - at as u8), key(255)],
                ..put(vec![branch(at + 1, None)], vec![state([100 - at as u8], 1)])
            };
            copy.write(&changes).await?;
        }
        anyhow::Ok(())
    };
    try_join_all(["a", "b", "c", "d"].map(work)).await.map(drop)
}

async fn only_an_idle_copy_is_ended(server: &Mariadb) -> anyhow::Result<()> {
    let config = MariadbConfig {
        url: server.url_as(USER, "stock"),
        call_timeout: DEADLINE,
        ..MariadbConfig::default()
    };
    let mut holder = Copy::open(Adapter::journal("stock", &config)?).await?;
    let mut standby = Copy::open(Adapter::journal("stock", &config)?).await?;
    let mut directory = session(&config.url).await?;
    directory.rows("do get_lock('triumvir/stock', 0)").await?;
    for _ in 0..3 {
        ensure!(holder.lock().await? == Lock::Directory);
    }
    directory.rows("do release_lock('triumvir/stock')").await?;
    holder.take_over().await?;

    let (plugin, semi) = match is_mysql() {
        true => (
            "install plugin rpl_semi_sync_source soname 'semisync_source.so';",
            "global rpl_semi_sync_source",
        ),
        false => ("", "global rpl_semi_sync_master"),
    };
    let wait_for_replica = format!("{plugin} set {semi}_timeout = 3600000, {semi}_enabled = on");
    server.sql(&wait_for_replica).await?;
    let changes = put(vec![branch(1, None)], Vec::new());
    let meanwhile = async {
        let waits = "select count(*) from information_schema.processlist where state like '%semi-sync%' and user = 'app'";
        let is_waiting = async || match server.sql(waits).await?.as_str() {
            "1" => Ok(Ok(())),
            _ => Ok(Err("not yet")),
        };
        wait("the holder to wait for a replica", is_waiting).await?;
        for _ in 0..3 {
            ensure!(standby.lock().await? == Lock::Copy);
        }
        server.sql(&format!("set {semi}_enabled = off")).await?;
        Ok(())
    };
    tokio::try_join!(holder.write(&changes), meanwhile)?;
    standby.take_over().await?;
    ensure!(holder.write(&changes).await.is_err());
    Ok(())
}
