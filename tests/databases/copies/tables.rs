//! What the SQL of a journal stores, reads and deletes.

use std::fmt::Debug;
use std::time::Duration;

use anyhow::{anyhow, ensure};
use triumvir_adapter::copies::{JournalServer, Lock};
use triumvir_client::TxnId;
use triumvir_participant::tables::{BranchRow, Changes, Prune, StateRow, Wanted};
use triumvir_testkit::Postgres;
use triumvir_tests::{DEADLINE, wait};

const NEVER: Duration = Duration::from_secs(3600);

fn failed(error: impl Debug) -> anyhow::Error {
    anyhow!("{error:?}")
}

/// The highest bit of a byte is set, so that a wrong order shows.
fn id(number: u64) -> TxnId {
    TxnId::at_millis(number * 0x70)
}

fn row(number: u64, ended: Option<u64>) -> BranchRow {
    BranchRow {
        txn: id(number),
        ended,
        committed: ended.is_some(),
        at: ",o'rders,\\stöck,".to_owned(),
        branch: vec![0, b'\'', 0xff],
        note: number.to_be_bytes().into(),
        seen: Vec::new(),
    }
}

fn key(key: &[u8], value: &[u8]) -> StateRow {
    StateRow {
        part: "part".to_owned(),
        key: key.into(),
        value: value.into(),
    }
}

async fn hold<S: JournalServer>(server: &S) -> anyhow::Result<S::Connection> {
    let mut connection = server.open().await.map_err(failed)?;
    ensure!(server.lock(&mut connection, NEVER).await == Ok(Lock::Taken));
    server.begin(&mut connection).await.map_err(failed)?;
    Ok(connection)
}

/// The rows 1 to 8 exist, and all but 4 have ended.
async fn check_prune<S: JournalServer>(journal: &S, own: &mut S::Connection) -> anyhow::Result<()> {
    let prune = |older_than, ended_max, rows_max| Prune {
        after: id(1),
        up_to: id(7),
        except: vec![id(3)],
        older_than: id(older_than),
        ended_max,
        rows_max,
    };
    for (prune, left) in [
        (prune(2, 0, 9), &[1, 2, 3, 4, 5, 6, 7, 8][..]),
        (prune(9, 9, 1), &[1, 3, 4, 5, 6, 7, 8]),
        (prune(0, 5, 9), &[1, 3, 4, 6, 7, 8]),
        (prune(9, 0, 9), &[1, 3, 4, 8]),
    ] {
        journal.prune(own, &prune).await.map_err(failed)?;
        let found = journal
            .read(own, &Wanted::Above(id(0)))
            .await
            .map_err(failed)?;
        let mut found: Vec<_> = found.iter().map(|row| row.txn.millis() / 0x70).collect();
        found.sort_unstable();
        ensure!(found == left, "{prune:?}: {found:?}");
    }
    Ok(())
}

/// `journal` and `neighbour` are those of two participants in one database.
async fn check<S: JournalServer>(journal: S, neighbour: S) -> anyhow::Result<()> {
    let (mut own, mut other) = (hold(&journal).await?, hold(&neighbour).await?);
    let first = Changes {
        put_branches: (1..=9).map(|number| row(number, None)).collect(),
        put_state: [&b""[..], b"a", b"A", b"a ", b"a\0"]
            .map(|name| key(name, b"old"))
            .into(),
        ..Changes::default()
    };
    journal.write(&mut own, &first).await.map_err(failed)?;
    neighbour.write(&mut other, &first).await.map_err(failed)?;
    let second = Changes {
        put_branches: [1, 2, 3, 5, 6, 7, 8]
            .map(|number| row(number, Some(number)))
            .into(),
        delete_branches: vec![id(9)],
        put_state: vec![key(b"A", b"")],
        delete_state: [&b"a"[..], b"none"]
            .map(|name| ("part".to_owned(), name.into()))
            .into(),
    };
    journal.write(&mut own, &second).await.map_err(failed)?;

    let mut stored = journal.load(&mut own).await.map_err(failed)?;
    stored.state.sort_by(|one, other| one.key.cmp(&other.key));
    stored.branches.sort_by_key(|row| row.txn);
    let state = [
        key(b"", b"old"),
        key(b"A", b""),
        key(b"a\0", b"old"),
        key(b"a ", b"old"),
    ];
    ensure!(stored.state == state, "{stored:?}");
    ensure!(
        stored.branches == [row(4, None), row(8, Some(8))] && stored.highest == Some(id(8)),
        "{stored:?}"
    );
    let found = journal
        .read(&mut own, &Wanted::These(vec![id(3), id(9)]))
        .await;
    ensure!(found == Ok(vec![row(3, Some(3))]), "{found:?}");

    check_prune(&journal, &mut own).await?;
    let untouched = neighbour.load(&mut other).await.map_err(failed)?;
    ensure!(
        (untouched.branches.len(), untouched.state.len()) == (9, 5),
        "{untouched:?}"
    );

    let standby = tokio::sync::Mutex::new(journal.open().await.map_err(failed)?);
    ensure!(journal.lock(&mut *standby.lock().await, NEVER).await == Ok(Lock::Copy));
    wait(
        "the standby to take the lock from a silent holder",
        async || {
            let lock = journal
                .lock(&mut *standby.lock().await, Duration::from_millis(100))
                .await;
            Ok(if lock == Ok(Lock::Taken) {
                Ok(())
            } else {
                Err(lock)
            })
        },
    )
    .await?;
    ensure!(
        journal.write(&mut own, &first).await.is_err(),
        "a former holder has written"
    );
    Ok(())
}

/// Proves: PostgreSQL keeps the contract of a journal.
#[tokio::test(flavor = "multi_thread")]
async fn postgres_stores_reads_and_deletes_rows() -> anyhow::Result<()> {
    // A journal needs no prepared transactions.
    let server = Postgres::start(&[("max_prepared_transactions", "0")]).await?;
    let journal = |name| triumvir_postgres::Journal::new(name, &server.url("postgres"), DEADLINE);
    check(journal("év'ents")?, journal("Év'ents")?).await
}
