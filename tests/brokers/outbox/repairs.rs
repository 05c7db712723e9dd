//! Operators change rows with commands and with SQL, and only what they have named is affected.

use anyhow::ensure;
use serde_json::json;
use triumvir_tests::{Setup, wait};

use super::rig::{Server, insert};
use super::webhooks::{OK, Partner, row, start, wait_backlog};

/// Proves: a row that is bad for one receiver and waits for another holds its key no longer when SQL has deleted it.
#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_row_releases_its_key() -> anyhow::Result<()> {
    let picky = Partner::start(["422 No", OK]).await?;
    let busy = Partner::start(["429 Later\r\nretry-after: 3600"; 2]).await?;
    let setup = Setup::new()
        .one_replica()
        .args_of("hooks", &["--retry-for", "1s"]);
    let partners = [("picky", &picky), ("busy", &busy)];
    let rig = start(Server::postgres().await?, setup, &partners).await?;
    let rows = [
        row(&["picky", "busy"], "k", "x1"),
        row(&["picky"], "k", "2"),
    ];
    rig.sql(&rows.join(";")).await?;
    wait_backlog(&rig, "busy:1/0 picky:1/1").await?;
    rig.sql("delete from triumvir_outbox where id = 1").await?;
    picky.wait_confirmed(&["2"]).await
}

/// Proves: a row with more receivers than its notes can name is bad as a whole, and the next row goes out.
#[tokio::test(flavor = "multi_thread")]
async fn a_row_for_too_many_receivers_is_bad() -> anyhow::Result<()> {
    let good = Partner::start([OK; 2]).await?;
    let setup = Setup::new().one_replica();
    let rig = start(Server::mysql().await?, setup, &[("good", &good)]).await?;
    let names: Vec<_> = (0..900).map(|number| format!("partner-{number}")).collect();
    let names: Vec<_> = names.iter().map(String::as_str).chain(["good"]).collect();
    let rows = [row(&names, "k", "1"), row(&["good"], "other", "2")];
    rig.sql(&rows.join(";")).await?;
    rig.wait_rows("bad:1").await?;
    good.wait_confirmed(&["2"]).await
}

/// Proves: a key does not retry a broker's row that has other messages, too.
#[tokio::test(flavor = "multi_thread")]
async fn a_row_for_a_broker_is_not_retried_in_part() -> anyhow::Result<()> {
    let unused = Partner::start([OK; 2]).await?;
    let setup = Setup::new().one_replica();
    let rig = start(Server::postgres().await?, setup, &[("a", &unused)]).await?;
    let message = |key| json!({"to": "nowhere", "key": key, "data": key});
    let part = json!({"publish": [message("a"), message("b")]});
    rig.sql(&insert("events", &part.to_string())).await?;
    rig.wait_rows("bad:1").await?;
    rig.sql("update triumvir_outbox set part = replace(part, 'nowhere', 'orders.new')")
        .await?;
    let partly = rig.outbox("retry", &["--key", "a", "--all"]).await?;
    ensure!(partly["retried"] == 0, "{partly}");
    ensure!(rig.outbox("retry", &["--all"]).await?["retried"] == 1);
    rig.wait_stream(&["a", "b"]).await
}

/// Proves: webhooks at an adapter count as waiting before their first attempt, and `--at` with another name spares them.
#[tokio::test(flavor = "multi_thread")]
async fn all_webhooks_at_an_adapter_count_as_waiting() -> anyhow::Result<()> {
    let busy = Partner::start(["429 Later\r\nretry-after: 3600"; 2]).await?;
    let setup = Setup::new().one_replica();
    let rig = start(Server::postgres().await?, setup, &[("a", &busy)]).await?;
    for data in ["1", "2", "3"] {
        let message = triumvir_client::publish("a", data).key("k");
        rig.system
            .client
            .transaction()
            .at("hooks", message)
            .commit()
            .await?;
    }
    let wait_three = async || {
        wait("three to wait", async || {
            let listed = rig
                .system
                .run_ok(&["outbox", "list", "hooks", "--state", "waiting"])
                .await?;
            let listed: serde_json::Value = serde_json::from_str(&listed.stdout)?;
            let count = listed["rows"].as_array().map(Vec::len);
            Ok((count == Some(3)).then_some(()).ok_or(listed))
        })
        .await
    };
    wait_three().await?;
    let elsewhere = [
        "--at",
        "events",
        "--to",
        "a",
        "--all",
        "--because",
        "a test",
    ];
    rig.system
        .run(&[&["outbox", "drop", "hooks"], &elsewhere[..]].concat())
        .await?;
    wait_three().await
}
