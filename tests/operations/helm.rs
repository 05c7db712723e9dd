//! What the Helm chart renders, and which values it refuses. The long tests in `kubernetes` install it.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, ensure};
use triumvir_tests::{path, python};

const CHART: &str = "deploy/helm/triumvir";
const EVERYTHING: &str = "--values=tests/operations/helm/everything.yaml";
const HOSTED: &str = "--values=tests/operations/helm/hosted.yaml";
const PLATFORM: &str = "--values=tests/operations/helm/platform.yaml";
const IMAGE: &str = "--set=image.repository=triumvir";

/// Each is a change of everything.yaml, with a part of the error.
#[rustfmt::skip]
const REFUSED: &[(&str, &str)] = &[
    ("replicaCount=3", "replicaCount"),
    ("image.repository=", "image.repository is required"),
    ("cluster=Shop/1", "cluster"),
    ("replicas.b=null", "replicas"),
    ("replicas.a.id=0", "minimum"),
    ("replicas.d.zone=north", "id"),
    ("replicas.a.id=7,replicas.d.id=7", "the same id 7"),
    ("replicas.a.id=2,replicas.b.id=1", "belongs to the place b"),
    ("restore.from=backup,replicas.a.id=4", "replicas.b.id: after a restore"),
    ("replicas.d.id=4", "give a zone to all replicas or to none"),
    ("storage.size=10", "size"),
    ("databases.orders.port=7601", "Remove this value"),
    ("databases.orders.url=postgres://db/orders", "url"),
    ("databases.orders.settings.url_file=a", "the chart sets this key"),
    ("databases.Big.urlSecret.name=a,databases.Big.urlSecret.key=b", "Big"),
    ("participants.orders.kind=kv", "in both databases and participants"),
    ("participants.my-cache.kind=kv", "would share the secret"),
    ("participants.events.kind=pigeon", "kind"),
    ("participants.Bus.kind=nats", "lowercase"),
    ("participants.bus.kind=nats", "either url or urlSecret"),
    ("participants.bus.kind=nats,participants.bus.url=nats://bus", "journal is required"),
    ("participants.events.journal=stock", "one of databases"),
    ("participants.stock.journal=orders", "does not apply to the kind postgres"),
    ("participants.b.kind=nats,participants.b.url=nats://b,participants.b.journal=orders,participants.b.copies=2", "each replica runs one copy"),
    ("settings.participant.b.kind=nats", "the chart sets this key"),
    ("sidecars[0].name=proxy", "image"),
    ("volumes[0].name=v,volumes[0].secret.secretName=shop-triumvir-ca", "which other pods must not hold"),
    ("participants.events.urlSecret=null,participants.events.url=nats://a:b@bus", "url"),
    ("participants.events.settings.secret=whsec_a", "secret_file"),
    ("participants.My_cache.copies=2", "does not apply to the kind kv"),
    ("settings.insecure=true", "settings.insecure: the chart sets this key"),
    ("secrets={shop-triumvir-replica-2}", "which other pods must not hold"),
    ("tls.certManager.enabled=false", "tls.certManager has settings"),
    ("issuers.company.url=http://login.test", "url"),
    ("issuers.company.rules[0].role=admin", "role"),
    ("issuers.pods.rules[0].role=viewer", "only the role client has limits"),
    ("issuers.pods.keysUrl=https://login.test", "the keys come from the API server"),
    ("console.url=https://console.test/path", "url"),
    ("console.issuer=nobody", "must name one of issuers"),
    ("console.issuer=pods", "people cannot log in"),
    ("console.clientId=triumvir", "must differ"),
    ("console.settings.client_secret=a", "set console.clientSecret"),
    ("issuers.company.rules[0].claims.sub=1082345678901234567", "sub"),
    ("console.enabled=false", "needs console.enabled"),
    ("console.ingress.caSecret=shop-triumvir-operator-alice", "has a key"),
    ("networkPolicy.monitoring=null", "monitoring"),
    ("backup.schedule=hourly", "schedule"),
];

/// `cargo xtask test NAME` installs it.
pub(crate) fn program() -> PathBuf {
    path("target/conda/kubernetes-helm/bin/helm")
}

fn helm(args: &[&str]) -> anyhow::Result<String> {
    let mut helm = Command::new(program());
    // It must not find a cluster of the developer.
    let output = helm.env_clear().current_dir(path("")).args(args).output();
    let output = output.context("cannot start helm: run `cargo xtask test helm::`")?;
    let (stdout, stderr) = (String::from_utf8(output.stdout)?, output.stderr);
    let stderr = String::from_utf8_lossy(&stderr);
    ensure!(output.status.success(), "{stdout}{stderr}");
    Ok(stdout)
}

fn render(release: &str, args: &[&str]) -> anyhow::Result<String> {
    helm(&[&["template", release, CHART, "--namespace=shop"], args].concat())
}

/// Proves: the chart passes Helm's lints, has the workspace's version, and renders the same from its archive.
#[test]
fn the_chart_is_clean_and_complete() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let place = folder.path().to_string_lossy();
    helm(&["package", CHART, "--destination", &place])?;
    let version = env!("CARGO_PKG_VERSION");
    let archive = format!("{place}/triumvir-{version}.tgz");
    for values in [IMAGE, HOSTED, EVERYTHING] {
        helm(&["lint", "--strict", CHART, values])?;
        let rendered = helm(&["template", "shop", &archive, "--namespace=shop", values])?;
        ensure!(rendered == render("shop", &[values])?);
        ensure!(rendered.contains(&format!("image: \"triumvir:{version}\"")));
    }
    Ok(())
}

