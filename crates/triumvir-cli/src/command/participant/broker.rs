//! What the commands of all message brokers share.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use triumvir_adapter::copies;
use triumvir_messages::records::Broker;
use triumvir_messages::{Messages, MessagesConfig, read_user};
use triumvir_participant::{Builder, Config, DataFolder, Runtime};

use super::copy::Surroundings;
use super::hosted::{Hostable, Table};
use super::reload::{Copies, Recipe};
use super::{Running, derive, journal, start_failure, store_check};
use crate::allow_chaos;
use crate::failure::Failure;
use crate::logging::{LogFormat, LogSettings};
use crate::output::Output;
use crate::settings::{Key, Kind, Layers, Process, Settings};

/// The default of `outbox_bytes_max` for a copy. The holder has the outbox in memory, and each takeover reads it.
const COPY_OUTBOX_BYTES_MAX: u64 = 64 << 20;

/// The settings in addition to those of the participant runtime. `Own` are those that only one broker has.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct BrokerExtra<Own = ()> {
    log: String,
    log_format: LogFormat,
    http_listen: Option<SocketAddr>,
    url: String,
    journal: String,
    #[serde(with = "humantime_serde")]
    takeover_after: Duration,
    user_file: Option<PathBuf>,
    outbox_bytes_max: u64,
    in_flight_max: usize,
    #[serde(with = "humantime_serde")]
    call_timeout: Duration,
    #[serde(flatten)]
    own: Own,
}

/// The settings that only one broker has.
pub(crate) trait OwnSettings: Clone + Send + Sync + 'static {
    /// Whether `url` must be set.
    fn needs_url(&self) -> bool {
        true
    }

    /// These settings for a broker that must know the time for its answers.
    fn with_call_timeout(&self, _: Duration) -> Self {
        self.clone()
    }

    /// The broker's defaults for the settings that all brokers have.
    fn defaults() -> MessagesConfig {
        MessagesConfig::default()
    }
}

impl OwnSettings for () {}

impl<Own: OwnSettings + Default> Default for BrokerExtra<Own> {
    fn default() -> Self {
        let LogSettings { log, log_format } = LogSettings::default();
        let MessagesConfig {
            outbox_bytes_max,
            in_flight_max,
            call_timeout,
        } = Own::defaults();
        Self {
            log,
            log_format,
            http_listen: None,
            journal: journal::DIRECTORY.to_owned(),
            takeover_after: copies::TAKEOVER_AFTER,
            url: String::new(),
            user_file: None,
            outbox_bytes_max,
            in_flight_max,
            call_timeout,
            own: Own::default(),
        }
    }
}

const fn key(path: &'static str, kind: Kind, value: &'static str, help: &'static str) -> Key {
    Key::new(path, kind, value, help)
}

/// The settings of all message brokers, except `url`.
#[rustfmt::skip]
pub(super) const KEYS: &[Key] = &[
    key("user_file", Kind::Path, "FILE", "A file with the user, in place of the URL: USER:PASSWORD, a token, or a credentials file of NATS. It is read again for each connection"),
    key("outbox_bytes_max", Kind::Number, "BYTES", "How many bytes the messages may use that the broker has not confirmed. If they use more, new transactions with messages are refused. With a journal in a database, the default is 64 MiB"),
    key("in_flight_max", Kind::Number, "N", "How many messages may be on their way to the broker at the same time. With 1, they keep their order even if a cluster of brokers changes its leader"),
    key("call_timeout", Kind::Time, "TIME", "How long the broker may take to answer before the adapter connects again"),
];

/// A kind of broker.
pub(crate) trait Adapter:
    Process<Config = Config, Extra = BrokerExtra<<Self as Adapter>::Own>>
{
    type Own: OwnSettings + Default + Serialize + DeserializeOwned;
    type Broker: Broker;

    /// The broker at `url` for the participant `name`. It does not connect yet.
    fn open(
        url: &str,
        user_file: Option<PathBuf>,
        name: &str,
        own: &Self::Own,
    ) -> Result<Self::Broker, String>;
}

/// Says that the broker's URL is wrong, and `why`.
pub(super) fn unreadable(why: impl std::fmt::Display) -> String {
    format!("the URL of the broker cannot be read: {why}")
}

impl<Own: OwnSettings> BrokerExtra<Own> {
    fn check(&self) -> Result<(), &'static str> {
        match self.in_flight_max {
            _ if self.url.is_empty() && self.own.needs_url() => Err("url must be set"),
            0 => Err("in_flight_max must not be 0"),
            _ => Ok(()),
        }
    }

    fn own(&self) -> Own {
        self.own.with_call_timeout(self.call_timeout)
    }

    fn limits(&self) -> MessagesConfig {
        MessagesConfig {
            outbox_bytes_max: self.outbox_bytes_max,
            in_flight_max: self.in_flight_max,
            call_timeout: self.call_timeout,
        }
    }
}

