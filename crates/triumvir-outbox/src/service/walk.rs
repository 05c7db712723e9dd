//! Goes through the rows that a request selects, page by page. A long walk takes several calls.
//!
//! Each webhook of a row has a state of its own. So a row that waits for one receiver is also found as bad or as sent.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;
use triumvir_messages::selection::{self, ROWS_MAX};
use triumvir_wire::{Code, Failure, v1};

use crate::notes::{HAS_CONFIRMED, HAS_ENDED, Notes};
use crate::part::{self, Head};
use crate::table::{Answer, FIRST, Filter, Range, Row, State, Table, next_page};

/// After this time, a call answers with what it has, so that it ends before the caller gives up.
const TIME_MAX: Duration = Duration::from_secs(2);

pub(super) struct Walk {
    /// The destinations and states of the rows that are left, and how far the first one has come.
    stretches: VecDeque<(String, State)>,
    after: Option<i64>,
    /// The states of the messages that are selected.
    wanted: Vec<State>,
    filter: v1::OutboxFilter,
    patterns: Vec<String>,
    until: Instant,
}

/// A row, with the messages that the request selects.
pub(super) struct Found {
    pub(super) row: Row,
    pub(super) notes: Option<Notes>,
    pub(super) heads: Vec<Head>,
    /// The indexes of those messages, with their states.
    selected: Vec<(usize, State)>,
    /// Whether it has no other message that is still to be delivered, or that is kept in a row that is sent.
    pub(super) is_whole: bool,
}

impl Found {
    pub(super) fn selected(&self) -> impl Iterator<Item = (&Head, State)> {
        (self.selected.iter()).map(|(at, state)| (&self.heads[*at], *state))
    }
}

impl Walk {
    /// `destinations` has the name of each, and whether it takes webhooks.
    pub(super) fn new(
        mut destinations: Vec<(String, bool)>,
        states: &str,
        filter: Option<v1::OutboxFilter>,
        resume: &str,
    ) -> Result<Self, Failure> {
        let read = |field| {
            let words = selection::states(field)?.into_iter();
            Ok::<Vec<_>, Failure>(words.filter_map(State::of).collect())
        };
        let (wanted, order) = (read(states)?, read("all,sent")?);
        destinations.sort_unstable();
        let mut stretches = VecDeque::new();
        for (at, has_receivers) in destinations {
            let has_parts = |state: &State| match state {
                State::Waiting => wanted.contains(&State::Bad) || wanted.contains(&State::Sent),
                State::Bad => wanted.contains(&State::Sent),
                _ => false,
            };
            let needed =
                |state: &&State| wanted.contains(state) || has_receivers && has_parts(state);
            stretches.extend(
                order
                    .iter()
                    .filter(needed)
                    .map(|state| (at.clone(), *state)),
            );
        }
        let mut after = None;
        if !resume.is_empty() {
            let wrong = |_| Failure::new(Code::Malformed, "resume is not from a response");
            let (at, word, id): (String, String, _) =
                serde_json::from_str(resume).map_err(wrong)?;
            let rank = |word: &str| order.iter().position(|state| state.word() == word);
            stretches.retain(|(own, state)| (own, rank(state.word())) >= (&at, rank(&word)));
            let is_same = |(own, state): &&(String, State)| *own == at && state.word() == word;
            after = stretches.front().filter(is_same).and(id);
        }
        let filter = filter.unwrap_or_default();
        let to = Some(&filter.to).filter(|to| !to.is_empty());
        let fields = [("to", to), ("key", filter.key.as_ref())].into_iter();
        let patterns = fields.filter_map(|(name, value)| Some(part::pattern(name, value?)));
        Ok(Self {
            stretches,
            after,
            wanted,
            patterns: patterns.collect(),
            filter,
            until: Instant::now() + TIME_MAX,
        })
    }

    /// The destination and the state of the next page. `None` at the end.
    pub(super) fn place(&self) -> Option<(String, State)> {
        self.stretches.front().cloned()
    }

    /// What the next call goes on with, if it is time to answer.
    pub(super) fn pause(&self) -> Option<String> {
        let (at, state) = self.stretches.front()?;
        let place = || serde_json::json!([at, state.word(), self.after]).to_string();
        (Instant::now() >= self.until).then(place)
    }

    /// Leaves the other rows with this destination and state out.
    pub(super) fn skip(&mut self) {
        self.stretches.pop_front();
        self.after = None;
    }

    /// Some of the next rows among `ids`, or among all. Those up to the id `after` are left out.
    pub(super) async fn page(
        &mut self,
        table: &impl Table,
        (ids, after): (&[i64], Option<i64>),
        limit: usize,
    ) -> Answer<Vec<Found>> {
        let Some((at, state)) = self.place() else {
            return Ok(Vec::new());
        };
        let (at, after) = (&*at, self.after.or(after).unwrap_or(FIRST));
        let mut range = Range { at, state, after };
        let error_has = match [state, State::Bad, State::Sent].map(|one| self.wanted.contains(&one))
        {
            [false, true, false] => HAS_ENDED,
            [false, false, true] => HAS_CONFIRMED,
            _ => "",
        };
        let filter = Filter {
            up_to: None,
            ids,
            error_has,
            part_has: &self.patterns,
        };
        let is_exact = self.patterns.is_empty() && self.wanted.contains(&state);
        let limit = if is_exact { limit } else { ROWS_MAX };
        let Some(rows) = next_page(table, &mut range, filter, limit).await? else {
            self.skip();
            return Ok(Vec::new());
        };
        self.after = Some(range.after);
        let found = rows.into_iter().map(|row| self.select(row, state));
        Ok(found
            .filter(|one| !one.selected.is_empty() || is_exact && one.heads.is_empty())
            .collect())
    }

    fn select(&self, row: Row, of_row: State) -> Found {
        let (heads, notes) = (part::heads(&row), Notes::of(&row));
        let (mut selected, mut is_whole) = (Vec::new(), true);
        for (at, head) in heads.iter().enumerate() {
            let state = (notes.as_ref()).map_or(Some(of_row), |notes| notes.state_of(head, of_row));
            let Some(state) = state else { continue };
            if self.wanted.contains(&state)
                && selection::selects(&self.filter, &head.to, head.key.as_deref())
            {
                selected.push((at, state));
            } else if state != State::Sent || of_row == State::Sent {
                is_whole = false;
            }
        }
        Found {
            row,
            notes,
            heads,
            selected,
            is_whole,
        }
    }
}
