//! The row of a webhook stays in the table until its receivers have confirmed it.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use triumvir_tests::{Setup, wait};

use super::rig::{ORDERS, Rig, Server, insert};
use crate::brokers::webhook::receiver::Receiver;

pub(crate) const OK: &str = "200 OK";
pub(crate) const DOWN: &str = "503 Service Unavailable";

/// A receiver that answers by itself.
#[derive(Clone)]
pub(crate) struct Partner {
    pub(crate) address: String,
    /// Its answer to the bodies that begin with `x`, and to all others.
    answers: Arc<Mutex<[&'static str; 2]>>,
    /// The body and the id of each request, and whether it was confirmed.
    seen: Arc<Mutex<Vec<(String, String, bool)>>>,
}

impl Partner {
    pub(crate) async fn start(answers: [&'static str; 2]) -> anyhow::Result<Self> {
        let mut receiver = Receiver::start().await?;
        let partner = Self {
            address: receiver.address.to_string(),
            answers: Arc::new(Mutex::new(answers)),
            seen: Arc::default(),
        };
        let own = partner.clone();
        tokio::spawn(async move {
            loop {
                let Ok(request) = receiver.next().await else {
                    continue;
                };
                let body = String::from_utf8_lossy(&request.body).into_owned();
                let answer = own.answers.lock().unwrap()[usize::from(!body.starts_with('x'))];
                let id = request.headers["webhook-id"].clone();
                own.seen.lock().unwrap().push((body, id, answer == OK));
                let _ = request.answer(answer).await;
            }
        });
        Ok(partner)
    }

    fn recover(&self) {
        *self.answers.lock().unwrap() = [OK; 2];
    }

    pub(crate) fn confirmed(&self) -> Vec<String> {
        let seen = self.seen.lock().unwrap();
        let confirmed = seen.iter().filter(|(.., is_confirmed)| *is_confirmed);
        confirmed.map(|(body, ..)| body.clone()).collect()
    }

    /// The ids with which this body has come.
    pub(crate) fn ids(&self, wanted: &str) -> BTreeSet<String> {
        let seen = self.seen.lock().unwrap();
        let own = seen.iter().filter(|(body, ..)| body == wanted);
        own.map(|(_, id, _)| id.clone()).collect()
    }

    pub(crate) async fn wait_confirmed(&self, wanted: &[impl AsRef<str>]) -> anyhow::Result<()> {
        let wanted: Vec<_> = wanted.iter().map(AsRef::as_ref).collect();
        wait(&format!("{wanted:?}"), async || {
            let found = self.confirmed();
            Ok((found == wanted).then_some(()).ok_or(found))
        })
        .await
    }
}

/// The outbox of the database has the destination `hooks`, with these receivers.
pub(super) async fn start(
    server: Server,
    setup: Setup,
    partners: &[(&str, &Partner)],
) -> anyhow::Result<Rig> {
    let url = |(name, partner): &(&str, &Partner)| format!("{name}=http://{}/", partner.address);
    let urls: Vec<_> = partners.iter().map(url).collect();
    let setup = setup
        .hosted(&[ORDERS])
        .replicas_with(&["--outbox", "orders=hooks,events"])
        .database("hooks", format!("webhook:{}", urls.join(",")));
    Rig::start(server, setup).await
}

/// A row with the same message for each of these receivers.
pub(crate) fn row(receivers: &[&str], key: &str, data: &str) -> String {
    let message = |to: &&str| json!({"to": to, "key": key, "data": data});
    let messages: Vec<_> = receivers.iter().map(message).collect();
    insert("hooks", &json!({ "publish": messages }).to_string())
}

/// The numbers of waiting and bad rows of each receiver, such as `dead:3/0`.
pub(super) async fn wait_backlog(rig: &Rig, wanted: &str) -> anyhow::Result<()> {
    wait(wanted, async || {
        let status = rig.outbox("status", &["--at", "hooks"]).await?;
        let all = status["destinations"][0]["receivers"].as_array();
        let text = |one: &Value| format!("{}:{}/{}", one["name"], one["waiting"], one["bad"]);
        let found: Vec<_> = all.into_iter().flatten().map(text).collect();
        let is_wanted = found.join(" ").replace('"', "") == wanted;
        Ok(is_wanted.then_some(()).ok_or(status))
    })
    .await
}

/// Proves: rows for two dead receivers and a healthy one reach the healthy one at once, and only once. Operators see what
/// waits and why, and drop all for one receiver. The other gets its messages in order when it is back, with the ids that
/// they had before a takeover.
async fn a_dead_receiver_delays_only_itself(server: Server) -> anyhow::Result<()> {
    let good = Partner::start([OK; 2]).await?;
    let (dead, gone) = (
        Partner::start([DOWN; 2]).await?,
        Partner::start(["410 Gone"; 2]).await?,
    );
    let partners = [("good", &good), ("dead", &dead), ("gone", &gone)];
    let mut rig = start(server, Setup::new(), &partners).await?;
    let all: Vec<_> = (0..30).map(|number| number.to_string()).collect();
    let rows = all
        .iter()
        .map(|data| row(&["dead", "good", "gone"], "k", data));
    rig.sql(&rows.collect::<Vec<_>>().join(";")).await?;
    good.wait_confirmed(&all).await?;
    wait_backlog(&rig, "dead:30/0 gone:30/0").await?;
    rig.wait_finding("outbox-unconfirmed").await?;
    let listed = rig.outbox("list", &["--to", "dead", "--key", "k"]).await?;
    let first = &listed["rows"][0];
    ensure!(
        first["keys"] == json!(["k"]) && first["to"] == json!(["dead"]),
        "{first}"
    );
    ensure!(first["attempts"].as_u64() > Some(1), "{first}");
    ensure!(
        first["error"].to_string().contains("answered 503"),
        "{first}"
    );
    ensure!(rig.outbox("list", &["--key", "other"]).await?["rows"] == json!([]));

    let dropped = rig.outbox("drop", &["--to", "gone", "--all", "--because", "left"]);
    ensure!(dropped.await?["dropped"] == 30);
    wait_backlog(&rig, "dead:30/0").await?;
    let holder = rig.system.cluster.wait_holder(ORDERS).await?;
    rig.system.cluster.kill(&holder).await?;
    dead.recover();
    dead.wait_confirmed(&all).await?;
    rig.wait_rows("").await?;
    ensure!(good.confirmed() == all && gone.ids("1").is_empty());
    ensure!(dead.ids("0").len() == 1 && dead.ids("0") != good.ids("0"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_receiver_in_postgres() -> anyhow::Result<()> {
    a_dead_receiver_delays_only_itself(Server::postgres().await?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_receiver_in_mysql() -> anyhow::Result<()> {
    a_dead_receiver_delays_only_itself(Server::mysql().await?).await
}

/// Proves: neither many refused messages, nor more rows behind one of them than a lane holds, delay another key.
#[tokio::test(flavor = "multi_thread")]
async fn refused_messages_delay_only_their_keys() -> anyhow::Result<()> {
    let partner = Partner::start(["410 Gone", OK]).await?;
    let setup = Setup::new().one_replica();
    let rig = start(Server::postgres().await?, setup, &[("a", &partner)]).await?;
    let rows = r#"insert into triumvir_outbox (at, part) select 'hooks',
        json_build_object('publish', json_build_array(json_build_object('to', 'a', 'key', least(n, 60), 'data', 'x' || n)))
        from generate_series(1, 6000) n"#;
    rig.sql(&format!("{rows}; {}", row(&["a"], "other", "good")))
        .await?;
    partner.wait_confirmed(&["good"]).await?;
    ensure!(partner.ids("x61").is_empty());
    let dropped = rig.outbox("drop", &["--key", "60", "--all", "--because", "a test"]);
    ensure!(dropped.await?["dropped"] == 5941);
    partner.recover();
    rig.outbox("retry", &["--to", "a", "--all"]).await?;
    rig.wait_rows("").await?;
    ensure!(partner.confirmed().len() == 60);
    Ok(())
}

/// Proves: when its retries have ended, a row is bad and stays. Only later rows for the same receiver and key wait for it.
/// So it is with a message to an unknown receiver. A retry repeats nothing that was confirmed.
async fn retries_end(server: Server) -> anyhow::Result<()> {
    let (good, picky) = (
        Partner::start([OK; 2]).await?,
        Partner::start(["422 No", OK]).await?,
    );
    let setup = Setup::new()
        .one_replica()
        .args_of("hooks", &["--retry-for", "1s"]);
    let rig = start(server, setup, &[("good", &good), ("picky", &picky)]).await?;
    let rows = [
        row(&["picky", "good"], "k", "x1"),
        row(&["picky", "good"], "k", "2"),
        row(&["good", "nobody"], "k", "3"),
    ];
    rig.sql(&rows.join(";")).await?;
    wait_backlog(&rig, "nobody:0/1 picky:1/1").await?;
    rig.sql(&row(&["picky"], "other", "4")).await?;
    picky.wait_confirmed(&["4"]).await?;
    let bad = rig.outbox("list", &[]).await?;
    ensure!(
        bad["rows"][0]["error"].to_string().contains("answered 422"),
        "{bad}"
    );
    ensure!(
        bad["rows"][1]["error"].to_string().contains("no receiver"),
        "{bad}"
    );
    picky.recover();
    rig.outbox("retry", &[&bad["rows"][0]["id"].to_string()])
        .await?;
    picky.wait_confirmed(&["4", "x1", "2"]).await?;
    rig.outbox("drop", &["--all", "--because", "a mistake"])
        .await?;
    rig.wait_rows("").await?;
    good.wait_confirmed(&["x1", "2", "3"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn retries_end_in_postgres() -> anyhow::Result<()> {
    retries_end(Server::postgres().await?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn retries_end_in_mysql() -> anyhow::Result<()> {
    retries_end(Server::mysql().await?).await
}

/// Proves: the commands for a database cover what an earlier relay has handed to the adapter, but not the messages of
/// transactions. Later rows wait for the former.
#[tokio::test(flavor = "multi_thread")]
async fn messages_at_the_adapter_are_in_the_same_view() -> anyhow::Result<()> {
    let partner = Partner::start(["422 No", OK]).await?;
    let setup = Setup::new().one_replica();
    let rig = start(Server::postgres().await?, setup, &[("a", &partner)]).await?;
    for (is_batch, data) in [(true, "x1"), (true, "x2"), (false, "x3")] {
        let part = json!({"batch": is_batch, "publish": [{"to": "a", "key": data, "data": data}]});
        let part = triumvir_client::payload(part.to_string());
        rig.system
            .client
            .transaction()
            .at("hooks", part)
            .commit()
            .await?;
    }
    rig.sql(&row(&["a"], "x1", "later")).await?;
    let listed = wait("all to have failed", async || {
        let listed = rig.outbox("list", &["--state", "waiting"]).await?;
        let rows = listed["rows"].as_array().cloned().unwrap_or_default();
        let failed = rows.iter().filter(|row| row["attempts"] != 0);
        Ok((failed.count() == 3).then_some(rows).ok_or(listed))
    });
    let listed = listed.await?;
    let handed = listed
        .iter()
        .find(|row| row["at_adapter"] == true)
        .context("no row")?;
    ensure!(handed["keys"] == json!(["x1"]) && handed["error"].to_string().contains("422"));
    ensure!(rig.outbox("status", &[]).await?["adapters"][0]["waiting"] == 2);
    let dropped = rig.outbox("drop", &["--key", "x2", "--all", "--because", "a test"]);
    ensure!(dropped.await?["dropped"] == 1 && partner.confirmed().is_empty());
    let id = handed["id"].to_string();
    rig.system
        .run_ok(&["outbox", "drop", "hooks", &id, "--because", "a test"])
        .await?;
    partner.wait_confirmed(&["later"]).await?;
    partner.recover();
    rig.system
        .run_ok(&["outbox", "retry", "hooks", "--to", "a", "--all"])
        .await?;
    partner.wait_confirmed(&["later", "x3"]).await?;
    let status = rig.system.run(&["cluster", "status"]).await?.stdout;
    ensure!(!status.contains("critical"), "{status}");
    Ok(())
}

/// Proves: a distributed transaction whose message an operator drops has a heuristic outcome.
#[tokio::test(flavor = "multi_thread")]
async fn dropping_the_message_of_a_transaction_is_a_finding() -> anyhow::Result<()> {
    let partner = Partner::start(["422 Unprocessable Content"; 2]).await?;
    let mut rig = start(Server::postgres().await?, Setup::new(), &[("a", &partner)]).await?;
    let level = triumvir_wire::versions::feature_level_max();
    rig.system.wait_level(level).await?;
    let part = json!({ "publish": [{ "to": "a", "data": "refused" }] });
    let message = rig.system.client.transaction();
    message
        .at("hooks", triumvir_client::payload(part.to_string()))
        .commit()
        .await?;
    rig.system.wait_listed("hooks", "422").await?;
    let drop = [
        "outbox",
        "drop",
        "hooks",
        "--to=a",
        "--all",
        "--because=a test",
    ];
    rig.system.run_ok(&drop).await?;
    rig.wait_finding("heuristic-outcome").await
}

/// Proves: the notes that this format has written are understood, and so is a row that an earlier release has left waiting.
#[tokio::test(flavor = "multi_thread")]
async fn stored_notes_are_understood() -> anyhow::Result<()> {
    let (a, b) = (
        Partner::start([OK; 2]).await?,
        Partner::start([OK; 2]).await?,
    );
    let (setup, partners) = (Setup::new().one_replica(), [("a", &a), ("b", &b)]);
    let rig = start(Server::postgres().await?, setup, &partners).await?;
    let stored = [
        (
            "waiting",
            r#"{"to":["b"],"since":1799000000,"confirmed":{"1":1799000000000},"failed":{"b":{"attempts":2,"answer":"503"}}}"#,
        ),
        (
            "waiting",
            r#"{"to":["a"],"since":1799000000,"dropped":[2]}"#,
        ),
        (
            "bad",
            r#"{"to":["b!"],"since":1799000000,"confirmed":{"1":1799000000000},"failed":{"b":{"attempts":9,"answer":"410","ended":true}}}"#,
        ),
        ("waiting", "it waits for the bad row 3"),
    ];
    let mut statements = Vec::new();
    for (id, (state, error)) in (1..).zip(stored) {
        statements.push(row(&["a", "b"], "k", &id.to_string()));
        statements.push(format!(
            "update triumvir_outbox set state = '{state}', error = '{error}', created = '2027-01-01 00:00Z' where id = {id}"
        ));
    }
    rig.sql(&statements.join(";")).await?;
    a.wait_confirmed(&["2", "4"]).await?;
    b.wait_confirmed(&["1"]).await?;
    wait_backlog(&rig, "b:1/1").await?;
    let ids = b.ids("1");
    ensure!(
        ids.iter()
            .eq(["01a2ce8b-d400-7000-8012-5d9250be8b4d/hooks/2"]),
        "{ids:?}"
    );
    Ok(())
}

/// Proves: while a row waits for one receiver, its message to another is found as sent and can be sent again, and that to a
/// third is bad, and is retried with all bad rows.
#[tokio::test(flavor = "multi_thread")]
async fn each_webhook_of_a_row_has_its_own_state() -> anyhow::Result<()> {
    let (good, picky) = (
        Partner::start([OK; 2]).await?,
        Partner::start(["422 No"; 2]).await?,
    );
    let busy = Partner::start(["429 Later\r\nretry-after: 3600"; 2]).await?;
    let setup = Setup::new()
        .one_replica()
        .args_of("hooks", &["--retry-for", "1s"]);
    let partners = [("good", &good), ("picky", &picky), ("busy", &busy)];
    let rig = start(Server::postgres().await?, setup, &partners).await?;
    rig.sql(&row(&["good", "picky", "busy"], "k", "1")).await?;
    wait_backlog(&rig, "busy:1/0 picky:0/1").await?;
    rig.wait_finding("outbox-bad-rows").await?;
    let listed = rig.outbox("list", &["--key", "k"]).await?;
    let line = |at: usize| {
        format!(
            "{} {}",
            listed["rows"][at]["state"], listed["rows"][at]["to"]
        )
    };
    let lines = [0, 1, 2].map(line).join(", ").replace('"', "");
    ensure!(
        lines == "bad [picky], sent [good], waiting [busy]",
        "{listed}"
    );
    ensure!(
        listed["rows"][1]["sent_ago_millis"].as_u64() > Some(500),
        "{listed}"
    );
    picky.recover();
    ensure!(rig.outbox("retry", &["--all"]).await?["retried"] == 1);
    picky.wait_confirmed(&["1"]).await?;
    rig.outbox("retry", &["--to", "good", "--state", "sent", "--all"])
        .await?;
    good.wait_confirmed(&["1", "1"]).await?;
    wait_backlog(&rig, "busy:1/0").await
}

/// Proves: a waiting row that an open transaction has locked holds up only its own key.
async fn a_locked_row_delays_no_other(server: Server) -> anyhow::Result<()> {
    let (good, picky) = (
        Partner::start([OK; 2]).await?,
        Partner::start(["422 No"; 2]).await?,
    );
    let partners = [("good", &good), ("picky", &picky)];
    let rig = start(server, Setup::new().one_replica(), &partners).await?;
    rig.sql(&row(&["picky"], "k", "1")).await?;
    wait_backlog(&rig, "picky:1/0").await?;
    let mut editor = rig.session().await?;
    editor
        .run("set session transaction isolation level read committed")
        .await?;
    editor
        .run("begin; update triumvir_outbox set part = concat(part, ' ') where id = 1")
        .await?;
    picky.recover();
    picky.wait_confirmed(&["1"]).await?;
    rig.sql(&[row(&["picky"], "k", "2"), row(&["good"], "k", "3")].join(";"))
        .await?;
    good.wait_confirmed(&["3"]).await?;
    ensure!(picky.confirmed() == ["1"]);
    editor.run("commit").await?;
    picky.wait_confirmed(&["1", "2"]).await?;
    rig.wait_rows("").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_locked_row_in_postgres() -> anyhow::Result<()> {
    a_locked_row_delays_no_other(Server::postgres().await?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_locked_row_in_mysql() -> anyhow::Result<()> {
    a_locked_row_delays_no_other(Server::mysql().await?).await
}

/// Proves: a waiting row whose part somebody has spoilt is bad, and not taken for delivered. When it is corrected, only the
/// receiver that lacks it gets it.
#[tokio::test(flavor = "multi_thread")]
async fn a_row_that_is_spoilt_while_it_waits_is_bad() -> anyhow::Result<()> {
    let (good, picky) = (
        Partner::start([OK; 2]).await?,
        Partner::start(["422 No"; 2]).await?,
    );
    let (setup, partners) = (
        Setup::new().one_replica(),
        [("good", &good), ("picky", &picky)],
    );
    let rig = start(Server::postgres().await?, setup, &partners).await?;
    rig.sql(&row(&["good", "picky"], "k", "1")).await?;
    wait_backlog(&rig, "picky:1/0").await?;
    rig.sql("update triumvir_outbox set part = 'x' || part")
        .await?;
    rig.wait_rows("bad:1").await?;
    rig.sql("update triumvir_outbox set part = substr(part, 2)")
        .await?;
    picky.recover();
    rig.outbox("retry", &["--all"]).await?;
    rig.wait_rows("").await?;
    ensure!(picky.confirmed() == ["1"] && good.confirmed() == ["1"]);
    Ok(())
}

/// Proves: a pause for which a receiver has asked holds for messages from elsewhere, too, until an operator ends it.
#[tokio::test(flavor = "multi_thread")]
async fn retry_after_holds_for_all_senders() -> anyhow::Result<()> {
    let busy = Partner::start(["429 Later\r\nretry-after: 3600", OK]).await?;
    let rig = start(
        Server::postgres().await?,
        Setup::new().one_replica(),
        &[("a", &busy)],
    )
    .await?;
    let first = triumvir_client::publish("a", "x");
    rig.system
        .client
        .transaction()
        .at("hooks", first)
        .commit()
        .await?;
    let wait_answer = async |name: &str| {
        wait("the answer", async || {
            let listed = rig
                .system
                .run_ok(&["outbox", "list", name, "--to", "a"])
                .await?
                .stdout;
            Ok(listed.contains("answered 429").then_some(()).ok_or(listed))
        })
        .await
    };
    wait_answer("hooks").await?;
    rig.sql(&row(&["a"], "k", "1")).await?;
    wait_answer(ORDERS).await?;
    ensure!(busy.ids("1").is_empty());
    rig.outbox("retry", &["--to", "a", "--all"]).await?;
    busy.wait_confirmed(&["1"]).await
}
