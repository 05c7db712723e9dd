//! `triumvir outside`: the databases and brokers at which applications prepare and commit by themselves.

use std::process::ExitCode;

use serde_json::json;
use triumvir_wire::outside::OutsideView;
use triumvir_wire::{Code, Failure as Refusal};

use crate::exit::Exit;
use crate::failure::Failure;
use crate::globals::Globals;
use crate::output::Output;
use crate::view;

const LIST_HELP: &str = "\
A Java application commits at its databases and brokers through XA, with the cluster as its log.
The cluster keeps each commit until the resource has confirmed it. OWED counts these commits.
Any running instance of the application scans the resource, and finishes them. So does the
ADAPTER, if the cluster has one for that database.";

const FORGET_HELP: &str = "\
Only for a database or broker that is gone for good, or has another address now. If a branch of
these commits is found there within 30 days, it waits for an operator. Later it is rolled back.

Example:
  triumvir outside forget stock@5f3a9c";

/// The commands below `triumvir outside`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum OutsideCommand {
    /// Show what each outside resource owes, and who scans it
    #[command(after_help = LIST_HELP)]
    List,
    /// Give up the commits that an outside resource has not confirmed
    #[command(after_help = FORGET_HELP)]
    Forget {
        /// The resource's name, as `triumvir outside list` shows it
        name: String,
    },
}

/// # Errors
///
/// The cluster did not answer, or knows no such resource.
pub(crate) async fn run(
    command: &OutsideCommand,
    globals: &Globals,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    let client = super::client(globals)?;
    let resources = client.outside().list().await.map_err(Failure::from)?;
    let resources: Vec<_> = resources.into_iter().map(OutsideView::from).collect();
    match command {
        OutsideCommand::List => {
            let listed = json!({ "resources": resources });
            output.show(&listed, || text(&resources, output))?;
        }
        OutsideCommand::Forget { name } => {
            if resources.iter().all(|one| one.name != *name) {
                let detail = format!("{name:?} is not in `triumvir outside list`");
                return Err(Failure::from(Refusal::new(Code::Malformed, detail)).into());
            }
            let owed = client.outside().forget(name).await.map_err(Failure::from)?;
            let said = || format!("{name} is forgotten; commits that it owed: {owed}");
            output.show(&json!({ "owed": owed }), said)?;
        }
    }
    Ok(Exit::Ok.into())
}

fn text(resources: &[OutsideView], output: &Output) -> String {
    if resources.is_empty() {
        return "no outside resource is in use".to_owned();
    }
    let mut table = output.table([
        "resource",
        "owed",
        "oldest",
        "instances",
        "last scan",
        "adapter",
        "application",
        "server",
    ]);
    let mut notes = Vec::new();
    for one in resources {
        let name = &one.name;
        let oldest = (one.owed > 0).then(|| view::millis(one.oldest_owed_millis));
        let scanned = one.scanned_millis_ago.map(view::millis);
        table.add_row([
            name.clone(),
            view::grouped(one.owed),
            oldest.unwrap_or_default(),
            one.instances.len().to_string(),
            scanned.map_or("none".to_owned(), |ago| format!("{ago} ago")),
            one.adapters.join(", "),
            one.application.clone().unwrap_or_default(),
            one.server.clone().unwrap_or_default(),
        ]);
        let error = one.error.iter();
        notes.extend(error.map(|error| format!("{name}: recovery has failed: {error}")));
        notes.extend(one.stuck.iter().map(|stuck| {
            let (id, commit, rollback) = (&stuck.id, &stuck.commit, &stuck.rollback);
            format!("{name}: {id} waits for an operator\n  to commit:    {commit}\n  to roll back: {rollback}")
        }));
        let ended = one.ended_otherwise.iter();
        notes.extend(ended.map(|one| format!("{name}: {} ended otherwise: {}", one.id, one.how)));
    }
    let table = super::fixed(table, &[0]).trim_fmt();
    format!("{table}\n\n{}", notes.join("\n"))
        .trim_end()
        .to_owned()
}
