//! `triumvir demo`: replays real purchases on a local cluster of three replicas and three
//! participants, kills some of the processes meanwhile, and audits the stores at the end.

mod audit;
mod contents;
mod database;
mod faults;
mod ledger;
mod meter;
mod orders;
mod page;
mod progress;
mod purchase;
mod reading;
mod replay;
mod report;
mod sabotage;
mod saga;
mod storage;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use futures::future::LocalBoxFuture;
use tokio_util::task::AbortOnDropHandle;
use triumvir_client::Client;
use triumvir_console::Console;
use triumvir_testkit::{Cluster, ClusterConfig};

use audit::{Evidence, audit};
use contents::Store;
use database::{Databases, Engine};
use faults::{Fault, Plan, outages};
use meter::Meter;
use orders::Order;
use progress::Progress;
use reading::Stores;
use replay::Replayed;
use report::{Latency, Report};
use saga::Workers;
use triumvir_terminal::Signals;
use triumvir_terminal::exit::Exit;
use triumvir_terminal::failure::Failure;
use triumvir_terminal::output::Output;

/// What `--help` prints after the options.
pub const HELP: &str = "\
The orders are 7,000 purchases at the CD shop CDNOW in January 1997, from the data set
that Peter Fader and Bruce Hardie published for research. Each purchase is one transaction
at three participants: it writes the order into `orders`, takes the items from the stock in
`inventory`, which cannot fall below 0, and adds the amount to the customer's balance in
`payments`. At the end an audit compares the three stores. The exit status is 0 only if the
audit finds no error. A page for the browser shows what happened.

With --postgres or --mariadb, the stores are tables in a database, and the audit reads these.
Without a URL the demo starts a server of its own, and kills that, too. It never kills your
server. There it creates the schema triumvir_demo, and removes it at the end.

With --saga, each purchase is a saga: reserve, charge, ship. Shipping is only pretended. It
refuses every tenth order, which is then undone. Two worker processes run the steps, and
the demo kills one of them, too.

Examples:
  triumvir demo
  triumvir demo --saga
  triumvir demo --postgres
  triumvir demo --postgres postgres://localhost/test
  triumvir demo --mariadb mysql://root@localhost
  triumvir demo --rows 1000 --clients 64 --keep
  triumvir demo --orders purchases.csv --output json";

/// The timeout of all calls except orders.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// How long an action in the browser may take.
const CONSOLE_TIMEOUT: Duration = Duration::from_secs(10);

/// Arguments of `triumvir demo`.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// Replay the orders of this CSV file, with the columns customer,date,quantity,cents
    #[arg(long, value_name = "FILE")]
    orders: Option<PathBuf>,
    /// Replay only the first N orders by date
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    rows: Option<u32>,
    /// The number of orders in progress at the same time
    #[arg(long, value_name = "N", default_value_t = 16,
        value_parser = clap::value_parser!(u16).range(1..))]
    clients: u16,
    /// For the N most popular products, put only half as many items in stock as are ordered, so
    /// that some orders are refused
    #[arg(long, value_name = "N", default_value_t = 0)]
    scarce: usize,
    /// Do not kill processes
    #[arg(long)]
    no_kill: bool,
    /// Keep the stores in PostgreSQL: in the database URL, or in a temporary server
    #[arg(long, value_name = "URL", num_args = 0..=1, default_missing_value = "")]
    postgres: Option<String>,
    /// The same in MariaDB
    #[arg(long, value_name = "URL", num_args = 0..=1, default_missing_value = "",
        conflicts_with = "postgres")]
    mariadb: Option<String>,
    /// Run each order as a saga, and undo some of them
    #[arg(long, conflicts_with_all = ["postgres", "mariadb"])]
    saga: bool,
    /// Be a worker process of --saga
    #[arg(long, num_args = 2, value_names = ["REPLICAS", "TLS"], hide = true)]
    worker: Vec<String>,
    /// Keep the data directories and logs, and the tables in your database
    #[arg(long)]
    keep: bool,
    /// Where to create the temporary directory and the page
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Break a store before the audit, to see the audit fail
    #[arg(long, value_enum, value_name = "STORE", hide = true)]
    sabotage: Option<Store>,
}

