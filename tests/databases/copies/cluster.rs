//! What the cluster does for copies: it refuses a journal that has gone back, and tells peers where the standbys are.

use anyhow::ensure;
use triumvir_client::draw_txn;
use triumvir_testkit::{Cluster, ProcessName};
use triumvir_tests::{FIRST, Setup, Shop, System, gid, replicas, stock, wait};
use triumvir_wire::v1::{Fault, InjectRequest, ParticipantCopies, State};

use super::shop::{log_of, order};

const SAVE: [&str; 2] = [
    "create table saved_state as table triumvir_participant",
    "create table saved_journal as table triumvir_journal",
];
const RESTORE: [&str; 3] = [
    "truncate triumvir_participant, triumvir_journal",
    "insert into triumvir_participant table saved_state",
    "insert into triumvir_journal table saved_journal",
];

/// Waits until the copies of `stock` at `replica` are as wanted.
async fn wait_copies(
    system: &mut System,
    replica: &ProcessName,
    wanted: impl Fn(&ParticipantCopies) -> bool,
) -> anyhow::Result<()> {
    let probe = async |cluster: &mut Cluster| {
        let status = cluster.status(replica).await;
        let copies = status.map_err(|error| error.to_string())?.copies;
        match copies.iter().any(|one| one.name == "stock" && wanted(one)) {
            true => Ok(()),
            false => Err(format!("{copies:?}")),
        }
    };
    Ok(system.cluster.wait_until("the copies", probe).await?)
}

/// Waits until every replica has a session with `holder`.
async fn wait_sessions(system: &mut System, holder: &ProcessName) -> anyhow::Result<()> {
    let address = system.cluster.slot(holder)?.address().to_string();
    let probe = async |cluster: &mut Cluster| {
        for replica in replicas() {
            let status = cluster.status(&replica).await;
            let known = status.map_err(|error| error.to_string())?.participants;
            if !known
                .iter()
                .any(|one| one.address == address && one.session)
            {
                return Err(format!("{known:?}"));
            }
        }
        Ok(())
    };
    Ok(system.cluster.wait_until("the new holder", probe).await?)
}

/// Proves: the database goes back to a moment of the same term at which the branch was prepared. So the journal has the
/// right incarnation and the newest transaction, and only its number tells. All replicas were restarted, so they have that
/// from their log. One command gives the journal up, and can be stopped afterwards.
#[tokio::test(flavor = "multi_thread")]
async fn a_journal_that_has_gone_back_is_refused() -> anyhow::Result<()> {
    let setup = Setup::no_timeouts()
        .journal("stock", "database")
        .failpoints(stock(), "participant::before-vote-sent=1*return(stop)");
    let mut shop = Shop::open_with(setup).await?;
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    let asked = shop.begin_commit(txn);
    shop.system.cluster.wait_stopped(&stock()).await?;
    shop.server.psql("stock", &SAVE).await?;
    shop.system.cluster.resume(&stock())?;
    asked.await??;
    shop.system.wait_state(txn, State::Ended).await?;

    let all = [&replicas()[..], &[stock()]].concat();
    shop.system.cluster.kill_all(&all).await?;
    shop.server.psql("stock", &RESTORE).await?;
    let system = &mut shop.system;
    for process in &all {
        system.cluster.restart(process)?;
    }
    let words = ["TV0020", "was restored", "the journal has the number"];
    let is_refusal = |why: &str| words.iter().all(|words| why.contains(words));
    wait_copies(system, &FIRST, |copies| {
        copies.troubles.iter().any(|copy| is_refusal(&copy.why))
    })
    .await?;
    let known = system.wait_status(&FIRST).await?.participants;
    ensure!(known.iter().all(|one| one.incarnation == 1), "{known:?}");

    system
        .cluster
        .add_participant_args(["--replace-lost-folder"]);
    let once = ProcessName::copy("stock", 2);
    system.cluster.add_slot(once.clone())?;
    system.cluster.restart(&once)?;
    system.wait_logged(&once, "this copy is the holder").await?;
    system.cluster.kill(&once).await?;
    system.cluster.remove_slot(&once)?;
    wait_sessions(system, &stock()).await?;
    let next = draw_txn();
    shop.prepare_both(next).await?;
    shop.commit(next).await?;
    shop.wait_nothing_prepared().await?;
    shop.check(next, true).await
}

