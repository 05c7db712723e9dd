//! Sends the rows for webhooks. A row stays in the table until each of its receivers has confirmed it.
//!
//! A ready row first becomes waiting, with [notes](crate::notes) that name its receivers. So the next read finds only new
//! rows, however many wait. That write also proves that the row is on the standby server, and that this copy is the holder.
//! Each receiver then has a [lane] with the ids of its first rows.

mod answers;
mod lane;
mod link;
mod survey;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use triumvir_messages::queue::is_receiver;
use triumvir_wire::v1::DeliverResponse;

use self::answers::Facts;
use self::lane::{BadKeys, Id, Lane};
pub(crate) use self::link::Link;
use self::survey::Survey;
use crate::notes::{self, Changes, Notes, storable};
use crate::part::{self, Head};
use crate::table::{Answer, Filter, Range, Row, State, Table, next_page};

/// How many rows one query reads.
const PAGE: usize = 1000;

/// A larger message is not sent ahead, because it would wait in memory.
const SMALL_BYTES: usize = 64 << 10;

/// What has become of a message that was taken.
struct Attempt {
    id: Id,
    receiver: String,
    /// When its row was created, if that has no other message.
    only_of: Option<i64>,
    answer: Answer<DeliverResponse>,
}

pub(crate) struct Courier {
    at: String,
    /// The database's participant.
    database: String,
    pub(crate) link: Link,
    lanes: BTreeMap<String, Lane>,
    bad: BadKeys,
    survey: Survey,
    /// The receivers whose next message an operator has retried.
    retried: BTreeSet<String>,
    attempts: JoinSet<Attempt>,
    /// The attempts that have ended, and what is to be written about them.
    ended: Vec<Attempt>,
    facts: Facts,
    /// The rows whose facts must wait because somebody has locked them, and when to look at those again.
    locked: (BTreeSet<i64>, Instant),
    /// How many waiting rows have a message whose retries have ended.
    pub(crate) partly_bad: u64,
}

impl Courier {
    pub(crate) fn new(database: &str, at: &str, link: Link) -> Self {
        Self {
            at: at.to_owned(),
            database: database.to_owned(),
            link,
            lanes: BTreeMap::new(),
            bad: BadKeys::default(),
            survey: Survey::default(),
            retried: BTreeSet::new(),
            attempts: JoinSet::new(),
            ended: Vec::new(),
            facts: Facts::default(),
            locked: (BTreeSet::new(), Instant::now()),
            partly_bad: 0,
        }
    }

    /// An operator has changed rows, and has retried those of these receivers.
    pub(crate) fn begin_anew(&mut self, retried: &BTreeSet<String>) {
        self.survey.demand();
        self.retried.extend(retried.iter().cloned());
        for name in retried {
            if let Some(lane) = self.lanes.get_mut(name) {
                lane.queue.resume();
            }
        }
    }

    /// The last answer of each receiver at which messages wait because of one, and since when that is so.
    pub(crate) fn failures(&self) -> BTreeMap<String, (Instant, String)> {
        let failure = |(name, lane): (&String, &Lane)| Some((name.clone(), lane.failure.clone()?));
        self.lanes.iter().filter_map(failure).collect()
    }

    /// Makes ready `rows` wait for their receivers. `is_last` says that there are no further ones.
    pub(crate) async fn park(
        &mut self,
        table: &impl Table,
        rows: &[Row],
        is_last: bool,
    ) -> Answer<()> {
        let mut changes = Changes::default();
        for row in rows {
            let heads = part::heads(row);
            if let Err(cause) = check(row, &heads) {
                tracing::warn!(at = self.at, id = row.id, "a row of the outbox is bad");
                self.bad.add(row, &heads, None);
                changes.mark(row, State::Bad, Some(refusal(row, &cause)));
                continue;
            }
            let mut notes = Notes::of(row).unwrap_or_default();
            notes.begin();
            if self.conclude(row, &heads, &mut notes, &mut changes) {
                for name in notes.receivers() {
                    let lane = self.lanes.entry(name.to_owned()).or_default();
                    if lane.admits(row.id) {
                        lane.load(name, (row, &heads, &notes), &mut self.bad);
                    }
                }
            }
        }
        let written = changes.write(table, &self.at, State::Ready).await;
        written.inspect_err(|_| self.survey.doubt())?;
        let reached = rows.last().map(|row| row.id);
        self.survey
            .reach(if is_last { Some(i64::MAX) } else { reached });
        Ok(())
    }

    /// Adds to `changes` what follows from the `notes`. Returns whether the row waits.
    fn conclude(
        &mut self,
        row: &Row,
        heads: &[Head],
        notes: &mut Notes,
        changes: &mut Changes,
    ) -> bool {
        let state = notes.sum_up(heads);
        match state {
            Some(state) => changes.mark(row, state, Some(notes.text())),
            None => changes.retire(row.id, row.created),
        }
        if state == Some(State::Bad) {
            self.bad.add(row, heads, Some(notes));
        }
        let waits = state == Some(State::Waiting);
        if !waits {
            self.bad.waiting.remove(&row.id);
        }
        self.partly_bad += u64::from(waits && notes.is_partly_bad());
        waits
    }

