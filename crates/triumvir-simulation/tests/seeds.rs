//! Proves that a seed repeats a simulation exactly, and that the simulation notices what it should.
//!
//! Each search for a broken rule begins at a seed that has noticed it. If a change makes a search slow, move its beginning.

use std::process::{Command, Output};

fn simulate(seed: u64, flags: &[&str]) -> Output {
    simulate_at(10, seed, flags)
}

fn simulate_at(rate: u32, seed: u64, flags: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_triumvir-simulation"));
    command.args([
        &format!("--seed={seed}"),
        "--seconds=2",
        &format!("--rate={rate}"),
    ]);
    command.args(flags).output().unwrap()
}

/// Every packet and every write, with its time. This seed has a storm and sagas.
#[test]
fn the_same_seed_gives_the_same_bytes() {
    let [one, other] = [(); 2].map(|()| simulate(3, &["--trace"]));
    assert!(one.status.success(), "{one:?}");
    assert!(one.stdout.len() > 100_000, "it has a trace");
    assert!(one.stdout == other.stdout, "the traces differ");
    assert!(one.stdout != simulate(2, &["--trace"]).stdout);
}

/// The writer of a holder has a thread of its own.
#[test]
fn the_same_seed_gives_the_same_takeovers() {
    let [one, other] = [(); 2].map(|()| simulate_at(20, 22, &["--trace"]));
    assert!(one.status.success(), "{one:?}");
    let trace = String::from_utf8_lossy(&one.stdout);
    assert!(
        trace.matches("has the lock").count() > 2,
        "it has takeovers"
    );
    assert!(one.stdout == other.stdout, "the traces differ");
}

/// Participants lose votes that they have sent.
#[test]
fn writes_that_are_not_forced_are_noticed() {
    let fails = |seed| !simulate(seed, &["--break=force"]).status.success();
    assert!((1..=50).any(fails));
}

/// In these seeds, all replicas start on old copies of their directories, or on empty ones.
#[cfg(feature = "mutants")]
#[test]
fn each_rule_about_clusters_that_go_back_is_needed() {
    for (rule, first, fault) in [
        ("hear_new_cluster", 20, "joined a new cluster"),
        ("abort_older", 20, "told that it is aborted"),
        ("hear_gone_back", 4, "told that it is aborted"),
        ("abort_unconfirmed", 148, "told that it is aborted"),
    ] {
        let is_noticed = |seed| {
            let output = simulate(seed, &[&format!("--break={rule}")]);
            String::from_utf8_lossy(&output.stdout).contains(fault)
        };
        let seed = (first..)
            .step_by(16)
            .take(31)
            .find(|seed| is_noticed(*seed));
        assert!(simulate(seed.expect(rule), &[]).status.success(), "{rule}");
    }
}

#[cfg(feature = "mutants")]
#[test]
fn each_rule_about_outside_resources_is_needed() {
    for (rule, first) in [
        ("begin_unclaimed", 1),
        ("commit_undecided", 1),
        ("forget_owed", 9),
        ("rollback_unrecorded", 3),
        ("lost_rolled_back", 54),
        ("scan_first", 3),
    ] {
        let is_noticed = |seed| {
            let output = simulate(seed, &[&format!("--break={rule}")]);
            let said = String::from_utf8_lossy(&output.stdout);
            said.contains("outside resources disagree") || said.contains("needs an operator")
        };
        let seed = (first..).take(199).find(|seed| is_noticed(*seed));
        assert!(simulate(seed.expect(rule), &[]).status.success(), "{rule}");
    }
}

/// Every seventh seed has adapters that finish branches at an outside resource.
#[test]
fn an_adapter_must_know_the_database_of_an_outside_resource() {
    let is_noticed = |seed: &u64| {
        let output = simulate(*seed, &["--break=any_database"]);
        String::from_utf8_lossy(&output.stdout).contains("needs an operator")
    };
    let seed = (14..).step_by(14).take(30).find(is_noticed).unwrap();
    assert!(simulate(seed, &[]).status.success(), "{seed}");
}

/// Every third seed has sagas. Odd ones have a storm, and from 6 on, every twelfth has a restore.
#[cfg(feature = "mutants")]
#[test]
fn the_rules_that_make_a_step_happen_once_are_needed() {
    for (rule, first, every, anomaly) in [
        ("commit_without_result", 3, 3, "repeated step"),
        ("release_unfenced", 3, 3, "repeated step"),
        ("move_at_pre_commit", 69, 6, "wrong steps"),
        ("restored_saga_runs", 6, 12, "repeated step"),
        ("any_release_serves", 3, 3, "mixed path"),
        ("undo_by_list", 12, 3, "wrong route"),
        ("signal_twice", 12, 3, "as letter"),
        ("signal_before_commit", 9, 3, "as letter"),
        ("join_early", 12, 3, "wrong order"),
        ("children_not_undone", 12, 3, "wrong child"),
    ] {
        let is_noticed = |seed: &u64| {
            let output = simulate(*seed, &[&format!("--break={rule}")]);
            String::from_utf8_lossy(&output.stdout).contains(anomaly)
        };
        let seed = (first..).step_by(every).take(200).find(is_noticed);
        assert!(simulate(seed.expect(rule), &[]).status.success(), "{rule}");
    }
}

