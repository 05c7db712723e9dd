//! `triumvir saga retry`, `cancel`, `terminate`, `move` and `skip`, which act on one saga or on many.

use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::{StreamExt as _, stream};
use serde_json::json;
use triumvir_client::{Applied, Client, Code};
use triumvir_terminal::sagas::number;
use triumvir_wire::sagas::SagaView;
use triumvir_wire::v1::{ListSagasRequest, SagaDescription, SagaSkip};

use super::arguments::{name, word};
use super::cancels::Cancels;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::Output;

/// How many requests are sent at a time.
const AT_ONCE: usize = 32;

/// Which sagas are meant.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("which").required(true))]
pub(crate) struct Selection {
    /// The saga, such as order/42
    #[arg(value_name = "KIND/KEY", value_parser = name, group = "which")]
    pub(super) name: Option<String>,
    /// All sagas that a restore of the cluster has made stuck
    #[arg(long, group = "which")]
    restored: bool,
    /// All other stuck sagas
    #[arg(long, group = "which")]
    stuck: bool,
    /// All sagas whose last attempt has failed, and that are not stuck
    #[arg(long, group = "which")]
    failing: bool,
    /// All sagas of a kind whose step no running worker can serve
    #[arg(long, group = "which", requires = "kind")]
    unserved: bool,
    /// All open sagas of a kind that are not stuck
    #[arg(long, group = "which", requires = "kind")]
    open: bool,
    /// Only those of this kind
    #[arg(long, value_parser = word, conflicts_with = "name")]
    kind: Option<String>,
    /// Only those that are at this step, or at its compensation
    #[arg(long, value_name = "STEP", value_parser = word, conflicts_with = "name")]
    at: Option<String>,
    /// Do it. Without this, they are only counted
    #[arg(long, conflicts_with = "name")]
    yes: bool,
}

