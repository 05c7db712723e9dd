//! Checks the files in deploy/ and what the person on call relies on: the alerts, their sections in
//! docs/run/alerts.md, and the metrics that alerts and dashboard name.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use triumvir_client::{add, draw_txn, put};
use triumvir_testkit::{Nats, PortLease, get};
use triumvir_tests::{PARTICIPANTS, Setup, Shop, System, path, python, run};
use triumvir_transport::Role;

const ALERTS: &str = "deploy/prometheus/alerts.yml";
const DASHBOARD: &str = "deploy/grafana/dashboards/triumvir.json";

fn read(file: &str) -> anyhow::Result<String> {
    std::fs::read_to_string(path(file)).with_context(|| file.to_owned())
}

fn promtool(words: &[&str], file: &str) -> anyhow::Result<()> {
    let mut promtool = Command::new("promtool");
    let output = promtool.args(words).arg(path(file)).output();
    let output = output.context("cannot start promtool (Debian: apt-get install prometheus)")?;
    ensure!(output.status.success(), "{promtool:?}: {output:?}");
    Ok(())
}

/// Proves: each alert fires when it should, with its text, and none fires in a healthy cluster.
#[test]
fn alerts_fire_only_in_trouble() -> anyhow::Result<()> {
    promtool(&["test", "rules"], "tests/operations/deploy/alerts.yml")?;
    promtool(&["check", "config"], "deploy/prometheus/prometheus.yml")
}

/// Proves: with several clusters in one Prometheus, each alert names its cluster, and none raises or hides one of another.
#[test]
fn alerts_tell_clusters_apart() -> anyhow::Result<()> {
    let line = python("tests/operations/deploy/clusters.py")?;
    let mut test = Command::new(&line[0]);
    let status = test.arg(&line[1]).arg(path(ALERTS)).status()?;
    ensure!(status.success(), "{test:?}");
    Ok(())
}

/// Proves: Prometheus accepts the query of each panel, and it reads only the metrics of the chosen cluster.
#[test]
fn every_panel_shows_one_cluster() -> anyhow::Result<()> {
    let dashboard: serde_json::Value = serde_json::from_str(&read(DASHBOARD)?)?;
    let panels = dashboard["panels"].as_array().context("no panels")?;
    let targets = panels.iter().flat_map(|panel| panel["targets"].as_array());
    let mut rules = Vec::new();
    for query in targets.flatten().flat_map(|target| target["expr"].as_str()) {
        let names = words(query).filter(|word| *word == "up" || is_metric(word));
        let chosen = query.matches("{triumvir_cluster=\"$cluster\"").count();
        ensure!(chosen > 0 && chosen == names.count(), "{query}");
        let query = query.replace("$__rate_interval", "1m");
        rules.push(serde_json::json!({"record": format!("panel:n{}", rules.len()), "expr": query}));
    }
    ensure!(rules.len() > 40, "found only {rules:?}");
    let file = tempfile::NamedTempFile::new()?;
    let groups = serde_json::json!({"groups": [{"name": "panels", "rules": rules}]});
    std::fs::write(&file, groups.to_string())?;
    promtool(&["check", "rules"], &file.path().to_string_lossy())
}

/// Proves: docs/run/alerts.md has a section for each alert, which links it, and tests/operations/deploy/alerts.yml a test.
#[test]
fn every_alert_has_a_section_and_a_test() -> anyhow::Result<()> {
    let (alerts, tests) = (read(ALERTS)?, read("tests/operations/deploy/alerts.yml")?);
    let page = read("docs/run/alerts.md")?;
    let names: Vec<_> = alerts
        .lines()
        .filter_map(|line| line.split_once("- alert: "))
        .collect();
    ensure!(names.len() > 5, "found only {names:?}");
    for (_, name) in names {
        let heading = format!("### {name}");
        ensure!(
            page.lines().any(|line| line == heading),
            "docs/run/alerts.md lacks {heading}"
        );
        let link = format!("alerts.md#{}\n", name.to_lowercase());
        ensure!(alerts.contains(&link), "{name} has no runbook_url");
        ensure!(
            tests.contains(&format!("alertname: {name}\n")),
            "no test of {name}"
        );
    }
    Ok(())
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
}

fn is_metric(word: &str) -> bool {
    word.starts_with("triumvir_") && word != "triumvir_cluster"
}

/// The names of our metrics in a text.
fn metrics(text: &str) -> BTreeSet<String> {
    let names = words(text).filter(|word| is_metric(word));
    names.map(str::to_owned).collect()
}

/// A shop whose replicas host `stock`, with an outbox for `events`.
async fn shop_with_outbox(setup: Setup, config: &Path) -> anyhow::Result<Shop> {
    let server = Shop::server(&[]).await?;
    let table = run(&["outbox", "table", "postgres"]).await?.stdout;
    let table: serde_json::Value = serde_json::from_str(&table)?;
    let table = table["sql"].as_str().context("no statement")?;
    server.psql("stock", &["set role app", table]).await?;
    let setup = setup.databases(Shop::urls(&server)).hosted(&["stock"]);
    let cluster = setup
        .replicas_with(&[
            "--outbox",
            "stock=events",
            "--config",
            &config.to_string_lossy(),
        ])
        .cluster()?;
    cluster.issue(Role::Client, "stock-outbox")?;
    let system = System::of(cluster)?;
    let mut shop = Shop { system, server };
    shop.system.restart_missing().await?;
    for participant in PARTICIPANTS {
        let words = "checked the prepared transactions";
        shop.wait_logged(participant, words).await?;
    }
    Ok(shop)
}

