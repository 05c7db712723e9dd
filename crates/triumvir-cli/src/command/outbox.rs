//! `triumvir outbox`: prints the definition of the table, shows its rows, and retries or drops bad ones.

use std::process::ExitCode;

use clap::{Subcommand, ValueEnum};
use serde_json::json;
use tonic::transport::Channel;
use triumvir_outbox::sql;
use triumvir_wire::limits::RESPONSE_BYTES_MAX;
use triumvir_wire::v1::outbox_client::OutboxClient;
use triumvir_wire::v1::{self, OutboxDestination, OutboxRow};

use super::prepared::{connect, timed};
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

async fn client(place: &Place, globals: &Globals) -> anyhow::Result<OutboxClient<Channel>> {
    let client = OutboxClient::new(connect(&place.database, globals).await?);
    Ok(client.max_decoding_message_size(RESPONSE_BYTES_MAX))
}

fn no_outbox(Place { database, .. }: &Place) -> Failure {
    Failure::usage(format!("{database} has no outbox")).next(format!(
        "start the replicas with --outbox {database}=DESTINATION,…"
    ))
}

fn refused(place: &Place, status: &tonic::Status) -> Failure {
    match status.code() {
        tonic::Code::Unimplemented => no_outbox(place),
        _ => triumvir_client::Failure::from_status(status).into(),
    }
}

async fn describe(
    place: &Place,
    mut request: v1::DescribeOutboxRequest,
    globals: &Globals,
) -> anyhow::Result<v1::DescribeOutboxResponse> {
    request.destination = place.at.clone().unwrap_or_default();
    let mut client = client(place, globals).await?;
    let answer = client.describe(timed(request, globals)).await;
    let answer = answer
        .map_err(|status| refused(place, &status))?
        .into_inner();
    match answer.destinations.is_empty() {
        true => Err(no_outbox(place).into()),
        false => Ok(answer),
    }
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
            let count = |rows| view::grouped(rows) + if rows < one.count_max { "" } else { "+" };
            let trouble = match one.relayed {
                true => view::plain(&one.trouble),
                false => "--outbox does not name it".to_owned(),
            };
            let oldest = one.oldest_millis.map(view::millis).unwrap_or_default();
            let [ready, bad, waiting] = [one.ready, one.bad, one.waiting].map(count);
            table.add_row([view::plain(&one.name), ready, oldest, bad, waiting, trouble]);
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
            let mut part: String = row.part.chars().take(PART_SHOWN).collect();
            part.extend(((part.len() as u64) < row.part_bytes).then_some('…'));
            let [at, cause, part] =
                [&row.destination, &row.error, &part].map(|text| view::plain(text));
            table.add_row([
                row.id.to_string(),
                at,
                view::millis(row.age_millis),
                cause,
                part,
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
    let request = v1::RepairOutboxRequest {
        destination: place.at.clone().unwrap_or_default(),
        ids,
        all,
        drop: because.is_some(),
        because: because.unwrap_or_default(),
    };
    let mut client = client(&place, globals).await?;
    let answer = client.repair(timed(request, globals)).await;
    let rows = answer
        .map_err(|status| refused(&place, &status))?
        .into_inner()
        .rows;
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
