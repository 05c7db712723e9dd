//! The HTTP calls of sagas of the kind `order`.

use anyhow::{Context as _, ensure};
use reqwest::Method;
use serde_json::{Value, json};
use triumvir_client::TxnId;
use triumvir_testkit::ProcessName;
use triumvir_tests::{System, wait};

use crate::core::outside::Application;

/// No attempt with this timeout is taken back on a slow machine.
pub(crate) const PATIENT: u64 = 300_000;

pub(crate) struct Orders(pub(crate) Application);

pub(crate) fn step(name: &str) -> Value {
    json!({"name": name, "undo": true, "timeout_millis": PATIENT})
}

pub(crate) fn call(name: &str) -> Value {
    json!({"name": name, "kind": "call", "undo": true, "timeout_millis": PATIENT})
}

/// Parts that add to the counter `n` at two stores. It may not fall below zero.
pub(crate) fn add(delta: i64) -> Value {
    let add = json!([{"add": {"key": "n", "delta": delta, "min": 0}}]);
    json!([{"at": "orders", "operations": add}, {"at": "stock", "operations": add}])
}

pub(crate) async fn check_counters(system: &System, wanted: i64) -> anyhow::Result<()> {
    for store in ["orders", "stock"] {
        let found = system.value(store, "n").await?.unwrap_or(0.into());
        ensure!(found == wanted.into(), "{store}: {found:?}");
    }
    Ok(())
}

pub(crate) fn id(attempt: &Value) -> anyhow::Result<TxnId> {
    let id = attempt["id"].as_str().context("no id")?.replace('-', "");
    Ok(TxnId::from_u128(u128::from_str_radix(&id, 16)?))
}

impl Orders {
    pub(crate) fn at(system: &System, replica: &ProcessName) -> anyhow::Result<Self> {
        Application::at(system, replica).map(Self)
    }

    pub(crate) async fn put(&self, key: &str, body: Value) -> anyhow::Result<(u16, Value)> {
        self.0
            .call(Method::PUT, &format!("sagas/order/{key}"), body)
            .await
    }

    pub(crate) async fn start(&self, key: &str) -> anyhow::Result<()> {
        let (status, told) = self.put(key, json!({"input": {"item": 7}})).await?;
        ensure!(status == 200, "{told}");
        Ok(())
    }

    pub(crate) async fn get(&self, key: &str) -> anyhow::Result<Value> {
        Ok(self
            .0
            .call(Method::GET, &format!("sagas/order/{key}"), Value::Null)
            .await?
            .1)
    }

    /// `path` begins with the key. Returns the status.
    pub(crate) async fn post(&self, path: &str, body: Value) -> anyhow::Result<u16> {
        Ok(self
            .0
            .call(Method::POST, &format!("sagas/order/{path}"), body)
            .await?
            .0)
    }

    pub(crate) async fn wait_for(
        &self,
        key: &str,
        field: &str,
        value: impl Into<Value>,
    ) -> anyhow::Result<Value> {
        let value = value.into();
        let probe = async || {
            let saga = self.get(key).await?;
            Ok(if saga[field] == value {
                Ok(saga)
            } else {
                Err(saga)
            })
        };
        wait(&format!("{field} of {key} to be {value}"), probe).await
    }

    pub(crate) async fn try_claim(&self, steps: &[Value]) -> anyhow::Result<Option<Value>> {
        let answer = self.ask(&json!({ "steps": steps })).await?;
        Ok(Some(answer).filter(|answer| !answer["id"].is_null()))
    }

    /// The answer to one claim.
    pub(crate) async fn ask(&self, claim: &Value) -> anyhow::Result<Value> {
        self.0.post("claims/order?wait=300ms", claim.clone()).await
    }

    /// Waits for an attempt, which must be at `wanted`: a step's name, or `undo NAME`.
    pub(crate) async fn claim(&self, steps: &[Value], wanted: &str) -> anyhow::Result<Value> {
        self.claim_as(&json!({ "steps": steps }), wanted).await
    }

    /// The same with the whole body of a claim.
    pub(crate) async fn claim_as(&self, claim: &Value, wanted: &str) -> anyhow::Result<Value> {
        let probe = async || {
            let answer = self.ask(claim).await?;
            Ok(if answer["id"].is_null() {
                Err(answer)
            } else {
                Ok(answer)
            })
        };
        let attempt = wait(wanted, probe).await?;
        let undone = wanted.strip_prefix("undo ");
        ensure!(
            attempt["step"] == undone.unwrap_or(wanted) && attempt["undo"] == undone.is_some(),
            "{wanted}: {attempt}"
        );
        Ok(attempt)
    }

    /// The step's result is its name. 202 counts as 200.
    pub(crate) async fn commit(&self, attempt: &Value, parts: Value) -> anyhow::Result<u16> {
        let body = json!({"parts": parts, "step": {"result": attempt["step"]}});
        let (status, _) = self.0.commit(id(attempt)?, body).await?;
        Ok(if status == 202 { 200 } else { status })
    }

    /// Commits `attempt` without parts, and with this `step`.
    pub(crate) async fn choose(
        &self,
        attempt: &Value,
        step: Value,
    ) -> anyhow::Result<(u16, Value)> {
        self.0
            .commit(id(attempt)?, json!({"parts": [], "step": step}))
            .await
    }

    pub(crate) async fn run(
        &self,
        steps: &[Value],
        wanted: &str,
        parts: Value,
    ) -> anyhow::Result<Value> {
        self.run_as(&json!({ "steps": steps }), wanted, parts).await
    }

    pub(crate) async fn run_as(
        &self,
        claim: &Value,
        wanted: &str,
        parts: Value,
    ) -> anyhow::Result<Value> {
        let attempt = self.claim_as(claim, wanted).await?;
        let status = self.commit(&attempt, parts).await?;
        ensure!(status == 200, "{wanted}: {status}");
        Ok(attempt)
    }

    pub(crate) async fn abort(&self, attempt: &Value, why: Value) -> anyhow::Result<()> {
        let path = format!("transactions/{}/abort", id(attempt)?);
        self.0.post(&path, json!({ "step": why })).await.map(drop)
    }
}
