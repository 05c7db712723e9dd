//! Makes one call to the service, and says what its answer means.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::{Response, StatusCode};
use hyper_util::client::legacy::ResponseFuture;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tokio::time::timeout;
use triumvir_participant::{Refusal, TxnId};
use triumvir_wire::limits;

use crate::{Endpoint, ServiceConfig, StartError, explain};

/// The three calls.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Call {
    Prepare,
    Commit,
    Abort,
}

impl Call {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Prepare => "prepare",
            Self::Commit => "commit",
            Self::Abort => "abort",
        }
    }
}

/// The body of a call.
#[derive(Serialize)]
struct Body<'a> {
    call: Call,
    transaction: String,
    participant: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    request: Option<&'a RawValue>,
}

/// The answer to a call.
#[derive(Debug)]
pub(crate) enum Answer {
    /// 2xx: done. With the body, unless it is too large.
    Done(Option<Bytes>),
    /// 409: no.
    No(Refusal),
    /// 202: the service is still at it.
    Busy,
    /// Everything else, also if there was no answer.
    Failed { why: String, arrived: Arrived },
}

/// Whether a call that has failed has arrived at the service.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Arrived {
    No,
    /// The service may still be at it.
    Perhaps,
    /// It has answered with an error.
    Yes,
}

/// The body of a refusal. Each field may be missing.
#[derive(Default, Deserialize)]
#[serde(default)]
struct No {
    word: Option<String>,
    text: Option<String>,
    retryable: bool,
}

/// A client of the service.
#[derive(Debug)]
pub(crate) struct Client {
    endpoint: Endpoint,
    participant: String,
    call_timeout: Duration,
}

impl Client {
    pub(crate) fn new(participant: &str, config: &ServiceConfig) -> Result<Self, StartError> {
        Ok(Self {
            endpoint: Endpoint::new(&config.url, config.secret.clone())?,
            participant: participant.to_owned(),
            call_timeout: config.call_timeout,
        })
    }

    /// Makes a call once.
    pub(crate) async fn call(&self, txn: TxnId, call: Call, request: Option<&RawValue>) -> Answer {
        let answer = match timeout(self.call_timeout, self.exchange(txn, call, request)).await {
            Ok(answer) => answer,
            Err(_) => Answer::Failed {
                why: format!("the service did not answer within {:?}", self.call_timeout),
                arrived: Arrived::Perhaps,
            },
        };
        let failed = matches!(answer, Answer::Failed { .. });
        metrics::gauge!("triumvir_adapter_up").set(if failed { 0.0 } else { 1.0 });
        if failed {
            metrics::counter!("triumvir_adapter_errors_total").increment(1);
        }
        answer
    }

    /// Opens a connection, with its TLS handshake, and closes it without a request.
    pub(crate) async fn check_connection(&self) -> Result<(), String> {
        self.endpoint.check_connection().await
    }

    async fn exchange(&self, txn: TxnId, call: Call, request: Option<&RawValue>) -> Answer {
        let (error, arrived) = match self.post(txn, call, request).await {
            Ok(response) => return read(response).await,
            Err(error) if error.is_connect() => (error, Arrived::No),
            Err(error) => (error, Arrived::Perhaps),
        };
        let why = explain(&error);
        Answer::Failed { why, arrived }
    }

    fn post(&self, txn: TxnId, call: Call, request: Option<&RawValue>) -> ResponseFuture {
        let body = Body {
            call,
            transaction: txn.to_string(),
            participant: &self.participant,
            request,
        };
        let body = serde_json::to_vec(&body).expect("texts and JSON are JSON");
        // The same for every repetition.
        let id = format!("{txn}/{}/{}", self.participant, call.as_str());
        let json = HeaderValue::from_static("application/json");
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, json)]);
        self.endpoint.post(&id, headers, body)
    }
}

async fn read(response: Response<Incoming>) -> Answer {
    let status = response.status();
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
        StatusCode::CONFLICT => Answer::No(refusal(&body.unwrap_or_default())),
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

/// The beginning of an answer, for people.
fn text(body: &[u8]) -> String {
    const CHARACTERS_MAX: usize = 300;
    let text = String::from_utf8_lossy(body);
    text.trim().chars().take(CHARACTERS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_calls_within_the_machine_may_be_unsigned() {
        let client = |url: &str| {
            let config = ServiceConfig {
                url: url.to_owned(),
                ..ServiceConfig::default()
            };
            Client::new("payments", &config)
        };
        assert!(client("http://127.0.0.1:8080/triumvir").is_ok());
        for url in ["http://payments:8080/", "http://10.0.0.1/"] {
            assert!(matches!(client(url), Err(StartError::Unsigned)), "{url}");
        }
        for url in ["", "localhost", "/triumvir", "ftp://localhost/"] {
            assert!(matches!(client(url), Err(StartError::Url(_))), "{url}");
        }
    }

    #[test]
    fn a_refusal_may_say_why_and_whether_to_try_again() {
        let full = br#"{"word": "no-money", "text": "ann has 3", "retryable": true}"#;
        let expected = Refusal::new("no-money", "ann has 3").retryable();
        assert_eq!(refusal(full), expected);
        assert_eq!(refusal(b"no money\n"), Refusal::new("refused", "no money"));
    }
}
