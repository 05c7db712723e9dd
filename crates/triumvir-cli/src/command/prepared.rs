//! `triumvir participant orphans` and `settle`: list and finish the transactions that have not ended at a
//! participant.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use clap::ValueEnum;
use futures::future::join_all;
use serde::Serialize;
use tokio::time::timeout;
use triumvir_client::{Client, Code, TxnId};
use triumvir_transport::{Expected, Link, Role, Timeouts};
use triumvir_wire::v1::prepared_work_client::PreparedWorkClient;
use triumvir_wire::{ids, v1};

use crate::exit::Exit;
use crate::failure::Failure;
use crate::globals::Globals;
use crate::output::Output;
use crate::paint::Tone;
use crate::view;

pub(crate) const ORPHANS_HELP: &str = "\
The oldest transactions come first. If WAITS FOR begins with `an operator`, you must finish
the transaction by hand: see `triumvir participant settle --help`.

For a database, the command also lists what the cluster does not know yet: an application prepares a transaction, and then asks the cluster to commit it. If no
commit request comes, the participant rolls the transaction back after 30 seconds. The
participant's setting --orphan-after changes this time.";

pub(crate) const SETTLE_HELP: &str = "\
Use this for a transaction that the cluster cannot finish, for example after the database
was restored from a backup or lost data in a failover. Check the data of the other
participants first: `triumvir describe TXN` names them.

An orphan, which has had no commit request, is aborted in the cluster by `--as aborted`.
Otherwise the command is refused if the cluster can still finish the transaction. It ends the
transaction only at this participant, and does not change the cluster's decision.

Work that a database still has prepared must end as the other participants do, unless you add
--force. If a part differs from the outcome, or if the cluster has forgotten the outcome, the
cluster records a heuristic outcome: a finding appears, and clients get the error TV0047.

Example:
  triumvir participant settle orders 0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21 \\
                              --as aborted --because 'the order was entered again'";

/// How long a command that asks all participants waits for them.
const SOON: Duration = Duration::from_secs(3);

/// Arguments of `triumvir participant orphans`.
#[derive(Debug, clap::Args)]
pub(crate) struct OrphansArgs {
    /// The participant's name
    name: String,
}

