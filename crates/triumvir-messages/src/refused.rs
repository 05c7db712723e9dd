//! The committed messages that wait because the broker refuses them, or an earlier one for the same destination. An
//! operator sees them, and can drop them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use triumvir_participant::TxnId;

use crate::journal::Waiting;

/// The log says at most this often that messages wait, however many there are.
const LOGGED_EVERY: Duration = Duration::from_secs(60);

/// An operator sees so many transactions at once.
const LISTED_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(crate) struct Refused(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// By the message's number in the outbox: its transaction, and what the broker has answered.
    waiting: BTreeMap<u64, (TxnId, Arc<str>)>,
    /// Those of them that are refused for what they are, and not for their destination or another message.
    culprits: BTreeSet<u64>,
    /// Those of them that came in the batch of an outbox.
    merged: BTreeSet<u64>,
    /// How often each message has failed, and the last answer. That begins before the message counts as waiting.
    failures: BTreeMap<u64, (u32, Arc<str>)>,
    /// Those whose retries have ended.
    given_up: BTreeSet<u64>,
    /// Those that an operator has retried since the publisher has last asked.
    retried: Vec<u64>,
    /// When the log has named them, and how many there were.
    logged: Option<(Instant, usize)>,
}

/// How operators see a message.
#[derive(Debug)]
pub(crate) struct Standing {
    pub(crate) state: &'static str,
    pub(crate) attempts: u32,
    pub(crate) answer: String,
}

impl State {
    /// The messages of a batch have nothing to do with each other. So operators get them cause by cause: the oldest one that
    /// is refused itself, or else all that wait for the same as the oldest one.
    fn share(&self, txn: TxnId) -> Vec<u64> {
        let own = || {
            self.waiting
                .iter()
                .take(LISTED_MAX)
                .filter(|(_, (of, _))| *of == txn)
        };
        if let Some((culprit, _)) = own().find(|(number, _)| self.culprits.contains(number)) {
            return vec![*culprit];
        }
        let oldest = own().next().map(|(_, entry)| entry);
        own()
            .filter(|(_, entry)| Some(*entry) == oldest)
            .map(|(number, _)| *number)
            .collect()
    }
}

impl Refused {
    pub(crate) fn add(&self, one: &Waiting, waits_for: Arc<str>) {
        let mut state = self.lock();
        state.waiting.insert(one.number, (one.txn(), waits_for));
        state.merged.extend(one.is_merged().then_some(one.number));
    }

    pub(crate) fn count_failure(&self, number: u64, answer: &str) {
        let mut state = self.lock();
        let attempts = state.failures.get(&number).map_or(0, |(count, _)| *count);
        state.failures.insert(number, (attempts + 1, answer.into()));
    }

    pub(crate) fn give_up(&self, one: &Waiting, answer: &str) {
        let waits_for = format!(
            "an operator: the retries to {} have ended: {answer}",
            one.message.to
        );
        self.add(one, waits_for.into());
        self.lock().given_up.insert(one.number);
    }

    pub(crate) fn standing(&self, number: u64) -> Standing {
        let state = self.lock();
        let failure = state.failures.get(&number);
        let waits_for = state.waiting.get(&number).map(|(_, waits_for)| waits_for);
        let answer = failure.map(|(_, answer)| answer).or(waits_for);
        Standing {
            state: match answer {
                _ if state.given_up.contains(&number) => "bad",
                Some(_) => "waiting",
                None => "ready",
            },
            attempts: failure.map_or(0, |(count, _)| *count),
            answer: answer.map(ToString::to_string).unwrap_or_default(),
        }
    }

    /// An operator wants these messages to be sent now.
    pub(crate) fn retry(&self, numbers: Vec<u64>) {
        let mut state = self.lock();
        for number in &numbers {
            state.given_up.remove(number);
        }
        state.retried.extend(numbers);
    }

    pub(crate) fn take_retried(&self) -> Vec<u64> {
        std::mem::take(&mut self.lock().retried)
    }

    /// Notes that `one` itself is the cause, or no longer.
    pub(crate) fn blame(&self, one: &Waiting, is_culprit: bool) {
        let culprits = &mut self.lock().culprits;
        match is_culprit {
            true => culprits.insert(one.number),
            false => culprits.remove(&one.number),
        };
    }

    /// The numbers of the messages that an operator drops from a batch of an outbox. See [`State::share`].
    pub(crate) fn share(&self, txn: TxnId) -> Vec<u64> {
        self.lock().share(txn)
    }

    /// These messages have left the outbox, or no longer wait for an operator.
    pub(crate) fn remove(&self, ended: &[Waiting]) {
        let mut state = self.lock();
        for one in ended {
            state.waiting.remove(&one.number);
            state.culprits.remove(&one.number);
            state.merged.remove(&one.number);
            state.failures.remove(&one.number);
            state.given_up.remove(&one.number);
        }
    }

    /// What each transaction with such a message waits for. The oldest ones, if there are very many.
    pub(crate) fn all(&self) -> BTreeMap<TxnId, String> {
        let state = self.lock();
        let all = state.waiting.values().take(LISTED_MAX);
        let mut all: BTreeMap<_, _> = all
            .map(|(txn, waits_for)| (*txn, waits_for.to_string()))
            .collect();
        let merged = state.merged.iter().take(LISTED_MAX);
        let batches: BTreeSet<_> = merged
            .filter_map(|number| Some(state.waiting.get(number)?.0))
            .collect();
        for (txn, text) in all.iter_mut().filter(|(txn, _)| batches.contains(txn)) {
            let share = state.share(*txn);
            if let Some((_, waits_for)) = share.first().map(|first| &state.waiting[first]) {
                let count = share.len();
                *text = format!(
                    "{waits_for} (a batch of an outbox; messages with this cause: {count})"
                );
            }
        }
        all
    }

    /// What the oldest one waits for.
    pub(crate) fn first(&self) -> Option<String> {
        let state = self.lock();
        let first = state.waiting.values().next();
        first.map(|(_, waits_for)| waits_for.to_string())
    }

    /// Raises one alarm for all messages, if their number has changed.
    pub(crate) fn report(&self) {
        let State {
            waiting, logged, ..
        } = &mut *self.lock();
        let (count, now) = (waiting.len(), Instant::now());
        let Some((_, (txn, waits_for))) = waiting.first_key_value() else {
            // The next one is news again.
            *logged = logged.map(|(at, _)| (at, 0));
            return;
        };
        let is_known = |(at, logged)| count == logged || now < at + LOGGED_EVERY;
        if !logged.is_some_and(is_known) {
            tracing::error!(
                waiting = count,
                first = %txn,
                %waits_for,
                "ALARM: the broker refuses a committed message; it is retried"
            );
            *logged = Some((now, count));
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}
