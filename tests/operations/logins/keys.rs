//! The keys of an issuer: new ones, withdrawn ones, and an issuer that does not answer.

use anyhow::ensure;
use reqwest::StatusCode;
use serde_json::Value;
use triumvir_client::put;
use triumvir_tests::{FIRST, Setup, replicas, wait};

use super::issuer::{Behaviour, Issuer, Key};
use super::{Company, authority, https, read_to_end};

impl Company {
    /// Waits until the first replica answers this token with `status`. It says 503 while it waits for the issuer.
    async fn wait_status(&self, token: &str, status: StatusCode) -> anyhow::Result<Value> {
        wait(&format!("the status {status}"), async || {
            let answer = self.call(&FIRST, token).await;
            Ok(match answer {
                Ok((found, body)) if found == status => Ok(body),
                other => Err(other),
            })
        })
        .await
    }

    async fn wait_issuer_up(&self, is_up: bool) -> anyhow::Result<()> {
        for replica in self.system.cluster.replicas() {
            wait("the metric of the issuer", async || {
                let metrics = self.system.cluster.metrics(replica.name()).await;
                let up = metrics
                    .ok()
                    .and_then(|all| all.value("triumvir_issuer_up", &[("issuer", "company")]));
                Ok((up == Some(f64::from(is_up))).then_some(()).ok_or(up))
            })
            .await?;
        }
        Ok(())
    }
}

/// Proves: while the issuer fails or hangs, new tokens of a known key work, also after a restart of all replicas. A token of
/// an unknown key is told to come again, and works when the issuer is back.
#[tokio::test(flavor = "multi_thread")]
async fn an_issuer_that_is_down_stops_nobody_whose_key_is_known() -> anyhow::Result<()> {
    let mut company = Company::start().await?;
    company.wait_issuer_up(true).await?;
    for (name, behaviour) in [("alice", Behaviour::Fails), ("bob", Behaviour::Hangs)] {
        company.issuer.served().behaviour = behaviour;
        company.system.cluster.kill_all(&replicas()).await?;
        company.system.restart_missing().await?;
        let client = company.client(name, "dba")?;
        client
            .transaction()
            .at("orders", put(name, "b"))
            .commit()
            .await?;
    }
    company.wait_issuer_up(false).await?;
    let findings = company.system.wait_status(&FIRST).await?.findings;
    ensure!(
        findings.iter().any(|one| one.kind == "replica-issuer-down"),
        "{findings:?}"
    );
    company.issuer.served().keys.push(Key::new("second"));
    let token = company.token("carol", "dba");
    let (status, body) = company.call(&FIRST, &token).await?;
    ensure!(
        status == StatusCode::SERVICE_UNAVAILABLE && body["retry"] == "same-request",
        "{body}"
    );
    let hasty = company
        .client("carol", "dba")?
        .with_timeout(std::time::Duration::from_millis(1400));
    wait("the reason", async || {
        let answer = hasty.who_am_i().await;
        Ok(answer
            .as_ref()
            .is_err_and(|failure| failure.detail.contains("issuer company"))
            .then_some(())
            .ok_or(answer))
    })
    .await?;
    company.issuer.served().behaviour = Behaviour::Answers;
    company.wait_status(&token, StatusCode::OK).await.map(drop)
}

/// Proves: a new key is never refused, and the tokens of a withdrawn key end, also on an open stream. A flood of unknown
/// keys does not reach the issuer.
#[tokio::test(flavor = "multi_thread")]
async fn new_keys_work_at_once_and_withdrawn_ones_end() -> anyhow::Result<()> {
    let company =
        Company::start_with(Setup::new().one_replica(), Issuer::start().await?, "").await?;
    let (old, http) = (
        company.token("alice", "dba"),
        https(&[&authority(&company.system)?], None)?,
    );
    company.wait_status(&old, StatusCode::OK).await?;
    let events = http.get(company.url(&FIRST, "/v1/transactions/watch")?);
    let events = events.bearer_auth(&old).send().await?;

    let (began, before) = (
        std::time::Instant::now(),
        company.issuer.served().paths.len(),
    );
    let forged = (0..40)
        .map(|id| Key::new(&id.to_string()).sign(&Value::Null, &company.claims("eve", "dba")));
    let calls = forged.map(async |token| company.call(&FIRST, &token).await);
    let answers = futures::future::try_join_all(calls).await?;
    ensure!(answers.iter().all(|(status, _)| *status != StatusCode::OK));
    let asked = (company.issuer.served().paths.len() - before) as u64;
    ensure!(
        asked <= 2 * (began.elapsed().as_secs() + 2),
        "{asked} requests"
    );

    company.issuer.served().keys = vec![Key::new("second")];
    let new = company.token("alice", "dba");
    let (status, body) = company.call(&FIRST, &new).await?;
    ensure!(status != StatusCode::UNAUTHORIZED, "{body}");
    company.wait_status(&new, StatusCode::OK).await?;
    read_to_end(events).await?;
    company
        .wait_status(&old, StatusCode::UNAUTHORIZED)
        .await
        .map(drop)
}

