//! What is derived from which status, how findings age, and how the answers of several replicas are combined.

use std::time::Duration;

use triumvir_findings::{
    Facts, Fitness, NO_SESSION, Tracker, combine, derive, fitness, is_measured, may_lack_commits,
};
use triumvir_wire::v1::{
    CopyFault, CopyTrouble, Finding, Loss, Member, OutsideStatus, ParticipantCopies,
    ParticipantStatus, ReplicaProblem, SagaKind, StatusResponse,
};
use triumvir_wire::{Code, Failure};

/// The status of a replica in a healthy cluster that replica 1 leads. `stock` has a holder and a standby.
fn healthy(replica: u64) -> StatusResponse {
    let member = |replica| Member {
        replica,
        address: format!("tv{replica}:7401"),
        voter: true,
        ..Member::default()
    };
    StatusResponse {
        replica,
        leader: Some(1),
        members: (1..=3).map(member).collect(),
        participants: vec![ParticipantStatus {
            name: "stock".into(),
            session: true,
            ..ParticipantStatus::default()
        }],
        copies: vec![ParticipantCopies {
            name: "stock".into(),
            holder: Some("a:1".into()),
            standbys: vec!["b:1".into()],
            ..ParticipantCopies::default()
        }],
        ..StatusResponse::default()
    }
}

fn trouble(address: &str, fault: CopyFault, why: &str) -> CopyTrouble {
    CopyTrouble {
        address: address.into(),
        why: why.into(),
        fault: fault.into(),
    }
}

/// Both copies have this trouble.
fn down(fault: CopyFault, why: &str) -> StatusResponse {
    let mut status = healthy(1);
    status.participants[0].session = false;
    status.copies[0] = ParticipantCopies {
        name: "stock".into(),
        troubles: vec![trouble("a:1", fault, why), trouble("b:1", fault, why)],
        ..ParticipantCopies::default()
    };
    status
}

fn of(status: &StatusResponse) -> Vec<Finding> {
    derive(status, &Facts::default())
}

/// The kinds. A critical one ends with `!`.
fn kinds(findings: &[Finding]) -> Vec<String> {
    let kind = |one: &Finding| format!("{}{}", one.kind, if one.critical { "!" } else { "" });
    findings.iter().map(kind).collect()
}

const FAULTS: [(CopyFault, &str, &str); 11] = [
    (CopyFault::Unspecified, "copy-trouble", "log"),
    (CopyFault::Database, "copy-database", "firewall"),
    (CopyFault::Store, "copy-store", "firewall"),
    (CopyFault::JournalOld, "journal-old", "journal go-on stock"),
    (
        CopyFault::JournalMissing,
        "journal-missing",
        "journal show stock",
    ),
    (
        CopyFault::JournalDamaged,
        "journal-damaged",
        "journal go-on stock",
    ),
    (
        CopyFault::JournalForeign,
        "journal-foreign",
        "journal reset stock",
    ),
    (
        CopyFault::JournalMoved,
        "journal-moved",
        "journal accept stock",
    ),
    (
        CopyFault::JournalNewer,
        "journal-newer",
        "journal accept stock",
    ),
    (
        CopyFault::ClusterSuperseded,
        "cluster-superseded",
        "stop these",
    ),
    (CopyFault::Panic, "copy-panic", "support-bundle"),
];

#[test]
fn a_healthy_cluster_has_no_finding() {
    assert_eq!(of(&healthy(1)), []);
}

#[test]
fn one_reason_at_all_copies_is_one_finding_with_its_own_remedy() {
    let manual = include_str!("../../../docs/run/findings.md");
    for (fault, kind, remedy) in FAULTS {
        let findings = of(&down(fault, "why"));
        assert_eq!(kinds(&findings), [&format!("{kind}!"), "no-holder!"]);
        assert_eq!(findings[0].cause, "the copies at a:1, b:1: why");
        assert!(findings[0].remedy.contains(remedy), "{findings:?}");
        assert!(manual.contains(&format!("| `{kind}` |")), "{kind}");
    }
}

#[test]
fn a_replica_that_is_cut_off_raises_no_alarm_about_participants() {
    let measured = |status: &StatusResponse| {
        let mut findings = of(status);
        findings.retain(|one| is_measured(one, status));
        kinds(&findings)
    };
    let mut status = down(CopyFault::Database, "why");
    status.leading_millis = Some(1);
    assert_eq!(measured(&status), ["copy-database!", "no-holder!"]);
    (status.leading_millis, status.unready) = (None, "no majority answers".into());
    assert_eq!(measured(&status), ["no-leader!"]);
}

#[test]
fn settings_that_are_not_in_effect_hide_no_unsafe_database() {
    let mut status = healthy(1);
    status.copies[0].warning = "fsync = off".into();
    status.copies[0].not_reloaded = vec![trouble("b:1", CopyFault::Unspecified, "line 4")];
    assert_eq!(kinds(&of(&status)), ["database-warning", "not-reloaded"]);
}

