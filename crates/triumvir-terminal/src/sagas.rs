//! Sagas in words, for `triumvir saga`, `triumvir cluster status` and the console.

#[doc(hidden)]
pub mod plans;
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
pub async fn counts(client: &Client) -> Result<Vec<SagaKind>, Failure> {
    // Every saga matches, so the leader scans nothing.
    let request = ListSagasRequest {
        ended: true,
        limit: 1,
        ..ListSagasRequest::default()
    };
    let listed = client.sagas().search(request).await?;
    Ok(listed.kinds)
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
    let reached = saga
        .reached
        .iter()
        .map(|step| ("may have run ahead to", Some(step)));
    let texts = all.into_iter().chain(unheard).chain(reached);
    let held = match (saga.other_plan, saga.unserved, saga.throttled) {
        (true, true, _) => Some(("unserved", "the running workers have another plan")),
        (_, true, _) => Some(("unserved", "no running worker has this step")),
        (.., true) => Some(("throttled", "at_once or per_second holds the step back")),
        _ => None,
    };
    let cancel = saga.cancel.map(|word| match word {
        "uncertain" => "uncertain: a step or a child has begun that may be past undoing",
        "too-late" => "too late: the cancel has had no effect",
        word => word,
    });
    held.into_iter()
        .chain(texts.filter_map(|(label, text)| Some((label, text?.as_str()))))
        .chain(cancel.map(|text| ("cancel", text)))
}

