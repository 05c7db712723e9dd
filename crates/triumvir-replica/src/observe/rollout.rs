//! Judges whether a restart or a changed file has made this machine worse than the others.
//!
//! A problem that makes this replica unready needs another replica that does better. So a fault that all of them share,
//! such as a database's outage, takes none of them from the applications.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use triumvir_protocol::Record;
use triumvir_wire::v1::IdentifyResponse;

use crate::config::Hosted;
use crate::state::health::{Problem, Problems};
use crate::state::survey::Survey;

/// How much later than the others a copy may recover after an outage or a drain.
const RECOVERY: Duration = Duration::from_secs(30);

/// What this replica has yet to show since its start.
pub(super) struct Rollout {
    own: u64,
    /// The participants that it has hosted from its start, and whose copy has not worked yet. Each has the last time at
    /// which that was not this machine's fault.
    unproven: BTreeMap<String, Option<Instant>>,
    /// The log entry that it must apply: the last committed one, when it first asked a leader.
    goal: Option<u64>,
}

/// What this replica knows of Raft.
pub(super) struct Standing {
    pub(super) voters: Vec<u64>,
    /// The leader, if it gets decisions stored.
    pub(super) leader: Option<u64>,
    pub(super) applied: u64,
}

impl Rollout {
    pub(super) fn new(own: u64, hosted: &Hosted) -> Self {
        let names = hosted.copies.keys();
        Self {
            own,
            unproven: names.map(|name| (name.clone(), None)).collect(),
            goal: None,
        }
    }

    pub(super) fn problems(
        &mut self,
        survey: &Survey,
        hosted: &Hosted,
        raft: &Standing,
    ) -> Problems {
        let own = self.own;
        let others = raft.voters.iter().filter(|replica| **replica != own);
        let others: Vec<_> = others
            .filter_map(|replica| survey.answer(*replica))
            .collect();
        self.unproven
            .retain(|name, _| hosted.copies.contains_key(name) && !survey.working.contains(name));
        let mut problems = differing(own, hosted, &others);
        let mut add = |problem, detail: Option<String>| {
            problems.extend(detail.map(|detail| ((own, problem), detail)));
        };
        add(Problem::NotReloaded, not_reloaded(hosted));
        add(Problem::NeedsRestart, needs_restart(hosted));
        match raft.leader {
            None => {}
            Some(_) if !survey.has_asked_all => {
                let detail = "it waits for the first answers of the other replicas";
                add(Problem::CatchingUp, Some(detail.to_owned()));
            }
            Some(leader) => {
                let lag = self.lag(survey.answer(leader), raft.applied);
                add(Problem::CatchingUp, lag);
                add(Problem::NotReached, not_reached(survey, &others));
                add(
                    Problem::CopyFails,
                    self.failing(survey, &others, Instant::now()),
                );
            }
        }
        for detail in problems.values_mut() {
            *detail = Record::cut(detail).replace(char::is_control, " ");
        }
        problems
    }

    fn lag(&mut self, leader: Option<&IdentifyResponse>, applied: u64) -> Option<String> {
        let told = leader.map_or(0, |leader| leader.committed);
        let goal = self.goal.map_or(told, |goal| goal.min(told));
        self.goal = Some(goal);
        (applied < goal).then(|| "it lacks log entries from before its start".to_owned())
    }

    fn failing(
        &mut self,
        survey: &Survey,
        others: &[&IdentifyResponse],
        now: Instant,
    ) -> Option<String> {
        let mut details = Vec::new();
        for (name, excused) in &mut self.unproven {
            let is_worse = others.iter().any(|other| other.working.contains(name));
            if !is_worse || survey.resting.contains(name) {
                *excused = Some(now);
            } else if excused.is_none_or(|at| now - at >= RECOVERY) {
                details.push(format!("its copy of {name} has not worked since its start"));
            }
        }
        (!details.is_empty()).then(|| details.join("; "))
    }
}

/// Any voter may be the next leader. One that is down or has no leader does not count: the fault may be its own.
fn not_reached(survey: &Survey, others: &[&IdentifyResponse]) -> Option<String> {
    let missing = others
        .iter()
        .filter(|other| other.unready.is_empty() && !survey.callers.contains(&other.replica));
    let missing: Vec<_> = missing
        .map(|other| format!("replica {}", other.replica))
        .collect();
    (!missing.is_empty()).then(|| {
        format!(
            "since its start, no call has arrived from {}",
            missing.join(" or ")
        )
    })
}

fn not_reloaded(hosted: &Hosted) -> Option<String> {
    let missing = hosted.not_started.iter();
    let missing = missing.map(|(name, why)| format!("{name} was not started: {why}"));
    let details: Vec<_> = hosted.unreadable.iter().cloned().chain(missing).collect();
    (!details.is_empty()).then(|| details.join("; "))
}

fn needs_restart(hosted: &Hosted) -> Option<String> {
    let keys = &hosted.await_restart;
    (!keys.is_empty()).then(|| format!("these keys have changed: {}", keys.join(", ")))
}

/// The replicas that have a setting which no majority shares. Those with a file of their own tell no settings.
fn differing(own: u64, hosted: &Hosted, others: &[&IdentifyResponse]) -> Problems {
    let mut files = BTreeMap::from([(own, hosted.settings.clone())]);
    for other in others {
        let settings = other.settings.iter();
        files.insert(
            other.replica,
            settings.map(|one| (one.key.clone(), one.digest)).collect(),
        );
    }
    files.retain(|_, file| !file.is_empty());
    let keys: BTreeSet<&str> = files
        .values()
        .flat_map(BTreeMap::keys)
        .map(String::as_str)
        .collect();
    let mut problems = Problems::new();
    for (replica, file) in &files {
        let is_odd = |key: &&str| {
            let same = files
                .values()
                .filter(|other| other.get(*key) == file.get(*key));
            same.count() * 2 <= files.len()
        };
        let odd: Vec<_> = keys.iter().copied().filter(is_odd).collect();
        if !odd.is_empty() {
            let detail = format!("these keys differ: {}", odd.join(", "));
            problems.insert((*replica, Problem::SettingsDiffer), detail);
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    fn other(replica: u64, unready: &str) -> IdentifyResponse {
        IdentifyResponse {
            replica,
            committed: 1,
            unready: unready.to_owned(),
            working: vec!["orders".to_owned()],
            ..IdentifyResponse::default()
        }
    }

    #[test]
    fn after_an_outage_a_copy_has_time_to_recover() {
        let mut rollout = Rollout {
            own: 1,
            unproven: [("orders".to_owned(), None)].into(),
            goal: None,
        };
        let (survey, works, now) = (Survey::default(), other(2, ""), Instant::now());
        assert!(rollout.failing(&survey, &[&works], now).is_some());
        assert!(rollout.failing(&survey, &[], now).is_none());
        assert!(
            rollout
                .failing(&survey, &[&works], now + RECOVERY / 2)
                .is_none()
        );
        assert!(
            rollout
                .failing(&survey, &[&works], now + RECOVERY)
                .is_some()
        );
    }

    #[test]
    fn a_replica_that_reaches_nobody_makes_no_other_unready() {
        let survey = Survey::default();
        assert!(not_reached(&survey, &[&other(2, "")]).is_some());
        assert!(not_reached(&survey, &[&other(2, "no leader")]).is_none());
    }
}
