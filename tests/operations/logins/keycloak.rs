//! A real issuer, and a real browser.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use reqwest::StatusCode;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::Command;
use triumvir_client::put;
use triumvir_testkit::{PortLease, Process, ProcessGroup};
use triumvir_tests::{FIRST, Setup, System, path, python, wait_up_to};

use super::issuer::certificates;
use super::{RULES, answer, authority, client, https, url};

/// Each has a client of its name.
const ALGORITHMS: [&str; 9] = [
    "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA",
];
const SECRET: &str = "a secret & more";

struct Keycloak {
    process: Process,
    _group: ProcessGroup,
    _port: PortLease,
    folder: TempDir,
    url: String,
}

/// The realm as docs/run/tokens.md describes it.
fn realm(console: &str) -> Value {
    let mapper = |kind: &str, config: Value| json!({"name": kind, "protocol": "openid-connect", "protocolMapper": format!("oidc-{kind}-mapper"), "config": config});
    let groups = json!({"claim.name": "groups", "full.path": "false", "id.token.claim": "true", "access.token.claim": "true"});
    let groups = mapper("group-membership", groups);
    let audience = mapper(
        "audience",
        json!({"included.custom.audience": "triumvir", "access.token.claim": "true"}),
    );
    let mut clients = vec![json!({
        "clientId": "triumvir-console", "secret": SECRET, "redirectUris": [format!("{console}/console/callback")],
        "attributes": {"pkce.code.challenge.method": "S256"}, "protocolMappers": [groups],
    })];
    clients.push(json!({"clientId": "wiki", "secret": SECRET, "serviceAccountsEnabled": true, "protocolMappers": [groups]}));
    let mut users = Vec::new();
    for name in ALGORITHMS {
        clients.push(json!({
            "clientId": name, "secret": SECRET, "serviceAccountsEnabled": true, "protocolMappers": [groups, audience],
            "attributes": {"access.token.signed.response.alg": name},
        }));
        users.push(json!({"username": format!("service-account-{name}"), "enabled": true, "serviceAccountClientId": name, "groups": ["shop"]}));
    }
    for (name, group) in [("alice", "dba"), ("vera", "support"), ("sam", "sales")] {
        users.push(json!({
            "username": name, "enabled": true, "groups": [group], "firstName": name, "lastName": name,
            "email": format!("{name}@example.com"), "credentials": [{"type": "password", "value": name}],
        }));
    }
    let groups = ["dba", "support", "shop", "sales"].map(|name| json!({"name": name}));
    json!({"realm": "company", "enabled": true, "accessTokenLifespan": 3600, "groups": groups, "clients": clients, "users": users})
}

