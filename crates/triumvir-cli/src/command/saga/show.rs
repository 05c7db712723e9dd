//! One saga as text, with the commands that lead on.

use triumvir_terminal::sagas;
use triumvir_wire::sagas::SagaView;

use crate::command::fixed;
use crate::command::members::quoted;
use crate::output::Output;
use crate::paint::Tone;
use crate::view;

pub(super) fn text(saga: &SagaView, output: &Output) -> String {
    let headline = output.paint().tone(Tone::Strong, sagas::headline(saga));
    let mut parts = vec![format!("{headline}{}", labelled(&facts(saga)))];
    let mut table = output.table(["step", "state", "ended", "transaction", "note"]);
    for line in sagas::timeline(saga) {
        table.add_row([
            line.step,
            line.state.to_owned(),
            line.at_millis.map(instant).unwrap_or_default(),
            line.transaction.unwrap_or_default(),
            line.note,
        ]);
    }
    if !table.is_empty() {
        parts.push(fixed(table, &[0, 1, 3]).trim_fmt());
    }
    let mut table = output.table(["child", "state", "started by"]);
    for line in sagas::timeline(saga) {
        for child in line.children {
            table.add_row([&view::plain(&child.name), child.state, &line.step]);
        }
    }
    if !table.is_empty() {
        parts.push(table.trim_fmt());
    }
    parts.extend(failed_attempts(saga));
    parts.push(format!(
        "{}{}",
        sagas::advice(saga),
        labelled(&commands(saga))
    ));
    parts.join("\n\n")
}

pub(super) fn instant(millis: u64) -> String {
    view::instant(millis.saturating_mul(1000))
}

/// A traceback that repeats the one before it is left out.
fn failed_attempts(saga: &SagaView) -> Option<String> {
    let (mut lines, mut last) = (Vec::new(), None);
    for one in &saga.details.as_ref()?.failed {
        let (when, error) = (instant(one.ended_millis), view::plain(&one.error));
        lines.push(format!(
            "{}, failed at {when}: {error}",
            sagas::attempt(one)
        ));
        let traceback = one.traceback.as_deref();
        if std::mem::replace(&mut last, traceback) != traceback {
            lines.extend(
                traceback
                    .into_iter()
                    .flat_map(str::lines)
                    .map(|line| format!("    {line}")),
            );
        }
    }
    (!lines.is_empty()).then(|| lines.join("\n"))
}

fn facts(saga: &SagaView) -> Vec<(String, String)> {
    let mut facts = Vec::new();
    let mut add = |label: &str, text: &str| facts.push((label.to_owned(), view::plain(text)));
    sagas::reasons(saga).for_each(|(label, text)| add(label, text));
    saga.parent.iter().for_each(|parent| add("parent", parent));
    sagas::times(saga).for_each(|(label, at)| add(label, &instant(at)));
    match (&saga.key, &saga.transaction) {
        (Some(key), _) if sagas::is_at_call(saga) => add("idempotency key", key),
        (_, Some(txn)) if saga.state == "starting" => add("transaction", txn),
        _ => {}
    }
    if let Some(version) = saga.details.as_ref().and_then(|details| details.version) {
        add("version", &version.to_string());
    }
    sagas::data(saga)
        .iter()
        .for_each(|(label, json)| add(label, json));
    facts
}

const IF_SAME_WORK: &str = "if the deploy has moved no work past this step, to move it";
const IF_NO_EFFECT: &str = "if it has had no effect, to undo the saga";

/// A label, and a command that runs as it stands.
type Hint = (String, String);

/// A command that could lose a compensation has its condition in its label.
fn commands(saga: &SagaView) -> Vec<Hint> {
    let cancel = |label| sagas::may_cancel(saga).then(|| command(saga, label, "cancel", ""));
    let to_move = || {
        saga.movable
            .then(|| command(saga, IF_SAME_WORK, "move", " --because 'TEXT'"))
    };
    let mut all = Vec::new();
    match sagas::state(saga) {
        "stuck" if saga.step.is_none() => all.push(command(saga, "to go on", "retry", "")),
        "stuck" => {
            all.extend(to_move());
            let label = if saga.movable && saga.took_effect {
                "after the move"
            } else {
                "to run it"
            };
            all.push(command(saga, label, "retry", ""));
            all.extend(skips_as_done(saga, "if it has happened"));
            all.extend(match sagas::may_refuse(saga) {
                true => Some(skip(saga, IF_NO_EFFECT, "refused")),
                false => cancel("to undo the saga"),
            });
        }
        _ if saga.other_plan => {
            let kind = saga.name.split('/').next().unwrap_or_default();
            all.push((
                "to compare the plans:".to_owned(),
                format!("triumvir saga plans --kind {kind}"),
            ));
            all.extend(to_move());
        }
        _ if saga.unserved && saga.undo => {
            all.push(skip(saga, "if you have undone it by hand", "done"));
        }
        "running" | "failing" if sagas::may_give_up(saga) => {
            all.push(skip(saga, "to give the call up", "refused"));
        }
        _ if saga.unserved => {
            all.extend(skips_as_done(saga, "to count it as done"));
            all.extend(cancel("to undo the saga"));
        }
        "failing" if saga.cancel == Some("uncertain") && sagas::is_at_call(saga) => {
            all.push(command(saga, "to run it now", "retry", ""));
            all.push(skip(saga, IF_NO_EFFECT, "refused"));
        }
        "failing" if saga.due_millis.is_some() => {
            all.push(command(saga, "to run it now", "retry", ""));
        }
        "waiting" => {
            let send = |name| {
                command(
                    saga,
                    "to send it",
                    "signal",
                    &format!(" {name} --value JSON"),
                )
            };
            all.extend(sagas::signals(saga).iter().map(send));
        }
        _ => {}
    }
    all
}

/// Each says what follows. For a step that chooses, the operator must choose, too.
fn skips_as_done(saga: &SagaView, lead: &str) -> Vec<Hint> {
    let hint = |then: &str, end| skip(saga, &format!("{lead}{then}"), end);
    match sagas::next_step(saga) {
        _ if saga.undo => vec![hint("", "done")],
        _ if sagas::must_choose(saga) => vec![
            hint(", and STEP follows", "done --go-to STEP"),
            hint(", and no step follows", "done --last"),
        ],
        Some(next) => vec![hint(&format!(", and {next} follows"), "done")],
        None => vec![hint(", and no step follows", "done")],
    }
}

fn skip(saga: &SagaView, label: &str, end: &str) -> Hint {
    let step = saga.step.as_deref().unwrap_or_default();
    let undo = if saga.undo { " --undo" } else { "" };
    let visit = match saga.visit {
        Some(visit @ 2..) => format!(" --visit {visit}"),
        _ => String::new(),
    };
    let rest = format!(" --step {step}{visit}{undo} --as {end} --because 'TEXT'");
    command(saga, label, "skip", &rest)
}

fn command(saga: &SagaView, label: &str, verb: &str, rest: &str) -> Hint {
    let line = format!("triumvir saga {verb} {}{rest}", quoted(&saga.name));
    (format!("{label}:"), line)
}

/// Each on a new line.
fn labelled(lines: &[(String, String)]) -> String {
    let width = lines
        .iter()
        .map(|(label, _)| label.len())
        .max()
        .unwrap_or(0);
    lines
        .iter()
        .map(|(label, text)| format!("\n  {label:width$}  {text}"))
        .collect()
}
