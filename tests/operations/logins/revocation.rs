//! Revoked people, applications and certificates.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::StreamExt as _;
use reqwest::StatusCode;
use serde_json::json;
use triumvir_client::{Client, Code, put};
use triumvir_testkit::ProcessName;
use triumvir_tests::{FIRST, Setup, System, replicas, stock, wait};
use triumvir_transport::Role;

use super::issuer::with;
use super::{Company, authority, client, https, printed, read_to_end, run_as, url};

async fn revoke(system: &System, line: &[&str]) -> anyhow::Result<()> {
    let line = [
        &[
            "--timeout",
            "90s",
            "access",
            "revoke",
            "--because",
            "a test",
        ],
        line,
    ]
    .concat();
    printed(system.run(&line).await?).map(drop)
}

async fn commit(client: &Client, key: &str) -> Result<(), String> {
    let committed = client
        .transaction()
        .at("orders", put(key, "b"))
        .commit()
        .await;
    committed.map(drop).map_err(|error| error.to_string())
}

/// Waits until the process at `address` says that `client` is revoked.
async fn wait_refused(client: &Client, address: &str) -> anyhow::Result<()> {
    wait(&format!("{address} to refuse"), async || {
        let answer = client.support_info(address).await.map(drop);
        let is_revoked = answer
            .as_ref()
            .is_err_and(|failure| failure.detail.contains("revoked"));
        Ok(is_revoked.then_some(()).ok_or(answer))
    })
    .await
}

/// Proves: when the command has returned, a revoked subject commits nothing more on its open connections, even under a
/// new name, and its streams end. Others go on. The audit log names the person who has revoked it.
#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_subject_is_refused_on_open_connections() -> anyhow::Result<()> {
    let company = Company::start().await?;
    let (system, token) = (&company.system, company.token("eve", "dba"));
    let (eve, web) = (
        company.client("eve", "dba")?,
        company.client("web", "shop")?,
    );
    ensure!(commit(&eve, "before").await.is_ok() && commit(&web, "before").await.is_ok());
    let http = https(&[&authority(system)?], None)?;
    let events = http.get(company.url(&FIRST, "/v1/transactions/watch")?);
    let events = events.bearer_auth(&token).send().await?;
    let mut watch = eve.watch();
    let watching =
        tokio::spawn(async move { while watch.next().await.is_some_and(|event| event.is_ok()) {} });

    let alice = company.directory("alice", &company.token("alice", "dba"))?;
    let own = run_as(system, &alice, &["access", "revoke", "id-of-alice"]).await?;
    ensure!(
        own.error()?.message.contains("shut yourself out"),
        "{own:?}"
    );
    let identity = eve.who_am_i().await?.identity;
    printed(
        run_as(
            system,
            &alice,
            &["access", "revoke", &identity, "--because", "has left"],
        )
        .await?,
    )?;
    let renamed = with(
        &company.claims("eve", "dba"),
        &json!({"preferred_username": "mallory"}),
    );
    for token in [token, company.issuer.sign(&renamed)] {
        company.directory("eve", &token)?;
        let refused = commit(&eve, "after").await.err().context("it commits")?;
        ensure!(refused.contains("revoked id-of-eve"), "{refused}");
    }
    ensure!(system.value("orders", "after").await?.is_none());
    read_to_end(events).await?;
    watching.await?;
    ensure!(commit(&web, "other").await.is_ok());

    let last = system.client.audit().await?.pop().context("no entry")?;
    ensure!(
        last.by == "spiffe://testkit/operator/alice;company;id-of-alice",
        "{last:?}"
    );
    ensure!(
        last.action == "revoke id-of-eve: has left (eve)",
        "{last:?}"
    );
    let listed = printed(system.run(&["access", "list"]).await?)?;
    ensure!(listed["revocations"][0]["name"] == "id-of-eve", "{listed}");
    printed(system.run(&["access", "allow", "id-of-eve"]).await?)?;
    wait(
        "eve to be allowed",
        async || Ok(commit(&eve, "again").await),
    )
    .await
}

