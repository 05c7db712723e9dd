//! The audit of the demo: compares the three stores with each other, with the initial stock, and
//! with the outcomes that the clients received. Does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::contents::{Contents, Store};
use super::ledger::{ClientOutcome, Ledger};
use super::orders::Order;

/// The maximum number of findings that the report shows for one check.
const FINDINGS_MAX: usize = 10;

/// The input of the audit.
#[derive(Clone, Copy, Debug)]
pub(super) struct Evidence<'a> {
    /// All orders, also those that were not replayed.
    pub(super) orders: &'a [Order],
    /// The outcomes that the clients received.
    pub(super) ledger: &'a Ledger,
    /// The stock of each product before the first order.
    pub(super) initial: &'a BTreeMap<i64, i64>,
    /// The contents of the stores after the last order.
    pub(super) contents: &'a Contents,
}

/// The result of one check.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(super) struct Check {
    /// The condition that was checked.
    pub(super) claim: &'static str,
    /// A name for what the check finds, for the page.
    #[serde(skip)]
    pub(super) anomaly: &'static str,
    /// The number of comparisons.
    pub(super) examined: usize,
    /// The number of comparisons that failed.
    pub(super) wrong: usize,
    /// The stores with wrong data.
    pub(super) stores: BTreeSet<Store>,
    /// The first failed comparisons, in words.
    pub(super) findings: Vec<String>,
}

impl Check {
    fn new(claim: &'static str, anomaly: &'static str) -> Self {
        Self {
            claim,
            anomaly,
            examined: 0,
            wrong: 0,
            stores: BTreeSet::new(),
            findings: Vec::new(),
        }
    }

    /// Whether all comparisons succeeded.
    pub(super) fn holds(&self) -> bool {
        self.wrong == 0
    }

    fn examine(&mut self, store: Option<Store>, finding: Option<String>) {
        self.examined += 1;
        let Some(finding) = finding else {
            return;
        };
        self.wrong += 1;
        self.stores.extend(store);
        if self.findings.len() < FINDINGS_MAX {
            self.findings.push(match store {
                Some(store) => format!("{store}: {finding}"),
                None => finding,
            });
        }
    }
}

/// Runs all checks, in the order of the report.
pub(super) fn audit(evidence: Evidence<'_>) -> Vec<Check> {
    vec![
        acknowledged_are_everywhere(evidence),
        none_in_only_some(evidence),
        stock_adds_up(evidence),
        balances_add_up(evidence),
        nothing_in_doubt(evidence.contents),
        no_lock_left(evidence.contents),
    ]
}

/// The effect of some orders: items sold per product, and cents charged per customer.
#[derive(Default)]
struct Effect {
    sold: BTreeMap<String, i64>,
    charged: BTreeMap<String, i64>,
}

impl Effect {
    fn of<'a>(orders: impl Iterator<Item = &'a Order>) -> Self {
        let mut effect = Self::default();
        for order in orders {
            *effect.sold.entry(order.product().to_string()).or_insert(0) += order.quantity;
            *effect.charged.entry(order.customer.clone()).or_insert(0) += order.cents;
        }
        effect
    }
}

impl Evidence<'_> {
    fn acknowledged(&self) -> impl Iterator<Item = &Order> {
        self.orders
            .iter()
            .filter(|order| self.ledger.is_committed(order.row))
    }

    /// For each product, how many items are missing from its initial stock.
    fn taken(&self) -> BTreeMap<String, i64> {
        let mut taken: BTreeMap<_, _> = self
            .initial
            .iter()
            .map(|(product, stock)| (product.to_string(), *stock))
            .collect();
        for (product, stock) in &self.contents.inventory {
            *taken.entry(product.clone()).or_insert(0) -= stock;
        }
        taken
    }

    fn stored(&self, order: &Order) -> Option<&String> {
        self.contents.orders.get(&order.row.to_string())
    }
}

fn acknowledged_are_everywhere(evidence: Evidence<'_>) -> Check {
    let mut check = Check::new(
        "every acknowledged order is in all three stores",
        "lost order",
    );
    for order in evidence.acknowledged() {
        let (row, wanted) = (order.row, order.value());
        let finding = match evidence.stored(order) {
            None => Some(format!("order {row} was acknowledged but is not stored")),
            Some(found) if *found != wanted => {
                Some(format!("order {row} is {found}, not {wanted}"))
            }
            Some(_) => None,
        };
        check.examine(Some(Store::Orders), finding);
    }
    let acknowledged = Effect::of(evidence.acknowledged());
    let taken = evidence.taken();
    for (product, sold) in &acknowledged.sold {
        let taken = taken.get(product).copied().unwrap_or(0);
        let finding = (taken < *sold).then(|| {
            format!(
                "product {product}: {taken} taken from stock, but {sold} in acknowledged orders"
            )
        });
        check.examine(Some(Store::Inventory), finding);
    }
    for (customer, charged) in &acknowledged.charged {
        let balance = evidence
            .contents
            .payments
            .get(customer)
            .copied()
            .unwrap_or(0);
        let finding = (balance < *charged).then(|| {
            format!("customer {customer}: balance {balance}, but acknowledged orders for {charged}")
        });
        check.examine(Some(Store::Payments), finding);
    }
    check
}