#[test]
fn only_a_locked_journal_is_a_reason_to_end_a_session() {
    for (why, remedy) in [
        (
            "Host 'a' is blocked because of many connection errors",
            "flush-hosts",
        ),
        (
            "sync_binlog is 0, so prepared transactions can be lost or stay locked",
            "to 1",
        ),
        (
            "the server says: Waiting for someone to free space",
            "disk space",
        ),
        (
            "the journal is locked by session 7",
            "end the database session",
        ),
    ] {
        let findings = of(&down(CopyFault::Database, why));
        assert!(findings[0].remedy.contains(remedy), "{findings:?}");
    }
}

#[test]
fn nobody_is_advised_to_give_up_a_journal_that_another_copy_has() {
    let faults = FAULTS.map(|(fault, ..)| fault).into_iter();
    for fault in faults.chain([CopyFault::HolderElsewhere]) {
        let mut working = healthy(1);
        working.copies[0].troubles = vec![trouble("c:1", fault, "why")];
        assert!(of(&working).iter().all(|one| !one.critical));
        let (mut taking_over, mut cut_off) = (down(fault, "why"), down(fault, "why"));
        taking_over.copies[0].standbys = vec!["c:1".into()];
        let holder = trouble("c:1", CopyFault::NoSession, NO_SESSION);
        cut_off.copies[0].troubles.push(holder);
        for status in [working, taking_over, cut_off] {
            let findings = of(&status);
            let gives_up = |one: &Finding| one.remedy.contains("triumvir journal");
            assert!(!findings.iter().any(gives_up), "{findings:?}");
            assert!(!may_lack_commits(&status.copies[0]));
        }
    }
}

#[test]
fn the_remedy_for_a_database_follows_the_cause() {
    for (why, remedy) in [
        (
            "FATAL: password authentication failed for user \"app\"",
            "present password",
        ),
        (
            "ERROR 1045: Access denied for user 'app'@'tv1'",
            "present password",
        ),
        (
            "a new connection to the database takes more than 2s",
            "firewall",
        ),
        ("the journal is locked by session 7", "has locked"),
        (
            "a write to the journal waits for a lock of session 7",
            "has locked",
        ),
        (
            "it waits for the server's synchronous standby",
            "synchronous standby",
        ),
        (
            "the server says: Waiting for semi-sync ACK from slave",
            "synchronous standby",
        ),
        (
            "could not extend file: No space left on device",
            "disk space",
        ),
        (
            "cannot execute INSERT in a read-only transaction",
            "writable",
        ),
    ] {
        let found = &of(&down(CopyFault::Database, why))[0];
        assert!(found.remedy.contains(remedy), "{found:?}");
    }
}

#[test]
fn maintenance_is_only_a_warning() {
    let mut status = down(CopyFault::Detached, "detached");
    status.participants[0].drained = true;
    assert_eq!(kinds(&of(&status)), ["detached", "drained"]);
    status.copies[0].troubles.clear();
    assert_eq!(kinds(&of(&status)), ["no-holder", "drained"]);
}

#[test]
fn only_a_participant_that_works_is_up() {
    let mut status = healthy(1);
    status.losses = vec![Loss {
        participant: "stock".into(),
        ..Loss::default()
    }];
    assert_eq!(fitness(&of(&status), "stock"), Fitness::Up);
    status.copies[0].ailment = "a new connection fails".into();
    status.copies[0].standbys.clear();
    assert_eq!(
        kinds(&of(&status)),
        ["lost-commits!", "holder-ailing", "no-standby"]
    );
    assert_eq!(fitness(&of(&status), "stock"), Fitness::Ailing);
    let full = Finding {
        kind: "outbox-full".into(),
        subject: "stock".into(),
        critical: true,
        ..Finding::default()
    };
    let facts = Facts {
        reported: vec![full],
        ..Facts::default()
    };
    assert_eq!(fitness(&derive(&status, &facts), "stock"), Fitness::Failing);
}

#[test]
fn outside_resources_and_sagas_are_only_for_operators() {
    let facts = Facts {
        heuristic: vec![Loss {
            participant: "db@1".into(),
            count: 1,
            ..Loss::default()
        }],
        outside: vec![OutsideStatus {
            name: "db@1".into(),
            owed: 2,
            oldest_owed_millis: 61_000,
            ..OutsideStatus::default()
        }],
        sagas: vec![SagaKind {
            name: "stock".into(),
            stuck: 1,
            failing: 1,
            unclaimed_millis: 301_000,
            ..SagaKind::default()
        }],
        sagas_max: 100,
        ..Facts::default()
    };
    let findings = derive(&healthy(1), &facts);
    let expected = [
        "outside-heuristic-outcome!",
        "outside-owed!",
        "sagas-stuck!",
        "sagas-unclaimed!",
        "sagas-failing",
    ];
    assert_eq!(kinds(&findings), expected);
    assert!(findings.iter().all(triumvir_findings::is_for_operators));
    assert_eq!(fitness(&findings, "stock"), Fitness::Up);
}

