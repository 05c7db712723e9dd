//! Whether applications can carry their votes in this database, and the lock by which they recognise it.

use std::sync::OnceLock;

use tokio::sync::Mutex;
use tokio_postgres::types::Type;
use triumvir_wire::document::carried::{POSTGRES_IS_ALONE, TABLE};
use triumvir_wire::v1::CarriedOffer;

use super::table;
use crate::adapter::PostgresAdapter;
use crate::connect::connection::{Connection, DatabaseError};

/// What lasts for one term.
#[derive(Debug, Default)]
pub(crate) struct Offered {
    /// The connection with the lock. It runs nothing else, so no failure of a query costs the lock.
    connection: Mutex<Option<Connection>>,
    /// The name of the table in SQL, once it exists.
    pub(super) table: OnceLock<String>,
}

/// What the database allows.
struct Conditions {
    offer: CarriedOffer,
    is_alone: bool,
    may_create: bool,
    may_use: bool,
}

impl Conditions {
    async fn ask(connection: &Connection, schema: &str) -> Result<Self, DatabaseError> {
        let query = format!(
            "select n.nspname::text, coalesce(t.oid, 0), (select case when rolsuper then 0::oid else oid end \
                 from pg_roles where rolname = session_user), current_setting('server_version_num')::int >= 160000, \
             {POSTGRES_IS_ALONE} and current_setting('max_prepared_transactions') <> '0', has_schema_privilege(n.oid, 'CREATE'), \
             coalesce(has_table_privilege(t.oid, 'SELECT') and has_table_privilege(t.oid, 'INSERT') \
                 and has_table_privilege(t.oid, 'DELETE'), false) \
             from pg_namespace n left join pg_class t on t.relnamespace = n.oid and t.relname = '{TABLE}' \
             where n.nspname = $1"
        );
        let asked = async {
            let row = connection
                .client
                .query_typed_one(&query, &[(&schema, Type::TEXT)])
                .await?;
            Ok(Self {
                offer: CarriedOffer {
                    schema: row.try_get(0)?,
                    table: row.try_get(1)?,
                    role: row.try_get(2)?,
                    needs_set: row.try_get(3)?,
                    ..CarriedOffer::default()
                },
                is_alone: row.try_get(4)?,
                may_create: row.try_get(5)?,
                may_use: row.try_get(6)?,
            })
        };
        connection.run(asked).await
    }
}

impl PostgresAdapter {
    /// The inner error says which condition does not hold.
    pub(super) async fn try_offer(
        &self,
        lock: i64,
    ) -> Result<Result<CarriedOffer, String>, DatabaseError> {
        let session = self.frame.session()?;
        let lent = self.frame.questioner(&session).await?;
        let mut found = Conditions::ask(&lent.connection, &session.facts.journal_schema).await?;
        if found.is_alone && found.offer.table == 0 && found.may_create {
            table::create(&lent.connection, &found.offer.schema).await?;
            found = Conditions::ask(&lent.connection, &session.facts.journal_schema).await?;
        }
        lent.give_back();
        if !found.is_alone {
            return Ok(Err(
                "it has a synchronous standby server, or allows no prepared transactions"
                    .to_owned(),
            ));
        }
        if !found.may_use {
            return Ok(Err(format!(
                "its adapter may not create the table {TABLE}, or may not select, insert and delete there"
            )));
        }
        let mut kept = self.offered.connection.lock().await;
        // After an error, the connection is closed.
        let connection = match kept.take() {
            Some(connection) => {
                connection.run(connection.client.check_connection()).await?;
                connection
            }
            None => {
                let connection = session.facts.connect().await?;
                if !has(&connection, "select pg_try_advisory_lock($1)", lock).await? {
                    // An earlier session of this holder still has it. The next renewal tries again.
                    return Ok(Ok(found.offer));
                }
                connection
            }
        };
        *kept = Some(connection);
        Ok(Ok(found.offer))
    }

    /// Succeeds when no session has the lock.
    pub(super) async fn release(&self, lock: i64) -> Result<(), DatabaseError> {
        if let Some(connection) = self.offered.connection.lock().await.take() {
            has(&connection, "select pg_advisory_unlock($1)", lock).await?;
        }
        let session = self.frame.session()?;
        let lent = self.frame.questioner(&session).await?;
        let is_free = has(
            &lent.connection,
            "select pg_try_advisory_xact_lock_shared($1)",
            lock,
        )
        .await?;
        lent.give_back();
        let held = || DatabaseError::Unreachable("a lost connection still has the lock".to_owned());
        is_free.then_some(()).ok_or_else(held)
    }
}

async fn has(connection: &Connection, query: &str, lock: i64) -> Result<bool, DatabaseError> {
    let asked = async {
        let row = connection
            .client
            .query_typed_one(query, &[(&lock, Type::INT8)])
            .await?;
        row.try_get(0)
    };
    connection.run(asked).await
}
