//! `triumvir saga schedule`, `unschedule` and `schedules`.

use std::process::ExitCode;

use serde_json::json;
use triumvir_client::{Client, SagaSchedule};
use triumvir_wire::sagas::{ScheduleView, schedule_name};

use super::arguments::{json, word};
use super::show::instant;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::Output;
use crate::view;

const SET_HELP: &str = "\
Each saga's key is the schedule's name and its time. To change a schedule, set it again.

Example:
  triumvir saga schedule report/nightly '30 2 * * *' --zone Europe/Berlin";

#[derive(Debug, clap::Args)]
pub(crate) struct Named {
    /// The kind of its sagas and its own name, such as report/nightly
    #[arg(value_name = "KIND/NAME", value_parser = name)]
    name: String,
}

#[derive(Debug, clap::Args)]
#[command(after_help = SET_HELP)]
pub(crate) struct Set {
    #[command(flatten)]
    schedule: Named,
    /// Five fields, or six with the second first
    cron: String,
    /// The time zone of the expression
    #[arg(long, default_value = "UTC")]
    zone: String,
    /// The input of its sagas
    #[arg(long, value_name = "JSON", value_parser = json, allow_negative_numbers = true, default_value = "null")]
    input: String,
}

#[derive(Debug, clap::Args)]
pub(crate) struct List {
    /// Only those of this kind of sagas
    #[arg(long, value_parser = word)]
    kind: Option<String>,
}

fn name(text: &str) -> Result<String, String> {
    schedule_name(text).map_err(|failure| failure.detail)?;
    Ok(text.to_owned())
}

pub(super) async fn set(args: Set, client: &Client, output: &Output) -> anyhow::Result<ExitCode> {
    let set = client
        .sagas()
        .schedule(&args.schedule.name, &args.cron, &args.zone, args.input);
    show(set.await, output)
}

pub(super) async fn remove(
    args: Named,
    client: &Client,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    show(client.sagas().unschedule(&args.name).await, output)
}

pub(super) async fn list(args: List, client: &Client, output: &Output) -> anyhow::Result<ExitCode> {
    show(
        client
            .sagas()
            .schedules(&args.kind.unwrap_or_default())
            .await,
        output,
    )
}

fn show(
    answer: Result<Vec<SagaSchedule>, triumvir_client::Failure>,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    let all = answer.map_err(Failure::from)?.into_iter();
    let all: Vec<_> = all.map(ScheduleView::from).collect();
    output.show(&json!({ "schedules": all }), || text(&all, output))?;
    Ok(Exit::Ok.into())
}

fn text(all: &[ScheduleView], output: &Output) -> String {
    if all.is_empty() {
        return "there are no schedules".to_owned();
    }
    let mut table = output.table(["schedule", "cron", "zone", "next", "input"]);
    for one in all {
        let next = one.next_millis.filter(|at| *at < u64::MAX).map(instant);
        let input = view::plain(one.input.get());
        table.add_row([
            &one.name,
            &one.cron,
            &one.zone,
            &next.unwrap_or_default(),
            &input,
        ]);
    }
    table.trim_fmt()
}
