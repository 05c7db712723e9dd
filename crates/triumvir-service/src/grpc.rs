//! Calls a service that implements `triumvir.participant.v1.Participant`.

use std::error::Error;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use hyper::{HeaderMap, Uri};
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::client::legacy;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use serde_json::value::RawValue;
use tokio::net::TcpStream;
use tonic::metadata::MetadataMap;
use tonic::{Code, Request, Status};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceExt as _};
use triumvir_participant::Refusal;
use triumvir_wire::limits::PAYLOAD_BYTES_MAX;
use triumvir_wire::participant::participant_client::ParticipantClient;
use triumvir_wire::participant::prepare_response::Vote;
use triumvir_wire::participant::{AbortRequest, CommitRequest, PrepareRequest};

use crate::client::{Answer, Arrived, Call, Question, text};
use crate::endpoint::{is_local, wrong_url};
use crate::{Proofs, ServiceConfig, StartError, explain, tls};

/// All calls wait behind a connection that is being opened, and a `prepare` should still get a second chance.
const CONNECT_MAX: Duration = Duration::from_secs(2);

type Stream = MaybeHttpsStream<TokioIo<TcpStream>>;
/// Unlike the channel of tonic, this passes no call through a task of its own.
type Channel = legacy::Client<BoxCloneSyncService<Uri, Stream, io::Error>, tonic::body::Body>;

#[derive(Debug)]
pub(crate) struct Grpc {
    dialer: Dialer,
    channel: Mutex<Channel>,
    proofs: Proofs,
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

    fn channel(&self) -> Channel {
        let dialer = self.clone();
        let connect =
            tower::service_fn(move |_| dialer.clone().connect()).map_err(io::Error::other);
        legacy::Client::builder(TokioExecutor::new())
            .http2_only(true)
            // The message of a status is a header.
            .http2_max_header_list_size(1 << 20)
            .pool_idle_timeout(None)
            .build(BoxCloneSyncService::new(connect))
    }

    async fn connect(self) -> Result<Stream, BoxError> {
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
            channel: dialer.channel().into(),
            dialer,
            proofs: config.proofs(),
            call_timeout: config.call_timeout,
        })
    }

    /// With TLS 1.3, only a call shows that the server has accepted the adapter's certificate. Any answer will do, so the
    /// server needs no health service.
    pub(crate) async fn check_connection(&self) -> Result<(), String> {
        let mut health = HealthClient::with_origin(self.dialer.channel(), self.dialer.uri.clone());
        let status = health.check(HealthCheckRequest::default()).await.err();
        let cause = status.as_ref().and_then(Error::source);
        let hint = match self.dialer.uri.scheme_str() {
            Some("https") => {
                ". If the service runs, check that each side accepts the other's certificate"
            }
            _ => "",
        };
        cause.map_or(Ok(()), |cause| Err(explain(cause) + hint))
    }

    /// Gives later calls a new connection, because this one may be dead. Pings would show that, too, but stock servers
    /// close a connection that sends them often.
    pub(crate) fn abandon_connection(&self) {
        *self.channel.lock() = self.dialer.channel();
    }

    fn client(&self) -> ParticipantClient<Channel> {
        let channel = self.channel.lock();
        ParticipantClient::with_origin(channel.clone(), self.dialer.uri.clone())
            .max_decoding_message_size(PAYLOAD_BYTES_MAX)
    }

    pub(crate) async fn ask(&self, question: &Question<'_>, mut headers: HeaderMap) -> Answer {
        let request = question.request.map_or("", RawValue::get).to_owned();
        if self.proofs.secret.is_some() || self.proofs.token.is_some() {
            match self.proofs.headers(&question.id(), request.as_bytes()) {
                Ok(proofs) => headers.extend(proofs),
                Err(why) => {
                    let arrived = Arrived::No;
                    return Answer::Failed { why, arrived };
                }
            }
        }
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
        let arrived =
            match causes.any(|it| it.downcast_ref().is_some_and(legacy::Error::is_connect)) {
                true => Arrived::No,
                false => Arrived::Perhaps,
            };
        let why = explain(cause);
        return Answer::Failed { why, arrived };
    }
    let message = text(status.message().as_bytes());
    let refusal = |word| Refusal::new(word, &message);
    let arrived = match status.code() {
        Code::InvalidArgument => return Answer::No(refusal("invalid-argument")),
        Code::NotFound => return Answer::No(refusal("not-found")),
        Code::AlreadyExists => return Answer::No(refusal("already-exists")),
        Code::FailedPrecondition => return Answer::No(refusal("failed-precondition")),
        Code::Aborted => return Answer::No(refusal("aborted").retryable()),
        // A proxy or the server's library sends these, while the service may still be at it.
        Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled => Arrived::Perhaps,
        _ => Arrived::Yes,
    };
    let why = format!("the call ended with {:?}: {message}", status.code());
    Answer::Failed { why, arrived }
}
