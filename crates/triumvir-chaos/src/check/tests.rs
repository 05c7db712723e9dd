//! Histories that were made by hand. Each has one defect, which the checker must find and name.

use super::*;
use crate::history::{
    Action, FaultBegan, FaultEnded, Kind, Leftover, Numbers, Outcomes, Participant, Record, Run,
    Step, VERSION, Value, Workload,
};

const PLACES: [&str; 2] = ["orders", "stock"];

/// What a transaction does with one key, and the value that it has seen.
type Seen = (&'static str, &'static str, Action, Value);

/// Makes the answer of a client from the values that it has seen.
type Told = fn(Vec<Option<Value>>) -> Answer;

/// A run with two participants, and an account with 100 at each.
struct Story {
    history: History,
    time: u64,
}

fn add(at: &'static str, delta: i64, sum: i64) -> Seen {
    (at, "account/0", Action::Add(delta), Value::Number(sum))
}

fn read(at: &'static str, sum: i64) -> Seen {
    (at, "account/0", Action::Read, Value::Number(sum))
}

fn append(at: &'static str, element: u64, list: &[u64]) -> Seen {
    (
        at,
        "list/1/0",
        Action::Append(element),
        Value::List(list.to_vec()),
    )
}

fn read_list(at: &'static str, list: &[u64]) -> Seen {
    (at, "list/1/0", Action::ReadList, Value::List(list.to_vec()))
}

impl Story {
    fn new() -> Self {
        let numbers = Numbers::from([("account/0".to_owned(), 100)]);
        let participants = PLACES.map(|name| Participant {
            name: name.to_owned(),
            kind: Kind::KeyValue,
        });
        let run = Run {
            version: VERSION,
            replicas: [1, 2, 3].map(|id| (id, format!("r{id}"))).into(),
            participants: participants.to_vec(),
            initial: PLACES.map(|name| (name.to_owned(), numbers.clone())).into(),
            ..Run::default()
        };
        let mut history = History::default();
        history.add(Record::Run(run));
        for name in PLACES {
            history.add(Record::Contents(Contents {
                participant: name.to_owned(),
                numbers: numbers.clone(),
                ..Contents::default()
            }));
        }
        Self { history, time: 0 }
    }

    /// A transaction that runs alone and is stored everywhere, unless it was aborted.
    fn then(&mut self, txn: &str, steps: &[Seen], answer: Told) {
        self.time += 10;
        self.at(self.time, txn, steps, answer);
    }

    /// The same, at a fixed time.
    fn at(&mut self, time: u64, txn: &str, steps: &[Seen], answer: Told) {
        let values = steps.iter().map(|(.., value)| Some(value.clone()));
        let answer = answer(values.collect());
        let step = |(at, key, action, _): &Seen| Step {
            at: (*at).to_owned(),
            key: (*key).to_owned(),
            action: *action,
        };
        let operation = Operation {
            txn: txn.to_owned(),
            workload: match steps[0].1.starts_with("list") {
                true => Workload::Lists,
                false => Workload::Money,
            },
            sent: time,
            answered: time + 5,
            steps: steps.iter().map(step).collect(),
            answer,
        };
        if !matches!(operation.answer, Answer::Aborted(_)) {
            for step in operation.steps.iter().filter(|step| step.action.writes()) {
                let contents = self.contents(&step.at);
                contents.marks.push(txn.to_owned());
                match step.action {
                    Action::Add(delta) => {
                        *contents.numbers.entry(step.key.clone()).or_default() += delta;
                    }
                    Action::Append(element) => {
                        contents
                            .lists
                            .entry(step.key.clone())
                            .or_default()
                            .push(element);
                    }
                    Action::Read | Action::ReadList | Action::Mark => {}
                }
            }
        }
        self.history.add(Record::Operation(operation));
    }

    fn contents(&mut self, participant: &str) -> &mut Contents {
        let mut all = self.history.contents.iter_mut();
        all.find(|one| one.participant == participant).unwrap()
    }

    /// Removes a transaction from a participant, as if it had never arrived there.
    fn forget(&mut self, participant: &str, txn: &str, delta: i64) {
        let contents = self.contents(participant);
        contents.marks.retain(|mark| mark != txn);
        *contents.numbers.get_mut("account/0").unwrap() -= delta;
    }

    /// The kinds of all anomalies, and the sentences about them.
    fn anomalies(&self) -> Vec<(&'static str, String)> {
        let verdict = judge(&self.history);
        let anomalies = verdict.checks.iter().flat_map(|check| &check.anomalies);
        let anomalies: Vec<_> = anomalies.map(|one| (one.kind, one.what.clone())).collect();
        assert_eq!(verdict.good, anomalies.is_empty());
        anomalies
    }

