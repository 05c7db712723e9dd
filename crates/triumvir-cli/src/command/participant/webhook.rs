//! `triumvir participant webhook`: runs the adapter that posts messages to receivers of webhooks.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use triumvir_messages::MessagesConfig;
use triumvir_messages::records::Broker as _;
use triumvir_participant::Config;
use triumvir_service::Token;
use triumvir_webhook::Webhooks;

pub(crate) use super::broker::run;
use super::broker::{self, BrokerExtra, OwnSettings};
use super::hosted::Hostable;
use super::service::secret;
use super::{RUNTIME_KEYS, journal, key};
use crate::settings::{Key, Kind, Process, Settings};

pub(crate) const HELP: &str = "\
Messages in a commit request are posted if and only if the transaction commits. While a receiver
is down, transactions commit nevertheless, and their messages follow later.

Example:
  export TRIUMVIR_SECRET=whsec_$(head -c 32 /dev/urandom | base64)
  triumvir participant webhook --name hooks --url billing=https://billing.example/hooks
  triumvir commit --at orders put:42=book \\
                  --at hooks --publish billing --data '{\"order\": 42}'

A destination is the name of a receiver. Requests are signed as Standard Webhooks. A receiver
gets each message at least once, always with the same header webhook-id, and those with the same
key in order. Do not use --secret: other users of the machine can read a command line.

Usually the replicas run this adapter: see `triumvir server --help`. To run it apart from them,
start it on several machines with --journal postgres://… One works, and the others stand by.

A flag overrides its environment variable, which overrides the configuration file.
--dump-config prints all settings with their sources, in the format of the file.";

/// The arguments of the command.
pub(crate) type Args = Settings<WebhookAdapter>;

/// Stands for the adapter in [`Settings`].
#[derive(Clone, Debug)]
pub(crate) struct WebhookAdapter;

impl Process for WebhookAdapter {
    type Config = Config;
    type Extra = BrokerExtra<WebhookExtra>;
    const KEYS: &'static [&'static [Key]] = &[KEYS, journal::KEYS, RUNTIME_KEYS];
}

/// The settings that only this adapter has.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct WebhookExtra {
    secret: Option<String>,
    secret_file: Option<PathBuf>,
    secret_files: BTreeMap<String, PathBuf>,
    bearer_token_files: BTreeMap<String, PathBuf>,
    #[serde(default, with = "humantime_serde")]
    retry_for: Option<Duration>,
    /// That of all brokers.
    #[serde(skip)]
    call_timeout: Duration,
}

impl OwnSettings for WebhookExtra {
    fn with_call_timeout(&self, call_timeout: Duration) -> Self {
        Self {
            call_timeout,
            ..self.clone()
        }
    }

    fn defaults() -> MessagesConfig {
        Webhooks::defaults()
    }
}

#[rustfmt::skip]
const KEYS: &[Key] = &[
    key("url", Kind::Text, "LIST", "The receivers: NAME=URL,NAME=URL,… Each URL begins with http:// or https:// [required]"),
    key("secret", Kind::Text, "SECRET", "The secret that signs the requests: whsec_ and random bytes in base64. A receiver on another machine must have one [default: none, requests are not signed]"),
    key("secret_file", Kind::Path, "FILE", "A file with the secret, or with two during a rotation. It is read for each request"),
    key("secret_files", Kind::Map, "LIST", "Such files for receivers with a secret of their own: NAME=FILE,NAME=FILE,…"),
    key("bearer_token_files", Kind::Map, "LIST", "Files with a bearer token for the header authorization, for the receivers that need one: NAME=FILE,NAME=FILE,… Each is read for each request"),
    key("retry_for", Kind::Time, "TIME", "For how long a message is retried. It is then bad, and kept until an operator retries or drops it [default: for ever]"),
    key("outbox_bytes_max", Kind::Number, "BYTES", "How many bytes the messages of transactions may use that no receiver has confirmed. If they use more, new transactions with messages are refused. The rows of an outbox do not count. With a journal in a database, the default is 64 MiB"),
    key("in_flight_max", Kind::Number, "N", "How many requests may be on their way to each receiver at the same time"),
    key("call_timeout", Kind::Time, "TIME", "How long a receiver may take to answer a request before it is retried"),
];

pub(super) const HOSTED: Result<Hostable, &str> = Ok(broker::hostable::<WebhookAdapter>());

impl broker::Adapter for WebhookAdapter {
    type Own = WebhookExtra;
    type Broker = Webhooks;

    fn open(
        url: &str,
        _: Option<PathBuf>,
        _: &str,
        own: &WebhookExtra,
    ) -> Result<Webhooks, String> {
        open(url, own).map_err(|error| format!("{error:#}"))
    }
}

fn open(list: &str, own: &WebhookExtra) -> anyhow::Result<Webhooks> {
    let mut settings = triumvir_webhook::Settings {
        secret: secret(own.secret.as_ref(), own.secret_file.as_ref())?,
        call_timeout: own.call_timeout,
        retry_for: own.retry_for,
        ..Default::default()
    };
    for (name, file) in &own.secret_files {
        let secret = secret(None, Some(file))?;
        settings
            .secrets
            .extend(secret.map(|secret| (name.clone(), secret)));
    }
    for (name, file) in &own.bearer_token_files {
        let token = Token::in_file(file.clone()).map_err(anyhow::Error::msg)?;
        settings.tokens.insert(name.clone(), token);
    }
    Webhooks::new(without_prefix(list), &settings).map_err(anyhow::Error::msg)
}

/// The name and the URL of each receiver in the setting `url`.
pub(crate) fn receivers(list: &str) -> impl Iterator<Item = (&str, &str)> {
    triumvir_messages::items(without_prefix(list)).filter_map(|item| item.split_once('='))
}

/// `triumvir dev` chooses the adapter by this prefix.
fn without_prefix(list: &str) -> &str {
    list.strip_prefix("webhook:").unwrap_or(list)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::tests::keys_of;

    /// No login is shared by all receivers.
    #[test]
    fn every_setting_but_the_user_has_a_flag() {
        let keys = WebhookAdapter::keys().map(|key| key.path);
        let flags: std::collections::BTreeSet<_> = keys.chain(["user_file"]).collect();
        assert_eq!(keys_of::<WebhookAdapter>(), flags);
    }
}
