//! Rotated passwords, and a server that is full.

use anyhow::ensure;
use triumvir_client::{Branch, draw_txn};
use triumvir_tests::Setup;

use super::application::{order, prepare};
use super::depot::{Depot, USER, server};

/// Proves: the adapter reads its password file again when it connects. From then on, it can list, vote and commit although
/// the server gives it no more connections, as when sessions that wait behind a prepared row have used them up.
#[tokio::test(flavor = "multi_thread")]
async fn a_rotated_password_and_a_full_server_stop_no_commit() -> anyhow::Result<()> {
    let server = server(&[]).await?;
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, "old\n")?;
    server
        .sql(&format!("alter user {USER} identified by 'old'"))
        .await?;
    let url = format!(
        "{}?password-file={}",
        server.url_as(USER, "stock"),
        file.path().display()
    );
    let mut depot =
        Depot::open_at(Setup::new().either_form().apart(&["stock"]), server, url).await?;
    let adapter = depot.system.adapter("stock").await?;

    depot.system.freeze(&adapter).await?;
    std::fs::write(&file, "new\n")?;
    depot
        .server
        .sql(&format!("alter user {USER} identified by 'new'"))
        .await?;
    let sessions = format!("from information_schema.processlist where user = '{USER}'");
    let kill = format!("select concat('kill ', id, ';') {sessions}");
    depot.server.sql(&depot.server.sql(&kill).await?).await?;
    let count = format!("select count(*) {sessions}");
    depot.wait_sql(&count, "0").await?;
    depot.system.cluster.resume(&adapter)?;
    // One holds the lock, and one each is for commits and questions. In MariaDB, two more lock the tables.
    let kept = format!("select count(*) >= 3 /*M! + 2 */ {sessions}");
    depot.wait_sql(&kept, "1").await?;

    depot
        .server
        .sql(&format!("alter user {USER} account lock"))
        .await?;
    let txn = draw_txn();
    drop(prepare(&depot, "root", txn, Branch::mysql("stock", txn)).await?);
    depot.system.wait_listed("stock", &txn.to_string()).await?;
    let committed = order(&depot, txn).commit().await?;
    ensure!(committed.applying.is_empty(), "{committed:?}");
    depot.check(txn, true).await
}
