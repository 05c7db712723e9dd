//! The fixture `TestServer`, and what a worker tells the real engine.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context as _, Result};
use sqlx::PgPool;
use tokio::sync::Barrier;
use tonic::client::GrpcService as _;
use triumvir::testing::{TestServer, with_workers};
use triumvir::{Database, Reason, SagaSignal, SagaState, SagaStep};

use crate::libraries::{Library as _, url};
use crate::shop::Shop;

const DAY: Duration = Duration::from_secs(86_400);

#[tokio::test]
async fn a_year_of_a_subscription() -> Result<()> {
    let server = TestServer::start(&[]).await?;
    let (triumvir, charges) = (server.builder().build()?, AtomicU32::new(0));
    let saga = triumvir.saga("subscription").call("charge", async |step| {
        charges.fetch_add(1, Relaxed);
        step.go_to("charge");
        step.wake_after(31 * DAY);
        Ok(())
    });
    with_workers([saga.work()], async {
        saga.start("ada", &()).await?;
        server.advance(365 * DAY).await?;
        assert_eq!(charges.load(Relaxed), 12);
        Ok(())
    })
    .await
}

#[tokio::test]
async fn advance_returns_after_the_hooks_of_steps() -> Result<()> {
    let (server, shop) = Shop::<PgPool>::for_local_steps().await?;
    let ended = Arc::new(AtomicU32::new(0));
    let hook = |ended: Arc<AtomicU32>| async move {
        tokio::time::sleep(Duration::from_millis(300)).await;
        ended.fetch_add(1, Relaxed);
    };
    let kind = |name| shop.triumvir.saga::<()>(name);
    let sagas = [
        kind("a").step("mail", async |tx, _| Ok(tx.on_commit(hook(ended.clone()))?)),
        kind("b").local("mail", &shop.orders, async |tx, _| {
            Ok(tx.on_commit(hook(ended.clone()))?)
        }),
    ];
    for (count, saga) in (1..).zip(&sagas) {
        saga.start("1", &()).await?;
        with_workers([saga.work()], async { Ok(server.advance(DAY).await?) }).await?;
        assert_eq!(ended.load(Relaxed), count);
    }
    Ok(())
}

#[sqlx::test(migrations = false)]
async fn a_database_of_sqlx_test_takes_transactions_and_steps(pool: PgPool) -> Result<()> {
    sqlx::query("create table items (n int)")
        .execute(&pool)
        .await?;
    let options = pool.connect_options();
    let url = url(options.get_database().context("no database")?);
    let server = TestServer::start(&[("stock", &url)]).await?;
    let (triumvir, stock) = (
        server.builder().build()?,
        Database::new("stock", pool.clone()),
    );
    let insert = "insert into items values (1)";
    let saga = triumvir
        .saga::<()>("order")
        .step("prepared", async |tx, _| {
            PgPool::send(&tx, &stock, insert).await
        })
        .local("local", &stock, async |tx, _| {
            PgPool::send(&tx, &stock, insert).await
        });
    let start = triumvir.transact(async |tx| {
        tx.start("order/1", &())?;
        PgPool::send(&tx, &stock, insert).await
    });
    start.await?;
    with_workers([saga.work()], async { Ok(server.advance(DAY).await?) }).await?;
    assert_eq!(sqlx::query("table items").fetch_all(&pool).await?.len(), 3);
    Ok(())
}

#[tokio::test]
async fn errors_have_reasons() -> Result<()> {
    let error = TestServer::start(&[("stock", "nonsense")])
        .await
        .unwrap_err();
    assert!(error.to_string().contains("--participant"), "{error}");
    let server = TestServer::start(&[]).await?;
    let triumvir = server.builder().build()?;
    let (saga, other_input) = (triumvir.saga("order"), Reason::of("other-input"));
    saga.start("1", &1).await?;
    assert_eq!(saga.start("1", &2).await.unwrap_err().reason, other_input);
    let ended = triumvir.transact(async |tx| Ok(tx.start("order/1", &2)?));
    assert_eq!(ended.await.unwrap_err().reason(), Some(&other_input));
    let without_worker = server.advance(DAY).wait(Duration::from_millis(200)).await;
    assert_eq!(without_worker.unwrap_err().reason, Reason::STEP_DUE);
    server.advance(DAY).kinds(&[]).await?;
    Ok(())
}

#[tokio::test]
async fn a_call_whose_result_is_no_json_has_taken_effect() -> Result<()> {
    let server = TestServer::start(&[]).await?;
    let triumvir = server.builder().build()?;
    let saga = triumvir
        .saga("order")
        .call("pay", async |_| Ok(BTreeMap::from([((1, 2), 3)])));
    saga.start("1", &()).await?;
    with_workers([saga.work()], async { Ok(server.advance(DAY).await?) }).await?;
    let saga = triumvir.client().sagas().describe("order/1").await?;
    assert!(
        saga.state() == SagaState::Stuck && saga.took_effect(),
        "{saga:?}"
    );
    Ok(())
}

