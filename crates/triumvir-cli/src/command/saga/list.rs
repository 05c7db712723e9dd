//! `triumvir saga list`.

use std::process::ExitCode;

use serde::Serialize;
use triumvir_client::Client;
use triumvir_terminal::sagas;
use triumvir_wire::sagas::{KindView, SagaView};
use triumvir_wire::v1::ListSagasRequest;

use super::arguments::word;
use super::show::instant;
use crate::command::fixed;
use crate::command::members::quoted;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::Output;
use crate::view;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Only sagas of this kind
    #[arg(long, value_parser = word)]
    kind: Option<String>,
    /// Only those whose key begins like this. They are listed newest first, ended ones included
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// List them newest first, not in the order of their names
    #[arg(long)]
    newest: bool,
    /// Only those that may still run this step or its compensation
    #[arg(long, value_parser = word)]
    step: Option<String>,
    /// Only those that need an operator
    #[arg(long)]
    stuck: bool,
    /// Only those whose last attempt has failed. With --stuck: both
    #[arg(long)]
    failing: bool,
    /// Only those whose step no running worker can serve. With --stuck or --failing: both
    #[arg(long)]
    unserved: bool,
    /// Also the last 10,000 that have ended
    #[arg(long, conflicts_with_all = ["step", "stuck", "failing", "unserved"])]
    ended: bool,
    /// The maximum number of sagas
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Begin after this saga
    #[arg(long, value_name = "KIND/KEY")]
    after: Option<String>,
}

#[derive(Serialize)]
pub(super) struct Listing {
    pub(super) sagas: Vec<SagaView>,
    more: bool,
    kinds: Vec<KindView>,
    open_max: u64,
}

pub(super) async fn run(args: Args, client: &Client, output: &Output) -> anyhow::Result<ExitCode> {
    let newest = args.newest || args.prefix.is_some();
    let only_open = args.step.is_some() || args.stuck || args.failing || args.unserved;
    let after_millis = match &args.after {
        Some(name) if newest => started(client, name).await?,
        _ => 0,
    };
    let request = ListSagasRequest {
        kind: args.kind.unwrap_or_default(),
        step: args.step.unwrap_or_default(),
        stuck: args.stuck,
        failing: args.failing,
        unserved: args.unserved,
        ended: args.ended || args.prefix.is_some() && !only_open,
        prefix: args.prefix.unwrap_or_default(),
        newest,
        after_millis,
        limit: args.limit,
        after: args.after.unwrap_or_default(),
    };
    let listing = fetch(client, request).await?;
    output.show(&listing, || match listing.kinds.is_empty() {
        true => "the cluster has no sagas".to_owned(),
        false => format!(
            "{}\n\n{}",
            listing.sagas_text(output),
            listing.kinds_text(output)
        ),
    })?;
    Ok(Exit::Ok.into())
}

async fn started(client: &Client, name: &str) -> Result<u64, Failure> {
    match client.sagas().describe(name).await?.started_millis {
        0 => Err(Failure::usage(format!(
            "the start of {name} is no longer known, so --after needs another saga"
        ))),
        millis => Ok(millis),
    }
}

/// Asks for as many pages as the request's limit needs.
pub(super) async fn fetch(
    client: &Client,
    mut request: ListSagasRequest,
) -> Result<Listing, Failure> {
    let mut sagas = Vec::new();
    loop {
        let page = client.sagas().search(request.clone()).await?;
        request.limit = request.limit.saturating_sub(page.sagas.len() as u32);
        sagas.extend(page.sagas.into_iter().map(SagaView::from));
        let Some(last) = sagas.last().filter(|_| page.more && request.limit > 0) else {
            return Ok(Listing {
                sagas,
                more: page.more,
                kinds: page.kinds.into_iter().map(Into::into).collect(),
                open_max: page.open_max,
            });
        };
        request.after.clone_from(&last.name);
        if request.newest {
            request.after_millis = last.started_millis.unwrap_or_default();
        }
    }
}

impl Listing {
    fn sagas_text(&self, output: &Output) -> String {
        let Some(last) = self.sagas.last() else {
            return "no saga matches".to_owned();
        };
        let mut table = output.table(["saga", "state", "step", "started", "why"]);
        for saga in &self.sagas {
            table.add_row([
                saga.name.clone(),
                sagas::state(saga).to_owned(),
                sagas::step(saga).unwrap_or_default(),
                saga.started_millis.map(instant).unwrap_or_default(),
                view::plain(sagas::reasons(saga).next().unwrap_or_default().1),
            ]);
        }
        let table = fixed(table, &[0, 1]).trim_fmt();
        match self.more {
            true => format!(
                "{table}\nfor more, raise --limit, or add --after {}",
                quoted(&last.name)
            ),
            false => table,
        }
    }

    fn kinds_text(&self, output: &Output) -> String {
        let mut table = output.table([
            "kind",
            "running",
            "waiting",
            "undoing",
            "stuck",
            "done",
            "undone",
            "terminated",
            "unclaimed for",
        ]);
        for kind in &self.kinds {
            let numbers = [
                kind.starting + kind.running,
                kind.waiting,
                kind.undoing,
                kind.stuck,
                kind.done,
                kind.undone,
                kind.terminated,
            ];
            let mut row = vec![kind.name.clone()];
            row.extend(numbers.map(view::grouped));
            row.extend((kind.unclaimed_millis > 0).then(|| view::millis(kind.unclaimed_millis)));
            table.add_row(row);
        }
        table.trim_fmt()
    }
}
