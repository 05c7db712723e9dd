//! Retries and drops rows. A row for webhooks can be retried or dropped for some of its receivers.

use std::collections::BTreeSet;

use triumvir_messages::selection::ROWS_MAX;
use triumvir_wire::v1;

use super::Operators;
use super::walk::{Found, Walk};
use crate::notes::{Changes, Notes};
use crate::shared::Shared;
use crate::table::{Answer, State, Table};

/// Tells the relays of the changes when a call ends, even if it is cancelled. Each then reads its rows anew.
struct News<'a, T> {
    shared: &'a Shared<T>,
    destinations: BTreeSet<String>,
    /// The receivers whose rows were retried.
    retried: BTreeSet<String>,
}

impl<T> Drop for News<'_, T> {
    fn drop(&mut self) {
        for at in &self.destinations {
            if let Some(mut progress) = self.shared.progress_of(at) {
                progress.is_stirred = true;
                let changed = progress.changed.get_or_insert_default();
                changed.extend(self.retried.iter().cloned());
            }
        }
    }
}

/// What has become of a row.
enum Done {
    Changed,
    Spared,
    /// There is nothing to retry.
    Nothing,
}

impl<T: Table> Operators<T> {
    /// It passes each id once, so it ends although the relay marks rows again.
    pub(super) async fn change(
        &self,
        request: &v1::RepairOutboxRequest,
        mut walk: Walk,
    ) -> Answer<v1::RepairOutboxResponse> {
        let (shared, mut response) = (&*self.0, v1::RepairOutboxResponse::default());
        let mut news = News {
            shared,
            destinations: BTreeSet::new(),
            retried: BTreeSet::new(),
        };
        while let Some((at, state)) = walk.place() {
            let has_receivers = shared.progress_of(&at).is_some_and(|own| own.has_receivers);
            // Such a row is fine, and only waits for a bad one.
            if state == State::Waiting && !has_receivers && request.state.is_empty() {
                walk.skip();
                continue;
            }
            // A relay can wait for its broker for long, and reads no rows in the other states.
            let needs_turn = has_receivers || matches!(state, State::Ready | State::Sent);
            let _turn = match shared.turns.get(&at).filter(|_| needs_turn) {
                Some(turn) => Some(turn.lock().await),
                None => None,
            };
            let batch = shared.batches.unfinished(&at).map(|(_, batch)| batch.ids);
            let (batch, mut changes) = (
                BTreeSet::from_iter(batch.unwrap_or_default()),
                Changes::default(),
            );
            for found in walk
                .page(&shared.table, (&request.ids, None), ROWS_MAX)
                .await?
            {
                let done = match request.drop {
                    _ if batch.contains(&found.row.id) => Done::Spared,
                    true => drop_row(&found, state, has_receivers, &mut changes),
                    false => retry_row(&found, state, has_receivers, &mut changes),
                };
                response.spared += u64::from(matches!(done, Done::Spared));
                if matches!(done, Done::Changed) {
                    response.rows += 1;
                    news.destinations.insert(at.clone());
                    let retried = found.selected().filter(|_| has_receivers && !request.drop);
                    news.retried
                        .extend(retried.map(|(head, _)| head.to.clone()));
                }
            }
            if state == State::Sent {
                self.forget_batches().await?;
            }
            changes.write(&shared.table, &at, state).await?;
            if let Some(resume) = walk.pause().filter(|_| request.resume.is_some()) {
                response.resume = resume;
                break;
            }
        }
        Ok(response)
    }

    /// The next holder would take the rows of a batch in the journal for delivered, although they are to be sent again.
    async fn forget_batches(&self) -> Answer<()> {
        let writes = self.0.writes.get().ok_or("the relay has not begun")?;
        match self.0.batches.clear() {
            Some(write) => writes.force(write).await.map_err(|error| error.to_string()),
            None => Ok(()),
        }
    }
}

fn drop_row(found: &Found, state: State, has_receivers: bool, changes: &mut Changes) -> Done {
    let (row, mut notes) = (&found.row, found.notes.clone().unwrap_or_default());
    let undelivered = || found.selected().filter(|(_, own)| *own != State::Sent);
    if state != State::Sent && !found.heads.is_empty() && undelivered().next().is_none() {
        return Done::Nothing;
    }
    // Notes would take the place of the cause of a malformed row.
    let has_parts =
        has_receivers && state != State::Sent && (found.notes.is_some() || row.error.is_empty());
    if found.is_whole && (!has_parts || notes.confirmed.is_empty()) {
        changes.delete(row);
        return Done::Changed;
    }
    if !has_parts {
        return Done::Spared;
    }
    notes
        .dropped
        .extend(undelivered().map(|(head, _)| head.number));
    let next = match (notes.sum_up(&found.heads), state) {
        (Some(next), State::Waiting) => next,
        // The relay keeps it with its notes, because other receivers have confirmed it.
        (None, _) => State::Ready,
        (Some(_), state) => state,
    };
    changes.mark(row, next, Some(notes.text()));
    Done::Changed
}

fn retry_row(found: &Found, state: State, has_receivers: bool, changes: &mut Changes) -> Done {
    let notes = found.notes.clone().filter(|_| has_receivers);
    let mut notes = match (state, notes) {
        (State::Bad, notes) if found.heads.is_empty() => {
            changes.mark(&found.row, State::Ready, notes.as_ref().map(Notes::text));
            return Done::Changed;
        }
        (State::Ready, _) | (State::Waiting, None) => return Done::Nothing,
        (State::Sent, notes) if has_receivers => notes.unwrap_or_default(),
        (State::Waiting | State::Bad, Some(notes)) => notes,
        (State::Sent | State::Later | State::Bad, _) if !found.is_whole => return Done::Spared,
        (_, notes) => {
            changes.mark(&found.row, State::Ready, notes.as_ref().map(Notes::text));
            return Done::Changed;
        }
    };
    if let Some(sent) = found.row.sent {
        notes.failed.clear();
        for head in &found.heads {
            if notes.is_open(head) {
                notes.confirmed.insert(head.number, sent / 1000);
            }
        }
    }
    // Its part may have been corrected, and have other receivers now.
    if found.is_whole && state == State::Bad {
        notes
            .failed
            .values_mut()
            .for_each(|failed| failed.ended = false);
    }
    let mut stopped = found
        .selected()
        .filter(|(_, own)| *own != State::Waiting)
        .peekable();
    // For the others, it only ends the pauses.
    if stopped.peek().is_some() {
        for (head, _) in stopped {
            notes.confirmed.remove(&head.number);
            notes.retry(&head.to);
        }
        notes.sum_up(&found.heads);
        let next = if state == State::Waiting {
            state
        } else {
            State::Ready
        };
        changes.mark(&found.row, next, Some(notes.text()));
    }
    Done::Changed
}
