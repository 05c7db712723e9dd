//! `triumvir participant kv`, `postgres`, `mariadb`, `service` and the brokers: the settings, the start and the stop that
//! they share.

#[cfg(feature = "activemq")]
pub(crate) mod activemq;
#[cfg(not(feature = "activemq"))]
pub(crate) mod activemq {
    //! Replaces the adapter for ActiveMQ in a program that was built without it.
    super::not_built::not_built!(broker "ActiveMQ", "activemq");
}
#[cfg_attr(
    not(any(
        feature = "activemq",
        feature = "nats",
        feature = "rabbitmq",
        feature = "redis"
    )),
    expect(dead_code, reason = "only optional adapters use all of it")
)]
mod broker;
mod copy;
mod database;
pub(crate) mod hosted;
mod journal;
#[cfg(feature = "kafka")]
pub(crate) mod kafka;
#[cfg(not(feature = "kafka"))]
pub(crate) mod kafka {
    //! Replaces the adapter for Kafka in a program that was built without it.
    super::not_built::not_built!(broker "Kafka", "kafka");
}
pub(crate) mod kv;
mod labels;
#[cfg(feature = "mariadb")]
pub(crate) mod mariadb;
#[cfg(not(feature = "mariadb"))]
#[path = "no_mariadb.rs"]
pub(crate) mod mariadb;
#[cfg(feature = "nats")]
pub(crate) mod nats;
#[cfg(not(feature = "nats"))]
pub(crate) mod nats {
    //! Replaces the adapter for NATS in a program that was built without it.
    super::not_built::not_built!(broker "NATS", "nats");
}
#[cfg(not(all(
    feature = "activemq",
    feature = "kafka",
    feature = "mariadb",
    feature = "nats",
    feature = "rabbitmq",
    feature = "redis"
)))]
mod not_built;
mod outbox;
pub(crate) mod postgres;
#[cfg(feature = "rabbitmq")]
pub(crate) mod rabbitmq;
#[cfg(not(feature = "rabbitmq"))]
pub(crate) mod rabbitmq {
    //! Replaces the adapter for RabbitMQ in a program that was built without it.
    super::not_built::not_built!(broker "RabbitMQ", "rabbitmq");
}
#[cfg(feature = "redis")]
pub(crate) mod redis;
#[cfg(not(feature = "redis"))]
pub(crate) mod redis {
    //! Replaces the adapter for Redis in a program that was built without it.
    super::not_built::not_built!(broker "Redis and Valkey", "redis");
}
pub(crate) mod reload;
pub(crate) mod service;
mod store_check;
pub(crate) mod webhook;

use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;
use triumvir_participant::{Config, DataFolder, Resource, RunError, Runtime, StartError};
use triumvir_wire::SupportService;
use triumvir_wire::v1::support_server::SupportServer;

use super::server::{CERTIFICATE, exposed};
use crate::exit::Exit;
use crate::failure::Failure;
use crate::globals::REPLICAS;
use crate::logging::LogSettings;
use crate::output::Output;
use crate::process::Signals;
use crate::settings::{Effective, Key, Kind, Layers, Process};

const fn key(path: &'static str, kind: Kind, value: &'static str, help: &'static str) -> Key {
    Key::new(path, kind, value, help)
}

