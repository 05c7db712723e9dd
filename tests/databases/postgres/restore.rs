//! All replicas are lost at a step of a transaction over two databases, and the cluster is restored.

use anyhow::Context as _;
use triumvir_client::draw_txn;
use triumvir_testkit::{Cluster, Postgres, ProcessName};
use triumvir_tests::{
    FIRST, Left, PARTICIPANTS, Setup, Shop, before_commit, check_promise, is_hosted,
    share_of_steps, stock,
};

/// Loses everything but the databases when the process has reached the step, and checks all promises.
async fn lost_at(
    server: Postgres,
    process: &ProcessName,
    point: &str,
    left: Left,
) -> anyhow::Result<Postgres> {
    let setup = Setup::short_timers()
        .either_form()
        .without_encryption()
        .default_name();
    let setup = setup.failpoints(process.clone(), point);
    let mut shop = Shop::open_at(setup, server).await?;
    let process = &match *process == stock() {
        true => shop.system.adapter("stock").await?,
        false => process.clone(),
    };
    let backup = shop.system.cluster.folder().join("backup");
    shop.system
        .run_ok(&["backup", "save", &backup.display().to_string()])
        .await?;
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    let asked = shop.begin_commit(txn);
    shop.system.wait_step(process, point).await?;
    shop.system.lose_all(left, &backup).await?;
    wait_adapters(&mut shop.system.cluster).await?;

    shop.wait_nothing_prepared().await?;
    let is_applied = shop.attempts(txn).await? == ["1", "1"];
    shop.check(txn, is_applied).await?;
    // The client repeats its call until somebody answers.
    check_promise(&asked.await?, is_applied)?;
    check_promise(&shop.commit(txn).await, is_applied).context("asked again")?;
    shop.system.wait_new_ids().await?;
    let next = draw_txn();
    shop.prepare_both(next).await?;
    shop.commit(next).await.context("the next transaction")?;
    let Shop { system, server } = shop;
    drop(system);
    // The next cluster is another one, and would refuse these journals.
    let forget = "drop table if exists triumvir_journal, triumvir_participant";
    for name in PARTICIPANTS {
        server.psql(name, &[forget]).await?;
    }
    Ok(server)
}

/// The failpoints of a step in the form of this run.
fn in_form(points: String) -> String {
    let step = points.split('=').next().filter(|_| is_hosted());
    match step {
        // A hosted adapter has no disk that could fail, and its commit stands for this record.
        Some("participant::before-pre-committed-forced") => before_commit("return(kill)"),
        // It leaves this message out if it has committed before it hears that a client waits.
        Some("participant::before-visible-sent") => {
            format!("{points};participant::before-committed-sent=return(kill)")
        }
        _ => points,
    }
}

/// Waits until both adapters have joined the restored cluster. Until then it may not know their names.
async fn wait_adapters(cluster: &mut Cluster) -> anyhow::Result<()> {
    let probe = async |cluster: &mut Cluster| {
        let status = cluster.status(&FIRST).await;
        let known = status.map_err(|error| error.to_string())?.participants;
        for name in PARTICIPANTS {
            if !known.iter().any(|one| one.name == name && one.session) {
                return Err(format!("{known:?}"));
            }
        }
        Ok(())
    };
    Ok(cluster.wait_until("the adapters to join", probe).await?)
}

async fn lost_at_each_step(left: Left, is_soak: bool) -> anyhow::Result<()> {
    let [usual, others] = share_of_steps(left);
    let mut server = Shop::server(&[]).await?;
    for (process, point) in if is_soak { others } else { usual } {
        let point = in_form(point);
        let lost = lost_at(server, &process, &point, left).await;
        server = lost.with_context(|| format!("{process} at {point}"))?;
    }
    Ok(())
}

/// Proves: both databases have the transaction or none has it, nothing stays prepared, and what a client was told before
/// all was lost, or hears later, is true. The cluster is restored from the folder of one replica.
#[tokio::test(flavor = "multi_thread")]
async fn restored_from_a_folder() -> anyhow::Result<()> {
    lost_at_each_step(Left::Folder, false).await
}

/// Proves the same for a backup from before the transaction.
#[tokio::test(flavor = "multi_thread")]
async fn restored_from_a_backup() -> anyhow::Result<()> {
    lost_at_each_step(Left::Backup, false).await
}

/// Proves the same if only the adapters are left.
#[tokio::test(flavor = "multi_thread")]
async fn restored_from_nothing() -> anyhow::Result<()> {
    lost_at_each_step(Left::Nothing, false).await
}

/// Proves the same for the other combinations of a step and what is left.
#[tokio::test(flavor = "multi_thread")]
async fn soak_restored_from_each_source_at_each_step() -> anyhow::Result<()> {
    let lost = |left| lost_at_each_step(left, true);
    tokio::try_join!(lost(Left::Folder), lost(Left::Backup), lost(Left::Nothing))?;
    Ok(())
}
