//! Sagas in words, for `triumvir saga`, `triumvir cluster status` and the console.

use triumvir_client::{Client, Failure};
use triumvir_wire::sagas::{FailedView, SagaView, StepView};
use triumvir_wire::v1::{ListSagasRequest, SagaKind};

use crate::view;

/// The numbers of each kind, and how many sagas may be open.
///
/// # Errors
///
/// The cluster did not answer, or refused the call.
pub async fn counts(client: &Client) -> Result<(Vec<SagaKind>, u64), Failure> {
    // Every saga matches, so the leader scans nothing.
    let request = ListSagasRequest {
        ended: true,
        limit: 1,
        ..ListSagasRequest::default()
    };
    let listed = client.sagas().list(request).await?;
    Ok((listed.kinds, listed.open_max))
}

/// `1 saga`, `2,000 sagas`.
pub fn number(sagas: u64) -> String {
    format!(
        "{} saga{}",
        view::grouped(sagas),
        if sagas == 1 { "" } else { "s" }
    )
}

/// The state, or `failing` if the last attempt has failed and is retried.
pub fn state(saga: &SagaView) -> &'static str {
    match saga.state {
        "running" | "undoing" if saga.failures > 0 => "failing",
        state => state,
    }
}

/// The current step: `charge`, or `undo charge`.
pub fn step(saga: &SagaView) -> Option<String> {
    Some(directed(saga.step.as_ref()?, saga.undo))
}

/// `charge`, or `undo charge`.
pub fn directed(step: &str, undo: bool) -> String {
    format!("{}{step}", if undo { "undo " } else { "" })
}

/// `order/42 is stuck at charge`.
pub fn headline(saga: &SagaView) -> String {
    let (name, state) = (&saga.name, state(saga));
    match (state, &saga.step) {
        (_, None) => format!("{name} is {state}"),
        ("undoing", Some(step)) => format!("{name} is undoing {step}"),
        (_, Some(step)) => format!("{name} is {state} at {}", directed(step, saga.undo)),
    }
}

/// What is wrong, each with a label, the most important first.
pub fn reasons(saga: &SagaView) -> impl Iterator<Item = (&'static str, &str)> {
    let error = saga.error.as_ref().filter(|_| saga.error != saga.stuck);
    let cause = match saga.state {
        "terminated" => "terminated because",
        _ => "cause of undo",
    };
    let all = [
        ("stuck", saga.stuck.as_ref()),
        ("last error", error),
        (cause, saga.cause.as_ref()),
    ];
    let unheard = saga
        .unheard
        .iter()
        .map(|wait| ("unheard signal", Some(wait)));
    let texts = all.into_iter().chain(unheard);
    let unserved = saga
        .unserved
        .then_some(("unserved", "no running worker has this step"));
    unserved
        .into_iter()
        .chain(texts.filter_map(|(label, text)| Some((label, text?.as_str()))))
}

/// What the saga waits for, and what to do.
pub fn advice(saga: &SagaView) -> &'static str {
    match state(saga) {
        "done" | "undone" | "terminated" if saga.details.is_none() => {
            "It ended long ago, so only its outcome is known."
        }
        "done" => "All its steps are done.",
        "undone" => "No compensation is left to run.",
        "terminated" => "An operator has ended it. The steps that were done are not compensated.",
        "starting" => "It runs if the transaction that starts it commits.",
        "stuck" if saga.restored && steps(saga).is_empty() => {
            "Run a worker, so that it gets its steps. After `triumvir backup close`, skip those that your data shows. Then retry it."
        }
        "stuck" if saga.restored => {
            "After `triumvir backup close`, skip each step that your data shows. Then retry it."
        }
        "stuck" if is_at_call(saga) => {
            "Ask the provider about the call with this idempotency key. Then retry or skip it."
        }
        "stuck" => "Look at your data, and repair the cause. Then retry or skip the step.",
        "waiting" => "It waits for a signal, or until its time runs out.",
        _ if saga.unserved => {
            "Start a worker that has the step. If a deploy has removed it or its compensation, deploy it again as retired, or skip it."
        }
        _ if saga.transaction.is_some() => {
            "A worker has claimed the step, and its transaction has not ended."
        }
        "failing" if saga.due_millis.is_some() => {
            "The step is retried, as often as its policy allows. Repair the cause of its error."
        }
        _ if saga.step.is_none() => {
            "No worker has claimed it yet. If this lasts, check the name of its kind, start a worker, and look at `triumvir saga plans`."
        }
        _ if saga.due_millis.is_some() => {
            "The compensation waits until the time of the call's last attempt is over."
        }
        _ => "No worker has claimed the step. If this lasts, start a worker whose code has it.",
    }
}