    /// Asserts that the first anomaly is of this kind, and that its sentence has all `words`.
    fn assert(&self, kind: &str, words: &[&str]) {
        let anomalies = self.anomalies();
        assert_eq!(
            anomalies.first().map(|one| one.0),
            Some(kind),
            "{anomalies:?}"
        );
        for word in words {
            assert!(anomalies[0].1.contains(word), "{word}: {}", anomalies[0].1);
        }
    }
}

#[test]
fn a_good_history_passes() {
    let mut story = Story::new();
    story.then(
        "t1",
        &[add("orders", -30, 70), add("stock", 30, 130)],
        Answer::Committed,
    );
    story.then(
        "t2",
        &[read("orders", 70), read("stock", 130)],
        Answer::Committed,
    );
    story.then("t3", &[add("orders", -90, 0), add("stock", 90, 0)], |_| {
        Answer::Aborted("minimum".to_owned())
    });
    story.then(
        "t4",
        &[append("orders", 1, &[1]), append("stock", 2, &[2])],
        Answer::Committed,
    );
    story.then(
        "t5",
        &[read_list("orders", &[1]), append("stock", 3, &[2, 3])],
        Answer::Committed,
    );
    story.then("t6", &[add("orders", 5, 75), add("stock", -5, 125)], |_| {
        Answer::Unknown("no answer".to_owned())
    });
    assert!(story.anomalies().is_empty());
    let verdict = judge(&story.history);
    assert!(
        verdict
            .checks
            .iter()
            .all(|check| check.examined > 0 || check.claim.contains("replicas"))
    );
    assert_eq!((verdict.counts.committed, verdict.counts.unknown), (4, 1));
}

#[test]
fn a_lost_commit_is_found() {
    let mut story = Story::new();
    story.then(
        "t1",
        &[add("orders", -30, 70), add("stock", 30, 130)],
        Answer::Committed,
    );
    story.forget("orders", "t1", -30);
    story.forget("stock", "t1", 30);
    story.assert(
        "lost commit",
        &["t1 is committed", "orders and stock do not have it"],
    );
}

#[test]
fn a_half_commit_is_found_whatever_the_client_was_told() {
    let answers: [(Told, &str); 2] = [
        (Answer::Committed, "told that it is committed"),
        (|_| Answer::Unknown(String::new()), "of unknown outcome"),
    ];
    for (answer, told) in answers {
        let mut story = Story::new();
        story.then(
            "t0",
            &[read("orders", 100), read("stock", 100)],
            Answer::Committed,
        );
        story.then(
            "t1",
            &[add("orders", -30, 70), add("stock", 30, 130)],
            answer,
        );
        story.forget("stock", "t1", 30);
        story.assert(
            "half commit",
            &["t1 is stored at orders, but not at stock", told],
        );
    }
}

#[test]
fn a_commit_after_an_abort_is_found() {
    let mut story = Story::new();
    story.then(
        "t1",
        &[add("orders", -30, 70), add("stock", 30, 130)],
        Answer::Committed,
    );
    story.history.operations[0].answer = Answer::Aborted("timeout".to_owned());
    story.then(
        "t2",
        &[read("orders", 70), read("stock", 130)],
        Answer::Committed,
    );
    story.assert(
        "commit after abort",
        &["t1 was aborted (timeout)", "stored at orders and stock"],
    );
}

#[test]
fn a_fractured_read_is_found() {
    let mut story = Story::new();
    story.then(
        "t1",
        &[add("orders", -30, 70), add("stock", 30, 130)],
        Answer::Committed,
    );
    story.then(
        "t2",
        &[read("orders", 70), read("stock", 100)],
        Answer::Committed,
    );
    story.assert(
        "fractured read",
        &["t2", "170 instead of 200", "one half of transaction t1"],
    );
}

#[test]
fn a_fractured_read_of_lists_is_found() {
    let mut story = Story::new();
    story.at(
        10,
        "t1",
        &[append("orders", 1, &[1]), append("stock", 2, &[2])],
        Answer::Committed,
    );
    story.at(
        11,
        "t2",
        &[read_list("orders", &[1]), read_list("stock", &[])],
        Answer::Committed,
    );
    let words = [
        "t2 saw element 1 of t1",
        "t2 did not see element 2 of t1 in list/1/0 at stock",
    ];
    story.assert("fractured read", &words);
}

#[test]
fn write_skew_is_found() {
    let mut story = Story::new();
    story.at(
        10,
        "t1",
        &[read_list("orders", &[]), append("stock", 1, &[1])],
        Answer::Committed,
    );
    story.at(
        11,
        "t2",
        &[read_list("stock", &[]), append("orders", 2, &[2])],
        Answer::Committed,
    );
    let words = [
        "t1 did not see element 2 of t2",
        "t2 did not see element 1 of t1",
    ];
    story.assert("write skew", &words);
}

