//! `triumvir bench`: measures throughput, latency and the cost of a transaction, with a closed loop
//! of clients. Values that cannot be measured are left out of the report.

mod commit_times;
mod failover;
mod load;
mod reading;
mod report;
mod table;
mod tally;
mod target;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use humantime_serde::re::humantime::parse_duration;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use futures::future::BoxFuture;
use load::{KEYS, Load, Work};
use reading::Reading;
use report::{Report, Round};
use target::Target;
use triumvir_client::Credentials;
use triumvir_terminal::ModeArg;
use triumvir_terminal::Signals;
use triumvir_terminal::exit::Exit;
use triumvir_terminal::failure::Failure;
use triumvir_terminal::output::Output;
use triumvir_terminal::view;

/// What `--help` prints after the options.
pub const HELP: &str = "\
Each client runs one transaction after the other. A transaction writes one key at each
participant. The clients measure latencies. The durations of the phases and the
number of fsyncs come from the metrics of the processes, and CPU time from /proc.

--local starts a cluster for the benchmark, so --replicas and --http are not allowed with
it. --duration and --warmup are not allowed with --kills.

Examples:
  triumvir bench --local --participants 2 --clients 1,16,64,256
  triumvir bench --local --kills 30
  triumvir bench --local --mode two-phase --hot-keys 10 --dir /var/tmp
  triumvir bench --replicas 10.0.0.1:7401 --participants orders,payments --http 10.0.0.1:7501";

/// The maximum size of a value.
const PAYLOAD_BYTES_MAX: u64 = 1 << 20;

/// Arguments of `triumvir bench`.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// Start a cluster on this machine, with three replicas and the participants
    #[arg(long)]
    local: bool,
    /// With --local: do not encrypt connections
    #[arg(long, requires = "local")]
    insecure: bool,
    /// The names of the participants: NAME,NAME,… With --local, their number is enough
    #[arg(long, value_name = "COUNT|NAMES", default_value = "2")]
    participants: String,
    /// The number of clients. For a list, such as 1,16,64, there is one measurement per number
    #[arg(long, value_name = "LIST", value_delimiter = ',', default_value = "16",
        value_parser = clap::value_parser!(u32).range(1..=10_000))]
    clients: Vec<u32>,
    /// How long to measure
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_duration)]
    duration: Duration,
    /// How long to run before measuring
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = parse_duration)]
    warmup: Duration,
    /// With --local: kill the leader N times with SIGKILL, and measure how long commits stop
    #[arg(long, value_name = "N", requires = "local", conflicts_with_all = ["duration", "warmup"],
        value_parser = clap::value_parser!(u32).range(1..))]
    kills: Option<u32>,
    /// The commit protocol
    #[arg(long, value_enum, default_value = "three-phase")]
    mode: ModeArg,
    /// Use only N keys, so that transactions conflict
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    hot_keys: Option<u64>,
    /// The size of the value that is written at each participant
    #[arg(long, value_name = "N", default_value_t = 100,
        value_parser = clap::value_parser!(u64).range(0..=PAYLOAD_BYTES_MAX))]
    payload_bytes: u64,
    /// The seed for random keys and values
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,
    /// HTTP addresses of replicas, to read their metrics: IP:PORT,IP:PORT,…
    #[arg(
        long,
        value_name = "LIST",
        value_delimiter = ',',
        conflicts_with = "local"
    )]
    http: Vec<SocketAddr>,
    /// With --local: where to create the temporary directory. Choose a disk, not a directory in memory
    #[arg(long, value_name = "DIR", requires = "local")]
    dir: Option<PathBuf>,
    /// With --local: keep the data directories and logs
    #[arg(long, requires = "local")]
    keep: bool,
}

