//! `triumvir participant drain` and `resume`: let a participant refuse new transactions, for example while its
//! database is upgraded.

use std::process::ExitCode;
use std::time::Duration;

use serde::Serialize;
use tokio::time::sleep;
use triumvir_client::{Applied, Code};
use triumvir_wire::v1;
use triumvir_wire::v1::maintenance_client::MaintenanceClient;

use super::prepared::{at_participant, connect, timed};
use crate::exit::Exit;
use crate::failure::Failure;
use crate::globals::Globals;
use crate::output::Output;
use crate::view;

pub(crate) const DRAIN_HELP: &str = "\
From now on the participant refuses new transactions. They are aborted with the reason
`drained`, and can be tried again later. The command lists the transactions that are still
unfinished, and returns when there are none. If it is a database, prepared transactions
for which no commit request has come are rolled back.

The participant stays drained until `triumvir participant resume`, even if it is restarted
or this command is interrupted. If it is down, it is drained as soon as it is back. `triumvir cluster status` shows it.

Use this before you upgrade or move a database server, or lower its setting
max_prepared_transactions.

Example:
  triumvir participant drain orders";

/// How often the participant is asked what is left.
const EVERY: Duration = Duration::from_millis(500);
/// The number of rounds after which [`BUSY`] is shown.
const BUSY_ROUNDS: u32 = 10;
const BUSY: &str = "\
applications go on preparing transactions. Each is rolled back soon, but there are always
new ones. Stop these applications, or keep them out of the database";

/// Arguments of `triumvir participant drain` and `resume`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The participant's name
    name: String,
}

#[derive(Debug, Serialize)]
struct Report<'a> {
    participant: &'a str,
    drained: bool,
}

/// Drains a participant, and waits until it has no unfinished transactions.
///
/// # Errors
///
/// The participant cannot be reached.
pub(crate) async fn drain(
    args: &Args,
    globals: &Globals,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    let name = &args.name;
    let asked = ask(name, globals).await;
    let recorded = record(name, true, globals).await?;
    let mut left = match asked {
        Err(error) if recorded => {
            let message = format!(
                "{name} does not answer. As soon as it is back, it refuses new transactions: {error:#}"
            );
            let next = "retry the command then, to see whether it has unfinished transactions";
            return Err(Failure::new(Exit::Unreachable, message).next(next).into());
        }
        asked => asked?,
    };
    output.say(format!("{name} refuses new transactions"))?;
    let mut shown: Vec<v1::UnfinishedTransaction> = Vec::new();
    let mut before = left.clone();
    let mut rounds = 0;
    while left.count > 0 {
        // A transaction that was there in the last round, too, may take longer.
        let stays = |one: &&v1::UnfinishedTransaction| before.unfinished.contains(one);
        let stay: Vec<_> = left.unfinished.iter().filter(stays).cloned().collect();
        for one in stay.iter().filter(|one| !shown.contains(one)) {
            output.say(waits(one))?;
        }
        rounds += 1;
        if rounds == BUSY_ROUNDS && stay.is_empty() {
            output.say(BUSY)?;
        }
        shown = stay;
        sleep(EVERY).await;
        match ask(name, globals).await {
            Ok(next) => before = std::mem::replace(&mut left, next),
            Err(error) => output.note(format!("{name} does not answer: {error:#}")),
        }
    }
    let report = Report {
        participant: name,
        drained: true,
    };
    output.show(&report, || {
        format!("{name} is drained: it has no unfinished transactions")
    })?;
    Ok(Exit::Ok.into())
}

/// Lets the cluster record whether `name` shall refuse new transactions. False if the cluster cannot do that: then
/// only the participant itself can be asked.
async fn record(name: &str, drained: bool, globals: &Globals) -> anyhow::Result<bool> {
    let client = super::client(globals)?;
    match client.drain_participant(name, drained).await {
        Ok(()) => Ok(true),
        Err(failure)
            if failure.code == Code::UnknownParticipant || failure.applied == Applied::Unknown =>
        {
            Err(Failure::from(failure).into())
        }
        // The replicas may have no leader. The participant reports the action to one of them, or refuses.
        Err(_) => Ok(false),
    }
}

async fn ask(name: &str, globals: &Globals) -> anyhow::Result<v1::DrainResponse> {
    let mut client = MaintenanceClient::new(connect(name, globals).await?);
    let drained = client.drain(timed(v1::DrainRequest {}, globals)).await;
    Ok(drained.map_err(refused)?.into_inner())
}

fn refused(status: tonic::Status) -> Failure {
    at_participant(triumvir_client::Failure::from_status(&status))
}

/// What an unfinished transaction waits for.
fn waits(one: &v1::UnfinishedTransaction) -> String {
    let txn = match one.txn.is_empty() {
        true => "a transaction without an id".to_owned(),
        false => view::txn_text(&one.txn),
    };
    let person = if one.for_a_person {
        "an operator: "
    } else {
        ""
    };
    format!("{txn} waits for {person}{}", one.waits_for)
}

/// Lets a drained participant accept new transactions again.
///
/// # Errors
///
/// The participant cannot be reached.
pub(crate) async fn resume(
    args: &Args,
    globals: &Globals,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    let name = &args.name;
    let resumed = async {
        let mut client = MaintenanceClient::new(connect(name, globals).await?);
        let resumed = client.resume(timed(v1::ResumeRequest {}, globals)).await;
        anyhow::Ok(resumed.map_err(refused)?)
    };
    let resumed = resumed.await;
    let recorded = record(name, false, globals).await?;
    match resumed {
        Err(error) if recorded => output.note(format!("{name} does not answer yet: {error:#}")),
        resumed => drop(resumed?),
    }
    let report = Report {
        participant: name,
        drained: false,
    };
    output.show(&report, || format!("{name} accepts new transactions"))?;
    Ok(Exit::Ok.into())
}
