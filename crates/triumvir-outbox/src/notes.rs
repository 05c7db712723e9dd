//! What has become of each webhook of a row. That is JSON in the column `error`, so a table of any release can hold it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use crate::part::Head;
use crate::table::{Answer, Created, Group, Marked, Row, State, Table};

/// How notes begin. The database groups rows by the list that follows.
pub(crate) const BEGIN: &str = r#"{"to":["#;
/// No receiver has this in its name.
const ENDED: &str = "!";
/// What the notes of a row have if some of its retries have ended, and if some of its messages are confirmed.
pub(crate) const HAS_ENDED: &str = r#""ended":true"#;
pub(crate) const HAS_CONFIRMED: &str = r#""confirmed":"#;
/// How many characters of a cause are kept, and of all answers of one row. MySQL's column has 64 KiB.
const CAUSE_MAX: usize = 1000;
const ANSWERS_MAX: usize = 4000;
const NOTES_BYTES_MAX: usize = 64_000;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Notes {
    /// The receivers that have not confirmed all their messages. [`ENDED`] follows one whose retries have ended.
    to: BTreeSet<String>,
    /// When the time of the retries began, in seconds since the Unix epoch.
    since: u64,
    /// When each message was confirmed, by its number, in milliseconds since the Unix epoch. A row that is kept lacks the
    /// last ones, whose time is its own.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) confirmed: BTreeMap<u32, i64>,
    /// The numbers of the messages that an operator has dropped.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) dropped: BTreeSet<u32>,
    /// By receiver.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) failed: BTreeMap<String, Failed>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Failed {
    pub(crate) attempts: u32,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) answer: String,
    /// Whether the retries have ended.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) ended: bool,
}

/// A cause in ASCII, because the database may have an encoding that lacks a character.
pub(crate) fn storable(cause: &str) -> String {
    let escape = |letter: char| match letter {
        ' '..='~' => letter.to_string(),
        '…' => "...".to_owned(),
        _ => letter.escape_default().to_string(),
    };
    cause.chars().take(CAUSE_MAX).map(escape).collect()
}

/// The receivers that lack the rows of `group`, and whether their retries have ended.
pub(crate) fn receivers(group: &Group) -> impl Iterator<Item = (&str, bool)> {
    let list = group.head.strip_prefix(BEGIN).unwrap_or_default();
    let names = list.split(',').map(|name| name.trim_matches('"'));
    let names = names.filter(|name| !name.is_empty());
    names.map(|name| (name.trim_end_matches(ENDED), name.ends_with(ENDED)))
}

/// Whether the notes of a row with these messages fit into their column, whatever happens to them.
pub(crate) fn fit(heads: &[Head]) -> bool {
    let receivers: BTreeSet<_> = heads.iter().map(|head| &head.to).collect();
    let names: usize = receivers.iter().map(|name| 2 * name.len() + 70).sum();
    // JSON may double the characters of an answer.
    names + 25 * heads.len() + 2 * ANSWERS_MAX <= NOTES_BYTES_MAX
}

impl Notes {
    /// `None` if the column has a sentence, or nothing.
    pub(crate) fn of(row: &Row) -> Option<Self> {
        let json = Some(&row.error).filter(|text| text.starts_with(BEGIN))?;
        serde_json::from_str(json).ok()
    }

    pub(crate) fn since(&self) -> SystemTime {
        let since = UNIX_EPOCH.checked_add(Duration::from_secs(self.since));
        since.unwrap_or(UNIX_EPOCH)
    }

    /// Begins the time of the retries, unless it has begun. It rounds up, so that none ends early.
    pub(crate) fn begin(&mut self) {
        if self.since == 0 {
            let now = SystemTime::now().duration_since(UNIX_EPOCH);
            self.since = now.unwrap_or_default().as_secs() + 1;
        }
    }

    /// Lets the retries at a receiver begin again.
    pub(crate) fn retry(&mut self, to: &str) {
        if let Some(failed) = self.failed.get_mut(to) {
            failed.ended = false;
        }
        self.since = 0;
        self.begin();
    }

