//! One service behind axum and tonic. It always votes yes and stores nothing durably, so that no store hides the cost of
//! the calls.

use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::{LazyLock, Mutex};

use axum::serve::ListenerExt as _;
use tonic::{Request, Response, Result};
use triumvir_wire::participant::participant_server::{Participant, ParticipantServer};
use triumvir_wire::participant::prepare_response::Vote;
use triumvir_wire::participant::{
    AbortRequest, AbortResponse, CommitRequest, CommitResponse, PrepareRequest, PrepareResponse,
    Yes,
};

static COMMITTED: LazyLock<Mutex<HashSet<String>>> = LazyLock::new(Mutex::default);

struct OverGrpc;

#[tonic::async_trait]
impl Participant for OverGrpc {
    async fn prepare(&self, _: Request<PrepareRequest>) -> Result<Response<PrepareResponse>> {
        let vote = Some(Vote::Yes(Yes::default()));
        Ok(Response::new(PrepareResponse { vote }))
    }

    async fn commit(&self, call: Request<CommitRequest>) -> Result<Response<CommitResponse>> {
        let call = call.into_inner();
        COMMITTED.lock().unwrap().insert(call.transaction);
        Ok(Response::new(CommitResponse {}))
    }

    async fn abort(&self, _: Request<AbortRequest>) -> Result<Response<AbortResponse>> {
        Ok(Response::new(AbortResponse {}))
    }
}

#[derive(serde::Deserialize)]
struct Call {
    call: String,
    transaction: String,
}

async fn over_http(body: String) {
    let call: Call = serde_json::from_str(&body).expect("the adapter sends JSON");
    if call.call == "commit" {
        COMMITTED.lock().unwrap().insert(call.transaction);
    }
}

async fn metrics() -> String {
    format!("committed {}\n", COMMITTED.lock().unwrap().len())
}

pub(crate) async fn serve(http: SocketAddr, grpc: SocketAddr) -> anyhow::Result<()> {
    let routes = axum::Router::new()
        .route("/", axum::routing::post(over_http))
        .route("/metrics", axum::routing::get(metrics));
    let listener = tokio::net::TcpListener::bind(http).await?;
    // tonic does this by default.
    let listener = listener.tap_io(|stream| drop(stream.set_nodelay(true)));
    let grpc = tonic::transport::Server::builder().serve(grpc, ParticipantServer::new(OverGrpc));
    tokio::select! {
        ended = axum::serve(listener, routes) => Ok(ended?),
        ended = grpc => Ok(ended?),
    }
}
