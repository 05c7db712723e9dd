//! Shows that every protocol rule is needed: if a rule is switched off, the checker finds an
//! execution that violates a property. `testdata/` contains the shortest such execution for each
//! rule. `TRIUMVIR_BLESS=1` rewrites these files.
//! If one shows only a symptom, such as `m17_abort_forgotten`, `m17_abort_forgotten_told` has the consequence.

mod openings;

use std::sync::LazyLock;
use std::time::Instant;

use openings::{ABORTED_AT_ONE, COMMITTED, FENCED, OVERTAKEN, READ, READ_OF_THREE};
use triumvir_model::{
    Bounds, ClientCall, Content, Inquiries, Limits, Report, Vote, run, time_limit,
};
use triumvir_protocol::{Mode, Rules};

use crate::testdata;

/// Start of the first search. All searches share one time limit.
static BEGAN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Maximum number of states of one search. No search needs a tenth of this number.
const STATES_MAX: usize = 4_000_000;

fn visit(bounds: Bounds, states: usize) -> Report {
    let limits = Limits {
        threads: 1,
        time: time_limit().saturating_sub(BEGAN.elapsed()),
        states,
        shortest: true,
    };
    run(bounds, limits)
}

fn search(name: &str, bounds: Bounds) -> Report {
    let found = visit(bounds, STATES_MAX);
    assert!(
        found.complete || !found.failures.is_empty(),
        "{name} did not finish: the model has more states than before, or this machine needs a higher \
         TRIUMVIR_MODEL_SECONDS: {found}"
    );
    found
}

/// Mutants (broken rules) that are not found with `prune`, because the reasons in `prune.rs` rely
/// on exactly the rules that these two mutants break.
const HIDDEN_BY_PRUNING: [&str; 2] = ["m03_abort_on_refusal", "m11_mix_ballots"];

/// Checks that a run with `bounds`, in which one rule is broken, violates `property`. Also checks
/// that a run with `kept`, in which no rule is broken, violates nothing.
fn caught(name: &str, bounds: Bounds, kept: Bounds, property: &str) {
    let found = search(name, bounds.clone());
    let (broken, transcript) = found.failures.first().unwrap_or_else(|| {
        panic!("{name} violates nothing: {found}");
    });
    assert_eq!(*broken, property, "{found}");
    let text = format!(
        "# {name}: {property} does not hold ({} states)\n\n{transcript}",
        found.states
    );
    testdata::compare(name, &text);
    // With the rule switched on, the same number of states violates nothing.
    let sound = visit(kept, found.generated);
    assert!(sound.failures.is_empty(), "{name} with its rule: {sound}");
    // The normal runs use `prune`. The violation must also be found with `prune`.
    if !HIDDEN_BY_PRUNING.contains(&name) && !bounds.horizon {
        let prune = true;
        let found = search(name, Bounds { prune, ..bounds });
        let seen = found.failures.iter().any(|(broken, _)| *broken == property);
        assert!(seen, "{name} violates nothing in the pruned model: {found}");
    }
}

macro_rules! mutants {
    ($($test:ident: $rule:ident => $property:literal, $with:expr;)*) => {
        $(#[test]
        fn $test() {
            let with: fn(&mut Bounds) = $with;
            let under = |rules| {
                let mut bounds = Bounds::new(rules, 2);
                bounds.alarms = false;
                bounds.only = Some($property);
                with(&mut bounds);
                bounds.prune = false;
                bounds
            };
            let mut rules = Rules::default();
            let kept = under(rules);
            rules.$rule = true;
            caught(stringify!($test), under(rules), kept, $property);
        })*
    };
}

/// Two contents under one transaction id, the second in `mode`, with two leaders.
fn two(b: &mut Bounds, mode: Mode, text: &str) {
    b.contents.push(Content::text(b.rules, mode, &[1, 2], text));
    b.client_calls.push(ClientCall::Commit(1));
    b.leaders = 2;
    b.called_leaders = 2;
}

fn three(b: &mut Bounds) {
    let (only, alarms) = (b.only, b.alarms);
    *b = Bounds {
        only,
        alarms,
        ..Bounds::new(b.rules, 3)
    };
}

/// Two leaders and a moving horizon. The first leader makes the steps `before`; then the second one
/// commits and ends the transaction.
fn ended(b: &mut Bounds, before: &[&str]) {
    b.horizon = true;
    b.leaders = 2;
    b.called_leaders = 2;
    b.inquiries.fill(Inquiries::Never);
    let lines = before.iter().copied().chain(COMMITTED.lines());
    b.opening = lines.map(String::from).collect();
}

