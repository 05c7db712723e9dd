//! `triumvir outbox`: prints the definition of the table, shows its rows, and retries or drops bad ones.

use std::process::ExitCode;

use clap::{Subcommand, ValueEnum};
use serde_json::json;
use triumvir_outbox::sql;
use triumvir_terminal::outbox::{self as say, Holder};
use triumvir_wire::v1::{self, OutboxDestination, OutboxRow};

use super::prepared::connect;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::globals::Globals;
use crate::output::Output;
use crate::view;

pub(crate) const HELP: &str = "\
An application inserts a row into the table triumvir_outbox, in an ordinary transaction. With
`triumvir server --outbox DATABASE=DESTINATION,…`, the cluster delivers it and deletes it.

Examples:
  triumvir outbox table postgres | psql orders
  triumvir outbox status orders
  triumvir outbox list orders
  triumvir outbox retry orders --all
  triumvir outbox drop orders 4711 --because 'sent by hand'";

/// How many characters of a part the table shows.
const PART_SHOWN: usize = 100;

/// Arguments of `triumvir outbox`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Print the statement that creates the table, for your migrations
    Table {
        /// The kind of database
        server: Server,
    },
    /// Show how many rows wait for each destination, and for how long
    Status(Place),
    /// List the bad rows with their causes, or the rows in another state
    List {
        #[command(flatten)]
        place: Place,
        /// The state of the rows
        #[arg(long, default_value = "bad", value_parser = ["bad", "waiting", "ready"])]
        state: String,
        /// How many rows to list for each destination
        #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1000))]
        limit: u32,
        /// List only rows with a higher id
        #[arg(long, value_name = "ID")]
        after: Option<i64>,
    },
    /// Try bad rows again, and then the rows that wait for them
    Retry(Rows),
    /// Delete bad rows without delivering them. The rows that wait for them go on
    Drop {
        #[command(flatten)]
        rows: Rows,
        /// The reason. The cluster records it
        #[arg(long, value_name = "TEXT")]
        because: String,
    },
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Server {
    #[value(alias = "postgresql")]
    Postgres,
    Mariadb,
    Mysql,
}

#[derive(Debug, clap::Args)]
struct Place {
    /// The database's participant
    database: String,
    /// Only the rows for this destination
    #[arg(long, value_name = "DESTINATION")]
    at: Option<String>,
}

#[derive(Debug, clap::Args)]
struct Rows {
    #[command(flatten)]
    place: Place,
    /// The ids of the rows
    #[arg(value_name = "ID", required_unless_present = "all")]
    ids: Vec<i64>,
    /// All bad rows
    #[arg(long, conflicts_with = "ids")]
    all: bool,
}

/// Runs the command.
///
/// # Errors
///
/// The database's holder cannot be reached, or it has no outbox.
pub(crate) async fn run(
    args: Args,
    globals: &Globals,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    match args.command {
        Command::Table { server } => {
            let sql = match server {
                Server::Postgres => sql::POSTGRES,
                Server::Mariadb | Server::Mysql => sql::MYSQL,
            };
            output.show(&json!({ "sql": sql }), || sql.trim_end().to_owned())?;
        }
        Command::Status(place) => {
            let request = v1::DescribeOutboxRequest::default();
            status(
                &describe(&place, request, globals).await?.destinations,
                output,
            )?;
        }
        Command::List {
            place,
            state,
            limit,
            after,
        } => {
            let request = v1::DescribeOutboxRequest {
                state: state.clone(),
                limit,
                after: after.unwrap_or_default(),
                ..Default::default()
            };
            list(
                &describe(&place, request, globals).await?.rows,
                &state,
                output,
            )?;
        }
        Command::Retry(rows) => repair(rows, None, globals, output).await?,
        Command::Drop { rows, because } => repair(rows, Some(because), globals, output).await?,
    }
    Ok(Exit::Ok.into())
}

async fn holder(place: &Place, globals: &Globals) -> anyhow::Result<Holder> {
    let channel = connect(&place.database, globals).await?;
    Ok(Holder::new(channel, globals.timeout))
}

