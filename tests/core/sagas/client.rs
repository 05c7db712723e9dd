//! Sagas with the Rust client, over gRPC with certificates.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::json;
use triumvir_client::{
    Client, Code, Credentials, SagaPlan, SagaSignal, SagaState, SagaStep, StepError, add,
};
use triumvir_tests::{DEADLINE, System};
use triumvir_transport::Role;
use triumvir_wire::{ids, v1};

use super::api::check_counters;

/// Proves: a worker runs steps, retries after an error, and compensates after a refusal.
#[tokio::test(flavor = "multi_thread")]
async fn a_worker_runs_and_undoes_sagas() -> anyhow::Result<()> {
    let system = System::start().await?;
    let (client, steps) = (
        &system.client,
        [
            SagaStep::step("count").undo(),
            SagaStep::wait("card"),
            SagaStep::call("pay"),
        ],
    );
    let (sagas, plan) = (client.sagas(), SagaPlan::new("order", steps));
    let worker = sagas.work(&plan, |step| async move {
        let amount = step.input.as_i64().ok_or("no amount")?;
        match &*step.step {
            "count" => {
                for store in ["orders", "stock"] {
                    step.at(store, add("n", if step.undo { -amount } else { amount }));
                }
            }
            _ if step.number() == 1 => return Err("no answer".into()),
            _ if step.results["card"] == "bad" => {
                return Err(StepError::Refused("declined".into()));
            }
            _ => {}
        }
        Ok(json!(amount))
    });
    let application = async {
        sagas.start("order/good", 1).await?;
        let txn = client.draw_txn();
        sagas.start_in(txn, "order/bad", 10).await?;
        client
            .transaction()
            .id(txn)
            .at("orders", add("placed", 1))
            .commit()
            .await?;
        for (card, state) in [("bad", SagaState::Undone), ("good", SagaState::Done)] {
            let name = format!("order/{card}");
            sagas.signal(&name, "card", json!(card)).await?;
            let saga = sagas.wait(&name, DEADLINE).await?;
            ensure!(saga.state() == state, "{saga:?}");
        }
        check_counters(&system, 1).await
    };
    tokio::select! {
        failure = worker => Err(failure.into()),
        checked = application => checked,
    }
}

/// Proves: a call whose result the cluster cannot store is not made again and again.
#[tokio::test(flavor = "multi_thread")]
async fn a_result_that_is_too_deep_makes_its_saga_stuck() -> anyhow::Result<()> {
    let system = System::start().await?;
    let sagas = system.client.sagas();
    let plan = SagaPlan::new("order", [SagaStep::call("ask").timeout(DEADLINE)]);
    sagas.start("order/1", 1).await?;
    let step = sagas.claim(&plan, DEADLINE).await?.context("no attempt")?;
    ensure!(step.commit("[".repeat(40) + &"]".repeat(40)).await.is_err());
    let saga = sagas.describe("order/1").await?;
    ensure!(saga.state() == SagaState::Stuck, "{saga:?}");
    Ok(())
}

/// Proves: a call whose choice the cluster cannot read counts as having had its effect.
#[tokio::test(flavor = "multi_thread")]
async fn a_call_with_a_bad_choice_has_taken_effect() -> anyhow::Result<()> {
    let system = System::start().await?;
    let sagas = system.client.sagas();
    let plan = SagaPlan::new("order", [SagaStep::call("ask").timeout(DEADLINE)]);
    for choice in ["unknown", "no name"] {
        sagas.start(&format!("order/{choice}"), 1).await?;
        let step = sagas.claim(&plan, DEADLINE).await?.context("no attempt")?;
        step.go_to(choice);
        ensure!(step.commit(1).await.is_err());
        let saga = sagas.describe(&step.saga).await?;
        ensure!(saga.took_effect(), "{saga:?}");
    }
    Ok(())
}

