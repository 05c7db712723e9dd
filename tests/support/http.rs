//! Clients for plain HTTP. reqwest needs TLS settings for these too, because it has no provider of cryptography.

use std::sync::Arc;

use rustls::{ClientConfig, RootCertStore};

/// The builder of a client that trusts no certificate.
pub fn builder() -> reqwest::ClientBuilder {
    #[expect(deprecated, reason = "the note is about quantum computers")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let tls = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions")
        .with_root_certificates(RootCertStore::empty());
    reqwest::Client::builder().tls_backend_preconfigured(tls.with_no_client_auth())
}

/// Such a client with the default settings.
pub fn client() -> reqwest::Client {
    builder().build().expect("the settings are valid")
}
