//! Finds out which database a copy is connected to, where its journal is, and what keeps that from being written.

use std::sync::LazyLock;

use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};
use triumvir_adapter::copies::{Found, Obstacle};
use triumvir_participant::tables::Header;
use triumvir_wire::symptom::Symptom;

use super::{quoted, tables};
use crate::connect::cautions::{EXPOSED, NO_FSYNC, READ_ONLY};
use crate::connect::connection::{Connection, DatabaseError};
use crate::connect::name_lock::LOCK;
use crate::name::Names;

/// A standby server has the same system identifier and the same id of the database. A dump changes one of them.
const FACTS: &str = "\
    select (select system_identifier::text from pg_control_system()) || '/' \
            || (select oid from pg_database where datname = current_database()), \
        format('the database %I of the server on port %s that was started at %s UTC', current_database(), \
            current_setting('port'), to_char(pg_postmaster_start_time() at time zone 'UTC', 'YYYY-MM-DD HH24:MI:SS.MS')), \
        (select count(*) from pg_prepared_xacts) >= greatest(1, current_setting('max_prepared_transactions')::int)";

/// The schemas in which this role can read the tables of a journal.
pub(super) const SCHEMAS: &str = "\
    array(select n.nspname::text from pg_class c join pg_namespace n on n.oid = c.relnamespace \
        where c.relname = 'triumvir_participant' and c.relkind = 'r' and c.relpersistence <> 't' \
            and has_schema_privilege(n.oid, 'usage') and has_table_privilege(c.oid, 'select') \
            and exists (select from pg_class j where j.relnamespace = n.oid and j.relname = 'triumvir_journal') \
        order by pg_table_is_visible(c.oid) desc, n.nspname)";

/// Takes the lock that a write needs. Autovacuum yields to it. The first statement makes this a transaction block.
const WRITABLE: &str =
    "select; lock table triumvir_participant, triumvir_journal in row exclusive mode";

const LOCKERS: &str = "\
    select string_agg(distinct coalesce('session ' || l.pid || coalesce(' (' || nullif(a.application_name, '') || ')', ''), \
        'a prepared transaction'), ', ') \
    from pg_locks l join pg_class c on c.oid = l.relation left join pg_stat_activity a on a.pid = l.pid \
    where l.database = (select oid from pg_database where datname = current_database()) \
        and c.relname in ('triumvir_participant', 'triumvir_journal') \
        and l.mode in ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')";

static NO_ROOM: LazyLock<String> = LazyLock::new(|| {
    format!(
        "the server has {} as max_prepared_transactions allows",
        Symptom::NoRoom
    )
});

/// See [`JournalServer::look`](triumvir_adapter::copies::JournalServer::look). Unless the session `is_placed` in the
/// journal's schema already, this places it there.
pub(super) async fn look(
    connection: &Connection,
    names: &Names,
    is_placed: bool,
) -> Result<Found, DatabaseError> {
    // The holder asks only about its tables. A lock on the catalog must not end its term.
    let (mut found, waits, schemas) = match is_placed {
        true => (own(), None, Vec::new()),
        false => facts(connection, names).await?,
    };
    match header(connection, names.participant(), &schemas, is_placed).await {
        Ok(header) if waits.is_none() => found.header = header,
        Ok(_) => found.obstacle = waits.map(Obstacle::Stalled),
        Err(error) if error.is(&SqlState::LOCK_NOT_AVAILABLE) => {
            let lockers = connection.client.query_one_scalar(LOCKERS, &[]);
            let lockers: Option<String> = connection.run(lockers).await?;
            let lockers = lockers.unwrap_or_else(|| "another session".to_owned());
            found.obstacle = Some(Obstacle::Locked(format!("{} {lockers}", Symptom::LockedBy)));
        }
        Err(error) => return Err(error),
    }
    Ok(found)
}

fn own() -> Found {
    Found {
        server: "the holder's database".to_owned(),
        ..Found::default()
    }
}

