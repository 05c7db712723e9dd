//! Finds out from the table what waits for whom. That happens in each new term, and whenever the table may differ from what
//! the lanes know: operators change bad rows also with SQL, and a statement that has failed may take effect.

use std::time::Duration;

use tokio::time::Instant;

use super::{Courier, PAGE, next_of};
use crate::notes::{self, Changes, Notes};
use crate::part;
use crate::relay::compare_pause;
use crate::table::{Answer, FIRST, Filter, Range, State, Table, Tally, next_groups, next_page};

/// After this time, a statement that has failed no longer runs. It may wait for a lock on the table.
const LINGERS: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Survey {
    /// When to compare the table next. `None` if a survey is due.
    next_look: Option<Instant>,
    has_bad: bool,
    /// When to make another one in any case.
    again: Option<Instant>,
    /// Ready rows up to this id may belong before waiting ones, as a retried row does. Lanes load nothing until they wait.
    unparked: Option<i64>,
}

impl Survey {
    pub(super) fn demand(&mut self) {
        self.next_look = None;
    }

    /// Looks sooner, now that there are `bad` rows.
    pub(super) fn watch(&mut self, bad: Tally) {
        if bad.count > 0 && !std::mem::replace(&mut self.has_bad, true) {
            self.next_look = self.next_look.map(|_| Instant::now());
        }
        self.has_bad = bad.count > 0;
    }

    /// A write has failed.
    pub(super) fn doubt(&mut self) {
        (self.next_look, self.again) = (None, Some(Instant::now() + LINGERS));
    }

    /// The ready rows up to this id are parked.
    pub(super) fn reach(&mut self, id: Option<i64>) {
        (self.unparked).take_if(|last| id.is_some_and(|id| id >= *last));
    }

    pub(super) fn is_complete(&self) -> bool {
        self.unparked.is_none()
    }
}

impl Courier {
    /// Makes a survey if one is needed, and says so. Then rows may be ready that were not.
    pub(crate) async fn refresh(&mut self, table: &impl Table) -> Answer<bool> {
        let (began, at) = (Instant::now(), self.at.clone());
        if self.survey.again.take_if(|time| *time <= began).is_some() {
            self.survey.demand();
        }
        if let Some(due) = self.survey.next_look {
            let known = self.bad.tally;
            if began < due {
                return Ok(false);
            }
            let (bad, waiting) = (Range::all(&at, State::Bad), Range::all(&at, State::Waiting));
            let has_none = known.count == 0 && self.lanes.is_empty() && self.bad.is_empty();
            let is_stray = has_none && table.tally(waiting, 1).await?.count > 0;
            let is_same = !is_stray && table.tally(bad, known.count + 1).await? == known;
            if is_same && self.are_still_waiting(table).await? {
                self.survey.next_look = Some(began + compare_pause(known, began));
                return Ok(false);
            }
        }
        self.survey.demand();
        self.lanes.values_mut().for_each(super::Lane::clear);
        self.bad.clear();
        self.partly_bad = 0;
        let mut range = Range::all(&at, State::Bad);
        while let Some(rows) = next_page(table, &mut range, Filter::default(), PAGE).await? {
            for row in &rows {
                let (heads, notes) = (part::heads(row), Notes::of(row));
                self.bad.add(row, &heads, notes.as_ref());
            }
        }
        self.survey.unparked = Some(self.find_waiting(table, &at).await?);
        self.survey.next_look = Some(Instant::now() + compare_pause(self.bad.tally, began));
        Ok(true)
    }

    /// Whether the waiting rows that hold keys as bad ones do are all there.
    async fn are_still_waiting(&self, table: &impl Table) -> Answer<bool> {
        let ids = Vec::from_iter(self.bad.waiting.iter().copied());
        let (mut range, mut count) = (Range::all(&self.at, State::Waiting), 0);
        while let Some(rows) = next_of(table, &mut range, &ids).await? {
            count += rows.len();
        }
        Ok(count == ids.len())
    }

    /// Tells each lane where its rows are. Returns the highest id.
    async fn find_waiting(&mut self, table: &impl Table, at: &str) -> Answer<i64> {
        let (mut range, mut highest) = (Range::all(at, State::Waiting), FIRST);
        while let Some(groups) = next_groups(table, &mut range).await? {
            for group in &groups {
                highest = highest.max(group.ids.1);
                if notes::receivers(group).any(|(_, has_ended)| has_ended) {
                    self.partly_bad += group.count;
                }
                for (name, _) in notes::receivers(group) {
                    let lane = self.lanes.entry(name.to_owned()).or_default();
                    lane.expect(group.ids);
                }
                if notes::receivers(group).next().is_none() {
                    release(table, at, group.ids).await?;
                }
            }
        }
        Ok(highest)
    }
}

/// Makes the waiting rows among these ids ready that name no receiver, such as those of an earlier release.
async fn release(table: &impl Table, at: &str, (first, last): (i64, i64)) -> Answer<()> {
    let mut range = Range {
        after: first - 1,
        ..Range::all(at, State::Waiting)
    };
    let filter = Filter {
        up_to: Some(last),
        ..Filter::default()
    };
    while let Some(rows) = next_page(table, &mut range, filter, PAGE).await? {
        let mut changes = Changes::default();
        for row in &rows {
            match Notes::of(row) {
                Some(notes) if notes.receivers().next().is_some() => {}
                notes => changes.mark(row, State::Ready, notes.as_ref().map(Notes::text)),
            }
        }
        changes.write(table, at, State::Waiting).await?;
    }
    Ok(())
}
