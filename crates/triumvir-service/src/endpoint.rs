//! Posts signed requests to one URL. It follows no redirect. The adapter for webhooks uses this, too.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hyper::Uri;
use hyper::header::{
    ACCEPT_ENCODING, AUTHORIZATION, CONTENT_LENGTH, HeaderMap, HeaderName, HeaderValue,
};
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::proxy::matcher::Matcher;
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Response, Url};
use tower::ServiceExt as _;

use crate::{Secret, StartError, Token, tls};

const USER_AGENT: &str = concat!("Triumvir/", env!("CARGO_PKG_VERSION"));
/// How long [`Endpoint::reach`] tries the addresses of a host.
const REACH_MAX: Duration = Duration::from_secs(4);

/// How requests prove who has sent them.
#[derive(Clone, Debug, Default)]
pub struct Proofs {
    /// It signs each request.
    pub secret: Option<Secret>,
    /// It is sent as a bearer token.
    pub token: Option<Token>,
}

impl Proofs {
    /// The headers with the id of a request, its time, the signature of `body`, and the token.
    pub(crate) fn headers(&self, id: &str, body: &[u8]) -> Result<HeaderMap, String> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now = now.unwrap_or_default().as_secs();
        let mut all = vec![
            ("idempotency-key", id.to_owned()),
            ("webhook-id", id.to_owned()),
            ("webhook-timestamp", now.to_string()),
        ];
        if let Some(secret) = &self.secret {
            all.push(("webhook-signature", secret.sign(id, now, body)?));
        }
        let header = |(name, value): (_, String)| {
            let value = HeaderValue::try_from(value).expect("ids are plain text");
            (HeaderName::from_static(name), value)
        };
        let mut headers: HeaderMap = all.into_iter().map(header).collect();
        if let Some(token) = &self.token {
            headers.insert(AUTHORIZATION, token.header()?);
        }
        Ok(headers)
    }
}

/// Why a request has no answer.
#[derive(Debug)]
pub struct NoAnswer {
    /// The reason, for people. It does not contain the URL, which may have a token.
    pub why: String,
    /// Whether the request certainly has not left.
    pub is_unsent: bool,
}

/// A URL, with its connections and its proofs.
#[derive(Debug)]
pub struct Endpoint {
    http: Client,
    url: Url,
    proofs: Proofs,
}

impl Endpoint {
    /// Does not connect. The addresses of the host share two thirds of the `call_timeout`, so a silent one leaves time for
    /// the next.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub fn new(url: &str, proofs: Proofs, call_timeout: Duration) -> Result<Self, StartError> {
        Self::with(Client::builder(), url, proofs, call_timeout)
    }

    fn with(
        http: ClientBuilder,
        url: &str,
        proofs: Proofs,
        call_timeout: Duration,
    ) -> Result<Self, StartError> {
        let url = parse(url)?;
        let is_local = url.host_str().is_some_and(is_local);
        if proofs.secret.is_none() && !is_local {
            return Err(StartError::Unsigned);
        }
        if proofs.token.is_some() && (!url.username().is_empty() || url.password().is_some()) {
            return Err(StartError::TwoLogins);
        }
        let http = http
            .tls_backend_preconfigured(tls::for_http(url.scheme() == "https")?)
            .user_agent(USER_AGENT)
            .redirect(Policy::none())
            .connect_timeout(call_timeout * 2 / 3);
        // A proxy would take this name for its own machine.
        let http = if is_local { http.no_proxy() } else { http };
        let http = http.build();
        Ok(Self {
            http: http.map_err(|error| StartError::Authorities(std::io::Error::other(error)))?,
            url,
            proofs,
        })
    }

    /// Opens a connection, with its TLS handshake, and closes it without a request.
    pub(crate) async fn check_connection(&self) -> Result<(), String> {
        Self::reach(self.url.as_str()).await
    }

    /// Opens a connection to `url` in the same way, or to its proxy if it has one.
    ///
    /// # Errors
    ///
    /// Why that fails, for people.
    #[doc(hidden)]
    pub async fn reach(url: &str) -> Result<(), String> {
        let url = parse(url).map_err(|_| "the URL cannot be read")?;
        let uri = url.origin().ascii_serialization().parse::<Uri>();
        let uri = uri.map_err(|error| explain(&error))?;
        let proxy = Matcher::from_env().intercept(&uri);
        let proxy = proxy.filter(|_| !uri.host().is_some_and(is_local));
        let uri = proxy.map_or(uri, |proxy| proxy.uri().clone());
        let tls = tls::for_http(uri.scheme_str() == Some("https"));
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_connect_timeout(Some(REACH_MAX));
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls.map_err(|error| explain(&error))?)
            .https_or_http()
            .enable_http1()
            .wrap_connector(tcp);
        let opened = connector.oneshot(uri).await;
        opened.map(drop).map_err(|error| explain(&*error))
    }

    /// Posts `body` once. `id` is plain text, and the same for every repetition.
    ///
    /// # Errors
    ///
    /// There is no answer, or a file with a proof cannot be used.
    pub async fn post(
        &self,
        id: &str,
        headers: HeaderMap,
        body: Vec<u8>,
    ) -> Result<Response, NoAnswer> {
        let proofs = self.proofs.headers(id, &body).map_err(|why| NoAnswer {
            why,
            is_unsent: true,
        })?;
        let request = self.http.post(self.url.clone());
        let request = request
            // The answer is read as it comes.
            .header(ACCEPT_ENCODING, "identity")
            // Otherwise an empty body has none, which some servers refuse.
            .header(CONTENT_LENGTH, body.len())
            .headers(proofs)
            .headers(headers);
        request.body(body).send().await.map_err(|error| NoAnswer {
            is_unsent: error.is_connect(),
            why: explain(&error.without_url()),
        })
    }
}

