//! A client whose certificate names only `orders` knows the id of somebody else's transaction. It calls a follower, over gRPC
//! and HTTPS.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tokio::process::Command;
use triumvir_client::{Client, Code, Credentials, Part, SagaPlan, SagaState, SagaStep, TxnId};
use triumvir_client::{SagaSignal, add, draw_txn, expect, payload};
use triumvir_testkit::ProcessName;
use triumvir_tests::{DEADLINE, System, orders, stock};
use triumvir_transport::Role;
use triumvir_wire::{ids, v1};

const WEB: &str = "web/orders";

/// Prints the status and the body of an answer.
const CALL: &str = "
import http.client, ssl, sys
address, folder, method, path, body = sys.argv[1:]
context = ssl.create_default_context(cafile=folder + '/ca.crt')
context.load_cert_chain(folder + '/tls.crt', folder + '/tls.key')
connection = http.client.HTTPSConnection(address, context=context, timeout=60)
connection.request(method, '/v1/' + path, body, {'Content-Type': 'application/json'})
answer = connection.getresponse()
print(answer.status, answer.read().decode())
";

struct Rig {
    system: System,
    follower: ProcessName,
    web: Client,
}

impl Rig {
    async fn start() -> anyhow::Result<Self> {
        let mut system = System::start().await?;
        let follower = system.roles().await?.1.remove(0);
        let web = Client::builder()
            .replicas([system.cluster.slot(&follower)?.address().to_string()])
            .credentials(Credentials::load(system.cluster.issue(Role::Client, WEB)?)?)
            .timeout(DEADLINE)
            .build()?;
        Ok(Self {
            system,
            follower,
            web,
        })
    }

    async fn https(&self, method: &str, path: &str, body: &Value) -> anyhow::Result<String> {
        self.https_as(WEB, method, &format!("transactions/{path}"), body)
            .await
    }

