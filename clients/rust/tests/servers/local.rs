//! Local steps, for each library.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use sqlx::{Connection as _, PgPool};
use triumvir::driver::Session as _;
use triumvir::testing::{TestServer, with_workers};
use triumvir::{OutboxRow, Saga, SagaState};

use crate::libraries::{Library, is_mysql};
use crate::shop::Shop;

const ODD: &str = "it's \\ {id} 🦀";

/// Starts a saga for each input, with its position as the key, and gives them an hour.
pub(crate) async fn run(
    server: &TestServer,
    saga: &Saga<'_, String>,
    inputs: &[&str],
) -> Result<()> {
    for (key, input) in inputs.iter().enumerate() {
        saga.start(&key.to_string(), &input.to_string()).await?;
    }
    let hour = server
        .advance(Duration::from_secs(3600))
        .wait(Duration::from_secs(120));
    with_workers([saga.work()], async { Ok(hour.await?) }).await?;
    Ok(())
}

pub(crate) async fn count_markers<L: Library>(shop: &Shop<L>, condition: &str) -> Result<usize> {
    let (kind, mut session) = (
        &shop.table,
        Box::new(shop.auditors[1].begin("BEGIN").await?),
    );
    let query =
        format!("select concat(count(*)) from triumvir_step where kind = '{kind}' and {condition}");
    let count = session.query(&query).await?.context("no row")?;
    session.end("ROLLBACK").await?;
    Ok(count.parse()?)
}

pub(crate) async fn a_local_step_commits_once_and_is_compensated<L: Library>() -> Result<()> {
    let (server, shop) = Shop::<L>::for_local_steps().await?;
    let hooks = Arc::new(tokio::sync::Semaphore::new(0));
    let saga = shop
        .triumvir
        .saga::<String>(&shop.table)
        .local("add", &shop.stock, async |tx, step| {
            L::send(&tx, &shop.stock, &shop.addition(1)).await?;
            let hooks = hooks.clone();
            tx.on_commit(async move { hooks.add_permits(1) })?;
            assert!(tx.attempt() > 1, "in a step");
            step.go_to("pay");
            Ok((1, ODD))
        })
        .undo(async |tx, step| {
            let (amount, text): (i32, String) = step.result("add")?;
            assert_eq!(text, ODD);
            L::send(&tx, &shop.stock, &shop.addition(-amount)).await
        })
        .then(triumvir::SagaStep::wait("skipped"))
        .local("pay", &shop.stock, async |tx, step| {
            L::send(&tx, &shop.stock, &shop.addition(10)).await?;
            match &*step.input {
                "rich" => Ok(()),
                "poor" => Err(step.refuse(format!("{ODD}\0"))),
                _ => bail!("this is given up"),
            }
        })
        .with(|step| step.attempts(2));
    run(&server, &saga, &["rich", "poor", "broken"]).await?;
    assert_eq!(shop.saga("0").await?.state(), SagaState::Done);
    assert!(shop.saga("1").await?.cause.contains(ODD));
    assert_eq!(shop.saga("2").await?.state(), SagaState::Undone);
    assert_eq!(shop.counters().await?, [0, 11]);
    assert_eq!(count_markers(&shop, "refused").await?, 2);
    assert_eq!(count_markers(&shop, "not refused").await?, 6);
    assert_eq!(hooks.available_permits(), 3);
    Ok(())
}

