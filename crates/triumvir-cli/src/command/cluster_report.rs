//! Combines the answers of all replicas into one report. Each replica reports its own state. For
//! the state of the cluster, the report uses the answer of the leader with the highest term.

use serde::Serialize;
use triumvir_client::{Failure, StatusResponse};
use triumvir_findings::is_refusal;
use triumvir_terminal::{concerns, last_hour};
use triumvir_wire::copies::CopiesView;
use triumvir_wire::v1::{Finding, Minute, SagaKind};

use super::cluster_concerns::Concerns;
use super::cluster_copies as copies;
use super::cluster_findings;
use super::cluster_participants::{self as participants, ParticipantView};
use super::cluster_replicas::{self as replicas, ReplicaView};
use crate::output::Output;
use crate::paint::Tone;
use crate::view;

/// A single replica may be what the operator wants, so this is no finding.
const ALONE: &str = "\
one replica: commits pause while its machine is down, and the loss of its disk loses the decisions and
sagas since the last backup. Three replicas survive both: see `triumvir cluster add --help`";

/// The answer of one replica, or why there is none.
#[derive(Clone, Debug)]
pub(super) struct Answer {
    pub(super) address: String,
    pub(super) status: Result<StatusResponse, Failure>,
}

/// The state of a cluster.
#[derive(Debug, Serialize)]
pub(super) struct ClusterReport {
    cluster: Option<String>,
    /// The random id of the cluster, once it has one.
    cluster_id: Option<String>,
    /// The leader, if it answered and can get decisions stored by a majority.
    leader: Option<u64>,
    pub(super) voters: usize,
    pub(super) reachable: usize,
    pub(super) majority: bool,
    /// How many of the voters can fail while the others go on.
    tolerated_failures: Option<usize>,
    undecided: Option<u64>,
    open: Option<u64>,
    oldest_in_doubt_millis: Option<u64>,
    /// The feature level that the cluster uses.
    pub(super) feature_level: Option<u32>,
    /// For how long the leader has led.
    leading_millis: Option<u64>,
    /// All that is wrong, the worst first.
    #[serde(serialize_with = "cluster_findings::as_views")]
    pub(super) findings: Vec<Finding>,
    replicas: Vec<ReplicaView>,
    /// What is wrong with the replicas that they know of.
    problems: Vec<ProblemView>,
    participants: Vec<ParticipantView>,
    /// The holders and standbys of participants whose journal is in a database.
    copies: Vec<CopiesView>,
    /// Transactions of which a participant has not followed the decision.
    ended_otherwise: Vec<String>,
    #[serde(flatten)]
    concerns: Concerns,
    /// The last hour. Minutes without transactions are missing.
    minutes: Vec<MinuteView>,
    /// The same as text.
    #[serde(skip)]
    last_hour: String,
    /// The refusal that hides whether decisions can be stored.
    #[serde(skip)]
    pub(super) hidden_by: Option<Failure>,
}

#[derive(Debug, Serialize)]
struct MinuteView {
    /// When it began, since the Unix epoch.
    at_millis: u64,
    committed: u64,
    /// A participant has refused the work itself.
    refused: u64,
    /// Aborted for any other reason, except lock conflicts and requests of clients.
    failed: u64,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct ProblemView {
    replica: u64,
    /// The name of the problem, which is the kind of its finding without `replica-`.
    problem: String,
    /// For people.
    detail: String,
}

impl MinuteView {
    fn new(minute: &Minute) -> Self {
        Self {
            at_millis: minute.at_millis,
            committed: minute.committed,
            refused: minute.refused,
            failed: minute.failed,
        }
    }
}

impl ClusterReport {
    pub(super) fn new(answers: &[Answer]) -> Self {
        let statuses = answers.iter().filter_map(|one| one.status.as_ref().ok());
        let statuses: Vec<&StatusResponse> = statuses.collect();
        let leader = triumvir_findings::leader(&statuses);
        let best = triumvir_findings::best(&statuses);
        let voters = best.map(|best| best.members.iter().filter(|member| member.voter));
        let voters: Vec<u64> = voters
            .into_iter()
            .flatten()
            .map(|member| member.replica)
            .collect();
        // If no replica lists the members, the report counts the replicas that were asked.
        let count = if voters.is_empty() {
            answers.len()
        } else {
            voters.len()
        };
        let mut answered: Vec<u64> = statuses.iter().map(|status| status.replica).collect();
        answered.retain(|replica| voters.is_empty() || voters.contains(replica));
        answered.sort_unstable();
        answered.dedup();
        let reachable = answered.len();
        let mut replicas: Vec<_> = answers
            .iter()
            .map(|answer| ReplicaView::new(answer, best, leader))
            .collect();
        replicas.sort_by_key(|view| (view.replica.is_none(), view.replica));
        replicas.dedup_by_key(|view| (view.replica, view.address.clone()));
        let minutes = last_hour::minutes(&statuses);
        let findings = findings(answers);
        let is_known = leader.is_some() && reachable * 2 > count
            || findings.iter().any(|one| one.kind == "no-leader");
        let mut failures = answers.iter().filter_map(|one| one.status.as_ref().err());
        let hidden_by = failures.find(|failure| !is_known && is_refusal(failure));
        Self {
            hidden_by: hidden_by.cloned(),
            cluster: best.map(|best| best.cluster.clone()),
            cluster_id: best
                .map(|best| best.cluster_id.clone())
                .filter(|id| !id.is_empty()),
            leader: leader.map(|leader| leader.replica),
            voters: count,
            reachable,
            majority: reachable * 2 > count,
            tolerated_failures: voters.len().checked_sub(1).map(|others| others / 2),
            undecided: leader.map(|leader| leader.undecided),
            open: best.map(|best| best.open),
            oldest_in_doubt_millis: best.and_then(|best| best.oldest_in_doubt_millis),
            feature_level: best.map(|best| best.feature_level),
            leading_millis: leader.and_then(|leader| leader.leading_millis),
            participants: participants::combine(&statuses, best),
            copies: concerns::copies(best),
            findings,
            problems: problems(&statuses),
            ended_otherwise: best.map_or_else(Vec::new, |best| {
                best.ended_otherwise
                    .iter()
                    .map(|txn| view::txn_text(txn))
                    .collect()
            }),
            concerns: Concerns::new(&statuses, best),
            minutes: minutes.iter().map(MinuteView::new).collect(),
            last_hour: last_hour::text(&minutes),
            replicas,
        }
    }

