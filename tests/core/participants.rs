//! Each participant killed with SIGKILL at every step of a transaction. Timeouts are off unless a
//! test sets one.

use triumvir_client::Mode;
use triumvir_testkit::ProcessName;
use triumvir_tests::{Decision, FIRST, Setup, System, stock};

/// Makes a participant kill itself at `points`, restarts it, and checks the outcome. `leader`
/// contains the leader's failpoints.
async fn killed_at(process: ProcessName, points: &str, leader: &str) -> anyhow::Result<()> {
    let setup = Setup::no_timeouts()
        .failpoints(process.clone(), points)
        .failpoints(FIRST, leader);
    let mut system = System::start_with(setup).await?;
    let pending = system.begin();
    system.wait_killed(&process).await?;
    system.check_outcome(pending, Decision::Commit).await
}

/// Defines two tests per step, one for `orders` and one for `stock`. `$leader` returns the leader's
/// failpoints.
macro_rules! steps {
    ($($(#[$proves:meta])* $step:ident, $points:literal, $leader:expr;)*) => {$(
        mod $step {
            use super::*;

            $(#[$proves])*
            #[tokio::test(flavor = "multi_thread")]
            async fn orders() -> anyhow::Result<()> {
                killed_at(triumvir_tests::orders(), $points, $leader("stock").as_str()).await
            }

            $(#[$proves])*
            #[tokio::test(flavor = "multi_thread")]
            async fn stock() -> anyhow::Result<()> {
                killed_at(triumvir_tests::stock(), $points, $leader("orders").as_str()).await
            }
        }
    )*};
}

/// The leader has no failpoints.
fn leader_undisturbed(_: &str) -> String {
    String::new()
}

/// The leader sends no pre-commit to `other`, so the outcome depends on the killed participant
/// alone.
fn leader_skips(other: &str) -> String {
    format!("leader::before-pre-commit=return(drop {other})")
}

steps! {
    /// Proves: if the vote was not forced, no trace of the work is left. The leader asks the
    /// participant again, and the work is done once.
    participant_killed_before_its_vote_is_forced,
        "participant::before-vote-forced=return(kill)", leader_undisturbed;

    /// Proves: a vote that was forced but not sent is kept, with its changes and locks. The
    /// participant sends it when it is asked again.
    participant_killed_before_its_vote_is_sent,
        "participant::before-vote-sent=return(kill)", leader_undisturbed;

    /// Proves: a pre-commit that was received but not forced can be lost without harm.
    participant_killed_before_pre_committed,
        "participant::before-pre-committed-forced=return(kill)", leader_skips;

    /// Proves: a pre-commit that was forced but not acknowledged leads to commit, although no one
    /// else has received it.
    participant_killed_after_pre_committed,
        "participant::before-ack-sent=return(kill)", leader_skips;

    /// Proves: a do-commit that was received but not applied is sent again.
    participant_killed_before_committed,
        "participant::before-committed-forced=return(kill)", leader_undisturbed;

    /// Proves: a commit that was applied but not confirmed is applied once, and confirmed after the
    /// restart.
    participant_killed_after_committed,
        "participant::before-committed-sent=return(kill)", leader_undisturbed;
}

/// Proves: if a participant does not return in time to vote, the transaction is aborted and the
/// client is told. When the participant is back, it has nothing to do.
#[tokio::test(flavor = "multi_thread")]
async fn participant_killed_before_its_vote_for_too_long() -> anyhow::Result<()> {
    // The checks commit another transaction within this timeout.
    let setup = Setup::new()
        .replicas_with(&["--vote-timeout", "10s"])
        .failpoints(stock(), "participant::before-vote-forced=return(kill)");
    let mut system = System::start_with(setup).await?;
    let pending = system.begin();
    system.wait_killed(&stock()).await?;
    let pending = system.wait_aborted(pending).await?;
    system.check_outcome(pending, Decision::Abort).await
}

/// Proves: a vote survives a crash. The participant restarts with its changes and locks, learns the
/// outcome that was decided in the meantime, and applies it.
#[tokio::test(flavor = "multi_thread")]
async fn participant_killed_after_its_vote_keeps_it() -> anyhow::Result<()> {
    let (mut system, pending) =
        System::start_with_all_votes(Setup::no_timeouts(), Mode::ThreePhase).await?;
    system.cluster.kill(&stock()).await?;
    system.cluster.resume(&FIRST)?;
    // The acknowledgement of the other participant is enough to decide.
    let pending = system.wait_committed(pending).await?;
    system.check_outcome(pending, Decision::Commit).await
}