/// The settings of the runtime, of the log and of the HTTP port.
#[rustfmt::skip]
const RUNTIME_KEYS: &[Key] = &[
    key("name", Kind::Text, "NAME", "The participant's name in transactions [required]"),
    key("cluster", Kind::Text, "NAME", "The cluster's name"),
    key("replicas", Kind::List, "LIST", "The addresses of all replicas of the cluster: HOST:PORT,… [default: ports 7401 to 7403 of this machine]"),
    key("data", Kind::Path, "DIR", "The data directory [default: triumvir-data/NAME]"),
    key("listen", Kind::Listen, "IP:PORT", "The address to which other participants and reading clients connect. Port 0 chooses a free port at every start. Set a fixed port so that other participants can connect after a restart even if no replica runs"),
    key("http_listen", Kind::Listen, "IP:PORT", "The address for metrics and health checks over HTTP [default: none]"),
    key("http_idle_timeout", Kind::Time, "TIME", "How long an HTTP client may neither send nor read anything before its connection is closed"),
    key("tls", Kind::Path, "DIR", "The directory with this participant's certificate: ca.crt, tls.crt and tls.key. `triumvir cert init` makes it [default: none, connections are not encrypted]"),
    key("tls_optional", Kind::Switch, "BOOL", "With --tls: accept connections without encryption, too. Only while a running cluster is moved to TLS"),
    key("tls_check_interval", Kind::Time, "TIME", "How often the certificate files are checked for changes"),
    key("insecure", Kind::Switch, "BOOL", "Without --tls: open the port to other machines nevertheless. Everybody who can connect may do everything"),
    key("advertise", Kind::Address, "HOST:PORT", "The address to which other processes connect, if it differs from --listen [default: the address of --listen]"),
    key("peer_addresses", Kind::Map, "LIST", "Addresses of other participants: NAME=HOST:PORT,… They replace the addresses that the cluster reports"),
    key("replace_lost_folder", Kind::Switch, "BOOL", "Use this once if the participant's machine or data directory is lost for good: the participant starts with an empty directory, and takes the place of the lost one. The adapter of a database finishes what the lost one had prepared"),
    key("log", Kind::Text, "FILTER", "The log filter, such as info or warn,triumvir_participant=debug"),
    key("log_format", Kind::Text, "FORMAT", "The log format: text or json"),
    key("timers.inquire", Kind::Time, "TIME", "How long a transaction may be in doubt before the participant asks for its outcome: first the replicas, then other participants"),
    key("timers.fence", Kind::Time, "TIME", "How long a transaction may be in doubt before the participants decide it without the replicas"),
    key("timers.fence_rank", Kind::Time, "TIME", "The delay between one participant's attempt to decide the transaction and the next one's, so that they do not disturb each other"),
    key("timers.finish", Kind::Time, "TIME", "How long a pre-committed transaction waits for the decision before the participant commits it"),
    key("timers.work", Kind::Time, "TIME", "The timeout for preparing a transaction"),
    key("timers.repeat_max", Kind::Time, "TIME", "The maximum time before a message is sent again"),
    key("network.connect_timeout", Kind::Time, "TIME", "The timeout for opening a connection"),
    key("network.reconnect_min", Kind::Time, "TIME", "The pause before the first attempt to reconnect"),
    key("network.reconnect_max", Kind::Time, "TIME", "The maximum pause between two attempts to reconnect"),
    key("network.keepalive", Kind::Time, "TIME", "How often idle connections are probed"),
    key("network.keepalive_timeout", Kind::Time, "TIME", "How long to wait for the answer to a probe"),
    key("network.peer_idle", Kind::Time, "TIME", "How long a connection to another participant may be idle before it is closed"),
    key("limits.inbox_frames_max", Kind::Number, "N", "The maximum number of received frames (batches of messages) that wait to be processed"),
    key("limits.session_queue_max", Kind::Number, "N", "The maximum number of messages that wait to be sent to one replica"),
    key("limits.peer_queue_max", Kind::Number, "N", "The maximum number of messages that wait to be sent to one participant"),
    key("limits.submissions_in_flight_max", Kind::Number, "N", "The maximum number of journal writes that wait for the disk"),
    key("limits.memory_budget_bytes", Kind::Number, "BYTES", "How many bytes the payloads and results of transactions may use. If undecided transactions use more, new ones are refused"),
    key("limits.cache_bytes", Kind::Number, "BYTES", "The size of the page cache"),
];

/// How long an adapter waits for the first connection to its database. After this time it starts without it.
///
/// An adapter that replaces a lost one waits for as long as it takes. The connection holds a lock, which shows that
/// the former adapter does not work any more. Only then may this one take its name.
fn first_connection_max(config: &Config, folder: &DataFolder) -> Duration {
    match config.replace_lost_folder && folder.is_new() {
        true => Duration::MAX,
        false => Duration::from_secs(10),
    }
}

/// The part of a participant's process that does not depend on the resource.
struct Running {
    signals: Signals,
    /// The service that tells an operator about this process.
    support: SupportServer<SupportService>,
}

impl Running {
    /// Checks the settings, then starts the log and the metrics. Returns `None` after
    /// `--dump-config`.
    async fn begin<P: Process<Config = Config>>(
        effective: Effective<P>,
        dump: bool,
        output: &Output,
        log: impl Fn(&P::Extra) -> LogSettings,
        http: impl Fn(&P::Extra) -> Option<SocketAddr>,
    ) -> anyhow::Result<Option<(Config, P::Extra, Self)>> {
        if dump {
            output.raw(&effective.dump()?)?;
            return Ok(None);
        }
        effective.config.check_exposure().map_err(exposed)?;
        if let Err(error) = effective.config.check() {
            return Err(effective
                .refusal(&format!("{} {}", error.setting, error.problem))
                .into());
        }
        let support = effective.support()?;
        let Effective { config, extra, .. } = effective;
        log(&extra).install()?;
        let signals = Signals::new()?;
        // The handler stays. So SIGHUP does not end a process that has nothing to reload.
        drop(signal(SignalKind::hangup())?);
        if let Some(address) = http(&extra) {
            crate::exporter::serve(address, config.http_idle_timeout).await?;
        }
        Ok(Some((config, extra, Self { signals, support })))
    }

