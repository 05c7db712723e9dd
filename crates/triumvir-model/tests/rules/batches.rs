//! Checks the rules by which a broker gets each message of the outbox once, in batches with a receipt
//! (`triumvir_messages::records`). Holders lose the journal without noticing, and requests arrive at any later time.

use std::collections::BTreeSet;

use stateright::{Checker as _, Model, Property};

const MESSAGES: u8 = 3;
const HOLDERS: usize = 2;
const CONNECTIONS: u8 = 4;

const ONCE: &str = "the broker has each message at most once, and in order";
const KEPT: &str = "a message leaves the outbox only if the broker has it";
const DONE: &str = "all messages are published after a batch was in doubt";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Rule {
    /// The journal has a batch before the broker gets it.
    WriteFirst,
    /// A connection shuts out all former ones.
    Fence,
    /// A batch in doubt is sent again only if the broker lacks its receipt.
    Ask,
    /// A holder writes to the journal between each connection and its first batch, also if that is a repetition.
    WriteAfterConnecting,
    /// No receipt is used twice.
    NewReceipt,
}

/// The first `published` messages have left the outbox. The `open` ones after them are in doubt.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
struct Journal {
    published: u8,
    open: u8,
    receipt: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Step {
    Down,
    Connected,
    /// It knows whether the open batch is stored.
    Knows(bool),
    Written,
    Sent,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Holder {
    journal: Journal,
    connection: u8,
    step: Step,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct State {
    journal: Journal,
    /// Only the last one can write to the journal.
    holders: Vec<Holder>,
    /// Batches on their way, each with its connection.
    requests: BTreeSet<(u8, Journal)>,
    connections: u8,
    receipt: u8,
    stored: Vec<u8>,
    was_in_doubt: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    TakeOver,
    /// Also after a timeout at any step.
    Connect(usize),
    Ask(usize),
    /// Confirms the stored batch, and opens one with so many messages.
    Write(usize, u8),
    Send(usize),
    Arrive(u8, Journal),
}

struct Batches {
    without: Option<Rule>,
}

impl Batches {
    fn keeps(&self, rule: Rule) -> bool {
        self.without != Some(rule)
    }

    fn write(&self, state: &mut State, at: usize, open: u8) -> Option<()> {
        let Holder {
            journal: old, step, ..
        } = state.holders[at];
        let is_stored = step == Step::Knows(true);
        let published = old.published + if is_stored { old.open } else { 0 };
        let receipt = if self.keeps(Rule::NewReceipt) {
            old.receipt + 1
        } else {
            1
        };
        let mut new = Journal {
            published,
            open,
            receipt,
        };
        if published + open > MESSAGES || (open == 0 && old.open == 0) {
            return None;
        } else if !self.keeps(Rule::WriteAfterConnecting) && !is_stored && old.open > 0 && open > 0
        {
            new = old;
        } else if at + 1 == state.holders.len() {
            let open = if self.keeps(Rule::WriteFirst) {
                open
            } else {
                0
            };
            state.journal = Journal { open, ..new };
        } else {
            return None;
        }
        let holder = &mut state.holders[at];
        holder.journal = new;
        holder.step = if open == 0 {
            Step::Knows(false)
        } else {
            Step::Written
        };
        Some(())
    }

    fn arrive(&self, state: &mut State, connection: u8, batch: Journal) {
        state.requests.remove(&(connection, batch));
        if connection == state.connections || !self.keeps(Rule::Fence) {
            state
                .stored
                .extend(batch.published..batch.published + batch.open);
            state.receipt = batch.receipt;
            let mut holders = state.holders.iter_mut();
            if let Some(holder) = holders.find(|one| one.connection == connection) {
                holder.step = Step::Knows(true);
            }
        }
    }
}

impl Model for Batches {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend((state.holders.len() < HOLDERS).then_some(Action::TakeOver));
        let requests = state.requests.iter();
        actions.extend(requests.map(|(connection, batch)| Action::Arrive(*connection, *batch)));
        for (at, holder) in state.holders.iter().enumerate() {
            actions.extend((state.connections < CONNECTIONS).then_some(Action::Connect(at)));
            match holder.step {
                Step::Connected => actions.push(Action::Ask(at)),
                Step::Knows(_) => actions.extend((0..=2).map(|open| Action::Write(at, open))),
                Step::Written => actions.push(Action::Send(at)),
                Step::Down | Step::Sent => {}
            }
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut state = state.clone();
        match action {
            Action::TakeOver => state.holders.push(Holder {
                journal: state.journal,
                connection: 0,
                step: Step::Down,
            }),
            Action::Connect(at) => {
                state.connections += 1;
                if self.keeps(Rule::Fence) {
                    // They would have no effect.
                    state.requests.clear();
                }
                let holder = &mut state.holders[at];
                (holder.connection, holder.step) = (state.connections, Step::Connected);
            }
            Action::Ask(at) => {
                let holder = &mut state.holders[at];
                let is_stored = self.keeps(Rule::Ask) && state.receipt == holder.journal.receipt;
                holder.step = Step::Knows(is_stored);
                state.was_in_doubt |= holder.journal.open > 0;
            }
            Action::Write(at, open) => self.write(&mut state, at, open)?,
            Action::Send(at) => {
                let holder = &mut state.holders[at];
                state.requests.insert((holder.connection, holder.journal));
                holder.step = Step::Sent;
            }
            Action::Arrive(connection, batch) => self.arrive(&mut state, connection, batch),
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONCE, |_, state: &State| {
                state.stored.is_sorted_by(|one, next| one < next)
            }),
            Property::always(KEPT, |_, state: &State| {
                (0..state.journal.published).all(|message| state.stored.contains(&message))
            }),
            Property::sometimes(DONE, |_, state: &State| {
                state.was_in_doubt && state.journal.published == MESSAGES
            }),
        ]
    }
}

#[test]
fn each_message_is_stored_once() {
    let model = Batches { without: None };
    model.checker().spawn_bfs().join().assert_properties();
}

#[test]
fn each_rule_is_needed() {
    for (rule, broken) in [
        (Rule::WriteFirst, ONCE),
        (Rule::Fence, ONCE),
        (Rule::Ask, ONCE),
        (Rule::WriteAfterConnecting, ONCE),
        (Rule::NewReceipt, KEPT),
    ] {
        let until = stateright::HasDiscoveries::AnyOf([broken].into());
        let checker = Batches {
            without: Some(rule),
        }
        .checker();
        let found = checker.finish_when(until).spawn_bfs().join();
        assert!(found.discovery(broken).is_some(), "{rule:?}");
    }
}
