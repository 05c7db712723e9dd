//! Writes the answers of the receivers into the table. The next message of a key is sent only when the confirmation of the
//! one before it is durable. So a crash repeats only the last message of each key.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use triumvir_messages::records::Undelivered;
use triumvir_wire::v1::{DeliverResponse, DeliveryResult};

use super::lane::Id;
use super::{Attempt, Courier, check, next_of};
use crate::notes::{Changes, Notes, storable};
use crate::part::{self, Head};
use crate::table::{Answer, Range, Row, State, Table};

/// How often locked rows are looked at.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// What is to be written, by row: the number of a message, its receiver, and what has happened.
pub(super) type Facts = BTreeMap<i64, Vec<(u32, String, Fact)>>;

pub(super) enum Fact {
    /// With the time of its row, if that has no other message.
    Confirmed(Option<i64>),
    /// With the answer.
    Failed(String),
    /// The retries end, with the receiver's last answer.
    Ended(String),
}

impl Courier {
    /// Takes the answers that have come, and writes them. Returns how many rows are delivered now, and why the adapter has
    /// failed, if it has.
    pub(crate) async fn record(&mut self, table: &impl Table) -> Answer<(usize, Option<String>)> {
        let mut failure = None;
        let more = std::iter::from_fn(|| self.attempts.try_join_next()).flatten();
        let ended: Vec<_> = std::mem::take(&mut self.ended)
            .into_iter()
            .chain(more)
            .collect();
        for Attempt {
            id,
            receiver,
            only_of,
            answer,
        } in ended
        {
            let lane = self.lanes.entry(receiver.clone()).or_default();
            match answer {
                Ok(answer) if answer.result() != DeliveryResult::Unsent => {
                    self.note((id, only_of), &receiver, answer)
                }
                unsent => {
                    lane.ahead = 0;
                    lane.queue.put_back(id);
                    failure = unsent.err().or(failure);
                }
            }
        }
        let delivered = self.write_unlocked(table).await?;
        self.survey.watch(self.bad.tally);
        Ok((delivered, failure))
    }

    /// An operator who edits a row in an open transaction must not hold the other rows up. A write waits for such a row
    /// once. Its facts then stay in memory until it is free.
    async fn write_unlocked(&mut self, table: &impl Table) -> Answer<usize> {
        let (locked, next_look) = &mut self.locked;
        if !locked.is_empty() && Instant::now() >= *next_look {
            let ids = Vec::from_iter(locked.iter().copied());
            *locked = table.locked(&self.at, State::Waiting, &ids).await?;
            *next_look = Instant::now() + LOOK_EVERY;
        }
        let why = match self.write(table).await {
            Ok(delivered) => return Ok(delivered),
            Err(why) => why,
        };
        match table
            .locked(&self.at, State::Waiting, &self.unwritten())
            .await
        {
            Ok(locked) if !locked.is_empty() => {
                self.locked.0.extend(locked);
                self.write(table).await
            }
            _ => Err(why),
        }
    }

    fn unwritten(&self) -> Vec<i64> {
        let all = self.facts.keys().copied();
        all.filter(|id| !self.locked.0.contains(id)).collect()
    }

    /// Returns how many rows are delivered.
    async fn write(&mut self, table: &impl Table) -> Answer<usize> {
        let mut delivered = self.retire_simple_rows(table).await?;
        let (at, ids) = (self.at.clone(), self.unwritten());
        let (mut range, mut rest) = (Range::all(&at, State::Waiting), &ids[..]);
        while let Some(rows) = next_of(table, &mut range, &ids).await? {
            let mut changes = Changes::default();
            for row in &rows {
                delivered += usize::from(self.apply(row, &mut changes));
            }
            let written = changes.write(table, &at, State::Waiting).await;
            written.inspect_err(|_| self.survey.doubt())?;
            let done;
            (done, rest) = rest.split_at(rest.partition_point(|id| *id <= range.after));
            done.iter().for_each(|id| self.release(*id));
        }
        Ok(delivered)
    }