/// Whether the current step is a call of an API.
pub fn is_at_call(saga: &SagaView) -> bool {
    steps(saga)
        .get(position(saga))
        .is_some_and(|step| step.kind == "call")
}

/// Whether the current step can be skipped as refused.
pub fn may_refuse(saga: &SagaView) -> bool {
    !saga.undo && !steps(saga)[..position(saga)].iter().any(|step| step.pivot)
}

/// Whether a cancel would be accepted, and would be new.
#[doc(hidden)]
pub fn may_cancel(saga: &SagaView) -> bool {
    saga.ended_millis.is_none() && saga.cause.is_none() && may_refuse(saga)
}

/// `attempt 2 at undo charge, by shop-7`.
#[doc(hidden)]
pub fn attempt(failed: &FailedView) -> String {
    let by = failed.worker.as_ref().map(|name| format!(", by {name}"));
    let (step, by) = (directed(&failed.step, failed.undo), by.unwrap_or_default());
    format!("attempt {} at {step}{by}", failed.number)
}

/// Its times in milliseconds since 1970, each with a label.
pub fn times(saga: &SagaView) -> impl Iterator<Item = (&'static str, u64)> {
    let due = if saga.state == "waiting" {
        "waits until"
    } else {
        "next attempt"
    };
    let all = [
        ("started", saga.started_millis),
        (due, saga.due_millis),
        ("ended", saga.ended_millis),
    ];
    all.into_iter().filter_map(|(label, at)| Some((label, at?)))
}

/// Its input, results and signals as JSON, each with a label.
pub fn data(saga: &SagaView) -> Vec<(String, &str)> {
    let Some(details) = &saga.details else {
        return Vec::new();
    };
    let mut data = vec![("input".to_owned(), details.input.get())];
    for (step, result) in &details.results {
        if result.get() != "null" && !details.signals.contains_key(step) {
            data.push((format!("result of {step}"), result.get()));
        }
    }
    let signals = details.signals.iter();
    data.extend(signals.map(|(wait, value)| (format!("signal {wait}"), value.get())));
    data
}

/// A step or a compensation in the timeline.
#[derive(Debug)]
pub struct Line {
    /// As [`directed`] gives it.
    pub step: String,
    /// How it has ended, or the saga's [`state`], or `to do`.
    pub state: &'static str,
    /// Its kind, its failures, and who has run or skipped it.
    pub note: String,
    /// When it has ended.
    pub at_millis: Option<u64>,
    /// Its last attempt.
    pub transaction: Option<String>,
}

/// What has happened, the current step, and those that follow.
pub fn timeline(saga: &SagaView) -> Vec<Line> {
    let events = saga.details.iter().flat_map(|details| &details.timeline);
    let past = events.map(|event| Line {
        step: directed(&event.step, event.kind == "undone"),
        state: event.kind,
        note: note(
            saga,
            &event.step,
            event.failures,
            event.skipped,
            event.worker.as_deref(),
        ),
        at_millis: Some(event.at_millis),
        transaction: event.transaction.clone(),
    });
    let Some(current) = &saga.step else {
        return past.collect();
    };
    let open = |step: &str, failures, worker| Line {
        step: directed(step, saga.undo),
        state: if saga.ended_millis.is_some() {
            "not run"
        } else {
            "to do"
        },
        note: note(saga, step, failures, false, worker),
        at_millis: None,
        transaction: None,
    };
    let now = Line {
        state: state(saga),
        transaction: saga.transaction.clone(),
        ..open(current, saga.failures, saga.worker.as_deref())
    };
    let (before, from) = steps(saga).split_at(position(saga));
    let later: Vec<_> = match saga.undo {
        true => before.iter().rev().filter(|step| step.undo).collect(),
        false => from.iter().skip(1).collect(),
    };
    let later = later.into_iter().map(|step| open(&step.name, 0, None));
    past.chain([now]).chain(later).collect()
}

fn note(saga: &SagaView, step: &str, failures: u32, skipped: bool, worker: Option<&str>) -> String {
    let by = worker.map(|name| format!("by {name}"));
    let step = steps(saga).iter().find(|one| one.name == step);
    let failed = format!("{failures} failure{}", if failures == 1 { "" } else { "s" });
    let words = [
        step.map(|step| step.kind).filter(|kind| *kind != "step"),
        step.filter(|step| step.pivot).map(|_| "pivot"),
        (failures > 0).then_some(&*failed),
        skipped.then_some("skipped by an operator"),
        by.as_deref(),
    ];
    words.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

fn steps(saga: &SagaView) -> &[StepView] {
    saga.details.as_ref().map_or(&[], |details| &details.steps)
}

/// Of the current step, or the number of steps if there is none.
fn position(saga: &SagaView) -> usize {
    steps(saga)
        .iter()
        .take_while(|step| Some(&step.name) != saga.step.as_ref())
        .count()
}
