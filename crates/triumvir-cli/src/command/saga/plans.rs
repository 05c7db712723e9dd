//! `triumvir saga plans`.

use std::process::ExitCode;

use serde_json::json;
use triumvir_client::Client;
use triumvir_wire::sagas::{PlanView, StepView};

use super::arguments::word;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::Output;
use crate::view;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Only those of this kind of sagas
    #[arg(long, value_parser = word)]
    kind: Option<String>,
    /// First withdraw those whose workers are gone, as after a rollback. New sagas then lack their steps
    #[arg(long, requires = "kind")]
    forget: bool,
}

pub(super) async fn run(args: Args, client: &Client, output: &Output) -> anyhow::Result<ExitCode> {
    let kind = args.kind.unwrap_or_default();
    let plans = client
        .sagas()
        .plans(&kind, args.forget)
        .await
        .map_err(Failure::from)?;
    let plans: Vec<_> = plans.into_iter().map(PlanView::from).collect();
    output.show(&json!({ "plans": plans }), || text(&plans, output))?;
    Ok(Exit::Ok.into())
}

fn text(plans: &[PlanView], output: &Output) -> String {
    if plans.is_empty() {
        return "no worker has declared a plan".to_owned();
    }
    let mut table = output.table([
        "kind",
        "version",
        "steps",
        "time limit",
        "workers",
        "for new sagas",
    ]);
    for plan in plans {
        let retired = plan.retired.iter().map(|name| format!("{name} (retired)"));
        let steps: Vec<_> = plan.steps.iter().map(step).chain(retired).collect();
        table.add_row([
            plan.kind.clone(),
            plan.version
                .map_or("none".to_owned(), |version| version.to_string()),
            steps.join(", "),
            plan.within_millis.map(view::millis).unwrap_or_default(),
            match (&plan.worker, plan.running) {
                (_, false) => "gone".to_owned(),
                (None, true) => "running".to_owned(),
                (Some(name), true) => format!("running, such as {name}"),
            },
            plan.objection
                .as_ref()
                .map_or("yes".to_owned(), |why| format!("no: {why}")),
        ]);
    }
    table.trim_fmt()
}

/// `ship`, or `charge (call, undo)`.
fn step(step: &StepView) -> String {
    let signals = format!("for {}", step.signals.join(" or "));
    let marks = [
        (step.kind, step.kind != "step"),
        (&signals, !step.signals.is_empty()),
        ("for children", step.children),
        ("undo", step.undo),
        ("pivot", step.pivot),
    ];
    let marks: Vec<_> = marks
        .iter()
        .filter_map(|(mark, has)| has.then_some(*mark))
        .collect();
    match marks.is_empty() {
        true => step.name.clone(),
        false => format!("{} ({})", step.name, marks.join(", ")),
    }
}