/// Proves: every metric that the alerts and the dashboard name exists in a running cluster.
#[tokio::test(flavor = "multi_thread")]
async fn every_metric_of_alerts_and_dashboard_exists() -> anyhow::Result<()> {
    let dashboard: serde_json::Value = serde_json::from_str(&read(DASHBOARD)?)?;
    let mut wanted = metrics(&read(ALERTS)?);
    wanted.extend(metrics(&dashboard["panels"].to_string()));
    ensure!(wanted.len() > 15, "found only {wanted:?}");
    let broker = Nats::start().await?;
    // An issuer that is down.
    let (config, port) = (tempfile::NamedTempFile::new()?, PortLease::take()?);
    let issuer = format!(
        "[issuer.company]\nurl = 'https://{}'\naudience = 'triumvir'\n\
         rule = [{{ claims = {{ groups = 'dba' }}, role = 'viewer' }}]\n",
        port.address()
    );
    std::fs::write(&config, issuer)?;
    let setup = Setup::new().database("events", broker.url());
    let mut shop = shop_with_outbox(setup, config.path()).await?;
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    shop.commit(txn).await?;
    let scan = triumvir_wire::v1::ResolveRequest {
        name: "db".to_owned(),
        scan: Some(Default::default()),
        ..Default::default()
    };
    shop.system.client.outside().resolve(scan).await?;
    shop.system.client.sagas().start("order/1", 1).await?;
    let stream = async_nats::jetstream::stream::Config::from("orders");
    let streams = async_nats::jetstream::new(async_nats::connect(broker.url()).await?);
    streams.create_stream(stream).await?;
    let publish = "commit --at events --publish orders --data 1";
    let published = shop.system.run(&Vec::from_iter(publish.split(' '))).await?;
    ensure!(published.status == Some(0), "{published:?}");
    // A refused call, because refusals are counted from the first one on.
    let refused = shop.system.run(&["cluster", "promote", "9"]).await?;
    refused.expect_error(5, "TV0038", Some("not-applied"))?;
    let waited_for = "all metrics of the alerts and the dashboard";
    let found = shop.system.cluster.wait_until(waited_for, async |cluster| {
        let mut missing = wanted.clone();
        for slot in cluster.slots() {
            let answer = get(slot.http_address(), "/metrics").await;
            let live = metrics(&answer.map_err(|error| error.to_string())?.body);
            missing.retain(|name| !live.contains(name));
        }
        match missing.is_empty() {
            true => Ok(()),
            false => Err(format!("missing: {missing:?}")),
        }
    });
    Ok(found.await?)
}

/// Unpacks an archive next to it. Returns the files by name, without the first folder of the archive.
pub(crate) fn unpack(archive: &Path) -> anyhow::Result<BTreeMap<String, String>> {
    let folder = archive.with_extension("unpacked");
    std::fs::create_dir(&folder)?;
    let mut tar = Command::new("tar");
    let status = tar
        .arg("-xzf")
        .arg(archive)
        .arg("-C")
        .arg(&folder)
        .status()?;
    ensure!(status.success(), "{tar:?} failed");
    let mut files = BTreeMap::new();
    let mut folders = vec![folder.join("triumvir-support")];
    let root = folders[0].clone();
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder)? {
            let path = entry?.path();
            if path.is_dir() {
                folders.push(path);
            } else {
                let name = path.strip_prefix(&root)?.to_string_lossy().into_owned();
                files.insert(name, std::fs::read_to_string(path)?);
            }
        }
    }
    Ok(files)
}

/// Proves: the support bundle has the settings, the metrics and the log of every process that answers, and the
/// error of one that does not. It has no keys and no values, not even from the log line about a refusal.
#[tokio::test(flavor = "multi_thread")]
async fn a_support_bundle_has_everything_but_the_data() -> anyhow::Result<()> {
    let mut system = System::start().await?;
    let committed = system
        .run(&["commit", "--at", "orders", "put:secret-key=secret-value"])
        .await?;
    ensure!(committed.status == Some(0), "{committed:?}");
    let refused = system
        .run(&["commit", "--at", "stock", "add:secret-key=-1,min=0"])
        .await?;
    ensure!(refused.status == Some(3), "{refused:?}");
    let (leader, followers) = system.roles().await?;
    system.wait_logged(&leader, "secret-key").await?;
    system.cluster.kill(&followers[0]).await?;

    let archive = system.cluster.folder().join("bundle.tar.gz");
    let written = system
        .run(&["support-bundle", &archive.to_string_lossy()])
        .await?;
    ensure!(written.status == Some(0), "{written:?}");
    let files = unpack(&archive)?;
    let names: Vec<_> = files.keys().collect();
    let count = |name: &str| names.iter().filter(|file| file.ends_with(name)).count();
    // Two replicas and two participants answer.
    for name in [
        "settings.toml",
        "metrics-1.txt",
        "metrics-2.txt",
        "log.txt",
        "version.txt",
    ] {
        ensure!(count(&format!("/{name}")) == 4, "{name}: {names:?}");
    }
    ensure!(
        count("/error.txt") == 1 && count("/locks.json") == 2,
        "{names:?}"
    );
    for (name, text) in &files {
        ensure!(
            !text.is_empty() && !text.contains("secret-"),
            "{name}: {text}"
        );
    }
    let logs = files.iter().filter(|(name, _)| name.ends_with("log.txt"));
    let decided = logs
        .filter(|(_, text)| text.contains("transaction decided"))
        .count();
    ensure!(decided == 1, "only the leader has decided");
    Ok(())
}

