//! `triumvir list` and `triumvir watch`: show many transactions.

use std::process::ExitCode;

use serde::Serialize;
use tokio_stream::StreamExt as _;
use triumvir_client::{Client, Outcome, TxnId, WatchEvent};
use triumvir_wire::v1;

use crate::exit::Exit;
use crate::failure::Failure;
use crate::globals::Globals;
use crate::output::Output;
use crate::paint::Tone;
use crate::view::{self, CauseView};

use super::prepared::{self, PreparedView};

pub(crate) const LIST_HELP: &str = "\
Also lists what participants have prepared if it waits for a commit request, or for an
operator. The oldest transactions come first. If there are more than --limit, retry the
command with --after and the last id that it has printed.

Examples:
  triumvir list
  triumvir list --ended --limit 20 --output json
  triumvir list --failed";

pub(crate) const WATCH_HELP: &str = "\
Prints a line for each transaction that ends after the start of this command. With
--output json, each line is a JSON object. If the connection breaks, the command prints
that outcomes may be missing, and continues at another replica. If no replica answers
for --timeout, it ends with exit status 6. Stop it with Ctrl-C.";

/// Arguments of `triumvir list`.
#[derive(Debug, clap::Args)]
pub(crate) struct ListArgs {
    /// Also list transactions that have ended
    #[arg(long)]
    ended: bool,
    /// List the transactions that failed last, and why. The cluster keeps 1,000
    #[arg(long, conflicts_with_all = ["ended", "after"])]
    failed: bool,
    /// List at most N transactions
    #[arg(long, value_name = "N", default_value_t = 100,
        value_parser = clap::value_parser!(u32).range(1..=1000))]
    limit: u32,
    /// List only transactions whose id is higher than TXN
    #[arg(long, value_name = "TXN", value_parser = view::parse_txn)]
    after: Option<TxnId>,
}

/// A list of transactions.
#[derive(Debug, Serialize)]
pub(super) struct Listing {
    transactions: Vec<Row>,
    more: bool,
    /// What participants have prepared and the cluster cannot end: it does not know it, or a person must decide.
    #[serde(skip_serializing_if = "Option::is_none")]
    prepared: Option<Vec<PreparedView>>,
}

#[derive(Debug, Serialize)]
struct Row {
    txn: String,
    state: &'static str,
    outcome: Option<&'static str>,
    cause: Option<String>,
    age_millis: u64,
    participants: Vec<String>,
    /// The participants for which the transaction waits.
    waiting_for: Vec<String>,
    /// A participant ended its part contrary to the decision.
    ended_otherwise: bool,
    #[serde(skip)]
    tone: Tone,
}

/// Lists transactions.
///
/// # Errors
///
/// The cluster did not answer.
pub(crate) async fn list(
    args: &ListArgs,
    globals: &Globals,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    let client = super::client(globals)?;
    if args.failed {
        let listing = Listing::of(client.list_failed(args.limit).await?);
        output.show(&listing, || listing.failures(output))?;
        return Ok(Exit::Ok.into());
    }
    let mut listing = fetch(&client, args.ended, args.limit, args.after).await?;
    if !args.ended && args.after.is_none() {
        let prepared = prepared::at_all(&client, globals, output).await;
        let unknown = prepared
            .into_iter()
            .filter(|one| one.work.is_unknown_to_cluster());
        listing.prepared = Some(unknown.collect());
    }
    output.show(&listing, || listing.text(args.ended, output))?;
    Ok(Exit::Ok.into())
}

/// Fetches transactions from the cluster.
///
/// # Errors
///
/// The cluster did not answer.
pub(super) async fn fetch(
    client: &Client,
    ended: bool,
    limit: u32,
    after: Option<TxnId>,
) -> Result<Listing, Failure> {
    Ok(Listing::of(client.list(ended, limit, after).await?))
}

impl Listing {
    fn of(listed: v1::ListResponse) -> Self {
        let rows = listed.transactions.into_iter().map(|summary| {
            let state = summary.state();
            let (outcome, cause) = super::wire_outcome(summary.outcome.as_ref());
            let tone = match outcome {
                Some("committed") => Tone::Good,
                Some(_) => Tone::Bad,
                None => view::tone(state, None),
            };
            Row {
                txn: view::txn_text(&summary.txn),
                state: view::state(state),
                outcome,
                cause,
                age_millis: summary.age_millis,
                participants: summary.participants,
                waiting_for: summary.waiting_for,
                ended_otherwise: summary.ended_otherwise,
                tone,
            }
        });
        Self {
            transactions: rows.collect(),
            more: listed.more,
            prepared: None,
        }
    }