    /// Fills the lanes that have room, and sends what their receivers can get now.
    pub(crate) async fn send(&mut self, table: &impl Table) -> Answer<()> {
        let (max, mut taken) = (self.link.in_flight_max(), BTreeMap::new());
        for (name, lane) in &mut self.lanes {
            if self.survey.is_complete() {
                lane.fill(table, &self.at, name, &mut self.bad).await?;
            }
        }
        for (name, lane) in &mut self.lanes {
            let depth = lane.depth(max);
            let ids = std::iter::from_fn(|| lane.queue.take(depth));
            taken.extend(ids.map(|id| (id, name.clone())));
        }
        let sent = self.send_taken(table, &mut taken).await;
        // The rows of the others are gone, unless the table could not be read.
        for (id, name) in taken {
            let lane = self.lanes.entry(name).or_default();
            match sent {
                Ok(()) => lane.end(id),
                Err(_) => lane.queue.put_back(id),
            }
        }
        self.lanes.retain(|_, lane| lane.tidy());
        sent
    }

    /// Reads the rows again, so that memory has only those that are on their way, and none is sent that was deleted.
    async fn send_taken(
        &mut self,
        table: &impl Table,
        taken: &mut BTreeMap<Id, String>,
    ) -> Answer<()> {
        let mut ids: Vec<_> = taken.keys().map(|(row, _)| *row).collect();
        ids.dedup();
        let (at, mut narrowed) = (self.at.clone(), BTreeSet::new());
        let mut range = Range::all(&at, State::Waiting);
        while let Some(rows) = next_of(table, &mut range, &ids).await? {
            table.check_journal().await?;
            for row in &rows {
                self.send_row(row, taken, &mut narrowed);
            }
        }
        Ok(())
    }

    /// Sends the messages of `row` that were `taken`, and removes them from there. The lanes that are `narrowed` have met a
    /// large message while they were sending ahead.
    fn send_row(
        &mut self,
        row: &Row,
        taken: &mut BTreeMap<Id, String>,
        narrowed: &mut BTreeSet<String>,
    ) {
        let (heads, notes) = (part::heads(row), Notes::of(row).unwrap_or_default());
        let (messages, own) = (
            part::messages(row, true),
            taken.range((row.id, 0)..=(row.id, u32::MAX)),
        );
        for (id, name) in own
            .map(|(id, name)| (*id, name.clone()))
            .collect::<Vec<_>>()
        {
            let head = heads
                .iter()
                .find(|head| head.number == id.1 && head.to == name);
            let is_over = |head| !notes.is_open(head) || self.bad.blocks(head, row.id);
            if notes.has_ended(&name) || head.is_some_and(is_over) {
                continue;
            }
            taken.remove(&id);
            let json = match (&messages, head) {
                (Ok(all), Some(head)) => Ok(&*all[head.number as usize - 1].json),
                (Ok(_), None) => Err("its part was changed while it waited"),
                (Err(why), _) => Err(&**why),
            };
            let lane = self.lanes.entry(name.clone()).or_default();
            let is_large = json.is_ok_and(|json| json.len() > SMALL_BYTES);
            if is_large && (std::mem::take(&mut lane.ahead) > 0 || narrowed.contains(&name)) {
                lane.queue.put_back(id);
                narrowed.insert(name);
                continue;
            }
            let ends_pause = self.retried.remove(&name);
            let answer = self
                .link
                .deliver(&self.database, row, (id.1, ends_pause), json);
            let only_of = (heads.len() == 1).then_some(row.created);
            self.attempts.spawn(async move {
                Attempt {
                    id,
                    receiver: name,
                    only_of,
                    answer: answer.await,
                }
            });
        }
    }

    /// Waits until there is something to do, but no longer than `pause`.
    pub(crate) async fn rest(&mut self, pause: Duration) {
        let (max, now) = (self.link.in_flight_max(), Instant::now());
        let can_fill = self.survey.is_complete();
        let times = self
            .lanes
            .values()
            .filter_map(|lane| match can_fill && lane.wants_rows() {
                true => Some(now),
                false => lane.queue.next_time(lane.depth(max)),
            });
        tokio::select! {
            Some(Ok(attempt)) = self.attempts.join_next() => self.ended.push(attempt),
            () = sleep_until(times.fold(now + pause, Instant::min)) => {}
        }
    }
}

/// The next of the rows `ids`. `None` at their end.
async fn next_of(
    table: &impl Table,
    range: &mut Range<'_>,
    ids: &[i64],
) -> Answer<Option<Vec<Row>>> {
    let filter = Filter {
        ids,
        ..Filter::default()
    };
    match ids {
        [] => Ok(None),
        _ => next_page(table, range, filter, PAGE).await,
    }
}

/// The column `error` of a malformed row. One that was edited keeps the notes of what is confirmed.
fn refusal(row: &Row, cause: &str) -> String {
    let notes = Notes::of(row).filter(|notes| notes.receivers().next().is_some());
    notes.map_or(storable(cause), |mut notes| {
        notes.spoil(cause);
        notes.text()
    })
}

/// Fails unless each message of the row is well formed, and can have a lane.
fn check(row: &Row, heads: &[Head]) -> Result<(), String> {
    part::messages(row, true)?;
    if !notes::fit(heads) {
        return Err("it has too many receivers: insert several rows".to_owned());
    }
    let is_wrong = |head: &&Head| !is_receiver(&head.to) || head.to.len() > 200;
    heads.iter().find(is_wrong).map_or(Ok(()), |head| {
        let Head { number, to, .. } = head;
        Err(format!(
            "message {number}: {to:?} is not the name of a receiver"
        ))
    })
}
