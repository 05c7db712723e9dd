//! `triumvir dev`: runs a whole cluster on a developer's machine. It keeps its data between runs.

mod broker;
pub(crate) mod chaos;
mod guide;
mod hosted;
mod last_folder;
mod outbox;
mod process;
pub(crate) mod test_server;

use std::collections::HashSet;
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use futures::future::select_all;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;
use triumvir_client::{Client, Credentials};
use triumvir_console::Console;
use triumvir_postgres::PostgresConfig;
use triumvir_testkit::ProcessGroup;

use self::broker::Broker;
use self::hosted::Hosted;
use self::process::{DevProcess, Role};
use crate::command::participant::mariadb;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::Output;
use crate::process::Signals;

pub(crate) const HELP: &str = "\
Starts three replicas and the participants, and prints commands to try. Stop it with
Ctrl-C. The next start uses the same data. If you kill one of the processes, it is
started again after 3 seconds. The replicas host the adapters of databases, which create
the tables triumvir_participant and triumvir_journal there.

Examples:
  triumvir dev --participant orders=postgres://localhost/orders \\
               --participant stock=postgres://localhost/stock
  triumvir dev --participant orders=kv --participant stock=kv

A PostgreSQL server must allow prepared transactions. Its setting
max_prepared_transactions is 0 by default, which does not allow them.

Other participants:
  NAME=mysql://USER@HOST/DATABASE   MariaDB or MySQL
  NAME=kafka://HOST:PORT            Kafka
  NAME=activemq://USER@HOST:PORT    ActiveMQ Classic or Artemis
  NAME=nats://HOST:PORT             NATS JetStream
  NAME=amqp://USER@HOST             RabbitMQ
  NAME=redis://HOST:PORT            Redis or Valkey
  NAME=webhook:RECEIVER=URL,…       receivers of webhooks
  NAME=http://HOST:PORT/PATH        a service
  NAME=grpc://HOST:PORT             a gRPC service";

/// The number of replicas.
const REPLICAS: u16 = 3;
/// How long a database or a broker may take to answer at the start.
const CHECK_MAX: Duration = Duration::from_secs(5);
const READY_MAX: Duration = Duration::from_secs(60);
/// How long an action in the browser may take.
const CONSOLE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait before a killed process is started again.
const RESTART_DELAY: Duration = Duration::from_secs(3);

/// Arguments of `triumvir dev`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    with: Participants,
    /// The directory for data and logs
    #[arg(long, value_name = "DIR", default_value = "triumvir-data/dev")]
    data: PathBuf,
    /// The port of the first replica. The others use the next two ports, and their HTTP interfaces the ports 100 above
    #[arg(long, value_name = "PORT", default_value_t = Ports::default().0, value_parser = clap::value_parser!(u16).range(1..=65000))]
    port: u16,
}

/// The participants of a cluster for development or tests.
#[derive(Debug, clap::Args)]
pub(crate) struct Participants {
    /// A participant: NAME=postgres://… or NAME=mysql://… for a database, NAME=kafka://…, NAME=activemq://…, NAME=nats://… or NAME=amqp://… for a message broker, NAME=redis://… for Redis or Valkey, NAME=webhook:RECEIVER=URL for webhooks, NAME=http://… or NAME=grpc://… for a service, NAME=kv for a key-value store
    #[arg(long = "participant", value_name = "NAME=WHAT", value_parser = participant)]
    participants: Vec<Participant>,
    /// Relay the table triumvir_outbox of a database to brokers and sagas, such as orders=events,saga.order
    #[arg(long = "outbox", value_name = "NAME=LIST", value_parser = outbox::parse)]
    outboxes: Vec<outbox::Outbox>,
}

impl Participants {
    async fn check(&self) -> Result<(), Failure> {
        check_names(&self.participants)?;
        outbox::check(&self.outboxes, &self.participants)?;
        // A database with an outbox needs no prepared transactions. `Hosted::choose` checks the rest.
        for participant in &self.participants {
            if !outbox::has(&self.outboxes, &participant.name) {
                check(participant).await?;
            }
        }
        Ok(())
    }
}

/// The ports of the replicas, which follow each other. This is the first one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Ports(u16);

impl Default for Ports {
    /// The default of `--replicas` in all commands.
    fn default() -> Self {
        Self(7401)
    }
}

impl Ports {
    fn grpc(self) -> [String; REPLICAS as usize] {
        std::array::from_fn(|at| format!("127.0.0.1:{}", usize::from(self.0) + at))
    }

    fn http(self) -> [String; REPLICAS as usize] {
        Self(self.0 + 100).grpc()
    }
}

/// A participant from the command line.
#[derive(Clone, Debug)]
pub(crate) struct Participant {
    name: String,
    store: Store,
}

/// Where a participant keeps its data.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Store {
    KeyValue,
    /// A PostgreSQL database, by its URL.
    Postgres(String),
    /// A MariaDB or MySQL database, by its URL.
    Mariadb(String),
    /// A message broker, by its URL.
    Broker(&'static Broker, String),
    /// A service, by its URL.
    Service(String),
}