/// Starts a proxy that meets the test twice at the first call of `method`. It does so before it passes the call on, or with
/// `drops_answer` afterwards. Returns its address.
async fn intercept(
    server: &TestServer,
    method: &'static str,
    drops_answer: bool,
    meeting: Arc<Barrier>,
) -> Result<String> {
    let replica = tonic::transport::Endpoint::new(format!("http://{}", server.grpc()))?;
    let (mut replica, calls) = (replica.connect().await?, Arc::new(AtomicU32::new(0)));
    let pass_on = move |request: axum::extract::Request| async move {
        let is_first = request.uri().path().ends_with(method) && calls.fetch_add(1, Relaxed) == 0;
        if is_first && !drops_answer {
            meeting.wait().await;
            meeting.wait().await;
        }
        std::future::poll_fn(|cx| replica.poll_ready(cx))
            .await
            .unwrap();
        let mut answer = replica
            .call(request.map(tonic::body::Body::new))
            .await
            .unwrap();
        if is_first && drops_answer {
            meeting.wait().await;
            meeting.wait().await;
            return tonic::Status::unavailable("the answer is lost").into_http();
        }
        answer
            .headers_mut()
            .remove(triumvir_wire::status::LEADER_METADATA);
        answer
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?.to_string();
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(pass_on)).into_future());
    Ok(address)
}

#[tokio::test]
async fn a_delayed_heartbeat_does_not_bring_its_progress_back() -> Result<()> {
    let (server, meeting) = (TestServer::start(&[]).await?, Arc::new(Barrier::new(2)));
    let proxy = intercept(&server, "/Heartbeat", false, meeting.clone()).await?;
    let triumvir = server.builder().replicas([proxy]).build()?;
    let (sagas, minute) = (triumvir.client().sagas(), Duration::from_secs(60));
    let plan = triumvir::SagaPlan::new("video", [SagaStep::call("encode").timeout(minute)]);
    sagas.start("video/1", 0).await?;
    let step = sagas.claim(&plan, minute).await?.context("no attempt")?;
    let overtake = async {
        meeting.wait().await;
        // A heartbeat within a second of the last one would be dropped.
        tokio::time::sleep(Duration::from_secs(1)).await;
        let sent = step.heartbeat(Some(20.into())).await;
        meeting.wait().await;
        sent
    };
    tokio::try_join!(step.heartbeat(Some(10.into())), overtake).unwrap();
    assert_eq!(sagas.describe("video/1").await?.progress(), "20");
    Ok(())
}

#[tokio::test]
async fn the_retry_of_a_cancel_or_a_termination_spares_the_successor() -> Result<()> {
    for method in ["/Cancel", "/Terminate"] {
        let (server, meeting) = (TestServer::start(&[]).await?, Arc::new(Barrier::new(2)));
        let proxy = intercept(&server, method, true, meeting.clone()).await?;
        let triumvir = server.builder().replicas([proxy]).build()?;
        let sagas = triumvir.client().sagas();
        let plan = triumvir::SagaPlan::new(
            "cart",
            [
                SagaStep::wait("item").signals(["add"]),
                SagaStep::wait("paid"),
            ],
        );
        let add = || sagas.send(SagaSignal::new("cart/1", "add", 1).or_start(0));
        add().await?;
        while sagas.describe("cart/1").await?.state() != SagaState::Waiting {
            sagas.claim(&plan, Duration::from_millis(100)).await?;
        }
        let end = async {
            match method {
                "/Cancel" => sagas.cancel("cart/1").await,
                _ => sagas.terminate("cart/1", "asked").await,
            }
        };
        let succeed = async {
            meeting.wait().await;
            let successor = add().await;
            meeting.wait().await;
            successor
        };
        tokio::try_join!(end, succeed)?;
        let saga = sagas.describe("cart/1").await?;
        assert_eq!(saga.ended_millis, 0, "{saga:?}");
    }
    Ok(())
}

#[tokio::test]
async fn steps_get_the_trace_context_of_their_start() -> Result<()> {
    let parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let server = TestServer::start(&[("keys", "kv")]).await?;
    let triumvir = server.builder().build()?;
    let saga = triumvir
        .saga("order")
        .call("pay", async |step| Ok(step.trace_parent.clone()));
    saga.start_traced("1", &(), parent).await?;
    let start = triumvir.transact(async |tx| {
        tx.add("keys", triumvir::client::add("n", 1))?;
        tx.start("order/2", &())?;
        Ok(tx.trace_parent(parent)?)
    });
    start.await?;
    with_workers([saga.work()], async { Ok(server.advance(DAY).await?) }).await?;
    for name in ["order/1", "order/2"] {
        let saga = triumvir.client().sagas().describe(name).await?;
        assert!(saga.results[0].value.contains(parent), "{saga:?}");
    }
    Ok(())
}
