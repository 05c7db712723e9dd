//! A database goes back, or its cluster does, and what was done beside the adapter is not forgotten in silence.

use anyhow::ensure;
use serde_json::json;
use triumvir_tests::{FIRST, Left, Setup, System, replicas, wait};
use triumvir_transport::Role;

use crate::brokers::outbox::rig::Server;
use crate::core::outside::Application;
use crate::core::sagas::api::{Orders, PATIENT};

async fn start(setup: Setup, server: &Server) -> anyhow::Result<System> {
    System::start_with(setup.hosted(&["orders"]).database("orders", server.url())).await
}

async fn postgres() -> anyhow::Result<Server> {
    Ok(Server::Postgres(
        triumvir_testkit::Postgres::start(&[]).await?,
    ))
}

async fn wait_printed(system: &System, command: &[&str], words: &str) -> anyhow::Result<()> {
    wait(words, async || {
        let printed = system.run(command).await?.stdout;
        Ok(printed.contains(words).then_some(()).ok_or(printed))
    })
    .await
}

/// Dumps the database, does the `work`, and restores the dump while no holder can see that.
async fn lose(
    system: &mut System,
    server: &Server,
    work: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    let (before, file) = (
        server.journal_number().await?,
        tempfile::NamedTempFile::new()?,
    );
    server.dump(file.path(), false).await?;
    work.await?;
    server.wait_number_raised(&before).await?;
    system.run_ok(&["participant", "drain", "orders"]).await?;
    system.run_ok(&["journal", "detach", "orders"]).await?;
    server.dump(file.path(), true).await?;
    system.run(&["participant", "resume", "orders"]).await?;
    wait_printed(system, &["cluster", "status"], "journal-old").await
}

/// Proves: a database with an adapter notices that it has lost the commit of an outside resource.
#[tokio::test(flavor = "multi_thread")]
async fn a_lost_commit_of_an_outside_resource_is_noticed() -> anyhow::Result<()> {
    let server = postgres().await?;
    let mut system = start(Setup::clear_text().one_replica(), &server).await?;
    let app = Application::at(&system, &FIRST)?;
    let work = async { app.confirm("db@1", app.commit_at(&["db@1"]).await?).await };
    lose(&mut system, &server, work).await
}

/// Proves: so it does for a local step. Its saga takes no further step until an operator has acknowledged the loss.
#[tokio::test(flavor = "multi_thread")]
async fn sagas_wait_for_a_database_that_has_gone_back() -> anyhow::Result<()> {
    let server = postgres().await?;
    let mut system = start(Setup::clear_text().one_replica(), &server).await?;
    let orders = Orders::at(&system, &FIRST)?;
    let steps = ["a", "b"].map(
        |name| json!({"name": name, "kind": "local", "undo": true, "timeout_millis": PATIENT}),
    );
    orders.start("1").await?;
    let work = async { orders.run(&steps, "a", json!([])).await.map(drop) };
    lose(&mut system, &server, work).await?;
    wait_printed(&system, &["cluster", "status"], "sagas-held").await?;
    ensure!(orders.try_claim(&steps).await?.is_none());
    system
        .run_ok(&["journal", "go-on", "orders", "--because", "a test"])
        .await?;
    wait_printed(&system, &["cluster", "status"], "may have lost").await?;
    ensure!(orders.try_claim(&steps).await?.is_none());
    system
        .run_ok(&[
            "participant",
            "acknowledge",
            "orders",
            "--because",
            "a test",
        ])
        .await?;
    orders.claim(&steps, "b").await.map(drop)
}

/// Proves: a cluster that is restored from a backup shuts out again whom an operator has revoked after that backup.
#[tokio::test(flavor = "multi_thread")]
async fn revocations_outlast_a_restore() -> anyhow::Result<()> {
    let (server, directory) = (postgres().await?, tempfile::tempdir()?);
    let mut system = start(Setup::new().default_name(), &server).await?;
    let backup = directory.path().join("backup");
    system
        .run_ok(&["backup", "save", &backup.display().to_string()])
        .await?;
    system
        .run_ok(&["access", "revoke", "mallory", "--because", "a test"])
        .await?;
    wait("the journal to have it", async || {
        let query =
            "select 1 from triumvir_participant where part = 'journal' and key = 'revocations'";
        let rows = server.session().await?.run(query).await?;
        Ok((rows.len() == 1).then_some(()).ok_or(rows))
    })
    .await?;
    system.cluster.kill_all(&replicas()).await?;
    // The new replica takes the place of the first one, and needs a certificate with its own id.
    let (new, place) = (
        system.cluster.issue(Role::Replica, "4")?,
        system.cluster.issue(Role::Replica, "1")?,
    );
    for file in ["tls.crt", "tls.key"] {
        std::fs::copy(new.join(file), place.join(file))?;
    }
    system.restore(Left::Backup, &backup).await?;
    wait_printed(&system, &["access", "list"], "mallory").await
}
