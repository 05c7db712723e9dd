//! docs/use/contract.md, for each library.

use std::panic::AssertUnwindSafe;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use futures::FutureExt as _;
use triumvir::{Database, Error, SagaState};

use crate::libraries::{Library, is_mysql};
use crate::shop::{Shop, assert_mistake, cluster};

pub(crate) async fn a_commit_returns_its_value_and_runs_its_hooks<L: Library>() -> Result<()> {
    let shop = Shop::<L>::open().await?;
    let (report, mut reports) = tokio::sync::mpsc::unbounded_channel();
    let ended = shop.triumvir.transact_with_results(async |tx| {
        shop.add(&tx, 1).await?;
        tx.add("keys", triumvir::client::add(&shop.table, 5))?;
        let (report, id) = (report.clone(), tx.id());
        tx.on_commit(async { panic!("in a hook") })?;
        tx.on_commit(async move { report.send(id).unwrap() })?;
        ensure!(tx.attempt() > 1, Error::Conflict("as a test".to_owned()));
        Ok(id)
    });
    let (id, results) = ended.await?;
    assert_eq!((reports.try_recv()?, reports.is_empty()), (id, true));
    assert_eq!(results.at("keys")?, [Some(5.into())]);
    assert_eq!(shop.counters().await?, [1, 1]);
    Ok(())
}

pub(crate) async fn an_early_return_and_a_panic_leave_nothing<L: Library>() -> Result<()> {
    let shop = Shop::<L>::open().await?;
    let ended = shop.triumvir.transact(async |tx| {
        shop.add(&tx, 1).await?;
        Ok("x".parse::<i32>()?)
    });
    ended
        .await
        .unwrap_err()
        .downcast::<std::num::ParseIntError>()?;
    assert_eq!(shop.counters().await?, [0, 0]);
    let ended = shop.triumvir.transact::<(), _>(async |tx| {
        shop.add(&tx, 1).await?;
        let _held = tx.at(&shop.orders).await?;
        panic!("in the work")
    });
    assert!(AssertUnwindSafe(ended).catch_unwind().await.is_err());
    assert_eq!(shop.counters().await?, [0, 0]);
    Ok(())
}

pub(crate) async fn a_future_may_be_dropped_at_every_await<L: Library>() -> Result<()> {
    let mut shop = Shop::<L>::open().await?;
    let mut before = 0;
    for awaits in 1.. {
        // Each round also has the awaits of the first connection to the cluster, and of the identity check.
        let triumvir = cluster().await.builder().build()?;
        shop.orders = Database::new("orders", shop.pools[0].clone());
        let has_returned = AtomicBool::new(false);
        let mut transaction = Box::pin(triumvir.transact(async |mut tx| {
            has_returned.store(false, Relaxed);
            tx.once(&shop.orders, &shop.table, format!("{awaits}"))
                .await?;
            tx.savepoint(async |tx| shop.add(&tx, 1).await).await?;
            has_returned.store(true, Relaxed);
            Ok(())
        }));
        let mut left = awaits;
        let ended = std::future::poll_fn(|cx| {
            left -= 1;
            let polled = transaction.poll_unpin(cx);
            if polled.is_ready() || left == 0 {
                Poll::Ready(polled)
            } else {
                Poll::Pending
            }
        });
        let ended = ended.await?;
        drop(transaction);
        let (counters, most) = (
            shop.counters().await?,
            before + i32::from(has_returned.into_inner()),
        );
        assert!(
            counters[0] == counters[1] && counters[0] <= most,
            "await {awaits}: {counters:?}"
        );
        before = counters[0];
        if ended.is_ready() {
            assert!(before == most && awaits > 3, "{awaits}");
            break;
        }
    }
    Ok(())
}

