//! `triumvir participant kv`: runs a key-value participant.

use std::net::SocketAddr;
use std::process::ExitCode;

use serde::{Deserialize, Serialize};
use triumvir_participant::{Config, DataFolder, KvConfig, KvResource, Runtime};

use super::{RUNTIME_KEYS, Running, derive, start_failure};
use crate::allow_chaos;
use crate::logging::{LogFormat, LogSettings};
use crate::output::Output;
use crate::settings::{Key, Kind, Layers, Process, Settings};

pub(crate) const HELP: &str = "\
A flag overrides its environment variable, which overrides the configuration file.
An empty variable counts as not set. --dump-config prints all settings with their
sources, in the format of the file.

Examples:
  triumvir participant kv --name orders
  triumvir participant kv --name stock --data /var/lib/stock --listen 10.0.0.7:7421 \\
                          --replicas host1:7401,host2:7401,host3:7401

Always start a participant with the same name and data directory. The directory has the keys and
values, and the votes of the participant. SIGTERM and SIGINT stop the participant.";

/// The settings of a key-value participant.
#[derive(Clone, Debug)]
pub(crate) struct Kv;

/// The settings in addition to those of the participant runtime.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct KvExtra {
    log: String,
    log_format: LogFormat,
    /// The address of the HTTP port. `None` if there is no HTTP port.
    http_listen: Option<SocketAddr>,
    kv: KvConfig,
}

impl Default for KvExtra {
    fn default() -> Self {
        let LogSettings { log, log_format } = LogSettings::default();
        Self {
            log,
            log_format,
            http_listen: None,
            kv: KvConfig::default(),
        }
    }
}

impl Process for Kv {
    type Config = Config;
    type Extra = KvExtra;
    const KEYS: &'static [&'static [Key]] = &[RUNTIME_KEYS, KEYS];
}

const fn key(path: &'static str, kind: Kind, value: &'static str, help: &'static str) -> Key {
    Key::new(path, kind, value, help)
}

#[rustfmt::skip]
const KEYS: &[Key] = &[
    key("kv.lock_wait", Kind::Time, "TIME", "How long a transaction waits for locks before the participant votes NO"),
    key("kv.read_wait", Kind::Time, "TIME", "How long a read waits for locked keys if the call has no deadline"),
    key("kv.scan_bytes_max", Kind::Number, "BYTES", "The maximum size of the data that one scan returns"),
];

/// Runs the participant until a signal.
///
/// # Errors
///
/// The settings are wrong, or the participant cannot start or continue.
pub(crate) async fn run(settings: &Settings<Kv>, output: &Output) -> anyhow::Result<ExitCode> {
    let effective = derive(Layers::merge(settings)?).extract()?;
    let log = |extra: &KvExtra| LogSettings {
        log: extra.log.clone(),
        log_format: extra.log_format,
    };
    let http = |extra: &KvExtra| extra.http_listen;
    let Some((config, extra, running)) =
        Running::begin(effective, settings.dump, output, log, http).await?
    else {
        return Ok(ExitCode::SUCCESS);
    };
    let folder = DataFolder::open(&config).map_err(start_failure)?;
    let store = KvResource::new(&folder, extra.kv);
    let reads = store.service();
    let builder = Runtime::builder(config, folder, store);
    let builder = builder
        .serve(reads)
        .serve(running.support.clone())
        .serve(allow_chaos::service());
    let runtime = builder.build().await.map_err(start_failure)?;
    running.until_signal(runtime, std::future::pending()).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::tests::{keys_of, parse};

    #[test]
    fn every_setting_has_a_flag() {
        let flags: std::collections::BTreeSet<_> = Kv::keys().map(|key| key.path).collect();
        assert_eq!(keys_of::<Kv>(), flags);
    }

    #[test]
    fn the_default_folder_has_the_name_of_the_participant() {
        let layers = Layers::merge(&parse::<Kv>(&["--name", "orders"])).unwrap();
        let config = derive(layers).extract().unwrap().config;
        assert_eq!(config.data.to_str(), Some("triumvir-data/orders"));
        assert_eq!(config.replicas.len(), 3);
        config.check().unwrap();
    }

    #[test]
    fn a_missing_name_is_an_error() {
        let effective = derive(Layers::merge(&parse::<Kv>(&[])).unwrap())
            .extract()
            .unwrap();
        let error = effective.config.check().unwrap_err();
        assert_eq!(error.setting, "name");
    }

    #[test]
    fn flags_can_hold_lists_and_maps() {
        let line = [
            "--name",
            "a",
            "--peer-addresses",
            "b=h:1,c=h:2",
            "--replace-lost-folder",
        ];
        let config = Layers::merge(&parse::<Kv>(&line))
            .unwrap()
            .extract()
            .unwrap()
            .config;
        assert_eq!(config.peer_addresses["c"], "h:2");
        assert!(config.replace_lost_folder);
    }
}