/// Proves: a person is revoked and allowed by the address in their token, in any letters, although their name is another one.
#[tokio::test(flavor = "multi_thread")]
async fn a_person_is_revoked_by_their_address() -> anyhow::Result<()> {
    let company = Company::start().await?;
    let claims = with(
        &company.claims("alice", "dba"),
        &json!({"email": "alice@example.com"}),
    );
    let alice = client(
        &company.system,
        &company.directory("alice", &company.issuer.sign(&claims))?,
    )?;
    alice.audit().await?;
    revoke(&company.system, &["Alice@Example.com"]).await?;
    ensure!(
        alice
            .audit()
            .await
            .is_err_and(|failure| failure.detail.contains("revoked alice@example.com"))
    );
    revoke(&company.system, &["ALICE@example.com"]).await?;
    let allow = ["--timeout", "90s", "access", "allow", "alice@example.com"];
    printed(company.system.run(&allow).await?)?;
    let listed = printed(company.system.run(&["access", "list"]).await?)?;
    ensure!(listed["revocations"] == json!([]), "{listed}");
    Ok(())
}

/// Proves: replicas and participants refuse a revoked certificate, also when they start again and can ask nobody. The
/// owner's next certificate works, without a restart of its client.
#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_certificate_stays_refused_and_its_successor_works() -> anyhow::Result<()> {
    let setup = Setup::new().replicas_with(&["--tls-check-interval", "1s"]);
    let mut system = System::start_with(setup).await?;
    let own = system.cluster.issue(Role::Operator, "bob")?;
    let stolen = own.with_file_name("stolen");
    std::fs::create_dir(&stolen)?;
    for file in ["ca.crt", "tls.crt", "tls.key"] {
        std::fs::copy(own.join(file), stolen.join(file))?;
    }
    let (bob, thief) = (client(&system, &own)?, client(&system, &stolen)?);
    ensure!(commit(&bob, "before").await.is_ok() && commit(&thief, "before").await.is_ok());
    let http = https(&[&authority(&system)?], Some(&stolen))?;
    let events = http
        .get(url(&system, &FIRST, "/v1/transactions/watch")?)
        .send()
        .await?;
    ensure!(events.status() == StatusCode::OK);

    revoke(&system, &["--certificate", &own.to_string_lossy()]).await?;
    ensure!(
        commit(&thief, "after").await.is_err() && system.value("orders", "after").await?.is_none()
    );
    // The replica ends the stream, or closes the connection.
    if let Err(error) = read_to_end(events).await {
        ensure!(!error.downcast::<reqwest::Error>()?.is_timeout());
    }
    system
        .cluster
        .renew(Role::Operator, "bob", Duration::from_secs(3600))?;
    wait("the new certificate", async || {
        Ok(commit(&bob, "renewed").await)
    })
    .await?;

    let alone = [stock(), FIRST];
    let addresses = alone
        .iter()
        .map(|one| Ok(system.cluster.slot(one)?.address().to_string()));
    let addresses = addresses.collect::<anyhow::Result<Vec<_>>>()?;
    for address in &addresses {
        wait_refused(&thief, address).await?;
    }
    system
        .cluster
        .kill_all(&[replicas(), vec![stock()]].concat())
        .await?;
    for (process, address) in alone.iter().zip(&addresses) {
        system.cluster.restart(process)?;
        let first = wait("an answer", async || {
            Ok(match thief.support_info(address).await.map(drop) {
                Err(failure) if failure.is_retryable() => Err(failure),
                answer => Ok(answer),
            })
        });
        ensure!(
            first
                .await?
                .is_err_and(|failure| failure.code == Code::NotPermitted),
            "{process}"
        );
    }
    Ok(())
}

/// A cluster whose regular check of open connections never comes.
async fn start_without_checks(flags: &[&str]) -> anyhow::Result<System> {
    let setup = Setup::new().replicas_with(&["--tls-check-interval", "1h"]);
    let mut system = System::start_with(setup.replicas_with(flags)).await?;
    system
        .wait_level(triumvir_wire::versions::feature_level_max())
        .await?;
    Ok(system)
}

/// Proves: when the command has returned, a revoked participant gets no vote through the session that it has open.
#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_participant_votes_no_more() -> anyhow::Result<()> {
    let system = start_without_checks(&["--away-after", "1s"]).await?;
    wait("a commit", async || {
        Ok(commit(&system.client, "before").await)
    })
    .await?;
    let own = system.cluster.issue(Role::Participant, "orders")?;
    revoke(&system, &["--certificate", &own.to_string_lossy()]).await?;
    ensure!(commit(&system.client, "after").await.is_err());
    ensure!(system.value("orders", "after").await?.is_none());
    Ok(())
}

