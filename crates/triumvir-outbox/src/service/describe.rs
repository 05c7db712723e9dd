//! Counts and lists rows.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;
use triumvir_messages::selection::{PART_CHARS, ROWS_MAX};
use triumvir_wire::v1;

use super::Operators;
use super::walk::{Found, Walk};
use crate::notes::{self, Notes};
use crate::part::Head;
use crate::shared::Progress;
use crate::table::{Answer, Range, State, Table, next_groups};

const COUNT_MAX: u64 = 1_000_000;
/// For how long the rows of each state are counted by receiver.
const GROUPS_TIME: Duration = Duration::from_millis(1500);
/// How many receivers and keys of a row are named.
const NAMED_MAX: usize = 100;

impl<T: Table> Operators<T> {
    pub(super) async fn show(
        &self,
        request: &v1::DescribeOutboxRequest,
        destinations: &[String],
        mut walk: Walk,
    ) -> Answer<v1::DescribeOutboxResponse> {
        let (table, limit) = (&self.0.table, ROWS_MAX.min(request.limit as usize));
        let (mut response, mut count) = (v1::DescribeOutboxResponse::default(), 0);
        let after = Some(request.after).filter(|after| *after != 0);
        while let Some((at, state)) = walk.place().filter(|_| limit > 0) {
            let progress = self
                .0
                .progress_of(&at)
                .as_deref()
                .cloned()
                .unwrap_or_default();
            let found = walk.page(table, (&[], after), limit - count).await?;
            let rows = found.iter().take(limit - count);
            response
                .rows
                .extend(rows.flat_map(|one| entries(one, &at, state, &progress)));
            count += found.len();
            if count >= limit {
                walk.skip();
            }
            if walk.place() != Some((at, state)) {
                count = 0;
            }
            if let Some(resume) = walk.pause() {
                response.resume = resume;
                break;
            }
        }
        for at in destinations.iter().filter(|_| request.resume.is_empty()) {
            response.destinations.push(self.summary(at).await?);
        }
        response.has_filters = true;
        Ok(response)
    }

    async fn summary(&self, at: &str) -> Answer<v1::OutboxDestination> {
        let (table, own) = (&self.0.table, self.0.progress_of(at).as_deref().cloned());
        let count = async |state| {
            Ok::<_, String>(table.tally(Range::all(at, state), COUNT_MAX).await?.count)
        };
        let first = table.list(Range::all(at, State::Ready), 1, 0).await?.pop();
        let (receivers, partly_bad) = match own.as_ref().filter(|own| own.has_receivers) {
            Some(progress) => self.receivers(at, progress).await?,
            None => (Vec::new(), 0),
        };
        let ages = receivers.iter().filter_map(|one| one.oldest_millis);
        let trouble = own.as_ref().and_then(|own| own.trouble.clone());
        let trouble = trouble.map(|one| one.cause).or(table.check().await.err());
        Ok(v1::OutboxDestination {
            name: at.to_owned(),
            relayed: own.is_some(),
            ready: count(State::Ready).await?,
            bad: count(State::Bad).await? + partly_bad,
            waiting: count(State::Waiting).await?,
            later: count(State::Later).await?,
            sent: count(State::Sent).await?,
            count_max: COUNT_MAX,
            oldest_millis: ages.chain(first.map(|row| row.age_millis)).max(),
            trouble: trouble.unwrap_or_default(),
            receivers,
            at_adapter: false,
        })
    }

    /// Also returns how many waiting rows are bad for some of their receivers.
    async fn receivers(
        &self,
        at: &str,
        progress: &Progress,
    ) -> Answer<(Vec<v1::OutboxReceiver>, u64)> {
        let (mut all, mut has_more) = (BTreeMap::<String, v1::OutboxReceiver>::new(), false);
        let (mut last_bad, mut partly_bad) = (BTreeMap::new(), 0);
        for state in [State::Bad, State::Waiting] {
            let (mut range, until) = (Range::all(at, state), Instant::now() + GROUPS_TIME);
            while let Some(groups) = next_groups(&self.0.table, &mut range).await? {
                for group in &groups {
                    let has_ended = notes::receivers(group).any(|(_, has_ended)| has_ended);
                    partly_bad += group.count * u64::from(has_ended && state == State::Waiting);
                    for (name, has_ended) in notes::receivers(group) {
                        let one = all.entry(name.to_owned()).or_default();
                        if has_ended || state == State::Bad {
                            one.bad += group.count;
                            last_bad.insert(name.to_owned(), (state, group.ids.1));
                        } else {
                            one.waiting += group.count;
                            one.oldest_millis = one.oldest_millis.max(Some(group.oldest_millis));
                        }
                    }
                }
                if Instant::now() >= until {
                    has_more |= range.after < i64::MAX;
                    break;
                }
            }
        }
        for (name, (_, answer)) in &progress.failures {
            all.entry(name.clone())
                .or_default()
                .answer
                .clone_from(answer);
        }
        all.retain(|_, one| has_more || one.waiting + one.bad > 0);
        let mut receivers = Vec::new();
        for (name, mut one) in all.into_iter().take(ROWS_MAX) {
            if let Some(&(state, id)) = last_bad.get(&name).filter(|_| one.answer.is_empty()) {
                let range = Range {
                    at,
                    state,
                    after: id - 1,
                };
                let row = self.0.table.read(range, 1, 0).await?.pop();
                let failed = row.and_then(|row| Notes::of(&row)?.failed.remove(&name));
                one.answer = failed.unwrap_or_default().answer;
            }
            (one.name, one.has_more) = (name, has_more);
            receivers.push(one);
        }
        Ok((receivers, partly_bad))
    }
}

