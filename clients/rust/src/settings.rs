//! The settings, with their defaults from the environment.

use std::time::Duration;

use triumvir_client::{Client, Credentials};

use crate::cluster::{Cluster, StepHooks};
use crate::transaction::RetryOn;
use crate::{Error, Triumvir};

/// The gRPC addresses of `triumvir dev`.
const REPLICAS: &str = "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403";
const PATIENCE: Duration = Duration::from_secs(60);
/// Any longer time could overflow the clock.
const PATIENCE_MAX: Duration = Duration::from_secs(365 * 86_400);

/// The settings of a [`Triumvir`]. All are optional.
#[derive(Default)]
#[must_use]
pub struct Builder {
    replicas: Option<Vec<String>>,
    credentials: Option<Credentials>,
    patience: Option<Duration>,
    retry_on: Option<RetryOn>,
    one_phase: bool,
    pub(crate) step_hooks: StepHooks,
}

impl Builder {
    /// The gRPC addresses of the replicas. The default is `TRIUMVIR_REPLICAS`, or else those of `triumvir dev`.
    pub fn replicas<A: Into<String>>(mut self, addresses: impl IntoIterator<Item = A>) -> Self {
        self.replicas = Some(addresses.into_iter().map(Into::into).collect());
        self
    }

    /// A certificate or a token. The default is the directory in `TRIUMVIR_CREDENTIALS`, with the token in
    /// `TRIUMVIR_TOKEN_FILE` if that is set.
    pub fn credentials(mut self, credentials: Credentials) -> Self {
        self.credentials = Some(credentials);
        self
    }

    /// For how long the work is retried, and each request. The default is a minute.
    pub fn patience(mut self, patience: Duration) -> Self {
        self.patience = Some(patience.min(PATIENCE_MAX));
        self
    }

    /// Names more errors of your function after which it is called again.
    pub fn retry_on(
        mut self,
        test: impl Fn(&anyhow::Error) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.retry_on = Some(std::sync::Arc::new(test));
        self
    }

    /// Lets a transaction that writes to only one database commit there in one phase, without the cluster. The default is
    /// `false`, because the cluster neither sees nor limits such a commit. [`Tx::id`](crate::Tx::id) sends a transaction
    /// through the cluster all the same.
    pub fn one_phase(mut self, is_on: bool) -> Self {
        self.one_phase = is_on;
        self
    }

    /// Checks the settings. The client connects when it is used.
    ///
    /// # Errors
    ///
    /// [`Error::Settings`].
    pub fn build(self) -> Result<Triumvir, Error> {
        let replicas = self.replicas.unwrap_or_else(|| {
            let list = variable("TRIUMVIR_REPLICAS").unwrap_or_else(|| REPLICAS.to_owned());
            list.split(',').map(|one| one.trim().to_owned()).collect()
        });
        let patience = self.patience.unwrap_or(PATIENCE);
        if patience.is_zero() {
            return Err(Error::Settings("patience must be longer than 0".to_owned()));
        }
        let credentials = self.credentials.map_or_else(credentials, Ok)?;
        let client = Client::builder()
            .replicas(replicas)
            .credentials(credentials)
            .build();
        let client = client.map_err(|error| Error::Settings(error.to_string()))?;
        Ok(Triumvir::new(
            Cluster::new(client, patience, self.step_hooks),
            self.retry_on,
            self.one_phase,
        ))
    }
}

fn variable(name: &str) -> Option<String> {
    let value = std::env::var_os(name)?.to_string_lossy().trim().to_owned();
    (!value.is_empty()).then_some(value)
}

fn credentials() -> Result<Credentials, Error> {
    let loaded = match (
        variable("TRIUMVIR_CREDENTIALS"),
        variable("TRIUMVIR_TOKEN_FILE"),
    ) {
        (None, None) => Ok(Credentials::default()),
        (Some(directory), None) => Credentials::load(directory),
        (Some(directory), Some(token)) => Credentials::with_token(directory, token),
        (None, Some(_)) => {
            let text = "TRIUMVIR_TOKEN_FILE needs TRIUMVIR_CREDENTIALS, the directory with ca.crt";
            return Err(Error::Settings(text.to_owned()));
        }
    };
    loaded.map_err(|error| Error::Settings(format!("{:#}", anyhow::Error::new(error))))
}
