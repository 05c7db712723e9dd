//! `triumvir saga schedule`, and the other commands for schedules.

use std::process::ExitCode;
use std::time::Duration;

use serde_json::json;
use triumvir_client::{Client, SagaSchedule, ScheduleOptions};
use triumvir_terminal::sagas::plans as say;
use triumvir_wire::sagas::{ScheduleView, schedule_name};

use super::arguments::{json, word};
use super::show::instant;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::globals::time;
use crate::output::Output;
use crate::view;

const SET_HELP: &str = "\
Each saga's key is the schedule's name and its time. To change a schedule, set it again. Without
--overlap and --catch-up, it keeps those that it has.

Example:
  triumvir saga schedule report/nightly '30 2 * * *' --zone Europe/Berlin --overlap skip --catch-up 1h";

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
    /// What happens to a time while an earlier saga of the schedule is open. A new schedule has `allow`
    #[arg(long, value_name = "POLICY")]
    overlap: Option<Overlap>,
    /// Leave a time out if its saga would start later than this, as after an outage. With only --overlap, there is no limit
    #[arg(long, value_name = "TIME", value_parser = time)]
    catch_up: Option<Duration>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Overlap {
    /// The saga starts all the same
    Allow,
    /// The time is left out
    Skip,
    /// The saga starts when the earlier one has ended
    Wait,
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
    let options = ScheduleOptions::default().overlap(match args.overlap {
        None => triumvir_client::Overlap::Unspecified,
        Some(Overlap::Allow) => triumvir_client::Overlap::Allow,
        Some(Overlap::Skip) => triumvir_client::Overlap::Skip,
        Some(Overlap::Wait) => triumvir_client::Overlap::Wait,
    });
    let options = args
        .catch_up
        .map_or(options, |limit| options.catch_up(limit));
    let (sagas, name) = (client.sagas(), &args.schedule.name);
    let set = sagas.schedule_with(name, &args.cron, &args.zone, args.input, options);
    show(set.await, output)
}

pub(super) async fn pause(
    args: Named,
    client: &Client,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    show(client.sagas().pause_schedule(&args.name).await, output)
}

pub(super) async fn resume(
    args: Named,
    client: &Client,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    show(client.sagas().resume_schedule(&args.name).await, output)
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
    let mut table = output.table([
        "schedule",
        "cron",
        "zone",
        "next",
        "overlap",
        "catch-up",
        "last left out",
        "input",
    ]);
    for one in all {
        table.add_row([
            one.name.clone(),
            one.cron.clone(),
            one.zone.clone(),
            say::next_time(one, instant),
            one.overlap.to_owned(),
            say::catch_up(one),
            one.left_out_millis.map(instant).unwrap_or_default(),
            view::plain(one.input.get()),
        ]);
    }
    table.trim_fmt()
}