/// The stored orders must account for all changes of stock and balances. No order may be stored
/// that was refused or never sent.
fn none_in_only_some(evidence: Evidence<'_>) -> Check {
    let mut check = Check::new("no order is in only some of the stores", "half order");
    let stored = Effect::of(
        evidence
            .orders
            .iter()
            .filter(|order| evidence.stored(order).is_some()),
    );
    compare(
        &mut check,
        Store::Inventory,
        &stored.sold,
        &evidence.taken(),
        |product, sold, taken| {
            format!("product {product}: {taken} taken from stock, but {sold} in stored orders")
        },
    );
    let charged = &stored.charged;
    compare(
        &mut check,
        Store::Payments,
        charged,
        &evidence.contents.payments,
        |customer, charged, balance| {
            format!("customer {customer}: balance {balance}, but stored orders for {charged}")
        },
    );
    let rows: BTreeMap<_, _> = evidence
        .orders
        .iter()
        .map(|order| (order.row.to_string(), order.row))
        .collect();
    for key in evidence.contents.orders.keys() {
        let outcome = rows.get(key).map(|row| evidence.ledger.outcome(*row));
        let finding = match outcome {
            None => Some(format!("order {key} is stored but is not in the data set")),
            Some(None) => Some(format!("order {key} is stored but was never sent")),
            Some(Some(ClientOutcome::Refused)) => {
                Some(format!("order {key} is stored but was refused"))
            }
            Some(Some(ClientOutcome::Committed | ClientOutcome::Unknown)) => None,
        };
        check.examine(Some(Store::Orders), finding);
    }
    for (store, key) in &evidence.contents.strange {
        let finding = format!("{key} holds a value of the wrong kind");
        check.examine(Some(*store), Some(finding));
    }
    check
}

fn stock_adds_up(evidence: Evidence<'_>) -> Check {
    let mut check = Check::new(
        "stock + sold = initial stock, for every product",
        "wrong stock",
    );
    let sold = Effect::of(evidence.acknowledged()).sold;
    compare(
        &mut check,
        Store::Inventory,
        &sold,
        &evidence.taken(),
        |product, sold, taken| {
            let initial = product
                .parse()
                .ok()
                .and_then(|number: i64| evidence.initial.get(&number));
            let initial = initial.copied().unwrap_or(0);
            let stock = initial - taken;
            format!("product {product}: {stock} in stock + {sold} sold is not {initial}")
        },
    );
    check
}

fn balances_add_up(evidence: Evidence<'_>) -> Check {
    let mut check = Check::new(
        "balance = sum of committed amounts, for every customer",
        "wrong balance",
    );
    let charged = Effect::of(evidence.acknowledged()).charged;
    compare(
        &mut check,
        Store::Payments,
        &charged,
        &evidence.contents.payments,
        |customer, charged, balance| {
            format!("customer {customer}: balance {balance}, committed {charged}")
        },
    );
    check
}

fn nothing_in_doubt(contents: &Contents) -> Check {
    let mut check = Check::new("nothing is in doubt", "in doubt");
    for what in &contents.in_doubt {
        check.examine(None, Some(what.clone()));
    }
    check.examined = check.examined.max(1);
    check
}

fn no_lock_left(contents: &Contents) -> Check {
    let mut check = Check::new("no lock is left", "locked");
    for (store, key) in &contents.locks {
        check.examine(Some(*store), Some(format!("{key} is locked")));
    }
    check.examined = check.examined.max(Store::ALL.len());
    check
}

/// Compares two sums for each key. A missing key counts as 0.
fn compare(
    check: &mut Check,
    store: Store,
    expected: &BTreeMap<String, i64>,
    found: &BTreeMap<String, i64>,
    say: impl Fn(&str, i64, i64) -> String,
) {
    let keys: BTreeSet<_> = expected.keys().chain(found.keys()).collect();
    for key in keys {
        let expected = expected.get(key).copied().unwrap_or(0);
        let found = found.get(key).copied().unwrap_or(0);
        check.examine(
            Some(store),
            (expected != found).then(|| say(key, expected, found)),
        );
    }
}

#[cfg(test)]
mod tests;
