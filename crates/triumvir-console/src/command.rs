//! The command line of `triumvir console`.

use std::process::ExitCode;
use std::time::Duration;

use futures::future::BoxFuture;
use triumvir_client::Credentials;
use triumvir_terminal::Signals;
use triumvir_terminal::exit::Exit;
use triumvir_terminal::output::Output;

use crate::{Console, browser};

/// What `--help` prints after the options.
pub const HELP: &str = "\
Shows in the browser whether all is well, what waits and for whom, what fails, and what to do.
Finds a transaction by its id, and shows the latest commits and their latency.
The pages are served by this command, on this machine only, and use your certificate (--tls):
the cluster has no other port for them, and its audit log has your name.

Whoever knows the printed address can do what you may do. It ends with this command.
Through an SSH tunnel, put the tunnel's local port into that address.

Examples:
  triumvir console --replicas tv1:7401 --tls certs/operator-alice
  triumvir console --no-browser --port 8080";

/// Arguments of `triumvir console`.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// Only print the address
    #[arg(long)]
    no_browser: bool,
    /// The port on this machine [default: any free one]
    #[arg(
        long,
        value_name = "PORT",
        default_value_t = 0,
        hide_default_value = true
    )]
    port: u16,
}

/// Serves the pages until a signal.
///
/// # Errors
///
/// The port is taken, or an address is not valid.
pub fn run<'a>(
    args: &'a Args,
    replicas: Vec<String>,
    credentials: Credentials,
    timeout: Duration,
    output: &'a Output,
) -> BoxFuture<'a, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        let mut signals = Signals::new()?;
        let console = Console::bind(args.port, replicas, credentials, timeout, false).await?;
        let url = console.url();
        output.event(&serde_json::json!({ "url": url }), || url.clone())?;
        let _file = (!args.no_browser).then(|| {
            output.note("if no browser shows it, open this address on this machine. Ctrl-C ends the console");
            browser::open(&url)
        });
        tokio::select! {
            served = console.serve() => served?,
            _ = signals.next() => {}
        }
        Ok(Exit::Ok.into())
    })
}
