//! The application prepares its transactions itself and asks the cluster to commit them.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use triumvir_client::{
    AbortCause, Applied, CommitError, SagaPlan, SagaState, SagaStep, draw_txn, prepared,
    prepared_pieces,
};
use triumvir_tests::{Setup, Shop, gid};

/// The participant that refused a transaction, and its reason code.
fn refusal(
    ended: Result<triumvir_client::Committed, CommitError>,
) -> anyhow::Result<(String, String)> {
    match ended {
        Err(CommitError::Aborted {
            cause:
                AbortCause::No {
                    participant,
                    reason,
                },
            ..
        }) => Ok((participant, reason.code().to_owned())),
        other => anyhow::bail!("not refused: {other:?}"),
    }
}

/// Proves: when the client is told *committed*, both databases have the order. Repeating the call
/// applies nothing twice.
#[tokio::test(flavor = "multi_thread")]
async fn a_commit_is_visible_in_both_databases() -> anyhow::Result<()> {
    let shop = Shop::open_with(Setup::new().either_form()).await?;
    for _ in 0..5 {
        let txn = draw_txn();
        shop.prepare_both(txn).await?;
        let committed = shop.commit(txn).await?;
        ensure!(committed.applying.is_empty(), "not applied: {committed:?}");
        shop.check(txn, true).await?;
        shop.commit(txn).await?;
        shop.check(txn, true).await?;
    }
    let left = shop.server.psql("stock", &["select n from stock"]).await?;
    ensure!(left == "995", "{left} books are left");
    ensure!(shop.prepared().await?.is_empty());
    Ok(())
}

/// Proves: if one participant has nothing prepared, the work of the other is rolled back at once.
/// The error names what is missing, and does not ask to do the work again: without a transaction,
/// each attempt would write the same rows once more.
#[tokio::test(flavor = "multi_thread")]
async fn a_commit_of_unprepared_work_is_refused_and_undone() -> anyhow::Result<()> {
    let mut shop = Shop::open_with(Setup::new().either_form()).await?;
    let txn = draw_txn();
    shop.prepare("orders", txn, 1).await?;
    let ended = shop.commit(txn).await;
    ensure!(
        ended
            .as_ref()
            .is_err_and(|error| !error.is_retryable() && error.applied() == Applied::Unknown),
        "{ended:?}"
    );
    let (participant, word) = refusal(ended)?;
    ensure!((participant.as_str(), word.as_str()) == ("stock", "not-prepared"));
    shop.wait_nothing_prepared().await?;
    shop.check(txn, false).await
}

/// Proves: an application that has forgotten BEGIN learns that its rows may be committed already.
#[tokio::test(flavor = "multi_thread")]
async fn work_without_a_transaction_is_not_called_undone() -> anyhow::Result<()> {
    let shop = Shop::open_with(Setup::new().either_form()).await?;
    let txn = draw_txn();
    let insert = format!("insert into orders (attempt, txn) values (1, '{txn}')");
    let work = [
        &insert,
        &format!("prepare transaction '{}'", gid("orders", txn)),
    ];
    let failed = shop.server.psql("orders", &work.map(String::as_str)).await;
    let id = txn.to_string();
    let commit = ["commit", "--id", &id, "--at", "orders", "--prepared"];
    let refused = shop.system.run(&commit).await?;
    let error = refused.expect_error(3, "TV0030", Some("unknown"))?;
    ensure!(
        error.message.contains("without BEGIN"),
        "{failed:?} {error:?}"
    );
    let found = shop.attempts(txn).await?;
    ensure!(found == ["1", ""], "{found:?}");
    Ok(())
}

/// Proves: a participant can prepare several transactions under different names. The ones that the
/// commit request does not list are rolled back.
#[tokio::test(flavor = "multi_thread")]
async fn pieces_are_told_apart_by_their_names() -> anyhow::Result<()> {
    let mut shop = Shop::open_with(Setup::new().either_form()).await?;
    let txn = draw_txn();
    for piece in ["a", "b", "c"] {
        let insert = format!("insert into orders values ('{txn}', 1)");
        let prepare = format!("prepare transaction '{}/{piece}'", gid("orders", txn));
        let statements = ["set role app", "begin", &insert, &prepare];
        shop.server.psql("orders", &statements).await?;
    }
    let transaction = shop.client().transaction().id(txn);
    let transaction = transaction.at("orders", prepared_pieces(["a", "b"]));
    transaction.commit().await?;
    shop.wait_nothing_prepared().await?;
    let [orders, _] = shop.attempts(txn).await?;
    ensure!(orders == "1,1", "{orders}");
    Ok(())
}

