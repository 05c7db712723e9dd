//! The transactions that have not ended, and for whom they wait. The cluster knows those that it was asked to commit. Only
//! the participants know what is prepared, and not asked for.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use triumvir_terminal::view;
use triumvir_wire::v1::{Decision, PreparedTransaction, State, TransactionSummary, WaitingSession};

use super::Participant;
use crate::words::{age, list};

/// Younger ones are in normal progress.
const YOUNG: Duration = Duration::from_secs(3);

/// A transaction that has not ended.
#[derive(Clone, Debug)]
pub(crate) struct Waiting {
    /// Its id, or the name under which it is prepared.
    pub(crate) txn: String,
    pub(crate) has_id: bool,
    pub(crate) age: Duration,
    /// How it will end: `committed`, `aborted`, `open`, or `not known` if the cluster does not wait for it.
    pub(crate) end: &'static str,
    pub(crate) cause: Cause,
    /// The tables of which it locks rows, by participant. Nobody knows them while the participant is away.
    pub(crate) locks: Vec<(String, BTreeSet<String>)>,
    /// The sessions of databases that wait behind it, with the participant.
    pub(crate) behind: Vec<(String, WaitingSession)>,
    /// Whether a participant that could know more of them is away.
    pub(crate) more_behind: bool,
    /// When it is undone unless its application asks to commit it, if that is known.
    pub(crate) undone_in: Option<Duration>,
}

/// For whom a transaction waits.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Cause {
    /// Only a person can decide how it ends at this participant, for this reason.
    Person(String, String),
    /// A participant that is away.
    Away(String),
    /// Its application has prepared it, and has not asked to commit.
    Application,
    /// Participants that are connected.
    Progress(Vec<String>),
}

/// What is known of one transaction.
#[derive(Default)]
struct Known {
    listed: Option<TransactionSummary>,
    prepared: Vec<(String, PreparedTransaction)>,
}

pub(super) fn combine(
    open: Vec<TransactionSummary>,
    prepared: Vec<(String, PreparedTransaction)>,
    participants: &[Participant],
) -> Vec<Waiting> {
    let mut all: BTreeMap<String, Known> = BTreeMap::new();
    for one in open {
        let txn = view::txn_text(&one.txn);
        all.entry(txn).or_default().listed = Some(one);
    }
    for (participant, one) in prepared {
        let key = match one.txn.is_empty() {
            true => one.name.clone(),
            false => view::txn_text(&one.txn),
        };
        all.entry(key)
            .or_default()
            .prepared
            .push((participant, one));
    }
    let is_away = |name: &String| {
        participants
            .iter()
            .any(|one| one.name == *name && !one.is_connected())
    };
    let mut waiting: Vec<_> = all
        .into_iter()
        .map(|(txn, known)| known.waiting(txn, is_away))
        .filter(|one| one.age >= YOUNG)
        .collect();
    waiting.sort_by_key(|one| std::cmp::Reverse(one.age));
    waiting
}

impl Waiting {
    /// What it locks, as text.
    pub(crate) fn locked(&self) -> String {
        let place = |(at, tables): &(String, BTreeSet<String>)| match tables.is_empty() {
            true => format!("rows in {at}"),
            false => {
                let tables: Vec<_> = tables.iter().collect();
                format!("rows of {} in {at}", list(&tables))
            }
        };
        let places: Vec<_> = self.locks.iter().map(place).collect();
        places.join("; ")
    }

    /// How many sessions wait behind it, as text.
    pub(crate) fn waiters(&self) -> String {
        match (self.behind.len(), self.more_behind) {
            (0, true) => "not known".to_owned(),
            (some, true) => format!("{some} or more"),
            (some, false) => some.to_string(),
        }
    }

    /// When the last of these transactions is undone if no commit request comes.
    pub(crate) fn undone<'a>(some: impl IntoIterator<Item = &'a Self>) -> String {
        let last = some.into_iter().filter_map(|one| one.undone_in).max();
        last.map_or("after a while".to_owned(), |left| {
            format!("within {}", age(left + Duration::from_secs(1)))
        })
    }

    /// How long, as text.
    pub(crate) fn waited(&self) -> String {
        age(self.age)
    }
}

impl Known {
    fn waiting(self, txn: String, is_away: impl Fn(&String) -> bool) -> Waiting {
        let ages = self.prepared.iter().map(|(_, one)| one.age_millis);
        let ages = ages.chain(self.listed.iter().map(|one| one.age_millis));
        let age = Duration::from_millis(ages.max().unwrap_or_default());
        let waits_for = self.listed.iter().flat_map(|one| one.waiting_for.clone());
        let waits_for: Vec<_> = waits_for.collect();
        let person = self.prepared.iter().find(|(_, one)| one.for_a_person);
        let cause = match (person, waits_for.iter().find(|name| is_away(name))) {
            (Some((at, one)), _) => Cause::Person(at.clone(), one.waits_for.clone()),
            (None, Some(away)) => Cause::Away(away.clone()),
            (None, None) if self.is_unasked() => Cause::Application,
            (None, None) => Cause::Progress(waits_for.clone()),
        };
        let behind = self.prepared.iter().flat_map(|(at, one)| {
            let sessions = one.waiting.iter();
            sessions.map(|session| (at.clone(), session.clone()))
        });
        let table = |lock: &String| lock.split(' ').next().unwrap_or_default().to_owned();
        let locks = self.prepared.iter().map(|(at, one)| {
            let tables = one.locks.iter().map(table);
            (at.clone(), tables.collect())
        });
        let unknown = waits_for.iter().filter(|name| is_away(name));
        let unknown: Vec<_> = unknown
            .map(|name| (name.clone(), BTreeSet::new()))
            .collect();
        let not_told = self.prepared.iter().any(|(_, one)| one.waiting_unknown);
        let more_behind = not_told || !unknown.is_empty();
        let undone = self
            .prepared
            .iter()
            .filter_map(|(_, one)| one.undone_in_millis);
        let locks = locks.chain(unknown).collect();
        Waiting {
            has_id: triumvir_terminal::view::parse_txn(&txn).is_ok(),
            txn,
            age,
            end: self.end(),
            behind: behind.collect(),
            more_behind,
            undone_in: undone.max().map(Duration::from_millis),
            cause,
            locks,
        }
    }

    /// Whether an application has prepared it, and the cluster knows nothing of it.
    fn is_unasked(&self) -> bool {
        let mut prepared = self.prepared.iter();
        self.listed.is_none() && prepared.any(|(_, one)| one.undone_in_millis.is_some())
    }

    fn end(&self) -> &'static str {
        let Some(listed) = &self.listed else {
            return if self.is_unasked() {
                "open"
            } else {
                "not known"
            };
        };
        let decided = listed.outcome.as_ref().map(|outcome| outcome.decision());
        match (decided, listed.state()) {
            (Some(Decision::Commit), _) | (_, State::Committed) => "committed",
            (Some(Decision::Abort), _) | (_, State::Aborted) => "aborted",
            _ => "open",
        }
    }
}
