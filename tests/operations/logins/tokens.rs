//! What the bearer of a valid token can do, and what happens when the token ends.

use anyhow::{Context as _, ensure};
use futures::StreamExt as _;
use reqwest::StatusCode;
use serde_json::json;
use triumvir_client::{Applied, Code, Credentials, SagaPlan, SagaStep, WatchEvent, put};
use triumvir_tests::{DEADLINE, FIRST, Load, orders, run, stock, wait};
use triumvir_transport::{Expected, Timeouts};
use triumvir_wire::v1;
use triumvir_wire::v1::prepared_work_client::PreparedWorkClient;

use super::issuer::{now, with};
use super::{Company, answer, authority, client, https, printed, read_to_end, run_as};

/// The replicas accept a token for so many seconds after its end.
const LEEWAY: u64 = 30;

/// Proves: the claims of a token give the role and the limits, over gRPC and HTTP, also through a follower.
#[tokio::test(flavor = "multi_thread")]
async fn a_token_has_the_role_and_the_limits_of_its_rule() -> anyhow::Result<()> {
    let mut company = Company::start().await?;
    let (_, followers) = company.system.roles().await?;
    let web = company.client("system:serviceaccount:shop:web", "shop")?;
    web.transaction()
        .at("orders", put("a", "b"))
        .commit()
        .await?;
    let refused = web.transaction().at("stock", put("a", "b")).commit().await;
    let refused = refused.err().context("it may use stock")?.to_string();
    ensure!(refused.contains("may not use stock"), "{refused}");
    ensure!(web.audit().await.unwrap_err().code == Code::NotPermitted);
    let read = async |process| {
        let address = company.system.cluster.slot(&process)?.address();
        anyhow::Ok(web.kv(address.to_string())?.get(["a"]).await)
    };
    ensure!(read(orders()).await??[0].is_some());
    ensure!(read(stock()).await?.unwrap_err().code == Code::NotPermitted);

    let http = https(&[&authority(&company.system)?], None)?;
    for (at, status) in [("orders", StatusCode::OK), ("stock", StatusCode::CONFLICT)] {
        let txn = triumvir_client::draw_txn();
        let url = company.url(&followers[0], &format!("/v1/transactions/{txn}/commit"))?;
        let parts =
            json!({"parts": [{"at": at, "operations": [{"put": {"key": "b", "value": "c"}}]}]});
        let request = http.post(url).bearer_auth(company.token("web", "shop"));
        let request = request
            .header("content-type", "application/json")
            .body(parts.to_string());
        let (found, body) = answer(request.send().await?).await?;
        ensure!(found == status, "{at}: {body}");
    }
    ensure!(company.system.value("stock", "b").await?.is_none());
    Ok(())
}

/// Proves: an operator's commands work with a token, also those that go to participants, and the audit log names the
/// person.
#[tokio::test(flavor = "multi_thread")]
async fn an_operator_with_a_token_reaches_participants_through_the_replicas() -> anyhow::Result<()>
{
    let company = Company::start().await?;
    let (system, name) = (&company.system, "zoë/dba@example.com");
    let saved = format!("\u{feff}{}\r\n", company.token(name, "dba"));
    let own = company.directory("zoe", &saved)?;
    let seen = printed(run_as(system, &own, &["access", "whoami"]).await?)?;
    ensure!(
        seen["name"] == name && seen["role"] == "operator" && seen["issuer"] == "company",
        "{seen}"
    );
    let bundle = own.join("bundle.tar.gz").to_string_lossy().into_owned();
    for line in [
        &["commit", "--at", "stock", "put:a=b"][..],
        &["kv", "get", "--at", "stock", "a"],
        &["participant", "orphans", "stock"],
        &["participant", "drain", "stock"],
        &["support-bundle", &bundle],
    ] {
        let output = run_as(system, &own, line).await?;
        ensure!(output.status == Some(0), "{line:?}: {output:?}");
    }
    let files = std::process::Command::new("tar")
        .args(["-tzf", &bundle])
        .output()?;
    let files = String::from_utf8(files.stdout)?;
    ensure!(
        files.contains("stock") && !files.contains("error"),
        "{files}"
    );
    let drain = system
        .client
        .audit()
        .await?
        .into_iter()
        .find(|one| one.action.contains("drain"));
    ensure!(drain.context("no drain")?.by == seen["identity"]);

    let file = own.join("token").to_string_lossy().into_owned();
    let as_bearer = system
        .run(&["--token-file", &file, "access", "whoami"])
        .await?;
    ensure!(printed(as_bearer)? == seen);
    let replicas = system.cluster.addresses()[0].to_string();
    let clear = run(&["--replicas", &replicas, "--token-file", &file, "list"]).await?;
    ensure!(
        clear.error()?.message.contains("only over TLS"),
        "{clear:?}"
    );
    Ok(())
}

/// Proves: the token of a person in very many groups works over gRPC, and over HTTPS through a proxy that speaks TLS 1.2.
#[tokio::test(flavor = "multi_thread")]
async fn a_large_token_works_also_over_tls_1_2() -> anyhow::Result<()> {
    let company = Company::start().await?;
    let groups = (0..1500).map(|number| format!("a-rather-long-group-{number}"));
    let groups: Vec<_> = groups.chain(["dba".to_owned()]).collect();
    let token = company.issuer.sign(&with(
        &company.claims("alice", "dba"),
        &json!({"groups": groups}),
    ));
    let own = company.directory("alice", &token)?;
    client(&company.system, &own)?.audit().await?;
    let mut curl = tokio::process::Command::new("curl");
    curl.args([
        "--fail",
        "--silent",
        "--show-error",
        "--noproxy",
        "*",
        "--tls-max",
        "1.2",
    ]);
    curl.args(["--oauth2-bearer", &token, "--cacert"])
        .arg(own.join("ca.crt"));
    let answer = curl
        .arg(company.url(&FIRST, "/v1/cluster")?)
        .output()
        .await?;
    ensure!(answer.status.success(), "{answer:?}");
    Ok(())
}

