//! What a hold promises, step by step, with key-value participants.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use futures::TryStreamExt as _;
use triumvir_client::{Client, Code, Failure, State, TxnId, Wait, add, draw_txn, put};
use triumvir_testkit::Faults;
use triumvir_tests::{FIRST, PARTICIPANTS, Setup, System, replicas, stock, wait};

/// Longer than any test.
const LONG: Duration = Duration::from_secs(3600);

/// Replicas that allow long holds.
fn patient() -> Setup {
    Setup::new().replicas_with(&["--hold-max", "1h"])
}

/// Places the order `txn`. Returns as soon as it is decided.
async fn place(client: &Client, txn: TxnId) -> anyhow::Result<()> {
    let order = client.transaction().id(txn).wait(Wait::Decided);
    let order = order.at("orders", put(txn.to_string(), "one book"));
    order.at("stock", add(txn.to_string(), 1)).commit().await?;
    Ok(())
}

/// Whether a reader sees the order `txn` at a participant. Does not wait for undecided transactions.
async fn sees(system: &System, participant: &str, txn: TxnId) -> anyhow::Result<bool> {
    let entries = system.reader(participant)?.scan_committed(txn.to_string());
    let entries: Vec<_> = entries.try_collect().await?;
    Ok(!entries.is_empty())
}

/// Places an order of which the leader never tells `stock` that it is committed. Returns who sees it in a hold.
async fn seen_in_a_hold(finish: &str, points: &str) -> anyhow::Result<[bool; 2]> {
    let points = format!("leader::before-do-commit=return(drop stock);{points}");
    let setup = patient().participants_with(&["--timers-finish", finish]);
    let system = System::start_with(setup.failpoints(FIRST, &points)).await?;
    let txn = draw_txn();
    place(&system.client, txn).await?;
    // Waits until the order is there.
    system.value("orders", &txn.to_string()).await?;
    let hold = system.client.hold(PARTICIPANTS, LONG).await?;
    let seen = [
        sees(&system, "orders", txn).await?,
        sees(&system, "stock", txn).await?,
    ];
    // A wrong name does not wait for the hold before it.
    let misspelt = system.client.hold(["order"], LONG).await.map(drop);
    let code = misspelt.map_err(|refused| refused.code);
    ensure!(code == Err(Code::UnknownParticipant), "{code:?}");
    hold.end().await?;
    Ok(seen)
}

/// Proves: a hold begins when every earlier commit can be read. `stock` finishes this one without the leader.
#[tokio::test(flavor = "multi_thread")]
async fn a_hold_waits_for_earlier_commits() -> anyhow::Result<()> {
    ensure!(seen_in_a_hold("1s", "").await? == [true, true]);
    Ok(())
}

/// Proves: the test above would notice a hold that does not wait.
#[tokio::test(flavor = "multi_thread")]
async fn without_this_wait_half_an_order_is_seen() -> anyhow::Result<()> {
    let points = "leader::wait-until-quiet=return(skip)";
    ensure!(seen_in_a_hold("1h", points).await? == [true, false]);
    Ok(())
}

/// Cuts the leader off during a hold. Its successor commits an order between two snapshots. Returns what the former
/// leader says about its hold.
async fn held_by_a_former_leader(points: &str) -> anyhow::Result<Result<(), Failure>> {
    let setup = patient().proxies().failpoints(FIRST, points);
    let mut system = System::start_with(setup).await?;
    let others = &replicas()[1..];
    let (txn, hold) = (
        draw_txn(),
        system.client_of(&FIRST)?.hold(PARTICIPANTS, LONG).await?,
    );
    let orders = sees(&system, "orders", txn).await?;
    for other in others {
        system.cluster.cut(&FIRST, other)?;
        system.cluster.cut(other, &FIRST)?;
    }
    let successor = system.wait_leader_among(others).await?;
    place(&system.client_of(&successor)?, txn).await?;
    system.value("stock", &txn.to_string()).await?;
    let stock = sees(&system, "stock", txn).await?;
    ensure!(
        (orders, stock) == (false, true),
        "the snapshots fit together"
    );
    Ok(hold.end().await)
}

