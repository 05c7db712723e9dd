//! Judges a history. Does no I/O.

mod agreement;
mod atomicity;
mod carried;
mod cycle;
mod end;
mod lists;
mod lost_machines;
mod numbers;
mod outbox;
mod sagas;
mod stops;
#[cfg(test)]
mod tests;
mod tours;

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::history::{Answer, Contents, History, Operation};

pub use outbox::check as outboxes;
pub use stops::{COMMITS_GO_ON, FaultEffect, StopsByKind};

/// How many anomalies of one check are described. The others are only counted.
const ANOMALIES_MAX: usize = 20;

/// The verdict on a run.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Verdict {
    /// Whether every check holds.
    pub good: bool,
    /// How the transactions ended for their clients.
    pub counts: Counts,
    /// The checks, in the order of the report.
    pub checks: Vec<Check>,
    /// How long commits stopped, for each kind of fault.
    pub stops: Vec<StopsByKind>,
    /// The same for each fault.
    pub faults: Vec<FaultEffect>,
}

/// How many transactions ended in which way.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize)]
pub struct Counts {
    /// Acknowledged commits.
    pub committed: u64,
    /// Aborted, for example after a conflict.
    pub aborted: u64,
    /// Refused, for example because no replica answered.
    pub refused: u64,
    /// The client could not find out.
    pub unknown: u64,
}

/// The result of one check.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Check {
    /// The condition.
    pub claim: &'static str,
    /// How many things were compared.
    pub examined: u64,
    /// How many of them were wrong.
    pub wrong: u64,
    /// What is wrong.
    pub anomalies: Vec<Anomaly>,
}

/// Something that must not happen.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Anomaly {
    /// A name for this kind of anomaly, such as *half commit*.
    pub kind: &'static str,
    /// What happened, in words.
    pub what: String,
    /// The transactions that are involved.
    pub transactions: Vec<String>,
}

impl Verdict {
    /// The verdict on a run from the results of its checks.
    pub fn new(history: &History, checks: Vec<Check>) -> Self {
        let faults = stops::effects(history);
        Self {
            good: checks.iter().all(Check::holds),
            counts: counts(history),
            checks,
            stops: stops::by_kind(&faults),
            faults,
        }
    }
}

impl Check {
    /// The result of a check that was made elsewhere. `kind` is a name for what it finds, and `findings`
    /// describe the first things that were wrong.
    pub fn with_findings(
        claim: &'static str,
        (examined, wrong): (u64, u64),
        kind: &'static str,
        findings: Vec<String>,
    ) -> Self {
        let findings = findings.into_iter();
        Self {
            claim,
            examined,
            wrong,
            anomalies: findings.map(|what| Anomaly::new(kind, what)).collect(),
        }
    }

    fn new(claim: &'static str) -> Self {
        Self {
            claim,
            examined: 0,
            wrong: 0,
            anomalies: Vec::new(),
        }
    }

    /// Whether nothing was wrong.
    pub fn holds(&self) -> bool {
        self.wrong == 0
    }

    fn examine(&mut self, anomaly: Option<Anomaly>) {
        self.examined += 1;
        if let Some(anomaly) = anomaly {
            self.wrong += 1;
            if self.anomalies.len() < ANOMALIES_MAX {
                self.anomalies.push(anomaly);
            }
        }
    }
}

impl Anomaly {
    fn new(kind: &'static str, what: String) -> Self {
        Self {
            kind,
            what,
            transactions: Vec::new(),
        }
    }

    fn with<'a>(mut self, transactions: impl IntoIterator<Item = &'a str>) -> Self {
        let transactions = transactions.into_iter().map(str::to_owned);
        self.transactions.extend(transactions);
        self
    }
}

/// Judges a history.
pub fn judge(history: &History) -> Verdict {
    let end = End::new(history);
    let mut checks = atomicity::check(history, &end);
    checks.extend([
        numbers::sum_of_accounts(history, &end),
        numbers::add_up(history, &end),
        lists::check(history, &end),
        agreement::check(history, &end),
        end::at_rest(history),
        end::no_alarm(history),
    ]);
    checks.extend(sagas::check(history, &end));
    checks.extend(tours::check(history, &end));
    checks.extend(outboxes(&history.outboxes));
    checks.extend(carried::check(history));
    checks.extend(lost_machines::check(history));
    let mut verdict = Verdict::new(history, checks);
    let resumed = stops::resumed(history, &verdict.faults);
    verdict.good &= resumed.holds();
    verdict.checks.push(resumed);
    verdict
}

fn counts(history: &History) -> Counts {
    let mut counts = Counts::default();
    for operation in &history.operations {
        *match operation.answer {
            Answer::Committed(_) => &mut counts.committed,
            Answer::Aborted(_) => &mut counts.aborted,
            Answer::Refused(_) => &mut counts.refused,
            Answer::Unknown(_) => &mut counts.unknown,
        } += 1;
    }
    counts
}

/// What the participants had stored at the end.
struct End<'a> {
    contents: BTreeMap<&'a str, (&'a Contents, BTreeSet<&'a str>)>,
}

impl<'a> End<'a> {
    fn new(history: &'a History) -> Self {
        let one = |contents: &'a Contents| {
            let marks = contents.marks.iter().map(String::as_str).collect();
            (contents.participant.as_str(), (contents, marks))
        };
        Self {
            contents: history.contents.iter().map(one).collect(),
        }
    }

    /// What a participant had stored, if it could be read.
    fn at(&self, participant: &str) -> Option<&'a Contents> {
        self.contents
            .get(participant)
            .map(|(contents, _)| *contents)
    }

    /// Whether a transaction has left its mark at a participant. `None` if that could not be read.
    fn has(&self, participant: &str, operation: &Operation) -> Option<bool> {
        let (_, marks) = self.contents.get(participant)?;
        Some(marks.contains(operation.txn.as_str()))
    }
}

/// Joins names: `a`, `a and b`, `a, b and c`.
fn names<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let names: Vec<_> = names.into_iter().collect();
    match names.as_slice() {
        [] => String::new(),
        [one] => (*one).to_owned(),
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}
