//! A database that lacks a carried commit, of which its journal has no row.

use anyhow::ensure;
use triumvir_client::{State, TxnId};
use triumvir_tests::{Setup, replicas, wait};
use triumvir_wire::v1::CarriedStatements;

use super::application::{Application, Step};
use super::rig::Rig;

/// Rolls back the work in the second database after its record. The replicas stay paused.
async fn lose_commit(rig: &mut Rig) -> anyhow::Result<TxnId> {
    let commit = |offer: &CarriedStatements| offer.commit.join("; ");
    let undo =
        |offer: &CarriedStatements| offer.commit.join("; ").replace("XA COMMIT", "XA ROLLBACK");
    loop {
        let mut application = Application::at(rig, Step::Record).await?;
        let cluster = &mut rig.system.cluster;
        replicas().iter().try_for_each(|one| cluster.pause(one))?;
        // Each of these fails if the adapter has taken the branch over already.
        if application.send(1, undo).await.is_ok() {
            let _ = application.send(0, commit).await;
            return Ok(application.txn);
        }
        replicas().iter().try_for_each(|one| cluster.resume(one))?;
    }
}

/// Succeeds if the journal is refused. The error is what the command has printed.
async fn refusal(rig: &Rig) -> anyhow::Result<Result<(), String>> {
    let shown = rig.system.run(&["journal", "show", "stock"]).await?.stdout;
    let is_refused = shown.contains("lacks the work of a committed transaction");
    Ok(is_refused.then_some(()).ok_or(shown))
}

/// Proves: work that is gone after its record is reported as a heuristic outcome, and its database is refused until an operator
/// has acted. The lists name that transaction, but no commit that has lost only its row in the journal.
#[tokio::test(flavor = "multi_thread")]
async fn the_database_is_refused() -> anyhow::Result<()> {
    let Some(mut rig) = Rig::open(Setup::new()).await? else {
        return Ok(());
    };
    let kept = Application::at(&rig, Step::Commits).await?.txn;
    rig.system.wait_state(kept, State::Ended).await?;
    let lost = lose_commit(&mut rig).await?.to_string();
    let cluster = &mut rig.system.cluster;
    replicas().iter().try_for_each(|one| cluster.resume(one))?;
    wait("the refusal", async || refusal(&rig).await).await?;
    let described = rig.system.run(&["describe", &lost]).await?.stdout;
    ensure!(
        described.contains("neither the prepared work"),
        "{described}"
    );

    let forget = format!("delete from triumvir_journal where txn = '{kept}'");
    rig.sql(1, &forget).await?;
    let names_it = async || {
        let listed = rig.system.run(&["journal", "show", "stock"]).await?.stdout;
        ensure!(!listed.contains(&kept.to_string()), "{listed}");
        Ok(listed.contains(&lost).then_some(()).ok_or(listed))
    };
    wait("the lost transaction in a list", names_it).await?;
    let go_on = ["journal", "go-on", "stock", "--because", "a test"];
    rig.system.run_ok(&go_on).await?;
    let next = Application::at(&rig, Step::Commits).await?;
    ensure!(rig.wait_end(next.txn).await?);
    Ok(())
}

/// Proves: a new holder notices the loss before it lets any transaction build on it.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_holder_makes_no_offer() -> anyhow::Result<()> {
    let Some(mut rig) = Rig::open(Setup::new()).await? else {
        return Ok(());
    };
    lose_commit(&mut rig).await?;
    rig.system.cluster.kill_all(&replicas()).await?;
    rig.system.start_missing()?;
    let offer = async {
        while !rig.begin().await.is_ok_and(|all| all[1].carried.is_some()) {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        () = offer => anyhow::bail!("the database has made an offer"),
        refused = wait("the refusal", async || refusal(&rig).await) => refused,
    }
}
