//! Compares the rate of commits with a token and with a certificate, over gRPC and over HTTPS. Both take turns on one
//! cluster. Its participants are key-value stores, so that no database hides a difference. Prints one line of JSON.

#[expect(dead_code, reason = "only the rate is compared")]
mod closed_loop;

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::ensure;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clap::Parser;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};
use triumvir_client::{Client, Credentials, draw_txn, put};
use triumvir_testkit::{Cluster, ClusterConfig, Encryption, ProcessName};
use triumvir_transport::Role;

use crate::closed_loop::Times;

const PARTICIPANTS: [&str; 2] = ["orders", "stock"];
/// The speed of a machine drifts, so the turns are short.
const TURN: Times = Times {
    seconds: 1,
    warmup: 0,
};

/// Measures what a token costs.
#[derive(Parser)]
struct Args {
    /// The `triumvir` binary.
    #[arg(long)]
    triumvir: PathBuf,
    #[arg(long, default_value_t = 64)]
    clients: usize,
    /// How many turns of a second each has.
    #[arg(long, default_value_t = 31, value_parser = clap::value_parser!(u8).range(1..))]
    pairs: u8,
}

#[derive(Clone)]
enum Way {
    Grpc(Client),
    /// With the address of the leader, and the token if there is one.
    Https(reqwest::Client, String, Option<String>),
}

/// A client, and the key that it writes.
struct Writer(Way, String);

impl closed_loop::Client for Writer {
    async fn operate(&mut self) -> anyhow::Result<()> {
        let (Self(way, key), [orders, stock]) = (&*self, PARTICIPANTS);
        match way {
            Way::Grpc(client) => {
                let order = client.transaction().at(orders, put(key.clone(), "a"));
                order.at(stock, put(key.clone(), "a")).commit().await?;
            }
            Way::Https(client, leader, token) => {
                let part =
                    |at| json!({"at": at, "operations": [{"put": {"key": key, "value": "a"}}]});
                let request =
                    client.post(format!("{leader}/v1/transactions/{}/commit", draw_txn()));
                let request = token
                    .iter()
                    .fold(request, reqwest::RequestBuilder::bearer_auth);
                let request = request.header("content-type", "application/json");
                let answer = request
                    .body(json!({"parts": PARTICIPANTS.map(part)}).to_string())
                    .send()
                    .await?;
                let (status, text) = (answer.status(), answer.text().await?);
                ensure!(status.is_success(), "{text}");
            }
        }
        Ok(())
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let (args, folder) = (Args::parse(), tempfile::tempdir()?);
    let (settings, token) = issuer(folder.path())?;
    let mut config = ClusterConfig::new(&args.triumvir).with_participants(PARTICIPANTS);
    config.encryption = Encryption::Required;
    config.replica_args = vec!["--config".into(), settings.into()];
    let mut cluster = Cluster::start(config).await?;
    let leader = ProcessName::Replica(cluster.wait_leader().await?);
    let leader = format!("https://{}", cluster.slot(&leader)?.https_address());
    let (own, file) = (
        cluster.issue(Role::Client, "web")?,
        folder.path().join("token"),
    );
    std::fs::write(&file, &token)?;
    let grpc = |credentials| {
        let builder =
            Client::builder().replicas(cluster.addresses().iter().map(ToString::to_string));
        builder.credentials(credentials).build().map(Way::Grpc)
    };
    let grpc = [
        grpc(Credentials::load(&own)?)?,
        grpc(Credentials::with_token(&own, file)?)?,
    ];
    let https = [
        https(&own, &leader, None)?,
        https(&own, &leader, Some(token))?,
    ];
    let line = json!({"grpc": compare(grpc, &args).await?, "https": compare(https, &args).await?});
    Ok(writeln!(std::io::stdout(), "{line}")?)
}

/// Writes the settings for an issuer. Returns their file, and a token of the usual size.
fn issuer(folder: &Path) -> anyhow::Result<(PathBuf, String)> {
    let key = Ed25519KeyPair::from_seed_unchecked(&draw_txn().to_string().as_bytes()[..32]);
    let key = key.map_err(|error| anyhow::anyhow!("{error}"))?;
    let (keys, settings) = (folder.join("keys.json"), folder.join("server.toml"));
    let public =
        json!({"kty": "OKP", "crv": "Ed25519", "x": URL_SAFE_NO_PAD.encode(key.public_key())});
    std::fs::write(&keys, json!({"keys": [public]}).to_string())?;
    let table =
        format!("[issuer.bench]\nurl = 'bench'\naudience = 'triumvir'\nkeys_file = {keys:?}\n");
    std::fs::write(
        &settings,
        table + "rule = [{ claims = { sub = 'web' }, role = 'client' }]",
    )?;
    let ends = SystemTime::UNIX_EPOCH.elapsed()?.as_secs() + 3600;
    let claims = json!({"iss": "bench", "aud": "triumvir", "sub": "web", "exp": ends, "more": "x".repeat(700)});
    let [header, claims] =
        [json!({"alg": "EdDSA"}), claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
    let signature = URL_SAFE_NO_PAD.encode(key.sign(format!("{header}.{claims}").as_bytes()));
    Ok((settings, format!("{header}.{claims}.{signature}")))
}

/// Without a token, it presents the certificate in `own`.
fn https(own: &Path, leader: &str, token: Option<String>) -> anyhow::Result<Way> {
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(own.join("ca.crt"))?)?;
    #[expect(deprecated, reason = "the note is about quantum computers")]
    let provider = rustls::crypto::ring::default_provider().into();
    let tls = rustls::ClientConfig::builder_with_provider(provider);
    let tls = tls
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots);
    let tls = match token {
        Some(_) => tls.with_no_client_auth(),
        None => tls.with_client_auth_cert(
            vec![CertificateDer::from_pem_file(own.join("tls.crt"))?],
            PrivateKeyDer::from_pem_file(own.join("tls.key"))?,
        )?,
    };
    let client = reqwest::Client::builder()
        .tls_backend_preconfigured(tls)
        .no_proxy()
        .build()?;
    Ok(Way::Https(client, leader.to_owned(), token))
}

/// The first way has a certificate, and the second a token. Each pair begins with the other one.
async fn compare(ways: [Way; 2], args: &Args) -> anyhow::Result<Value> {
    let mut pairs = Vec::new();
    for pair in 0..=usize::from(args.pairs) {
        let mut rates = [0.0; 2];
        for at in [pair % 2, 1 - pair % 2] {
            let writers = (0..args.clients).map(|key| Writer(ways[at].clone(), key.to_string()));
            rates[at] = closed_loop::run(writers.collect(), TURN).await?.per_second;
        }
        pairs.push(rates);
    }
    // The first pair is the warmup.
    let quartiles = |figure: fn(&[f64; 2]) -> f64| {
        let mut all: Vec<_> = pairs[1..].iter().map(figure).collect();
        all.sort_by(f64::total_cmp);
        [1, 2, 3].map(|quarter| all[all.len() * quarter / 4])
    };
    Ok(json!({
        "certificate_per_second": quartiles(|rates| rates[0])[1],
        "token_per_second": quartiles(|rates| rates[1])[1],
        "ratio_quartiles": quartiles(|rates| rates[1] / rates[0]),
    }))
}
