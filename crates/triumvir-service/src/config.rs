//! The settings of the adapter.

use std::path::PathBuf;
use std::time::Duration;

use triumvir_participant::StorageError;

use crate::client::Client;
use crate::{Proofs, Secret, Token};

/// How the adapter reaches its service.
#[derive(Clone, Debug)]
pub struct ServiceConfig {
    /// Where the service accepts the calls.
    pub url: String,
    /// The secret that signs the calls. Only a service on this machine may do without.
    pub secret: Option<Secret>,
    /// The directory with `ca.crt`, `tls.crt` and `tls.key` for `grpcs://`.
    #[doc(hidden)]
    pub tls: Option<PathBuf>,
    /// The bearer token that the calls carry.
    #[doc(hidden)]
    pub token: Option<Token>,
    /// How long the service may take to answer one call. The call is then repeated.
    pub call_timeout: Duration,
}

impl ServiceConfig {
    /// Checks the settings, without a call. For a standby, which should not find a mistake only at its takeover.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub fn check(&self) -> Result<(), StartError> {
        Client::new("", self).map(drop)
    }

    pub(crate) fn proofs(&self) -> Proofs {
        Proofs {
            secret: self.secret.clone(),
            token: self.token.clone(),
        }
    }
}

/// Checks that a service can be reached, without a call.
#[doc(hidden)]
#[derive(Debug)]
pub struct Probe(Client);

impl Probe {
    /// The probe of a service.
    ///
    /// # Errors
    ///
    /// As for [`ServiceConfig::check`].
    pub fn new(config: &ServiceConfig) -> Result<Self, StartError> {
        Client::new("", config).map(Self)
    }

    /// Opens a new connection, and closes it.
    ///
    /// # Errors
    ///
    /// Why that fails, for people.
    pub async fn connect(&self) -> Result<(), String> {
        self.0.check_connection().await
    }
}

impl Default for ServiceConfig {
    fn default() -> Self {
        Self {
            url: String::new(),
            secret: None,
            tls: None,
            token: None,
            call_timeout: Duration::from_secs(10),
        }
    }
}

/// Why the adapter cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The URL cannot be used.
    #[error(
        "the URL of the service must be http://HOST:PORT/PATH, https://…, grpc://HOST:PORT or grpcs://…; {0:?} is not"
    )]
    Url(String),
    /// The service is on another machine, and there is no secret.
    #[error("calls to another machine must be signed: set the same secret here and in the service")]
    Unsigned,
    /// The certificates of this machine cannot be read, so no server can be trusted.
    #[error("the certificate authorities of this machine cannot be read")]
    Authorities(#[source] std::io::Error),
    /// The directory with the certificates for the service cannot be used.
    #[doc(hidden)]
    #[error("service_tls cannot be used: {0}")]
    Tls(String),
    /// The URL has a user, and there is a token, too.
    #[doc(hidden)]
    #[error("a user in the URL and a token cannot both be sent")]
    TwoLogins,
    /// The adapter is asked to take the place of a lost one.
    #[error(
        "this participant cannot replace a lost data directory by itself, because only that directory knew \
         the open reservations of the service"
    )]
    LostFolder,
    /// The data folder cannot be read.
    #[error(transparent)]
    Folder(#[from] StorageError),
}
