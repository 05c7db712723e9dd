//! What the transactions of a run do. Three kinds are mixed: money is moved between accounts, elements
//! are appended to lists, and orders take goods from stock.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use crate::history::{Action, Numbers, Step, Workload};

/// The keys of accounts begin with this. The sum of all accounts never changes.
pub(crate) const ACCOUNT: &str = "account/";

/// How many accounts each participant has, and how much money is on each.
const ACCOUNTS: i64 = 8;
const BALANCE: i64 = 1000;
/// How many goods each participant has in stock, and how many pieces of each.
const GOODS: i64 = 16;
const PIECES: i64 = 1_000_000;
/// How many customers each participant charges, and counts the orders of.
const CUSTOMERS: i64 = 32;
/// How many lists each participant has at a time.
const LISTS: u64 = 6;
/// After so many appends all lists are replaced by new ones, so that they stay short.
const APPENDS_MAX: u64 = 200;

/// Makes transactions.
#[derive(Debug)]
pub(crate) struct Workloads {
    participants: Vec<String>,
    /// Those that get only the ids of transactions.
    others: Vec<String>,
    /// The number of the lists in use.
    generation: AtomicU64,
    /// The lists are long when this element is appended.
    long_at: AtomicU64,
    /// The last element that was appended to any list.
    element: AtomicU64,
}

impl Workloads {
    /// Transactions over at least two participants. Every second one that writes also goes to each of the `others`.
    pub(crate) fn new(participants: Vec<String>, others: Vec<String>) -> Self {
        Self {
            participants,
            others,
            generation: AtomicU64::new(0),
            long_at: AtomicU64::new(0),
            element: AtomicU64::new(0),
        }
    }

