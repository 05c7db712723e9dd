//! A participant is drained for maintenance. tests/databases/postgres/drain.rs does the same with a database server.

use std::fs::File;
use std::process::Stdio;

use anyhow::{bail, ensure};
use tokio::process::{Child, Command};
use tokio::time::timeout;
use triumvir_client::CommitError;
use triumvir_testkit::Cluster;
use triumvir_tests::{
    DEADLINE, FIRST, Setup, System, binary, orders, remove_variables, replicas, stock,
};
use triumvir_wire::versions::feature_level_max;

/// Proves: the command names the transactions that it waits for, and returns when they have ended. New ones are
/// refused with the reason, also after a restart, until the participant is resumed.
#[tokio::test(flavor = "multi_thread")]
async fn a_drained_participant_finishes_old_transactions_and_refuses_new_ones() -> anyhow::Result<()>
{
    let mut system = System::start_with(Setup::no_timeouts()).await?;
    system.freeze(&stock()).await?;
    let pending = system.begin();
    system.wait_vote(pending.txn, "orders").await?;
    let mut draining = begin_drain(&mut system, "orders", &pending.txn.to_string()).await?;
    wait_drained(&mut system, true).await?;
    ensure!(draining.try_wait()?.is_none());
    system.cluster.resume(&stock())?;
    system.wait_committed(pending).await?;
    let drained = timeout(DEADLINE, draining.wait()).await??;
    ensure!(drained.success(), "{drained}");

    system.cluster.kill(&orders()).await?;
    system.restart_missing().await?;
    wait_drained(&mut system, true).await?;
    match system.begin().answer.await? {
        Err(error @ CommitError::Aborted { .. }) => {
            let text = error.to_string();
            ensure!(error.is_retryable() && text.contains("drained"), "{text}");
        }
        other => bail!("{other:?}"),
    }
    let resumed = system.run(&["participant", "resume", "orders"]).await?;
    ensure!(resumed.status == Some(0), "{resumed:?}");
    wait_drained(&mut system, false).await?;
    system.begin().answer.await??;
    system.wait_unlocked().await
}

/// Proves: a participant that is away can be drained, and resumed. The cluster remembers it, also through a restart, and
/// the participant obeys as soon as it is back.
#[tokio::test(flavor = "multi_thread")]
async fn a_participant_that_is_away_is_drained_when_it_is_back() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::no_timeouts()).await?;
    system.wait_level(feature_level_max()).await?;
    system.cluster.kill(&orders()).await?;
    let away = system.run(&["participant", "drain", "orders"]).await?;
    let refused = away.error()?;
    ensure!(
        away.status == Some(6) && refused.message.contains("soon as it is back"),
        "{refused:?}"
    );
    for replica in replicas() {
        system.cluster.kill(&replica).await?;
    }
    system.restart_missing().await?;
    wait_drained(&mut system, true).await?;
    let drained = system.run(&["participant", "drain", "orders"]).await?;
    ensure!(drained.status == Some(0), "{drained:?}");

    system.cluster.kill(&orders()).await?;
    let resumed = system.run(&["participant", "resume", "orders"]).await?;
    ensure!(resumed.status == Some(0), "{resumed:?}");
    system.restart_missing().await?;
    wait_drained(&mut system, false).await?;
    system.begin().answer.await??;
    Ok(())
}

/// Proves: every participant lists what it has not finished. An operator cannot end what the cluster will decide, and
/// learns what is missing.
#[tokio::test(flavor = "multi_thread")]
async fn a_participant_says_what_its_transactions_wait_for() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::no_timeouts()).await?;
    system.freeze(&stock()).await?;
    let pending = system.begin();
    system.wait_vote(pending.txn, "orders").await?;
    system
        .wait_listed("orders", "the cluster's decision")
        .await?;
    let settled = system.settle("orders", pending.txn, "aborted").await?;
    let refused = settled.expect_error(5, "TV0048", Some("not-applied"))?;
    let missing = format!("`triumvir describe {}`", pending.txn);
    ensure!(refused.message.contains(&missing), "{refused:?}");
    system.cluster.resume(&stock())?;
    system.wait_committed(pending).await?;
    Ok(())
}

/// Starts `participant drain`, and waits until it has said `words`.
pub(crate) async fn begin_drain(
    system: &mut System,
    name: &str,
    words: &str,
) -> anyhow::Result<Child> {
    let stderr = system.cluster.folder().join("drain.stderr");
    let mut command = Command::new(binary());
    remove_variables(&mut command);
    let draining = command
        .args(["--output", "json", "participant", "drain", name])
        .args(system.cluster.command_options()?)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(File::create(&stderr)?)
        .kill_on_drop(true)
        .spawn()?;
    let probe = async |_: &mut Cluster| match std::fs::read_to_string(&stderr) {
        Ok(said) if said.contains(words) => Ok(()),
        other => Err(format!("{other:?}")),
    };
    let waited_for = format!("the command to say {words:?}");
    system.cluster.wait_until(&waited_for, probe).await?;
    Ok(draining)
}

/// Waits until the first replica reports whether `orders` is drained.
async fn wait_drained(system: &mut System, drained: bool) -> anyhow::Result<()> {
    let probe = async |cluster: &mut Cluster| {
        let status = cluster.status(&FIRST).await;
        let status = status.map_err(|error| error.to_string())?;
        let mut known = status.participants.iter();
        match known.find(|known| known.name == "orders") {
            Some(known) if known.session && known.drained == drained => Ok(()),
            known => Err(format!("{known:?}")),
        }
    };
    let waited_for = format!("orders to be drained: {drained}");
    Ok(system.cluster.wait_until(&waited_for, probe).await?)
}
