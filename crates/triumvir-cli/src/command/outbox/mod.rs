//! `triumvir outbox`: prints the definition of the table, shows undelivered messages, and retries or drops them.

mod places;
mod show;

use std::process::ExitCode;

use clap::{Subcommand, ValueEnum};
use serde_json::json;
use triumvir_outbox::sql;
use triumvir_wire::v1;

use self::places::Places;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::globals::Globals;
use crate::output::Output;

pub(crate) const HELP: &str = "\
An application inserts a row into the table triumvir_outbox, in an ordinary transaction. With
`triumvir server --outbox DATABASE=DESTINATION,…`, the cluster delivers it and deletes it.

The commands also cover the messages that a broker's adapter has taken from the table and not
delivered yet. With the name of a broker in place of the database, they cover all messages at
that adapter, including those of distributed transactions.

Examples:
  triumvir outbox table postgres | psql orders
  triumvir outbox status orders
  triumvir outbox list orders --key 42
  triumvir outbox retry orders --all
  triumvir outbox drop orders 4711 --because 'sent by hand'
  triumvir outbox drop orders --to acme --all --because 'no longer a partner'";

const STATES: [&str; 6] = ["bad", "waiting", "ready", "later", "sent", "all"];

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
    /// Print the statements that let rows name their earliest time, and be kept after their delivery
    Migration {
        /// The kind of database
        server: Server,
    },
    /// Show how many rows wait for each destination and receiver, and for how long
    Status(Place),
    /// List the bad rows with their causes, or other rows. With --to or --key, it looks in all states
    List {
        #[command(flatten)]
        selection: Selection,
        /// How many rows to list for each destination
        #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1000))]
        limit: u32,
        /// List only rows with a higher id
        #[arg(long, value_name = "ID")]
        after: Option<i64>,
    },
    /// Try rows again now, and then the rows that wait for them. With --state sent, deliver kept rows again
    Retry(Rows),
    /// Delete rows without delivering them. The rows that wait for them go on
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
    /// The database's participant, or that of a broker
    database: String,
    /// Only the rows for this destination
    #[arg(long, value_name = "DESTINATION")]
    at: Option<String>,
}

#[derive(Debug, clap::Args)]
struct Selection {
    #[command(flatten)]
    place: Place,
    /// Only the messages to this receiver, topic or queue
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    to: Option<String>,
    /// Only the messages with this key
    #[arg(long)]
    key: Option<String>,
    /// The states of the rows, with commas between them. `all` stands for all but sent
    #[arg(long, value_delimiter = ',', value_parser = STATES)]
    state: Vec<String>,
}

#[derive(Debug, clap::Args)]
struct Rows {
    #[command(flatten)]
    selection: Selection,
    /// The ids of the rows
    #[arg(value_name = "ID", required_unless_present = "all")]
    ids: Vec<i64>,
    /// All bad rows, or all that --to, --key and --state select
    #[arg(long, conflicts_with = "ids")]
    all: bool,
}

impl Selection {
    fn has_filter(&self) -> bool {
        self.to.is_some() || self.key.is_some()
    }

    fn filter(&self) -> Option<v1::OutboxFilter> {
        self.has_filter().then(|| v1::OutboxFilter {
            to: self.to.clone().unwrap_or_default(),
            key: self.key.clone(),
            only_relayed: false,
        })
    }

    /// The given states. By default, those for a search if there is one, and otherwise `bad`.
    fn states(&self, for_search: &str) -> String {
        match (&self.state[..], self.has_filter()) {
            ([], true) => for_search.to_owned(),
            ([], false) => "bad".to_owned(),
            (given, _) => given.join(","),
        }
    }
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
    let print = |server, [postgres, mysql]: [&str; 2]| {
        let sql = match server {
            Server::Postgres => postgres,
            Server::Mariadb | Server::Mysql => mysql,
        };
        output.show(&json!({ "sql": sql }), || sql.trim_end().to_owned())
    };
    match args.command {
        Command::Table { server } => print(server, [sql::POSTGRES, sql::MYSQL])?,
        Command::Migration { server } => print(server, [sql::EXTEND_POSTGRES, sql::EXTEND_MYSQL])?,
        Command::Status(place) => {
            let request = v1::DescribeOutboxRequest::default();
            let places = Places::ask(&place, request, globals, output).await?;
            show::status(&places.described.destinations, output)?;
        }
        Command::List {
            selection,
            limit,
            after,
        } => {
            let request = v1::DescribeOutboxRequest {
                state: selection.states("all,sent"),
                filter: selection.filter(),
                limit,
                after: after.unwrap_or_default(),
                ..Default::default()
            };
            let places = Places::ask(&selection.place, request, globals, output).await?;
            show::list(&places.described, &selection, output)?;
        }
        Command::Retry(rows) => repair(rows, None, globals, output).await?,
        Command::Drop { rows, because } => repair(rows, Some(because), globals, output).await?,
    }
    Ok(Exit::Ok.into())
}

/// Drops `rows` for a reason, or retries them.
async fn repair(
    Rows {
        selection,
        mut ids,
        all,
    }: Rows,
    because: Option<String>,
    globals: &Globals,
    output: &Output,
) -> anyhow::Result<()> {
    ids.sort_unstable();
    ids.dedup();
    let (named, place) = (ids.len() as u64, &selection.place);
    let (word, for_search) = match because {
        Some(_) => ("dropped", "all"),
        None => ("retried", "waiting,bad"),
    };
    let request = v1::RepairOutboxRequest {
        state: match selection.state.is_empty() && !all {
            true => String::new(),
            false => selection.states(for_search),
        },
        filter: selection.filter(),
        drop: because.is_some(),
        because: because.unwrap_or_default(),
        ids,
        all,
        ..Default::default()
    };
    let only_bad = if request.state == "bad" { " bad" } else { "" };
    let places = Places::ask(place, v1::DescribeOutboxRequest::default(), globals, output).await?;
    let (rows, spared) = places.repair(request, !selection.state.is_empty()).await?;
    if spared > 0 {
        output.note(format!(
            "{spared} more were left alone, because they may have been sent already, or are rows with other messages, too. Such a row can be named by its id"
        ));
    }
    if rows < named {
        let message =
            format!("{rows} of the {named} rows were {word}. The others are gone, or are not bad");
        let next = format!(
            "`triumvir outbox list {} --state all` shows the rows. For one that is not stuck, add its --state. For one at an \
             adapter, name that in place of the database",
            place.database
        );
        return Err(Failure::usage(message).next(next).into());
    }
    let text = || {
        format!(
            "{word} {rows}{only_bad} row{}",
            if rows == 1 { "" } else { "s" }
        )
    };
    Ok(output.show(&json!({ word: rows }), text)?)
}
