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

fn commands(saga: &SagaView) -> Vec<(String, String)> {
    let command = |label: &str, verb: &str, rest: &str| {
        (
            format!("{label}:"),
            format!("triumvir saga {verb} {}{rest}", quoted(&saga.name)),
        )
    };
    match (sagas::state(saga), &saga.step) {
        (state, Some(step)) if state == "stuck" || saga.unserved => {
            let undo = if saga.undo { " --undo" } else { "" };
            let visit = saga.visit.filter(|visit| *visit > 1);
            let visit = visit
                .map(|visit| format!(" --visit {visit}"))
                .unwrap_or_default();
            let skip = |end| format!(" --step {step}{visit}{undo} --as {end} --because 'TEXT'");
            let mut all = match saga.unserved {
                true => vec![command("to go on without it", "skip", &skip("done"))],
                false => vec![
                    command("to run it", "retry", ""),
                    command("if it has happened", "skip", &skip("done")),
                ],
            };
            if sagas::may_refuse(saga) {
                all.push(command(
                    "to undo the steps before it",
                    "skip",
                    &skip("refused"),
                ));
            } else if sagas::may_cancel(saga) {
                all.push(command("to undo it with this step", "cancel", ""));
            }
            all
        }
        ("stuck", None) => vec![command("to go on", "retry", "")],
        ("failing", _) if saga.due_millis.is_some() => vec![command("to run it now", "retry", "")],
        ("waiting", _) => {
            let send = |name| command("to send it", "signal", &format!(" {name} --value JSON"));
            sagas::signals(saga).iter().map(send).collect()
        }
        _ => Vec::new(),
    }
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
