//! Callers with tokens, viewers, revocations, and the console behind a login.

mod console;
mod issuer;
mod keycloak;
mod keys;
mod refusals;
mod revocation;
mod tokens;
mod vendors;
mod viewer;

use std::path::{Path, PathBuf};

use anyhow::ensure;
use reqwest::redirect::Policy;
use reqwest::{Response, StatusCode};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use serde_json::{Value, json};
use triumvir_client::{Client, Credentials};
use triumvir_testkit::ProcessName;
use triumvir_tests::{CommandOutput, DEADLINE, Setup, System, run};
use triumvir_transport::Role;

use self::issuer::Issuer;

const RULES: &str = r#"
[[issuer.company.rule]]
claims = { groups = "dba" }
role = "operator"

[[issuer.company.rule]]
claims = { groups = "support" }
role = "viewer"

[[issuer.company.rule]]
claims = { groups = "shop" }
role = "client"
limits = ["orders"]
"#;

/// A cluster that accepts the tokens of an issuer.
struct Company {
    system: System,
    issuer: Issuer,
}

impl Company {
    async fn start() -> anyhow::Result<Self> {
        Self::start_with(Setup::new(), Issuer::start().await?, "").await
    }

    /// `more` follows the issuer in the replicas' configuration file.
    async fn start_with(setup: Setup, issuer: Issuer, more: &str) -> anyhow::Result<Self> {
        let file = issuer.write("server.toml", &format!("{}{RULES}{more}", issuer.table()))?;
        let setup = setup.replicas_with(&["--config", &file.to_string_lossy()]);
        let system = System::start_with(setup).await?;
        Ok(Self { system, issuer })
    }

    /// The claims of a token for `name`, who is in `group`.
    fn claims(&self, name: &str, group: &str) -> Value {
        self.issuer.claims(name, group)
    }

    fn token(&self, name: &str, group: &str) -> String {
        self.issuer.sign(&self.claims(name, group))
    }

    /// A directory of credentials with `token`. A second call replaces the token.
    fn directory(&self, name: &str, token: &str) -> anyhow::Result<PathBuf> {
        let directory = self.system.cluster.folder().join(format!("bearer-{name}"));
        std::fs::create_dir_all(&directory)?;
        std::fs::copy(authority(&self.system)?, directory.join("ca.crt"))?;
        std::fs::write(directory.join("new"), token)?;
        std::fs::rename(directory.join("new"), directory.join("token"))?;
        Ok(directory)
    }

    fn client(&self, name: &str, group: &str) -> anyhow::Result<Client> {
        client(
            &self.system,
            &self.directory(name, &self.token(name, group))?,
        )
    }

    fn url(&self, replica: &ProcessName, path: &str) -> anyhow::Result<String> {
        url(&self.system, replica, path)
    }

    /// Reads the status over HTTP.
    async fn call(
        &self,
        replica: &ProcessName,
        token: &str,
    ) -> anyhow::Result<(StatusCode, Value)> {
        let request =
            https(&[&authority(&self.system)?], None)?.get(self.url(replica, "/v1/cluster")?);
        answer(request.bearer_auth(token).send().await?).await
    }
}

fn authority(system: &System) -> anyhow::Result<PathBuf> {
    Ok(system
        .cluster
        .issue(Role::Operator, "testkit")?
        .join("ca.crt"))
}

fn url(system: &System, replica: &ProcessName, path: &str) -> anyhow::Result<String> {
    Ok(format!(
        "https://{}{path}",
        system.cluster.slot(replica)?.https_address()
    ))
}

fn client(system: &System, credentials: &Path) -> anyhow::Result<Client> {
    let replicas = system.cluster.addresses();
    let builder = Client::builder().replicas(replicas.iter().map(ToString::to_string));
    Ok(builder
        .credentials(Credentials::load(credentials)?)
        .timeout(DEADLINE)
        .build()?)
}

/// Runs a command with these credentials.
async fn run_as(
    system: &System,
    credentials: &Path,
    line: &[&str],
) -> anyhow::Result<CommandOutput> {
    let options = system.cluster.command_options()?;
    let own = [
        "--timeout",
        "90s",
        "--replicas",
        &options[1],
        "--tls",
        &credentials.to_string_lossy(),
    ];
    run(&[&own, line].concat()).await
}

/// What a command that must succeed has printed.
fn printed(output: CommandOutput) -> anyhow::Result<Value> {
    ensure!(output.status == Some(0), "{output:?}");
    Ok(serde_json::from_str(&output.stdout)?)
}

/// An HTTPS client that trusts these CAs, and presents the certificate in a directory, or none.
fn https(authorities: &[&Path], certificate: Option<&Path>) -> anyhow::Result<reqwest::Client> {
    let mut roots = RootCertStore::empty();
    for file in authorities {
        roots.add(CertificateDer::from_pem_file(file)?)?;
    }
    let tls = ClientConfig::builder_with_provider(issuer::provider())
        .with_safe_default_protocol_versions()?;
    let tls = tls.with_root_certificates(roots);
    let tls = match certificate {
        Some(directory) => tls.with_client_auth_cert(
            vec![CertificateDer::from_pem_file(directory.join("tls.crt"))?],
            PrivateKeyDer::from_pem_file(directory.join("tls.key"))?,
        )?,
        None => tls.with_no_client_auth(),
    };
    let client = reqwest::Client::builder()
        .tls_backend_preconfigured(tls)
        .no_proxy();
    Ok(client.redirect(Policy::none()).timeout(DEADLINE).build()?)
}

async fn answer(response: Response) -> anyhow::Result<(StatusCode, Value)> {
    let (status, text) = (response.status(), response.text().await?);
    Ok((status, serde_json::from_str(&text).unwrap_or(json!(text))))
}

/// Reads a stream of events until the server ends it.
async fn read_to_end(mut events: Response) -> anyhow::Result<()> {
    ensure!(events.status() == StatusCode::OK, "{events:?}");
    while events.chunk().await?.is_some() {}
    Ok(())
}