    /// Most rows have one message, and need not be read for its confirmation. Returns their number.
    async fn retire_simple_rows(&mut self, table: &impl Table) -> Answer<usize> {
        let (mut changes, mut ids) = (Changes::default(), Vec::new());
        for id in self.unwritten() {
            if let [(_, _, Fact::Confirmed(Some(created)))] = self.facts[&id][..] {
                changes.retire(id, created);
                ids.push(id);
            }
        }
        changes.write(table, &self.at, State::Waiting).await?;
        ids.iter().for_each(|id| self.release(*id));
        Ok(ids.len())
    }

    fn note(&mut self, (id, only_of): (Id, Option<i64>), name: &str, answer: DeliverResponse) {
        let mut add = |(row, number): Id, fact| {
            let facts = self.facts.entry(row).or_default();
            facts.push((number, name.to_owned(), fact));
        };
        let (result, why) = (answer.result(), storable(&answer.why));
        let failure = match result {
            DeliveryResult::Confirmed => return add(id, Fact::Confirmed(only_of)),
            DeliveryResult::Down => Undelivered::away(answer.why),
            _ => Undelivered::refused(answer.why),
        };
        let failure = failure.retry_after(Duration::from_millis(answer.retry_after_millis));
        let lane = self.lanes.entry(name.to_owned()).or_default();
        lane.queue.fail(id, &failure);
        if result == DeliveryResult::Down {
            lane.ahead = 0;
        }
        lane.shed(id);
        let since = lane.failure.take().map(|(since, _)| since);
        lane.failure = Some((since.unwrap_or_else(Instant::now), failure.why().to_owned()));
        add(id, Fact::Failed(why.clone()));
        let overdue = match result {
            DeliveryResult::Unusable => vec![id],
            _ => lane.queue.overdue(id, self.link.retry_for()),
        };
        for id in overdue {
            lane.queue.give_up(id);
            lane.shed(id);
            add(id, Fact::Ended(why.clone()));
        }
    }

    /// Adds the facts about `row` to its notes. Returns whether it is delivered.
    fn apply(&mut self, row: &Row, changes: &mut Changes) -> bool {
        let (heads, mut notes) = (part::heads(row), Notes::of(row).unwrap_or_default());
        self.partly_bad = self.partly_bad.saturating_sub(notes.is_partly_bad().into());
        for (number, name, fact) in self.facts.get(&row.id).into_iter().flatten() {
            let (Fact::Failed(answer) | Fact::Ended(answer)) = fact else {
                notes.confirmed.insert(*number, row.now / 1000);
                continue;
            };
            let failed = notes.failed.entry(name.clone()).or_default();
            failed.answer.clone_from(answer);
            failed.attempts += u32::from(matches!(fact, Fact::Failed(_)));
            failed.ended |= matches!(fact, Fact::Ended(_));
        }
        if let Err(cause) = check(row, &heads) {
            notes.spoil(&cause);
            changes.mark(row, State::Bad, Some(notes.text()));
            self.survey.demand();
            return false;
        }
        // No lane knows of a receiver that somebody has written into the part.
        let is_known =
            |head: &Head| !notes.is_open(head) || notes.receivers().any(|name| name == head.to);
        if !heads.iter().all(is_known) {
            self.survey.demand();
        }
        for head in &heads {
            if notes.is_open(head) && notes.has_ended(&head.to) {
                self.bad.hold_waiting(head, row.id);
            }
        }
        self.conclude(row, &heads, &mut notes, changes);
        notes.receivers().next().is_none()
    }

    /// Lets the lanes go on behind a row whose facts are written, or that is gone.
    fn release(&mut self, row: i64) {
        for (number, name, fact) in self.facts.remove(&row).unwrap_or_default() {
            let (lane, id) = (self.lanes.entry(name).or_default(), (row, number));
            match fact {
                Fact::Confirmed(_) => {
                    lane.queue.confirm(id);
                    lane.ahead += 1;
                }
                Fact::Ended(_) => {}
                Fact::Failed(_) => continue,
            }
            lane.end(id);
        }
    }
}
