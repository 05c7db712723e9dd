//! Makes one call to the service, and says what its answer means.

use std::time::Duration;

use bytes::Bytes;
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use serde::Serialize;
use serde_json::value::RawValue;
use tokio::time::{Instant, timeout_at};
use triumvir_participant::{Refusal, TxnId};

use crate::grpc::Grpc;
use crate::{Endpoint, ServiceConfig, StartError, http};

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

/// The answer to a call.
#[derive(Debug)]
pub(crate) enum Answer {
    /// Yes, or done. With the result, unless it is too large.
    Done(Option<Bytes>),
    /// No, or an error that no retry cures. Another copy of the request may still reserve, even one that a gateway has made.
    No(Refusal),
    /// The service is still at it.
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

/// The content of a call.
#[derive(Serialize)]
pub(crate) struct Question<'a> {
    pub(crate) call: Call,
    pub(crate) transaction: String,
    pub(crate) participant: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) request: Option<&'a RawValue>,
}

impl Question<'_> {
    /// The same for every repetition.
    pub(crate) fn id(&self) -> String {
        format!(
            "{}/{}/{}",
            self.transaction,
            self.participant,
            self.call.as_str()
        )
    }
}

#[derive(Debug)]
enum Transport {
    Http(Box<Endpoint>),
    Grpc(Box<Grpc>),
}

/// A client of the service.
#[derive(Debug)]
pub(crate) struct Client {
    transport: Transport,
    participant: String,
    call_timeout: Duration,
}

impl Client {
    pub(crate) fn new(participant: &str, config: &ServiceConfig) -> Result<Self, StartError> {
        if config.tls.is_some() && !config.url.starts_with("grpcs:") {
            return Err(StartError::Tls("it needs a URL with grpcs://".to_owned()));
        }
        let transport = match config.url.starts_with("grpc") {
            true => Transport::Grpc(Grpc::new(config)?.into()),
            false => Transport::Http(
                Endpoint::new(&config.url, config.proofs(), config.call_timeout)?.into(),
            ),
        };
        Ok(Self {
            transport,
            participant: participant.to_owned(),
            call_timeout: config.call_timeout,
        })
    }

    /// Makes a call once. `trace` is the span of the transaction's client.
    pub(crate) async fn call(
        &self,
        txn: TxnId,
        call: Call,
        request: Option<&RawValue>,
        trace: Option<HeaderValue>,
    ) -> Answer {
        let question = Question {
            call,
            transaction: txn.to_string(),
            participant: &self.participant,
            request,
        };
        let headers =
            HeaderMap::from_iter(trace.map(|it| (HeaderName::from_static("traceparent"), it)));
        let exchange = async {
            match &self.transport {
                Transport::Http(endpoint) => http::ask(endpoint, &question, headers).await,
                Transport::Grpc(grpc) => grpc.ask(&question, headers).await,
            }
        };
        let deadline = Instant::now() + self.call_timeout;
        let answer = timeout_at(deadline, exchange).await;
        if let Transport::Grpc(grpc) = &self.transport
            && Instant::now() >= deadline
        {
            grpc.abandon_connection();
        }
        let answer = match answer {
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

    /// Opens a new connection, and closes it without one of the three calls.
    pub(crate) async fn check_connection(&self) -> Result<(), String> {
        let check = async {
            match &self.transport {
                Transport::Http(endpoint) => endpoint.check_connection().await,
                Transport::Grpc(grpc) => grpc.check_connection().await,
            }
        };
        let checked = timeout_at(Instant::now() + self.call_timeout, check).await;
        checked.unwrap_or_else(|_| Err(format!("no connection within {:?}", self.call_timeout)))
    }

    /// Whether `abort` may follow a `prepare` that has been without an answer since `began`. A gRPC server cancels each call
    /// at its deadline, so no repetition of a slow one would ever end.
    pub(crate) fn gives_up(&self, began: Instant) -> bool {
        matches!(self.transport, Transport::Grpc(_)) && began.elapsed() >= self.call_timeout
    }
}

/// The beginning of an answer, for people.
pub(crate) fn text(body: &[u8]) -> String {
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
        for url in [
            "http://payments:8080/",
            "http://10.0.0.1/",
            "grpc://payments:1",
        ] {
            assert!(matches!(client(url), Err(StartError::Unsigned)), "{url}");
        }
        for url in [
            "",
            "localhost",
            "/triumvir",
            "ftp://localhost/",
            "grpc://localhost:1/path",
            "grpc://a:b@localhost:1",
            "grpcx://localhost:1",
        ] {
            assert!(matches!(client(url), Err(StartError::Url(_))), "{url}");
        }
    }
}
