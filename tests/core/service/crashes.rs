//! The adapter and the service killed between the calls.

use anyhow::ensure;
use triumvir_client::{CommitError, draw_txn};
use triumvir_tests::Setup;

use super::till::{Till, adapter};

/// Makes the adapter kill itself at `point`, restarts it, and checks that the order is applied once.
async fn adapter_killed_at(point: &str) -> anyhow::Result<()> {
    let setup = Setup::no_timeouts().failpoints(adapter(), &format!("{point}=return(kill)"));
    let mut till = Till::open(setup).await?;
    let txn = draw_txn();
    let asked = till.begin(txn);
    till.system.wait_killed(&adapter()).await?;
    till.system.restart_missing().await?;
    asked.await??;
    till.check(txn, true).await
}

/// Stops the adapter at `point`, kills the service, brings both back, and checks that the order is applied
/// once.
async fn service_killed_at(point: &str) -> anyhow::Result<()> {
    let setup = Setup::no_timeouts().failpoints(adapter(), &format!("{point}=1*return(stop)"));
    let mut till = Till::open(setup).await?;
    let txn = draw_txn();
    let asked = till.begin(txn);
    till.system.cluster.wait_stopped(&adapter()).await?;
    till.service.kill().await?;
    till.system.cluster.resume(&adapter())?;
    till.service.restart()?;
    asked.await??;
    till.check(txn, true).await
}

/// Defines one test per step.
macro_rules! killed {
    ($disturbed:ident: $($(#[$proves:meta])* $test:ident, $point:literal;)*) => {$(
        $(#[$proves])*
        #[tokio::test(flavor = "multi_thread")]
        async fn $test() -> anyhow::Result<()> {
            $disturbed($point).await
        }
    )*};
}

killed! { adapter_killed_at:
    /// Proves: the vote remains valid for the reservation that was made before the crash.
    adapter_killed_before_its_vote_is_sent, "participant::before-vote-sent";
    /// Proves: the reservation is committed after the restart.
    adapter_killed_before_its_acknowledgement, "participant::before-ack-sent";
    /// Proves: if the service has committed but the journal does not know it, the call is repeated.
    adapter_killed_after_the_service_has_committed, "participant::before-committed-forced";
}

killed! { service_killed_at:
    /// Proves: a reservation survives a crash of the service, so the vote stays true.
    service_killed_after_the_vote, "participant::before-vote-sent";
    /// Proves: the commit is repeated until the service is back.
    service_killed_before_the_commit, "participant::before-ack-sent";
}

/// Proves: a reservation without a vote is released after a crash of the adapter, and is not prepared again.
#[tokio::test(flavor = "multi_thread")]
async fn adapter_killed_before_its_vote_is_forced() -> anyhow::Result<()> {
    let point = "participant::before-vote-forced=return(kill)";
    let setup = Setup::no_timeouts().failpoints(adapter(), point);
    let mut till = Till::open(setup).await?;
    let txn = draw_txn();
    let asked = till.begin(txn);
    till.system.wait_killed(&adapter()).await?;
    till.system.restart_missing().await?;
    let ended = asked.await?;
    let Err(CommitError::Aborted { cause, .. }) = ended else {
        anyhow::bail!("{ended:?}");
    };
    ensure!(cause.is_retryable(), "{cause:?}");
    till.check(txn, false).await
}

/// Proves: `abort` follows a refusal after a restart, because a `prepare` from before the crash may still reserve.
#[tokio::test(flavor = "multi_thread")]
async fn abort_follows_a_refusal_after_a_restart() -> anyhow::Result<()> {
    let setup = Setup::no_timeouts().failpoints(adapter(), "service::before-call=return(kill)");
    let (mut till, txn) = (Till::open(setup).await?, draw_txn());
    let asked = tokio::spawn(till.order(txn, 1000).commit());
    till.system.wait_killed(&adapter()).await?;
    till.system.restart_missing().await?;
    ensure!(asked.await?.is_err());
    till.check(txn, false).await
}
