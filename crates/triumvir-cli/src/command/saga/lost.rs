//! `triumvir saga lost`: lists the sagas that have left markers in the databases, and that the cluster does not know.

use std::collections::BTreeMap;
use std::process::ExitCode;

use futures::{StreamExt as _, stream};
use serde::Serialize;
use triumvir_client::{Client, Code};
use triumvir_wire::v1::step_markers_client::StepMarkersClient;
use triumvir_wire::{sagas, v1};

use crate::command::prepared::{at_participant, connect, timed};
use crate::exit::Exit;
use crate::failure::Failure;
use crate::globals::Globals;
use crate::output::Output;
use crate::view;

pub(super) const HELP: &str = "\
A restored cluster does not know the sagas that started after its backup. This command finds
those that have run a local step, by the table triumvir_step in each database that has an
adapter. Such a saga may have ended, or be half done. A step with two markers was compensated,
or has run twice in a loop.

The exit status is 6 if a database could not be read. The list then has what was found elsewhere.";

/// How many sagas the cluster is asked about at the same time.
const AT_ONCE: usize = 64;

/// Arguments of `triumvir saga lost`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// List at most so many sagas
    #[arg(long, value_name = "NUMBER", default_value_t = 10_000)]
    limit: usize,
    /// List only the sagas whose names come after this one
    #[arg(long, value_name = "KIND/KEY")]
    after: Option<String>,
}

#[derive(Default, Serialize)]
struct Report {
    /// The cluster may have forgotten the saga of an earlier marker in the ordinary way.
    since_millis: u64,
    #[serde(serialize_with = "as_list")]
    sagas: BTreeMap<String, Vec<Step>>,
    more: bool,
    databases: Vec<Database>,
}

/// The markers that one step of a saga has left in one database.
#[derive(Serialize)]
struct Step {
    step: String,
    database: String,
    markers: u64,
    refused: bool,
    first_millis: u64,
}

#[derive(Serialize)]
struct Database {
    name: String,
    /// Why its markers could not all be read.
    error: Option<String>,
}

fn as_list<S: serde::Serializer>(
    sagas: &BTreeMap<String, Vec<Step>>,
    to: S,
) -> Result<S::Ok, S::Error> {
    let saga = |(name, steps)| serde_json::json!({ "name": name, "steps": steps });
    to.collect_seq(sagas.iter().map(saga))
}

pub(super) async fn run(
    args: &Args,
    client: &Client,
    globals: &Globals,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    let lost = client.lost(None, "").await.map_err(Failure::from)?;
    let status = client.newest_status().await.map_err(Failure::from)?;
    let mut report = Report {
        since_millis: lost.sagas_known_since_millis,
        ..Report::default()
    };
    for one in status.participants {
        if matches!(&*one.kind, "postgres" | "mariadb") && !one.removed && !one.replaced {
            let searched = report.search(&one.name, args, client, globals).await;
            let (name, error) = (one.name, searched.err().map(|error| error.to_string()));
            report.databases.push(Database { name, error });
        }
    }
    output.show(&report, || report.text(output))?;
    let unread = |one: &Database| Some(format!("{}: {}", one.name, one.error.as_ref()?));
    let unread: Vec<_> = report.databases.iter().filter_map(unread).collect();
    if unread.is_empty() {
        return Ok(Exit::Ok.into());
    }
    let message = format!("the list is incomplete. {}", unread.join("; "));
    let next = "start what is down, or grant the adapter's user SELECT on triumvir_step. Then retry the command";
    Err(Failure::new(Exit::Unreachable, message).next(next).into())
}

/// Whether no saga that the cluster knows can have left this marker.
async fn is_lost(client: &Client, marker: &v1::StepMarker) -> Result<bool, Failure> {
    match client.sagas().describe(&marker.saga).await {
        // A marker from after the saga's end is that of a successor with the same name.
        Ok(saga) => Ok((1..marker.at_millis).contains(&saga.ended_millis)),
        Err(failure) if failure.code == Code::UnknownSaga => Ok(true),
        Err(failure) => Err(failure.into()),
    }
}

impl Report {
    /// Adds the lost sagas that have markers in `database`, page by page.
    async fn search(
        &mut self,
        database: &str,
        args: &Args,
        client: &Client,
        globals: &Globals,
    ) -> anyhow::Result<()> {
        let mut adapter = StepMarkersClient::new(connect(database, globals).await?);
        let mut next = Some(v1::ListStepMarkersRequest {
            since_millis: self.since_millis,
            ..v1::ListStepMarkersRequest::default()
        });
        while let Some(request) = next {
            let page = adapter.list(timed(request, globals)).await;
            let failed = |status| at_participant(triumvir_client::Failure::from_status(&status));
            let mut page = page.map_err(failed)?.into_inner();
            // The marker of an erased saga may have no name.
            page.markers.retain(|one| {
                sagas::name(&one.saga).is_ok() && Some(&one.saga) > args.after.as_ref()
            });
            let mut asked = stream::iter(page.markers)
                .map(|marker| async move { (is_lost(client, &marker).await, marker) })
                .buffer_unordered(AT_ONCE);
            while let Some((is_lost, marker)) = asked.next().await {
                if is_lost? {
                    self.add(database, marker, args.limit);
                }
            }
            next = page.next;
        }
        Ok(())
    }

    fn add(&mut self, database: &str, marker: v1::StepMarker, limit: usize) {
        let steps = self.sagas.entry(marker.saga).or_default();
        let is_same = |one: &&mut Step| one.step == marker.step && one.database == database;
        match steps.iter_mut().find(is_same) {
            Some(step) => {
                step.markers += 1;
                step.refused |= marker.refused;
                step.first_millis = step.first_millis.min(marker.at_millis);
            }
            None => steps.push(Step {
                step: marker.step,
                database: database.to_owned(),
                markers: 1,
                refused: marker.refused,
                first_millis: marker.at_millis,
            }),
        }
        steps.sort_by_key(|step| step.first_millis);
        if self.sagas.len() > limit {
            self.sagas.pop_last();
            self.more = true;
        }
    }

    fn text(&self, output: &Output) -> String {
        let instant = |millis: u64| view::instant(millis.saturating_mul(1000));
        let mut table = output.table(["saga", "step", "database", "markers", "first"]);
        for (name, steps) in &self.sagas {
            for one in steps {
                let refused = if one.refused { " (refused)" } else { "" };
                table.add_row([
                    view::plain(name),
                    view::plain(&one.step) + refused,
                    one.database.clone(),
                    one.markers.to_string(),
                    instant(one.first_millis),
                ]);
            }
        }
        let found = match (self.sagas.is_empty(), self.more) {
            (true, false) => "no lost saga was found".to_owned(),
            (_, false) => table.trim_fmt(),
            (_, true) => table.trim_fmt() + "\n\nThere are more. Pass the last name to --after.",
        };
        let read = self.databases.iter().filter(|one| one.error.is_none());
        let read: Vec<_> = read.map(|one| one.name.as_str()).collect();
        format!(
            "{found}\n\nThis covers the markers since {} in these databases: {}.\n\
             Sagas that have run no local step there are not listed.",
            instant(self.since_millis),
            if read.is_empty() {
                "none".to_owned()
            } else {
                read.join(", ")
            }
        )
    }
}
