//! `triumvir saga retry` for many sagas.

use std::process::ExitCode;

use futures::{StreamExt as _, stream};
use serde_json::json;
use triumvir_client::{Applied, Client};
use triumvir_terminal::sagas::number;
use triumvir_wire::v1::ListSagasRequest;

use super::arguments::{name, word};
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::Output;

pub(super) const HELP: &str = "\
If the step of a stuck saga has happened already, it happens twice: use `triumvir saga skip` then.

Examples:
  triumvir saga retry order/42
  triumvir saga retry --stuck --kind order --yes
  triumvir saga retry --restored --yes";

/// How many retries are sent at a time.
const AT_ONCE: usize = 32;

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("which").required(true))]
pub(crate) struct Args {
    /// The saga, such as order/42
    #[arg(value_name = "KIND/KEY", value_parser = name, group = "which")]
    pub(super) name: Option<String>,
    /// All sagas that a restore of the cluster has made stuck
    #[arg(long, group = "which")]
    restored: bool,
    /// All other stuck sagas
    #[arg(long, group = "which")]
    stuck: bool,
    /// Only those of this kind
    #[arg(long, value_parser = word, conflicts_with = "name")]
    kind: Option<String>,
    /// Retry them. Without this, they are only counted
    #[arg(long, conflicts_with = "name")]
    yes: bool,
}

pub(super) async fn many(
    args: &Args,
    client: &Client,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    let request = ListSagasRequest {
        kind: args.kind.clone().unwrap_or_default(),
        stuck: true,
        limit: u32::MAX,
        ..ListSagasRequest::default()
    };
    let stuck = super::list::fetch(client, request).await?.sagas;
    let (chosen, others): (Vec<_>, Vec<_>) = stuck
        .iter()
        .partition(|saga| saga.restored == args.restored);
    let all = number(chosen.len() as u64);
    if !args.yes && !chosen.is_empty() {
        let failure = Failure::usage(format!("nothing was done: --yes would retry {all}"));
        return Err(failure
            .next("first skip the steps that have happened, or they happen twice")
            .into());
    }
    let retries = stream::iter(&chosen).map(|saga| client.sagas().retry(&saga.name));
    let mut answers = retries.buffer_unordered(AT_ONCE).enumerate();
    while let Some((done, answer)) = answers.next().await {
        match answer {
            Ok(_) => {}
            Err(failure) if done == 0 => return Err(Failure::from(failure).into()),
            Err(failure) => {
                let next = format!(
                    "at least {done} of {all} were retried; run the command again for the rest"
                );
                return Err(Failure::from(failure.with_applied(Applied::Unknown))
                    .next(next)
                    .into());
            }
        }
    }
    let other = if args.restored {
        "--stuck"
    } else {
        "--restored"
    };
    output.show(&json!({ "retried": chosen.len() }), || match others.len() {
        0 => format!("retried {all}"),
        left => format!("retried {all}; {other} selects {left} more"),
    })?;
    Ok(Exit::Ok.into())
}
