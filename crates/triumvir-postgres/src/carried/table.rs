//! The table `triumvir_vote`. A transaction has a key for its vote, and one for its acceptance. Whoever inserts a row
//! first has that key: the application with its marker or acceptance, or the adapter with a tombstone or a claim.

use tokio_postgres::SimpleQueryMessage;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};
use triumvir_participant::TxnId;
use triumvir_protocol::HorizonNotice;
use triumvir_wire::document::carried::{self, VOTE};

use crate::adapter::PostgresAdapter;
use crate::connect::connection::{Connection, DatabaseError};
use crate::journal::tables::Id;

/// How many rows one statement deletes.
const DELETED_AT_ONCE: u64 = 10_000;

/// Who has a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Owner {
    Application,
    Adapter,
}

/// The statement that creates the table under this name. A new journal comes with it, so that no DDL follows later.
pub(crate) fn definition(table: &str) -> String {
    format!(
        "create table if not exists {table} (name text collate \"C\", txn uuid, phase smallint, \
         refused boolean not null, primary key (name, txn, phase))"
    )
}

/// For a journal that an earlier version has created.
pub(super) async fn create(connection: &Connection, schema: &str) -> Result<(), DatabaseError> {
    let statement = definition(&carried::table(schema));
    connection
        .run_commit(connection.client.batch_execute(&statement))
        .await
}

impl PostgresAdapter {
    /// The name of the table in SQL. `None` if there is none, so that no vote can have been proved.
    async fn table(&self, connection: &Connection) -> Result<Option<&str>, DatabaseError> {
        let known = &self.offered.table;
        if known.get().is_none() {
            let name = carried::table(&self.frame.session()?.facts.journal_schema);
            let params: [&(dyn ToSql + Sync); 1] = [&name];
            let exists = connection
                .client
                .query_one_scalar("select to_regclass($1) is not null", &params);
            if connection.run(exists).await? {
                known.get_or_init(|| name);
            }
        }
        Ok(known.get().map(String::as_str))
    }

    /// Takes the key of `phase`, unless somebody has it. `None` while an open or prepared transaction has inserted it.
    pub(super) async fn claim(
        &self,
        txn: TxnId,
        phase: u8,
    ) -> Result<Option<Owner>, DatabaseError> {
        let lent = self.frame.querier().await?;
        let (connection, name) = (&lent.connection, self.names.participant());
        let Some(table) = self.table(connection).await? else {
            lent.give_back();
            return Ok(Some(Owner::Adapter));
        };
        let statements = format!(
            "begin isolation level read committed; set local lock_timeout = '100ms'; \
             insert into {table} values ('{name}', '{txn}', {phase}, true) on conflict do nothing; \
             select refused from {table} where name = '{name}' and txn = '{txn}' and phase = {phase}; commit"
        );
        let messages = match connection
            .run_commit(connection.client.simple_query(&statements))
            .await
        {
            Err(error) if error.is(&SqlState::LOCK_NOT_AVAILABLE) => {
                connection
                    .run(connection.client.batch_execute("rollback"))
                    .await?;
                Vec::new()
            }
            answered => answered?,
        };
        lent.give_back();
        Ok(messages.iter().find_map(|message| match message {
            SimpleQueryMessage::Row(row) if row.get(0) == Some("f") => Some(Owner::Application),
            SimpleQueryMessage::Row(_) => Some(Owner::Adapter),
            _ => None,
        }))
    }

    /// The transactions with a committed marker for which `condition` holds. It has `txns` as `$2`.
    pub(super) async fn markers(
        &self,
        condition: &str,
        txns: &[TxnId],
    ) -> Result<Vec<TxnId>, DatabaseError> {
        let session = self.frame.session()?;
        let lent = self.frame.questioner(&session).await?;
        let (connection, mut found) = (&lent.connection, Vec::new());
        if let Some(table) = self.table(connection).await? {
            let query = format!(
                "select txn from {table} where name = $1 and phase = {VOTE} and not refused and txn {condition}"
            );
            let (name, txns) = (self.names.participant(), ids(txns));
            let params: [(&(dyn ToSql + Sync), _); 2] =
                [(&name, Type::TEXT), (&txns, Type::UUID_ARRAY)];
            let read = async {
                let rows = connection.client.query_typed(&query, &params).await?;
                rows.iter()
                    .map(|row| Ok(row.try_get::<_, Id>(0)?.0))
                    .collect()
            };
            found = connection.run(read).await?;
        }
        lent.give_back();
        Ok(found)
    }

    /// Deletes the rows of the transactions that are `over`.
    pub(super) async fn delete(&self, over: &HorizonNotice) -> Result<(), DatabaseError> {
        let lent = self.frame.querier().await?;
        let (connection, name) = (&lent.connection, self.names.participant());
        if let Some(table) = self.table(connection).await? {
            let statement = format!(
                "delete from {table} where ctid = any(array(select ctid from {table} \
                 where name = $1 and txn > $2 and txn <= $3 and txn <> all($4) order by txn limit {DELETED_AT_ONCE}))"
            );
            let (lost, horizon, open) = (Id(over.lost.0), Id(over.horizon.0), ids(&over.open));
            let params: [&(dyn ToSql + Sync); 4] = [&name, &lost, &horizon, &open];
            while connection
                .run_commit(connection.client.execute(&statement, &params))
                .await?
                == DELETED_AT_ONCE
            {}
        }
        lent.give_back();
        Ok(())
    }
}

fn ids<'a>(txns: impl IntoIterator<Item = &'a TxnId>) -> Vec<Id> {
    txns.into_iter().copied().map(Id).collect()
}
