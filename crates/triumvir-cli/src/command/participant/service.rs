//! `triumvir participant service`: runs the adapter that makes a service a participant.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use triumvir_adapter::copies;
use triumvir_participant::{Config, DataFolder, Runtime};
use triumvir_service::{Probe, Secret, Service, ServiceConfig, StartError, Token};

use super::copy::Surroundings;
use super::hosted::{Hostable, Table};
use super::reload::{Copies, Recipe};
use super::{RUNTIME_KEYS, Running, derive, journal, start_failure, store_check};
use crate::allow_chaos;
use crate::failure::Failure;
use crate::logging::{LogFormat, LogSettings};
use crate::output::Output;
use crate::settings::{Key, Kind, Layers, Process, Settings, read_text};

pub(crate) const HELP: &str = "\
The service needs no library. This process runs beside it, and calls it over HTTP or gRPC:
prepare makes a reservation, and commit or abort ends it. docs/use/services.md and
docs/use/grpc-services.md describe the calls, with complete services.

Example:
  export TRIUMVIR_SECRET=whsec_$(head -c 32 /dev/urandom | base64)
  triumvir participant service --name payments --url http://127.0.0.1:8080/triumvir
  triumvir commit --at payments --request '{\"account\": \"ann\", \"amount\": 20}'

The service must know the secret, too, and check the signature of every request. Do not use
--secret: other users of the machine can read a command line.

Usually the replicas run this adapter: see `triumvir server --help`. To run it apart from them,
start it on several machines with --journal postgres://… One works, and the others stand by.

A flag overrides its environment variable, which overrides the configuration file.
--dump-config prints all settings with their sources, in the format of the file.";

/// The arguments of the command.
pub(crate) type Args = Settings<ServiceAdapter>;

/// Stands for the adapter in [`Settings`]. The values are in [`Config`] and [`ServiceExtra`].
#[derive(Clone, Debug)]
pub(crate) struct ServiceAdapter;

/// The settings in addition to those of the participant runtime.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ServiceExtra {
    log: String,
    log_format: LogFormat,
    http_listen: Option<SocketAddr>,
    url: String,
    journal: String,
    #[serde(with = "humantime_serde")]
    takeover_after: Duration,
    secret: Option<String>,
    secret_file: Option<PathBuf>,
    bearer_token_file: Option<PathBuf>,
    service_tls: Option<PathBuf>,
    #[serde(with = "humantime_serde")]
    call_timeout: Duration,
}

impl Default for ServiceExtra {
    fn default() -> Self {
        let LogSettings { log, log_format } = LogSettings::default();
        let ServiceConfig {
            url, call_timeout, ..
        } = ServiceConfig::default();
        Self {
            log,
            log_format,
            http_listen: None,
            journal: journal::DIRECTORY.to_owned(),
            takeover_after: copies::TAKEOVER_AFTER,
            url,
            secret: None,
            secret_file: None,
            bearer_token_file: None,
            service_tls: None,
            call_timeout,
        }
    }
}

impl Process for ServiceAdapter {
    type Config = Config;
    type Extra = ServiceExtra;
    const KEYS: &'static [&'static [Key]] = &[KEYS, journal::KEYS, RUNTIME_KEYS];
}

const fn key(path: &'static str, kind: Kind, value: &'static str, help: &'static str) -> Key {
    Key::new(path, kind, value, help)
}

#[rustfmt::skip]
const KEYS: &[Key] = &[
    key("url", Kind::Text, "URL", "Where the service accepts the requests: http://HOST:PORT/PATH, https://…, grpc://HOST:PORT or grpcs://… [required]"),
    key("secret", Kind::Text, "SECRET", "The secret that signs the requests: whsec_ and random bytes in base64. A service on another machine must have one, or mutual TLS [default: none, requests are not signed]"),
    key("secret_file", Kind::Path, "FILE", "A file with the secret, or with two during a rotation. It is read for each request"),
    key("bearer_token_file", Kind::Path, "FILE", "A file with a bearer token for the header authorization. It is read for each request"),
    key("service_tls", Kind::Path, "DIR", "For grpcs://, a directory with the service's authority in ca.crt, and for mutual TLS with this adapter's tls.crt and tls.key [default: the machine's authorities]"),
    key("call_timeout", Kind::Time, "TIME", "How long the service may take to answer a request before it is retried"),
];