/// Proves: a replica does not wait for its next regular fetch if a new key has the id of the old one.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_key_may_have_the_id_of_the_old_one() -> anyhow::Result<()> {
    let company =
        Company::start_with(Setup::new().one_replica(), Issuer::start().await?, "").await?;
    let old = company.token("alice", "dba");
    company.wait_status(&old, StatusCode::OK).await?;
    company.issuer.served().keys = vec![Key::new("first")];
    let new = company.token("alice", "dba");
    let (status, body) = company.call(&FIRST, &new).await?;
    ensure!(status != StatusCode::UNAUTHORIZED, "{body}");
    company.wait_status(&new, StatusCode::OK).await?;
    let (status, body) = company.call(&FIRST, &old).await?;
    ensure!(status != StatusCode::OK, "{body}");
    Ok(())
}

/// Proves: an issuer can withdraw its only key, and a restart does not bring that back.
#[tokio::test(flavor = "multi_thread")]
async fn the_last_key_can_be_withdrawn() -> anyhow::Result<()> {
    let mut company =
        Company::start_with(Setup::new().one_replica(), Issuer::start().await?, "").await?;
    let old = company.token("alice", "dba");
    company.wait_status(&old, StatusCode::OK).await?;
    company.issuer.served().keys.clear();
    // An unknown key makes the replica ask.
    let unknown = Key::new("other").sign(&Value::Null, &company.claims("eve", "dba"));
    company.call(&FIRST, &unknown).await?;
    company.wait_issuer_up(false).await?;
    let (status, body) = company.call(&FIRST, &old).await?;
    ensure!(status == StatusCode::SERVICE_UNAVAILABLE, "{body}");
    company.issuer.served().behaviour = Behaviour::Fails;
    company.system.cluster.kill_all(&[FIRST]).await?;
    company.system.restart_missing().await?;
    let (status, body) = company.call(&FIRST, &old).await?;
    ensure!(status == StatusCode::SERVICE_UNAVAILABLE, "{body}");
    Ok(())
}

/// Proves: a replica takes no keys from a server that calls itself by another name, that redirects, or whose certificate
/// is from another CA.
#[tokio::test(flavor = "multi_thread")]
async fn keys_come_only_from_the_configured_issuer() -> anyhow::Result<()> {
    let issuer = Issuer::start().await?;
    issuer.served().name = "https://other.test".to_owned();
    let mut company = Company::start_with(Setup::new().one_replica(), issuer, "").await?;
    company
        .system
        .wait_logged(&FIRST, "the issuer calls itself")
        .await?;
    {
        let mut served = company.issuer.served();
        (served.name, served.behaviour) = (company.issuer.url.clone(), Behaviour::Redirects);
    }
    company.system.wait_logged(&FIRST, "answers 303").await?;
    std::fs::copy(
        authority(&company.system)?,
        company.issuer.folder.path().join("ca.crt"),
    )?;
    company
        .system
        .wait_logged(&FIRST, "invalid peer certificate")
        .await?;
    company.issuer.served().behaviour = Behaviour::Answers;
    let (status, body) = company.call(&FIRST, &company.token("alice", "dba")).await?;
    ensure!(status == StatusCode::SERVICE_UNAVAILABLE, "{body}");
    let paths = company.issuer.served().paths.clone();
    ensure!(
        paths
            .iter()
            .all(|path| path.ends_with("openid-configuration")),
        "{paths:?}"
    );
    Ok(())
}