pub(crate) async fn a_swallowed_error_or_a_stray_end_commits_nothing<L: Library>() -> Result<()> {
    let shop = Shop::<L>::open().await?;
    for stray in [&shop.addition(5000), "select nothing", "COMMIT", "ROLLBACK"] {
        let ended = shop.triumvir.transact(async |tx| {
            shop.add(&tx, 1).await?;
            let _ = L::send(&tx, &shop.stock, stray).await;
            let _ = shop.add(&tx, 1).await;
            Ok(())
        });
        match (L::SERVER, stray) {
            (triumvir::driver::Server::Postgres, "COMMIT" | "ROLLBACK") => {
                assert!(matches!(ended.await, Err(Error::Leaked(_))))
            }
            _ => assert_mistake(ended.await, "stock: "),
        }
        assert_eq!(shop.counters().await?, [0, 0]);
    }
    Ok(())
}

pub(crate) async fn a_savepoint_takes_back_its_work_everywhere<L: Library>() -> Result<()> {
    let shop = Shop::<L>::open().await?;
    let ended = shop.triumvir.transact(async |mut tx| {
        let failed = tx.savepoint(async |mut tx| {
            tx.add("nobody", triumvir::request(1))?;
            tx.savepoint(async |tx| shop.add(&tx, 10).await).await?;
            Ok(shop
                .triumvir
                .transact(async |tx| shop.add(&tx, 5000).await)
                .await?)
        });
        assert!(matches!(failed.await, Err(Error::Work(_))));
        Ok(tx.savepoint(async |tx| shop.add(&tx, 1).await).await?)
    });
    ended.await?;
    assert_eq!(shop.counters().await?, [1, 1]);
    Ok(())
}

pub(crate) async fn an_inner_transaction_joins_the_outer_one<L: Library>() -> Result<()> {
    let shop = Shop::<L>::open().await?;
    let ended = shop.triumvir.transact::<(), _>(async |_| {
        shop.triumvir
            .transact(async |tx| shop.add(&tx, 1).await)
            .await?;
        bail!("the outer one fails")
    });
    assert_eq!(ended.await.unwrap_err().to_string(), "the outer one fails");
    assert_eq!(shop.counters().await?, [0, 0]);
    Ok(())
}

pub(crate) async fn a_wrong_url_is_refused_before_any_work<L: Library>() -> Result<()> {
    let shop = Shop::<L>::open().await?;
    let wrong = Database::new("orders", shop.pools[1].clone());
    let ended = shop
        .triumvir
        .transact(async |tx| L::send(&tx, &wrong, &shop.addition(1)).await);
    assert_mistake(ended.await, "Check the pool's URL");
    let ended = shop.triumvir.transact(async |tx| {
        shop.add(&tx, 1).await?;
        L::send(&tx, &wrong, &shop.addition(1)).await
    });
    assert_mistake(ended.await, "another `Database`");
    assert_eq!(shop.counters().await?, [0, 0]);
    Ok(())
}

pub(crate) async fn a_refusal_frees_the_rows<L: Library>() -> Result<()> {
    let shop = Shop::<L>::open().await?;
    for (participant, word) in [("keys", Some("minimum")), ("nobody", None)] {
        let ended = shop.triumvir.transact(async |tx| {
            tx.add(participant, triumvir::client::add(&shop.table, -1).min(0))?;
            shop.add(&tx, 1).await
        });
        let error = ended.await.unwrap_err();
        assert!(
            matches!(error, Error::Refused(_)) && error.word() == word,
            "{error:?}"
        );
        assert_eq!(shop.counters().await?, [0, 0]);
    }
    Ok(())
}

pub(crate) async fn opposite_orders_of_locks_both_commit<L: Library>() -> Result<()> {
    let shop = Shop::<L>::with_connections(2).await?;
    let both_have_one = tokio::sync::Barrier::new(2);
    let transfer = async |from, to| {
        let ended = shop.triumvir.transact(async |tx| {
            L::send(&tx, from, &shop.addition(1)).await?;
            if tx.attempt() == 1 {
                both_have_one.wait().await;
            }
            L::send(&tx, to, &shop.addition(1)).await
        });
        ended.await
    };
    tokio::try_join!(
        transfer(&shop.orders, &shop.stock),
        transfer(&shop.stock, &shop.orders)
    )?;
    assert_eq!(shop.counters().await?, [2, 2]);
    Ok(())
}