/// Proves: the trace context of a start reaches the worker, and `find` returns each saga once.
#[tokio::test(flavor = "multi_thread")]
async fn sagas_are_traced_and_found() -> anyhow::Result<()> {
    let system = System::start().await?;
    let parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let sagas = system.client.sagas().trace_parent(parent);
    let steps = [
        SagaStep::call("ask").timeout(DEADLINE),
        SagaStep::wait("paid"),
    ];
    let plan = SagaPlan::new("order", steps);
    sagas.start("order/a1", 1).await?;
    let first = sagas.claim(&plan, DEADLINE).await?;
    sagas
        .send(SagaSignal::new("order/a2", "paid", 1).or_start(1))
        .await?;
    for step in [first, sagas.claim(&plan, DEADLINE).await?] {
        ensure!(step.context("no attempt")?.trace_parent.as_deref() == Some(parent));
    }
    sagas.start("order/b", 1).await?;
    let mut page = Vec::new();
    for wanted in [Some("order/a2"), Some("order/a1"), None] {
        page = sagas.find("order", "a", 1, page.last()).await?;
        ensure!(page.iter().map(|saga| &saga.name).eq(wanted), "{page:?}");
    }
    Ok(())
}

/// Proves: a limited certificate needs `saga.KIND` to use a saga, and `worker.KIND` to run it. Only operators list all kinds, and retry.
#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_limits_the_kinds() -> anyhow::Result<()> {
    let mut system = System::start().await?;
    let (_, followers) = system.roles().await?;
    let follower = system.cluster.slot(&followers[0])?.address().to_string();
    let client = |name| {
        let credentials = Credentials::load(system.cluster.issue(Role::Client, name)?)?;
        anyhow::Ok(
            Client::builder()
                .replicas([&follower])
                .credentials(credentials)
                .timeout(DEADLINE)
                .build()?,
        )
    };
    let (web, worker) = (client("web/saga.order")?, client("worker/worker.order")?);
    let (web, worker) = (web.sagas(), worker.sagas());
    let plan = SagaPlan::new("order", [SagaStep::step("count").timeout(DEADLINE)]);
    let refused = [
        web.start("refund/1", 1).await.err(),
        web.claim(&plan, DEADLINE).await.err(),
        web.search(v1::ListSagasRequest::default()).await.err(),
        web.retry("order/1").await.err(),
        worker.start("order/1", 1).await.err(),
        worker.describe("order/1").await.err(),
        worker.signal("order/1", "paid", 1).await.err(),
        worker.cancel("order/1").await.err(),
    ];
    let codes = refused.map(|failure| failure.map(|failure| failure.code));
    ensure!(codes == [Some(Code::NotPermitted); 8], "{codes:?}");

    web.start("order/1", 1).await?;
    let step = worker.claim(&plan, DEADLINE).await?.context("no attempt")?;
    ensure!(web.describe("order/1").await?.txn == ids::txn_bytes(step.txn()));
    step.at("orders", add("n", 1));
    ensure!(step.commit(1).await.is_err());
    // A certificate that lacks a participant is a mistake, and no refusal.
    let saga = web.describe("order/1").await?;
    ensure!(
        saga.state() == SagaState::Running && saga.error.contains("not-permitted"),
        "{saga:?}"
    );
    Ok(())
}

/// Proves: a worker keeps its lease through a step that outlasts it. A call that hangs is dropped, given up and compensated.
#[tokio::test(flavor = "multi_thread")]
async fn a_worker_keeps_its_lease_and_drops_a_hanging_call() -> anyhow::Result<()> {
    let system = System::start().await?;
    let (sagas, lease) = (system.client.sagas(), Duration::from_secs(4));
    let steps = [
        SagaStep::call("slow").timeout(DEADLINE),
        SagaStep::call("hang")
            .undo()
            .attempts(1)
            .timeout(Duration::from_secs(1)),
    ];
    let plan = SagaPlan::new("order", steps)
        .version(1)
        .worker("w")
        .lease(lease);
    let worker = sagas.work(&plan, |step| async move {
        match (&*step.step, step.undo) {
            ("slow", _) => tokio::time::sleep(lease * 3 / 2).await,
            (_, false) => std::future::pending().await,
            (_, true) => assert!(step.given_up && step.step_key.is_some()),
        }
        Ok(json!(null))
    });
    sagas.start("order/1", 1).await?;
    let saga = tokio::select! {
        failure = worker => return Err(failure.into()),
        saga = sagas.wait("order/1", DEADLINE) => saga?,
    };
    let mut failed = saga
        .failed
        .iter()
        .filter(|one| !one.undo)
        .map(|one| (&*one.step, &*one.worker));
    ensure!(failed.next() == Some(("hang", "w")), "{saga:?}");
    ensure!(
        saga.state() == SagaState::Undone && saga.timeline.len() == 3,
        "{saga:?}"
    );
    Ok(())
}
