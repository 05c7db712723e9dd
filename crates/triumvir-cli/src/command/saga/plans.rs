//! `triumvir saga plans`.

use std::process::ExitCode;

use serde_json::json;
use triumvir_client::Client;
use triumvir_terminal::sagas::plans as say;
use triumvir_wire::sagas::PlanView;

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
    /// First withdraw those whose workers are gone. New sagas then lack their steps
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
        table.add_row([
            plan.kind.clone(),
            plan.version
                .map_or("none".to_owned(), |version| version.to_string()),
            say::steps(plan),
            plan.within_millis.map(view::millis).unwrap_or_default(),
            view::plain(&say::workers(plan)),
            say::for_new_sagas(plan),
        ]);
    }
    table.trim_fmt()
}