pub(crate) async fn a_lost_connection_is_retried<L: Library>() -> Result<()> {
    let shop = Shop::<L>::open().await?;
    let kill = if is_mysql() {
        "kill connection_id()"
    } else {
        "select pg_terminate_backend(pg_backend_pid())"
    };
    let ended = shop.triumvir.transact(async |tx| {
        L::send(&tx, &shop.orders, &shop.addition(1)).await?;
        if tx.attempt() == 1 {
            // MySQL reports only an interrupted statement here. The next one meets the lost connection.
            L::send(&tx, &shop.stock, kill).await.unwrap_err();
        }
        L::send(&tx, &shop.stock, &shop.addition(1)).await
    });
    ended.await?;
    assert_eq!(shop.counters().await?, [1, 1]);
    Ok(())
}

pub(crate) async fn a_read_only_session_leaves_the_pool<L: Library>() -> Result<()> {
    let shop = Shop::<L>::open().await?;
    let freeze = if is_mysql() {
        "set session transaction read only"
    } else {
        "set default_transaction_read_only = on"
    };
    shop.pools[1].send_alone(freeze).await?;
    let order = || shop.triumvir.transact(async |tx| shop.add(&tx, 1).await);
    assert!(matches!(order().await, Err(Error::Work(_))));
    order().await?;
    assert_eq!(shop.counters().await?, [1, 1]);
    Ok(())
}

pub(crate) async fn a_message_takes_effect_once<L: Library>() -> Result<()> {
    let shop = Shop::<L>::with_connections(3).await?;
    let deliver = |_| {
        shop.triumvir.transact(async |tx| {
            L::send(&tx, &shop.stock, &shop.addition(1)).await?;
            // Even careless work commits nothing twice.
            let _ = tx.once(&shop.orders, &shop.table, "it's \\ \u{0}1").await;
            let _ = L::send(&tx, &shop.orders, &shop.addition(1)).await;
            Ok(())
        })
    };
    let ended = futures::future::join_all((0..3).map(deliver)).await;
    let duplicates = ended
        .iter()
        .filter(|it| matches!(it, Err(Error::AlreadyDone)));
    assert_eq!(duplicates.count(), 2, "{ended:?}");
    assert_eq!(shop.counters().await?, [1, 1]);
    Ok(())
}

pub(crate) async fn a_saga_has_typed_values_and_outlasts_a_panic<L: Library>() -> Result<()> {
    let shop = Shop::<L>::open().await?;
    let hook = std::sync::Arc::new(tokio::sync::Notify::new());
    let saga = shop
        .triumvir
        .saga::<(i32, bool)>(&shop.table)
        .step("add", async |tx, step| {
            shop.add(&tx, step.input.0).await?;
            assert!(tx.attempt() > 1, "in a step");
            let hook = hook.clone();
            tx.on_commit(async move { hook.notify_one() })?;
            Ok([step.input.0])
        })
        .undo(async |tx, step| shop.add(&tx, -step.result::<[i32; 1]>("add")?[0]).await)
        .call("pay", async |step| {
            step.input
                .1
                .then_some(())
                .ok_or_else(|| step.refuse("no money"))
        });
    let customer = async {
        saga.start("poor", &(100, false)).await?;
        let start = shop.triumvir.transact(async |tx| {
            tx.start(&format!("{}/rich", shop.table), &(10, true))?;
            shop.add(&tx, 1).await
        });
        start.await?;
        for (key, state) in [("poor", SagaState::Undone), ("rich", SagaState::Done)] {
            let ended = shop
                .triumvir
                .client()
                .sagas()
                .wait(&format!("{}/{key}", shop.table), Duration::from_secs(60))
                .await?;
            assert_eq!(ended.state(), state, "{ended:?}");
        }
        hook.notified().await;
        anyhow::Ok(())
    };
    tokio::select! {
        failure = saga.work() => bail!(failure),
        ended = customer => ended?,
    }
    assert_eq!(shop.counters().await?, [11, 11]);
    Ok(())
}
