//! Reads which transactions are prepared in the server.
//!
//! Requests that gather while a query runs are answered together by the next query.

use std::collections::HashMap;
use std::sync::Arc;

use tokio::sync::{mpsc, oneshot, watch};
use tokio_postgres::{Row, Statement};
use triumvir_participant::TxnId;

use crate::connect::connection::{Connection, DatabaseError};
use crate::connect::name_lock::{Facts, Health, Session};
use crate::name::Names;

/// Maximum number of requests that one query answers.
const BATCH_MAX: usize = 512;

/// A prepared transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Found {
    pub(crate) piece: String,
    /// The transaction's id in the database. Names can be used again, ids cannot.
    pub(crate) xid: u64,
    /// The role that prepared it. Only this role or a superuser can finish it.
    pub(crate) owner: String,
    pub(crate) database: String,
    /// Whether it is in the adapter's database.
    pub(crate) here: bool,
    /// Whether the adapter can act as its owner, or is a superuser.
    pub(crate) may_finish: bool,
}

/// The prepared transactions that a query found.
#[derive(Clone, Debug)]
pub(crate) struct Seen {
    pub(crate) session: Arc<Session>,
    pub(crate) found: Vec<Found>,
    /// A position in the server's log that is after all transactions that were found. 0 with a journal in the database.
    pub(crate) position: u64,
    /// Whether the server has synchronous standby servers.
    pub(crate) has_standbys: bool,
}

/// A request for everything that is prepared for `txn`.
#[derive(Debug)]
pub(crate) struct Look {
    pub(crate) txn: TxnId,
    pub(crate) answer: oneshot::Sender<Result<Seen, DatabaseError>>,
}

/// Since version 16, a role can be a member of another one and not be allowed to act as it.
fn query(facts: &Facts) -> String {
    let position = match facts.has_journal {
        true => "0",
        false => "(pg_current_wal_lsn() - '0/0')",
    };
    format!(
        "with now as materialized (select \
             pg_snapshot_xmax(pg_current_snapshot())::text::bigint as next, \
             {position}::bigint as position) \
         select now.position, now.next, p.gid, p.transaction::text::bigint, coalesce(p.owner::text, ''), \
             p.database::text, p.database = current_database(), \
             coalesce(p.owner = session_user or pg_has_role(session_user, p.owner, \
                 case when current_setting('server_version_num')::int < 160000 then 'MEMBER' else 'SET' end), \
                 current_setting('is_superuser') = 'on'), \
             current_setting('synchronous_standby_names') <> '' \
         from now left join pg_prepared_xacts p \
             on starts_with(p.gid, $1) and split_part(p.gid, '/', 3) = any($2)"
    )
}

/// An open connection, its session and a prepared query.
#[derive(Debug)]
struct Ready {
    session: Arc<Session>,
    connection: Connection,
    statement: Statement,
}

impl Ready {
    /// Connects to the server of the current session, unless `former` is still connected to it.
    async fn connect(
        health: &watch::Receiver<Health>,
        former: Option<Self>,
    ) -> Result<Self, DatabaseError> {
        let session = health.borrow().session()?;
        let same = |ready: &Self| {
            ready.session.number == session.number && !ready.connection.client.is_closed()
        };
        if let Some(ready) = former.filter(same) {
            return Ok(ready);
        }
        let connection = session.facts.connect().await?;
        // Otherwise the server plans the query for each list of ids, which takes longer than to run it.
        let plan_once = "set plan_cache_mode = force_generic_plan";
        connection
            .run(connection.client.batch_execute(plan_once))
            .await?;
        let query = query(&session.facts);
        let statement = connection.run(connection.client.prepare(&query)).await?;
        Ok(Self {
            session,
            connection,
            statement,
        })
    }
}

/// Answers requests until all senders are gone.
pub(crate) async fn serve(
    names: Names,
    health: watch::Receiver<Health>,
    mut questions: mpsc::Receiver<Look>,
) {
    let mut ready: Option<Ready> = None;
    let mut looks = Vec::new();
    while questions.recv_many(&mut looks, BATCH_MAX).await > 0 {
        let seen = match Ready::connect(&health, ready.take()).await {
            Ok(open) => {
                let seen = look(&open, &names, &looks).await;
                let session = open.session.clone();
                if !matches!(seen, Err(DatabaseError::Lost { .. })) {
                    ready = Some(open);
                }
                seen.map(|all| (session, all))
            }
            Err(error) => Err(error),
        };
        for Look { txn, answer } in looks.drain(..) {
            let answered = match &seen {
                Ok((session, (found, position, has_standbys))) => Ok(Seen {
                    session: session.clone(),
                    // Cloned, because several requests may name the same transaction.
                    found: found.get(&txn).cloned().unwrap_or_default(),
                    position: *position,
                    has_standbys: *has_standbys,
                }),
                Err(error) => Err(error.clone()),
            };
            // The caller may have stopped waiting.
            let _ = answer.send(answered);
        }
    }
}

type ByTxn = HashMap<TxnId, Vec<Found>>;

async fn look(
    ready: &Ready,
    names: &Names,
    looks: &[Look],
) -> Result<(ByTxn, u64, bool), DatabaseError> {
    let Ready {
        connection,
        statement,
        ..
    } = ready;
    let ids: Vec<String> = looks.iter().map(|look| look.txn.to_string()).collect();
    let prefix = names.prefix();
    let query = async {
        let rows = connection.client.query(statement, &[&prefix, &ids]).await?;
        let (mut found, mut position, mut has_standbys) = (ByTxn::new(), 0, false);
        for row in &rows {
            position = row.try_get::<_, i64>(0)?.unsigned_abs();
            has_standbys = row.try_get(8)?;
            if let Some((txn, one)) = read(row, names)? {
                found.entry(txn).or_default().push(one);
            }
        }
        Ok((found, position, has_standbys))
    };
    connection.run(query).await
}

/// Reads one row. The row without a name only carries the log position.
fn read(row: &Row, names: &Names) -> Result<Option<(TxnId, Found)>, tokio_postgres::Error> {
    let Some(parsed) = row
        .try_get::<_, Option<&str>>(2)?
        .and_then(|name| names.parse(name))
    else {
        return Ok(None);
    };
    let found = Found {
        piece: parsed.piece,
        xid: widen(row.try_get(3)?, row.try_get(1)?),
        owner: row.try_get(4)?,
        database: row.try_get(5)?,
        here: row.try_get(6)?,
        may_finish: row.try_get(7)?,
    };
    Ok(Some((parsed.txn, found)))
}

/// The full 64-bit transaction id. `pg_prepared_xacts` shows the lower 32 bits. The full id is the
/// one closest to `next`, the next id that the server assigns. It can be below or above `next`.
pub(crate) fn widen(xid: i64, next: i64) -> u64 {
    let distance = (xid - next) as i32;
    (next + i64::from(distance)).unsigned_abs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_widened_across_the_wrap_on_both_sides() {
        let wrap = 1_i64 << 32;
        assert_eq!(widen(730, 735), 730);
        assert_eq!(widen(736, 735), 736);
        assert_eq!(widen(wrap - 5, wrap + 10), (wrap - 5).unsigned_abs());
        assert_eq!(widen(7, wrap + 10), (wrap + 7).unsigned_abs());
        assert_eq!(widen(3, wrap - 1), (wrap + 3).unsigned_abs());
    }
}
