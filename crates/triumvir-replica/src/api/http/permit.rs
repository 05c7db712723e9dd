//! Finds out who has sent a request, and refuses what the table of permissions does not allow.

use std::time::Duration;

use axum::body::Body;
use axum::extract::{ConnectInfo, MatchedPath, Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use futures::{StreamExt as _, TryStreamExt as _};
use http_body_util::{BodyExt as _, Limited};
use tokio::time::timeout;
use triumvir_transport::{Caller, Gate, NotAdmitted, Origin};
use triumvir_wire::{Code, limits};

use super::problem::{Problem, Retry};
use super::server::HttpCaller;

/// How long a refused request may take to send its body.
const DISCARD_TIME: Duration = Duration::from_secs(10);

/// Tells the handler who has sent the request. A stream of events ends with the caller's token or with its revocation.
pub(super) async fn permit(
    State(gate): State<Gate>,
    path: MatchedPath,
    ConnectInfo(HttpCaller(caller)): ConnectInfo<HttpCaller>,
    mut request: Request,
    next: Next,
) -> Response {
    let has_token = matches!(caller, Caller::Anonymous);
    let caller = match gate.admit(caller, request.headers()).await {
        Ok(caller) => caller,
        Err(refusal) => return discard(request, refused(refusal, has_token)).await,
    };
    let call = format!("{} {}", request.method(), path.as_str());
    if let Err(failure) = triumvir_transport::check(&call, Some(&caller)) {
        return discard(request, refused(failure.into(), has_token)).await;
    }
    request.extensions_mut().insert(Origin::from(&caller));
    if has_token {
        // Otherwise a request could be begun with a token, and completed long after its end.
        let fail = |failure| Err(axum::Error::new(failure));
        request = request.map(|body| Body::new(gate.watched(&caller, body, fail)));
    }
    let response = next.run(request).await;
    let kind = response.headers().get(header::CONTENT_TYPE);
    if kind.is_none_or(|kind| kind != "text/event-stream") {
        return response;
    }
    response.map(|body| Body::from_stream(body.into_data_stream().take_until(gate.lost(caller))))
}

/// Reads the body before the `answer`. A client that is still sending a large one would otherwise see only a reset, and
/// could not know that nothing is applied.
async fn discard(request: Request, answer: Response) -> Response {
    if !request.headers().contains_key(header::EXPECT) {
        let body = Limited::new(request.into_body(), 2 * limits::REQUEST_BYTES_MAX);
        let pieces = body.into_data_stream().try_for_each(async |_| Ok(()));
        let _ = timeout(DISCARD_TIME, pieces).await;
    }
    answer
}

/// The answers of RFC 6750.
fn refused(refusal: NotAdmitted, has_token: bool) -> Response {
    let (status, error) = match &refusal {
        NotAdmitted::Anonymous => (StatusCode::UNAUTHORIZED, ""),
        NotAdmitted::BadToken(_) => (StatusCode::UNAUTHORIZED, r#", error="invalid_token""#),
        NotAdmitted::Other(failure) if has_token && failure.code == Code::NotPermitted => {
            (StatusCode::FORBIDDEN, r#", error="insufficient_scope""#)
        }
        NotAdmitted::Other(failure) => return Problem::from(failure.clone()).into_response(),
    };
    let mut problem = Problem::new(
        status,
        &triumvir_wire::Failure::from(refusal).into(),
        Retry::No,
    );
    if status == StatusCode::UNAUTHORIZED {
        problem = problem.next("send a valid token, in the header `Authorization: Bearer TOKEN`");
    }
    let challenge = format!(r#"Bearer realm="triumvir"{error}"#);
    ([(header::WWW_AUTHENTICATE, challenge)], problem).into_response()
}