/// Proves: no participant gets a token, and a replica relays a call only to the process of the cluster that is meant.
#[tokio::test(flavor = "multi_thread")]
async fn a_token_and_its_calls_reach_nobody_else() -> anyhow::Result<()> {
    let company = Company::start().await?;
    let (system, own) = (
        &company.system,
        company.directory("alice", &company.token("alice", "dba"))?,
    );
    let participant = system.cluster.slot(&stock())?.address().to_string();
    let straight =
        Credentials::load(&own)?.target(&participant, Expected::anybody(), Timeouts::default())?;
    let refused = straight
        .connect()
        .await
        .err()
        .context("it connects to a participant")?;
    ensure!(refused.detail.contains("expected replica"), "{refused}");
    let issuer = company.issuer.url.split('/').nth(2).context("no host")?;
    let refused = client(system, &own)?
        .support_info(issuer)
        .await
        .unwrap_err();
    ensure!(refused.code == Code::UnknownParticipant, "{refused}");

    // As if `stock` had got the address of `orders`.
    let link = client(system, &own)?.participant_link("orders", &participant)?;
    let refused = PreparedWorkClient::new(link)
        .list_prepared(v1::ListPreparedRequest::default())
        .await;
    ensure!(
        refused
            .unwrap_err()
            .message()
            .contains("expected participant orders")
    );
    Ok(())
}

/// Proves: commits and a watch go on while their token is replaced and the first one expires, and none is lost or
/// doubled. If nobody renews the token, open streams end, and a commit is refused as not applied.
#[tokio::test(flavor = "multi_thread")]
async fn streams_end_with_their_token_and_go_on_with_the_next() -> anyhow::Result<()> {
    let mut company = Company::start().await?;
    let http = https(&[&authority(&company.system)?], None)?;
    // A slow machine may need a second attempt to open them in time.
    let opened = wait("streams with a token that soon ends", async || {
        let ending = with(
            &company.claims("alice", "dba"),
            &json!({"exp": now() - LEEWAY + 6}),
        );
        let token = company.issuer.sign(&ending);
        let [renewed, left] = ["renewed", "left"]
            .map(|name| client(&company.system, &company.directory(name, &token)?));
        let (renewed, left) = (renewed?, left?);
        let events = http.get(company.url(&FIRST, "/v1/transactions/watch")?);
        let events = events.bearer_auth(&token).send().await?;
        for client in [&renewed, &left] {
            if let Err(error) = client
                .transaction()
                .at("orders", put("first", "b"))
                .commit()
                .await
            {
                return Ok(Err(error));
            }
        }
        Ok(Ok((renewed, left, events)))
    });
    let (renewed, left, events) = opened.await?;
    let (mut ended, mut resumed) = (left.watch(), renewed.watch());
    let ended = tokio::spawn(async move {
        loop {
            if let Some(Err(failure)) = ended.next().await {
                return failure;
            }
        }
    });
    company.directory("renewed", &company.token("alice", "dba"))?;
    let load = Load::start(&renewed);
    read_to_end(events).await?;
    let ended = ended.await?;
    ensure!(
        ended.code == Code::NotPermitted && ended.detail.contains("expired"),
        "{ended}"
    );
    load.wait_progress(&mut company.system).await?;
    while let WatchEvent::Gap = resumed.next().await.context("the watch has ended")?? {}
    load.end(&company.system).await?;

    let refused = left
        .transaction()
        .at("orders", put("late", "b"))
        .commit()
        .await;
    let refused = refused.err().context("an expired token commits")?;
    ensure!(refused.applied() == Applied::NotApplied, "{refused}");
    ensure!(refused.to_string().contains("expired"), "{refused}");
    ensure!(company.system.value("orders", "late").await?.is_none());
    Ok(())
}

/// Proves: a worker whose token has expired goes on with the next.
#[tokio::test(flavor = "multi_thread")]
async fn a_worker_waits_for_its_next_token() -> anyhow::Result<()> {
    let company = Company::start().await?;
    let expired = with(
        &company.claims("alice", "dba"),
        &json!({"exp": now() - 2 * LEEWAY}),
    );
    let left = client(
        &company.system,
        &company.directory("left", &company.issuer.sign(&expired))?,
    )?;
    company.system.client.sagas().start("order/1", 1).await?;
    let plan = SagaPlan::new("order", [SagaStep::call("pack")]);
    let renew = async {
        wait("a refused claim", async || {
            let refused = refusals(&company).await?;
            Ok((refused > 0.0).then_some(()).ok_or(refused))
        })
        .await?;
        company.directory("left", &company.token("alice", "dba"))?;
        let ended = company
            .system
            .client
            .sagas()
            .wait("order/1", DEADLINE)
            .await?;
        ensure!(
            ended.state() == triumvir_client::SagaState::Done,
            "{ended:?}"
        );
        Ok(())
    };
    tokio::select! {
        failure = left.sagas().work(&plan, async |_| Ok(json!(1))) => Err(failure.into()),
        ended = renew => ended,
    }
}

/// How many expired tokens the replicas have refused.
async fn refusals(company: &Company) -> anyhow::Result<f64> {
    let mut sum = 0.0;
    for replica in triumvir_tests::replicas() {
        let metrics = company.system.cluster.metrics(&replica).await?;
        sum += metrics
            .value("triumvir_tokens_refused_total", &[("reason", "time")])
            .context("no metric")?;
    }
    Ok(sum)
}
