//! Notes which work was prepared on another server, or before a restart.
//!
//! A marker names the session that has prepared its work by a number, and each server counts its sessions from 1 at each
//! start. So after a failover, that number can belong to a stranger. The first adapter that works on a new server lists all
//! that is prepared there, before it votes or offers anything. Nobody ends the session of listed work.
//!
//! The list is in `triumvir_branch`, so that later holders have it. Its rows have a slash before the participant's name, and
//! the server in the column `connection`. One row has no transaction, so that an empty list names its server, too.

use triumvir_participant::TxnId;

use crate::connect::connection::{Connection, DatabaseError, unexpected};
use crate::finish::marker::{self, TABLE};
use crate::xid::RECOVER;

/// The column `participant` of the list, in SQL. It has 40 characters.
fn key(participant: &str) -> String {
    format!("'/{participant:.39}'")
}

/// The condition that `txn`, which is an expression, is listed.
pub(crate) fn condition(participant: &str, txn: &str) -> String {
    let key = key(participant);
    format!(
        "EXISTS (SELECT 1 FROM {TABLE} moved WHERE moved.participant = {key} AND moved.txn = {txn})"
    )
}

/// Makes the list, unless it was made on this server since its start. `connection` has the lock on the participant's name.
pub(crate) async fn note(
    connection: &mut Connection,
    participant: &str,
) -> Result<(), DatabaseError> {
    let (key, start) = (key(participant), connection.server_start().await?);
    let query = format!(
        "SELECT CAST(conv(left(sha2(concat_ws('/', @@hostname, @@port, @@server_id, {start}), 256), 15), 16, 10) AS SIGNED)"
    );
    let server: i64 = connection
        .rows(&query)
        .await?
        .pop()
        .ok_or_else(unexpected)?;
    let query = format!("SELECT txn, connection FROM {TABLE} WHERE participant = {key}");
    let before = connection.rows::<(String, i64)>(&query).await?;
    if before.iter().any(|(_, noted)| *noted == server) {
        return Ok(());
    }
    let mut statements = "START TRANSACTION;".to_owned();
    let mut txns = Vec::new();
    // Without an earlier list, nothing says that the server has changed.
    if !before.is_empty() {
        // The XIDs of Java applications begin with the transaction's id, too.
        let txn = |(_, length, _, data): (i64, usize, usize, Vec<u8>)| {
            marker::parse(str::from_utf8(data.get(..length)?).ok()?)
        };
        txns.extend(connection.rows(RECOVER).await?.into_iter().filter_map(txn));
        txns.sort_unstable();
        txns.dedup();
        // The deletion of a range could wait for the marker of prepared work beside it.
        let ids = before.iter().filter_map(|(id, _)| marker::parse(id));
        for id in ids.map(|txn| txn.to_string()).chain([String::new()]) {
            statements +=
                &format!("DELETE FROM {TABLE} WHERE participant = {key} AND txn = '{id}';");
        }
    }
    let ids = txns.iter().map(TxnId::to_string).chain([String::new()]);
    let rows: Vec<_> = ids.map(|id| format!("({key}, '{id}', {server})")).collect();
    let rows = rows.join(",");
    statements +=
        &format!("INSERT INTO {TABLE} (participant, txn, connection) VALUES {rows}; COMMIT");
    connection.batch::<0>(&statements).await.map(drop)
}
