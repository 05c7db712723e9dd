//! The rows of `triumvir_received`, which the packages for all languages share.

use anyhow::Context as _;
use sha2::{Digest as _, Sha256};

use super::Branch;
use super::dialect::hex;
use crate::driver::{Cause, Driver, Server, Session as _};

const POSTGRES_TABLE: &str = "CREATE TABLE IF NOT EXISTS triumvir_received (consumer text COLLATE \"C\", \
    id text COLLATE \"C\", at timestamptz NOT NULL DEFAULT now(), PRIMARY KEY (consumer, id))";
const MYSQL_TABLE: &str = "CREATE TABLE IF NOT EXISTS triumvir_received (consumer varchar(255), id varchar(255), \
    txn char(36) NOT NULL, at datetime NOT NULL, PRIMARY KEY (consumer, id), INDEX (at)) \
    ENGINE InnoDB CHARSET ascii COLLATE ascii_bin";
/// IF NOT EXISTS alone fails if two do it at once. All packages take this lock.
const ALONE: &str = "SELECT pg_advisory_xact_lock(3128073814728152143)";
const DUPLICATE: Cause = Cause::Number(1062);
const LENGTH_MAX: usize = 255;

/// The primary key of a row. Both texts are safe between quotes.
pub(crate) struct Message {
    consumer: String,
    id: String,
}

impl Message {
    pub(crate) fn new(consumer: &str, id: &[u8]) -> Self {
        Self {
            consumer: stored(consumer.as_bytes()),
            id: stored(id),
        }
    }

    /// Returns false if the row is committed. It waits for a transaction that is inserting it.
    pub(crate) async fn insert<D: Driver>(&self, branch: &mut Branch) -> anyhow::Result<bool> {
        let (Self { consumer, id }, txn) = (self, branch.terms.txn);
        if D::SERVER == Server::Postgres {
            let insert = format!(
                "INSERT INTO triumvir_received (consumer, id) VALUES ('{consumer}', '{id}') \
                 ON CONFLICT (consumer, id) DO NOTHING RETURNING id::text"
            );
            return Ok(branch.session().query(&insert).await?.is_some());
        }
        let insert = format!(
            "INSERT INTO triumvir_received (consumer, id, txn, at) VALUES ('{consumer}', '{id}', '{txn}', utc_timestamp())"
        );
        match branch.session().execute(&insert).await {
            Err(error) if Cause::of(&error, D::cause) == Some(DUPLICATE) => Ok(false),
            inserted => inserted.map(|()| true),
        }
    }

    /// In a prepared transaction, the new table would block all other consumers. So it is committed by itself.
    pub(crate) async fn create_table<D: Driver>(pool: &D) -> anyhow::Result<()> {
        let (table, statements) = match D::SERVER {
            Server::Postgres => (POSTGRES_TABLE, format!("{ALONE}; {POSTGRES_TABLE}; COMMIT")),
            Server::MySql => (MYSQL_TABLE, MYSQL_TABLE.to_owned()),
        };
        let session = Box::new(pool.begin("START TRANSACTION").await?);
        session.end(&statements).await.with_context(|| {
            format!("the table for `once` is missing. Create it, and grant SELECT and INSERT on it: {table}")
        })
    }
}

/// Spells unusual bytes as `~` and two digits. So no encoding, collation or quote can make two ids equal.
fn stored(value: &[u8]) -> String {
    let spell = |byte: &u8| match byte.is_ascii_alphanumeric() || b"_/:.,@+=-".contains(byte) {
        true => char::from(*byte).to_string(),
        false => format!("~{byte:02x}"),
    };
    let mut text: String = value.iter().map(spell).collect();
    if text.len() > LENGTH_MAX {
        let end = format!("~~{}", hex(&Sha256::digest(value)));
        text.replace_range(LENGTH_MAX - end.len().., &end);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_has_the_spelling_of_the_other_packages() {
        assert_eq!(stored("a/1 'é~".as_bytes()), "a/1~20~27~c3~a9~7e");
        let hash = "85e62acd750c4eb56b7b6a1d66dca5bfaac5f062608a1a893410d0288936c09a";
        assert_eq!(stored(&[b'x'; 256]), format!("{}~~{hash}", "x".repeat(189)));
    }
}
