//! How long commits stopped after each fault.

use serde::{Serialize, Serializer};

use triumvir_terminal::view::fraction;

use super::{Anomaly, Check, names};
use crate::faults::{LOST_MACHINE, Role};
use crate::history::{Fault, History};

/// The claim of the check that faults end.
pub const COMMITS_GO_ON: &str = "commits go on after every fault";

/// If the clients stop sooner than this after a fault, nobody can say whether commits resume.
const RESUME_MAX: u64 = 20_000_000;

/// What a fault did to the clients. Times are microseconds since the beginning of the run, and
/// milliseconds in JSON.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct FaultEffect {
    /// What the fault did, such as `kill`.
    pub kind: String,
    /// Whom it hit, such as `leader`.
    pub role: String,
    /// The processes.
    pub targets: Vec<String>,
    /// When it began.
    #[serde(rename = "began_millis", serialize_with = "millis")]
    pub began: u64,
    /// When it ended.
    #[serde(rename = "ended_millis", serialize_with = "maybe_millis")]
    pub ended: Option<u64>,
    /// The longest time without a commit, from its beginning to its end. If the fault was aimed at
    /// participants, commits of other participants do not count. `None` if commits did not resume.
    #[serde(rename = "stop_millis", serialize_with = "both_millis")]
    pub stop: Option<(u64, u64)>,
}

/// How long commits stopped after faults of one kind.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct StopsByKind {
    /// The kind of fault and whom it hit, such as `kill leader`.
    pub fault: String,
    /// How many there were.
    pub count: usize,
    /// The median, in microseconds. In JSON, in milliseconds.
    #[serde(rename = "median_millis", serialize_with = "millis")]
    pub median: u64,
    /// The longest, like the median.
    #[serde(rename = "worst_millis", serialize_with = "millis")]
    pub worst: u64,
}

fn millis<S: Serializer>(micros: &u64, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_f64(fraction(*micros))
}

fn maybe_millis<S: Serializer>(micros: &Option<u64>, to: S) -> Result<S::Ok, S::Error> {
    micros.map(fraction).serialize(to)
}

fn both_millis<S: Serializer>(micros: &Option<(u64, u64)>, to: S) -> Result<S::Ok, S::Error> {
    micros
        .map(|(from, until)| (fraction(from), fraction(until)))
        .serialize(to)
}

impl FaultEffect {
    /// The kind of fault and whom it hit.
    pub fn name(&self) -> String {
        format!("{} {}", self.kind, self.role).trim().to_owned()
    }
}

pub(super) fn effects(history: &History) -> Vec<FaultEffect> {
    let all = commits(history, None);
    let effect = |fault: &Fault| {
        let targets = &fault.began.targets;
        // A later stop belongs to the next fault.
        let ended = fault.ended.unwrap_or(fault.began.at);
        let later = history.faults.iter().map(|other| other.began.at);
        // What the return of a lost machine does is no part of the takeover.
        let returned = fault.ended.filter(|_| fault.began.kind == LOST_MACHINE.1);
        let until = returned.or(later.filter(|began| *began > ended).min());
        let stop = |commits: &[u64]| longest(commits, fault.began.at, until.unwrap_or(u64::MAX));
        let own = aimed_at(history, fault).into_iter();
        let own: Option<Vec<_>> = own
            .map(|name| stop(&commits(history, Some(name))))
            .collect();
        let worst =
            |stops: Vec<(u64, u64)>| stops.into_iter().max_by_key(|(begin, end)| end - begin);
        FaultEffect {
            kind: fault.began.kind.clone(),
            role: fault.began.role.clone(),
            targets: targets.clone(),
            began: fault.began.at,
            ended: fault.ended,
            stop: own.and_then(|own| worst(own).or_else(|| stop(&all))),
        }
    };
    history.faults.iter().map(effect).collect()
}