/// Runs the demo.
///
/// # Errors
///
/// The orders cannot be read, a process failed, or the cluster refused a call. If the audit finds
/// an error, the exit status says so.
pub fn run<'a>(args: &'a Args, output: &'a Output) -> LocalBoxFuture<'a, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        if let [replicas, tls] = &args.worker[..] {
            return saga::work(replicas, tls, args.clients).await;
        }
        let orders = read_orders(args)?;
        let mut signals = Signals::new()?;
        let mut databases = match (&args.postgres, &args.mariadb) {
            (Some(url), _) => Some(open(Engine::Postgres, url, args, output).await?),
            (None, Some(url)) => Some(open(Engine::Mariadb, url, args, output).await?),
            (None, None) => None,
        };
        let played = tokio::select! {
            report = play(args, &orders, databases.as_mut(), output) => report,
            signal = signals.next() => {
                let message = format!("{signal} stopped the demo and all its processes");
                Err(Failure::new(Exit::Internal, message).into())
            }
        };
        let is_wrong = played.as_ref().is_ok_and(|report| !report.sound);
        let closed = match databases {
            Some(databases) => databases.close(args.keep || is_wrong, output).await,
            None => Ok(()),
        };
        let report = played?;
        output.show(&report, || format!("\n{}", report.text(output)))?;
        crate::note_debug_build(output);
        closed?;
        let exit = if report.sound { Exit::Ok } else { Exit::Check };
        Ok(exit.into())
    })
}

/// Creates the tables in a database. An empty URL stands for a server of the demo's own.
async fn open(
    engine: Engine,
    url: &str,
    args: &Args,
    output: &Output,
) -> anyhow::Result<Databases> {
    engine.supported()?;
    let url = Some(url).filter(|url| !url.is_empty());
    output.say(match url {
        Some(_) => {
            "The demo does not kill your database server, only its own processes.\n\n".into()
        }
        None => format!("Starting a {} server for the demo.\n\n", engine.name()),
    })?;
    // Each order is prepared in three stores. Some of them may wait for the adapter's next look.
    let prepared = 2 * Store::ALL.len() as u32 * u32::from(args.clients);
    Databases::open(engine, url, prepared).await
}

fn read_orders(args: &Args) -> anyhow::Result<Vec<Order>> {
    let orders = match &args.orders {
        Some(path) => orders::from_file(path),
        None => orders::shipped(),
    };
    let mut orders = orders.map_err(|error| Failure::usage(chain(&error)))?;
    if let Some(rows) = args.rows {
        orders.truncate(rows as usize);
    }
    Ok(orders)
}

/// The console, which ends when this is dropped.
type Serving = AbortOnDropHandle<std::io::Result<()>>;

async fn play(
    args: &Args,
    orders: &[Order],
    databases: Option<&mut Databases>,
    output: &Output,
) -> anyhow::Result<Report> {
    let (mut cluster, _console) = start(args, databases.as_deref(), output).await?;
    let played = play_on(args, orders, databases, &mut cluster, output).await;
    if !played.as_ref().is_ok_and(|report| report.sound) {
        cluster.keep();
        output.note(format!(
            "data directories and logs: {}",
            cluster.folder().display()
        ));
    }
    played
}

/// Serves the pages of the console.
async fn show(cluster: &Cluster, output: &Output) -> anyhow::Result<Serving> {
    let addresses = cluster.addresses().into_iter();
    let console = Console::bind(
        0,
        addresses.map(|address| address.to_string()).collect(),
        cluster.credentials(),
        CONSOLE_TIMEOUT,
        true,
    );
    let console = console.await?;
    output.say(format!("See it in the browser: {}\n\n", console.url()))?;
    Ok(AbortOnDropHandle::new(tokio::spawn(console.serve())))
}

async fn start(
    args: &Args,
    databases: Option<&Databases>,
    output: &Output,
) -> anyhow::Result<(Cluster, Serving)> {
    let binary = std::env::current_exe().context("finding the binary")?;
    let mut config = ClusterConfig::new(binary);
    match databases {
        Some(databases) => {
            config.databases = databases.participants()?;
            // The adapter for MariaDB runs the SQL of requests by default.
            if databases.engine() == Engine::Postgres {
                config.participant_args.push("--allow-sql".into());
            }
        }
        None => config = config.with_participants(Store::ALL.map(Store::name)),
    }
    config.name = "demo".to_owned();
    config.keep = args.keep;
    config.parent = args.dir.clone();
    let started = Cluster::start_and(config, async |cluster| show(cluster, output).await);
    let (cluster, console) = started.await?;
    let mut table = output.table(["process", "grpc", "http", "pid"]);
    for slot in cluster.slots() {
        table.add_row([
            slot.name().to_string(),
            slot.address().to_string(),
            slot.http_address().to_string(),
            slot.pid().map(|pid| pid.to_string()).unwrap_or_default(),
        ]);
    }
    output.say(format!("{table}\n\n"))?;
    Ok((cluster, console?))
}

