//! Commits, refusals, and services that are slow or do not accept the signature.

use anyhow::ensure;
use nix::sys::signal::Signal;
use triumvir_client::{CommitError, draw_txn};
use triumvir_tests::Setup;

use super::till::{PAYMENTS, SECRET, Service, Till};

/// Proves: the client gets the service's answer, and the reason of a refusal. A refused order leaves no trace.
#[tokio::test(flavor = "multi_thread")]
async fn results_and_refusals_come_back_to_the_client() -> anyhow::Result<()> {
    let mut till = Till::open(Setup::new()).await?;
    let (refused, txn) = (draw_txn(), draw_txn());
    let ended = till.order(refused, 1000).commit().await;
    let Err(CommitError::Aborted { cause, .. }) = ended else {
        anyhow::bail!("{ended:?}");
    };
    ensure!(
        cause.word() == "no-money" && !cause.is_retryable(),
        "{cause:?}"
    );
    let order = till.system.value("orders", &refused.to_string()).await?;
    ensure!(order.is_none(), "{order:?}");
    let committed = till.order(txn, 20).commit().await?;
    let results = committed.results.raw(PAYMENTS).map(|json| &json[..]);
    ensure!(results == Some(br#"{"left": 80}"#), "{committed:?}");
    till.check(txn, true).await
}

/// Proves: `abort` follows a refusal, because a request that a gateway has left unanswered may still reserve.
#[tokio::test(flavor = "multi_thread")]
async fn abort_follows_the_refusal_of_a_retry() -> anyhow::Result<()> {
    let service = Service::start(&["gateway"], SECRET).await?;
    let mut till = Till::open_with(Setup::no_timeouts(), service).await?;
    let txn = draw_txn();
    ensure!(till.order(txn, 1000).commit().await.is_err());
    till.check(txn, false).await
}

/// Proves: a 409 with a problem document is no vote, so `prepare` is retried.
#[tokio::test(flavor = "multi_thread")]
async fn a_problem_document_is_no_vote() -> anyhow::Result<()> {
    let service = Service::start(&["problem"], SECRET).await?;
    let mut till = Till::open_with(Setup::no_timeouts(), service).await?;
    let txn = draw_txn();
    till.order(txn, 20).commit().await?;
    till.check(txn, true).await
}

/// Proves: a service may answer 202 to every call until it has done it.
#[tokio::test(flavor = "multi_thread")]
async fn a_service_may_take_its_time() -> anyhow::Result<()> {
    let service = Service::start(&["slow"], SECRET).await?;
    let mut till = Till::open_with(Setup::new(), service).await?;
    let txn = draw_txn();
    till.order(txn, 20).commit().await?;
    till.check(txn, true).await
}

/// Proves: if the service prepares only after the transaction was aborted, it is then told to abort.
#[tokio::test(flavor = "multi_thread")]
async fn a_late_reservation_is_released() -> anyhow::Result<()> {
    let mut till = Till::open(Setup::new()).await?;
    till.service.signal(Signal::SIGSTOP)?;
    let txn = draw_txn();
    let ended = till.order(txn, 20).commit().await;
    ensure!(
        matches!(ended, Err(CommitError::Aborted { .. })),
        "{ended:?}"
    );
    till.service.signal(Signal::SIGCONT)?;
    till.check(txn, false).await
}

/// Proves: the service accepts only calls that are signed with its secret, and the client learns why its
/// transaction is aborted.
#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_signature_aborts_the_transaction() -> anyhow::Result<()> {
    let other = SECRET.replace("MDEy", "MDEx");
    let service = Service::start(&[], &other).await?;
    let setup = Setup::new().replicas_with(&["--vote-timeout", "1m"]);
    let till = Till::open_with(setup, service).await?;
    let ended = till.order(draw_txn(), 20).commit().await;
    let Err(CommitError::Aborted { cause, .. }) = ended else {
        anyhow::bail!("{ended:?}");
    };
    let text = cause.to_string();
    ensure!(
        text.contains("wrong signature") && cause.is_retryable(),
        "{text}"
    );
    ensure!(till.service.calls().await?.is_empty());
    Ok(())
}

/// Proves: if the service answers `prepare` with an error only, it is told to abort, and the calls end.
#[tokio::test(flavor = "multi_thread")]
async fn an_order_that_the_service_cannot_prepare_is_released() -> anyhow::Result<()> {
    let service = Service::start(&["prepare"], SECRET).await?;
    let mut till = Till::open_with(Setup::new(), service).await?;
    let txn = draw_txn();
    let ended = till.order(txn, 20).commit().await;
    ensure!(ended.is_err(), "{ended:?}");
    till.check(txn, false).await
}

/// Proves: if the service cannot do what was decided, an operator sees its answer, and ends the transaction there. The
/// cluster records that it ended otherwise.
#[tokio::test(flavor = "multi_thread")]
async fn an_operator_can_end_a_call_that_always_fails() -> anyhow::Result<()> {
    let service = Service::start(&["commit"], SECRET).await?;
    let mut till = Till::open_with(Setup::new(), service).await?;
    let txn = draw_txn();
    till.begin(txn);
    let system = &mut till.system;
    system
        .wait_listed(PAYMENTS, "to do `commit`: the service answered 500")
        .await?;
    let settled = system.settle(PAYMENTS, txn, "aborted").await?;
    ensure!(settled.status == Some(0), "{settled:?}");
    let ended = system.client.outcome(txn).await?;
    ensure!(!ended.ended_otherwise.is_empty(), "{ended:?}");
    let drained = system.run(&["participant", "drain", PAYMENTS]).await?;
    ensure!(drained.status == Some(0), "{drained:?}");
    Ok(())
}

/// Proves: the client can read the answer of a service that compresses when it may, and a user in the URL reaches the
/// service.
#[tokio::test(flavor = "multi_thread")]
async fn the_url_may_have_a_user_and_answers_are_not_compressed() -> anyhow::Result<()> {
    let service = Service::start(&["user", "zip"], SECRET).await?;
    let mut till = Till::open_as("ann:p%40ss@", Setup::new(), service).await?;
    let txn = draw_txn();
    let committed = till.order(txn, 20).commit().await?;
    let results = committed.results.raw(PAYMENTS).map(|json| &json[..]);
    ensure!(results == Some(br#"{"left": 80}"#), "{committed:?}");
    till.check(txn, true).await
}

/// Proves: each call has the bearer token of the file.
#[tokio::test(flavor = "multi_thread")]
async fn calls_carry_a_bearer_token() -> anyhow::Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, "open-sesame\r\n")?;
    let flags = ["--bearer-token-file", &file.path().to_string_lossy()];
    let service = Service::start(&["bearer"], SECRET).await?;
    let mut till = Till::open_with(Setup::new().args_of(PAYMENTS, &flags), service).await?;
    let txn = draw_txn();
    till.order(txn, 20).commit().await?;
    till.check(txn, true).await
}

/// Proves: the client learns why `prepare` has failed, even if its repetition hangs.
#[tokio::test(flavor = "multi_thread")]
async fn the_reason_of_a_failing_prepare_is_kept() -> anyhow::Result<()> {
    let service = Service::start(&["once"], SECRET).await?;
    let setup = Setup::new().replicas_with(&["--vote-timeout", "1m"]);
    let till = Till::open_with(setup, service).await?;
    let ended = till.order(draw_txn(), 20).commit().await;
    let Err(CommitError::Aborted { cause, .. }) = ended else {
        anyhow::bail!("{ended:?}");
    };
    ensure!(cause.to_string().contains("the disk is full"), "{cause:?}");
    Ok(())
}