impl Keycloak {
    async fn start(console: &str) -> anyhow::Result<Self> {
        let (folder, port, group) = (certificates()?, PortLease::take()?, ProcessGroup::new()?);
        let fetched = std::fs::read_dir(path("target/jars/keycloak"))
            .context("run `cargo xtask test NAME`")?;
        let mut files = fetched.flatten().map(|file| file.path());
        let archive = files.find(|file| file.extension().is_some_and(|end| end == "gz"));
        let mut tar = Command::new("tar");
        tar.args(["--strip-components=1", "-xzf"])
            .arg(archive.context("no archive")?);
        ensure!(tar.current_dir(&folder).status().await?.success());
        std::fs::create_dir_all(folder.path().join("data/import"))?;
        std::fs::write(
            folder.path().join("data/import/company-realm.json"),
            realm(console).to_string(),
        )?;

        let mut server = Command::new(folder.path().join("bin/kc.sh"));
        server.args([
            "start",
            "--import-realm",
            "--db=dev-mem",
            "--cache=local",
            "--http-host=127.0.0.1",
        ]);
        server.arg(format!("--hostname=https://{}", port.address()));
        server.arg(format!("--https-port={}", port.address().port()));
        for (option, file) in [
            ("certificate-file", "tls.crt"),
            ("certificate-key-file", "tls.key"),
        ] {
            server.arg(format!(
                "--https-{option}={}",
                folder.path().join(file).display()
            ));
        }
        server.env("JAVA_OPTS_APPEND", "-XX:TieredStopAtLevel=1");
        let this = Self {
            process: Process::spawn(&mut server, &group, &folder.path().join("log"))?,
            url: format!("https://{}/realms/company", port.address()),
            _group: group,
            _port: port,
            folder,
        };
        let has_started = async || Ok(this.token("wiki").await);
        let ready = wait_up_to(Duration::from_secs(420), "Keycloak", has_started).await;
        ready.with_context(|| std::fs::read_to_string(this.file("log")).unwrap_or_default())?;
        Ok(this)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    async fn token(&self, client: &str) -> anyhow::Result<String> {
        let form = [
            ("grant_type", "client_credentials"),
            ("client_id", client),
            ("client_secret", SECRET),
        ];
        let request = https(&[&self.file("ca.crt")], None)?
            .post(format!("{}/protocol/openid-connect/token", self.url));
        let (_, body) = answer(request.form(&form).send().await?).await?;
        Ok(body["access_token"]
            .as_str()
            .with_context(|| body.to_string())?
            .to_owned())
    }
}

/// Proves: applications commit with Keycloak's tokens in every algorithm, and people use the console after its login
/// page. Tokens go on working when Keycloak is gone.
#[tokio::test(flavor = "multi_thread")]
async fn applications_and_people_log_in_at_keycloak() -> anyhow::Result<()> {
    let settings = tempfile::tempdir()?;
    let [file, key, secret, token] =
        ["server.toml", "key", "secret", "token"].map(|name| settings.path().join(name));
    let setup = Setup::new().replicas_with(&["--config", &file.to_string_lossy()]);
    let mut system = System::of(setup.cluster()?)?;
    let console = url(&system, &FIRST, "")?;
    let mut keycloak = Keycloak::start(&console).await?;
    let (issuer, trusted) = (&keycloak.url, keycloak.file("ca.crt"));
    let tables = format!(
        "[issuer.company]\nurl = {issuer:?}\naudience = 'triumvir'\nca_file = {trusted:?}\n{RULES}\n\
         [console]\nurl = {console:?}\nissuer = 'company'\nclient_id = 'triumvir-console'\n\
         client_secret_file = {secret:?}\nsession_key_file = {key:?}\n"
    );
    std::fs::write(&file, tables)?;
    std::fs::write(&key, "k".repeat(32))?;
    std::fs::write(&secret, SECRET)?;
    std::fs::copy(authority(&system)?, settings.path().join("ca.crt"))?;
    system.restart_missing().await?;
    system
        .wait_level(triumvir_wire::versions::feature_level_max())
        .await?;

    let commit = async |key: &str| {
        let web = client(&system, settings.path())?;
        anyhow::Ok(
            web.transaction()
                .at("orders", put(key, "b"))
                .commit()
                .await
                .map(drop)?,
        )
    };
    for algorithm in ALGORITHMS {
        std::fs::write(&token, keycloak.token(algorithm).await?)?;
        commit(algorithm).await.context(algorithm)?;
    }
    let foreign = https(&[&authority(&system)?], None)?.get(format!("{console}/v1/cluster"));
    let foreign = foreign
        .bearer_auth(keycloak.token("wiki").await?)
        .send()
        .await?;
    ensure!(foreign.status() == StatusCode::UNAUTHORIZED);

    let line = python("tests/operations/logins/browser.py")?;
    let browser = Command::new(&line[0])
        .arg(&line[1])
        .args([&console, issuer])
        .output()
        .await?;
    ensure!(
        browser.status.success(),
        "{}",
        String::from_utf8_lossy(&browser.stderr)
    );
    let audit = system.client.audit().await?;
    let drains: Vec<_> = audit
        .iter()
        .filter(|one| one.action.contains("drain"))
        .collect();
    let is_hers = drains[0]
        .by
        .starts_with("spiffe://testkit/operator/alice;company;");
    ensure!(
        drains.len() == 1 && drains[0].action == "at stock: drain" && is_hers,
        "{audit:?}"
    );

    std::fs::write(&token, keycloak.token("RS256").await?)?;
    keycloak.process.signal(nix::sys::signal::Signal::SIGKILL)?;
    keycloak.process.wait().await?;
    commit("without the issuer").await
}