/// Proves: the database loses only a vote, for a commit that is still open. The journal has the right number, and a transaction
/// with a higher id. It is refused nevertheless, and the work stays prepared for the operator.
#[tokio::test(flavor = "multi_thread")]
async fn a_journal_that_lacks_the_vote_of_an_open_commit_is_refused() -> anyhow::Result<()> {
    let setup = Setup::no_timeouts()
        .journal("stock", "database")
        .failpoints(stock(), "participant::before-commit=1*off->1*return(stop)");
    let mut shop = Shop::open_with(setup).await?;
    let mut txns = [draw_txn(), draw_txn()];
    txns.sort_unstable();
    let [open, ended] = txns;
    shop.prepare_both(ended).await?;
    shop.commit(ended).await?;
    shop.system.wait_state(ended, State::Ended).await?;
    shop.prepare_both(open).await?;
    shop.server.psql("stock", &SAVE).await?;
    let asked = shop.begin_commit(open);
    shop.system.cluster.wait_stopped(&stock()).await?;
    shop.system.cluster.kill(&stock()).await?;
    asked.await??;

    shop.server.psql("stock", &RESTORE).await?;
    shop.system.cluster.restart(&stock())?;
    wait_copies(&mut shop.system, &FIRST, |copies| {
        let mut troubles = copies.troubles.iter();
        troubles.any(|copy| copy.why.contains("lacks the vote"))
    })
    .await?;
    ensure!(shop.prepared().await? == [gid("stock", open)]);

    let go_on = ["journal", "go-on", "stock", "--because", "a test"];
    shop.system.run_ok(&go_on).await?;
    shop.wait_nothing_prepared().await?;
    shop.check(open, true).await
}

/// Proves: all replicas and the holder are lost, and only the holder knew that the transaction is committed. Its standby
/// never asks anybody, so the peer learns the outcome only because it has stored the standby's address.
#[tokio::test(flavor = "multi_thread")]
async fn a_peer_finds_the_standby_without_any_replica() -> anyhow::Result<()> {
    let setup = Setup::new()
        .journal("stock", "database")
        .failpoints(FIRST, "leader::before-pre-commit=return(drop orders)")
        .failpoints(stock(), "participant::before-ack-sent=return(stop)");
    let mut shop = Shop::open_with(setup).await?;
    let system = &mut shop.system;
    system.start_standby("stock", 2).await?;
    wait_copies(system, &FIRST, |copies| copies.standbys.len() == 1).await?;
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    let asked = shop.begin_commit(txn);
    shop.system.cluster.wait_stopped(&stock()).await?;
    asked.abort();
    shop.system.cluster.kill_all(&replicas()).await?;
    shop.system.cluster.kill(&stock()).await?;
    shop.wait_nothing_prepared().await?;
    shop.check(txn, true).await
}

/// Proves: a holder that reaches its database, but no replica, leaves the work to a standby that has a leader.
#[tokio::test(flavor = "multi_thread")]
async fn a_holder_that_is_cut_off_from_the_cluster_yields() -> anyhow::Result<()> {
    let setup = Setup::new()
        .journal_with("stock", "database", "750ms")
        .participants_with(&["--allow-chaos"]);
    let mut shop = Shop::open_with(setup).await?;
    let system = &mut shop.system;
    let holder = system.cluster.slot(&stock())?.address().to_string();
    let addresses = system.cluster.addresses();
    let partition = InjectRequest {
        fault: Fault::Partition.into(),
        lasts_millis: 600_000,
        peers: addresses.iter().map(ToString::to_string).collect(),
        ..InjectRequest::default()
    };
    system.client.inject(&holder, partition).await?;
    let standby = ProcessName::copy("stock", 2);
    system.cluster.add_slot(standby.clone())?;
    system.cluster.restart(&standby)?;
    system
        .wait_logged(&standby, "this copy is the holder")
        .await?;
    wait_sessions(system, &standby).await?;
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    shop.commit(txn).await?;
    shop.wait_nothing_prepared().await?;
    shop.check(txn, true).await
}

/// Proves: a holder that completes the registration of its predecessor, and then makes its own, counts one term.
#[tokio::test(flavor = "multi_thread")]
async fn two_registrations_are_one_term() -> anyhow::Result<()> {
    let mut shop = Shop::open_with(Setup::no_timeouts().journal("stock", "database")).await?;
    let standby = shop.system.start_standby("stock", 2).await?;
    let all = [&replicas()[..], &[stock()]].concat();
    // Without a replica, the standby takes over, stores its nonce, and gets no answer.
    shop.system.cluster.kill_all(&all).await?;
    let nonce = "select count(*) from triumvir_participant as stored \
                 where stored::text like '%' || encode('nonce', 'hex') || '%'";
    wait("the nonce", async || {
        let count = shop.server.psql("stock", &[nonce]).await?;
        Ok((count.trim() == "1").then_some(()).ok_or(count))
    })
    .await?;
    shop.system.cluster.kill(&standby).await?;

    let from = log_of(&shop.system.cluster, &stock())?.len();
    for process in &all {
        shop.system.cluster.restart(process)?;
    }
    shop.system.cluster.wait_ready().await?;
    order(&mut shop).await?;
    // Under load, a holder can also lose its lock and begin another term.
    let log = log_of(&shop.system.cluster, &stock())?.split_off(from);
    let registrations = u32::try_from(log.matches("registration: registered").count())?;
    let metrics = shop.system.cluster.metrics(&stock()).await?;
    let terms = metrics.value("triumvir_adapter_terms_total", &[]);
    ensure!(
        terms.is_some_and(|terms| terms >= 1.0 && terms < f64::from(registrations)),
        "{terms:?} terms: {log}"
    );
    Ok(())
}