    /// The numbers that each participant has before the first transaction.
    pub(crate) fn initial(&self) -> BTreeMap<String, Numbers> {
        let rows = |prefix: &'static str, count: i64, number: i64| {
            (0..count).map(move |at| (format!("{prefix}{at}"), number))
        };
        let numbers: Numbers = rows(ACCOUNT, ACCOUNTS, BALANCE)
            .chain(rows("stock/", GOODS, PIECES))
            .chain(rows("charged/", CUSTOMERS, 0))
            .chain(rows("orders/", CUSTOMERS, 0))
            .collect();
        let names = self.participants.iter();
        names.map(|name| (name.clone(), numbers.clone())).collect()
    }

    /// Whether the lists in use are long, so that new ones are needed.
    pub(crate) fn are_lists_long(&self) -> bool {
        self.element.load(Ordering::Relaxed) >= self.long_at.load(Ordering::Relaxed)
    }

    /// The keys of the lists with this number.
    pub(crate) fn lists(generation: u64) -> Vec<String> {
        (0..LISTS)
            .map(|at| format!("list/{generation}/{at}"))
            .collect()
    }

    /// From now on, transactions use these lists.
    pub(crate) fn use_lists(&self, generation: u64) {
        let long_at = self.element.load(Ordering::Relaxed) + APPENDS_MAX;
        self.long_at.store(long_at, Ordering::Relaxed);
        self.generation.store(generation, Ordering::Relaxed);
    }

    /// The next transaction.
    pub(crate) fn next(&self, rng: &mut StdRng) -> (Workload, Vec<Step>) {
        let (workload, mut steps) = self.draw(rng, &self.participants);
        if steps.iter().any(|step| step.action.writes()) {
            let others = self.others.iter().filter(|_| rng.random_bool(0.5));
            steps.extend(others.map(|at| Step {
                at: at.clone(),
                key: "id".to_owned(),
                action: Action::Mark,
            }));
        }
        // All transactions lock the keys of a participant in the same order.
        steps.sort();
        (workload, steps)
    }

    /// The same at some of two or more participants.
    pub(crate) fn next_among(
        &self,
        rng: &mut StdRng,
        participants: &[String],
    ) -> (Workload, Vec<Step>) {
        let (workload, mut steps) = self.draw(rng, participants);
        steps.sort();
        (workload, steps)
    }

    fn draw(&self, rng: &mut StdRng, participants: &[String]) -> (Workload, Vec<Step>) {
        match rng.random_range(0..10) {
            0..=2 => (Workload::Money, Self::transfer(rng, participants)),
            3 => (Workload::Money, Self::balances(participants)),
            4..=6 => (Workload::Orders, Self::order(rng, participants)),
            _ => (Workload::Lists, self.appends(rng, participants)),
        }
    }

    /// Moves money between two participants.
    fn transfer(rng: &mut StdRng, participants: &[String]) -> Vec<Step> {
        let amount = rng.random_range(1..=BALANCE / 5);
        let places: Vec<_> = participants.sample(rng, 2).collect();
        let deltas = places.into_iter().zip([-amount, amount]);
        let mut step = |(at, delta): (&String, i64)| {
            number(
                at,
                ACCOUNT,
                rng.random_range(0..ACCOUNTS),
                Action::Add(delta),
            )
        };
        deltas.map(&mut step).collect()
    }

    /// Reads all accounts.
    fn balances(participants: &[String]) -> Vec<Step> {
        let read = |at: &String| {
            let at = at.clone();
            (0..ACCOUNTS).map(move |key| number(&at, ACCOUNT, key, Action::Read))
        };
        participants.iter().flat_map(read).collect()
    }

    /// Takes goods from stock at one participant, charges a customer at another one, and counts the
    /// order at a third one if there are three.
    fn order(rng: &mut StdRng, participants: &[String]) -> Vec<Step> {
        let places: Vec<_> = participants.sample(rng, 3).collect();
        let (goods, customer) = (rng.random_range(0..GOODS), rng.random_range(0..CUSTOMERS));
        let pieces = rng.random_range(1..=5);
        let price = 100 + goods;
        let at = |role: usize| places[role % places.len()];
        vec![
            number(at(0), "stock/", goods, Action::Add(-pieces)),
            number(at(1), "charged/", customer, Action::Add(pieces * price)),
            number(at(2), "orders/", customer, Action::Add(1)),
        ]
    }

    /// Appends to some lists and reads others.
    fn appends(&self, rng: &mut StdRng, participants: &[String]) -> Vec<Step> {
        let generation = self.generation.load(Ordering::Relaxed);
        let keys = Self::lists(generation);
        let all: Vec<_> = participants
            .iter()
            .flat_map(|at| keys.iter().map(move |key| (at, key)))
            .collect();
        let count = rng.random_range(2..=4);
        let chosen = all.sample(rng, count);
        let mut step = |(at, key): &(&String, &String)| Step {
            at: (*at).clone(),
            key: (*key).clone(),
            action: match rng.random_bool(0.5) {
                true => Action::Append(self.element.fetch_add(1, Ordering::Relaxed) + 1),
                false => Action::ReadList,
            },
        };
        let chosen: Vec<_> = chosen.collect();
        chosen.into_iter().map(&mut step).collect()
    }
}

fn number(at: &str, prefix: &str, key: i64, action: Action) -> Step {
    Step {
        at: at.to_owned(),
        key: format!("{prefix}{key}"),
        action,
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;

    use super::*;

    #[test]
    fn the_same_seed_gives_the_same_transactions() {
        let ten = || {
            let workloads = Workloads::new(["a", "b", "c"].map(str::to_owned).to_vec(), Vec::new());
            let mut rng = StdRng::seed_from_u64(7);
            (0..10)
                .map(|_| workloads.next(&mut rng))
                .collect::<Vec<_>>()
        };
        assert_eq!(ten(), ten());
    }

    #[test]
    fn a_transfer_is_between_two_participants_and_keeps_the_sum() {
        let workloads = Workloads::new(["a", "b", "c"].map(str::to_owned).to_vec(), Vec::new());
        let mut rng = StdRng::seed_from_u64(1);
        for _ in 0..100 {
            let steps = Workloads::transfer(&mut rng, &workloads.participants);
            let sum: i64 = steps
                .iter()
                .map(|step| match step.action {
                    Action::Add(delta) => delta,
                    _ => 0,
                })
                .sum();
            assert_eq!((steps.len(), sum), (2, 0));
            assert_ne!(steps[0].at, steps[1].at);
        }
    }
}
