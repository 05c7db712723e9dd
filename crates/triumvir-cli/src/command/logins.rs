//! The issuers and the console in the configuration file of a replica.

use std::collections::BTreeMap;
use std::sync::Arc;

use triumvir_login::{BrowserLogin, ConsoleSettings, IssuerSettings, Issuers};
use triumvir_replica::{Config, Logins};

use crate::failure::Failure;
use crate::globals::unusable_certificate;

/// Checked settings.
pub(super) struct Checked {
    issuers: Option<Arc<Issuers>>,
    console: Option<BrowserLogin>,
}

/// Checks the tables and the files that they name. It asks no issuer.
pub(super) fn check(
    config: &Config,
    issuers: BTreeMap<String, IssuerSettings>,
    console: Option<ConsoleSettings>,
) -> Result<Checked, Failure> {
    let wrong = |why: String| Failure::usage(why).next("see docs/run/tokens.md");
    let has_issuers = !issuers.is_empty();
    if has_issuers && config.tls.is_none() {
        return Err(wrong(
            "an issuer needs tls: tokens are never sent in clear text".to_owned(),
        ));
    }
    let issuers = Issuers::new(issuers, &config.cluster, &config.data).map_err(wrong)?;
    let console = console.map(|console| BrowserLogin::new(console, &issuers, &config.cluster));
    let console = console
        .transpose()
        .map_err(|why| wrong(format!("console: {why}")))?;
    let issuers = has_issuers.then(|| Arc::new(issuers));
    Ok(Checked { issuers, console })
}

impl Checked {
    /// What the replica with this `config` serves.
    pub(super) fn serve(self, config: &Config) -> Result<Logins, Failure> {
        let mut logins = Logins::default();
        if let Some(issuers) = self.issuers {
            logins.tokens = Some(issuers);
        }
        if let Some(login) = self.console {
            let credentials = config.credentials().map_err(unusable_certificate)?;
            // The console learns the other replicas from this one.
            let replicas = vec![config.advertised()];
            logins.pages =
                triumvir_console::hosted(login, credentials, replicas, config.call_timeout);
        }
        Ok(logins)
    }
}
