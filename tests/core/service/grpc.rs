//! A gRPC service that answers as each request tells it to.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex};

use anyhow::{bail, ensure};
use rustls::pki_types::PrivatePkcs8KeyDer;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tonic::metadata::MetadataMap;
use tonic::transport::server::TcpIncoming;
use tonic::{Code, Request, Response, Status};
use triumvir_client::{AbortCause, CommitError, Transaction, TxnId, draw_txn, put, request};
use triumvir_tests::{Setup, System, wait};
use triumvir_wire::participant::participant_server::{Participant, ParticipantServer};
use triumvir_wire::participant::prepare_response::Vote;
use triumvir_wire::participant::{self as v1};

use super::till::{PAYMENTS, SECRET};

/// A call with its transaction, its method and its metadata.
type Call = (String, &'static str, MetadataMap);

#[derive(Clone, Default)]
struct Scripted(Arc<Mutex<Vec<Call>>>);

impl Scripted {
    fn start() -> anyhow::Result<(Self, SocketAddr)> {
        let (service, incoming) = (Self::default(), TcpIncoming::bind("127.0.0.1:0".parse()?)?);
        let address = incoming.local_addr()?;
        let server = tonic::transport::Server::builder();
        tokio::spawn(server.serve_with_incoming(ParticipantServer::new(service.clone()), incoming));
        Ok((service, address))
    }

    /// Returns whether this is the first such call.
    fn note(&self, txn: &str, method: &'static str, metadata: &MetadataMap) -> bool {
        let mut calls = self.0.lock().unwrap();
        let is_first = !calls.iter().any(|call| call.0 == txn && call.1 == method);
        calls.push((txn.to_owned(), method, metadata.clone()));
        is_first
    }

    /// Waits for the second call of `last`, which is the first to succeed.
    async fn wait_ended(&self, txn: TxnId, last: &str) -> anyhow::Result<()> {
        wait(last, async || {
            let calls = self.0.lock().unwrap();
            let own = calls.iter().filter(|call| call.0 == txn.to_string());
            let ends: Vec<_> = own
                .map(|call| call.1)
                .skip_while(|it| *it == "prepare")
                .collect();
            ensure!(ends.iter().all(|end| *end == last), "{ends:?}");
            Ok((ends.len() >= 2).then_some(()).ok_or(ends))
        })
        .await
    }
}

#[tonic::async_trait]
impl Participant for Scripted {
    async fn prepare(
        &self,
        call: Request<v1::PrepareRequest>,
    ) -> Result<Response<v1::PrepareResponse>, Status> {
        let is_first = self.note(&call.get_ref().transaction, "prepare", call.metadata());
        let script: Value = serde_json::from_str(&call.get_ref().request).unwrap();
        let status = script["always"]
            .as_i64()
            .or(script["first"].as_i64().filter(|_| is_first));
        if let Some(code) = status {
            return Err(Status::new((code as i32).into(), "as scripted"));
        }
        let yes = |result: String| Some(Vote::Yes(v1::Yes { result }));
        let vote = match script.as_str() {
            Some("no") => Some(Vote::No(v1::No {
                word: "sold-out".to_owned(),
                text: "none left".to_owned(),
                retryable: false,
            })),
            Some("slow") => std::future::pending().await,
            Some("empty") => None,
            Some("not-json") => yes("{".to_owned()),
            Some("huge") => yes("1".repeat(3 << 20)),
            _ => yes(r#"{"left":3}"#.to_owned()),
        };
        Ok(Response::new(v1::PrepareResponse { vote }))
    }

    async fn commit(
        &self,
        call: Request<v1::CommitRequest>,
    ) -> Result<Response<v1::CommitResponse>, Status> {
        match self.note(&call.get_ref().transaction, "commit", call.metadata()) {
            true => Err(Status::failed_precondition("not yet")),
            false => Ok(Response::new(v1::CommitResponse {})),
        }
    }

    async fn abort(
        &self,
        call: Request<v1::AbortRequest>,
    ) -> Result<Response<v1::AbortResponse>, Status> {
        match self.note(&call.get_ref().transaction, "abort", call.metadata()) {
            true => Err(Status::not_found("not yet")),
            false => Ok(Response::new(v1::AbortResponse {})),
        }
    }
}

fn setup(url: String) -> Setup {
    Setup::new()
        .replicas_with(&["--vote-timeout", "1m"])
        .database(PAYMENTS, url)
}

fn order(system: &System, txn: TxnId, script: Value) -> Transaction {
    let order = system.client.transaction().id(txn);
    order
        .at("orders", put(txn.to_string(), "book"))
        .at(PAYMENTS, request(script))
}

async fn aborted(system: &System, txn: TxnId, script: Value) -> anyhow::Result<AbortCause> {
    match order(system, txn, script).commit().await {
        Err(CommitError::Aborted { cause, .. }) => Ok(cause),
        other => bail!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_call_has_a_deadline_a_signature_and_the_span_of_the_client() -> anyhow::Result<()> {
    const SPAN: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let (service, address) = Scripted::start()?;
    let setup = setup(format!("grpc://{address}")).environment("TRIUMVIR_SECRET", SECRET);
    let (system, txn) = (System::start_with(setup).await?, draw_txn());
    let committed = order(&system, txn, json!(1))
        .trace_parent(SPAN)
        .commit()
        .await?;
    assert_eq!(committed.results.raw(PAYMENTS).unwrap(), r#"{"left":3}"#);
    service.wait_ended(txn, "commit").await?;
    let key = ring::hmac::Key::new(
        ring::hmac::HMAC_SHA256,
        "0123456789abcdef".repeat(2).as_bytes(),
    );
    for (_, method, metadata) in service.0.lock().unwrap().iter() {
        let value = |name| metadata.get(name).unwrap().to_str().unwrap();
        assert_eq!(
            (value("traceparent"), value("grpc-timeout")),
            (SPAN, "10000000u")
        );
        let body = if *method == "prepare" { "1" } else { "" };
        let signed = format!(
            "{txn}/{PAYMENTS}/{method}.{}.{body}",
            value("webhook-timestamp")
        );
        let signature = base64::Engine::encode(
            &base64::prelude::BASE64_STANDARD,
            ring::hmac::sign(&key, signed.as_bytes()),
        );
        assert_eq!(value("webhook-signature"), format!("v1,{signature}"));
    }
    Ok(())
}

/// Proves: the table of docs/use/grpc-services.md.
#[tokio::test(flavor = "multi_thread")]
async fn each_status_has_its_stated_meaning() -> anyhow::Result<()> {
    let (service, address) = Scripted::start()?;
    let system = System::start_with(setup(format!("grpc://{address}"))).await?;
    let txn = draw_txn();
    assert_eq!(aborted(&system, txn, json!("no")).await?.word(), "sold-out");
    service.wait_ended(txn, "abort").await?;
    for number in 1..=16 {
        let (txn, script) = (draw_txn(), json!({"first": number}));
        let word = match Code::from(number) {
            Code::InvalidArgument => "invalid-argument",
            Code::NotFound => "not-found",
            Code::AlreadyExists => "already-exists",
            Code::FailedPrecondition => "failed-precondition",
            Code::Aborted => "aborted",
            _ => {
                order(&system, txn, script).commit().await?;
                service.wait_ended(txn, "commit").await?;
                continue;
            }
        };
        let cause = aborted(&system, txn, script).await?;
        assert_eq!(
            (cause.word(), cause.is_retryable()),
            (word, word == "aborted")
        );
        service.wait_ended(txn, "abort").await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_malformed_or_oversized_answer_is_no_vote() -> anyhow::Result<()> {
    let (service, address) = Scripted::start()?;
    let system = System::start_with(setup(format!("grpc://{address}"))).await?;
    let cases = [
        (json!("empty"), "neither `yes` nor `no`"),
        (json!("not-json"), "is not JSON"),
        (json!("huge"), "too large"),
        (json!({"always": Code::Unknown as i32}), "as scripted"),
    ];
    let check = async |(script, expected)| {
        let txn = draw_txn();
        let cause = aborted(&system, txn, script).await?;
        ensure!(
            cause.word() == "unavailable" && cause.to_string().contains::<&str>(expected),
            "{cause}"
        );
        service.wait_ended(txn, "abort").await
    };
    futures::future::try_join_all(cases.map(check))
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prepare_that_always_outlasts_its_deadline_gets_an_abort() -> anyhow::Result<()> {
    let (service, address) = Scripted::start()?;
    let setup = setup(format!("grpc://{address}")).args_of(PAYMENTS, &["--call-timeout=2s"]);
    let (system, txn) = (System::start_with(setup).await?, draw_txn());
    aborted(&system, txn, json!("slow")).await?;
    service.wait_ended(txn, "abort").await
}

/// Waits until the cluster gives a reason with these words why the service is down. `None` waits until it is up.
async fn wait_down(system: &System, words: Option<&str>) -> anyhow::Result<()> {
    wait("the state of the service", async || {
        let state = system.client.check_participants(&[PAYMENTS]).await;
        let fits = match &state {
            Ok(()) => words.is_none(),
            Err(down) => words.is_some_and(|words| down.detail.contains(words)),
        };
        Ok(fits.then_some(()).ok_or(state))
    })
    .await
}

type Certified = rcgen::CertifiedKey<rcgen::KeyPair>;

/// Serves TLS in front of `service`, only for `client`. Returns its port.
async fn with_tls(service: SocketAddr, own: &Certified, client: &Certified) -> anyhow::Result<u16> {
    #[expect(deprecated, reason = "the note is about quantum computers")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut roots = rustls::RootCertStore::empty();
    roots.add(client.cert.der().clone())?;
    let clients =
        rustls::server::WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
    let key = PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
    let mut config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(clients.build()?)
        .with_single_cert(vec![own.cert.der().clone()], key.into())?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let port = listener.local_addr()?.port();
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let accepted = acceptor.accept(socket);
            tokio::spawn(async move {
                tokio::io::copy_bidirectional(
                    &mut accepted.await?,
                    &mut TcpStream::connect(service).await?,
                )
                .await
            });
        }
    });
    Ok(port)
}

fn install(directory: &Path, trusted: &Certified, own: &Certified) -> std::io::Result<()> {
    std::fs::write(
        directory.join("ca.crt"),
        format!("\u{feff}{}", trusted.cert.pem().replace('\n', "\r\n")),
    )?;
    std::fs::write(directory.join("tls.crt"), own.cert.pem())?;
    std::fs::write(directory.join("tls.key"), own.signing_key.serialize_pem())
}

/// Proves: the service is down unless each side trusts the other, and new files need no restart.
#[tokio::test(flavor = "multi_thread")]
async fn mutual_tls_checks_both_sides() -> anyhow::Result<()> {
    let new = |_| rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let [server, adapter, stranger] = std::array::from_fn(new);
    let ((service, address), directory) = (Scripted::start()?, tempfile::tempdir()?);
    let port = with_tls(address, &server, &adapter).await?;
    install(directory.path(), &server, &stranger)?;
    let option = format!("--service-tls={}", directory.path().display());
    let setup = setup(format!("grpcs://localhost:{port}")).args_of(PAYMENTS, &[&option]);
    let system = System::start_with(setup.replicas_with(&["--away-after", "5s"])).await?;
    aborted(&system, draw_txn(), json!(1)).await?;
    wait_down(&system, Some("cannot be reached")).await?;
    install(directory.path(), &stranger, &adapter)?;
    wait_down(&system, Some("invalid peer certificate")).await?;
    ensure!(service.0.lock().unwrap().is_empty());
    install(directory.path(), &server, &adapter)?;
    wait_down(&system, None).await?;
    let txn = draw_txn();
    order(&system, txn, json!(1)).commit().await?;
    service.wait_ended(txn, "commit").await
}
