//! The leader killed with SIGKILL, or stopped and resumed, at every step of a transaction. All
//! timeouts are off, and the client repeats its call until it learns the outcome. Therefore, each
//! step has exactly one possible outcome.

use anyhow::ensure;
use triumvir_tests::{Decision, FIRST, Pending, Setup, System, replicas};
use triumvir_wire::v1::State;

/// Makes the leader kill itself at `points`, and checks the outcome.
async fn killed_at(points: &str) -> anyhow::Result<()> {
    let setup = Setup::no_timeouts().failpoints(FIRST, points);
    let mut system = System::start_with(setup).await?;
    let pending = system.begin();
    system.wait_killed(&FIRST).await?;
    let pending = system.wait_committed(pending).await?;
    system.check_outcome(pending, Decision::Commit).await
}

/// Stops the leader at `points` until a successor has committed the same order for another client.
/// Then resumes the old leader, whose client still waits, and checks the outcome.
async fn paused_at(points: &str) -> anyhow::Result<()> {
    let (mut system, pending) = resumed_at(points).await?;
    system.check_outcome(pending, Decision::Commit).await
}

/// Like [`paused_at`], for steps at which the resumed leader sends requests. Waits until a
/// participant has received one.
async fn received_late_at(points: &str) -> anyhow::Result<()> {
    let (mut system, pending) = resumed_at(points).await?;
    system.wait_late_requests().await?;
    system.check_outcome(pending, Decision::Commit).await
}

async fn resumed_at(points: &str) -> anyhow::Result<(System, Pending)> {
    // Keeps the participants from closing the silent leader's connections.
    let setup = Setup::no_timeouts()
        .participants_with(&["--network-keepalive", "1h"])
        .failpoints(FIRST, points);
    let mut system = System::start_with(setup).await?;
    let pending = system.connect(&FIRST).await?.begin();
    system.cluster.wait_stopped(&FIRST).await?;
    let successor = system.wait_leader_among(&replicas()[1..]).await?;
    let again = system.repeat_at(&successor, &pending)?;
    system.wait_committed(again).await?;
    system.cluster.resume(&FIRST)?;
    Ok((system, pending))
}

/// Defines one test per step.
macro_rules! steps {
    ($disturbed:ident: $($(#[$proves:meta])* $step:ident, $points:literal;)*) => {$(
        $(#[$proves])*
        #[tokio::test(flavor = "multi_thread")]
        async fn $step() -> anyhow::Result<()> {
            $disturbed($points).await
        }
    )*};
}

steps! { killed_at:
    /// Proves: if no participant has received can-commit, the client repeats its call at the
    /// successor, which starts the transaction.
    leader_killed_before_can_commit, "leader::before-can-commit=return(kill)";

    /// Proves: a successor that has received no vote adopts the prepared branches. The other
    /// participant was never asked.
    leader_killed_after_some_votes,
        "leader::before-can-commit=return(drop stock);leader::after-vote=return(kill)";

    /// Proves: participants repeat votes that the old leader had counted. Nothing is aborted.
    leader_killed_after_all_votes, "leader::after-all-votes=return(kill)";

    /// Proves: the transaction commits whether or not the record survives.
    leader_killed_after_the_record_is_proposed, "leader::after-proposal=return(kill)";

    /// Proves: the successor finishes a record that a majority has, although no replica has applied
    /// it and no participant knows of it.
    leader_killed_before_the_record_is_applied,
        "replica::before-pre-commit-applied=return(kill)";

    /// Proves: the successor also finishes a record that a replica has already applied.
    leader_killed_before_pre_commit, "leader::before-pre-commit=return(kill)";

    /// Proves: if `orders` is pre-committed, `stock` is not, and the acknowledgement is lost, the
    /// successor commits at both participants.
    leader_killed_after_some_pre_commits,
        "leader::before-pre-commit=return(drop stock);leader::on-ack=return(kill)";

    /// Proves: if the leader has decided but not sent the decision to anyone, and `stock` is only
    /// prepared, the successor reaches the same decision.
    leader_killed_after_the_first_ack,
        "leader::before-pre-commit=return(drop stock);leader::after-decision=return(kill)";

    /// Proves: if one participant never gets do-commit from the old leader, the successor sends it.
    leader_killed_after_some_do_commits,
        "leader::before-do-commit=return(drop stock);leader::on-committed=return(kill)";

    /// Proves: if everything is applied and only the End record is missing, the successor writes
    /// this record.
    leader_killed_before_end, "leader::before-end=return(kill)";
}

steps! { received_late_at:
    /// Proves: a can-commit of a deposed leader that arrives after the outcome starts nothing.
    late_can_commit_of_a_paused_leader, "leader::before-can-commit=1*return(stop)";

    /// Proves: a pre-commit of a deposed leader that arrives after the outcome changes nothing.
    late_pre_commit_of_a_paused_leader, "leader::before-pre-commit=1*return(stop)";
}

steps! { paused_at:
    /// Proves: a record that a deposed leader proposes is rejected.
    late_proposal_of_a_paused_leader, "leader::after-all-votes=1*return(stop)";

    /// Proves: a deposed leader that had already decided reports the same decision as its
    /// successor.
    late_answer_of_a_paused_leader, "leader::after-decision=1*return(stop)";
}

/// Proves: the answer to the client is final, even if `stock` has received neither pre-commit nor
/// do-commit when the leader dies.
#[tokio::test(flavor = "multi_thread")]
async fn leader_killed_after_it_answered() -> anyhow::Result<()> {
    let points = "leader::before-pre-commit=return(drop stock);\
                  leader::before-do-commit=return(drop stock)";
    let mut system = System::start_with(Setup::no_timeouts().failpoints(FIRST, points)).await?;
    let pending = system.wait_committed(system.begin()).await?;
    system.cluster.kill(&FIRST).await?;
    system.check_outcome(pending, Decision::Commit).await
}

/// Proves: if the leader dies before can-commit and the client does not repeat its call, no trace
/// of the transaction is left. A later request for a decision aborts it for good.
#[tokio::test(flavor = "multi_thread")]
async fn unsent_can_commit_leaves_nothing() -> anyhow::Result<()> {
    let points = "leader::before-can-commit=return(kill)";
    let mut system = System::start_with(Setup::no_timeouts().failpoints(FIRST, points)).await?;
    let pending = system.connect(&FIRST).await?.begin();
    system.wait_killed(&FIRST).await?;
    pending.answer.abort();
    let seen = system.client.describe(pending.txn).await?;
    ensure!(seen.state() == State::NoRecord, "{seen:?}");
    system.wait_unlocked().await?;
    system.client.decide(pending.txn).await?;
    let pending = system.repeat(pending);
    system.check_outcome(pending, Decision::Abort).await
}

/// Proves: prepared participants report their transaction to the successor, which commits it even
/// if the client is gone.
#[tokio::test(flavor = "multi_thread")]
async fn prepared_participants_need_no_client() -> anyhow::Result<()> {
    let points = "leader::after-all-votes=return(kill)";
    let mut system = System::start_with(Setup::new().failpoints(FIRST, points)).await?;
    let pending = system.connect(&FIRST).await?.begin();
    system.wait_killed(&FIRST).await?;
    pending.answer.abort();
    system.wait_state(pending.txn, State::Ended).await?;
    let pending = system.repeat(pending);
    system.check_outcome(pending, Decision::Commit).await
}
