//! Finds out which database a copy is connected to, and what keeps its journal from being written.

use triumvir_adapter::copies::{Found, Obstacle};

use super::link::{Link, one};
use super::tables::Tables;
use crate::connect::connection::DatabaseError;

const LOCK_WAIT_TIMEOUT: u16 = 1205;

/// Only MariaDB 10.11 and later have this role.
const PUBLIC: &str = "/*M!101100 SHOW GRANTS FOR PUBLIC */";
const EXPOSED_WHY: &str = "PUBLIC may write triumvir_outbox, triumvir_participant or triumvir_journal, \
    and so can send messages or change votes. Revoke that right";

/// See [`JournalServer::look`](triumvir_adapter::copies::JournalServer::look).
///
/// A replica that is promoted is another server, and nothing tells it from one with a dump. So only the name of the
/// database is its place.
pub(super) async fn look(link: &mut Link, tables: &Tables) -> Result<Found, DatabaseError> {
    let query = format!(
        "SELECT database(), concat('the database ', database(), ' at ', @@hostname, ':', @@port), \
            (SELECT count(*) FROM information_schema.tables WHERE table_schema = database() \
                AND table_name IN ('triumvir_participant', 'triumvir_journal')) = 2, \
            coalesce({}, connection_id()) <> connection_id()",
        link.locks.name.holder()
    );
    let rows = link.connection.many_rows(&query).await?;
    let (place, server, has_tables, is_held): (String, String, bool, bool) = one(rows)?;
    let mut found = Found {
        place,
        server,
        cannot_prepare: link.hindrance.is_some(),
        ..Found::default()
    };
    let grants = match link.connection.rows::<String>(PUBLIC).await {
        Err(DatabaseError::Refused { .. }) => Vec::new(),
        grants => grants?,
    };
    if grants.iter().any(|grant| exposes(grant, &found.place)) {
        found.warning = Some(EXPOSED_WHY.to_owned());
    }
    if is_held {
        let query = format!(
            "SELECT state FROM information_schema.processlist \
             WHERE id = {} AND command = 'Query' AND time >= 2 AND state <> ''",
            link.locks.name.holder()
        );
        let state = link.connection.rows::<String>(&query).await?.pop();
        let why =
            |state| format!("a write to the journal does not return; the server says: {state}");
        found.obstacle = state.map(why).map(Obstacle::Stalled);
    }
    if has_tables && found.obstacle.is_none() {
        found.header = tables.header(&mut link.connection).await?;
    }
    Ok(found)
}

pub(super) fn is_lock_timeout(error: &DatabaseError) -> bool {
    error.is(&LOCK_WAIT_TIMEOUT)
}

/// Whether a line of `SHOW GRANTS` allows writes to our tables in this database.
fn exposes(grant: &str, database: &str) -> bool {
    let (rights, on) = grant.split_once(" ON ").unwrap_or_default();
    let mut writes = ["ALL PRIVILEGES", "INSERT", "UPDATE", "DELETE"].into_iter();
    let on = on.replace(['`', '\\'], "");
    let own = on.strip_prefix(database).unwrap_or_default();
    writes.any(|right| rights.contains(right))
        && (on.starts_with("*.*") || own.starts_with(".*") || own.starts_with(".triumvir_"))
}