async fn play_on(
    args: &Args,
    orders: &[Order],
    mut databases: Option<&mut Databases>,
    cluster: &mut Cluster,
    output: &Output,
) -> anyhow::Result<Report> {
    let client = connect(cluster)?;
    let initial = initial_stock(orders, args.scarce);
    let storage = match databases.as_deref() {
        Some(databases) => databases.fill(orders, &initial).await?,
        None => replay::stock(&client, &initial).await?,
    };
    output.say(format!(
        "{} products are in stock; replaying {} orders\n\n",
        initial.len(),
        orders.len()
    ))?;

    let workers = args.saga.then(|| Workers::start(cluster, args.clients));
    let mut workers = workers.transpose()?;
    let meter = Meter::new();
    let progress = Progress::new(output, orders.len() as u64);
    let plan = Plan {
        total: orders.len() as u64,
        storage,
        server: databases.as_deref_mut().and_then(Databases::server),
        workers: workers.as_mut(),
    };
    let replay = async {
        match args.saga {
            true => saga::replay(&client, orders, args.clients.into(), &meter).await,
            false => replay::replay(&client, storage, orders, args.clients.into(), &meter).await,
        }
    };
    let replayed = replay_and_kill(args, replay, cluster, plan, &meter, &progress).await;
    let took = meter.elapsed();
    progress.finish();
    let (mut replayed, faults) = replayed?;

    cluster.wait_ready().await?;
    replay::resolve(&client, &mut replayed).await?;
    if let Some(store) = args.sabotage {
        sabotage::damage(&client, storage, store, orders).await?;
    }
    let stores = match databases {
        Some(databases) => Stores::Tables(databases),
        None => Stores::new(&client, cluster)?,
    };
    let contents = stores.read(cluster).await?;
    let ledger = &replayed.ledger;
    let audit = audit(Evidence {
        orders,
        ledger,
        initial: &initial,
        contents: &contents,
    });
    let counts = ledger.counts();
    let history = page::history(cluster, storage, &meter, took, &faults);
    let page = page::write(args.dir.as_deref(), &history, &audit)?;
    Ok(Report {
        sound: audit.iter().all(audit::Check::holds),
        orders: orders.len(),
        clients: args.clients.into(),
        outcomes: counts,
        detours: meter.detours(),
        replay_millis: faults::millis(took),
        orders_per_second: counts.committed as f64 / took.as_secs_f64().max(f64::EPSILON),
        latency_millis: Latency::of(&meter),
        outages: outages(&faults, &meter.answers()),
        saga: replayed.saga.map(Into::into),
        audit,
        sabotaged: args.sabotage,
        folder: args.keep.then(|| cluster.folder().display().to_string()),
        page: page.display().to_string(),
    })
}

fn connect(cluster: &Cluster) -> anyhow::Result<Client> {
    let addresses = cluster.addresses().into_iter();
    let client = Client::builder()
        .replicas(addresses.map(|address| address.to_string()))
        .credentials(cluster.credentials())
        .timeout(CALL_TIMEOUT);
    Ok(client.build()?)
}

/// The initial stock: the ordered number of items, or half of it for the `scarce` most popular
/// products.
fn initial_stock(orders: &[Order], scarce: usize) -> std::collections::BTreeMap<i64, i64> {
    let mut stock = orders::demand(orders);
    let mut by_demand: Vec<_> = stock
        .iter()
        .map(|(product, pieces)| (*pieces, *product))
        .collect();
    by_demand.sort_unstable_by(|left, right| right.cmp(left));
    for (pieces, product) in by_demand.into_iter().take(scarce) {
        stock.insert(product, pieces / 2);
    }
    stock
}

async fn replay_and_kill(
    args: &Args,
    replay: impl Future<Output = anyhow::Result<Replayed>>,
    cluster: &mut Cluster,
    plan: Plan<'_>,
    meter: &Meter,
    progress: &Progress<'_>,
) -> anyhow::Result<(Replayed, Vec<Fault>)> {
    let faults = async {
        if args.no_kill {
            return Ok(Vec::new());
        }
        faults::kill_processes(cluster, plan, meter, progress).await
    };
    tokio::select! {
        done = async { tokio::try_join!(replay, faults) } => done,
        never = progress.follow(meter) => never,
    }
}

/// An error and its causes, on one line.
fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut below = error.source();
    while let Some(source) = below {
        text.push_str(&format!(": {source}"));
        below = source.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn by_default_the_stock_meets_the_demand() {
        let orders = orders::shipped().unwrap();
        assert_eq!(initial_stock(&orders, 0), orders::demand(&orders));
    }

    #[test]
    fn the_most_popular_products_can_be_scarce() {
        let orders = orders::shipped().unwrap();
        let (demand, stock) = (orders::demand(&orders), initial_stock(&orders, 2));
        let short: Vec<_> = demand
            .iter()
            .filter(|(product, pieces)| stock[product] < **pieces)
            .collect();
        assert_eq!(short.len(), 2);
        assert_eq!(stock[&1177], demand[&1177] / 2);
    }
}