    async fn https_as(
        &self,
        client: &str,
        method: &str,
        path: &str,
        body: &Value,
    ) -> anyhow::Result<String> {
        let cluster = &self.system.cluster;
        let address = cluster.slot(&self.follower)?.https_address().to_string();
        let mut python = Command::new("python3");
        python.args(["-c", CALL, &address]);
        python.arg(cluster.issue(Role::Client, client)?);
        let output = python
            .args([method, path, &body.to_string()])
            .output()
            .await?;
        ensure!(output.status.success(), "{output:?}");
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Checks that it may neither commit `operations` at `at` under this id, nor abort it if `is_open`.
    async fn check_refused(
        &self,
        txn: TxnId,
        (at, operations): (&str, &Value),
        is_open: bool,
    ) -> anyhow::Result<()> {
        let repeated = self.web.transaction().id(txn).at(at, part(operations));
        let refused = repeated.commit().await.err().context("it has an answer")?;
        ensure!(refused.to_string().contains("TV0053"), "{refused}");
        let body = json!({"parts": [{"at": at, "operations": operations}]});
        let answer = self.https("POST", &format!("{txn}/commit"), &body).await?;
        ensure!(answer.starts_with("403"), "{answer}");
        if is_open {
            let refused = self.web.abort(txn).await.err().context("it has aborted")?;
            ensure!(refused.code == Code::NotPermitted, "{refused}");
            let answer = self
                .https("POST", &format!("{txn}/abort"), &json!({}))
                .await?;
            ensure!(answer.starts_with("403"), "{answer}");
        }
        Ok(())
    }

    /// It gets no results by repeating a request, and cannot abort it while it is under way.
    async fn results(&mut self) -> anyhow::Result<()> {
        let (txn, operations) = (draw_txn(), json!([{"add": {"delta": 1, "key": "n"}}]));
        self.system.freeze(&stock()).await?;
        let order = self.system.client.transaction().id(txn);
        let asked = tokio::spawn(order.at("stock", part(&operations)).commit());
        self.system.wait_branch(txn, "stock", "asked").await?;
        self.check_refused(txn, ("stock", &operations), true)
            .await?;
        self.system.cluster.resume(&stock())?;
        asked.await??;
        self.check_refused(txn, ("stock", &operations), false).await
    }

    /// It does not read why another participant has refused.
    async fn reasons(&self) -> anyhow::Result<()> {
        let txn = draw_txn();
        let order = self.system.client.transaction().id(txn);
        let refused = order.at("stock", expect("salary", "high")).commit().await;
        ensure!(format!("{refused:?}").contains("salary"), "{refused:?}");
        let seen = [
            format!("{:?}", self.web.describe(txn).await?),
            format!("{:?}", self.web.abort(txn).await?),
            self.https("GET", &txn.to_string(), &json!({})).await?,
        ];
        ensure!(!seen.concat().contains("salary"), "{seen:?}");
        Ok(())
    }

    /// Treats somebody else's attempt as a branch at an outside resource.
    async fn report_falsely(&self, txn: TxnId) -> anyhow::Result<()> {
        let txns = vec![ids::txn_bytes(txn)];
        for (name, code) in [
            ("orders", Code::Malformed),
            ("orders@db1", Code::NotPermitted),
        ] {
            let report = v1::ConfirmRequest {
                name: name.to_owned(),
                txns: txns.clone(),
                otherwise: "rolled back by hand".to_owned(),
                ..v1::ConfirmRequest::default()
            };
            let refused = self.web.outside().confirm(report).await.err();
            ensure!(
                refused.as_ref().map(|one| one.code) == Some(code),
                "{refused:?}"
            );
        }
        let scan = v1::ResolveRequest {
            name: "orders@db1".to_owned(),
            txns,
            decide: true,
            scan: None,
        };
        self.web.outside().resolve(scan).await?;
        Ok(())
    }

    /// It cannot end the attempt of a saga with a vote of its own choice, or make the saga stuck.
    async fn attempts(&self) -> anyhow::Result<()> {
        let sagas = self.system.client.sagas();
        let plan = SagaPlan::new("order", [SagaStep::step("count").timeout(DEADLINE)]);
        sagas.start("order/1", 1).await?;
        let step = sagas.claim(&plan, DEADLINE).await?.context("no attempt")?;
        let fails = json!([{"add": {"delta": -1, "key": "none", "min": 0}}]);
        self.check_refused(step.txn(), ("orders", &fails), true)
            .await?;
        self.report_falsely(step.txn()).await?;
        step.at("orders", add("n", 1));
        step.commit(1).await?;
        let saga = sagas.wait("order/1", DEADLINE).await?;
        ensure!(saga.state() == SagaState::Done, "{saga:?}");
        Ok(())
    }
}

/// The same bytes as over HTTP.
fn part(operations: &Value) -> Part {
    payload(json!({ "operations": operations }).to_string().into_bytes())
}

/// Proves what the scenarios say.
#[tokio::test(flavor = "multi_thread")]
async fn the_id_of_another_client_is_of_no_use() -> anyhow::Result<()> {
    let mut rig = Rig::start().await?;
    rig.results().await.context("results")?;
    rig.reasons().await.context("reasons")?;
    rig.attempts().await.context("attempts")
}

/// Proves: it cannot start or signal a saga by committing the transaction to which that is tied, without the owner's parts.
#[tokio::test(flavor = "multi_thread")]
async fn it_cannot_commit_the_start_or_the_signal_of_another_client() -> anyhow::Result<()> {
    let rig = Rig::start().await?;
    let (client, nothing) = (&rig.system.client, json!({"parts": [], "step": {}}));
    let sagas = client.sagas();
    for is_start in [true, false] {
        let txn = draw_txn();
        let signal = SagaSignal::new("payroll/1", "approved", true).within(txn);
        match is_start {
            true => sagas.start_in(txn, "payroll/1", 1).await?,
            false => sagas.send(signal).await?,
        };
        let answer = rig
            .https("POST", &format!("{txn}/commit"), &nothing)
            .await?;
        ensure!(answer.starts_with("403"), "{answer}");
        let own = json!([{"add": {"delta": 1, "key": "n"}}]);
        rig.check_refused(txn, ("orders", &own), true).await?;
        let owner = client.transaction().id(txn);
        owner.at("stock", add(txn.to_string(), 1)).commit().await?;
    }
    Ok(())
}

/// Proves: it cannot end a hold at a participant that it may not use.
#[tokio::test(flavor = "multi_thread")]
async fn it_cannot_end_the_hold_of_another_client() -> anyhow::Result<()> {
    let (rig, owner) = (Rig::start().await?, "reports/stock");
    let body = json!({"participants": ["stock"]});
    let held = rig.https_as(owner, "POST", "holds", &body).await?;
    let held: Value = serde_json::from_str(held.split_once(' ').context("no body")?.1)?;
    let hold = format!("holds/{}", held["id"].as_str().context("no id")?);
    let answer = rig.https_as(WEB, "DELETE", &hold, &json!({})).await?;
    ensure!(!answer.starts_with("200"), "{answer}");
    let answer = rig.https_as(owner, "DELETE", &hold, &json!({})).await?;
    ensure!(answer.starts_with("200"), "{answer}");
    Ok(())
}

/// Proves: neither can it do so with a slow commit that it has asked for before the start.
#[tokio::test(flavor = "multi_thread")]
async fn no_saga_starts_in_the_commit_of_a_client_without_that_right() -> anyhow::Result<()> {
    let (mut rig, txn) = (Rig::start().await?, draw_txn());
    rig.system.freeze(&orders()).await?;
    let early = rig.web.transaction().id(txn).at("orders", add("n", 1));
    let early = tokio::spawn(early.commit());
    rig.system.wait_branch(txn, "orders", "asked").await?;
    let sagas = rig.system.client.sagas();
    let refused = sagas.start_in(txn, "payroll/1", 1).await.err();
    ensure!(refused.map(|one| one.code) == Some(Code::SagaConflict));
    rig.system.cluster.resume(&orders())?;
    early.await??;
    let unknown = sagas.describe("payroll/1").await.err();
    ensure!(unknown.map(|one| one.code) == Some(Code::UnknownSaga));
    Ok(())
}
