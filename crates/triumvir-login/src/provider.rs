//! Asks an issuer over HTTPS. Every address comes from the settings or from the issuer's own metadata, never from a token.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use reqwest::redirect::Policy;
use reqwest::{Client, RequestBuilder, StatusCode};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use serde::Deserialize;
use serde_json::Value;

use crate::IssuerSettings;
use crate::settings::{https, text};

const TIMEOUT: Duration = Duration::from_secs(5);
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// What an issuer says about itself: OpenID Connect Discovery.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Metadata {
    issuer: String,
    jwks_uri: String,
    pub(crate) authorization_endpoint: String,
    pub(crate) token_endpoint: String,
    pub(crate) userinfo_endpoint: Option<String>,
    pub(crate) end_session_endpoint: Option<String>,
    pub(crate) token_endpoint_auth_methods_supported: Option<Vec<String>>,
    pub(crate) authorization_response_iss_parameter_supported: bool,
}

/// The servers of one issuer.
#[derive(Debug)]
pub(crate) struct Provider {
    settings: Arc<IssuerSettings>,
    pub(crate) client: Client,
}

impl Provider {
    /// Like [`Self::new`], in a thread of its own: a machine has many CAs.
    pub(crate) async fn load(settings: &Arc<IssuerSettings>) -> Result<Self, String> {
        let settings = settings.clone();
        let made = tokio::task::spawn_blocking(|| Self::new(settings)).await;
        made.map_err(|error| error.to_string())?
    }

    /// Reads the CAs anew, so they can be replaced. The client uses the proxy in `HTTPS_PROXY`, except for `NO_PROXY`.
    pub(crate) fn new(settings: Arc<IssuerSettings>) -> Result<Self, String> {
        let found = match &settings.ca_file {
            Some(file) => CertificateDer::pem_slice_iter(text(file)?.as_bytes())
                .flatten()
                .collect(),
            None => rustls_native_certs::load_native_certs().certs,
        };
        let mut roots = RootCertStore::empty();
        if roots.add_parsable_certificates(found).0 == 0 {
            return Err(match &settings.ca_file {
                Some(file) => format!("{} has no certificate", file.display()),
                None => "this machine has no CAs: name that of the issuer in ca_file".to_owned(),
            });
        }
        #[expect(deprecated, reason = "the note is about quantum computers")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let tls =
            ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let tls = tls.map_err(|error| error.to_string())?;
        let client = Client::builder()
            .tls_backend_preconfigured(tls.with_root_certificates(roots).with_no_client_auth())
            .https_only(true)
            .redirect(Policy::none())
            .user_agent(concat!("triumvir/", env!("CARGO_PKG_VERSION")))
            .timeout(TIMEOUT)
            .build();
        let client = client.map_err(|error| cause(&error))?;
        Ok(Self { settings, client })
    }

    pub(crate) async fn metadata(&self) -> Result<Metadata, String> {
        let url = &self.settings.url;
        let address = format!(
            "{}/.well-known/openid-configuration",
            url.trim_end_matches('/')
        );
        let found = document(&address, self.client.get(&address)).await?;
        let found: Metadata =
            serde_json::from_value(found).map_err(|error| format!("{address}: {error}"))?;
        match found.issuer == *url {
            true => Ok(found),
            false => Err(format!(
                "the issuer calls itself {:?}, but url is {url:?}",
                found.issuer
            )),
        }
    }

    /// Its keys: a JSON Web Key Set.
    pub(crate) async fn keys(&self) -> Result<Value, String> {
        let address = match &self.settings.keys_url {
            Some(address) => address.clone(),
            None => self.metadata().await?.jwks_uri,
        };
        let mut request = self.client.get(https("the address of the keys", &address)?);
        if let Some(file) = &self.settings.token_file {
            request = request.bearer_auth(text(file)?);
        }
        document(&address, request).await
    }
}

/// The JSON that `address` answers to `request`.
pub(crate) async fn document(address: &str, request: RequestBuilder) -> Result<Value, String> {
    // A query may have a secret.
    let address = address.split('?').next().unwrap_or_default();
    match answer(request).await {
        Ok((StatusCode::OK, Some(json))) => Ok(json),
        Ok((StatusCode::OK, None)) => Err(format!("the answer of {address} is not JSON")),
        Ok((status, _)) => Err(format!("{address} answers {status}")),
        Err(why) => Err(format!("{address}: {why}")),
    }
}

/// The status, and the body if it is JSON.
pub(crate) async fn answer(request: RequestBuilder) -> Result<(StatusCode, Option<Value>), String> {
    let mut response = request.send().await.map_err(|error| cause(&error))?;
    let mut body = Vec::new();
    while let Some(piece) = response.chunk().await.map_err(|error| cause(&error))? {
        body.extend(piece);
        if body.len() > ANSWER_BYTES_MAX {
            return Err("the answer is too large".to_owned());
        }
    }
    Ok((response.status(), serde_json::from_slice(&body).ok()))
}

fn cause(error: &(dyn Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |error| (*error).source());
    causes.last().map(ToString::to_string).unwrap_or_default()
}