    /// Runs the participant until a signal, or until `stopped` returns why its resource cannot
    /// continue.
    async fn until_signal<R: Resource>(
        mut self,
        runtime: Runtime<R>,
        stopped: impl Future<Output = Failure>,
    ) -> anyhow::Result<ExitCode> {
        let (end, ended) = oneshot::channel::<()>();
        let running = runtime.run(async move {
            let _ = ended.await;
        });
        tokio::pin!(running);
        let signal = tokio::select! {
            ran = &mut running => return finish(ran),
            signal = self.signals.next() => signal,
            failure = stopped => {
                let _ = end.send(());
                let _ = finish(running.await)?;
                return Err(failure.into());
            }
        };
        tracing::info!(signal, "stopping; a second signal stops at once");
        let _ = end.send(());
        tokio::select! {
            ran = &mut running => finish(ran),
            signal = self.signals.next() => {
                tracing::warn!(signal, "stopping at once");
                // Every vote that was sent is on disk, so nothing is lost. Returning from `main`
                // would wait for the threads of the runtime.
                std::process::exit(Exit::Ok.code().into())
            }
        }
    }
}

fn finish(ran: Result<(), RunError>) -> anyhow::Result<ExitCode> {
    match ran {
        Ok(()) => Ok(Exit::Ok.into()),
        Err(error) => Err(stopped(error).into()),
    }
}

/// The failure of a participant that cannot continue.
fn stopped(error: RunError) -> Failure {
    let next = match &error {
        RunError::Refused(failure) | RunError::Superseded(failure) => {
            return Failure {
                exit: Exit::Internal,
                applied: None,
                ..Failure::from(failure.clone())
            };
        }
        RunError::OtherId { .. } => {
            "check that --replicas and --cluster name the cluster that this directory belongs to"
        }
        _ => "read the log above, and start the participant again on the same data directory",
    };
    let code = error.code();
    let message = format!("{:#}", anyhow::Error::new(error));
    Failure::stopped(code, message, next)
}

/// Derives the data folder from the name, and sets the default replicas.
fn derive<P: Process>(layers: Layers<P>) -> Layers<P> {
    let name: String = layers.value("name").unwrap_or_default();
    let replicas: Vec<&str> = REPLICAS.split(',').collect();
    let layers = layers.derive("replicas", replicas);
    if name.is_empty() {
        layers
    } else {
        layers.derive("data", format!("triumvir-data/{name}"))
    }
}

fn start_failure(error: StartError) -> anyhow::Error {
    let next = match &error {
        StartError::Config(_) => return Failure::usage(error.to_string()).into(),
        StartError::Credentials(_) => {
            return Failure::usage(error.to_string()).next(CERTIFICATE).into();
        }
        StartError::Identity { .. } => {
            "use --data with the directory of this participant, or --name with the name of the directory"
        }
        StartError::Listen { .. } => {
            "stop the process that uses the address, or set another address with --listen"
        }
        StartError::Open(_) => {
            "check that no other process uses the directory and that it is writable"
        }
        _ => "read the log above; the data directory is unchanged",
    };
    let code = error.code();
    let message = format!("{:#}", anyhow::Error::new(error));
    Failure::stopped(code, message, next).into()
}

#[cfg(test)]
mod tests {
    use triumvir_client::Code;

    use super::*;

    #[test]
    fn a_refused_participant_gets_the_advice_of_the_code_once() {
        let refusal = triumvir_client::Failure::new(Code::OtherDisk, "it belongs to d1");
        let failure = stopped(RunError::Refused(refusal));
        assert_eq!(
            (failure.code.as_deref(), failure.exit),
            (Some("TV0019"), Exit::Internal)
        );
        let next = failure.next.unwrap();
        assert!(next.contains("--replace-lost-folder"), "{next}");
        assert!(!failure.message.contains(&next), "{}", failure.message);
    }
}