/// What is known about the server, why the holder's statement waits, and the schemas that have the tables of a journal.
async fn facts(
    connection: &Connection,
    names: &Names,
) -> Result<(Found, Option<String>, Vec<String>), DatabaseError> {
    let (client, prefix) = (&connection.client, names.prefix());
    let waits = format!(
        "select a.wait_event::text, a.wait_event_type::text, array_to_string(pg_blocking_pids(a.pid), ', ') \
         from pg_locks l, pg_stat_get_activity(l.pid) a where {LOCK} and a.state = 'active' \
            and a.wait_event_type <> 'Client' and clock_timestamp() - a.state_change > interval '1.5 s'"
    );
    let params: [(&(dyn ToSql + Sync), _); 1] = [(&prefix, Type::TEXT)];
    let waits = client.query_typed_opt(&waits, &params);
    let waits = connection.run_as_login(waits).await?;
    let read = async {
        let query = format!(
            "{FACTS}, {}, {SCHEMAS}, {}, {}, current_setting('max_prepared_transactions') = '0'",
            READ_ONLY.when, NO_FSYNC.when, EXPOSED.when
        );
        let facts = client.query_typed_one(&query, &[]).await?;
        let waits = match waits {
            Some(row) => Some(stall(row.try_get(0)?, row.try_get(1)?, row.try_get(2)?)),
            None => None,
        };
        let hindrances = [
            (facts.try_get(3)?, READ_ONLY.why),
            (facts.try_get(2)?, NO_ROOM.as_str()),
        ];
        let found = Found {
            place: facts.try_get(0)?,
            server: facts.try_get(1)?,
            warning: [
                (facts.try_get(5)?, NO_FSYNC.why),
                (facts.try_get(6)?, EXPOSED.why),
            ]
            .into_iter()
            .find_map(|(is_so, why): (bool, _)| is_so.then(|| why.to_owned())),
            cannot_prepare: facts.try_get(7)?,
            hindrance: hindrances
                .into_iter()
                .find_map(|(is_so, why): (bool, _)| is_so.then_some(why)),
            ..Found::default()
        };
        Ok((found, waits, facts.try_get::<_, Vec<String>>(4)?))
    };
    connection.run(read).await
}

/// The header of the journal, in whichever of the `schemas` it is: the search path may have changed since it was created.
async fn header(
    connection: &Connection,
    name: &str,
    schemas: &[String],
    is_placed: bool,
) -> Result<Header, DatabaseError> {
    if !is_placed && !place(connection, name, schemas).await? {
        return Ok(Header::default());
    }
    connection
        .run(connection.client.batch_execute(WRITABLE))
        .await?;
    tables::header(connection, name).await
}

/// Places the session in the first of the `schemas` that has the journal of `name`. Returns false if none has it.
pub(super) async fn place(
    connection: &Connection,
    name: &str,
    schemas: &[String],
) -> Result<bool, DatabaseError> {
    for schema in schemas.iter().map(|schema| quoted(schema)) {
        let query = format!(
            "select set_config('search_path', $2, false), set_config('triumvir.has_journal', 'yes', false) \
             where exists (select from {schema}.triumvir_participant where name = $1)"
        );
        let params: [(&(dyn ToSql + Sync), _); 2] = [(&name, Type::TEXT), (&schema, Type::TEXT)];
        let placed = connection.client.query_typed(&query, &params);
        if !connection.run(placed).await?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Why the holder's statement does not return, from its wait event and the sessions that block it.
fn stall(event: &str, kind: &str, blockers: &str) -> String {
    match (event, kind) {
        ("SyncRep", _) => "a write to the journal waits for the server's synchronous standby, which does not answer".to_owned(),
        (_, "Lock") => format!("a write to the journal {} of session {blockers}", Symptom::Blocked),
        _ => format!("a write to the journal does not return: the server waits for {kind}/{event}"),
    }
}
