//! Outside resources, with the test in the place of the application. `clients/java` tests them with real ones.

use anyhow::{Context as _, ensure};
use reqwest::Method;
use serde_json::{Value, json};
use triumvir_client::{Client, Code, Credentials, TxnId, draw_txn};
use triumvir_testkit::ProcessName;
use triumvir_tests::{FIRST, Left, Setup, System, replicas, wait};
use triumvir_transport::Role;
use triumvir_wire::{ids, v1};

/// Calls one replica over HTTP.
pub(crate) struct Application(pub(crate) String);

impl Application {
    pub(crate) fn at(system: &System, replica: &ProcessName) -> anyhow::Result<Self> {
        let address = system.cluster.slot(replica)?.http_address();
        Ok(Self(format!("http://{address}/v1")))
    }

    /// Returns the status and the body.
    pub(crate) async fn ask(
        &self,
        method: Method,
        path: &str,
        body: &Value,
    ) -> anyhow::Result<(u16, Value)> {
        let request = triumvir_tests::http::client().request(method, format!("{}/{path}", self.0));
        let request = request.header("content-type", "application/json");
        let answer = request.body(body.to_string()).send().await?;
        let status = answer.status().as_u16();
        Ok((status, serde_json::from_str(&answer.text().await?)?))
    }

    /// The same, but it retries while there is no leader, or no answer.
    pub(crate) async fn call(
        &self,
        method: Method,
        path: &str,
        body: Value,
    ) -> anyhow::Result<(u16, Value)> {
        let probe = async || {
            Ok(match self.ask(method.clone(), path, &body).await {
                Err(error) => Err(json!(error.to_string())),
                Ok((503 | 504, answer)) => Err(answer),
                Ok(answer) => Ok(answer),
            })
        };
        wait(path, probe).await
    }

    pub(crate) async fn post(&self, path: &str, body: Value) -> anyhow::Result<Value> {
        let (status, answer) = self.call(Method::POST, path, body).await?;
        ensure!(status == 200, "{path}: {status}: {answer}");
        Ok(answer)
    }

    pub(crate) async fn commit(&self, txn: TxnId, body: Value) -> anyhow::Result<(u16, Value)> {
        let path = format!("transactions/{txn}/commit");
        self.call(Method::POST, &path, body).await
    }

    pub(crate) async fn commit_at(&self, names: &[&str]) -> anyhow::Result<TxnId> {
        let txn = draw_txn();
        let (status, answer) = self.commit(txn, json!({ "outside": names })).await?;
        ensure!(status == 200, "{answer}");
        Ok(txn)
    }

    pub(crate) async fn confirm(&self, name: &str, txn: TxnId) -> anyhow::Result<()> {
        let ids = json!({"ids": [txn.to_string()]});
        self.post(&format!("outside/{name}/confirm"), ids).await?;
        Ok(())
    }

    pub(crate) async fn verdict(
        &self,
        name: &str,
        txn: TxnId,
        decide: bool,
    ) -> anyhow::Result<Value> {
        let asked = json!({"ids": [txn.to_string()], "decide": decide});
        let answer = self.post(&format!("outside/{name}/resolve"), asked).await?;
        Ok(answer["verdicts"][txn.to_string()].clone())
    }

    async fn owed(&self, name: &str, query: &str) -> anyhow::Result<Value> {
        let path = format!("outside/{name}/owed{query}");
        Ok(self.call(Method::GET, &path, Value::Null).await?.1)
    }
}

fn page(txns: &[TxnId], more: bool) -> Value {
    json!({"ids": txns.iter().map(ToString::to_string).collect::<Vec<_>>(), "more": more})
}

/// Proves: a commit is kept until every resource has confirmed it, beyond the horizon and a restart of all replicas from
/// snapshots. A transaction without a record waits until recovery decides, and then cannot commit.
#[tokio::test(flavor = "multi_thread")]
async fn a_commit_is_kept_until_it_is_confirmed() -> anyhow::Result<()> {
    let flags = ["--outcomes-max", "2", "--raft-snapshot-every-entries", "5"];
    let mut system = System::start_with(Setup::clear_text().replicas_with(&flags)).await?;
    let (_, followers) = system.roles().await?;
    let app = Application::at(&system, &followers[0])?;
    let slow = draw_txn();
    ensure!(app.verdict("db@1", slow, false).await? == "wait");
    ensure!(app.verdict("db@1", slow, true).await? == "rollback");
    let (status, told) = app.commit(slow, json!({"outside": ["db@1"]})).await?;
    ensure!(
        status == 409 && told["retry"] == "new-transaction",
        "{told}"
    );

    let txn = app.commit_at(&["db@1", "jms@1"]).await?;
    app.confirm("db@1", txn).await?;
    let probe = async || {
        app.confirm("other", app.commit_at(&["other"]).await?)
            .await?;
        let horizon = system.wait_status(&FIRST).await?.horizon;
        let is_passed = ids::txn("horizon", &horizon)? >= txn;
        Ok(is_passed.then_some(()).ok_or(horizon))
    };
    wait("the horizon to pass", probe).await?;
    system.cluster.kill_all(&replicas()).await?;
    for replica in replicas() {
        system.cluster.restart(&replica)?;
    }
    for (name, verdict) in [
        ("db@1", "confirmed"),
        ("jms@1", "commit"),
        ("x", "rollback"),
    ] {
        ensure!(app.verdict(name, txn, true).await? == verdict, "{name}");
    }
    let (status, told) = app
        .commit(txn, json!({"outside": ["jms@1", "db@1"]}))
        .await?;
    ensure!(status == 200, "{told}");
    let (status, told) = app.commit(txn, json!({"outside": ["jms@1"]})).await?;
    ensure!(status == 422, "{told}");
    ensure!(app.owed("db@1", "").await? == page(&[], false));
    ensure!(app.owed("jms@1", "").await? == page(&[txn], false));
    app.confirm("jms@1", txn).await?;
    ensure!(app.owed("jms@1", "").await? == page(&[], false));
    Ok(())
}

