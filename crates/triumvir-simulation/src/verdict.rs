//! Judges what clients were told against what is stored at the end.

use std::collections::BTreeSet;

use anyhow::bail;
use parking_lot::Mutex;
use triumvir_chaos::check::{self, COMMITS_GO_ON, Check, Verdict};
use triumvir_chaos::history::{Answer, History};

/// Alarms of the processes, and panics.
pub(crate) static ALARMS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Judges a history. `lost` are the participants that have lost their data. Returns how the transactions ended.
///
/// # Errors
///
/// Something went wrong.
pub(crate) fn judge(mut history: History, lost: &BTreeSet<String>) -> anyhow::Result<String> {
    for participant in lost {
        leave_out(participant, &mut history);
    }
    let verdict = check::judge(&history);
    let text = describe(&verdict, &history);
    if wrong(&verdict).next().is_some() {
        bail!(text);
    }
    check_no_alarm()?;
    Ok(text)
}

/// # Errors
///
/// A process has raised an alarm, or has panicked.
pub(crate) fn check_no_alarm() -> anyhow::Result<()> {
    let alarms = ALARMS.lock();
    if !alarms.is_empty() {
        bail!("alarms: {}", alarms.concat());
    }
    Ok(())
}

/// For simulations in which alarms are right.
///
/// # Errors
///
/// A process has panicked.
pub(crate) fn check_no_panic() -> anyhow::Result<()> {
    let alarms = ALARMS.lock();
    match alarms.iter().find(|line| !line.contains("ALARM")) {
        Some(panic) => bail!("{panic}"),
        None => Ok(()),
    }
}

/// Leaves out what clients did at a participant that has lost its data.
fn leave_out(participant: &str, history: &mut History) {
    let is_lost = |name: &str| name == participant;
    history.run.participants.retain(|one| !is_lost(&one.name));
    history.contents.retain(|one| !is_lost(&one.participant));
    for saga in &mut history.sagas {
        // A step that finds its list gone is refused, and one without a confirmation needs an operator.
        if saga.at.iter().any(|at| is_lost(at)) {
            (saga.expected, saga.stuck, saga.disorder) = (None, None, None);
        }
    }
    for operation in &mut history.operations {
        let lost: Vec<_> = operation
            .steps
            .iter()
            .map(|step| is_lost(&step.at))
            .collect();
        if let Answer::Committed(values) = &mut operation.answer {
            let mut lost = lost.iter();
            values.retain(|_| lost.next() != Some(&true));
        }
        operation.steps.retain(|step| !is_lost(&step.at));
    }
}

/// The checks that do not hold. Whether commits go on after each fault does not count: with enough faults they do not.
fn wrong(verdict: &Verdict) -> impl Iterator<Item = &Check> {
    let wrong = verdict.checks.iter().filter(|check| !check.holds());
    wrong.filter(|check| check.claim != COMMITS_GO_ON)
}

fn describe(verdict: &Verdict, history: &History) -> String {
    let counts = &verdict.counts;
    let mut text = format!(
        "{} committed, {} aborted, {} refused, {} unknown",
        counts.committed, counts.aborted, counts.refused, counts.unknown
    );
    if !history.sagas.is_empty() {
        let states = history.sagas.iter().map(|saga| saga.state.as_deref());
        let [done, undone] = ["done", "undone"]
            .map(|end| states.clone().filter(|state| *state == Some(end)).count());
        text.push_str(&format!("; {done} sagas done, {undone} undone"));
    }
    for check in wrong(verdict) {
        text.push_str(&format!("\nnot true: {}", check.claim));
        for anomaly in &check.anomalies {
            text.push_str(&format!("\n  {}: {}", anomaly.kind, anomaly.what));
        }
    }
    text
}
