//! `triumvir snapshot`: runs a command for each of several PostgreSQL databases, with snapshots that show the same
//! transactions.

use std::process::ExitCode;

use futures::future::join_all;

use super::moment::{self, At, Database, Server};
use crate::exit::Exit;
use crate::failure::Failure;
use crate::globals::Globals;

pub(crate) const HELP: &str = "\
COMMAND runs once for each database, all at the same time. In its arguments, {snapshot}
stands for the id of the snapshot, {at} for the participant's name, and {url} for the URL,
which then leads to the server that has the snapshot.
Each snapshot exists until all commands have ended.

If the status is 6, nothing was started: try again. Put passwords into ~/.pgpass, because
other users of the machine can read a command line.

Example, for dumps that fit together:
  triumvir snapshot --at orders=postgres://db1/orders --at stock=postgres://db2/stock \\
                    -- pg_dump -Fc --snapshot={snapshot} -f {at}.dump {url}";

/// The word that a command must contain.
const SNAPSHOT: &str = "{snapshot}";

/// The snapshot is taken with the first query.
const BEGIN: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY";

const NOT_SHARED: &str = "MariaDB and MySQL cannot share a snapshot. docs/run/backups.md shows how `triumvir hold` makes \
     dumps that fit together";

/// Arguments of `triumvir snapshot`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// A participant and the URL of its database. Repeat the option for each one
    #[arg(long, required = true, value_name = "NAME=URL")]
    at: Vec<At>,
    /// The command and its arguments
    #[arg(last = true, required = true)]
    command: Vec<String>,
}

/// Takes the snapshots, and runs the commands.
///
/// # Errors
///
/// The hold did not stand, or a command failed.
pub(crate) async fn run(args: &Args, globals: &Globals) -> anyhow::Result<ExitCode> {
    if !args.command.iter().any(|word| word.contains(SNAPSHOT)) {
        let message = format!("the command does not contain {SNAPSHOT}");
        return Err(Failure::usage(message)
            .next("for pg_dump, add --snapshot={snapshot}")
            .into());
    }
    let mut databases = moment::connect(&args.at, globals).await?;
    for Database { at, server } in &databases {
        let begun = match server {
            Server::Postgres(console) => console.run(BEGIN).await,
            Server::Mariadb(_) => Err(NOT_SHARED.to_owned()),
        };
        begun.map_err(|reason| Failure::usage(format!("{}: {reason}", at.name)))?;
    }
    let export = async |server: &mut Server| match server {
        Server::Postgres(console) => console.run("SELECT pg_export_snapshot()").await,
        Server::Mariadb(_) => Err(NOT_SHARED.to_owned()),
    };
    let snapshots = moment::in_all(&mut databases, globals, export).await?;
    let running = databases
        .iter()
        .zip(&snapshots)
        .map(async |(database, snapshot)| {
            let At { name, url } = &database.at;
            let url = match &database.server {
                Server::Postgres(console) => console.url(),
                Server::Mariadb(_) => url,
            };
            let fill = |word: &String| {
                let word = word.replace(SNAPSHOT, snapshot);
                word.replace("{at}", name).replace("{url}", url)
            };
            let command: Vec<_> = args.command.iter().map(fill).collect();
            moment::run(&command).await.map_err(|failure| Failure {
                message: format!("{name}: {}", failure.message),
                ..failure
            })
        });
    let ran: Result<(), Failure> = join_all(running).await.into_iter().collect();
    ran?;
    Ok(Exit::Ok.into())
}
