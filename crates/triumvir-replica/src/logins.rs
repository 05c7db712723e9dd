//! What the program adds to a replica for callers without a certificate.

use std::sync::Arc;

use triumvir_transport::Tokens;

/// The default accepts only certificates, and serves no pages.
#[derive(Debug, Default)]
pub struct Logins {
    /// Verifies the tokens of the configured issuers.
    pub tokens: Option<Arc<dyn Tokens>>,
    /// More routes on the HTTP port. They check their callers themselves.
    pub pages: axum::Router,
}
