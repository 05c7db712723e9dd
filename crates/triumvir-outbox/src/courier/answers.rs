//! Writes the answers of the receivers into the table. The next message of a key is sent only when the confirmation of the
//! one before it is durable. So a crash repeats only the last message of each key.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use triumvir_messages::records::Undelivered;
use triumvir_wire::v1::{DeliverResponse, DeliveryResult};

use super::lane::Id;
use super::{Courier, next_of};
use crate::notes::{Changes, Notes, storable};
use crate::part;
use crate::table::{Answer, Range, Row, State, Table};

/// What is to be written, by row: the number of a message, its receiver, and what has happened.
pub(super) type Facts = BTreeMap<i64, Vec<(u32, String, Fact)>>;

pub(super) enum Fact {
    Confirmed,
    /// With the answer.
    Failed(String),
    /// The retries end, with the receiver's last answer.
    Ended(String),
}

impl Courier {
    /// Takes the answers that have come, and writes them. Returns how many rows are delivered now, and why the adapter has
    /// failed, if it has.
    pub(crate) async fn record(&mut self, table: &impl Table) -> Answer<(usize, Option<String>)> {
        let (mut failure, mut delivered) = (None, 0);
        let more = std::iter::from_fn(|| self.attempts.try_join_next()).flatten();
        let ended: Vec<_> = std::mem::take(&mut self.ended)
            .into_iter()
            .chain(more)
            .collect();
        for (id, name, answer) in ended {
            match answer {
                Ok(answer) => self.note(id, &name, answer),
                Err(why) => {
                    self.lanes.entry(name).or_default().queue.put_back(id);
                    failure = Some(why);
                }
            }
        }
        let (at, ids) = (self.at.clone(), Vec::from_iter(self.facts.keys().copied()));
        let mut range = Range::all(&at, State::Waiting);
        while let Some(rows) = next_of(table, &mut range, &ids).await? {
            let mut changes = Changes::default();
            for row in &rows {
                delivered += usize::from(self.apply(row, &mut changes));
            }
            let written = changes.write(table, &at, State::Waiting).await;
            written.inspect_err(|_| self.survey.doubt())?;
            self.release(range.after);
        }
        self.survey.watch(self.bad.tally);
        Ok((delivered, failure))
    }

    fn note(&mut self, id: Id, name: &str, answer: DeliverResponse) {
        self.link.terms = answer.terms.unwrap_or(self.link.terms);
        let mut add = |(row, number): Id, fact| {
            let facts = self.facts.entry(row).or_default();
            facts.push((number, name.to_owned(), fact));
        };
        let (result, why) = (answer.result(), storable(&answer.why));
        let failure = match result {
            DeliveryResult::Confirmed => return add(id, Fact::Confirmed),
            DeliveryResult::Down => Undelivered::away(answer.why),
            _ => Undelivered::refused(answer.why),
        };
        let failure = failure.retry_after(Duration::from_millis(answer.retry_after_millis));
        let lane = self.lanes.entry(name.to_owned()).or_default();
        lane.queue.fail(id, &failure);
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
        for (number, name, fact) in self.facts.get(&row.id).into_iter().flatten() {
            let (Fact::Failed(answer) | Fact::Ended(answer)) = fact else {
                notes.confirmed.insert(*number);
                continue;
            };
            let failed = notes.failed.entry(name.clone()).or_default();
            failed.answer.clone_from(answer);
            failed.attempts += u32::from(matches!(fact, Fact::Failed(_)));
            failed.ended |= matches!(fact, Fact::Ended(_));
        }
        for head in &heads {
            if notes.is_open(head) && notes.has_ended(&head.to) {
                self.bad.hold(head, row.id);
            }
        }
        self.conclude(row, &heads, &mut notes, changes);
        notes.to.is_empty()
    }

    /// Lets the lanes go on behind the messages whose facts are written, or whose rows are gone.
    fn release(&mut self, up_to: i64) {
        while let Some(entry) = self.facts.first_entry().filter(|one| *one.key() <= up_to) {
            let (row, facts) = entry.remove_entry();
            for (number, name, fact) in facts {
                let (lane, id) = (self.lanes.entry(name).or_default(), (row, number));
                match fact {
                    Fact::Confirmed => lane.queue.confirm(id),
                    Fact::Ended(_) => {}
                    Fact::Failed(_) => continue,
                }
                lane.end(id);
            }
        }
    }
}
