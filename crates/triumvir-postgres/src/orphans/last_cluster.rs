//! A mark in the database that says which cluster has used the participant's name last, and up to when the database is
//! complete.
//!
//! Another cluster, perhaps a test, may have a participant with the same name and the same database. Only one of
//! the two adapters works at a time, because it holds a lock. But each must leave alone what was prepared while the
//! other one worked.
//!
//! The mark is a large object, because every role may create one, and changing it is no DDL. Dumps take it along. So
//! its id is partly random: a dump may be loaded into a database that has a mark already. It belongs to the database's
//! owner if possible, who could not load the dump otherwise.

use tokio_postgres::Row;
use tokio_postgres::types::ToSql;

use crate::connect::connection::{Connection, DatabaseError};
use crate::name::Names;

/// The id that earlier releases use for the prefix `$1`. They keep the note in its comment. All marks have the same
/// upper 16 bits.
const FIXED: &str = "(hashtextextended($1, 0) & 1073741823 | 2147483648)";

/// The digits of each number in a mark. So the note can be overwritten.
const WIDTH: usize = 20;

/// Since when no other cluster has used this participant's name.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Alone {
    /// The number of the session in which the mark was set.
    pub(crate) session: u64,
    /// In milliseconds since the Unix epoch, by the database's clock. 0 if no other cluster is known.
    pub(crate) since: u64,
    /// The id of the large object, unless the mark could not be set.
    pub(crate) mark: Option<u32>,
}

/// What a mark says. Times are in milliseconds since the Unix epoch, and 0 if there is none.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Content {
    cluster: u64,
    since: u64,
    until: u64,
}

#[derive(Debug)]
struct Mark {
    id: u32,
    content: Content,
    is_fixed: bool,
    is_writable: bool,
    is_public: bool,
}

/// The marks of this participant. The one that was written last is at the end.
async fn find(connection: &Connection, prefix: &str) -> Result<Vec<Mark>, DatabaseError> {
    // By chance, the application may have large objects with such ids.
    let query = format!(
        "select oid, case when writable or public then lo_get(oid, 0, 200) end, \
             obj_description(oid, 'pg_largeobject'), oid = {FIXED}::oid, writable, public \
         from (select oid, pg_has_role(lomowner, 'USAGE') as writable, \
                 exists (select from aclexplode(lomacl) where grantee = 0 and privilege_type = 'SELECT') as public \
             from pg_largeobject_metadata \
             where oid between ({FIXED} & ~65535)::oid and ({FIXED} | 65535)::oid) as objects"
    );
    let params: [&(dyn ToSql + Sync); 1] = [&prefix];
    let rows = connection.run(connection.client.query(&query, &params));
    let read = |row: &Row| {
        let text = std::str::from_utf8(row.try_get(1).ok()?).ok()?;
        Some(Mark {
            id: row.try_get(0).ok()?,
            content: parse(text, row.try_get(2).ok()?, prefix)?,
            is_fixed: row.try_get(3).ok()?,
            is_writable: row.try_get(4).ok()?,
            is_public: row.try_get(5).ok()?,
        })
    };
    let mut marks: Vec<_> = rows.await?.iter().filter_map(read).collect();
    marks.sort_by_key(|mark| {
        let written = mark.content.since.max(mark.content.until);
        (written, !mark.is_fixed, mark.is_writable)
    });
    Ok(marks)
}