/// What is done, with the operator's reason.
#[derive(Clone, Copy)]
pub(super) enum Verb<'a> {
    Retry,
    Cancel(&'a str),
    Terminate(&'a str),
    Move(&'a str),
    Skip(&'a SagaSkip),
}

impl Verb<'_> {
    pub(super) async fn send(
        self,
        client: &Client,
        name: &str,
    ) -> Result<SagaDescription, triumvir_client::Failure> {
        match self {
            Self::Retry => client.sagas().retry(name).await,
            Self::Cancel(because) => client.sagas().cancel_because(name, because).await,
            Self::Terminate(because) => client.sagas().terminate(name, because).await,
            Self::Move(because) => client.sagas().move_to_current_plan(name, because).await,
            Self::Skip(skip) => client.sagas().resolve(name, Some(skip.clone())).await,
        }
    }

    /// A skip means the visit at which the saga was found.
    async fn send_to(
        self,
        client: &Client,
        saga: &SagaView,
    ) -> Result<SagaDescription, triumvir_client::Failure> {
        let Self::Skip(skip) = self else {
            return self.send(client, &saga.name).await;
        };
        let visit = saga.visit.unwrap_or_default();
        let skip = SagaSkip {
            visit,
            ..skip.clone()
        };
        client.sagas().resolve(&saga.name, Some(skip)).await
    }

    /// The verb, its participle, and what to consider first.
    fn words(self) -> [&'static str; 3] {
        match self {
            Self::Retry => [
                "retry",
                "retried",
                "first skip the steps that have happened, or they happen twice",
            ],
            Self::Cancel(_) => [
                "cancel",
                "cancelled",
                "their compensations then run. Those past their pivot go on",
            ],
            Self::Terminate(_) => [
                "terminate",
                "terminated",
                "they then stay half done: no compensation runs",
            ],
            Self::Move(_) => [
                "move",
                "moved",
                "they do not run the steps that the plan has before their current one",
            ],
            Self::Skip(_) => ["skip", "skipped", "nothing checks a skip against your data"],
        }
    }
}

impl Selection {
    /// The sagas, and a remark on the stuck ones that are left out.
    async fn find(
        &self,
        verb: Verb<'_>,
        client: &Client,
    ) -> Result<(Vec<SagaView>, String), Failure> {
        let request = ListSagasRequest {
            kind: self.kind.clone().unwrap_or_default(),
            stuck: self.stuck || self.restored,
            failing: self.failing,
            unserved: self.unserved,
            limit: u32::MAX,
            ..ListSagasRequest::default()
        };
        let wants_stuck = request.stuck;
        let mut all = super::list::fetch(client, request).await?.sagas;
        all.retain(|saga| saga.state != "starting" && (self.at.is_none() || saga.step == self.at));
        if let Verb::Skip(skip) = verb {
            all.retain(|saga| saga.step.as_ref() == Some(&skip.step) && saga.undo == skip.undo);
            all.retain(|saga| skip.visit == 0 || saga.visit == Some(skip.visit));
        }
        let is_meant =
            |saga: &SagaView| saga.stuck.is_some() == wants_stuck && saga.restored == self.restored;
        let (chosen, others): (Vec<_>, Vec<_>) = all.into_iter().partition(is_meant);
        let mut remark = String::new();
        for (restored, flag) in [(false, "--stuck"), (true, "--restored")] {
            if let left @ 1.. = others
                .iter()
                .filter(|saga| saga.restored == restored)
                .count()
            {
                remark += &format!("; {flag} selects {left} more");
            }
        }
        Ok((chosen, remark))
    }
}

pub(super) async fn run(
    selection: &Selection,
    verb: Verb<'_>,
    client: &Client,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    let (chosen, remark) = selection.find(verb, client).await?;
    let ([word, done, caution], all) = (verb.words(), number(chosen.len() as u64));
    if !selection.yes && !chosen.is_empty() {
        let failure = Failure::usage(format!("nothing was done: --yes would {word} {all}"));
        let is_harmless = matches!(verb, Verb::Retry) && !selection.stuck && !selection.restored;
        return Err(if is_harmless {
            failure
        } else {
            failure.next(caution)
        }
        .into());
    }
    // After a failure, no further request is sent. Those that are under way may still take effect, so they are awaited.
    let (has_failed, mut failures) = (AtomicBool::new(false), Vec::new());
    let unsent = chosen
        .iter()
        .take_while(|_| !has_failed.load(Ordering::Relaxed));
    let requests = stream::iter(unsent).map(|saga| verb.send_to(client, saga));
    let mut answers = requests.buffer_unordered(AT_ONCE);
    let (mut accepted, mut refusals, mut cancels) = (0, Vec::new(), Cancels::default());
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(saga) => {
                accepted += 1;
                cancels.add(&saga.into());
            }
            // It has ended, has passed its pivot, or does not fit the plan.
            Err(failure)
                if (failure.code, failure.applied) == (Code::SagaConflict, Applied::NotApplied)
                    && matches!(verb, Verb::Cancel(_) | Verb::Terminate(_) | Verb::Move(_)) =>
            {
                refusals.push(failure)
            }
            Err(failure) => {
                has_failed.store(true, Ordering::Relaxed);
                failures.push(failure);
            }
        }
    }
    if let Some(failure) = failures.into_iter().max_by_key(|one| one.applied) {
        return Err(stopped(failure, accepted, &format!("{all} were {done}")).into());
    }
    let refused = refusals.len() as u64;
    let mut counts = json!({ done: accepted });
    let mut text = format!("{done} {}", number(accepted));
    match (verb, refusals.pop()) {
        (Verb::Cancel(_), _) => {
            cancels.too_late = refused;
            output.show(&cancels, || cancels.text(&remark))?;
            return Ok(Exit::Ok.into());
        }
        (_, None) => {}
        (Verb::Move(_), Some(last)) if accepted == 0 => return Err(Failure::from(last).into()),
        (Verb::Move(_), Some(last)) => {
            counts["refused"] = refused.into();
            text += &format!("; {refused} cannot be moved ({})", last.detail);
        }
        (_, Some(_)) => {
            counts["too_late"] = refused.into();
            text += &format!("; for {}, it was too late", number(refused));
        }
    }
    output.show(&counts, || format!("{text}{remark}"))?;
    Ok(Exit::Ok.into())
}

/// The failure that has ended a command after it had changed `accepted` sagas.
fn stopped(failure: triumvir_client::Failure, accepted: u64, of: &str) -> Failure {
    match accepted {
        0 => failure.into(),
        _ => Failure::from(failure.with_applied(Applied::Unknown)).next(format!(
            "at least {accepted} of {of}; run the command again for the rest"
        )),
    }
}