/// Proves: participants decide a transaction that also names outside resources. The next leader knows these names,
/// although it learns of the transaction only from a participant.
#[tokio::test(flavor = "multi_thread")]
async fn participants_decide_also_under_the_next_leader() -> anyhow::Result<()> {
    let setup = Setup::clear_text().replicas_with(&["--owed-max", "1"]);
    let setup = setup.failpoints(FIRST, "leader::after-all-votes=return(kill)");
    let mut system = System::start_with(setup).await?;
    let with = |operation| {
        let part = json!({"at": "orders", "operations": [operation]});
        json!({"outside": ["db@1"], "parts": [part]})
    };
    let (first, txn) = (Application::at(&system, &FIRST)?, draw_txn());
    let put = with(json!({"put": {"key": "42", "value": "book"}}));
    tokio::select! {
        answer = first.commit(txn, put) => anyhow::bail!("the leader has answered: {answer:?}"),
        killed = system.wait_killed(&FIRST) => killed?,
    }
    let app = Application::at(&system, &ProcessName::Replica(2))?;
    let probe = async || {
        let verdict = app.verdict("db@1", txn, false).await?;
        Ok((verdict != "wait").then(|| verdict.clone()).ok_or(verdict))
    };
    let verdict = wait("the decision", probe).await?;
    system.wait_unlocked().await?;
    // The participant fences if the election is slow.
    match system.value("orders", "42").await? {
        Some(_) => ensure!(verdict == "commit", "{verdict}"),
        None => ensure!(verdict == "rollback", "{verdict}"),
    }
    app.confirm("db@1", txn).await?;

    let (refused, take) = (
        draw_txn(),
        json!({"add": {"key": "n", "delta": -1, "min": 0}}),
    );
    let (status, told) = app.commit(refused, with(take)).await?;
    ensure!(
        status == 409 && told["cause"]["word"] == "minimum",
        "{told}"
    );
    let probe = async || {
        let verdict = app.verdict("db@1", refused, false).await?;
        Ok((verdict == "rollback").then_some(()).ok_or(verdict))
    };
    wait("the record of the refusal", probe).await?;
    // What is refused does not count against the limit.
    app.commit_at(&["db@1"]).await.map(drop)
}

/// Proves: the last replica invites no application to prepare more work, whether it has led or not. It gives no id, and
/// answers no recovery. With a majority, it does both again.
#[tokio::test(flavor = "multi_thread")]
async fn no_work_is_invited_without_a_majority() -> anyhow::Result<()> {
    let setup = Setup::clear_text().replicas_with(&["--call-timeout", "2s"]);
    let mut system = System::start_with(setup).await?;
    let calls = [
        (Method::POST, "transactions", json!({})),
        (Method::POST, "outside/db@1/resolve", json!({"ids": []})),
        (Method::GET, "outside/db@1/owed", Value::Null),
    ];
    for has_led in [true, false] {
        let (leader, mut others) = system.roles().await?;
        let last = match has_led {
            true => leader,
            false => std::mem::replace(&mut others[0], leader),
        };
        let app = Application::at(&system, &last)?;
        system.cluster.kill_all(&others).await?;
        for (method, path, body) in &calls {
            wait("a refusal", async || {
                let (_, answer) = app.ask(method.clone(), path, body).await?;
                let is_refused = answer["retry"] == "same-request";
                Ok(is_refused.then_some(()).ok_or(answer))
            })
            .await?;
        }
        system.restart_missing().await?;
        for (method, path, body) in calls.clone() {
            let (status, answer) = app.call(method, path, body).await?;
            ensure!(status == 200, "{path}: {answer}");
        }
    }
    Ok(())
}

