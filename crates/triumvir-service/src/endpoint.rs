//! Posts signed requests to one URL. It follows no redirect. The adapter for webhooks uses this, too.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{
    ACCEPT_ENCODING, AUTHORIZATION, CONTENT_LENGTH, HeaderMap, HeaderName, HeaderValue,
};
use hyper::{Request, Uri};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::{Client, ResponseFuture};
use hyper_util::rt::TokioExecutor;
use percent_encoding::percent_decode_str;
use tower::ServiceExt as _;

use crate::tls::{no_authorities, provider};
use crate::{Secret, StartError};

/// A URL, with its connections and its secret.
#[derive(Debug)]
pub struct Endpoint {
    http: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    connector: HttpsConnector<HttpConnector>,
    uri: Uri,
    /// The user in the URL, as a header.
    user: Option<HeaderValue>,
    secret: Option<Secret>,
}

impl Endpoint {
    /// Does not connect.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub fn new(url: &str, secret: Option<Secret>) -> Result<Self, StartError> {
        let wrong = || wrong_url(url);
        let uri: Uri = url.parse().map_err(|_| wrong())?;
        let host = uri.host().ok_or_else(wrong)?;
        if secret.is_none() && !is_local(host) {
            return Err(StartError::Unsigned);
        }
        let connector = connector(&uri)?;
        Ok(Self {
            http: Client::builder(TokioExecutor::new()).build(connector.clone()),
            connector,
            user: user(&uri),
            uri,
            secret,
        })
    }

    /// Opens a connection, with its TLS handshake, and closes it without a request.
    pub(crate) async fn check_connection(&self) -> Result<(), String> {
        let opened = self.connector.clone().oneshot(self.uri.clone()).await;
        opened.map(drop).map_err(|error| explain(&*error))
    }

    /// Opens a connection to `url` in the same way.
    ///
    /// # Errors
    ///
    /// Why that fails, for people.
    #[doc(hidden)]
    pub async fn reach(url: &str) -> Result<(), String> {
        let uri: Uri = url.parse().map_err(|error| explain(&error))?;
        let connector = connector(&uri).map_err(|error| explain(&error))?;
        connector
            .oneshot(uri)
            .await
            .map(drop)
            .map_err(|error| explain(&*error))
    }

    /// Posts `body` once. `id` is plain text, and the same for every repetition.
    pub fn post(&self, id: &str, headers: HeaderMap, body: Vec<u8>) -> ResponseFuture {
        let mut request = Request::post(self.uri.clone())
            // The answer is read as it comes.
            .header(ACCEPT_ENCODING, "identity")
            // Otherwise an empty body has none, which some servers refuse.
            .header(CONTENT_LENGTH, body.len());
        if let Some(user) = &self.user {
            request = request.header(AUTHORIZATION, user);
        }
        let signed = identifying_headers(id, self.secret.as_ref(), &body);
        let request = request.body(Full::from(body));
        let mut request = request.expect("the names of participants are plain text");
        request.headers_mut().extend(signed);
        request.headers_mut().extend(headers);
        self.http.request(request)
    }
}

fn connector(uri: &Uri) -> Result<HttpsConnector<HttpConnector>, StartError> {
    let connector = HttpsConnectorBuilder::new();
    let connector = match uri.scheme_str() {
        Some("https") => connector
            .with_provider_and_native_roots(provider())
            .map_err(StartError::Authorities)?,
        // Without encryption, no authority is needed.
        Some("http") => connector.with_tls_config(no_authorities()),
        _ => return Err(wrong_url(&uri.to_string())),
    };
    Ok(connector.https_or_http().enable_http1().build())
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

/// The headers with the id of a request, its time, and the signature of `body`.
pub(crate) fn identifying_headers(id: &str, secret: Option<&Secret>, body: &[u8]) -> HeaderMap {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = now.unwrap_or_default().as_secs();
    let always = [
        ("idempotency-key", id.to_owned()),
        ("webhook-id", id.to_owned()),
        ("webhook-timestamp", now.to_string()),
    ];
    let signature = secret.map(|secret| ("webhook-signature", secret.sign(id, now, body)));
    let header = |(name, value): (_, String)| {
        let value = HeaderValue::try_from(value).expect("ids are plain text");
        (HeaderName::from_static(name), value)
    };
    always.into_iter().chain(signature).map(header).collect()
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

/// The header for the user of a URL such as `http://user:password@host/`. `None` if it has none.
fn user(uri: &Uri) -> Option<HeaderValue> {
    let (user, _) = uri.authority()?.as_str().rsplit_once('@')?;
    let (name, password) = user.split_once(':').unwrap_or((user, ""));
    let decode = |text| percent_decode_str(text).collect::<Vec<u8>>();
    let user = [decode(name), decode(password)].join(&b':');
    let header = format!("Basic {}", BASE64_STANDARD.encode(user));
    let mut header = HeaderValue::try_from(header).ok()?;
    header.set_sensitive(true);
    Some(header)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_user_of_a_url_is_sent_as_basic() {
        let header = |url: &str| {
            let header = user(&url.parse().unwrap());
            header.map(|header| header.to_str().unwrap().to_owned())
        };
        // The example of RFC 7617.
        let aladdin = "Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==".to_owned();
        let url = "http://Aladdin:open%20sesame@localhost/triumvir";
        assert_eq!(header(url), Some(aladdin));
        assert_eq!(header("http://localhost/a@b"), None);
    }
}