fn participant(text: &str) -> Result<Participant, String> {
    let expected = "expected NAME=postgres://HOST/DATABASE, NAME=mysql://HOST/DATABASE, \
                    NAME=kafka://HOST:PORT, NAME=activemq://HOST:PORT, NAME=nats://HOST:PORT, \
                    NAME=amqp://HOST, NAME=redis://HOST:PORT, NAME=webhook:RECEIVER=URL, \
                    NAME=http://HOST:PORT/PATH, NAME=grpc://HOST:PORT or NAME=kv";
    let (name, what) = text.split_once('=').ok_or(expected)?;
    let store = match what {
        "kv" => Store::KeyValue,
        url if url.starts_with("postgres") => Store::Postgres(url.to_owned()),
        url if url.starts_with("mysql:") || url.starts_with("mariadb:") => {
            Store::Mariadb(url.to_owned())
        }
        url if matches!(
            url.split_once(':'),
            Some(("http" | "https" | "grpc" | "grpcs", _))
        ) =>
        {
            Store::Service(url.to_owned())
        }
        url => Store::Broker(Broker::of(url).ok_or(expected)?, url.to_owned()),
    };
    if !triumvir_wire::document::prepared::is_plain(name) {
        return Err("a name must have 1 to 40 lowercase letters, digits and hyphens".to_owned());
    }
    let name = name.to_owned();
    Ok(Participant { name, store })
}

/// Runs the cluster until a signal.
///
/// # Errors
///
/// A database cannot take part, or a process does not start.
pub(crate) async fn run(args: &Args, output: &Output) -> anyhow::Result<ExitCode> {
    let ports = Ports(args.port);
    check_ports(ports)?;
    args.with.check().await?;
    let mut builder = DirBuilder::new();
    builder.recursive(true).mode(0o700).create(&args.data)?;
    let data = args.data.canonicalize()?;
    if let Some((name, last)) = last_folder::other(&args.with.participants, &data) {
        let last = last.display();
        output.note(format!(
            "{name} was last used by the cluster in {last}. This one in {} does not know its transactions: a \
             committed request that you repeat here is not found. To go on with that cluster, add --data {last}",
            data.display()
        ));
    }
    let hosted =
        Hosted::choose(&args.with.participants, &args.with.outboxes, &data, output).await?;
    last_folder::remember(&args.with.participants, &data);
    let (grpc, http) = (ports.grpc(), ports.http());
    let group = ProcessGroup::new()?;
    let mut signals = Signals::new()?;
    let replicas = (1..=REPLICAS).map(|id| Role::Replica(id, hosted.clone()));
    let apart = args
        .with
        .participants
        .iter()
        .filter(|one| !hosted.has(&one.name));
    let participants = apart.cloned().map(Role::Participant);
    let mut processes = Vec::new();
    for role in replicas.chain(participants) {
        processes.push(DevProcess::start(role, &grpc, &args.data, &group)?);
    }
    let console = Console::bind(
        0,
        ports.grpc().to_vec(),
        Credentials::default(),
        CONSOLE_TIMEOUT,
        true,
    );
    let console = console.await?;
    let url = console.url();
    output.note(format!(
        "starting three replicas and the participants… See them in the browser: {url}"
    ));
    let _console = AbortOnDropHandle::new(tokio::spawn(console.serve()));
    tokio::select! {
        ready = ready(&mut processes, (&grpc, &http), &args.with.participants, &hosted) => ready?,
        _ = signals.next() => return stop(processes).await,
    }
    output.raw(&guide::guide(
        &args.with.participants,
        ports,
        &args.data,
        &url,
    ))?;
    supervise(processes, &group, signals, output).await
}

/// Restarts processes that exit, until a signal.
async fn supervise(
    mut processes: Vec<DevProcess>,
    group: &ProcessGroup,
    mut signals: Signals,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    loop {
        let exited = tokio::select! {
            exited = first_exit(&mut processes) => Some(exited),
            _ = signals.next() => None,
        };
        let Some((status, at)) = exited else {
            return stop(processes).await;
        };
        let name = processes[at].name();
        output.note(format!(
            "{name} exited ({status}); restarting it in {RESTART_DELAY:?}"
        ));
        tokio::select! {
            () = sleep(RESTART_DELAY) => {}
            _ = signals.next() => return stop(processes).await,
        }
        output.note(match processes[at].restart(group) {
            Ok(()) => format!("{name} runs again"),
            Err(error) => format!("{name} cannot be started: {error}"),
        });
    }
}

/// Waits until a process exits. Returns its exit status and its index.
async fn first_exit(processes: &mut [DevProcess]) -> (String, usize) {
    let exits = processes
        .iter_mut()
        .map(|process| Box::pin(process.exited()));
    let (status, at, _) = select_all(exits).await;
    (status, at)
}