/// Proves: a leader that was replaced does not say that its hold stood.
#[tokio::test(flavor = "multi_thread")]
async fn a_hold_does_not_survive_its_leader() -> anyhow::Result<()> {
    let ended = held_by_a_former_leader("leader::none=off").await?;
    ensure!(
        ended
            .as_ref()
            .is_err_and(|error| error.code == Code::HoldEnded),
        "{ended:?}"
    );
    Ok(())
}

/// Proves: the test above would notice a leader that does not ask the others.
#[tokio::test(flavor = "multi_thread")]
async fn without_asking_the_others_half_an_order_is_called_good() -> anyhow::Result<()> {
    let ended = held_by_a_former_leader("leader::read-barrier=return(skip)").await?;
    ensure!(ended.is_ok(), "{ended:?}");
    Ok(())
}

/// Proves: during a hold, transactions that change nothing at its participants commit. Others wait, and are not
/// aborted. Then commits flow for nine times as long before the next hold begins.
#[tokio::test(flavor = "multi_thread")]
async fn a_hold_keeps_back_only_commits_at_its_participants() -> anyhow::Result<()> {
    let mut system = System::start_with(patient()).await?;
    let client = system.client.clone();
    let hold = client.hold(["orders"], LONG).await?;
    let since = Instant::now();
    client
        .transaction()
        .at("stock", add("book", 1))
        .commit()
        .await?;
    let txn = draw_txn();
    let order = tokio::spawn(async move { place(&client, txn).await });
    system.wait_state(txn, State::Proposed).await?;
    ensure!(!sees(&system, "orders", txn).await?);
    let took = since.elapsed();
    let ended = Instant::now();
    hold.end().await?;
    order.await??;
    let next = system.client.hold(["orders"], LONG).await?;
    ensure!(
        ended.elapsed() >= took * 9,
        "{:?} after {took:?}",
        ended.elapsed()
    );
    ensure!(sees(&system, "orders", txn).await?);
    next.end().await?;
    Ok(())
}

/// Proves: if nobody ends a hold, it ends by itself, and its caller learns that.
#[tokio::test(flavor = "multi_thread")]
async fn a_hold_ends_by_itself() -> anyhow::Result<()> {
    let system = System::start_with(Setup::new().replicas_with(&["--hold-max", "1s"])).await?;
    // It is refused if an earlier write of the replicas takes the whole second.
    let hold = async || Ok(system.client.hold(PARTICIPANTS, LONG).await);
    let hold = wait("a hold", hold).await?;
    place(&system.client, draw_txn()).await?;
    let ended = hold.end().await;
    ensure!(
        ended
            .as_ref()
            .is_err_and(|error| error.code == Code::HoldEnded),
        "{ended:?}"
    );
    Ok(())
}

/// Proves: a participant that is away prevents a hold only if it has not applied all commits.
#[tokio::test(flavor = "multi_thread")]
async fn a_participant_that_lacks_a_commit_prevents_a_hold() -> anyhow::Result<()> {
    let mut system = System::start_with(patient()).await?;
    system.cluster.kill(&stock()).await?;
    system.client.hold(PARTICIPANTS, LONG).await?.end().await?;
    system.restart_missing().await?;
    let point = "participant::before-ack-sent=return(kill)";
    system.cluster.kill(&stock()).await?;
    let faults = Faults {
        failpoints: point.to_owned(),
        ..Faults::default()
    };
    system.cluster.set_next_faults(&stock(), faults)?;
    system.restart_missing().await?;
    place(&system.client, draw_txn()).await?;
    system.wait_killed(&stock()).await?;
    let refused = system
        .client
        .hold(PARTICIPANTS, LONG)
        .await
        .err()
        .context("not refused")?;
    ensure!(
        refused.code == Code::CannotHold && refused.detail.contains("stock"),
        "{refused}"
    );
    system.client.hold(["orders"], LONG).await?.end().await?;
    Ok(())
}
