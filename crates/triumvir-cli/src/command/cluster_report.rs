//! Combines the answers of all replicas into one report. Each replica reports its own state. For
//! the state of the cluster, the report uses the answer of the leader with the highest term.

use serde::Serialize;
use triumvir_client::{Failure, StatusResponse};
use triumvir_terminal::last_hour;
use triumvir_wire::v1::Minute;

use super::cluster_participants::{self as participants, ParticipantView};
use super::cluster_replicas::{self as replicas, ReplicaView};
use crate::output::Output;
use crate::paint::Tone;
use crate::view;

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
    undecided: Option<u64>,
    open: Option<u64>,
    oldest_in_doubt_millis: Option<u64>,
    /// The feature level that the cluster uses.
    feature_level: Option<u32>,
    /// For how long the leader has led.
    leading_millis: Option<u64>,
    replicas: Vec<ReplicaView>,
    /// What is wrong with the replicas that they know of.
    problems: Vec<ProblemView>,
    participants: Vec<ParticipantView>,
    /// Transactions of which a participant has not followed the decision.
    ended_otherwise: Vec<String>,
    /// The last hour. Minutes without transactions are missing.
    minutes: Vec<MinuteView>,
    /// The same as text.
    #[serde(skip)]
    last_hour: String,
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
    /// The name of the problem, as in the metric `triumvir_replica_problem`.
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
    pub(super) fn new(answers: Vec<Answer>) -> Self {
        let statuses = answers.iter().filter_map(|one| one.status.as_ref().ok());
        let statuses: Vec<&StatusResponse> = statuses.collect();
        let claims = statuses
            .iter()
            .filter(|status| status.leader == Some(status.replica) && status.unready.is_empty());
        let leader = claims.max_by_key(|status| status.term).copied();
        let best = leader.or_else(|| statuses.iter().max_by_key(|status| status.applied).copied());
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
        Self {
            cluster: best.map(|best| best.cluster.clone()),
            cluster_id: best
                .map(|best| best.cluster_id.clone())
                .filter(|id| !id.is_empty()),
            leader: leader.map(|leader| leader.replica),
            voters: count,
            reachable,
            majority: reachable * 2 > count,
            undecided: leader.map(|leader| leader.undecided),
            open: best.map(|best| best.open),
            oldest_in_doubt_millis: best.and_then(|best| best.oldest_in_doubt_millis),
            feature_level: best.map(|best| best.feature_level),
            leading_millis: leader.and_then(|leader| leader.leading_millis),
            participants: participants::combine(&statuses, best),
            problems: problems(&statuses),
            ended_otherwise: best.map_or_else(Vec::new, |best| {
                best.ended_otherwise
                    .iter()
                    .map(|txn| view::txn_text(txn))
                    .collect()
            }),
            minutes: minutes.iter().map(MinuteView::new).collect(),
            last_hour: last_hour::text(&minutes),
            replicas,
        }
    }

    /// Whether decisions can be stored.
    pub(super) fn works(&self) -> bool {
        self.majority && self.leader.is_some()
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
        lines.extend([String::new(), replicas::table(&self.replicas, output)]);
        if !self.participants.is_empty() {
            let table = participants::table(&self.participants, self.reachable, output);
            lines.extend([String::new(), table]);
        }
        let errors = self.replicas.iter().filter_map(|replica| {
            let error = replica.error.as_ref()?;
            let seen = replica
                .last_seen_millis
                .map(|age| format!(" (last seen {} ago)", view::millis(age)));
            Some(format!(
                "{}: {error}{}",
                replica.address,
                seen.unwrap_or_default()
            ))
        });
        let problems = self.problems.iter();
        let problems = problems.map(|one| format!("replica {}: {}", one.replica, one.detail));
        let stores = self.participants.iter().filter_map(|one| {
            let why = one.trouble.as_ref().filter(|_| one.session)?;
            Some(format!("{}: {why}", one.name))
        });
        let otherwise = self.ended_otherwise.iter().map(|txn| {
            format!("a participant did not follow the decision: `triumvir describe {txn}`")
        });
        let errors = errors.chain(problems).chain(stores).chain(otherwise);
        let errors: Vec<_> = errors.collect();
        if !errors.is_empty() {
            lines.push(String::new());
            lines.extend(errors);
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
mod tests {
    use triumvir_client::Code;
    use triumvir_wire::v1::{Member, ParticipantStatus};

    use super::*;
    use crate::output::Format;

    fn status(replica: u64, leader: Option<u64>, term: u64, applied: u64) -> StatusResponse {
        let member = |replica| Member {
            replica,
            address: format!("127.0.0.1:740{replica}"),
            voter: true,
            lag: (leader == Some(replica)).then_some(0),
            ..Member::default()
        };
        let orders = ParticipantStatus {
            participant: 1,
            name: "orders".to_owned(),
            address: "127.0.0.1:7421".to_owned(),
            session: true,
            in_doubt: 2,
            last_seen_millis: Some(100 * (replica - 1)),
            ..ParticipantStatus::default()
        };
        StatusResponse {
            cluster: "shop".to_owned(),
            pid: 1_234_567,
            replica,
            leader,
            term,
            applied,
            committed: applied,
            oldest_in_doubt_millis: Some(4_200),
            members: (1..=3).map(member).collect(),
            participants: vec![orders],
            ..StatusResponse::default()
        }
    }

    fn answer(replica: u64, status: Option<StatusResponse>) -> Answer {
        let status = status.ok_or_else(|| Failure::new(Code::Unreachable, "refused"));
        Answer {
            address: format!("127.0.0.1:740{replica}"),
            status,
        }
    }

    #[test]
    fn the_leader_of_the_highest_term_leads() {
        let report = ClusterReport::new(vec![
            answer(1, Some(status(1, Some(1), 3, 90))),
            answer(2, Some(status(2, Some(2), 4, 100))),
            answer(3, None),
        ]);
        assert_eq!(
            (report.leader, report.reachable, report.voters),
            (Some(2), 2, 3)
        );
        assert!(report.majority);
        let roles: Vec<_> = report.replicas.iter().map(|replica| replica.role).collect();
        assert_eq!(roles, ["stale-leader", "leader", "unreachable"]);
        assert_eq!(report.replicas[0].lag, Some(10));
        assert_eq!(report.replicas[2].replica, Some(3));
        assert_eq!(report.participants[0].sessions, 2);
        assert_eq!(report.participants[0].last_seen_millis, Some(0));
    }

    #[test]
    fn one_replica_of_three_is_no_majority_even_if_only_that_one_was_asked() {
        let report = ClusterReport::new(vec![answer(1, Some(status(1, None, 3, 90)))]);
        assert_eq!(
            (report.reachable, report.voters, report.majority),
            (1, 3, false)
        );
        let report = ClusterReport::new(vec![answer(1, None)]);
        assert_eq!(
            (report.reachable, report.voters, report.majority),
            (0, 1, false)
        );
    }

    #[test]
    fn a_participant_without_its_database_is_named() {
        let mut status = status(1, Some(1), 3, 90);
        "the database cannot be reached".clone_into(&mut status.participants[0].trouble);
        let report = ClusterReport::new(vec![answer(1, Some(status))]);
        let text = report.text(&Output::new(Format::Table));
        for words in ["store down 1/1", "orders: the database cannot be reached"] {
            assert!(text.contains(words), "{words}: {text}");
        }
    }

    #[test]
    fn a_removed_participant_comes_last_and_is_marked() {
        let mut status = status(1, Some(1), 3, 90);
        status.participants.insert(
            0,
            ParticipantStatus {
                participant: 2,
                name: "billing".to_owned(),
                removed: true,
                ..ParticipantStatus::default()
            },
        );
        let report = ClusterReport::new(vec![answer(1, Some(status))]);
        let names: Vec<_> = report.participants.iter().map(|view| &view.name).collect();
        assert_eq!(names, ["orders", "billing"]);
        let text = report.text(&Output::new(Format::Table));
        let line = text.lines().find(|line| line.contains("billing"));
        assert!(line.is_some_and(|line| line.contains("removed")), "{text}");
    }

    #[test]
    fn the_report_fits_a_terminal_of_80_columns() {
        let report = ClusterReport::new(vec![
            answer(1, Some(status(1, Some(1), 3, 1_234_567))),
            answer(2, Some(status(2, Some(1), 3, 1_234_567))),
            answer(3, None),
        ]);
        let text = report.text(&Output::new(Format::Table));
        for word in [
            "cluster shop",
            "replica 1 is the leader",
            "unreachable",
            "4.2 s",
            "orders",
            "2/2",
            "now",
        ] {
            assert!(text.contains(word), "{word}: {text}");
        }
        assert!(
            text.lines().all(|line| line.chars().count() <= 80),
            "{text}"
        );
    }
}