/// Arguments of `triumvir participant settle`.
#[derive(Debug, clap::Args)]
pub(crate) struct SettleArgs {
    /// The participant's name
    name: String,
    /// The transaction id
    #[arg(value_name = "TXN", value_parser = view::parse_txn)]
    txn: TxnId,
    /// How to end the transaction at this participant. If the database no longer has the prepared
    /// transaction: how it ended there
    #[arg(long = "as", value_enum, value_name = "END")]
    ends: Ends,
    /// The reason. The cluster records it
    #[arg(long, value_name = "TEXT")]
    because: String,
    /// End prepared work although the other participants end differently
    #[arg(long)]
    force: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Ends {
    /// The changes are kept
    Committed,
    /// The changes are rolled back
    Aborted,
    /// For a batch of messages in doubt: the broker has it
    Delivered,
    /// For such a batch: the broker lacks it, so it is published again
    Undelivered,
}

#[derive(Debug, Serialize)]
struct Listing {
    transactions: Vec<Row>,
}

/// A transaction that is prepared at a participant.
#[derive(Debug, Serialize)]
pub(super) struct Row {
    name: String,
    txn: Option<String>,
    owner: String,
    age_millis: u64,
    locks: Vec<String>,
    waits_for: String,
    /// Whether a person must finish the transaction.
    for_a_person: bool,
    /// The sessions of the database that wait behind it.
    waiting: Vec<WaitingView>,
    /// Whether the participant could not find out who waits.
    waiting_unknown: bool,
    /// If it waits for a commit request: how much longer, before it is undone.
    #[serde(skip_serializing_if = "Option::is_none")]
    undone_in_millis: Option<u64>,
}

/// A transaction that is prepared at one of several participants.
#[derive(Debug, Serialize)]
pub(super) struct PreparedView {
    pub(super) participant: String,
    #[serde(flatten)]
    pub(super) work: Row,
}

#[derive(Debug, Serialize)]
struct WaitingView {
    session: String,
    application: String,
    waits_millis: Option<u64>,
    statement: String,
    /// The sessions behind which it waits.
    behind: Vec<String>,
}

/// Lists what has not ended at a participant.
///
/// # Errors
///
/// The participant cannot be reached.
pub(crate) async fn orphans(
    args: &OrphansArgs,
    globals: &Globals,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    let transactions = rows(connect(&args.name, globals).await?, globals).await?;
    let listing = Listing { transactions };
    output.show(&listing, || listing.text(output))?;
    Ok(Exit::Ok.into())
}

/// What is prepared at a participant.
///
/// # Errors
///
/// The participant cannot be reached.
async fn rows(participant: Link, globals: &Globals) -> anyhow::Result<Vec<Row>> {
    let mut client = PreparedWorkClient::new(participant)
        .max_decoding_message_size(triumvir_wire::limits::RESPONSE_BYTES_MAX);
    let request = timed(v1::ListPreparedRequest { waiting: true }, globals);
    let listed = client.list_prepared(request).await.map_err(refused)?;
    let row = |one: v1::PreparedTransaction| Row {
        txn: (!one.txn.is_empty()).then(|| view::txn_text(&one.txn)),
        name: one.name,
        owner: one.owner,
        age_millis: one.age_millis,
        locks: one.locks,
        waits_for: one.waits_for,
        for_a_person: one.for_a_person,
        undone_in_millis: one.undone_in_millis,
        waiting: one.waiting.into_iter().map(WaitingView::from).collect(),
        waiting_unknown: one.waiting_unknown,
    };
    let transactions = listed.into_inner().transactions.into_iter();
    Ok(transactions.map(row).collect())
}

/// What connected participants have prepared. Notes which of them do not tell it soon.
pub(super) async fn at_all(
    client: &Client,
    globals: &Globals,
    output: &Output,
) -> Vec<PreparedView> {
    let participants = match client.newest_status().await {
        Ok(status) => status.participants,
        Err(failure) => {
            output.note(format!("no replica names the participants: {failure}"));
            Vec::new()
        }
    };
    let connected = participants.into_iter();
    let connected = connected.filter(|one| one.session && !one.removed && !one.replaced);
    let addresses: BTreeMap<_, _> = connected.map(|one| (one.name, one.address)).collect();
    let asked = addresses.into_iter().map(async |(participant, address)| {
        let list =
            async { rows(connect_at(&participant, &address, globals).await?, globals).await };
        let listed = timeout(SOON, list).await;
        (participant, listed)
    });
    let mut found = Vec::new();
    for (participant, listed) in join_all(asked).await {
        let why = match listed {
            Ok(Ok(rows)) => {
                found.extend(rows.into_iter().map(|work| PreparedView {
                    participant: participant.clone(),
                    work,
                }));
                continue;
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no answer within {SOON:?}"),
        };
        output.note(format!(
            "{participant} does not tell what it has prepared: {why}"
        ));
    }
    found
}

impl From<v1::WaitingSession> for WaitingView {
    fn from(wire: v1::WaitingSession) -> Self {
        Self {
            session: wire.session,
            application: wire.application,
            waits_millis: wire.waits_millis,
            statement: wire.statement,
            behind: wire.behind,
        }
    }
}

impl Listing {
    fn text(&self, output: &Output) -> String {
        if self.transactions.is_empty() {
            return "no unfinished transactions".to_owned();
        }
        let mut table = output.table([
            "prepared as",
            "role",
            "age",
            "waits for",
            "locks",
            "sessions behind",
        ]);
        for row in &self.transactions {
            let first = [
                view::plain(&row.name),
                view::plain(&row.owner),
                view::millis(row.age_millis),
            ];
            let first = first.into_iter().map(comfy_table::Cell::new);
            table.add_row(first.chain(row.facts()));
        }
        super::fixed(table, &[0, 1, 2]).trim_fmt()
    }
}

impl Row {
    /// Whether it waits for something that the cluster does not know: a commit request, or a person.
    pub(super) fn is_unknown_to_cluster(&self) -> bool {
        self.undone_in_millis.is_some() || self.for_a_person
    }

    /// What identifies it, and its age.
    pub(super) fn start(&self) -> [String; 2] {
        [view::plain(&self.name), view::millis(self.age_millis)]
    }

    /// Whether this is work of the transaction `txn`.
    pub(super) fn is_of(&self, txn: TxnId) -> bool {
        self.txn.as_ref().is_some_and(|one| *one == txn.to_string())
    }

    /// What it waits for, its locks, and who waits behind it.
    pub(super) fn facts(&self) -> [comfy_table::Cell; 3] {
        let waits = view::plain(&self.waits_for);
        let waits = match (self.for_a_person, self.undone_in_millis) {
            (true, _) => Tone::Bad.cell(format!("an operator: {waits}")),
            (false, Some(left)) => {
                let left = view::millis(left);
                comfy_table::Cell::new(format!("{waits}; rolled back in {left}"))
            }
            (false, None) => comfy_table::Cell::new(waits),
        };
        [
            waits,
            comfy_table::Cell::new(self.locks.join("\n")),
            comfy_table::Cell::new(self.sessions()),
        ]
    }

    /// The sessions that wait behind it, one on each line.
    fn sessions(&self) -> String {
        if self.waiting_unknown {
            return "not known".to_owned();
        }
        let line = |one: &WaitingView| {
            let waits = one.waits_millis.map_or(String::new(), view::millis);
            view::plain(format!("{} {} {waits}", one.session, one.application).trim())
        };
        let lines: Vec<_> = self.waiting.iter().map(line).collect();
        lines.join("\n")
    }
}

/// Finishes a prepared transaction by hand.
///
/// # Errors
///
/// The cluster can still finish the transaction, or the participant cannot be reached.
pub(crate) async fn settle(
    args: &SettleArgs,
    globals: &Globals,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    let mut client = PreparedWorkClient::new(connect(&args.name, globals).await?);
    let decision = match args.ends {
        Ends::Committed | Ends::Undelivered => v1::Decision::Commit,
        Ends::Aborted | Ends::Delivered => v1::Decision::Abort,
    };
    let request = v1::SettleRequest {
        txn: ids::txn_bytes(args.txn),
        decision: decision.into(),
        because: args.because.clone(),
        by: std::env::var("USER").unwrap_or_else(|_| "somebody".to_owned()),
        batch: matches!(args.ends, Ends::Delivered | Ends::Undelivered),
        force: args.force,
    };
    let settled = client
        .settle(timed(request, globals))
        .await
        .map_err(refused)?;
    let finished = settled.into_inner().finished;
    let report = serde_json::json!({ "txn": args.txn.to_string(), "finished": finished });
    output.show(&report, || format!("settled {} at {}", args.txn, args.name))?;
    Ok(Exit::Ok.into())
}

/// Connects to a participant.
pub(super) async fn connect(name: &str, globals: &Globals) -> anyhow::Result<Link> {
    let address = super::kv::address(&super::client(globals)?, name).await?;
    connect_at(name, &address, globals).await
}

async fn connect_at(name: &str, address: &str, globals: &Globals) -> anyhow::Result<Link> {
    let timeouts = Timeouts {
        connect: globals.timeout,
        ..Timeouts::default()
    };
    let expected = Expected::named(Role::Participant, name);
    let credentials = globals.credentials()?;
    if credentials.have_token() {
        let client = super::client(globals)?;
        // This finds a replica that answers.
        client.who_am_i().await.map_err(Failure::from)?;
        return Ok(client
            .participant_link(name, address)
            .map_err(Failure::from)?);
    }
    let target = credentials.target(address, expected, timeouts)?;
    let link = target.connect_link().await.map_err(|failure| {
        let message = format!("cannot connect to {name}: {}", failure.detail);
        match failure.code {
            Code::Unreachable => down(message),
            code => Failure::coded(Exit::Unreachable, code, message),
        }
    })?;
    Ok(link)
}

/// A request that ends after `--timeout`.
pub(super) fn timed<T>(message: T, globals: &Globals) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.set_timeout(globals.timeout);
    request
}

fn refused(status: tonic::Status) -> Failure {
    at_participant(triumvir_client::Failure::from_status(&status))
}

/// The failure of a call to a participant. The replicas have just told its address, so it is not they who are unreachable.
pub(super) fn at_participant(failure: triumvir_client::Failure) -> Failure {
    match failure.code {
        Code::Unreachable => Failure {
            applied: Some(failure.applied.as_str()),
            ..down(failure.detail)
        },
        _ => failure.into(),
    }
}

fn down(why: impl std::fmt::Display) -> Failure {
    let message = format!(
        "the replicas answer, but the participant has no working holder, or cannot be reached: {why}"
    );
    Failure::coded(Exit::Unreachable, Code::ParticipantAway, message).next(
        "run `triumvir cluster status`, which says why and names the remedy. If the cluster refuses the participant's \
         journal, `triumvir journal show NAME` lists what is lost and what is still prepared",
    )
}