fn track(tracker: &mut Tracker, status: &StatusResponse, second: u64) -> Vec<Finding> {
    let mut findings = of(status);
    tracker.update(&mut findings, Duration::from_secs(second));
    findings
}

#[test]
fn a_finding_turns_critical_after_five_seconds_and_keeps_its_age_when_its_text_changes() {
    let mut tracker = Tracker::default();
    for second in 0..8 {
        let status = down(CopyFault::Database, &format!("attempt {second}"));
        let found = &track(&mut tracker, &status, second)[0];
        assert_eq!(
            (found.age_millis, found.critical),
            (second * 1000, second >= 5)
        );
    }
    for second in 8..20 {
        assert_eq!(track(&mut tracker, &healthy(1), second), []);
    }
    let found = &track(&mut tracker, &down(CopyFault::Database, "again"), 20)[0];
    assert_eq!((found.age_millis, found.critical), (0, false));
}

#[test]
fn takeovers_beside_an_old_warning_are_not_critical_but_a_fault_that_comes_and_goes_is() {
    let (mut working, gap) = (healthy(1), down(CopyFault::Database, "why"));
    working.copies[0].troubles = vec![trouble("c:1", CopyFault::Database, "why")];
    let is_ever_critical = |is_gap: fn(u64) -> bool| {
        let mut tracker = Tracker::default();
        (0..60).any(|second| {
            let status = if is_gap(second) { &gap } else { &working };
            track(&mut tracker, status, second)
                .iter()
                .any(|one| one.critical)
        })
    };
    assert!(!is_ever_critical(|second| second > 30 && second % 8 < 2));
    assert!(is_ever_critical(|second| second % 4 > 0));
}

#[test]
fn nothing_commits_if_the_leader_says_so_although_a_follower_has_not_noticed() {
    let (mut leader, mut follower) = (healthy(1), healthy(2));
    (leader.unready, follower.applied) = ("no majority stores new entries".into(), 1);
    leader.findings = of(&leader);
    let answers = [("tv1:7401", Ok(&leader)), ("tv2:7401", Ok(&follower))];
    assert_eq!(kinds(&combine(&answers)), ["no-leader!"]);
}

#[test]
fn the_asker_adds_what_the_leader_cannot_know() {
    let (leader, mut cut_off) = (healthy(1), down(CopyFault::Database, "why"));
    (cut_off.replica, cut_off.unready) = (2, "no leader is known".into());
    cut_off.problems = vec![ReplicaProblem {
        replica: 2,
        problem: "disk".into(),
        detail: "it hangs".into(),
    }];
    cut_off.findings = of(&cut_off);
    let down = Failure::new(Code::Unreachable, "refused");
    let silent = |address| (address, Err(&down));
    let answers = [
        ("tv1:7401", Ok(&leader)),
        ("tv2:7401", Ok(&cut_off)),
        silent("tv3:7401"),
    ];
    let findings = combine(&answers);
    assert_eq!(
        kinds(&findings),
        ["replica-no-leader", "replica-disk", "replica-unreachable"]
    );
    let answers = [
        silent("tv1:7401"),
        ("tv2:7401", Ok(&cut_off)),
        silent("tv3:7401"),
    ];
    let first = &combine(&answers)[0];
    assert_eq!(
        (&*first.kind, &*first.cause),
        ("no-leader", "2 of 3 replicas do not answer")
    );
    assert_eq!(kinds(&combine(&[silent("tv1:7401")])), ["no-leader!"]);
}

#[test]
fn a_replica_that_refuses_the_asker_is_not_taken_for_lost() {
    let (follower, refusal) = (healthy(2), Failure::new(Code::NotPermitted, "no rule"));
    let answers = [
        ("tv1:7401", Err(&refusal)),
        ("tv3:7401", Err(&refusal)),
        ("tv2:7401", Ok(&follower)),
    ];
    let found = |answers| kinds(&combine(answers));
    assert_eq!(found(&answers), ["replica-no-access"; 2]);
    assert_eq!(found(&answers[..2]), ["replica-no-access"]);
}

#[test]
fn a_holder_without_a_leader_is_not_blamed() {
    let mut status = down(CopyFault::NoSession, NO_SESSION);
    status.unready = "no leader is known".into();
    let findings = of(&status);
    assert_eq!(kinds(&findings), ["no-leader!", "no-holder!"]);
    assert_eq!(findings[1].remedy, "bring back a majority of the replicas");
}

#[test]
fn of_a_drained_participant_only_earlier_work_is_critical() {
    let mut status = healthy(1);
    status.participants[0].drained = true;
    let reported = ["outbox-full", "needs-operator"].map(|kind| Finding {
        kind: kind.into(),
        subject: "stock".into(),
        critical: true,
        ..Finding::default()
    });
    let facts = Facts {
        reported: reported.into(),
        ..Facts::default()
    };
    let found = kinds(&derive(&status, &facts));
    assert_eq!(found, ["needs-operator!", "outbox-full", "drained"]);
}
