//! The adapter and the database killed at every step of a branch.

use anyhow::ensure;
use triumvir_client::{AbortCause, CommitError, draw_txn, sql};
use triumvir_testkit::Cluster;
use triumvir_tests::{Setup, before_commit, stock, wait};

use super::depot::{Depot, wait_sql};

/// Makes the adapter kill itself at `point`, restarts it, and checks that the order is applied once.
async fn adapter_killed_at(point: &str) -> anyhow::Result<()> {
    let setup = Setup::no_timeouts()
        .either_form()
        .with_standby()
        .failpoints(stock(), &format!("{point}=return(kill)"));
    let mut depot = Depot::open_with(setup).await?;
    let adapter = depot.system.adapter("stock").await?;
    let txn = draw_txn();
    let asked = depot.begin(txn);
    depot.system.wait_killed(&adapter).await?;
    depot.system.restart_missing().await?;
    let applied = match asked.await? {
        // On a busy machine, the adapter may be away for longer than the cluster waits for a vote.
        Err(CommitError::Aborted {
            cause: AbortCause::VoteTimeout { .. },
            ..
        }) => false,
        ended => ended.map(|_| true)?,
    };
    depot.wait_nothing_prepared().await?;
    depot.check(txn, applied).await
}

/// Stops the adapter at `point`, kills the database, brings both back, and checks that the order is
/// applied once.
async fn database_killed_at(point: &str) -> anyhow::Result<()> {
    let setup = Setup::no_timeouts()
        .either_form()
        .with_standby()
        .failpoints(stock(), point);
    let mut depot = Depot::open_with(setup).await?;
    let adapter = depot.system.adapter("stock").await?;
    let txn = draw_txn();
    let asked = depot.begin(txn);
    depot.system.cluster.wait_stopped(&adapter).await?;
    depot.server.kill().await?;
    depot.system.cluster.resume(&adapter)?;
    depot.server.restart().await?;
    asked.await??;
    depot.wait_nothing_prepared().await?;
    depot.check(txn, true).await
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
    /// Proves: work that was prepared, but not voted on, is rolled back and done again.
    adapter_killed_before_its_vote_is_forced, "participant::before-vote-forced";
    /// Proves: the vote remains valid for the work that was prepared before the crash.
    adapter_killed_before_its_vote_is_sent, "participant::before-vote-sent";
    /// Proves: pre-committed work is committed after the restart. A hosted adapter has committed it, and its standby finds that.
    adapter_killed_before_its_acknowledgement, "participant::before-ack-sent";
    /// Proves: if the database has committed but the journal does not know it, the marker shows it.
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

/// Proves: if an adapter loses its data folder between vote and commit, the work is still committed,
/// because the cluster knows the decision. Only with a data directory.
#[tokio::test(flavor = "multi_thread")]
async fn a_lost_data_folder_loses_no_committed_work() -> anyhow::Result<()> {
    let point = "participant::before-ack-sent=return(kill)";
    let setup = Setup::no_timeouts()
        .directory_form()
        .failpoints(stock(), point);
    let mut depot = Depot::open_with(setup).await?;
    let txn = draw_txn();
    let asked = depot.begin(txn);
    depot.system.wait_killed(&stock()).await?;
    // The acknowledgement of the other participant is enough to decide.
    let committed = asked.await??;
    ensure!(committed.applying == ["stock"], "{committed:?}");
    let cluster = &mut depot.system.cluster;
    cluster.wipe(&stock())?;
    cluster.add_participant_args(["--replace-lost-folder"]);
    cluster.restart(&stock())?;
    depot.wait_nothing_prepared().await?;
    depot.check(txn, true).await
}

/// Proves: if the adapter dies after it has prepared its SQL, but before it has voted, and no replica remembers the
/// transaction, the rows are unlocked soon after its restart: an application that repeats its order gets them.
#[tokio::test(flavor = "multi_thread")]
async fn the_work_of_an_interrupted_vote_is_rolled_back() -> anyhow::Result<()> {
    let point = "participant::before-vote-forced=return(kill)";
    let mut depot = Depot::open_with(Setup::new().either_form().failpoints(stock(), point)).await?;
    let adapter = depot.system.adapter("stock").await?;
    // Another participant would ask this one about the transaction.
    let take = sql("update stock set n = n - 1 where item = 'book'");
    let transaction = depot.system.client.transaction().at("stock", take);
    let asked = tokio::spawn(transaction.commit());
    depot.system.wait_killed(&adapter).await?;
    asked.abort();
    let (leader, _) = depot.system.roles().await?;
    depot.system.cluster.kill(&leader).await?;
    depot.system.restart_missing().await?;
    // Each order waits three seconds for the rows.
    let order = async || Ok(depot.order(draw_txn()).commit().await);
    wait("an order to get the rows", order).await?;
    depot.wait_nothing_prepared().await
}

/// Proves: an adapter that replaces a lost one says what it waits for while the server still has the session of the lost
/// one, and takes over when that session has ended. Only with a data directory: a standby ends such a session.
#[tokio::test(flavor = "multi_thread")]
async fn an_adapter_waits_for_the_session_of_a_lost_one() -> anyhow::Result<()> {
    let mut depot = Depot::open_with(Setup::new().directory_form()).await?;
    depot.system.cluster.kill(&stock()).await?;
    let Depot { system, server } = &mut depot;
    let held = server.sql("do get_lock('triumvir/stock', 100), sleep(3600)");
    let replaced = async {
        let holder = "select coalesce(is_used_lock('triumvir/stock'), 0)";
        let is_held = format!("select ({holder}) > 0");
        wait_sql(system, server, &is_held, "1").await?;
        let cluster = &mut system.cluster;
        cluster.wipe(&stock())?;
        cluster.add_participant_args(["--replace-lost-folder"]);
        cluster.restart(&stock())?;
        let waits = async |cluster: &mut Cluster| {
            let log = cluster.slot(&stock()).map_err(|error| error.to_string())?;
            let log = log.log_tail();
            match log.contains("the former adapter is gone") {
                true => Ok(()),
                false => Err(log),
            }
        };
        let waited_for = "the adapter to say what it waits for";
        cluster.wait_until(waited_for, waits).await?;
        let holder = server.sql(holder).await?;
        server.sql(&format!("kill {holder}")).await?;
        Ok(cluster.wait_ready().await?)
    };
    let (_, replaced): (_, anyhow::Result<()>) = tokio::join!(held, replaced);
    replaced?;
    let txn = draw_txn();
    depot.begin(txn).await??;
    depot.check(txn, true).await
}