fn parse(text: &str) -> Result<Url, StartError> {
    // The parser would also accept `http:host`.
    let is_http = |url: &Url| matches!(url.scheme(), "http" | "https") && text.contains("://");
    let url = Url::parse(text).ok().filter(is_http);
    url.ok_or_else(|| wrong_url(text))
}

pub(crate) fn is_local(host: &str) -> bool {
    matches!(host, "localhost" | "127.0.0.1" | "[::1]")
}

/// The error leaves out the URL's password.
pub(crate) fn wrong_url(url: &str) -> StartError {
    StartError::Url(match (url.split_once("://"), url.rsplit_once('@')) {
        (Some((scheme, _)), Some((_, host))) => format!("{scheme}://{host}"),
        _ => url.to_owned(),
    })
}

/// An error with its causes, for people.
pub fn explain(error: &dyn std::error::Error) -> String {
    let (mut why, mut cause) = (error.to_string(), error.source());
    while let Some(error) = cause {
        why = format!("{why}: {error}");
        cause = error.source();
    }
    triumvir_participant::certificate::with_remedy(why)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpSocket, TcpStream};
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn a_silent_address_leaves_time_for_the_next() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let silent = socket.listen(1).unwrap();
        let (first, mut queued) = (silent.local_addr().unwrap(), Vec::new());
        // Linux answers no further attempt while the queue of a listener is full.
        while let Ok(one) = timeout(Duration::from_millis(500), TcpStream::connect(first)).await {
            queued.push(one.unwrap());
        }
        let second = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addresses = [first, second.local_addr().unwrap()];
        tokio::spawn(async move {
            let (mut stream, _) = second.accept().await.unwrap();
            assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
            stream
                .write_all(b"HTTP/1.1 204 No Content\r\n\r\n")
                .await
                .unwrap();
        });
        let http = Client::builder().resolve_to_addrs("localhost", &addresses);
        let call_timeout = Duration::from_secs(9);
        let endpoint =
            Endpoint::with(http, "http://localhost/", Proofs::default(), call_timeout).unwrap();
        let answer = timeout(
            call_timeout,
            endpoint.post("id", HeaderMap::new(), Vec::new()),
        )
        .await;
        assert_eq!(answer.unwrap().unwrap().status(), 204);
    }

    #[test]
    fn the_user_of_a_url_is_sent_as_basic() {
        // The example of RFC 7617.
        let url = "http://Aladdin:open%20sesame@localhost/triumvir";
        let endpoint = Endpoint::new(url, Proofs::default(), REACH_MAX).unwrap();
        let request = endpoint.http.post(endpoint.url).build().unwrap();
        let aladdin = "Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==";
        assert_eq!(request.headers()[AUTHORIZATION], aladdin);
    }

    #[test]
    fn a_port_that_is_too_high_is_refused() {
        let parsed = parse("http://localhost:80800/");
        assert!(matches!(parsed, Err(StartError::Url(_))));
    }
}
