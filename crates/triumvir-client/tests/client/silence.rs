//! A replica that hangs, although its connection stays alive.

use std::convert::Infallible;
use std::task::{Context, Poll};

use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::server::{Grpc, NamedService, UnaryService};
use tonic::service::Routes;
use tonic::{Request, Response, Status};
use triumvir_wire::v1;

use crate::fake::{Fake, Reaction, not_leading};
use crate::{client, commit, purchase};

/// The service `Cluster`, with nothing but `Status`. It says that it leads, or never answers.
#[derive(Clone, Copy)]
struct Cluster {
    leads: bool,
}

struct Answer(Cluster);

impl NamedService for Cluster {
    const NAME: &'static str = "triumvir.v1.Cluster";
}

impl Service<http::Request<Body>> for Cluster {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let (answer, mut grpc) = (Answer(*self), Grpc::new(tonic_prost::ProstCodec::default()));
        Box::pin(async move { Ok(grpc.unary(answer, request).await) })
    }
}

impl UnaryService<v1::StatusRequest> for Answer {
    type Response = v1::StatusResponse;
    type Future = BoxFuture<Response<Self::Response>, Status>;

    fn call(&mut self, _: Request<v1::StatusRequest>) -> Self::Future {
        let status = v1::StatusResponse {
            replica: 2,
            leader: Some(2),
            ..v1::StatusResponse::default()
        };
        match self.0.leads {
            true => Box::pin(std::future::ready(Ok(Response::new(status)))),
            false => Box::pin(std::future::pending()),
        }
    }
}

#[tokio::test]
async fn a_commit_leaves_a_replica_that_hangs_for_the_new_leader() {
    let hangs = Fake::start_with(Routes::new(Cluster { leads: false }), |_, _| {
        Reaction::Never
    })
    .await;
    // Wherever the client begins, it comes to the one that hangs.
    let former = hangs.address.clone();
    let script = move |number, _: &v1::CommitRequest| match number {
        0 => not_leading(&former),
        _ => Reaction::Commit,
    };
    let leads = Fake::start_with(Routes::new(Cluster { leads: true }), script).await;
    commit(purchase(&client(&[&hangs, &leads]))).await.unwrap();
    let [first, second] = leads.requests().try_into().unwrap();
    assert_eq!((first.txn, first.parts), (second.txn, second.parts));
}