    /// Whether this message is still to be delivered.
    pub(crate) fn is_open(&self, head: &Head) -> bool {
        !self.confirmed.contains_key(&head.number) && !self.dropped.contains(&head.number)
    }

    pub(crate) fn has_ended(&self, to: &str) -> bool {
        self.failed.get(to).is_some_and(|failed| failed.ended)
    }

    /// Ends all retries, because the part can no longer be read.
    pub(crate) fn spoil(&mut self, cause: &str) {
        let names: Vec<_> = self.receivers().map(str::to_owned).collect();
        let answer: String = storable(cause)
            .chars()
            .take(ANSWERS_MAX / names.len().max(1))
            .collect();
        self.to = names.iter().map(|name| name.clone() + ENDED).collect();
        for name in names {
            let failed = self.failed.entry(name).or_default();
            (failed.ended, failed.answer) = (true, answer.clone());
        }
    }

    /// The receivers that lack a message.
    pub(crate) fn receivers(&self) -> impl Iterator<Item = &str> {
        self.to.iter().map(|name| name.trim_end_matches(ENDED))
    }

    /// Whether the retries have ended for one of those.
    pub(crate) fn is_partly_bad(&self) -> bool {
        self.to.iter().any(|name| name.ends_with(ENDED))
    }

    /// The state of one message of a row in the state `of_row`. `None` if it is dropped.
    pub(crate) fn state_of(&self, head: &Head, of_row: State) -> Option<State> {
        match of_row {
            _ if self.dropped.contains(&head.number) => None,
            _ if self.confirmed.contains_key(&head.number) => Some(State::Sent),
            State::Waiting if self.has_ended(&head.to) => Some(State::Bad),
            state => Some(state),
        }
    }

    /// Brings the list of the receivers up to date. Returns the state of the row, or `None` if nothing is left to deliver.
    pub(crate) fn sum_up(&mut self, heads: &[Head]) -> Option<State> {
        let open = heads.iter().filter(|head| self.is_open(head));
        let name =
            |head: &Head| head.to.clone() + if self.has_ended(&head.to) { ENDED } else { "" };
        self.to = open.map(name).collect();
        let share = ANSWERS_MAX / self.failed.len().max(1);
        for failed in self.failed.values_mut() {
            failed.answer = failed.answer.chars().take(share).collect();
        }
        let is_over = self.to.iter().all(|to| to.ends_with(ENDED));
        (!self.to.is_empty()).then_some(if is_over { State::Bad } else { State::Waiting })
    }

    pub(crate) fn text(&self) -> String {
        serde_json::to_string(self).expect("numbers and text are JSON")
    }
}

/// The changes of rows that all have one state.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    marks: Vec<(State, Vec<Marked>)>,
    /// The ids of the rows that are delivered, and of those that are to be deleted, each with their times of creation.
    retired: (Vec<i64>, Vec<i64>),
    deleted: (Vec<i64>, Vec<i64>),
}

impl Changes {
    pub(crate) fn mark(&mut self, row: &Row, state: State, error: Option<String>) {
        match self.marks.iter_mut().find(|(own, _)| *own == state) {
            Some((_, rows)) => rows.push((row.id, error)),
            None => self.marks.push((state, vec![(row.id, error)])),
        }
    }

    pub(crate) fn retire(&mut self, id: i64, created: i64) {
        self.retired.0.push(id);
        self.retired.1.push(created);
    }

    pub(crate) fn delete(&mut self, row: &Row) {
        self.deleted.0.push(row.id);
        self.deleted.1.push(row.created);
    }

    /// Writes them to the rows that still have the state `from`.
    pub(crate) async fn write(self, table: &impl Table, at: &str, from: State) -> Answer<()> {
        for (to, rows) in &self.marks {
            table.mark(at, (from, *to), rows).await?;
        }
        let ((retired, times), (deleted, created)) = (&self.retired, &self.deleted);
        table
            .retire(at, &[from], retired, Created::Exactly(times))
            .await?;
        let created = Created::Exactly(created);
        table.delete(at, &[from], deleted, created).await
    }
}
