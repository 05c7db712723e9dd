//! Sagas in words, for `triumvir saga`, `triumvir cluster status` and the console.

mod timeline;

use triumvir_client::{Client, Failure};
use triumvir_wire::sagas::{EventView, FailedView, SagaView, StepView};
use triumvir_wire::v1::{ListSagasRequest, SagaKind};

pub use self::timeline::{Line, timeline};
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
    let listed = client.sagas().search(request).await?;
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
        _ if saga.finished && state == "waiting" => {
            format!("{name} has finished, and waits for its parent")
        }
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
        "stuck" if saga.undo && awaits_children(saga) => {
            "End the child if it still runs. Undo its work and this step's own by hand. Then skip the compensation."
        }
        "stuck" if is_at_join(saga) => {
            "Look at the child with `triumvir saga show`. To go on without it, skip the join with the list of results as `--result`."
        }
        "stuck" if saga.took_effect && (saga.cause.is_some() || !may_turn(saga)) => {
            "Its work is there, but the cluster has not taken its result. Skip it as done, with a result that fits."
        }
        "stuck" if saga.took_effect => {
            "Its work is there, but nothing that it has chosen has happened. A cancel compensates it. A skip goes on without its timer and children. A retry helps only a call whose code you have repaired."
        }
        "stuck" if is_at_call(saga) && saga.failures > 0 => {
            "Ask the provider about the call with this idempotency key. Then retry or skip it."
        }
        "stuck" => "Look at your data, and repair the cause. Then retry or skip the step.",
        "waiting" if saga.finished => "It is done as soon as its parent can no longer be undone.",
        "waiting" if is_at_join(saga) => {
            "It waits for its children. After its time, it still waits for those that are being undone."
        }
        "waiting" if signals(saga).is_empty() => "The step begins at its time.",
        "waiting" => "It waits for a signal, or until its time runs out.",
        "undoing" if awaits_children(saga) => {
            "It waits until the children of this step are undone."
        }
        _ if saga.unserved => {
            "Start a worker that has the step. If a deploy has removed it or its compensation, deploy it again as retired, or skip it."
        }
        "running" if saga.cause.is_some() && may_be_pivot(saga) => {
            "It is undone only if this call is refused. A call that is the pivot, or the last step and without a compensation, is not interrupted."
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
    current(saga).is_some_and(|step| step.kind == "call")
}

fn is_at_join(saga: &SagaView) -> bool {
    current(saga).is_some_and(|step| step.children)
}

/// Whether the current step is a call that nothing can undo.
fn may_be_pivot(saga: &SagaView) -> bool {
    let is_last = |step: &StepView| {
        steps(saga)
            .last()
            .is_some_and(|last| last.name == step.name)
    };
    is_at_call(saga) && current(saga).is_some_and(|step| step.pivot || is_last(step) && !step.undo)
}

/// The signals that would end the wait at which it is.
#[doc(hidden)]
pub fn signals(saga: &SagaView) -> &[String] {
    match current(saga).filter(|step| step.kind == "wait" && !step.children && !saga.undo) {
        Some(wait) if wait.signals.is_empty() => std::slice::from_ref(&wait.name),
        Some(wait) => &wait.signals,
        None => &[],
    }
}

/// Whether the current step has started children that are not undone.
fn awaits_children(saga: &SagaView) -> bool {
    let mut children = saga.details.iter().flat_map(|details| &details.children);
    children.any(|one| {
        Some(&one.step) == saga.step.as_ref()
            && Some(one.visit) == saga.visit
            && one.state != "undone"
    })
}

/// Whether the current step can be skipped as refused.
pub fn may_refuse(saga: &SagaView) -> bool {
    may_turn(saga) && !saga.took_effect
}

fn may_turn(saga: &SagaView) -> bool {
    let is_done = |step: &StepView| {
        events(saga)
            .iter()
            .any(|one| one.kind == "done" && one.step == step.name)
    };
    !saga.undo && !saga.finished && !steps(saga).iter().any(|step| step.pivot && is_done(step))
}

/// Whether a cancel would be accepted, and would be new.
#[doc(hidden)]
pub fn may_cancel(saga: &SagaView) -> bool {
    saga.ended_millis.is_none() && saga.cause.is_none() && may_turn(saga)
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
    let queued = details.queued.iter();
    data.extend(queued.map(|one| (format!("queued {}", one.name), one.value.get())));
    data.extend(
        details
            .progress
            .iter()
            .map(|json| ("progress".to_owned(), json.get())),
    );
    data
}

fn events(saga: &SagaView) -> &[EventView] {
    saga.details
        .as_ref()
        .map_or(&[], |details| &details.timeline)
}

fn current(saga: &SagaView) -> Option<&StepView> {
    steps(saga).get(position(saga))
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