/// Proves: bad requests are refused by name. A resource that owes too much stops only its own transactions, until an
/// operator forgets it.
#[tokio::test(flavor = "multi_thread")]
async fn limits_and_bad_requests() -> anyhow::Result<()> {
    let setup = Setup::clear_text().replicas_with(&["--owed-max", "2"]);
    let system = System::start_with(setup).await?;
    let app = Application::at(&system, &FIRST)?;
    let mut owed = [app.commit_at(&["a"]).await?, app.commit_at(&["a"]).await?];
    owed.sort();
    ensure!(app.owed("a", "?limit=1").await? == page(&owed[..1], true));
    ensure!(app.owed("a", &format!("?after={}", owed[0])).await? == page(&owed[1..], false));
    let many: Vec<_> = (0..65).map(|number| format!("r{number}")).collect();
    for (outside, wanted, words) in [
        (json!(["b", "a"]), 429, "a owes 2 commits"),
        (json!(["b", "b"]), 400, "\"b\""),
        (json!(["b c"]), 400, "b c"),
        (json!([""]), 400, "1 to 64"),
        (json!(["orders"]), 400, "is a participant"),
        (json!(many), 400, "more than 64"),
        (json!([]), 400, "parts"),
    ] {
        let (status, told) = app
            .commit(draw_txn(), json!({ "outside": outside }))
            .await?;
        let says = told["detail"].as_str().is_some_and(|it| it.contains(words));
        ensure!(status == wanted && says, "{outside}: {status}: {told}");
        ensure!(told["applied"] == "not-applied", "{told}");
    }
    ensure!(app.owed("b", "").await? == page(&[], false));
    app.commit_at(&["b"]).await?;

    let unknown = system.run(&["outside", "forget", "c"]).await?;
    ensure!(unknown.status != Some(0), "{unknown:?}");
    system.run_ok(&["outside", "forget", "a"]).await?;
    system.wait_finding("outside-heuristic-outcome").await?;
    let listed = system.run_ok(&["outside", "list"]).await?.stdout;
    let listed: Value = serde_json::from_str(&listed)?;
    let names = listed["resources"].as_array().context("no list")?;
    ensure!(names.len() == 1 && names[0]["name"] == "b", "{listed}");
    ensure!(app.verdict("a", owed[0], true).await? == "confirmed");
    let audit = system.run_ok(&["cluster", "audit"]).await?.stdout;
    ensure!(audit.contains("forget the outside resource a"), "{audit}");
    app.commit_at(&["a"]).await.map(drop)
}

/// Proves: a backup keeps what is owed. What the lost cluster has committed after it is never rolled back.
/// Ids with the cluster's time are valid at once.
#[tokio::test(flavor = "multi_thread")]
async fn a_restored_cluster_does_not_guess() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::clear_text().default_name()).await?;
    let app = Application::at(&system, &FIRST)?;
    let before = app.commit_at(&["db"]).await?;
    let backup = system.cluster.folder().join("backup");
    let save = ["backup", "save", &backup.display().to_string()];
    system.run_ok(&save).await?;
    let after = app.commit_at(&["db"]).await?;
    system.lose_all(Left::Backup, &backup).await?;
    let horizon = ids::txn("horizon", &system.wait_status(&FIRST).await?.horizon)?;
    let (_, cluster) = app.call(Method::GET, "cluster", Value::Null).await?;
    let time = cluster["time_millis"].as_u64();
    ensure!(time > Some(horizon.millis()), "{cluster}: {horizon}");
    ensure!(app.verdict("db", after, true).await? == "lost");
    let close = ["backup", "close", "--because", "all are back"];
    let probe = async || {
        let closed = system.run(&close).await?;
        Ok((closed.status == Some(0))
            .then_some(())
            .ok_or(closed.stdout))
    };
    wait("the restore to be closed", probe).await?;
    ensure!(app.verdict("db", after, true).await? == "lost");
    ensure!(app.verdict("db", before, true).await? == "commit");
    Ok(())
}

/// Proves: a certificate limits a client to the names before the `@`, also if a follower forwards the call.
#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_limits_the_names() -> anyhow::Result<()> {
    let mut system = System::start().await?;
    let (_, followers) = system.roles().await?;
    let credentials = Credentials::load(system.cluster.issue(Role::Client, "web/db")?)?;
    let follower = system.cluster.slot(&followers[0])?.address().to_string();
    let client = Client::builder()
        .replicas([follower])
        .credentials(credentials);
    let client = client.timeout(triumvir_tests::DEADLINE).build()?;
    for (name, refusal) in [("db@1", None), ("jms@db", Some(Code::NotPermitted))] {
        let (outside, name, txn) = (
            client.outside(),
            name.to_owned(),
            ids::txn_bytes(draw_txn()),
        );
        let commit = outside.commit(v1::OutsideCommitRequest {
            request: Some(v1::CommitRequest {
                txn: txn.clone(),
                ..v1::CommitRequest::default()
            }),
            outside: vec![name.clone()],
        });
        let confirm = outside.confirm(v1::ConfirmRequest {
            name: name.clone(),
            ..v1::ConfirmRequest::default()
        });
        let resolve = outside.resolve(v1::ResolveRequest {
            name: name.clone(),
            ..v1::ResolveRequest::default()
        });
        let owed = outside.owed(v1::OwedRequest {
            name,
            ..v1::OwedRequest::default()
        });
        let failures = [
            commit.await.err(),
            confirm.await.err(),
            resolve.await.err(),
            owed.await.err(),
        ];
        let codes = failures.map(|failure| failure.map(|failure| failure.code));
        ensure!(codes == [refusal; 4], "{codes:?}");
    }
    Ok(())
}
