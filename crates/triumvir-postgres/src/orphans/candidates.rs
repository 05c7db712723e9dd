//! The prepared transactions that may be orphans.

use std::collections::BTreeMap;
use std::time::Duration;

use triumvir_adapter::{Waits, database};
use triumvir_participant::TxnId;

use crate::connect::connection::{Connection, DatabaseError};
use crate::connect::name_lock::Session;
use crate::name::{FROM_REQUEST, Names};
use crate::vote::prepared::{Found, widen};

/// A prepared transaction. Its name belongs to this participant, or to one that has no adapter in this database.
pub(crate) type Orphan = database::Orphan<Listed>;

/// What only this adapter knows about a prepared transaction.
#[derive(Clone, Debug)]
pub struct Listed {
    /// Its transaction. `None` if this participant has no such name: no commit request can find it.
    pub(crate) txn: Option<TxnId>,
    pub(crate) found: Found,
    /// When it was prepared, in milliseconds since the Unix epoch, by the database's clock.
    pub(crate) prepared_millis: u64,
}

const QUERY: &str = "\
    select p.gid, p.transaction::text::bigint, \
        pg_snapshot_xmax(pg_current_snapshot())::text::bigint, coalesce(p.owner::text, ''), \
        coalesce(p.owner = session_user or pg_has_role(session_user, p.owner, \
            case when current_setting('server_version_num')::int < 160000 then 'MEMBER' else 'SET' end), \
            current_setting('is_superuser') = 'on'), \
        (extract(epoch from p.prepared) * 1000)::bigint, \
        (extract(epoch from clock_timestamp() - p.prepared) * 1000)::bigint \
    from pg_prepared_xacts p \
    where p.database = current_database() and (starts_with(p.gid, $1) \
        or starts_with(p.gid, 'triumvir/') \
            and hashtextextended('triumvir/' || split_part(p.gid, '/', 2) || '/', 0) not in ( \
                select (l.classid::bigint << 32) | l.objid::bigint from pg_locks l \
                where l.locktype = 'advisory' and l.granted and l.objsubid = 1 \
                    and l.database = (select oid from pg_database where datname = current_database()))) \
    order by p.prepared";

/// Reads the transactions that are prepared in the session's database, except those of other adapters.
pub(crate) async fn look(
    names: &Names,
    session: &Session,
    connection: &Connection,
) -> Result<BTreeMap<String, Orphan>, DatabaseError> {
    let prefix = names.prefix();
    let query = async {
        let rows = connection.client.query(QUERY, &[&prefix]).await?;
        let orphan = |row: &tokio_postgres::Row| {
            let name: String = row.try_get(0)?;
            let parsed = names.parse(&name);
            let age: i64 = row.try_get(6)?;
            let found = Found {
                piece: parsed.as_ref().map_or(String::new(), |p| p.piece.clone()),
                xid: widen(row.try_get(1)?, row.try_get(2)?),
                owner: row.try_get(3)?,
                database: session.facts.database.clone(),
                here: true,
                may_finish: row.try_get(4)?,
            };
            let orphan = Orphan {
                id: Names::find_txn(&name),
                key: found.xid.into(),
                ours: name.starts_with(&prefix),
                from_request: found.piece == FROM_REQUEST,
                owner: found.owner.clone(),
                age: Duration::from_millis(age.max(0).unsigned_abs()),
                waits: Waits::For("the cluster's decision".into()),
                found: Listed {
                    txn: parsed.as_ref().map(|parsed| parsed.txn),
                    found,
                    prepared_millis: row.try_get::<_, i64>(5)?.max(0).unsigned_abs(),
                },
            };
            Ok::<_, tokio_postgres::Error>((name, orphan))
        };
        rows.iter().map(orphan).collect()
    };
    connection.run(query).await
}
