//! `triumvir hold`: runs a command while the cluster commits nothing at some participants.

use std::process::ExitCode;

use super::moment;
use crate::exit::Exit;
use crate::globals::Globals;

pub(crate) const HELP: &str = "\
COMMAND begins snapshots of the databases, for example of their volumes. Readers see every
earlier commit, and nothing else is committed until COMMAND ends. It must end within a
second (--hold-max of the replicas). Otherwise the status is 6: discard the snapshots, and
try again. Before you restore them, read \"Restore one database\" in docs/run/backups.md.

For PostgreSQL, `triumvir snapshot` and `triumvir backup point` do more of the work.

Examples:
  triumvir hold --at orders --at stock -- ./snapshot-volumes.sh
  triumvir hold --at carts -- triumvir kv scan --at carts --committed";

/// Arguments of `triumvir hold`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// A participant. Repeat the option for each one
    #[arg(long, required = true, value_name = "NAME")]
    at: Vec<String>,
    /// The command and its arguments
    #[arg(last = true, required = true)]
    command: Vec<String>,
}

/// Runs the command during a hold.
///
/// # Errors
///
/// The hold did not stand, or the command failed.
pub(crate) async fn run(args: &Args, globals: &Globals) -> anyhow::Result<ExitCode> {
    let hold = moment::begin(args.at.iter().map(String::as_str), globals).await?;
    let ran = moment::run(&args.command).await;
    let ended = moment::end(hold).await;
    ran?;
    ended?;
    Ok(Exit::Ok.into())
}