/// Runs the benchmark against the cluster with these `replicas`, or against one that it starts.
/// `timeout` is the timeout of one transaction, including its repetitions.
///
/// # Errors
///
/// The arguments are not valid, or the cluster cannot be started or does not answer. Failed
/// transactions are no error: the report counts them.
pub fn run<'a>(
    args: &'a Args,
    replicas: &'a [String],
    credentials: Credentials,
    timeout: Duration,
    output: &'a Output,
) -> BoxFuture<'a, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        let mut signals = Signals::new()?;
        tokio::select! {
            measured = measure(args, replicas, credentials, timeout, output) => {
                measured?;
                Ok(Exit::Ok.into())
            }
            signal = signals.next() => {
                let message = format!("{signal} stopped the benchmark and all its processes");
                Err(Failure::new(Exit::Internal, message).into())
            }
        }
    })
}

/// Measures, and stops the cluster if the benchmark has started it.
async fn measure(
    args: &Args,
    replicas: &[String],
    credentials: Credentials,
    timeout: Duration,
    output: &Output,
) -> anyhow::Result<()> {
    let mut target = if args.local {
        Target::local(args, timeout).await?
    } else {
        Target::running(args, replicas, credentials, timeout)?
    };
    show(args, &mut target, output).await?;
    if let Some(cluster) = target.cluster {
        cluster.shut_down().await?;
    }
    Ok(())
}

/// Measures and prints the report.
async fn show(args: &Args, target: &mut Target, output: &Output) -> anyhow::Result<()> {
    if target.participants.is_empty() {
        return Err(Failure::usage("--participants is empty").into());
    }
    let in_memory = target.is_in_memory();
    if in_memory {
        output.note("the temporary directory is in memory, where fsync costs nothing; see --dir");
    }
    let work = Arc::new(work(args, target));
    if let Some(kills) = args.kills {
        if args.clients.len() > 1 {
            return Err(Failure::usage("with --kills, --clients must be one number").into());
        }
        let report = failover::measure(args, kills, target, &work, output).await?;
        return Ok(output.show(&report, || table::failovers(&report, output))?);
    }
    if target.http.is_empty() {
        output.note("use --http to report phases, fsyncs and batches, too");
    }
    let mut rounds = Vec::with_capacity(args.clients.len());
    for clients in &args.clients {
        output.note(format!(
            "{clients} clients: measuring for {:?} after a warm-up of {:?}",
            args.duration, args.warmup
        ));
        rounds.push(round(args, target, &work, *clients).await?);
    }
    let report = Report {
        protocol: view::mode(args.mode.into()),
        participants: target.participants.clone(),
        payload_bytes: work.payload.len(),
        keys: work.keys,
        seed: args.seed,
        encrypted: target.encrypted,
        local: args.local,
        in_memory,
        rounds,
    };
    output.show(&report, || table::text(&report, output))?;
    crate::note_debug_build(output);
    Ok(())
}

fn work(args: &Args, target: &Target) -> Work {
    let mut payload = vec![0; usize::try_from(args.payload_bytes).unwrap_or_default()];
    StdRng::seed_from_u64(args.seed).fill_bytes(&mut payload);
    Work {
        participants: target.participants.clone(),
        mode: args.mode.into(),
        keys: args.hot_keys.unwrap_or(KEYS),
        payload: Bytes::from(payload),
        seed: args.seed,
    }
}

async fn round(
    args: &Args,
    target: &Target,
    work: &Arc<Work>,
    clients: u32,
) -> anyhow::Result<Round> {
    let read = || Reading::take(&target.client, &target.http, target.cluster.as_ref());
    let load = Load::start(&target.client, work, clients, None);
    tokio::time::sleep(args.warmup).await;
    let before = read().await?;
    load.measure();
    let began = Instant::now();
    tokio::time::sleep(args.duration).await;
    let measured = began.elapsed();
    load.stop();
    let after = read().await?;
    let tally = load.finish().await;
    let (local, difference) = (args.local, after.since(&before));
    Ok(Round::new(clients, measured, local, tally, difference))
}
