//! A database goes back, or its cluster does, and what was done beside the adapter is not forgotten in silence.

use anyhow::ensure;
use serde_json::json;
use triumvir_client::{TxnId, draw_txn};
use triumvir_tests::{FIRST, Left, Setup, System, replicas, wait};
use triumvir_transport::Role;
use triumvir_wire::document::branch::Branch;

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

async fn mysql() -> anyhow::Result<Server> {
    let server = Server::mysql().await?;
    if let Server::Mysql(own) = &server {
        // Only MySQL has this right.
        let _ = own.sql("grant xa_recover_admin on *.* to app").await;
    }
    Ok(server)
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

/// A cluster with certificates, and a backup of it.
struct Saved {
    /// Declared before the server, so that it ends first.
    system: System,
    server: Server,
    directory: tempfile::TempDir,
}

impl Saved {
    async fn start() -> anyhow::Result<Self> {
        let (server, directory) = (postgres().await?, tempfile::tempdir()?);
        let system = start(Setup::new().default_name(), &server).await?;
        let backup = directory.path().join("backup").display().to_string();
        system.run_ok(&["backup", "save", &backup]).await?;
        Ok(Self {
            system,
            server,
            directory,
        })
    }

    async fn sql(&self, statements: &str) -> anyhow::Result<Vec<Vec<String>>> {
        self.server.session().await?.run(statements).await
    }

    /// Revokes `name`, and waits until the journal has that.
    async fn revoke(&self, name: &str) -> anyhow::Result<()> {
        let revoke = ["access", "revoke", name, "--because", "a test"];
        self.system.run_ok(&revoke).await?;
        let query = format!(
            "select 1 from triumvir_participant where part = 'journal' and key = 'revocations' \
             and position('{name}'::bytea in value) > 0"
        );
        wait("the journal to have it", async || {
            let rows = self.sql(&query).await?;
            Ok((rows.len() == 1).then_some(()).ok_or(rows))
        })
        .await
    }

    async fn lose_replicas(&mut self) -> anyhow::Result<()> {
        self.system.cluster.kill_all(&replicas()).await?;
        Ok(())
    }

    /// Restores the backup, and waits until `name` is revoked again.
    async fn restore(&mut self, name: &str) -> anyhow::Result<()> {
        let system = &mut self.system;
        // The new replica takes the place of the first one, and needs a certificate with its own id.
        let (new, place) = (
            system.cluster.issue(Role::Replica, "4")?,
            system.cluster.issue(Role::Replica, "1")?,
        );
        for file in ["tls.crt", "tls.key"] {
            std::fs::copy(new.join(file), place.join(file))?;
        }
        let backup = self.directory.path().join("backup");
        system.restore(Left::Backup, &backup).await?;
        wait_printed(system, &["access", "list"], name).await
    }
}

/// Prepares work as an application does, and closes its connection.
async fn prepare(server: &Server, txn: TxnId) -> anyhow::Result<()> {
    let (begin, branch) = match server {
        Server::Postgres(_) => (
            Some("begin".to_owned()),
            Branch::postgres("orders", txn, ""),
        ),
        Server::Mysql(_) => (None, Branch::mysql("orders", txn)),
    };
    let statements: Vec<_> = begin
        .into_iter()
        .chain(branch.first)
        .chain(branch.last)
        .collect();
    let mut session = server.session().await?;
    session.run(&statements.join("; ")).await.map(drop)
}

/// Proves: while the cluster refuses a journal, aborted work is rolled back, and other work stays. Commands that need the
/// holder do not blame the replicas.
async fn aborted_work_is_rolled_back(server: Server, list: &str) -> anyhow::Result<()> {
    let mut system = start(Setup::clear_text().one_replica(), &server).await?;
    let app = Application::at(&system, &FIRST)?;
    let work = async { app.confirm("db@1", app.commit_at(&["db@1"]).await?).await };
    lose(&mut system, &server, work).await?;
    let (kept, aborted) = (draw_txn(), draw_txn());
    prepare(&server, kept).await?;
    prepare(&server, aborted).await?;
    system.client.abort(aborted).await?;
    wait("only the aborted work to be rolled back", async || {
        let found = server.session().await?.run(list).await?.concat().concat();
        let has = |txn: TxnId| found.contains(&txn.to_string());
        Ok((has(kept) && !has(aborted)).then_some(()).ok_or(found))
    })
    .await?;
    for command in [["participant", "orphans"], ["outbox", "status"]] {
        let error = system
            .run(&[command[0], command[1], "orders"])
            .await?
            .error()?;
        ensure!(error.code.as_deref() == Some("TV0057"), "{error:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn aborted_work_does_not_wait_for_a_refused_journal_in_postgres() -> anyhow::Result<()> {
    aborted_work_is_rolled_back(postgres().await?, "select gid from pg_prepared_xacts").await
}

#[tokio::test(flavor = "multi_thread")]
async fn aborted_work_does_not_wait_for_a_refused_journal_in_mysql() -> anyhow::Result<()> {
    aborted_work_is_rolled_back(mysql().await?, "xa recover").await
}

/// Proves: a cluster that is restored from a backup shuts out again whom an operator has revoked after that backup.
#[tokio::test(flavor = "multi_thread")]
async fn revocations_outlast_a_restore() -> anyhow::Result<()> {
    let mut saved = Saved::start().await?;
    saved.revoke("mallory").await?;
    saved.lose_replicas().await?;
    saved.restore("mallory").await
}

/// Proves: so it does if the participant was drained at the time of the revocation, and its journal is damaged since.
#[tokio::test(flavor = "multi_thread")]
async fn revocations_outlast_a_drain_and_a_damaged_journal() -> anyhow::Result<()> {
    let mut saved = Saved::start().await?;
    let drain = ["participant", "drain", "orders"];
    saved.system.run_ok(&drain).await?;
    // The holder may store the first one before it hears of the drain.
    saved.revoke("trudy").await?;
    saved.revoke("mallory").await?;
    saved.lose_replicas().await?;
    let damage = "insert into triumvir_participant (name, part, key, value) values ('orders', 'journal', 'damage', 'a test')";
    saved.sql(damage).await?;
    saved.restore("mallory").await?;
    wait_printed(&saved.system, &["cluster", "status"], "journal-damaged").await
}

/// Proves: so it does if the backup is older than the journal. The status says that, and one command takes this journal
/// back without a loss.
#[tokio::test(flavor = "multi_thread")]
async fn a_journal_that_is_newer_than_the_backup_comes_back() -> anyhow::Result<()> {
    let (mut saved, status) = (Saved::start().await?, ["cluster", "status"]);
    let truncate = "truncate triumvir_journal, triumvir_participant";
    saved.sql(truncate).await?;
    wait_printed(&saved.system, &status, "may have lost").await?;
    let go_on = ["journal", "go-on", "orders", "--because", "a test"];
    saved.system.run_ok(&go_on).await?;
    saved.revoke("mallory").await?;
    let id = "select encode(value, 'hex') from triumvir_participant where part = 'journal' and key = 'id'";
    let before = saved.sql(id).await?;

    saved.lose_replicas().await?;
    saved.restore("mallory").await?;
    wait_printed(&saved.system, &status, "journal-newer").await?;
    let accept = ["journal", "accept", "orders", "--because", "a test"];
    saved.system.run_ok(&accept).await?;
    let show = ["journal", "show", "orders"];
    wait_printed(&saved.system, &show, r#""refused": null"#).await?;
    ensure!(before.len() == 1 && saved.sql(id).await? == before);
    let printed = saved.system.run(&status).await?.stdout;
    ensure!(!printed.contains("may have lost"), "{printed}");
    wait("the restore to close", async || {
        let close = ["backup", "close", "--because", "a test"];
        Ok(saved.system.run_ok(&close).await)
    })
    .await
    .map(drop)
}

/// Proves: after a restore of the cluster, an adapter with a data directory rolls back the work on which it has never voted,
/// although it has restarted, too.
async fn unvoted_work_is_rolled_back(server: Server, list: &str) -> anyhow::Result<()> {
    let setup = Setup::clear_text().default_name().directory_form();
    let setup = setup.adapters_with("--orphan-after", "1s");
    let mut system = System::start_with(setup.database("orders", server.url())).await?;
    let checked = "checked the prepared transactions";
    system.wait_adapter_logged("orders", checked).await?;
    let directory = tempfile::tempdir()?;
    let backup = directory.path().join("backup");
    let save = ["backup", "save", &backup.display().to_string()];
    system.run_ok(&save).await?;
    system.kill_adapters(&["orders"]).await?;
    prepare(&server, draw_txn()).await?;
    system.lose_all(Left::Backup, &backup).await?;
    wait("the work to be rolled back", async || {
        let left = server.session().await?.run(list).await?;
        Ok(left.is_empty().then_some(()).ok_or(left))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_leaves_no_work_locked_in_postgres() -> anyhow::Result<()> {
    unvoted_work_is_rolled_back(postgres().await?, "select gid from pg_prepared_xacts").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_leaves_no_work_locked_in_mysql() -> anyhow::Result<()> {
    unvoted_work_is_rolled_back(mysql().await?, "xa recover").await
}