/// Proves: when the command has returned, a revoked follower no longer counts towards the leader's majority.
#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_replica_acknowledges_no_more() -> anyhow::Result<()> {
    let mut system = start_without_checks(&[]).await?;
    let (leader, followers) = system.roles().await?;
    let ProcessName::Replica(id) = &followers[0] else {
        unreachable!("followers are replicas")
    };
    let own = system.cluster.issue(Role::Replica, &id.to_string())?;
    let own = own.to_string_lossy();
    let line = [
        "--timeout",
        "90s",
        "access",
        "revoke",
        "--certificate",
        &own,
    ];
    printed(system.run_at(&leader, &line).await?)?;
    system.cluster.kill(&followers[1]).await?;
    let line = ["--timeout", "5s", "access", "revoke", "mallory"];
    let written = system.run_at(&leader, &line).await?;
    ensure!(written.status != Some(0), "{written:?}");
    Ok(())
}

/// Proves: the claim with which a worker waits gets no attempt after the worker is revoked.
#[tokio::test(flavor = "multi_thread")]
async fn the_waiting_claim_of_a_revoked_worker_is_refused() -> anyhow::Result<()> {
    let system = start_without_checks(&[]).await?;
    let own = system.cluster.issue(Role::Client, "worker")?;
    let claim = https(&[&authority(&system)?], Some(&own))?
        .post(url(&system, &FIRST, "/v1/claims/order")?)
        .header("content-type", "application/json")
        .body(json!({"steps": [{"name": "reserve"}]}).to_string());
    let waiting = tokio::spawn(claim.send());
    revoke(&system, &["worker"]).await?;
    let answer = waiting.await??;
    ensure!(answer.status() == StatusCode::FORBIDDEN, "{answer:?}");
    Ok(())
}

/// Proves: the stolen key of a replica cannot speak for an operator after its certificate is revoked, and the replica goes
/// on with a new one. A replica that has missed a revocation learns it from a snapshot.
#[tokio::test(flavor = "multi_thread")]
async fn the_certificate_of_a_replica_is_revoked_while_the_cluster_runs() -> anyhow::Result<()> {
    let flags = [
        "--raft-snapshot-every-entries",
        "10",
        "--raft-kept-entries",
        "0",
        "--tls-check-interval",
        "1s",
    ];
    let mut system = System::start_with(Setup::new().replicas_with(&flags)).await?;
    system
        .wait_level(triumvir_wire::versions::feature_level_max())
        .await?;
    let (leader, followers) = system.roles().await?;
    let (ProcessName::Replica(id), away) = (&followers[0], &followers[1]) else {
        unreachable!("followers are replicas")
    };
    let own = system.cluster.issue(Role::Replica, &id.to_string())?;
    let stolen = own.with_file_name("stolen");
    std::fs::create_dir(&stolen)?;
    for file in ["ca.crt", "tls.crt", "tls.key"] {
        std::fs::copy(own.join(file), stolen.join(file))?;
    }
    let credentials = triumvir_client::Credentials::load(&stolen)?;
    let credentials = credentials.on_behalf_of("spiffe://testkit/operator/admin".parse()?);
    let address = system.cluster.slot(away)?.address().to_string();
    let thief = Client::builder()
        .replicas([&address])
        .credentials(credentials)
        .build()?;
    wait("the thief's call", async || {
        Ok(thief.support_info(&address).await)
    })
    .await?;

    system.cluster.kill(away).await?;
    system
        .cluster
        .renew(Role::Replica, &id.to_string(), Duration::from_secs(3600))?;
    system
        .wait_logged(&followers[0], "using the new certificate")
        .await?;
    revoke(
        &system,
        &["--certificate", &stolen.join("tls.crt").to_string_lossy()],
    )
    .await?;
    // After two more snapshots, the entries of the first one are deleted.
    let revoked = system.wait_status(&leader).await?.last_log;
    let present = [leader, followers[0].clone()];
    system.commit_until_snapshot(&present, revoked + 20).await?;
    system.restart_missing().await?;
    system.wait_logged(away, "installed a snapshot").await?;
    wait_refused(&thief, &address).await
}
