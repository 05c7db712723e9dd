//! The tables `[issuer.NAME]` and `[console]` of a replica's configuration file.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use url::Url;

use crate::rules::Rule;

/// An issuer whose tokens the cluster accepts.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IssuerSettings {
    /// The claim `iss` of its tokens.
    pub(crate) url: String,
    /// What a token must have in its claim `aud`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) audience: Option<String>,
    /// The clients whose access tokens need no `aud`. Amazon Cognito has `client_id` and `token_use` in its place.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) client_ids: Vec<String>,
    /// The CAs of its HTTPS servers, in place of the machine's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ca_file: Option<PathBuf>,
    /// Where its keys are, in place of the address that it announces.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) keys_url: Option<String>,
    /// A file with its keys. The replicas then do not ask for them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) keys_file: Option<PathBuf>,
    /// The token that `keys_url` demands.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token_file: Option<PathBuf>,
    /// The claim with the caller's name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) name_claim: Option<String>,
    /// The claim that is the same in all tokens of a person, if that is not `sub`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) subject_claim: Option<String>,
    /// The first one that matches gives the role.
    #[serde(default)]
    pub(crate) rule: Vec<Rule>,
}

/// The console that the replicas serve.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConsoleSettings {
    /// The origin under which browsers reach the replicas.
    pub(crate) url: String,
    /// The name of the issuer at which people log in.
    pub(crate) issuer: String,
    pub(crate) client_id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) client_secret_file: Option<PathBuf>,
    /// The key that protects the cookies. All replicas have the same.
    pub(crate) session_key_file: PathBuf,
    /// Those besides `openid`.
    #[serde(default = "scopes")]
    pub(crate) scopes: Vec<String>,
    /// How long a login lasts.
    #[serde(default = "session_time", with = "humantime_serde")]
    pub(crate) session_time: Duration,
    /// Whether the issuer's `userinfo_endpoint` gives the claims that the ID token lacks.
    #[serde(default)]
    pub(crate) userinfo: bool,
    /// Whether the browser keeps the ID token for the logout at the issuer.
    #[serde(default)]
    pub(crate) id_token_hint: bool,
    /// Where people log out at the issuer, in place of the address that it announces.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) logout_url: Option<String>,
}

fn scopes() -> Vec<String> {
    ["profile", "email"].map(str::to_owned).into()
}

fn session_time() -> Duration {
    Duration::from_secs(3600)
}

impl IssuerSettings {
    pub(crate) fn check(&self) -> Result<(), String> {
        // With keys from elsewhere, this is only a name, as in the tokens of some Kubernetes clusters.
        if self.keys_file.is_none() && self.keys_url.is_none() || self.url.is_empty() {
            https("url", &self.url)?;
        }
        if let Some(url) = &self.keys_url {
            https("keys_url", url)?;
        }
        let wrong = if self.audience.as_deref() == Some("") {
            "audience must not be empty"
        } else if self.audience.is_none() && self.client_ids.is_empty() {
            "set audience, or client_ids for the access tokens of Amazon Cognito"
        } else if self.client_ids.iter().any(String::is_empty) {
            "client_ids has an empty id"
        } else if self.keys_file.is_some() && self.keys_url.is_some() {
            "set only one of keys_file and keys_url"
        } else if self.token_file.is_some() && self.keys_url.is_none() {
            "token_file needs keys_url, which alone gets that token"
        } else if self.rule.is_empty() {
            "there is no rule, so nobody would get a role"
        } else {
            let check = |(at, rule): (usize, &Rule)| {
                rule.check()
                    .map_err(|why| format!("rule {}: {why}", at + 1))
            };
            return self.rule.iter().enumerate().try_for_each(check);
        };
        Err(wrong.to_owned())
    }
}

/// Whoever could change an answer without encryption could make any token valid. An error does not quote the text, which
/// may have a password.
pub(crate) fn https(what: &str, text: &str) -> Result<Url, String> {
    let is_plain = |url: &Url| url.username().is_empty() && url.password().is_none();
    let url = Url::parse(text)
        .ok()
        .filter(|url| url.scheme() == "https" && is_plain(url));
    url.ok_or_else(|| format!("{what} must be a URL that begins with https://, without a password"))
}

/// The text of a file, without the white space that editors add.
pub(crate) fn text(path: &Path) -> Result<String, String> {
    let text = triumvir_wire::text::read_text(path);
    let text = text.map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    match text.trim() {
        "" => Err(format!("{} is empty", path.display())),
        text => Ok(text.to_owned()),
    }
}
