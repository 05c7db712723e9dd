//! A command whose answer is lost calls its outcome unknown.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::ensure;
use tonic::Status;
use tonic::transport::server::TcpIncoming;
use triumvir_client::{Code, Failure};
use triumvir_tests::run;

/// Starts a server that gives its `first` request that status, and refuses all others with `code`. Returns its address.
fn replica(first: Status, code: Code) -> anyhow::Result<String> {
    let is_retry = Arc::new(AtomicBool::new(false));
    let answer = async move || match is_retry.swap(true, Ordering::SeqCst) {
        false => first.into_http::<axum::body::Body>(),
        true => Status::from(Failure::from(code)).into_http(),
    };
    let routes = tonic::service::Routes::from(axum::Router::new().fallback(answer));
    let incoming = TcpIncoming::bind("127.0.0.1:0".parse()?)?;
    let address = incoming.local_addr()?.to_string();
    let server = tonic::transport::Server::builder().add_routes(routes);
    tokio::spawn(server.serve_with_incoming(incoming));
    Ok(address)
}

/// Proves: a retry that is refused, as after the success of the first request, does not deny that request. A refusal of the
/// first request stays a refusal.
#[tokio::test(flavor = "multi_thread")]
async fn the_refusal_of_a_retry_leaves_an_action_unknown() -> anyhow::Result<()> {
    let decide = "backup decide 0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21 --as aborted --because test";
    for (line, code) in [
        ("backup close --because test", Code::RestoreUndecided),
        (decide, Code::RestoreUndecided),
        ("journal detach orders", Code::NotPermitted),
        ("saga cancel order/1", Code::SagaConflict),
        ("saga retry order/1", Code::NotPermitted),
    ] {
        for (first, exit, applied) in [
            (Status::unavailable("from a proxy"), 4, "unknown"),
            (Failure::from(Code::NoAnswer).into(), 4, "unknown"),
            (Failure::from(code).into(), 5, "not-applied"),
        ] {
            let address = replica(first, code)?;
            let words: Vec<_> = ["--replicas", &address]
                .into_iter()
                .chain(line.split(' '))
                .collect();
            run(&words)
                .await?
                .expect_error(exit, code.as_str(), Some(applied))?;
        }
    }
    Ok(())
}

/// Proves: after a timeout, only a command that reads says that it changes nothing.
#[tokio::test(flavor = "multi_thread")]
async fn a_timeout_leaves_an_action_unknown() -> anyhow::Result<()> {
    let address = replica(Failure::from(Code::NoAnswer).into(), Code::NoAnswer)?;
    let backup = ["--replicas", &address, "--timeout", "1s", "backup"];
    let closed = run(&[&backup[..], &["close", "--because", "test"]].concat()).await?;
    closed.expect_error(4, "TV0002", Some("unknown"))?;
    let listed = run(&[&backup[..], &["undecided"]].concat()).await?;
    ensure!(listed.stderr.contains("not-applied"), "{listed:?}");
    Ok(())
}