/// Proves: the adapter can finish the prepared work of other roles, if its own role is a member of
/// them.
#[tokio::test(flavor = "multi_thread")]
async fn work_of_other_roles_is_finished_by_a_member() -> anyhow::Result<()> {
    let shop = Shop::open_with(Setup::new().either_form()).await?;
    let grant = [
        "create role clerk",
        "grant clerk to app",
        "grant insert on orders to clerk",
    ];
    shop.server.psql("orders", &grant).await?;
    let txn = draw_txn();
    let insert = format!("insert into orders values ('{txn}', 1)");
    let prepare = format!("prepare transaction '{}'", gid("orders", txn));
    let work = [
        "set session authorization clerk",
        "begin",
        &insert,
        &prepare,
    ];
    shop.server.psql("orders", &work).await?;
    let transaction = shop.client().transaction().id(txn);
    transaction.at("orders", prepared()).commit().await?;
    let [orders, _] = shop.attempts(txn).await?;
    ensure!(orders == "1", "{orders}");
    Ok(())
}

/// Proves: the adapter votes YES only for work that it can finish. Other prepared work is left to
/// an operator and does not block what the adapter can roll back.
#[tokio::test(flavor = "multi_thread")]
async fn work_that_cannot_be_finished_is_refused() -> anyhow::Result<()> {
    let setup = Setup::new()
        .either_form()
        .participants_with(&["--orphan-after", "8s"]);
    let mut shop = Shop::open_with(setup).await?;
    let [elsewhere, others, dropped, ours] = [(); 4].map(|()| draw_txn());
    let role = ["create role guest", "create role gone"];
    shop.server.psql("postgres", &role).await?;
    // Named like work of `orders`, but in the database of `stock`, or owned by roles that the
    // adapter cannot act for.
    let foreign = [
        ("stock", elsewhere, "app", Some("other-database")),
        ("orders", others, "guest", Some("other-role")),
        ("orders", dropped, "gone", None),
    ];
    for (database, txn, role, expected) in foreign {
        let role = format!("set session authorization {role}");
        let prepare = format!("prepare transaction '{}'", gid("orders", txn));
        let work = [&role, "begin", "select txid_current()", &prepare];
        shop.server.psql(database, &work).await?;
        // At once, before the work counts as abandoned.
        if let Some(expected) = expected {
            let transaction = shop.client().transaction().id(txn);
            let ended = transaction.at("orders", prepared()).commit().await;
            let (_, word) = refusal(ended)?;
            ensure!(word == expected, "{word}, not {expected}");
        }
    }
    shop.server.psql("postgres", &["drop role gone"]).await?;
    shop.prepare("orders", ours, 1).await?;
    let mut left = [elsewhere, others, dropped].map(|txn| gid("orders", txn));
    left.sort();
    shop.wait_prepared(&left).await?;
    shop.wait_listed("orders", "GRANT that role").await
}

/// Proves: a step whose work no adapter can roll back is not retried. Each retry would leave one more prepared transaction.
#[tokio::test(flavor = "multi_thread")]
async fn a_step_that_cannot_be_finished_makes_its_saga_stuck() -> anyhow::Result<()> {
    let shop = Shop::open_with(Setup::new().either_form()).await?;
    shop.server.psql("postgres", &["create role guest"]).await?;
    let (sagas, long) = (shop.client().sagas(), Duration::from_secs(300));
    let plan = SagaPlan::new("order", [SagaStep::step("place").timeout(long)]);
    for (database, role, word) in [
        ("stock", "app", "other-database"),
        ("orders", "guest", "other-role"),
    ] {
        let name = format!("order/{word}");
        sagas.start(&name, 1).await?;
        let step = sagas.claim(&plan, long).await?.context("no attempt")?;
        let role = format!("set session authorization {role}");
        let prepare = format!("prepare transaction '{}'", gid("orders", step.txn()));
        let work = [&role, "begin", "select txid_current()", &prepare];
        shop.server.psql(database, &work).await?;
        step.at("orders", prepared());
        ensure!(refusal(step.commit(1).await)?.1 == word);
        let saga = sagas.describe(&name).await?;
        ensure!(saga.state() == SagaState::Stuck, "{saga:?}");
    }
    Ok(())
}