    fn failures(&self, output: &Output) -> String {
        if self.transactions.is_empty() {
            return "no transaction has failed".to_owned();
        }
        let mut table = output.table(["transaction", "age", "participants", "why"]);
        for row in &self.transactions {
            table.add_row([
                row.txn.clone(),
                view::millis(row.age_millis),
                row.participants.join(", "),
                row.cause.clone().unwrap_or_default(),
            ]);
        }
        super::fixed(table, &[0, 1]).trim_fmt()
    }

    fn text(&self, ended: bool, output: &Output) -> String {
        let mut text = self.known(ended, output);
        if let Some(prepared) = self
            .prepared
            .as_ref()
            .filter(|prepared| !prepared.is_empty())
        {
            let columns = [
                "prepared at",
                "as",
                "age",
                "waits for",
                "locks",
                "sessions behind",
            ];
            let mut table = output.table(columns);
            for PreparedView { participant, work } in prepared {
                let [name, age] = work.start();
                let first = [participant, &name, &age].map(comfy_table::Cell::new);
                table.add_row(first.into_iter().chain(work.facts()));
            }
            let table = super::fixed(table, &[1, 2]).trim_fmt();
            text.push_str(&format!("\n\n{table}"));
        }
        text
    }

    fn known(&self, ended: bool, output: &Output) -> String {
        let Some(last) = self.transactions.last() else {
            return if ended {
                "no transactions"
            } else {
                "no transactions in progress"
            }
            .to_owned();
        };
        let columns = [
            "transaction",
            "state",
            "outcome",
            "age",
            "participants",
            "waits for",
        ];
        let mut table = output.table(columns);
        for row in &self.transactions {
            table.add_row([
                comfy_table::Cell::new(&row.txn),
                comfy_table::Cell::new(row.state),
                match row.ended_otherwise {
                    true => Tone::Bad.cell("differs by participant"),
                    false => row.tone.cell(row.outcome.unwrap_or("-")),
                },
                comfy_table::Cell::new(view::millis(row.age_millis)),
                comfy_table::Cell::new(row.participants.join(", ")),
                comfy_table::Cell::new(row.waiting_for.join(", ")),
            ]);
        }
        let mut text = super::fixed(table, &[0, 3]).trim_fmt();
        if self.more {
            text.push_str(&format!("\n\nfor more, use --after {}", last.txn));
        }
        text
    }
}

#[derive(Debug, Serialize)]
#[serde(tag = "event", rename_all = "lowercase")]
enum Line {
    Ended {
        txn: String,
        outcome: &'static str,
        cause: Option<CauseView>,
        at_millis: f64,
        #[serde(skip)]
        at_micros: u64,
        missed: u64,
    },
    Gap,
}

/// Prints outcomes until the reader closes the pipe.
///
/// # Errors
///
/// The cluster refused the request.
pub(crate) async fn watch(globals: &Globals, output: &Output) -> anyhow::Result<ExitCode> {
    let mut watch = super::client(globals)?.watch();
    while let Some(event) = watch.next().await {
        let event = event.map_err(Failure::from)?;
        let line = Line::from(&event);
        output.event(&line, || line.text(output))?;
        if output.is_closed() {
            break;
        }
    }
    Ok(Exit::Ok.into())
}

impl From<&WatchEvent> for Line {
    fn from(event: &WatchEvent) -> Self {
        match event {
            WatchEvent::Gap => Self::Gap,
            WatchEvent::Ended {
                txn,
                outcome,
                at_micros,
                missed,
            } => Self::Ended {
                txn: txn.to_string(),
                outcome: view::outcome(outcome),
                cause: match outcome {
                    Outcome::Aborted(cause) => Some(cause.into()),
                    Outcome::Committed => None,
                },
                at_millis: view::fraction(*at_micros),
                at_micros: *at_micros,
                missed: *missed,
            },
        }
    }
}

impl Line {
    fn text(&self, output: &Output) -> String {
        match self {
            Self::Gap => output.paint().tone(
                Tone::Odd,
                "the connection broke: outcomes may be missing here, or be repeated",
            ),
            Self::Ended {
                txn,
                outcome,
                cause,
                at_micros,
                missed,
                ..
            } => {
                let tone = if cause.is_none() {
                    Tone::Good
                } else {
                    Tone::Bad
                };
                let missed = match missed {
                    0 => String::new(),
                    missed => format!("({missed} outcomes are missing here)\n"),
                };
                let cause = cause.as_ref().map(|cause| format!(": {}", cause.text));
                let outcome = output.paint().tone(tone, format!("{outcome:<9}"));
                let at = view::instant(*at_micros);
                format!("{missed}{at} {outcome} {txn}{}", cause.unwrap_or_default())
            }
        }
    }
}
