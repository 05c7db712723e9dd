//! Calls a service over HTTP.

use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::{Response, StatusCode};
use serde::Deserialize;
use triumvir_participant::Refusal;
use triumvir_wire::limits;

use crate::client::{Answer, Arrived, Question, text};
use crate::{Endpoint, NoAnswer};

/// The body of a refusal. Each field may be missing.
#[derive(Default, Deserialize)]
#[serde(default)]
struct No {
    word: Option<String>,
    text: Option<String>,
    retryable: bool,
}

pub(crate) async fn ask(
    endpoint: &Endpoint,
    question: &Question<'_>,
    mut headers: HeaderMap,
) -> Answer {
    let body = serde_json::to_vec(question).expect("texts and JSON are JSON");
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    match endpoint.post(&question.id(), headers, body).await {
        Ok(response) => read(response.into()).await,
        Err(NoAnswer { why, is_unsent }) => Answer::Failed {
            why,
            arrived: match is_unsent {
                true => Arrived::No,
                false => Arrived::Perhaps,
            },
        },
    }
}

async fn read(response: Response<reqwest::Body>) -> Answer {
    let status = response.status();
    // The draft for `Idempotency-Key` prescribes such a 409 for a retry while the first request is still running.
    let kind = response
        .headers()
        .get(CONTENT_TYPE)
        .map(HeaderValue::as_bytes);
    let is_problem = kind.is_some_and(|kind| {
        kind.to_ascii_lowercase()
            .starts_with(b"application/problem+json")
    });
    let body = Limited::new(response.into_body(), limits::PAYLOAD_BYTES_MAX);
    let body = match body.collect().await {
        Ok(body) => Some(body.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => None,
        Err(error) => {
            return Answer::Failed {
                why: format!("the answer {status} was interrupted: {error}"),
                arrived: Arrived::Perhaps,
            };
        }
    };
    match status {
        StatusCode::ACCEPTED => Answer::Busy,
        status if status.is_success() => Answer::Done(body),
        StatusCode::CONFLICT if !is_problem => Answer::No(refusal(&body.unwrap_or_default())),
        status => Answer::Failed {
            why: format!(
                "the service answered {status}: {}",
                text(&body.unwrap_or_default())
            ),
            arrived: match status {
                // These come from a proxy, which may have passed the call on.
                StatusCode::BAD_GATEWAY
                | StatusCode::SERVICE_UNAVAILABLE
                | StatusCode::GATEWAY_TIMEOUT => Arrived::Perhaps,
                _ => Arrived::Yes,
            },
        },
    }
}

fn refusal(body: &[u8]) -> Refusal {
    let no: No = serde_json::from_slice(body).unwrap_or_default();
    let word = no.word.unwrap_or_else(|| "refused".to_owned());
    let refusal = Refusal::new(word, no.text.unwrap_or_else(|| text(body)));
    match no.retryable {
        true => refusal.retryable(),
        false => refusal,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_may_say_why_and_whether_to_try_again() {
        let full = br#"{"word": "no-money", "text": "ann has 3", "retryable": true}"#;
        let expected = Refusal::new("no-money", "ann has 3").retryable();
        assert_eq!(refusal(full), expected);
        assert_eq!(refusal(b"no money\n"), Refusal::new("refused", "no money"));
    }
}