/// The first leader still collects votes after it was replaced. The second leader commits and ends
/// the transaction at a higher ballot, because p1 has started a fence round.
fn fenced(b: &mut Bounds) {
    b.horizon = true;
    b.leaders = 2;
    b.called_leaders = 2;
    b.rounds = 2;
    b.inquiries = vec![Inquiries::Twice, Inquiries::Never];
    let begun = ["n1 is activated", "a client asks n1: commit a"];
    let lines = begun.into_iter().chain(FENCED.lines());
    b.opening = lines.map(String::from).collect();
}

mutants! {
    m01_abort_alone: abort_alone => "agreement", |_| {};
    m02_fenced_is_aborted: fenced_is_aborted => "agreement", |b| b.rounds = 2;
    m03_abort_on_refusal: abort_on_refusal => "client truth", |_| {};
    m04_answer_at_record: answer_at_record => "client truth", |_| {};
    m05_abort_after_proposal: abort_after_proposal => "closure", |b| {
        b.timeouts = true;
        b.inquiries.fill(Inquiries::Never);
    };
    m06_abort_without_record: abort_without_record => "closure", |b| {
        b.timeouts = true;
        b.inquiries.fill(Inquiries::Never);
        b.leaders = 2;
        b.called_leaders = 2;
    };
    m07_absence_is_abort: absence_is_abort => "client truth", |b| {
        b.client_calls.push(ClientCall::Outcome);
        b.inquiries.fill(Inquiries::Never);
    };
    m08_accept_unexpected: accept_unexpected => "chosen value", |b| {
        b.open_voted();
        b.eager = true;
        b.rounds = 3;
        b.inquiries = vec![Inquiries::Twice, Inquiries::Never];
    };
    m09_send_unrecorded: send_unrecorded => "witness", |b| b.rounds = 2;
    m10_abort_on_promises: abort_on_promises => "agreement", |b| b.rounds = 2;
    m11_mix_ballots: mix_ballots => "agreement", |b| {
        three(b);
        b.open_voted();
        b.opening.extend(OVERTAKEN.lines().map(String::from));
        b.eager = true;
        b.rounds = 3;
        b.inquiries = vec![Inquiries::Twice, Inquiries::Never, Inquiries::Never];
    };
    m12_ack_unforced: ack_unforced => "client truth", |b| {
        b.restarts.fill(true);
    };
    m12_fence_unforced: fence_unforced => "durability", |_| {};
    m13_count_read_promise: count_read_promise => "durability", |b| {
        b.votes[1] = vec![Vote::Read];
        b.rounds = 2;
    };
    m13_count_read_promise_chosen: count_read_promise => "chosen value", |b| {
        b.opening = READ.lines().map(String::from).collect();
        b.votes[1] = vec![Vote::Read];
        b.rounds = 2;
        b.inquiries[1] = Inquiries::Never;
    };
    m13_count_read_ack: count_read_ack => "durability", |b| b.votes[1] = vec![Vote::Read];
    m13_count_read_ack_told: count_read_ack => "client truth", |b| {
        b.votes[1] = vec![Vote::Read];
    };
    m13_count_read_ack_aborted: count_read_ack => "agreement", |b| {
        three(b);
        b.votes[2] = vec![Vote::Read];
        b.opening = READ_OF_THREE.lines().map(String::from).collect();
        b.eager = true;
        b.inquiries = vec![Inquiries::Twice, Inquiries::Never, Inquiries::Never];
    };
    m14_forget_read: forget_read => "agreement", |b| {
        b.votes[1] = vec![Vote::Read, Vote::No];
        b.inquiries.fill(Inquiries::Never);
    };
    m14_forget_read_in_doubt: forget_read => "forget in doubt", |b| {
        b.votes[1] = vec![Vote::Read];
        b.inquiries.fill(Inquiries::Never);
    };
    m15_forget_committed: forget_committed => "agreement", |_| {};
    m15_forget_committed_in_doubt: forget_committed => "forget in doubt", |_| {};
    m16_refuse_forgotten_vote: refuse_forgotten_vote => "client truth", |b| {
        b.eager = true;
        b.leaders = 2;
        b.called_leaders = 2;
        b.horizon = true;
        b.inquiries.fill(Inquiries::Never);
    };
    m16_refuse_forgotten_fence: refuse_forgotten_fence => "durability", fenced;
    m16_refuse_forgotten_fence_told: refuse_forgotten_fence => "client truth", fenced;
    m17_abort_forgotten: abort_forgotten => "no resurrection", |b| {
        b.horizon = true;
        b.timeouts = true;
        b.inquiries.fill(Inquiries::Never);
    };
    m17_abort_forgotten_told: abort_forgotten => "client truth", |b| {
        let begun = ["n1 is activated", "a client asks n1: commit a", "n1: timer Vote"];
        ended(b, &begun);
        b.timeouts = true;
        b.client_calls.push(ClientCall::Outcome);
    };
    m18_horizon_is_abort: horizon_is_abort => "client truth", |b| {
        b.horizon = true;
        b.client_calls.push(ClientCall::Outcome);
        b.inquiries.fill(Inquiries::Never);
    };
    m18_horizon_told_as_abort: horizon_told_as_abort => "durability", |b| {
        b.horizon = true;
        b.inquiries = vec![Inquiries::Twice, Inquiries::Never];
    };
    m19_horizon_unforced: horizon_unforced => "durability", |b| {
        b.horizon = true;
        b.inquiries.fill(Inquiries::Never);
    };
    m19_horizon_unforced_told: horizon_unforced => "client truth", |b| {
        ended(b, &["n1 is activated", "a client asks n1: commit a"]);
        let over = [
            "n2 proposes to advance the horizon",
            "the log appends HORIZON",
            "p1 learns the horizon",
            "p1 restarts",
        ];
        b.opening.extend(over.map(String::from));
        b.restarts.fill(true);
        b.votes[0].push(Vote::No);
    };
    m19_horizon_unapplied: horizon_unapplied => "agreement", |b| {
        b.horizon = true;
        b.inquiries.fill(Inquiries::Never);
    };
    m20_open_unexcepted: open_unexcepted => "agreement", |b| {
        b.horizon = true;
        b.inquiries.fill(Inquiries::Never);
    };
    m20_stored_horizon_settles: stored_horizon_settles => "agreement", |b| {
        b.horizon = true;
        b.restarts.fill(true);
        b.inquiries.fill(Inquiries::Never);
    };
    m20_stored_horizon_forgets: stored_horizon_forgets => "agreement", |b| {
        b.horizon = true;
        b.inquiries = vec![Inquiries::Never, Inquiries::Twice];
    };
    m20_stored_horizon_forgets_open: stored_horizon_forgets => "forget", |b| {
        b.horizon = true;
        b.inquiries.fill(Inquiries::Never);
    };
    m20_forget_finished: forget_finished => "agreement", |b| {
        b.horizon = true;
        b.inquiries = vec![Inquiries::Never, Inquiries::Twice];
    };
    m21_end_on_decided: end_on_decided => "forget", |b| b.inquiries.fill(Inquiries::Never);
    m22_ignore_digest_in_commit: ignore_digest_in_commit => "client truth", |b| {
        b.eager = true;
        two(b, Mode::ThreePhase, "b");
    };
    m22_ignore_digest_in_abort: ignore_digest_in_abort => "agreement", |b| {
        b.eager = true;
        two(b, Mode::ThreePhase, "b");
    };
    m22_ignore_digest_in_inquiry: ignore_digest_in_inquiry => "durability", |b| {
        b.eager = true;
        b.contents.push(Content::text(b.rules, Mode::ThreePhase, &[2], "b"));
        b.client_calls.push(ClientCall::Commit(1));
        b.leaders = 2;
        b.called_leaders = 2;
    };
    m22_ignore_digest_in_inquiry_committed: ignore_digest_in_inquiry => "agreement", |b| {
        b.eager = true;
        b.contents.push(Content::text(b.rules, Mode::ThreePhase, &[2], "b"));
        b.client_calls.push(ClientCall::Commit(1));
        b.leaders = 2;
        b.called_leaders = 2;
    };
    m22_ignore_digest_in_vote: ignore_digest_in_vote => "validity", |b| {
        b.eager = true;
        two(b, Mode::ThreePhase, "b");
    };
    m23_ignore_mode: ignore_mode => "client truth", |b| two(b, Mode::TwoPhase, "a");
    m24_no_tombstone: no_tombstone => "validity", |b| {
        b.eager = true;
        b.leaders = 2;
        b.called_leaders = 2;
        b.votes[1] = vec![Vote::No, Vote::Yes];
    };
    m24_abort_unremembered: abort_unremembered => "stability", |b| {
        b.timeouts = true;
        b.inquiries.fill(Inquiries::Never);
    };
    m26_read_without_work: read_without_work => "validity", |b| b.leaders = 2;
    m28_poll_binds_nothing: poll_binds_nothing => "condition 3", |b| {
        b.only = None;
        b.conditions = true;
    };
    m28_poll_binds_nothing_refused: poll_binds_nothing => "condition 4", |b| b.conditions = true;
    m28_conflict_silent: conflict_silent => "condition 3", |b| {
        b.only = None;
        two(b, Mode::ThreePhase, "b");
        b.conditions = true;
    };
    m28_forgotten_unbounded: forgotten_unbounded => "condition 3", |b| {
        b.only = None;
        b.horizon = true;
        b.conditions = true;
        b.inquiries.fill(Inquiries::Never);
    };
    m28_forgotten_ignored: forgotten_ignored => "condition 3", |b| {
        b.only = None;
        b.horizon = true;
        b.conditions = true;
        b.inquiries.fill(Inquiries::Never);
    };
    m28_refusal_ignored: refusal_ignored => "condition 1", |b| {
        b.only = None;
        b.conditions = true;
    };
    m28_finish_waits: finish_waits => "condition 2", |b| {
        b.only = None;
        b.conditions = true;
        b.inquiries.fill(Inquiries::Never);
    };
    m28_endless_patience: endless_patience => "condition 3", |b| {
        b.conditions = true;
        b.memories = true;
    };
    m29_restored_horizon_stays: restored_horizon_stays => "agreement", |b| {
        lost(b);
        b.timeouts = true;
    };
    m29_open_restored: open_restored => "agreement", |b| {
        lost(b);
        b.opening.extend(ABORTED_AT_ONE.lines().map(String::from));
        b.leaders = 3;
        b.rounds = 2;
        b.inquiries = vec![Inquiries::Twice, Inquiries::Never];
    };
    m29_lost_is_over: lost_is_over => "agreement", lost;
    m29_lost_is_aborted: lost_is_aborted => "client truth", lost;
    m36_loud_while_committing: loud_while_committing => "agreement", |b| {
        b.open_voted();
        b.eager = true;
        b.commit_is_acceptance[0] = true;
        b.restarts[0] = true;
        b.inquiries = vec![Inquiries::Never, Inquiries::Twice];
    };
    m36_loud_while_committing_told: loud_while_committing => "client truth", |b| {
        b.commit_is_acceptance[0] = true;
        b.inquiries.fill(Inquiries::Never);
    };
}

