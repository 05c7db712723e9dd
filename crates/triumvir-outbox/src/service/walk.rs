//! Goes through the rows that a request selects, page by page. A long walk takes several calls.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;
use triumvir_messages::selection::{self, ROWS_MAX};
use triumvir_wire::{Code, Failure, v1};

use crate::notes::Notes;
use crate::part::{self, Head};
use crate::table::{Answer, FIRST, Filter, Range, Row, State, Table, next_page};

/// After this time, a call answers with what it has, so that it ends before the caller gives up.
const TIME_MAX: Duration = Duration::from_secs(2);

pub(super) struct Walk {
    /// The destinations and states that are left, and how far the first one has come.
    stretches: VecDeque<(String, State)>,
    after: Option<i64>,
    filter: v1::OutboxFilter,
    patterns: Vec<String>,
    until: Instant,
}

/// A row, with the messages that the request selects.
pub(super) struct Found {
    pub(super) row: Row,
    pub(super) notes: Option<Notes>,
    pub(super) heads: Vec<Head>,
    /// The indexes of those messages.
    selected: Vec<usize>,
    /// Whether it has no other message that is still to be delivered.
    pub(super) is_whole: bool,
}

impl Found {
    pub(super) fn selected(&self) -> impl Iterator<Item = &Head> {
        self.selected.iter().map(|at| &self.heads[*at])
    }
}

impl Walk {
    pub(super) fn new(
        destinations: &[String],
        states: &str,
        filter: Option<v1::OutboxFilter>,
        resume: &str,
    ) -> Result<Self, Failure> {
        let states = selection::states(states)?.into_iter().filter_map(State::of);
        let mut destinations = destinations.to_vec();
        destinations.sort_unstable();
        let each = |at: &String| {
            let at = at.clone();
            states.clone().map(move |state| (at.clone(), state))
        };
        let (mut stretches, mut after) = (
            destinations.iter().flat_map(each).collect::<VecDeque<_>>(),
            None,
        );
        if !resume.is_empty() {
            let wrong = || Failure::new(Code::Malformed, "resume is not from a response");
            let place = serde_json::from_str(resume).map_err(|_| wrong())?;
            let (at, word, id): (String, String, Option<i64>) = place;
            let rank = |wanted: &str| states.clone().position(|state| state.word() == wanted);
            stretches.retain(|(own, state)| (own, rank(state.word())) >= (&at, rank(&word)));
            after = id.filter(|_| stretches.front().is_some_and(|(own, _)| *own == at));
        }
        let filter = filter.unwrap_or_default();
        let to = Some(&filter.to).filter(|to| !to.is_empty());
        let fields = [("to", to), ("key", filter.key.as_ref())].into_iter();
        let patterns = fields.filter_map(|(name, value)| Some(part::pattern(name, value?)));
        Ok(Self {
            stretches,
            after,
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
        let filter = Filter {
            ids,
            part_has: &self.patterns,
            ..Filter::default()
        };
        let limit = if self.patterns.is_empty() {
            limit
        } else {
            ROWS_MAX
        };
        let Some(rows) = next_page(table, &mut range, filter, limit).await? else {
            self.skip();
            return Ok(Vec::new());
        };
        self.after = Some(range.after);
        Ok(rows
            .into_iter()
            .filter_map(|row| self.select(row, state))
            .collect())
    }

    fn select(&self, row: Row, state: State) -> Option<Found> {
        let (heads, notes) = (part::heads(&row), Notes::of(&row));
        let counts = |head: &Head| match &notes {
            Some(notes) if state == State::Sent => !notes.dropped.contains(&head.number),
            notes => notes.as_ref().is_none_or(|notes| notes.is_open(head)),
        };
        let open = (0..heads.len()).filter(|at| counts(&heads[*at]));
        let is_selected = |at: &usize| {
            selection::selects(&self.filter, &heads[*at].to, heads[*at].key.as_deref())
        };
        let (selected, others): (Vec<_>, Vec<_>) = open.partition(is_selected);
        (self.patterns.is_empty() || !selected.is_empty()).then_some(Found {
            row,
            notes,
            heads,
            selected,
            is_whole: others.is_empty(),
        })
    }
}
