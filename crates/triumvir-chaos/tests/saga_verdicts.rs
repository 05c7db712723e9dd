//! The verdict on sagas, for right and wrong histories.

use triumvir_chaos::check::judge;
use triumvir_chaos::history::{Contents, EFFECTS, History, Saga};

const DONE: &str = "reserve,pack,ship";
const UNDONE: &str = "reserve,pack,undo pack,undo reserve";

/// An acknowledged saga. The letters are the keys of its charges and of its refunds.
fn saga(state: &str, charges: &str, refunds: &str) -> Saga {
    Saga {
        name: "chaos/1".into(),
        at: vec!["a".into(), "b".into()],
        acknowledged: true,
        charges: charges.chars().map(String::from).collect(),
        refunds: refunds.chars().map(String::from).collect(),
        state: (state != "missing").then(|| state.into()),
        ..Saga::default()
    }
}

/// The kinds of the anomalies, if the two participants have these lists.
fn found(saga: &Saga, lists: [&str; 2]) -> String {
    let element = |effect| EFFECTS.iter().position(|one| *one == effect).unwrap() as u64;
    let contents = saga.at.iter().zip(lists).map(|(at, list)| Contents {
        participant: at.clone(),
        lists: [(
            saga.name.clone(),
            list.split_terminator(',').map(element).collect(),
        )]
        .into(),
        ..Contents::default()
    });
    let history = History {
        contents: contents.collect(),
        sagas: vec![saga.clone()],
        ..History::default()
    };
    let checks = judge(&history).checks.into_iter();
    let own = checks.filter(|check| check.claim.contains("saga"));
    let kinds: Vec<_> = own
        .flat_map(|check| check.anomalies)
        .map(|one| one.kind)
        .collect();
    kinds.join(", ")
}

#[test]
fn steps_and_calls_must_fit_the_state_even_after_a_restore() {
    for (state, list, charges, refunds, anomalies) in [
        ("done", DONE, "c", "", ""),
        ("undone", UNDONE, "c", "r", ""),
        ("undone", "reserve,undo reserve", "", "", ""),
        ("undone", "", "", "", ""),
        ("done", "reserve,pack,pack,ship", "c", "", "repeated step"),
        ("done", "reserve,ship", "c", "", "wrong steps"),
        ("done", "pack,reserve,ship", "c", "", "wrong steps"),
        ("done", UNDONE, "c", "", "wrong steps"),
        ("undone", DONE, "c", "r", "wrong steps"),
        ("undone", "reserve", "", "", "wrong steps"),
        ("undone", "undo reserve", "", "", "wrong steps"),
        (
            "undone",
            "reserve,pack,undo reserve,undo pack",
            "c",
            "r",
            "wrong steps",
        ),
        ("done", DONE, "cd", "", "wrong calls"),
        ("done", DONE, "c", "r", "wrong calls"),
        ("undone", UNDONE, "c", "", "wrong calls"),
        ("undone", UNDONE, "", "", "wrong calls"),
        ("undone", UNDONE, "cd", "rs", "wrong calls"),
        ("undone", "", "c", "r", "wrong calls"),
        ("undone", UNDONE, "c", "c", "shared key"),
        ("running", "reserve", "", "", "open saga"),
        ("unknown", DONE, "c", "", "open saga"),
    ] {
        let mut saga = saga(state, charges, refunds);
        for restored in [false, true] {
            saga.restored = restored;
            assert_eq!(found(&saga, [list; 2]), anomalies, "{list}: {saga:?}");
        }
    }
    assert_eq!(
        found(&saga("done", "c", ""), [DONE, "reserve,pack"]),
        "half step"
    );
}

#[test]
fn a_saga_exists_if_and_only_if_its_transaction_commits() {
    for (state, list, anomalies) in [
        ("undone", "start", ""),
        ("missing", "", ""),
        ("undone", "", "start without commit"),
        ("missing", "start", "wrong steps"),
    ] {
        let mut saga = saga(state, "", "");
        (saga.in_transaction, saga.acknowledged) = (true, false);
        assert_eq!(found(&saga, [list; 2]), anomalies, "{state}: {list}");
    }
}

#[test]
fn only_a_restore_excuses_what_is_lost() {
    let [mut cancelled, mut again, mut stuck] = [(); 3].map(|()| saga("done", "c", ""));
    cancelled.expected = Some("undone".into());
    again.started_again = true;
    stuck.stuck = Some("a bug".into());
    for (mut saga, list, usually, after_a_restore) in [
        (saga("missing", "", ""), "", "lost saga", ""),
        (
            saga("missing", "", ""),
            "reserve",
            "wrong steps, lost saga",
            "",
        ),
        (cancelled, DONE, "wrong end", ""),
        (again, "reserve,reserve,pack,ship", "repeated step", ""),
        (stuck, DONE, "stuck saga", "stuck saga"),
    ] {
        assert_eq!(found(&saga, [list; 2]), usually);
        saga.restored = true;
        assert_eq!(found(&saga, [list; 2]), after_a_restore);
    }
}

#[test]
fn a_history_without_sagas_claims_nothing_about_them() {
    let checks = judge(&History::default()).checks;
    assert!(checks.iter().all(|check| !check.claim.contains("saga")));
}

/// The kinds of the anomalies of a tour with the route `fork`, `left`, and of its child.
fn found_in_tour((state, list): (&str, &[u64]), (of_child, child_list): (&str, &[u64])) -> String {
    let parent = Saga {
        route: vec!["fork".into(), "left".into()],
        ..saga(state, "", "")
    };
    let child = Saga {
        name: "chaos/1-0a".into(),
        route: vec!["left".into()],
        parent: Some((parent.name.clone(), 0)),
        acknowledged: false,
        ..saga(of_child, "", "")
    };
    let contents = parent.at.iter().map(|at| Contents {
        participant: at.clone(),
        lists: [
            (parent.name.clone(), list.into()),
            (child.name.clone(), child_list.into()),
        ]
        .into(),
        ..Contents::default()
    });
    let history = History {
        contents: contents.collect(),
        sagas: vec![parent, child],
        ..History::default()
    };
    let checks = judge(&history).checks.into_iter();
    let own = checks.filter(|check| check.claim.contains("loops") || check.claim.contains("child"));
    let kinds: Vec<_> = own
        .flat_map(|check| check.anomalies)
        .map(|one| one.kind)
        .collect();
    kinds.join(", ")
}

#[test]
fn a_tour_takes_its_route_and_its_children_end_like_it() {
    let (done, undone) = (("done", &[0][..]), ("undone", &[0, 1][..]));
    for (parent, child, anomalies) in [
        (("done", &[0, 2][..]), done, ""),
        (("undone", &[0, 2, 3, 1]), undone, ""),
        (("undone", &[]), ("missing", &[]), ""),
        (("done", &[0]), done, "wrong route"),
        (("done", &[0, 2, 2]), done, "wrong route"),
        (("undone", &[0, 2, 1, 3]), undone, "wrong route"),
        (("undone", &[0, 2, 3]), undone, "wrong route"),
        (("undone", &[0, 1]), done, "wrong child"),
        (("undone", &[]), undone, "wrong child"),
        (("done", &[0, 2]), ("missing", &[]), "wrong child"),
    ] {
        assert_eq!(
            found_in_tour(parent, child),
            anomalies,
            "{parent:?} {child:?}"
        );
    }
}