#[test]
fn a_stale_read_is_found() {
    let mut story = Story::new();
    story.then("t1", &[append("orders", 1, &[1])], Answer::Committed);
    story.then("t2", &[read_list("orders", &[])], Answer::Committed);
    story.assert(
        "stale read",
        &[
            "t1 was answered before t2 was sent",
            "t2 did not see element 1",
        ],
    );
}

#[test]
fn a_lost_append_is_found() {
    let mut story = Story::new();
    story.then("t1", &[append("orders", 1, &[1])], Answer::Committed);
    story.then("t2", &[append("orders", 2, &[1, 2])], Answer::Committed);
    story
        .contents("orders")
        .lists
        .insert("list/1/0".to_owned(), vec![2]);
    story.assert(
        "lost append",
        &[
            "t1 saw",
            "element 1 of transaction t1, which is missing at the end",
        ],
    );
}

#[test]
fn a_lost_update_is_found() {
    let mut story = Story::new();
    story.then(
        "t1",
        &[add("orders", -30, 70), add("stock", 30, 130)],
        Answer::Committed,
    );
    story
        .contents("stock")
        .numbers
        .insert("account/0".to_owned(), 100);
    story.assert("wrong sum", &["170, not 200"]);
    assert!(story.anomalies()[1].1.contains("at stock is 100, but"));
}

#[test]
fn replicas_that_disagree_are_found() {
    let mut story = Story::new();
    story.then(
        "t1",
        &[add("orders", -30, 70), add("stock", 30, 130)],
        Answer::Committed,
    );
    let outcomes = |replica, committed: &[&str], aborted: &[&str]| Outcomes {
        replica,
        committed: committed.iter().map(ToString::to_string).collect(),
        aborted: aborted.iter().map(ToString::to_string).collect(),
    };
    story
        .history
        .add(Record::Outcomes(outcomes(1, &["t1"], &[])));
    story
        .history
        .add(Record::Outcomes(outcomes(2, &[], &["t1"])));
    let words = [
        "committed according to replica 1, the client",
        "aborted according to replica 2",
    ];
    story.assert("different outcomes", &words);
}

#[test]
fn a_lock_that_is_left_and_a_run_without_commits_are_no_success() {
    let mut story = Story::new();
    story.history.add(Record::Leftover(Leftover {
        process: "stock".to_owned(),
        txn: Some("t1".to_owned()),
        what: "it still locks a key".to_owned(),
    }));
    story.assert(
        "left over",
        &["stock: it still locks a key (transaction t1)"],
    );
    assert_eq!(story.anomalies()[1].0, "no commits");
}

#[test]
fn commits_that_never_resume_are_found() {
    let mut story = Story::new();
    story.then(
        "t1",
        &[add("orders", -30, 70), add("stock", 30, 130)],
        Answer::Committed,
    );
    let began = FaultBegan {
        fault: 1,
        at: 100,
        kind: "kill".to_owned(),
        role: "leader".to_owned(),
        targets: vec!["replica 2".to_owned()],
    };
    story.history.add(Record::FaultBegan(began));
    story
        .history
        .add(Record::FaultEnded(FaultEnded { fault: 1, at: 200 }));
    assert!(story.anomalies().is_empty());
    story.history.add(Record::LoadEnded { at: 60_000_000 });
    story.assert("no commits", &["`kill leader` at replica 2"]);
}

/// `stock` is hosted by the lost replica. Commits of `orders` alone must not hide that it has stopped.
#[test]
fn a_lost_machine_is_judged_by_the_commits_of_its_databases() {
    let lost = |ended: Option<u64>| {
        let mut story = Story::new();
        story.at(110, "t1", &[read("orders", 100)], Answer::Committed);
        story.at(150, "t2", &[read("orders", 100)], Answer::Committed);
        story.at(190, "t3", &[read("stock", 100)], Answer::Committed);
        story.history.add(Record::FaultBegan(FaultBegan {
            fault: 1,
            at: 100,
            kind: "lost machine".to_owned(),
            role: "(killed)".to_owned(),
            targets: vec!["replica 2".to_owned(), "stock".to_owned()],
        }));
        if let Some(at) = ended {
            let ended = FaultEnded { fault: 1, at };
            story.history.add(Record::FaultEnded(ended));
        }
        story.history.add(Record::LoadEnded { at: 1_000 });
        story
    };
    let verdict = judge(&lost(Some(300)).history);
    assert!(verdict.good);
    let (began, ended) = verdict.faults[0].stop.unwrap();
    assert!(began == 100 && ended >= 190);
    lost(Some(180)).assert("no takeover", &["nothing was committed at stock"]);
    lost(None).assert("no takeover", &["replica 2 and stock", "did not recover"]);
}