/// Proves: each object of the chart has only fields that Kubernetes knows, with values of the right type.
#[test]
fn the_objects_fit_their_schemas() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let rendered = directory.path().join("rendered.yaml");
    // The objects of cert-manager have no schema here. The long tests check them against their definitions.
    let usual = [HOSTED, "--set=tls.certManager.enabled=false"];
    let usual = [&usual[..], &["--set-json=tls.certManager.operators=[]"]].concat();
    let restore = "--set=restore.from=backup,replicas.a.id=11,replicas.b.id=12,replicas.c.id=13";
    for values in [&usual[..], &[IMAGE, restore]] {
        std::fs::write(&rendered, render("shop", values)?)?;
        // `cargo xtask test NAME` installs it.
        let mut validate = Command::new(path("target/python/bin/kubernetes-validate"));
        let output = validate.arg("--strict").arg(&rendered).output()?;
        ensure!(output.status.success(), "{validate:?}: {output:?}");
    }
    Ok(())
}

/// Proves: a copy of the chart's directory works as a dependency that a parent chart turns on and off.
#[test]
fn a_copy_is_a_dependency_of_another_chart() -> anyhow::Result<()> {
    let parent = tempfile::tempdir()?;
    let charts = parent.path().join("charts");
    std::fs::create_dir(&charts)?;
    let mut copy = Command::new("cp");
    ensure!(
        copy.arg("-RP")
            .arg(path(CHART))
            .arg(charts)
            .status()?
            .success()
    );
    let chart = "apiVersion: v2\nname: shop\nversion: 1.0.0\n\
        dependencies: [{name: triumvir, version: '*', condition: triumvir.enabled}]\n";
    std::fs::write(parent.path().join("Chart.yaml"), chart)?;
    for (values, replicas) in [
        ("enabled: false", 0),
        ("enabled: true", 3),
        ("singleReplica: true", 1),
    ] {
        let values = format!("triumvir: {{image: {{repository: triumvir}}, {values}}}");
        std::fs::write(parent.path().join("values.yaml"), &values)?;
        let rendered = helm(&["template", "shop", &parent.path().to_string_lossy()])?;
        let found = rendered.matches("kind: StatefulSet").count();
        ensure!(found == replicas, "{values}: {found}");
    }
    Ok(())
}

/// Proves: a platform's values reach the replicas, and its affinity is added to that of the chart.
#[test]
fn the_values_of_a_platform_are_added() -> anyhow::Result<()> {
    let rendered = render("shop", &[HOSTED, PLATFORM])?;
    for (text, times) in [
        (r#""Exists"},{"key":"topology.kubernetes.io/zone""#, 3),
        (r#""topologyKey":"rack"},{"labelSelector""#, 3),
        (r#""name":"proxy","restartPolicy":"Always""#, 3),
        (r#"serviceAccountName: "coordinator""#, 3),
        (r#"annotations: {"role":"databases"}"#, 1),
        (r#"type: "LoadBalancer""#, 1),
        ("port: 7401, appProtocol: tls", 3),
    ] {
        ensure!(
            rendered.matches(text).count() == times,
            "{text}: {rendered}"
        );
    }
    Ok(())
}

/// Proves: wrong values are refused with an error that names the mistake.
#[test]
fn wrong_values_are_refused() -> anyhow::Result<()> {
    render("shop", &[EVERYTHING])?;
    for (change, words) in REFUSED {
        let refused = render("shop", &[EVERYTHING, "--set", change]).err();
        let refused = refused.with_context(|| format!("{change} passes"))?;
        ensure!(refused.to_string().contains(words), "{change}: {refused}");
    }
    let long = render(&"a".repeat(29), &[IMAGE]).err();
    ensure!(long.is_some_and(|error| error.to_string().contains("at most 28")));
    Ok(())
}

/// Proves: each object of a release has the release's name in its own name, and in each of its selectors.
#[test]
fn releases_do_not_collide() -> anyhow::Result<()> {
    let rendered = render("mine", &[EVERYTHING])?;
    let objects: Vec<_> = rendered.split("\nmetadata:\n").skip(1).collect();
    ensure!(objects.len() > 30, "{rendered}");
    for object in objects {
        ensure!(object.starts_with("  name: mine-triumvir"), "{object}");
    }
    let own = "app.kubernetes.io/instance: \"mine\"";
    for selector in rendered.split("elector:\n").skip(1) {
        let is_own = selector.lines().take(3).any(|line| line.trim() == own);
        ensure!(is_own, "{selector}");
    }
    Ok(())
}

/// Proves: the rules of two releases in one Prometheus raise each alert once, for their own cluster.
#[test]
fn each_release_alerts_about_its_own_cluster() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let line = python("tests/operations/deploy/clusters.py")?;
    let mut test = Command::new(&line[0]);
    test.arg(&line[1]);
    for cluster in ["east", "west"] {
        let values = format!("--set=cluster={cluster},monitoring.prometheusRule.enabled=true");
        let only = "--show-only=templates/monitoring.yaml";
        let rendered = render(cluster, &[IMAGE, &values, only])?;
        let (_, rules) = rendered.split_once("\nspec:\n").context("no rules")?;
        let file = folder.path().join(format!("{cluster}.yml"));
        std::fs::write(&file, rules)?;
        test.arg(file);
    }
    ensure!(test.status()?.success(), "{test:?}");
    Ok(())
}