fn no_outbox(Place { database, .. }: &Place) -> Failure {
    Failure::usage(format!("{database} has no outbox")).next(format!(
        "name its destinations in [outbox] of server.toml, or with --outbox {database}=DESTINATION,…"
    ))
}

async fn describe(
    place: &Place,
    mut request: v1::DescribeOutboxRequest,
    globals: &Globals,
) -> anyhow::Result<v1::DescribeOutboxResponse> {
    request.destination = place.at.clone().unwrap_or_default();
    let answer = holder(place, globals).await?.describe(request).await;
    let answer = answer.map_err(Failure::from)?;
    Ok(answer.ok_or_else(|| no_outbox(place))?)
}

fn status(destinations: &[OutboxDestination], output: &Output) -> std::io::Result<()> {
    let fields = |one: &OutboxDestination| {
        json!({
            "name": one.name, "relayed": one.relayed, "ready": one.ready, "bad": one.bad, "waiting": one.waiting,
            "count_max": one.count_max, "oldest_millis": one.oldest_millis,
            "trouble": Some(&one.trouble).filter(|text| !text.is_empty()),
        })
    };
    let all: Vec<_> = destinations.iter().map(fields).collect();
    output.show(&json!({ "destinations": all }), || {
        let mut table = output.table([
            "destination",
            "ready",
            "oldest",
            "bad",
            "waiting",
            "trouble",
        ]);
        for one in destinations {
            let oldest = one.oldest_millis.map(view::millis).unwrap_or_default();
            let [ready, bad, waiting] = say::counts(one).map(|(_, count)| count);
            let (name, trouble) = (view::plain(&one.name), say::trouble(one));
            table.add_row([name, ready, oldest, bad, waiting, trouble]);
        }
        super::fixed(table, &[1, 2, 3, 4]).trim_fmt()
    })
}

fn list(rows: &[OutboxRow], state: &str, output: &Output) -> std::io::Result<()> {
    let fields = |row: &OutboxRow| {
        json!({
            "id": row.id, "destination": row.destination, "state": row.state, "age_millis": row.age_millis,
            "error": row.error, "part": row.part, "part_bytes": row.part_bytes,
        })
    };
    let all: Vec<_> = rows.iter().map(fields).collect();
    output.show(&json!({ "rows": all }), || {
        if rows.is_empty() {
            return format!("no {state} rows");
        }
        let mut table = output.table(["id", "destination", "age", "cause", "part"]);
        for row in rows {
            let [at, cause] = [&row.destination, &row.error].map(|text| view::plain(text));
            table.add_row([
                row.id.to_string(),
                at,
                view::millis(row.age_millis),
                cause,
                say::part(row, PART_SHOWN),
            ]);
        }
        super::fixed(table, &[0, 2]).trim_fmt()
    })
}

/// Drops `rows` for a reason, or retries them.
async fn repair(
    Rows {
        place,
        mut ids,
        all,
    }: Rows,
    because: Option<String>,
    globals: &Globals,
    output: &Output,
) -> anyhow::Result<()> {
    describe(&place, v1::DescribeOutboxRequest::default(), globals).await?;
    ids.sort_unstable();
    ids.dedup();
    let (named, word) = (
        ids.len() as u64,
        if because.is_some() {
            "dropped"
        } else {
            "retried"
        },
    );
    let at = place.at.clone().unwrap_or_default();
    let mut holder = holder(&place, globals).await?;
    let rows = holder.repair(at, (!all).then_some(ids), because).await;
    let rows = rows.map_err(Failure::from)?;
    if rows < named {
        let message =
            format!("{rows} of the {named} rows were {word}. The others are gone, or are not bad");
        let next = format!(
            "`triumvir outbox list {}` shows the bad rows",
            place.database
        );
        return Err(Failure::usage(message).next(next).into());
    }
    let text = || format!("{word} {rows} bad row{}", if rows == 1 { "" } else { "s" });
    Ok(output.show(&json!({ word: rows }), text)?)
}