/// All replicas are lost after both participants have voted YES.
fn lost(b: &mut Bounds) {
    b.open_voted();
    b.eager = true;
    b.restore = true;
    b.leaders = 2;
    b.called_leaders = 2;
    b.inquiries = vec![Inquiries::Never, Inquiries::Twice];
}

/// Visits all states within `bounds`, and checks that no property is violated.
fn sound(name: &str, bounds: Bounds) -> Report {
    let found = search(name, bounds);
    assert!(found.failures.is_empty(), "{name}: {found}");
    found
}

/// A restart deletes the data in memory because of which a participant waits forever.
#[test]
fn endless_patience_does_no_harm_after_restarts() {
    let rules = Rules {
        endless_patience: true,
        ..Rules::default()
    };
    let mut bounds = Bounds::new(rules, 2);
    bounds.conditions = true;
    sound("endless_patience", bounds);
}

/// Without the finish timer, no run reaches the state that shows the purpose of this timer.
#[test]
fn without_the_finish_timer_no_participant_finishes_alone() {
    let rules = Rules {
        finish_waits: true,
        ..Rules::default()
    };
    let found = sound("finish_waits", Bounds::new(rules, 2));
    assert_eq!(found.missing, ["finish alone"]);
}

/// Without the resend timer, no run reaches the state that shows the purpose of this timer.
#[test]
fn without_resending_no_outcome_is_repeated() {
    let rules = Rules {
        resend_silent: true,
        ..Rules::default()
    };
    let mut bounds = Bounds::new(rules, 2);
    bounds.slow = true;
    bounds.inquiries = vec![Inquiries::Twice, Inquiries::Never];
    let found = sound("resend_silent", bounds);
    assert_eq!(found.missing, ["resend"]);
}

/// If the horizon waits for open records, no invariant is violated, but it passes no open record.
#[test]
fn a_waiting_horizon_passes_no_open_record() {
    let rules = Rules {
        horizon_waits: true,
        ..Rules::default()
    };
    let mut bounds = Bounds::new(rules, 2);
    bounds.horizon = true;
    bounds.inquiries.fill(Inquiries::Never);
    let found = sound("horizon_waits", bounds);
    assert_eq!(found.missing, ["the horizon passes an open record"]);
}
