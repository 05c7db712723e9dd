//! Calls a service that implements `triumvir.participant.v1.Participant`.

use std::error::Error;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use hyper::{HeaderMap, Uri};
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use serde_json::value::RawValue;
use tokio::net::TcpStream;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};
use tower::{BoxError, ServiceExt as _};
use triumvir_participant::Refusal;
use triumvir_wire::limits::PAYLOAD_BYTES_MAX;
use triumvir_wire::participant::participant_client::ParticipantClient;
use triumvir_wire::participant::prepare_response::Vote;
use triumvir_wire::participant::{AbortRequest, CommitRequest, PrepareRequest};

use crate::client::{Answer, Arrived, Call, Question, text};
use crate::endpoint::{identifying_headers, is_local, wrong_url};
use crate::{Secret, ServiceConfig, StartError, explain, tls};

/// All calls wait behind a connection that is being opened, and a `prepare` should still get a second chance.
const CONNECT_MAX: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct Grpc {
    dialer: Dialer,
    /// Made at the first call, because a channel needs a runtime.
    channel: Mutex<Option<Channel>>,
    secret: Option<Secret>,
    call_timeout: Duration,
}

#[derive(Clone, Debug)]
struct Dialer {
    /// With the scheme `http` or `https`.
    uri: Uri,
    tls: Option<PathBuf>,
}

impl Dialer {
    /// The files are read for each connection, so a renewed certificate needs no restart.
    fn tls(&self) -> Result<rustls::ClientConfig, StartError> {
        let mut config = match self.uri.scheme_str() {
            Some("https") => tls::read(self.tls.as_deref())?,
            _ => tls::no_authorities(),
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(config)
    }

    async fn connect(self) -> Result<MaybeHttpsStream<TokioIo<TcpStream>>, BoxError> {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        let connecting = HttpsConnector::from((tcp, self.tls()?)).oneshot(self.uri);
        tokio::time::timeout(CONNECT_MAX, connecting).await?
    }
}

impl Grpc {
    /// Does not connect.
    pub(crate) fn new(config: &ServiceConfig) -> Result<Self, StartError> {
        let is_plain = |uri: &Uri| {
            matches!(uri.scheme_str(), Some("http" | "https"))
                && uri.path() == "/"
                && !config.url.contains(['@', '?'])
        };
        let uri = config.url.replacen("grpc", "http", 1).parse().ok();
        let uri = uri.filter(is_plain).ok_or_else(|| wrong_url(&config.url))?;
        let dialer = Dialer {
            uri,
            tls: config.tls.clone(),
        };
        let has_certificate = dialer.tls()?.client_auth_cert_resolver.has_certs();
        if !(has_certificate || config.secret.is_some() || dialer.uri.host().is_some_and(is_local))
        {
            return Err(StartError::Unsigned);
        }
        Ok(Self {
            dialer,
            channel: Mutex::default(),
            secret: config.secret.clone(),
            call_timeout: config.call_timeout,
        })
    }

    pub(crate) async fn check_connection(&self) -> Result<(), String> {
        let opened = self.dialer.clone().connect().await;
        opened.map(drop).map_err(|error| explain(&*error))
    }

    /// Gives later calls a new connection, because this one may be dead. Pings would show that, too, but stock servers
    /// close a connection that sends them often.
    pub(crate) fn abandon_connection(&self) {
        *self.channel.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    fn client(&self) -> ParticipantClient<Channel> {
        let mut channel = self.channel.lock().unwrap_or_else(PoisonError::into_inner);
        let channel = channel.get_or_insert_with(|| {
            let dialer = self.dialer.clone();
            // The dialer has the address. For `https` in this place, tonic would add TLS of its own.
            Channel::from_static("http://service")
                .origin(dialer.uri.clone())
                .connect_with_connector_lazy(tower::service_fn(move |_| dialer.clone().connect()))
        });
        ParticipantClient::new(channel.clone()).max_decoding_message_size(PAYLOAD_BYTES_MAX)
    }

    pub(crate) async fn ask(&self, question: &Question<'_>, mut headers: HeaderMap) -> Answer {
        let request = question.request.map_or("", RawValue::get).to_owned();
        headers.extend(identifying_headers(
            &question.id(),
            self.secret.as_ref(),
            request.as_bytes(),
        ));
        let mut head = Request::new(());
        *head.metadata_mut() = MetadataMap::from_headers(headers);
        head.set_timeout(self.call_timeout);
        let transaction = question.transaction.clone();
        let participant = question.participant.to_owned();
        let (mut client, done) = (self.client(), Answer::Done(Some(Bytes::new())));
        let answer = match question.call {
            Call::Prepare => {
                let message = PrepareRequest {
                    transaction,
                    participant,
                    request,
                };
                let response = client.prepare(head.map(|()| message)).await;
                response.map(|response| vote(response.into_inner().vote))
            }
            Call::Commit => {
                let message = CommitRequest {
                    transaction,
                    participant,
                };
                client.commit(head.map(|()| message)).await.map(|_| done)
            }
            Call::Abort => {
                let message = AbortRequest {
                    transaction,
                    participant,
                };
                client.abort(head.map(|()| message)).await.map(|_| done)
            }
        };
        answer.unwrap_or_else(|status| failure(&status))
    }
}

fn vote(vote: Option<Vote>) -> Answer {
    let malformed = |why: &str| Answer::Failed {
        why: why.to_owned(),
        arrived: Arrived::Yes,
    };
    let is_json = |text: &str| serde_json::from_str::<&RawValue>(text).is_ok();
    match vote {
        Some(Vote::Yes(yes)) if yes.result.is_empty() || is_json(&yes.result) => {
            Answer::Done(Some(yes.result.into()))
        }
        Some(Vote::Yes(_)) => malformed("the `result` in the service's answer is not JSON"),
        Some(Vote::No(no)) => Answer::No(Refusal {
            code: match no.word.is_empty() {
                true => "refused".to_owned(),
                false => no.word,
            },
            detail: no.text,
            retryable: no.retryable,
        }),
        None => malformed("the service's answer has neither `yes` nor `no`"),
    }
}

fn failure(status: &Status) -> Answer {
    // A status with a cause was made here, from the failure of a connection.
    if let Some(cause) = status.source() {
        let mut causes = std::iter::successors(Some(cause), |&it| it.source());
        let arrived = match causes.any(<dyn Error>::is::<tonic::ConnectError>) {
            true => Arrived::No,
            false => Arrived::Perhaps,
        };
        let why = explain(cause);
        return Answer::Failed { why, arrived };
    }
    let message = text(status.message().as_bytes());
    let refusal = |word| Refusal::new(word, &message);
    let arrived = match status.code() {
        Code::InvalidArgument => return Answer::Rejected(refusal("invalid-argument")),
        Code::NotFound => return Answer::Rejected(refusal("not-found")),
        Code::AlreadyExists => return Answer::Rejected(refusal("already-exists")),
        Code::FailedPrecondition => return Answer::Rejected(refusal("failed-precondition")),
        Code::Aborted => return Answer::Rejected(refusal("aborted").retryable()),
        // A proxy or the server's library sends these, while the service may still be at it.
        Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled => Arrived::Perhaps,
        _ => Arrived::Yes,
    };
    let why = format!("the call ended with {:?}: {message}", status.code());
    Answer::Failed { why, arrived }
}