/// The participants whose own commits show what `fault` did. None if it was meant for a replica.
fn aimed_at<'a>(history: &History, fault: &'a Fault) -> Vec<&'a String> {
    let (participants, began) = (&history.run.participants, &fault.began);
    let is_participant = |name: &&String| participants.iter().any(|one| one.name == **name);
    let hit: Vec<_> = began.targets.iter().filter(is_participant).collect();
    // These also hit the replica that hosts the participant.
    let is_hosted = began.role == Role::Participant.name() || began.kind == LOST_MACHINE.1;
    match is_hosted || hit.len() == began.targets.len() {
        true => hit,
        false => Vec::new(),
    }
}

/// When commits were acknowledged, ascending. With a `participant`, only of transactions that needed it.
fn commits(history: &History, participant: Option<&String>) -> Vec<u64> {
    let commits = history.operations.iter().filter(|operation| {
        let mut steps = operation.steps.iter();
        operation.is_committed()
            && participant.is_none_or(|name| steps.any(|step| step.at == *name))
    });
    let mut times: Vec<_> = commits.map(|operation| operation.answered).collect();
    times.sort_unstable();
    times
}

/// The longest time without a commit between `from` and `until`. `None` if there is no
/// commit after `from`.
fn longest(commits: &[u64], from: u64, until: u64) -> Option<(u64, u64)> {
    let first = commits.partition_point(|at| *at <= from);
    let after = &commits[first..];
    let begins = std::iter::once(&from).chain(after);
    let stops = begins.zip(after).map(|(begin, end)| (*begin, *end));
    let stops = stops.take_while(|(begin, _)| *begin < until);
    // What comes after `until` is the effect of the next fault.
    let stops = stops.map(|(begin, end)| (begin, end.min(until)));
    stops.max_by_key(|(begin, end)| end - begin)
}

pub(super) fn by_kind(faults: &[FaultEffect]) -> Vec<StopsByKind> {
    let mut kinds = std::collections::BTreeMap::<String, Vec<u64>>::new();
    for fault in faults {
        if let Some((begin, end)) = fault.stop {
            kinds.entry(fault.name()).or_default().push(end - begin);
        }
    }
    let summary = |(fault, mut stops): (String, Vec<u64>)| {
        stops.sort_unstable();
        StopsByKind {
            fault,
            count: stops.len(),
            median: stops[stops.len() / 2],
            worst: stops[stops.len() - 1],
        }
    };
    kinds.into_iter().map(summary).collect()
}

/// Checks that commits went on after every fault.
pub(super) fn resumed(history: &History, faults: &[FaultEffect]) -> Check {
    let mut check = Check::new(COMMITS_GO_ON);
    let some = history.operations.iter().any(|one| one.is_committed());
    let what = "no transaction was committed, so nothing is proved".to_owned();
    check.examine((!some).then(|| Anomaly::new("no commits", what)));
    for fault in faults {
        let what = format!(
            "after the fault `{}` at {} no transaction was committed any more",
            fault.name(),
            names(fault.targets.iter().map(String::as_str)),
        );
        let ended = fault.ended.unwrap_or(fault.began);
        let had_time = history.end() > ended + RESUME_MAX;
        let stuck = fault.stop.is_none() && had_time;
        check.examine(stuck.then(|| Anomaly::new("no commits", what)));
    }
    check
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stop_begins_at_the_fault_and_ends_at_the_next_commit() {
        assert_eq!(longest(&[1, 2, 900, 901], 10, 2_000), Some((10, 900)));
        assert_eq!(longest(&[1, 12, 15, 900, 901], 10, 2_000), Some((15, 900)));
        // The longest stop is the effect of the next fault.
        assert_eq!(longest(&[20, 24, 5_000], 10, 25), Some((10, 20)));
        assert_eq!(longest(&[20, 25, 5_000], 10, 25), Some((10, 20)));
        assert_eq!(longest(&[1, 2], 10, 2_000), None);
    }
}
