//! `triumvir backup point`: marks one moment in the logs of several databases.

use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use humantime_serde::re::humantime;
use serde::Serialize;

use super::archive::Archiver;
use crate::command::moment::{self, At, Database, Server};
use crate::exit::Exit;
use crate::failure::Failure;
use crate::globals::Globals;
use crate::output::Output;

pub(crate) const HELP: &str = "\
Sets a restore point in each PostgreSQL database, and prints its name: NAME, the time, and
a random suffix. Restored to this point, the databases have the same transactions. The
command succeeds when each server has archived the point. docs/run/backups.md has the steps.

For MariaDB and MySQL, prints the file and the position in the binary log.

If the status is 6, do not use the point: try again.

The role in the URL needs the right to execute pg_create_restore_point and pg_switch_wal,
in MariaDB BINLOG MONITOR, in MySQL REPLICATION CLIENT.

Example:
  triumvir backup point nightly --at orders=postgres://db1/orders --at stock=postgres://db2/stock";

/// PostgreSQL cuts longer names.
const NAME_MAX: usize = 63 - SUFFIX;
/// The length of `-20261224T013000Z-7f3a`.
const SUFFIX: usize = 22;

/// Arguments of `triumvir backup point`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The beginning of the point's name
    #[arg(value_parser = plain)]
    name: String,
    /// A participant and the URL of its database. Repeat the option for each one
    #[arg(long, required = true, value_name = "NAME=URL")]
    at: Vec<At>,
    /// How long each PostgreSQL server may take to archive the point
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = humantime::parse_duration)]
    archive_wait: Duration,
    /// Do not check the archive: the log is saved in another way, as by pg_receivewal
    #[arg(long, conflicts_with = "archive_wait")]
    no_archive_check: bool,
}

/// The name goes into configuration files and command lines.
fn plain(name: &str) -> Result<String, String> {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
    match name.chars().all(is_plain) && (1..=NAME_MAX).contains(&name.len()) {
        true => Ok(name.to_owned()),
        false => Err(format!(
            "use 1 to {NAME_MAX} letters, digits, '-', '_' and '.'"
        )),
    }
}

#[derive(Debug, Serialize)]
struct Point {
    point: String,
    databases: Vec<Marked>,
}

#[derive(Debug, Serialize)]
struct Marked {
    participant: String,
    /// The position in the log of the database.
    position: String,
    #[serde(skip)]
    has_point: bool,
}

/// Marks the moment.
///
/// # Errors
///
/// The hold did not stand, or a database has refused, or has not archived the point.
pub(crate) async fn run(
    args: &Args,
    globals: &Globals,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    // Recovery stops at the first point with a name, and a failed attempt leaves one in some databases.
    let time = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
    let random = rand::random::<u16>();
    let point = format!(
        "{}-{}-{random:04x}",
        args.name,
        time.replace(['-', ':'], "")
    );
    let mut databases = moment::connect(&args.at, globals).await?;
    let mut archivers = Vec::new();
    for database in &databases {
        archivers.push(archiver(database, args).await?);
    }
    let set = format!("SELECT pg_create_restore_point('{point}')");
    let mark = async |server: &mut Server| match server {
        Server::Postgres(console) => console.run(&set).await,
        Server::Mariadb(console) => console.binlog_position().await,
    };
    let positions = moment::in_all(&mut databases, globals, mark).await?;
    let mut marked = Vec::new();
    for (database, position) in databases.iter().zip(positions) {
        let name = &database.at.name;
        let has_point = match &database.server {
            Server::Postgres(console) => {
                // The server archives a file of its log only when the next one begins.
                if let Err(error) = console.run("SELECT pg_switch_wal()").await {
                    output.note(format!("{name}: the point is not archived yet: {error}"));
                }
                true
            }
            Server::Mariadb(_) => false,
        };
        marked.push(Marked {
            participant: name.clone(),
            position,
            has_point,
        });
    }
    for ((database, marked), archiver) in databases.iter().zip(&marked).zip(archivers) {
        if let (Server::Postgres(console), Some(archiver)) = (&database.server, archiver) {
            let archived = archiver.wait(console, &marked.position, args.archive_wait);
            archived.await.map_err(|why| {
                let name = &marked.participant;
                let message = format!("{name}: the point {point} is not in the archive: {why}");
                Failure::new(Exit::Internal, message)
                    .next("read the server's log. Repair archive_command, or raise --archive-wait")
            })?;
        }
    }
    let point = Point {
        point,
        databases: marked,
    };
    output.show(&point, || point.text())?;
    Ok(Exit::Ok.into())
}

/// The archiver that must get the point of this database, if there is one to check.
async fn archiver(database: &Database, args: &Args) -> Result<Option<Archiver>, Failure> {
    let (Server::Postgres(console), false) = (&database.server, args.no_archive_check) else {
        return Ok(None);
    };
    Archiver::of(console).await.map(Some).map_err(|why| {
        let next = "set archive_mode and archive_command, or add --no-archive-check if the log is streamed";
        Failure::usage(format!("{}: {why}", database.at.name)).next(next)
    })
}

impl Point {
    /// The name, and the positions in databases that have no names for them.
    fn text(&self) -> String {
        let positions = self.databases.iter().filter(|marked| !marked.has_point);
        positions.fold(self.point.clone(), |text, marked| {
            format!("{text}\n{} {}", marked.participant, marked.position)
        })
    }
}