/// Runs the participant until a signal.
///
/// # Errors
///
/// The settings are wrong, or the participant cannot start or continue.
pub(crate) async fn run(settings: &Args, output: &Output) -> anyhow::Result<ExitCode> {
    let effective = derive(Layers::merge(settings)?).extract()?;
    if effective.extra.url.is_empty() && !settings.dump {
        return Err(effective.refusal("url must be set").into());
    }
    let log = |extra: &ServiceExtra| LogSettings {
        log: extra.log.clone(),
        log_format: extra.log_format,
    };
    let http = |extra: &ServiceExtra| extra.http_listen;
    let Some((config, extra, running)) =
        Running::begin(effective, settings.dump, output, log, http).await?
    else {
        return Ok(ExitCode::SUCCESS);
    };
    if extra.journal != journal::DIRECTORY {
        let start = |around| Copies::apart(recipe(around, &extra)?);
        return running.run_copy(config, extra.takeover_after, start).await;
    }
    let service = service(&extra)?;
    let folder = DataFolder::open(&config).map_err(start_failure)?;
    let adapter = Service::new(&config, &folder, &service).map_err(unusable)?;
    let runtime = Runtime::builder(config, folder, adapter)
        .serve(running.support.clone())
        .serve(allow_chaos::service());
    let runtime = runtime.build().await.map_err(start_failure)?;
    running.until_signal(runtime, std::future::pending()).await
}

pub(super) const HOSTED: Hostable = Hostable {
    keys: ServiceAdapter::KEYS,
    recipe: hosted,
};

/// The recipe of a copy in a replica.
fn hosted(around: Surroundings, table: Table) -> anyhow::Result<Recipe> {
    let extra = table.over(&ServiceExtra::default())?;
    if extra.url.is_empty() {
        return Err(Failure::usage("url must be set").into());
    }
    recipe(around, &extra)
}

fn service(extra: &ServiceExtra) -> anyhow::Result<ServiceConfig> {
    Ok(ServiceConfig {
        secret: secret(extra.secret.as_ref(), extra.secret_file.as_ref())?,
        tls: extra.service_tls.clone(),
        token: (extra
            .bearer_token_file
            .clone()
            .map(Token::in_file)
            .transpose())
        .map_err(Failure::usage)?,
        url: extra.url.clone(),
        call_timeout: extra.call_timeout,
    })
}

fn recipe(mut around: Surroundings, extra: &ServiceExtra) -> anyhow::Result<Recipe> {
    let (service, runtime) = (
        service(extra)?,
        copies::lasting_runtime(&around.settings.participant.name)?,
    );
    let probe = {
        let _entered = runtime.enter();
        Arc::new(Probe::new(&service).map_err(unusable)?)
    };
    let connect = move || {
        let probe = probe.clone();
        async move { probe.connect().await }
    };
    around.host = store_check::add(around.host, runtime, connect);
    let adapter = move |mut config: Config, folder: DataFolder| {
        let adapter = in_term(&mut config, &folder, &service)?;
        Ok(Runtime::builder(config, folder, adapter))
    };
    Ok(journal::recipe(
        around,
        &extra.journal,
        extra.call_timeout,
        adapter,
    ))
}

/// The adapter of one term. A new journal never takes the place of the former one by itself: the cluster would stop waiting
/// for reservations that nobody confirms.
fn in_term(
    config: &mut Config,
    folder: &DataFolder,
    service: &ServiceConfig,
) -> Result<Service, String> {
    if std::mem::take(&mut config.replace_lost_folder) && folder.is_new() {
        tracing::warn!(
            "the cluster accepts a new journal only after an operator has finished the open reservations, and has removed \
             the participant: see \"If the data directory is lost\" in docs/use/services.md"
        );
    }
    Service::new(config, folder, service).map_err(|error| error.to_string())
}

/// Reads the settings `secret` and `secret_file`.
pub(super) fn secret(
    text: Option<&String>,
    file: Option<&PathBuf>,
) -> anyhow::Result<Option<Secret>> {
    let text = match (text, file) {
        (None, None) => return Ok(None),
        (Some(text), None) => text.clone(),
        (None, Some(file)) => read_text(file)
            .with_context(|| format!("cannot read the secret in {}", file.display()))?,
        (Some(_), Some(_)) => {
            return Err(Failure::usage("set only one of secret and secret_file").into());
        }
    };
    let secret = Secret::parse(&text).map_err(|error| Failure::usage(error.to_string()))?;
    Ok(Some(match file {
        Some(file) => secret.renewed_in(file.clone()),
        None => secret,
    }))
}

fn unusable(error: StartError) -> Failure {
    let next = match &error {
        StartError::LostFolder => Some(
            "see \"If the data directory is lost\" in docs/use/services.md, and start the participant without \
             --replace-lost-folder",
        ),
        StartError::Unsigned => {
            Some("set --secret-file. With grpcs://, a certificate in --service-tls is enough")
        }
        _ => None,
    };
    let failure = Failure::usage(format!("{:#}", anyhow::Error::new(error)));
    match next {
        Some(next) => failure.next(next),
        None => failure,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::tests::keys_of;

    #[test]
    fn every_setting_has_a_flag() {
        let keys = ServiceAdapter::keys().map(|key| key.path);
        let flags: std::collections::BTreeSet<_> = keys.collect();
        assert_eq!(keys_of::<ServiceAdapter>(), flags);
    }
}
