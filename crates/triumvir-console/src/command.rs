//! The command line of `triumvir console`.

use std::process::{Command, ExitCode, Stdio};
use std::thread;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::oneshot;
use triumvir_client::Credentials;
use triumvir_terminal::Signals;
use triumvir_terminal::exit::Exit;
use triumvir_terminal::output::Output;

use crate::Console;

/// What `--help` prints after the options.
pub const HELP: &str = "\
Shows in the browser whether all is well, what waits and for whom, what fails, and what to do.
The pages are served by this command, on this machine only, and use your certificate (--tls):
the cluster has no other port for them, and its audit log has your name.

Whoever knows the printed address can do what you may do. It ends with this command.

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
        let no_browser = args.no_browser;
        let browser = async {
            if !no_browser && !open(url).await {
                output.note(
                    "open this address in a browser on this machine. Ctrl-C ends the console",
                );
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            served = console.serve() => served?,
            _ = signals.next() => {}
            () = browser => {}
        }
        Ok(Exit::Ok.into())
    })
}

/// Opens the desktop's browser, if there is one. Without a desktop, this can last until the browser ends.
async fn open(url: String) -> bool {
    let (ended, opened) = oneshot::channel();
    thread::spawn(move || {
        let mut browser = Command::new("xdg-open");
        browser.arg(url).stdin(Stdio::null());
        browser.stdout(Stdio::null()).stderr(Stdio::null());
        let _ = ended.send(browser.status().is_ok_and(|status| status.success()));
    });
    opened.await.unwrap_or(false)
}