/// Receives one request, as an OpenTelemetry collector does, and returns its body.
async fn receive(collector: &TcpListener) -> anyhow::Result<serde_json::Value> {
    let (mut connection, _) = collector.accept().await?;
    let mut received = String::new();
    let mut buffer = vec![0; 1 << 16];
    loop {
        let read = connection.read(&mut buffer).await?;
        ensure!(read > 0, "the request is incomplete: {received}");
        received.push_str(std::str::from_utf8(&buffer[..read])?);
        let Some((head, body)) = received.split_once("\r\n\r\n") else {
            continue;
        };
        let length = head
            .lines()
            .find_map(|line| line.strip_prefix("content-length: "));
        if length.context("no length")?.parse() == Ok(body.len()) {
            connection
                .write_all(b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 2\r\n\r\n{}")
                .await?;
            return Ok(serde_json::from_str(body)?);
        }
    }
}

/// Checks that the collector receives a commit below the span `parent`, with the time of each participant.
async fn check_trace(collector: &TcpListener, parent: &str, txn: &str) -> anyhow::Result<()> {
    let received = tokio::time::timeout(std::time::Duration::from_secs(90), receive(collector));
    let document = received.await??;
    let spans = document["resourceSpans"][0]["scopeSpans"][0]["spans"].as_array();
    let spans = spans.with_context(|| format!("no spans: {document}"))?;
    let find = |name: &str| {
        let found = spans.iter().find(|span| span["name"] == name);
        found.with_context(|| format!("{name} is missing: {document}"))
    };
    let commit = find("triumvir commit")?;
    ensure!(commit["parentSpanId"] == parent, "{commit}");
    ensure!(commit.to_string().contains(txn), "{commit}");
    for name in ["prepare orders", "prepare stock", "record", "acknowledge"] {
        ensure!(
            find(name)?["parentSpanId"] == commit["spanId"],
            "{document}"
        );
    }
    ensure!(spans.len() == 5, "{document}");
    Ok(())
}

/// Proves: a commit whose caller has a sampled span appears below this span in the collector, with the time of each
/// participant. A commit without one does not. The package for Python passes on the span of its caller.
#[tokio::test(flavor = "multi_thread")]
async fn sampled_commits_are_traced() -> anyhow::Result<()> {
    let collector = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}/v1/traces", collector.local_addr()?);
    let setup = Setup::clear_text().replicas_with(&["--trace-endpoint", &url]);
    let system = System::start_with(setup).await?;
    let order = |key| {
        let transaction = system.client.transaction();
        transaction
            .at("orders", put(key, "book"))
            .at("stock", add("book", 1))
    };
    order("1").commit().await?;
    let parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let committed = order("2").trace_parent(parent).commit().await?;
    check_trace(&collector, "b7ad6b7169203331", &committed.txn.to_string()).await?;

    let line = python("tests/operations/deploy/traced.py")?;
    let replicas = system.cluster.replicas();
    let replicas: Vec<_> = replicas
        .map(|slot| slot.http_address().to_string())
        .collect();
    let mut program = Command::new(&line[0]);
    program
        .arg(&line[1])
        .env("PYTHONPATH", path("clients/python/client/src"))
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .env("TRIUMVIR_REPLICAS", replicas.join(","));
    let output = program.output()?;
    ensure!(output.status.success(), "{output:?}");
    let printed = String::from_utf8(output.stdout)?;
    let (span, txn) = printed.trim().split_once(' ').context(printed.clone())?;
    check_trace(&collector, span, txn).await
}

/// Proves: systemd starts a process again that a reload has ended before it could handle SIGHUP.
#[test]
fn each_unit_survives_an_early_reload() -> anyhow::Result<()> {
    let mut reloaded = 0;
    for unit in std::fs::read_dir(path("deploy/systemd"))? {
        let text = std::fs::read_to_string(unit?.path())?;
        if text.contains("\nExecReload=") {
            ensure!(text.contains("\nRestartForceExitStatus=SIGHUP\n"), "{text}");
            reloaded += 1;
        }
    }
    ensure!(reloaded > 0);
    Ok(())
}