    /// Adds the number of stuck sagas.
    pub(super) fn add_sagas(&mut self, counts: Result<Vec<SagaKind>, Failure>) {
        match counts {
            Ok(sagas) => {
                self.concerns.stuck_sagas = Some(sagas.iter().map(|kind| kind.stuck).sum());
            }
            Err(failure) => self
                .findings
                .push(triumvir_findings::sagas_unknown(&failure.to_string())),
        }
    }

    /// Whether decisions can be stored.
    pub(super) fn works(&self) -> bool {
        self.majority && self.leader.is_some()
    }

    /// Whether no replica has answered, not even with a refusal.
    pub(super) fn is_unanswered(&self) -> bool {
        self.cluster.is_none() && self.hidden_by.is_none()
    }

    /// The names and addresses of all replicas and participants.
    pub(super) fn processes(&self) -> Vec<(String, String)> {
        let replica = |replica: &ReplicaView| {
            let name = match replica.replica {
                Some(id) => format!("replica-{id}"),
                None => format!("replica-{}", replica.address.replace([':', '/'], "-")),
            };
            (name, replica.address.clone())
        };
        let participants = self.participants.iter();
        let present = participants.filter(|one| !one.removed && !one.replaced);
        let participants =
            present.map(|one| (format!("participant-{}", one.name), one.address.clone()));
        self.replicas
            .iter()
            .map(replica)
            .chain(participants)
            .collect()
    }

    pub(super) fn text(&self, output: &Output) -> String {
        let mut lines = Vec::new();
        let leader = match self.leader {
            Some(leader) => format!("replica {leader} is the leader"),
            None if self.hidden_by.is_some() || self.is_unanswered() => {
                "the leader is not known".to_owned()
            }
            None => output.paint().tone(Tone::Bad, "no leader"),
        };
        let cluster = self.cluster.as_deref().unwrap_or("(unknown)");
        let reachable = format!("{} of {} replicas answered", self.reachable, self.voters);
        lines.push(format!("cluster {cluster}: {leader}, {reachable}"));
        let oldest = match self.oldest_in_doubt_millis {
            Some(age) => output.paint().tone(Tone::Odd, view::millis(age)),
            None => "none".to_owned(),
        };
        let number = |value: Option<u64>| value.map_or("?".to_owned(), |value| value.to_string());
        if self.cluster.is_some() {
            let (undecided, open) = (number(self.undecided), number(self.open));
            lines.push(format!(
                "undecided {undecided}, open {open}, oldest in doubt {oldest}"
            ));
            lines.push(self.last_hour.clone());
            lines.push(self.feature_level_text());
        }
        if self.voters == 1 && self.tolerated_failures.is_some() {
            lines.push(ALONE.to_owned());
        }
        lines.extend([String::new(), replicas::table(&self.replicas, output)]);
        if !self.participants.is_empty() {
            let table =
                participants::table(&self.participants, self.reachable, &self.findings, output);
            lines.extend([String::new(), table]);
        }
        if !self.copies.is_empty() {
            lines.extend([String::new(), copies::table(&self.copies, output)]);
        }
        for finding in &self.findings {
            // Without an answer, the address may be wrong and the cluster well.
            let text = match self.is_unanswered() {
                true => view::plain(&finding.cause),
                false => cluster_findings::text(finding, output),
            };
            lines.extend([String::new(), text]);
        }
        lines.join("\n")
    }

    /// Says which replicas keep the cluster from a higher feature level, if some support one already.
    fn feature_level_text(&self) -> String {
        let level = self.feature_level.unwrap_or_default();
        let behind =
            |replica: &&ReplicaView| replica.feature_level_max.is_none_or(|max| max <= level);
        let ahead = self.replicas.iter().any(|replica| !behind(&replica));
        let behind = self.replicas.iter().filter(behind);
        let behind: Vec<_> = behind.map(|replica| replica.address.as_str()).collect();
        match ahead && !behind.is_empty() {
            true => format!(
                "feature level {level}; to be raised once {} are upgraded",
                behind.join(", ")
            ),
            false => format!("feature level {level}"),
        }
    }
}

fn findings(answers: &[Answer]) -> Vec<Finding> {
    let answers = answers
        .iter()
        .map(|one| (&*one.address, one.status.as_ref()));
    triumvir_findings::combine(&answers.collect::<Vec<_>>())
}

/// The problems that the replicas report, each once.
fn problems(statuses: &[&StatusResponse]) -> Vec<ProblemView> {
    let reported = statuses.iter().flat_map(|status| &status.problems);
    let mut problems: Vec<_> = reported
        .map(|one| ProblemView {
            replica: one.replica,
            problem: one.problem.clone(),
            detail: one.detail.clone(),
        })
        .collect();
    problems.sort();
    problems.dedup_by(|one, other| (one.replica, &one.problem) == (other.replica, &other.problem));
    problems
}

#[cfg(test)]
mod tests;
