//! The sessions that wait for a row behind prepared transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;
use triumvir_adapter::database::{Database as _, Dialect, Server as _, without_values};
use triumvir_participant::TxnId;
use triumvir_wire::v1::WaitingSession;

use crate::adapter::MariadbAdapter;
use crate::connect::connection::{Connection, DatabaseError};
use crate::connect::name_lock::{NameLock, end};
use crate::finish::marker;

/// Which session waits behind which transaction. InnoDB calculates times in the server's time zone.
const QUERY: &str = "SET time_zone = 'SYSTEM'; \
    SELECT CAST(w.waits AS CHAR), CAST(w.blocks AS CHAR), r.trx_mysql_thread_id, coalesce(b.trx_mysql_thread_id, 0), \
        coalesce(p.user, ''), CAST(coalesce(greatest(0, timestampdiff(SECOND, r.trx_wait_started, now())), 0) AS UNSIGNED), \
        coalesce(r.trx_query, '') \
    FROM ( \
        /*M! SELECT requesting_trx_id waits, blocking_trx_id blocks FROM information_schema.innodb_lock_waits */ \
        /*!80000 SELECT requesting_engine_transaction_id waits, blocking_engine_transaction_id blocks \
            FROM performance_schema.data_lock_waits */ \
    ) w \
    JOIN information_schema.innodb_trx r ON r.trx_id = w.waits \
    LEFT JOIN information_schema.innodb_trx b ON b.trx_id = w.blocks \
    LEFT JOIN information_schema.processlist p ON p.id = r.trx_mysql_thread_id";

/// MariaDB shows the locks as they were at the last question, if that was less than 100 ms ago.
const COLLECTED: Duration = Duration::from_millis(150);

/// How many transactions are identified at once, and in all.
const AT_ONCE: usize = 4;
const IDENTIFIED_MAX: usize = 40;

/// InnoDB's number of a transaction.
type Number = String;

/// One transaction waits behind another.
struct Wait {
    waits: Number,
    blocks: Number,
    /// The connection that waits.
    session: u64,
    /// The connection behind which it waits. 0 if the transaction has none.
    behind: u64,
    user: String,
    seconds: u64,
    statement: String,
}

/// The sessions that wait, with the names of the prepared transactions. The one that has waited longest is first.
pub(crate) async fn find(
    adapter: &MariadbAdapter,
    connection: &mut Connection,
) -> Result<Vec<(String, WaitingSession)>, DatabaseError> {
    let mut waits = read(connection).await?;
    // A prepared transaction has no connection, or loses it within seconds.
    if waits.iter().all(|wait| wait.behind != 0) {
        return Ok(Vec::new());
    }
    let mut txns = adapter.recover(connection).await?;
    // The oldest first.
    txns.sort_unstable();
    txns.truncate(IDENTIFIED_MAX);
    let mut prepared = BTreeMap::new();
    for some in txns.chunks(AT_ONCE) {
        waits = identify(adapter, connection, some, &mut prepared).await?;
        let waiting: BTreeSet<_> = waits.iter().map(|wait| &wait.waits).collect();
        let is_known = |wait: &Wait| {
            wait.behind != 0
                || waiting.contains(&wait.blocks)
                || prepared.contains_key(&wait.blocks)
        };
        if waits.iter().all(is_known) {
            break;
        }
    }
    let mut found: Vec<_> = prepared
        .iter()
        .flat_map(|(number, txn)| {
            let name = adapter.name(*txn, "");
            let sessions = behind(number, &waits, &prepared).into_iter();
            sessions.map(move |session| (name.clone(), session))
        })
        .collect();
    found.sort_by_key(|(_, session)| std::cmp::Reverse(session.waits_millis));
    Ok(found)
}

async fn read(connection: &mut Connection) -> Result<Vec<Wait>, DatabaseError> {
    sleep(COLLECTED).await;
    let rows = connection.rows(QUERY).await?;
    let wait = |(waits, blocks, session, behind, user, seconds, statement)| Wait {
        waits,
        blocks,
        session,
        behind,
        user,
        seconds,
        statement,
    };
    Ok(rows.into_iter().map(wait).collect())
}

/// Finds out which numbers InnoDB has given to `txns`, and adds them to `prepared`. The server does not show that. But only
/// the transaction itself has changed its marker, so who wants to lock the marker waits behind it, and that is shown.
/// Returns who else waits.
async fn identify(
    adapter: &MariadbAdapter,
    connection: &mut Connection,
    txns: &[TxnId],
    prepared: &mut BTreeMap<Number, TxnId>,
) -> Result<Vec<Wait>, DatabaseError> {
    let session = adapter.frame.session()?;
    let (mut probes, mut open) = (BTreeMap::new(), Vec::new());
    for txn in txns {
        let probe = NameLock::connect(&session.facts).await?;
        probes.insert(u64::from(probe.id()), *txn);
        open.push((probe, marker::lock(&adapter.xids.participant, *txn)));
    }
    let mut asking = JoinSet::new();
    for (mut probe, lock) in open {
        asking.spawn(async move { probe.execute(&lock).await });
    }
    let mut waits = read(connection).await?;
    // Unlike `connection`, this one is certainly to the server of the probes.
    let mut lent = adapter.finisher(&session).await?;
    for probe in probes.keys() {
        end(&mut lent.connection, *probe).await?;
    }
    lent.give_back();
    waits.retain(|wait| match probes.get(&wait.session) {
        Some(txn) => {
            prepared.insert(wait.blocks.clone(), *txn);
            false
        }
        None => !probes.contains_key(&wait.behind),
    });
    Ok(waits)
}

/// The sessions that wait behind the transaction `number`, or behind a session that does.
fn behind(
    number: &Number,
    waits: &[Wait],
    prepared: &BTreeMap<Number, TxnId>,
) -> Vec<WaitingSession> {
    let mut reached = BTreeSet::from([number]);
    let mut sessions = BTreeMap::new();
    loop {
        let next = |wait: &&Wait| reached.contains(&wait.blocks) && !reached.contains(&wait.waits);
        let Some(found) = waits.iter().find(next) else {
            return sessions.into_values().collect();
        };
        reached.insert(&found.waits);
        let blocking = waits.iter().filter(|wait| {
            wait.waits == found.waits && wait.behind != 0 && !prepared.contains_key(&wait.blocks)
        });
        let session = WaitingSession {
            session: found.session.to_string(),
            application: found.user.clone(),
            waits_millis: Some(found.seconds * 1000),
            statement: without_values(&found.statement, Dialect::Mysql),
            behind: blocking.map(|wait| wait.behind.to_string()).collect(),
        };
        sessions.insert(found.session, session);
    }
}