/// What the saga waits for, and what to do.
pub fn advice(saga: &SagaView) -> &'static str {
    match state(saga) {
        "done" | "undone" | "terminated" if saga.details.is_none() => {
            "It ended long ago or was erased, so only its outcome is known."
        }
        "done" => "All its steps are done.",
        "undone" => "No compensation is left to run.",
        "terminated" => "An operator has ended it. The steps that were done are not compensated.",
        "starting" => "It runs if the transaction that starts it commits.",
        "stuck" => advice_if_stuck(saga),
        "waiting" if saga.finished => "It is done as soon as its parent can no longer be undone.",
        "waiting" if is_at_join(saga) => {
            "It waits for its children. After its time, it still waits for those that are being undone."
        }
        "waiting" if signals(saga).is_empty() => "The step begins at its time.",
        "waiting" => "It waits for a signal, or until its time runs out.",
        "undoing" if awaits_children(saga) => {
            "It waits until the children of this step are undone."
        }
        _ if saga.other_plan && !saga.movable => {
            "The running workers could lead it along a path that no release has, and their plan has no place for it. Start a worker of the saga's release."
        }
        _ if saga.other_plan => {
            "The running workers could lead it along a path that no release has. Start a worker of the saga's release, or give it their plan with `triumvir saga move`."
        }
        _ if saga.unserved && saga.undo => {
            "Start a worker that has the compensation. If a deploy has removed it, deploy its step again as retired."
        }
        _ if saga.unserved => {
            "Start a worker that has the step. If a deploy has removed it, deploy it again as retired, or skip it."
        }
        _ if saga.throttled => {
            "It waits for its turn under the limit `at_once` or `per_second`. More workers do not help: raise the limit in their code."
        }
        _ if saga.cancel == Some("uncertain") && !saga.undo && may_be_pivot(saga) => {
            "It is undone only if this call is refused, or chooses another step. If the call ends the saga, the cancel is too late."
        }
        _ if saga.cancel == Some("uncertain")
            && !saga.undo
            && current(saga).is_some_and(|step| step.pivot || !step.undo) =>
        {
            "A step has begun that cannot be compensated. If it succeeds, and is the pivot or the last step, the cancel is too late. Otherwise the saga is undone."
        }
        _ if may_give_up(saga) => {
            "It is undone as soon as this call has answered, and the call is retried until then. A skip as refused gives the call up, and runs its compensation if it has one."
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

fn advice_if_stuck(saga: &SagaView) -> &'static str {
    match saga {
        _ if saga.restored && steps(saga).is_empty() => {
            "Run a worker, so that it gets its steps. After `triumvir backup close`, skip those that your data shows. Then retry it."
        }
        _ if saga.restored => {
            "After `triumvir backup close`, skip each step that your data shows. Then retry it."
        }
        _ if saga.undo && awaits_children(saga) => {
            "End the child if it still runs. Undo its work and this step's own by hand. Then skip the compensation."
        }
        _ if is_at_join(saga) => {
            "Look at the child with `triumvir saga show`. To go on without it, skip the join with the list of results as `--result`."
        }
        _ if saga.took_effect && saga.movable => {
            "Its work may be there, but nothing that it has chosen has happened. If it may go on as the running release would, move it, and then retry it. Otherwise skip it as done, and name the step that follows."
        }
        _ if saga.took_effect && !may_cancel(saga) => {
            "Its work may be there, but the cluster has not taken its result. If it is, skip it as done, with a result that fits. A call can have failed before its work: repair its code then, and retry it."
        }
        _ if saga.took_effect && current(saga).is_some_and(|step| !step.undo) => {
            "Its work may be there, and it has no compensation, so a cancel undoes only the steps before it. A skip goes on without its timer and children. A retry helps only a call whose code you have repaired."
        }
        _ if saga.took_effect => {
            "Its work may be there, but nothing that it has chosen has happened. A cancel compensates it. A skip goes on without its timer and children. A retry helps only a call whose code you have repaired."
        }
        _ if saga.undo && !is_at_call(saga) => {
            "Look at your data, and repair the cause. Then retry the compensation. Skip it only if the step's work is undone."
        }
        _ if is_at_call(saga) && saga.failures > 0 => {
            "Ask the provider about the call with this idempotency key. Then retry or skip it."
        }
        _ => "Look at your data, and repair the cause. Then retry or skip the step.",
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
    // A last call that has chosen another step before may do so again.
    let may_loop = saga.visit > Some(1) && current(saga).is_some_and(|step| !step.pivot);
    let is_final = may_be_pivot(saga) && has_begun(saga) && !may_loop && !saga.restored;

    saga.ended_millis.is_none() && saga.cause.is_none() && may_turn(saga) && !is_final
}

/// Whether a worker has had the current step, as far as the description shows.
fn has_begun(saga: &SagaView) -> bool {
    let has_progress = saga
        .details
        .as_ref()
        .is_some_and(|details| details.progress.is_some());
    let is_postponed = saga.state == "running" && saga.due_millis.is_some();
    saga.transaction.is_some()
        || saga.failures > 0
        || saga.took_effect
        || has_progress
        || is_postponed
}

/// Whether a cancel waits for a call that a skip as refused would give up. Below feature level 12, such a skip loses the
/// compensation, and no description has `cancel`.
#[doc(hidden)]
pub fn may_give_up(saga: &SagaView) -> bool {
    saga.cancel == Some("accepted") && is_at_call(saga) && may_refuse(saga)
}

/// Whether a skip must name the step that follows, because the next one of the list may belong to another branch.
#[doc(hidden)]
pub fn must_choose(saga: &SagaView) -> bool {
    saga.chooses || saga.other_plan || saga.unserved
}

/// The step after the current one in the saga's list.
#[doc(hidden)]
pub fn next_step(saga: &SagaView) -> Option<&str> {
    Some(&steps(saga).get(position(saga) + 1)?.name)
}

/// What an erasure does not reach.
#[doc(hidden)]
pub const NOT_ERASED: &str = "Its outcome stays, and so do these copies. The markers of its local steps have its name and \
    their results: run `UPDATE triumvir_step SET saga = '-', value = 'null' WHERE saga = 'KIND/KEY'` in each database. A row of \
    an outbox that has not reached it has its own data: `triumvir outbox drop DATABASE --at saga.KIND --key KEY --all` deletes \
    that. The audit log has its key and the reasons of earlier actions on it, and the list of failed transactions has what \
    participants have answered to its steps, each until 1,000 later entries. Its parent has its name and result, and earlier \
    backups have everything. \
    docs/run/sagas.md#erase-a-saga also says when the data has left the replicas' files.";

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
