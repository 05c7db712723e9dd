//! Tests of the report.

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
    let report = ClusterReport::new(&[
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
    let report = ClusterReport::new(&[answer(1, Some(status(1, None, 3, 90)))]);
    assert_eq!(
        (report.reachable, report.voters, report.majority),
        (1, 3, false)
    );
    let report = ClusterReport::new(&[answer(1, None)]);
    assert_eq!(
        (report.reachable, report.voters, report.majority),
        (0, 1, false)
    );
}

#[test]
fn a_participant_without_its_database_is_named() {
    let mut status = status(1, Some(1), 3, 90);
    "the database cannot be reached".clone_into(&mut status.participants[0].trouble);
    status.findings = triumvir_findings::derive(&status, &Default::default());
    let report = ClusterReport::new(&[answer(1, Some(status))]);
    let text = report.text(&Output::new(Format::Table));
    for words in ["store down 1/1", "cause:  the database cannot be reached"] {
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
    let report = ClusterReport::new(&[answer(1, Some(status))]);
    let names: Vec<_> = report.participants.iter().map(|view| &view.name).collect();
    assert_eq!(names, ["orders", "billing"]);
    let text = report.text(&Output::new(Format::Table));
    let line = text.lines().find(|line| line.contains("billing"));
    assert!(line.is_some_and(|line| line.contains("removed")), "{text}");
}

#[test]
fn the_tables_fit_a_terminal_of_80_columns() {
    let report = ClusterReport::new(&[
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
    let mut tables = text.lines().take_while(|line| !line.starts_with("warning"));
    assert!(tables.all(|line| line.chars().count() <= 80), "{text}");
}
