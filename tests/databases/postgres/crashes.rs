//! The adapter, the database and the replicas killed at every step of a branch.

use anyhow::ensure;
use triumvir_client::{AbortCause, CommitError, draw_txn};
use triumvir_testkit::{Cluster, ProcessName};
use triumvir_tests::{PARTICIPANTS, Setup, Shop, before_commit, replicas, stock};

/// Makes the adapter of `stock` kill itself at `point`, restarts it, and checks that the order is
/// applied once.
async fn adapter_killed_at(point: &str) -> anyhow::Result<()> {
    let setup = Setup::no_timeouts()
        .either_form()
        .with_standby()
        .failpoints(stock(), &format!("{point}=return(kill)"));
    let mut shop = Shop::open_with(setup).await?;
    let adapter = shop.system.adapter("stock").await?;
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    let asked = shop.begin_commit(txn);
    shop.system.wait_killed(&adapter).await?;
    shop.system.restart_missing().await?;
    let applied = match asked.await? {
        // On a busy machine, the adapter may be away for longer than the cluster waits for a vote.
        Err(CommitError::Aborted {
            cause: AbortCause::VoteTimeout { .. },
            ..
        }) => false,
        ended => ended.map(|_| true)?,
    };
    shop.wait_nothing_prepared().await?;
    shop.check(txn, applied).await
}

/// Stops the adapter of `stock` at `point`, kills the database, brings both back, and checks that
/// the order is applied once.
async fn database_killed_at(point: &str) -> anyhow::Result<()> {
    let setup = Setup::no_timeouts()
        .either_form()
        .with_standby()
        .failpoints(stock(), point);
    let mut shop = Shop::open_with(setup).await?;
    let adapter = shop.system.adapter("stock").await?;
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    let asked = shop.begin_commit(txn);
    shop.system.cluster.wait_stopped(&adapter).await?;
    // The other database is on the same server. Without it, its adapter would vote no.
    shop.system.wait_vote(txn, "orders").await?;
    shop.server.kill().await?;
    shop.system.cluster.resume(&adapter)?;
    shop.server.restart().await?;
    asked.await??;
    shop.wait_nothing_prepared().await?;
    shop.check(txn, true).await
}

/// Defines one test per step.
macro_rules! killed {
    ($disturbed:ident: $($(#[$proves:meta])* $test:ident, $point:expr;)*) => {$(
        $(#[$proves])*
        #[tokio::test(flavor = "multi_thread")]
        async fn $test() -> anyhow::Result<()> {
            $disturbed($point).await
        }
    )*};
}

killed! { adapter_killed_at:
    /// Proves: the work is still prepared, and the adapter votes again.
    adapter_killed_before_its_vote_is_forced, "participant::before-vote-forced";
    /// Proves: the vote remains valid for the transaction that was prepared before the crash.
    adapter_killed_before_its_vote_is_sent, "participant::before-vote-sent";
    /// Proves: pre-committed work is committed after the restart. A hosted adapter has committed it, and its standby finds that.
    adapter_killed_before_its_acknowledgement, "participant::before-ack-sent";
    /// Proves: if the database has committed but the journal does not know it, the work is not
    /// applied twice.
    adapter_killed_after_the_database_has_committed, "participant::before-committed-forced";
    /// Proves: the missing confirmation is sent after the restart.
    adapter_killed_before_its_confirmation, "participant::before-committed-sent";
}

killed! { database_killed_at:
    /// Proves: prepared work survives a crash of the database, so the vote stays true.
    database_killed_after_the_vote, "participant::before-vote-sent=1*return(stop)";
    /// Proves: the commit is applied when the database is back.
    database_killed_before_the_commit, &before_commit("1*return(stop)");
    /// Proves: a commit that the database has made is kept.
    database_killed_after_the_commit, "participant::before-committed-forced=1*return(stop)";
}

/// Proves: if the application repeats its work under the same id while the adapter is down, right
/// after the first copy was committed, the work is not applied twice.
#[tokio::test(flavor = "multi_thread")]
async fn a_second_copy_under_the_same_name_is_undone() -> anyhow::Result<()> {
    let point = "participant::before-committed-forced=return(kill)";
    let setup = Setup::no_timeouts()
        .either_form()
        .failpoints(stock(), point);
    let mut shop = Shop::open_with(setup).await?;
    let adapter = shop.system.adapter("stock").await?;
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    let asked = shop.begin_commit(txn);
    shop.system.wait_killed(&adapter).await?;
    // The gid is free again.
    shop.prepare("stock", txn, 2).await?;
    shop.system.restart_missing().await?;
    asked.await??;
    shop.wait_nothing_prepared().await?;
    shop.check(txn, true).await
}

/// Proves: databases decide among themselves when all replicas are down, or all but the one that hosts them.
#[tokio::test(flavor = "multi_thread")]
async fn databases_finish_without_any_coordinator() -> anyhow::Result<()> {
    // Only `stock` has received the pre-commit.
    let first = ProcessName::Replica(1);
    let setup = Setup::short_timers()
        .either_form()
        .failpoints(first, "leader::before-pre-commit=return(drop orders)");
    let setup = setup
        .apart(&PARTICIPANTS)
        .failpoints(stock(), "participant::before-ack-sent=1*return(stop)");
    let mut shop = Shop::open_with(setup).await?;
    let adapter = shop.system.adapter("stock").await?;
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    let asked = shop.begin_commit(txn);
    shop.system.cluster.wait_stopped(&adapter).await?;
    let mut lost = replicas();
    lost.retain(|replica| *replica != adapter);
    shop.system.cluster.kill_all(&lost).await?;
    shop.system.cluster.resume(&adapter)?;
    let Shop { system, server } = &mut shop;
    let probe = async |_: &mut Cluster| {
        let left = server
            .psql("postgres", &["select gid from pg_prepared_xacts"])
            .await;
        match left {
            Ok(left) if left.is_empty() => Ok(()),
            left => Err(format!("{left:?}")),
        }
    };
    system
        .cluster
        .wait_until("both to have committed", probe)
        .await?;
    shop.check(txn, true).await?;
    shop.system.restart_missing().await?;
    let committed = asked.await?;
    ensure!(committed.is_ok(), "{committed:?}");
    Ok(())
}