/// Every fifteenth seed can have an outbox.
#[cfg(feature = "mutants")]
#[test]
fn the_rules_of_the_outbox_are_needed() {
    for (rule, first, fault) in [
        ("keep_delivered_rows", 13, "is doubled"),
        ("read_while_undecided", 193, "is doubled"),
        ("ignore_open_writers", 13, "has overtaken"),
    ] {
        let is_noticed = |seed: &u64| {
            let output = simulate_at(20, *seed, &[&format!("--break={rule}")]);
            String::from_utf8_lossy(&output.stdout).contains(fault)
        };
        let seed = (first..).step_by(15).take(200).find(is_noticed);
        assert!(
            simulate_at(20, seed.expect(rule), &[]).status.success(),
            "{rule}"
        );
    }
}

/// From 4 on, every seventh seed can have carried votes.
#[test]
fn carried_votes_meet_every_kind_of_takeover() {
    let mut missing = vec![
        "committed by the application",
        "ends of sessions",
        "found committed",
        "found nothing",
        "discarded",
        "unproved",
        "fenced",
        "aborted after the record",
        "rivals committed",
    ];
    let has_all = (74..).step_by(7).take(30).any(|seed| {
        let output = simulate_at(20, seed, &[]);
        assert!(output.status.success(), "{seed}: {output:?}");
        let said = String::from_utf8_lossy(&output.stdout);
        missing.retain(|event| !said.contains(event));
        missing.is_empty()
    });
    assert!(has_all, "{missing:?}");
}

#[test]
fn the_rules_of_carried_votes_are_needed() {
    for (rule, first) in [
        ("skip_record", 18),
        ("spare_session", 60),
        ("skip_tombstone", 81),
    ] {
        let is_noticed = |seed: &u64| {
            let output = simulate_at(20, *seed, &[&format!("--break={rule}")]);
            String::from_utf8_lossy(&output.stdout).contains("has two outcomes")
        };
        let seed = (first..).step_by(7).take(100).find(is_noticed);
        assert!(
            simulate_at(20, seed.expect(rule), &[]).status.success(),
            "{rule}"
        );
    }
}

/// Every fifth seed can have copies. Each rule comes with the first seed to try, and the words of its failure.
#[cfg(feature = "mutants")]
fn are_needed_by_copies(rules: &[(&str, u64, &str)], tries: usize) {
    let mut seeds = std::collections::BTreeSet::new();
    for (rule, first, fault) in rules {
        let is_noticed = |seed: &u64| {
            let output = simulate_at(20, *seed, &[&format!("--break={rule}")]);
            String::from_utf8_lossy(&output.stdout).contains(fault)
        };
        let seed = (*first..).step_by(5).take(tries).find(is_noticed);
        seeds.insert(seed.expect(rule));
    }
    for seed in seeds {
        assert!(simulate_at(20, seed, &[]).status.success(), "{seed}");
    }
}

#[cfg(feature = "mutants")]
#[test]
fn the_rules_of_copies_are_needed() {
    let rules = [
        ("write_without_lock", 22, "does not hold"),
        ("keep_sessions", 22, "still locks"),
        ("skip_lock_check", 127, "still locks"),
        ("skip_first_write", 37, "rows that the standby lacks"),
        ("ignore_ended_rows", 37, "does not hold"),
        ("loud_while_committing", 47, "answers Decided"),
        ("ignore_fate", 12, "whose work is committed"),
        ("ignore_journal_number", 12, "a journal that has gone back"),
        ("use_foreign_journal", 12, "in the wrong database"),
        ("skip_contest", 12, "in the wrong database"),
        ("ignore_place", 17, "in the wrong database"),
    ];
    are_needed_by_copies(&rules, 300);
}

/// Few seeds need this rule, and every change of a copy's timing moves them. The model checks it, too.
#[cfg(feature = "mutants")]
#[test]
fn soak_the_rules_of_copies_that_few_seeds_need() {
    let rules = [("trust_found_commit", 227, "answers Ack")];
    are_needed_by_copies(&rules, 1000);
}