/// Sets the mark for `cluster`, which is any number that differs from those of other clusters. Returns its id, and
/// [`Alone::since`].
pub(crate) async fn set(
    connection: &Connection,
    names: &Names,
    cluster: u64,
) -> Result<(u32, u64), DatabaseError> {
    let (client, prefix) = (&connection.client, names.prefix());
    let marks = find(connection, &prefix).await?;
    let content = match marks.last() {
        None => Content {
            cluster,
            since: 0,
            until: 0,
        },
        Some(last) if last.content.cluster == cluster => last.content,
        Some(_) => {
            tracing::warn!("another cluster has used this participant's name in this database");
            let now = "select (extract(epoch from clock_timestamp()) * 1000)::bigint";
            let now: i64 = connection.run(client.query_one_scalar(now, &[])).await?;
            Content {
                cluster,
                since: now.max(0).unsigned_abs(),
                until: 0,
            }
        }
    };
    let Content { since, until, .. } = content;
    let text = format!("{prefix} {cluster:0WIDTH$} {since:0WIDTH$} {until:0WIDTH$}");
    let (id, is_public) = match marks
        .last()
        .filter(|last| last.is_writable && !last.is_fixed)
    {
        Some(last) => {
            if last.content != content {
                let put = format!("select lo_put({}, 0, '{text}')", last.id);
                connection.run(client.batch_execute(&put)).await?;
            }
            (last.id, last.is_public)
        }
        None => (create(connection, &prefix, &text).await?, false),
    };
    // Otherwise `pg_dump` fails for other roles. This is the only DDL, and an event trigger may refuse it.
    let publish = (!is_public).then(|| format!("grant select on large object {id} to public"));
    let others = marks
        .iter()
        .filter(|mark| mark.id != id && mark.is_writable);
    let remove: Vec<_> = others
        .map(|mark| format!("select lo_unlink({})", mark.id))
        .collect();
    for statement in publish.into_iter().chain(remove) {
        match connection.run(client.batch_execute(&statement)).await {
            Err(error @ DatabaseError::Refused { .. }) => {
                tracing::warn!(statement, %error, "the server refuses a statement about the adapter's large object");
            }
            ran => ran?,
        }
    }
    Ok((id, since))
}

async fn create(connection: &Connection, prefix: &str, text: &str) -> Result<u32, DatabaseError> {
    let client = &connection.client;
    let query = format!(
        "select (select id from (select ({FIXED} # (1 + floor(random() * 65535))::bigint)::oid as id \
                 from generate_series(1, 100)) as drawn \
             where not exists (select from pg_largeobject_metadata where oid = id) limit 1), \
             case when pg_has_role(datdba, 'USAGE') and pg_has_role(session_user, datdba, \
                 case when current_setting('server_version_num')::int < 160000 then 'MEMBER' else 'SET' end) \
             then format('set local role %s;', datdba::regrole) else '' end \
         from pg_database where datname = current_database()"
    );
    let created = async {
        let row = client.query_one(&query, &[&prefix]).await?;
        let (id, as_owner): (u32, &str) = (row.try_get(0)?, row.try_get(1)?);
        // Both statements run in one transaction.
        let create = format!("{as_owner} select lo_from_bytea({id}, '{text}')");
        client.batch_execute(&create).await.map(|()| id)
    };
    connection.run(created).await
}

/// Notes in the mark `id` that the database has everything that was committed until `until`, in milliseconds since the
/// Unix epoch.
pub(crate) async fn note(
    connection: &Connection,
    names: &Names,
    id: u32,
    until: u64,
) -> Result<(), DatabaseError> {
    let offset = names.prefix().len() + 2 * (1 + WIDTH) + 1;
    // It waits for no standby, but for the disk: a note that a crash takes back would look like a restored database.
    let note = format!(
        "set local synchronous_commit = local; select lo_put({id}, {offset}, '{until:0WIDTH$}')"
    );
    connection.run(connection.client.batch_execute(&note)).await
}

/// The time in the [`note`], if there is one.
pub(crate) async fn noted(
    connection: &Connection,
    names: &Names,
) -> Result<Option<u64>, DatabaseError> {
    let last = find(connection, &names.prefix()).await?.pop();
    Ok(last
        .map(|mark| mark.content.until)
        .filter(|until| *until > 0))
}

fn parse(text: &str, comment: Option<&str>, prefix: &str) -> Option<Content> {
    let commented = comment.and_then(|comment| comment.strip_prefix("complete until "));
    let mut numbers = text
        .strip_prefix(prefix)?
        .split_whitespace()
        .map(str::parse);
    let mut next = || numbers.next()?.ok();
    Some(Content {
        cluster: next()?,
        since: next()?,
        until: next().or_else(|| commented?.parse().ok()).unwrap_or(0),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_names_the_cluster_and_the_times() {
        let prefix = "triumvir/orders/";
        let content = |until| {
            Some(Content {
                cluster: 17,
                since: 4,
                until,
            })
        };
        assert_eq!(
            parse("triumvir/orders/ 017 04 09", None, prefix),
            content(9)
        );
        let earlier = |comment| parse("triumvir/orders/ 17 4", comment, prefix);
        assert_eq!(earlier(Some("complete until 8")), content(8));
        assert_eq!(earlier(None), content(0));
        for other in ["", "triumvir/order/ 17 4", "triumvir/orders/ x 4"] {
            assert_eq!(parse(other, None, prefix), None);
        }
    }
}