/// The entries of the list for a row: one for each state of its selected messages.
fn entries(found: &Found, at: &str, of_row: State, progress: &Progress) -> Vec<v1::OutboxRow> {
    let mut by_state = BTreeMap::<_, (State, Vec<_>)>::new();
    for (head, state) in found.selected() {
        by_state
            .entry(state.word())
            .or_insert((state, Vec::new()))
            .1
            .push(head);
    }
    if by_state.is_empty() {
        by_state.insert("", (of_row, Vec::new()));
    }
    let entry = |(state, heads): (State, Vec<_>)| entry(found, &heads, (at, state), progress);
    by_state.into_values().map(entry).collect()
}

fn entry(
    found: &Found,
    heads: &[&Head],
    (at, state): (&str, State),
    progress: &Progress,
) -> v1::OutboxRow {
    let row = &found.row;
    let millis = |from: i64, to: i64| u64::try_from(to.saturating_sub(from) / 1000).unwrap_or(0);
    let text = |bytes: &[u8]| {
        String::from_utf8_lossy(bytes)
            .chars()
            .take(PART_CHARS)
            .collect()
    };
    let to: BTreeSet<_> = heads.iter().map(|head| &*head.to).collect();
    let keys: BTreeSet<_> = heads
        .iter()
        .filter_map(|head| head.key.as_deref())
        .collect();
    let failed = found.notes.iter().flat_map(|notes| &notes.failed);
    let failed = failed.filter(|(name, _)| to.contains(name.as_str()));
    let sent = |head: &&Head| {
        let own = found
            .notes
            .as_ref()
            .and_then(|notes| notes.confirmed.get(&head.number));
        own.map(|millis| millis.saturating_mul(1000)).or(row.sent)
    };
    let sent = heads.iter().filter_map(sent).max().or(row.sent);
    v1::OutboxRow {
        id: row.id,
        destination: at.to_owned(),
        state: state.word().to_owned(),
        age_millis: millis(row.created, row.now),
        error: cause(found, state, &to, progress)
            .chars()
            .take(2 * PART_CHARS)
            .collect(),
        part: text(&row.part[..row.part.len().min(4 * PART_CHARS)]),
        part_bytes: row.bytes as u64,
        attempts: failed.map(|(_, failed)| failed.attempts).sum(),
        to: (to.iter().filter(|to| !to.is_empty()).take(NAMED_MAX))
            .map(|to| text(to.as_bytes()))
            .collect(),
        keys: keys.into_iter().take(NAMED_MAX).map(text).collect(),
        due_in_millis: (row.not_before.filter(|_| !row.is_due())).map(|time| millis(row.now, time)),
        sent_ago_millis: sent.map(|time| millis(time, row.now)),
        at_adapter: false,
    }
}

/// Why the row has not reached the receivers `to`.
fn cause(found: &Found, state: State, to: &BTreeSet<&str>, progress: &Progress) -> String {
    let notes = match (&found.notes, state) {
        (Some(notes), State::Waiting | State::Bad) => notes,
        (None, State::Waiting | State::Bad | State::Ready) => return found.row.error.clone(),
        _ => return String::new(),
    };
    let of = |name: &&str| {
        let cause = match (
            notes.failed.get(*name),
            progress.failures.get(*name),
            &progress.trouble,
        ) {
            (Some(failed), ..) if failed.ended => format!("it is not retried: {}", failed.answer),
            (Some(failed), ..) => failed.answer.clone(),
            (None, _, Some(trouble)) => trouble.cause.clone(),
            (None, Some((_, answer)), _) => {
                format!("it waits for its turn; for another row, {answer}")
            }
            (None, ..) => "it waits for its turn, or for a bad row with its key".to_owned(),
        };
        if to.len() == 1 {
            cause
        } else {
            format!("{name}: {cause}")
        }
    };
    to.iter().map(of).collect::<Vec<_>>().join("; ")
}