pub(crate) async fn no_step_works_in_another_database_than_the_participant<L: Library>()
-> Result<()> {
    let shop = Shop::<L>::open().await?;
    let wrong = triumvir::Database::new("orders", shop.pools[1].clone());
    let saga = shop
        .triumvir
        .saga::<String>(&shop.table)
        .local("add", &wrong, async |tx, _| {
            L::send(&tx, &wrong, &shop.addition(1)).await
        });
    saga.start("0", &String::new()).await?;
    let failed = async {
        loop {
            let found = format!("{:?}", shop.saga("0").await?);
            if found.contains("Check the pool's URL") || shop.counters().await? != [0, 0] {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    with_workers([saga.work()], failed).await?;
    assert_eq!(shop.counters().await?, [0, 0]);
    Ok(())
}

pub(crate) async fn the_marker_of_another_attempt_decides<L: Library>() -> Result<()> {
    let (server, shop) = Shop::<L>::for_local_steps().await?;
    let saga = shop
        .triumvir
        .saga::<String>(&shop.table)
        .local("add", &shop.stock, async |tx, step| {
            L::send(&tx, &shop.stock, &shop.addition(1)).await?;
            let held = match &*step.input {
                "is late" => "true, 'sold out'",
                _ => r#"false, '>{"result":7,"end":true}'"#,
            };
            let rival = format!(
                "insert into triumvir_step values ('{}', 'rival', 0, '-', '-', {held})",
                step.key
            );
            shop.auditors[1].send_alone(&rival).await?;
            step.wake_after(Duration::from_secs(86_400));
            match &*step.input {
                "refuses" => Err(step.refuse("the last one is taken")),
                "gives up" => Err(step.fail_for_good("the row exists")),
                "waits" => Err(step.later(Duration::from_secs(86_400), ())),
                _ => Ok(1),
            }
        })
        .then(triumvir::SagaStep::wait("skipped"));
    run(
        &server,
        &saga,
        &["is late", "succeeds", "refuses", "gives up", "waits"],
    )
    .await?;
    assert!(shop.saga("0").await?.cause.contains("sold out"));
    for key in ["1", "2", "3", "4"] {
        let ended = shop.saga(key).await?;
        assert!(
            ended.state() == SagaState::Done && ended.results[0].value == "7",
            "{ended:?}"
        );
    }
    assert_eq!(shop.counters().await?, [0, 0]);
    Ok(())
}

/// On a busy machine, a run may end after any step. So sagas are repeated until each input has had one.
pub(crate) async fn one_attempt_runs_through_local_steps<L: Library>() -> Result<()> {
    let (server, shop) = Shop::<L>::for_local_steps().await?;
    let ran_ahead = std::sync::Mutex::new(BTreeSet::new());
    let saga = shop
        .triumvir
        .saga::<String>(&shop.table)
        .local("a", &shop.stock, async |tx, step| {
            L::send(&tx, &shop.stock, &shop.addition(1)).await?;
            Ok(step.txn().to_string())
        })
        .undo(async |tx, _| L::send(&tx, &shop.stock, &shop.addition(-1)).await)
        .local("b", &shop.stock, async |tx, step| {
            if step.result::<String>("a")? == step.txn().to_string() {
                ran_ahead.lock().unwrap().insert(step.input.clone());
            }
            L::send(&tx, &shop.stock, &shop.addition(10)).await?;
            match &*step.input {
                "refuses" => return Err(step.refuse("no")),
                // After a failed statement, the commit of the step before must not count as one by the work.
                "fails" if step.number() == 1 => {
                    L::send(&tx, &shop.stock, "select nothing").await?;
                }
                "ends" => step.end(),
                "is slow" => {
                    while shop
                        .triumvir
                        .client()
                        .sagas()
                        .describe(&step.saga)
                        .await?
                        .step
                        != "b"
                    {}
                }
                _ => {}
            }
            Ok(100)
        })
        .local("c", &shop.stock, async |tx, step| {
            L::send(&tx, &shop.stock, &shop.addition(step.result("b")?)).await
        });
    let inputs = ["goes on", "refuses", "fails", "ends", "is slow"];
    let sum = 3 * 111 + 11;
    for round in 1..100 {
        for input in inputs {
            saga.start(&format!("{round} {input}"), &input.to_owned())
                .await?;
        }
        run(&server, &saga, &[]).await?;
        assert_eq!(shop.counters().await?, [0, sum]);
        // The table's constraint would refuse the sum of three rounds.
        shop.auditors[1].send_alone(&shop.addition(-sum)).await?;
        assert_eq!(
            shop.saga(&format!("{round} fails")).await?.failed[0].step,
            "b"
        );
        if ran_ahead.lock().unwrap().len() == inputs.len() {
            return Ok(());
        }
    }
    bail!("only these have run ahead: {ran_ahead:?}")
}

pub(crate) async fn local_work_cannot_commit_without_its_marker<L: Library>() -> Result<()> {
    let (server, shop) = Shop::<L>::for_local_steps().await?;
    let saga = shop
        .triumvir
        .saga::<String>(&shop.table)
        .local("add", &shop.stock, async |tx, step| {
            L::send(&tx, &shop.stock, &shop.addition(1)).await?;
            match &*step.input {
                "other database" => {
                    _ = shop
                        .triumvir
                        .transact(async |tx| shop.add(&tx, 1).await)
                        .await
                }
                "part" => _ = tx.add("keys", triumvir::request(1)),
                sql => _ = L::send(&tx, &shop.stock, sql).await,
            }
            assert!(!step.input.ends_with("panic"), "in a step");
            Ok(())
        })
        .with(|step| step.attempts(1));
    let mistakes = ["other database", "part", "select nothing"];
    let ends = [
        "COMMIT",
        "ROLLBACK",
        "CLOSE ALL; COMMIT",
        "CLOSE ALL; COMMIT; BEGIN; select nothing",
        "CLOSE ALL; COMMIT -- panic",
    ];
    let inputs = [&mistakes[..], &ends].concat();
    run(&server, &saga, &inputs).await?;
    for (key, input) in inputs.iter().enumerate() {
        let saga = shop.saga(&key.to_string()).await?;
        match ends.contains(input) && !is_mysql() {
            true => assert!(saga.stuck.contains("has sent COMMIT"), "{saga:?}"),
            false => assert_eq!(saga.state(), SagaState::Undone, "{saga:?}"),
        }
    }
    // Only work that has closed the guard is committed, and its sagas are stuck.
    assert_eq!(shop.counters().await?, [0, if is_mysql() { 0 } else { 3 }]);
    assert_eq!(count_markers(&shop, "not refused").await?, 0);
    Ok(())
}

pub(crate) async fn a_local_step_with_too_large_a_result_has_no_effect<L: Library>() -> Result<()> {
    let (server, shop) = Shop::<L>::for_local_steps().await?;
    let saga = shop
        .triumvir
        .saga(&shop.table)
        .local("add", &shop.stock, async |tx, _| {
            L::send(&tx, &shop.stock, &shop.addition(1)).await?;
            Ok("x".repeat(20_000))
        });
    run(&server, &saga, &[""]).await?;
    let saga = shop.saga("0").await?;
    assert!(
        saga.state() == SagaState::Stuck && !saga.took_effect(),
        "{saga:?}"
    );
    assert_eq!(shop.counters().await?, [0, 0]);
    Ok(())
}

#[tokio::test]
async fn the_input_takes_the_room_of_a_result_and_a_signal_does_not() -> Result<()> {
    let (server, shop) = Shop::<PgPool>::for_local_steps().await?;
    let large = "x".repeat(9_000);
    let saga = shop
        .triumvir
        .saga(&shop.table)
        .then(triumvir::SagaStep::wait("go"))
        .local("add", &shop.stock, async |tx, _| {
            PgPool::send(&tx, &shop.stock, &shop.addition(1)).await?;
            Ok(large.clone())
        });
    for (key, input, signal) in [("input", &*large, ""), ("signal", "", &*large)] {
        let name = saga.start(key, &input.to_owned()).await?.name;
        let sagas = shop.triumvir.client().sagas();
        sagas.signal(&name, "go", serde_json::json!(signal)).await?;
    }
    run(&server, &saga, &[]).await?;
    assert_eq!(shop.saga("input").await?.state(), SagaState::Stuck);
    assert_eq!(shop.saga("signal").await?.state(), SagaState::Done);
    assert_eq!(shop.counters().await?, [0, 1]);
    Ok(())
}

pub(crate) async fn expired_markers_are_deleted<L: Library>() -> Result<()> {
    let (server, shop) = Shop::<L>::for_local_steps().await?;
    let kind = &shop.table;
    let rows = (0..600).map(|id| format!("('{kind}-{id}', '{kind}', 1, '-', '-', false, '-')"));
    let old = format!(
        "insert into triumvir_step values {}",
        Vec::from_iter(rows).join(", ")
    );
    let saga = shop
        .triumvir
        .saga(kind)
        .local("age", &shop.stock, async |tx, _| {
            L::send(&tx, &shop.stock, &old).await?;
            // The marker must still reach its table.
            L::send(
                &tx,
                &shop.stock,
                if is_mysql() {
                    "use orders"
                } else {
                    "set search_path = ''"
                },
            )
            .await
        });
    run(&server, &saga, &[""]).await?;
    for _ in 0..600 {
        if count_markers(&shop, "at_millis = 1").await? == 0 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(count_markers(&shop, "true").await?, 1);
    Ok(())
}

#[tokio::test]
async fn a_local_step_works_in_a_task_and_writes_to_the_outbox() -> Result<()> {
    let shop = Shop::<PgPool>::open().await?;
    shop.create_outbox().await?;
    let (triumvir, name) = (shop.triumvir.clone(), format!("told/{}", shop.table));
    triumvir.saga(&shop.table).start("1", &name).await?;
    tokio::spawn(async move {
        let saga = shop.triumvir.saga::<String>(&shop.table).local(
            "tell",
            &shop.orders,
            async |tx, step| {
                let mut connection = tx.at(&shop.orders).await?;
                let mut inner = connection.begin().await?;
                triumvir::outbox::insert(&mut inner, &OutboxRow::start(&step.input, 1)?).await?;
                Ok(inner.commit().await?)
            },
        );
        saga.work().await
    });
    let relayed = async {
        while triumvir.client().sagas().describe(&name).await.is_err() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    Ok(tokio::time::timeout(Duration::from_secs(60), relayed).await?)
}