/// Each participant needs a folder of its own.
fn check_names(participants: &[Participant]) -> Result<(), Failure> {
    let mut folders: HashSet<_> = (1..=REPLICAS)
        .map(|id| Role::Replica(id, Hosted::default()).folder())
        .collect();
    let mut names = participants.iter().map(|one| &one.name);
    match names.find(|name| !folders.insert((*name).clone())) {
        None => Ok(()),
        Some(name) => {
            let message = format!("the name {name} occurs twice, or is that of a replica");
            let next = "give each participant a name of its own";
            Err(Failure::usage(message).next(next))
        }
    }
}

/// Checks that the ports are free: another cluster may run on this machine.
fn check_ports(ports: Ports) -> Result<(), Failure> {
    for address in ports.grpc().into_iter().chain(ports.http()) {
        if let Err(error) = std::net::TcpListener::bind(&address) {
            let message = format!("{address} cannot be used: {error}");
            let next = "stop the process that uses this port, perhaps `triumvir dev` in another terminal, \
                        or choose other ports with --port";
            return Err(Failure::new(Exit::Usage, message).next(next));
        }
    }
    Ok(())
}

/// Checks that a database can take part and that a message broker listens, so that a mistake is reported at once.
async fn check(participant: &Participant) -> Result<(), Failure> {
    let name = &participant.name;
    let checked = match &participant.store {
        // A service is often started after the cluster.
        Store::KeyValue | Store::Service(_) => Ok(()),
        Store::Broker(broker, urls) => broker.check(urls, CHECK_MAX).await,
        Store::Postgres(url) => {
            let config = PostgresConfig {
                url: url.clone(),
                call_timeout: CHECK_MAX,
                ..PostgresConfig::default()
            };
            triumvir_postgres::check(name, &config).await
        }
        Store::Mariadb(url) => mariadb::check(url, CHECK_MAX).await,
    };
    checked.map_err(|reason| Failure::new(Exit::Usage, format!("{name}: {reason}")))
}

/// Waits until every participant has a session with the leader, and the hosted databases are checked.
async fn ready(
    processes: &mut [DevProcess],
    (grpc, http): (&[String], &[String]),
    participants: &[Participant],
    hosted: &Hosted,
) -> Result<(), Failure> {
    let client = Client::builder().replicas(grpc);
    let client = client.timeout(Duration::from_secs(1)).build()?;
    let until = Instant::now() + READY_MAX;
    loop {
        for process in processes.iter_mut() {
            if let Some(failure) = process.failure() {
                return Err(failure);
            }
        }
        let status = client.status().await;
        let leading = status
            .iter()
            .filter_map(|replica| replica.status.as_ref().ok());
        let mut leading = leading.filter(|status| status.leader == Some(status.replica));
        let connected = |name: &str| {
            let known = |status: &triumvir_client::StatusResponse| {
                let mut participants = status.participants.iter();
                participants.any(|known| known.name == name && known.session)
            };
            leading.clone().any(known)
        };
        if participants.iter().all(|one| connected(&one.name))
            && leading.next().is_some()
            && hosted.are_checked(http).await
        {
            return Ok(());
        }
        if Instant::now() > until {
            let message = "the cluster is not ready after one minute";
            let next = "read the log files in the data directory";
            return Err(Failure::new(Exit::Internal, message).next(next));
        }
        sleep(Duration::from_millis(25)).await;
    }
}

/// Stops all processes. The participants stop first, while the replicas can still answer them.
async fn stop(mut replicas: Vec<DevProcess>) -> anyhow::Result<ExitCode> {
    let mut participants = replicas.split_off(usize::from(REPLICAS));
    for group in [&mut participants, &mut replicas] {
        for process in group.iter() {
            process.terminate()?;
        }
        for process in group.iter_mut() {
            process.wait_or_kill().await?;
        }
    }
    Ok(Exit::Ok.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn participants_are_parsed() {
        let url = "postgres://localhost/orders?a=b";
        let orders = participant(&format!("orders={url}")).unwrap();
        assert_eq!(orders.name, "orders");
        assert_eq!(orders.store, Store::Postgres(url.to_owned()));
        let store = |text: &str| participant(text).unwrap().store;
        assert_eq!(store("cart=kv"), Store::KeyValue);
        let url = "mysql://localhost/stock";
        assert_eq!(
            store(&format!("stock={url}")),
            Store::Mariadb(url.to_owned())
        );
        for (url, kind) in [
            ("kafka://a:9092,b:9092", "kafka"),
            ("activemq://localhost", "activemq"),
            ("nats://localhost:4222", "nats"),
            ("amqp://localhost", "rabbitmq"),
            ("rediss://localhost", "redis"),
            ("webhook:billing=http://localhost/", "webhook"),
        ] {
            let found = store(&format!("events={url}"));
            assert!(matches!(found, Store::Broker(broker, at) if broker.kind == kind && at == url));
        }
        let url = "http://127.0.0.1:8080/triumvir";
        assert_eq!(
            store(&format!("payments={url}")),
            Store::Service(url.to_owned())
        );
        for wrong in ["orders", "orders=mongodb://x", "Orders=kv", "=kv"] {
            assert!(participant(wrong).is_err(), "{wrong}");
        }
    }
}
