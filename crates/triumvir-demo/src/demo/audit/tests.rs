//! Tests of the audit with invented stores. Each error must be found by the right check, in the
//! right store.

use std::collections::BTreeMap;

use super::*;
use crate::demo::contents::Entry;

struct World {
    orders: Vec<Order>,
    ledger: Ledger,
    initial: BTreeMap<i64, i64>,
    contents: Contents,
}

/// Three orders: two committed, the third refused.
fn sound() -> World {
    let order = |row, customer: &str, quantity, cents| Order {
        row,
        customer: customer.to_owned(),
        date: "1997-01-01".to_owned(),
        quantity,
        cents,
    };
    let orders = vec![
        order(1, "a", 2, 200),
        order(2, "b", 1, 100),
        order(3, "a", 1, 0),
    ];
    let mut ledger = Ledger::default();
    ledger.note(1, ClientOutcome::Committed);
    ledger.note(2, ClientOutcome::Committed);
    ledger.note(3, ClientOutcome::Refused);
    let mut contents = Contents::default();
    contents.enter(Store::Orders, "1".into(), Entry::Text(orders[0].value()));
    contents.enter(Store::Orders, "2".into(), Entry::Text(orders[1].value()));
    contents.enter(Store::Inventory, "100".into(), Entry::Integer(7));
    contents.enter(Store::Inventory, "0".into(), Entry::Integer(5));
    contents.enter(Store::Payments, "a".into(), Entry::Integer(200));
    contents.enter(Store::Payments, "b".into(), Entry::Integer(100));
    World {
        orders,
        ledger,
        initial: BTreeMap::from([(100, 10), (0, 5)]),
        contents,
    }
}

impl World {
    fn audit(&self) -> Vec<Check> {
        audit(Evidence {
            orders: &self.orders,
            ledger: &self.ledger,
            initial: &self.initial,
            contents: &self.contents,
        })
    }

    /// The indexes of the failed checks, with the stores that they name.
    fn failed(&self) -> Vec<(usize, Vec<Store>)> {
        let checks = self.audit().into_iter().enumerate();
        checks
            .filter(|(_, check)| !check.holds())
            .map(|(at, check)| (at, check.stores.into_iter().collect()))
            .collect()
    }
}

#[test]
fn a_sound_world_passes_every_check() {
    let world = sound();
    assert_eq!(world.failed(), []);
    assert!(world.audit().iter().all(|check| check.examined > 0));
}

#[test]
fn an_acknowledged_order_that_is_lost_everywhere_is_seen() {
    let mut world = sound();
    world.contents.orders.remove("2");
    world.contents.inventory.insert("100".into(), 8);
    world.contents.payments.insert("b".into(), 0);
    let all = Store::ALL.to_vec();
    let expected = [
        (0, all),
        (2, vec![Store::Inventory]),
        (3, vec![Store::Payments]),
    ];
    assert_eq!(world.failed(), expected);
}

#[test]
fn an_order_that_is_missing_in_one_store_is_in_only_some() {
    let mut world = sound();
    world.contents.orders.remove("2");
    let only_some = vec![Store::Inventory, Store::Payments];
    assert_eq!(world.failed(), [(0, vec![Store::Orders]), (1, only_some)]);
}

#[test]
fn an_order_with_another_content_is_seen() {
    let mut world = sound();
    world
        .contents
        .orders
        .insert("2".into(), "b,1997-01-01,1,999".into());
    assert_eq!(world.failed(), [(0, vec![Store::Orders])]);
}

#[test]
fn stock_that_was_taken_without_an_order_is_seen() {
    let mut world = sound();
    world.contents.inventory.insert("100".into(), 6);
    let inventory = vec![Store::Inventory];
    assert_eq!(world.failed(), [(1, inventory.clone()), (2, inventory)]);
    let finding = &world.audit()[2].findings[0];
    assert_eq!(
        finding,
        "inventory: product 100: 6 in stock + 3 sold is not 10"
    );
}

#[test]
fn a_charge_without_an_order_is_seen() {
    let mut world = sound();
    world.contents.payments.insert("c".into(), 1);
    let payments = vec![Store::Payments];
    assert_eq!(world.failed(), [(1, payments.clone()), (3, payments)]);
}

#[test]
fn a_refused_order_that_is_stored_is_seen() {
    let mut world = sound();
    let value = world.orders[2].value();
    world.contents.orders.insert("3".into(), value);
    assert_eq!(world.failed(), [(1, vec![Store::Orders, Store::Inventory])]);
}

#[test]
fn foreign_keys_and_values_of_the_wrong_kind_are_seen() {
    let mut world = sound();
    world.contents.orders.insert("9".into(), "x".into());
    world
        .contents
        .enter(Store::Payments, "z".into(), Entry::Text("rich".into()));
    world.contents.inventory.insert("gold".into(), 1);
    let all = Store::ALL.to_vec();
    assert_eq!(world.failed(), [(1, all), (2, vec![Store::Inventory])]);
}

/// The audit counts only acknowledged orders as sold. So the demo must find out every unknown
/// outcome before the audit.
#[test]
fn a_committed_order_whose_outcome_was_not_resolved_fails_the_audit() {
    let mut world = sound();
    world.ledger = Ledger::default();
    world.ledger.note(1, ClientOutcome::Committed);
    world.ledger.note(2, ClientOutcome::Unknown);
    world.ledger.note(3, ClientOutcome::Refused);
    let sums = [(2, vec![Store::Inventory]), (3, vec![Store::Payments])];
    assert_eq!(
        world.failed(),
        sums,
        "unresolved outcomes must not reach the audit"
    );
}

#[test]
fn doubt_and_locks_are_seen() {
    let mut world = sound();
    world
        .contents
        .in_doubt
        .push("payments has 1 branch in doubt".into());
    world.contents.locks.push((Store::Orders, "1".into()));
    assert_eq!(world.failed(), [(4, vec![]), (5, vec![Store::Orders])]);
    assert_eq!(world.audit()[5].findings, ["orders: 1 is locked"]);
}