/// Runs the participant until a signal.
///
/// # Errors
///
/// The settings are wrong, or the participant cannot start or continue.
pub(crate) async fn run<A: Adapter>(
    settings: &Settings<A>,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    let mut layers = derive(Layers::merge(settings)?);
    let place = layers.value::<String>("journal");
    if place.is_some_and(|place| place != journal::DIRECTORY) {
        layers = layers.derive("outbox_bytes_max", COPY_OUTBOX_BYTES_MAX);
    }
    let effective = layers.extract()?;
    if !settings.dump {
        effective
            .extra
            .check()
            .map_err(|why| effective.refusal(why))?;
    }
    let log = |extra: &A::Extra| LogSettings {
        log: extra.log.clone(),
        log_format: extra.log_format,
    };
    let http = |extra: &A::Extra| extra.http_listen;
    let begun = Running::begin(effective, settings.dump, output, log, http).await?;
    let Some((config, extra, running)) = begun else {
        return Ok(ExitCode::SUCCESS);
    };
    if extra.journal != journal::DIRECTORY {
        let takeover_after = extra.takeover_after;
        let start = |around| Copies::apart(recipe::<A>(around, extra)?);
        return running.run_copy(config, takeover_after, start).await;
    }
    let broker = open_first::<A>(&extra, &config.name)?;
    let folder = DataFolder::open(&config).map_err(start_failure)?;
    let messages = Messages::open(&config, &folder, extra.limits(), broker);
    let messages = messages.map_err(|error| Failure::usage(error.to_string()))?;
    let runtime = builder(config, folder, messages)
        .serve(running.support.clone())
        .serve(allow_chaos::service());
    let runtime = runtime.build().await.map_err(start_failure)?;
    running.until_signal(runtime, std::future::pending()).await
}

fn builder<B: Broker>(
    config: Config,
    folder: DataFolder,
    messages: Messages<B>,
) -> Builder<Messages<B>> {
    let (outbox, deliveries) = messages.services();
    let runtime = Runtime::builder(config, folder, messages);
    runtime.serve(outbox).serve(deliveries)
}

pub(super) const fn hostable<A: Adapter>() -> Hostable {
    Hostable {
        keys: A::KEYS,
        recipe: hosted::<A>,
    }
}

/// The recipe of a copy in a replica.
fn hosted<A: Adapter>(around: Surroundings, table: Table) -> anyhow::Result<Recipe> {
    let extra = table.over(&BrokerExtra {
        outbox_bytes_max: COPY_OUTBOX_BYTES_MAX,
        ..A::Extra::default()
    })?;
    extra.check().map_err(Failure::usage)?;
    recipe::<A>(around, extra)
}

/// At the start, the file with the user must be there, too.
fn open_first<A: Adapter>(extra: &A::Extra, name: &str) -> Result<A::Broker, Failure> {
    if let Some(file) = &extra.user_file {
        read_user(file).map_err(|error| Failure::usage(error.to_string()))?;
    }
    A::open(&extra.url, extra.user_file.clone(), name, &extra.own()).map_err(Failure::usage)
}

fn recipe<A: Adapter>(mut around: Surroundings, extra: A::Extra) -> anyhow::Result<Recipe> {
    let name = &around.settings.participant.name;
    // A client library with threads of its own needs a runtime that outlives the term.
    let runtime = copies::lasting_runtime(name)?;
    let broker = {
        let _entered = runtime.enter();
        Arc::new(open_first::<A>(&extra, name)?)
    };
    let log_in = move || {
        let broker = broker.clone();
        async move { broker.check_login().await.map_err(|why| why.to_string()) }
    };
    around.host = store_check::add(around.host, runtime.clone(), log_in);
    around.settings.survives = triumvir_messages::survives;
    let (journal, call_timeout) = (extra.journal.clone(), extra.call_timeout);
    let adapter = move |config: Config, folder: DataFolder| {
        let _entered = runtime.enter();
        let broker = A::open(
            &extra.url,
            extra.user_file.clone(),
            &config.name,
            &extra.own(),
        )?;
        let messages = Messages::open(&config, &folder, extra.limits(), broker);
        let messages = messages.map_err(|error| error.to_string())?;
        Ok(builder(config, folder, messages))
    };
    Ok(journal::recipe(around, &journal, call_timeout, adapter))
}
