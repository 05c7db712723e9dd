//! What the relay needs from the table `triumvir_outbox`.

use std::collections::BTreeSet;

/// Below every id.
pub const FIRST: i64 = -i64::MAX;

/// The column `state`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum State {
    /// It is to be delivered.
    Ready,
    /// It cannot be delivered, until an operator retries it.
    Bad,
    /// An earlier row with its key is bad, or waits. Or a receiver of webhooks has not confirmed it yet.
    Waiting,
    /// Its earliest time has not come. Only an extended table has this state and the next.
    Later,
    /// It is delivered, and kept.
    Sent,
}

impl State {
    /// Those that a row can have while it is being delivered.
    pub(crate) const LIVE: [Self; 3] = [Self::Ready, Self::Bad, Self::Waiting];

    pub(crate) fn of(word: &str) -> Option<Self> {
        let mut all = Self::LIVE.into_iter().chain([Self::Later, Self::Sent]);
        all.find(|state| state.word() == word)
    }

    /// Its value in the table.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Bad => "bad",
            Self::Waiting => "waiting",
            Self::Later => "later",
            Self::Sent => "sent",
        }
    }
}

/// The committed rows of one destination in one state, above an id.
#[derive(Clone, Copy, Debug)]
pub struct Range<'a> {
    /// The destination.
    pub at: &'a str,
    /// The state.
    pub state: State,
    /// The id.
    pub after: i64,
}

impl<'a> Range<'a> {
    pub(crate) fn all(at: &'a str, state: State) -> Self {
        let after = FIRST;
        Self { at, state, after }
    }
}

/// Narrows a [`Range`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Filter<'a> {
    /// The highest id.
    pub up_to: Option<i64>,
    /// Only these rows, in ascending order, unless there are none.
    pub ids: &'a [i64],
    /// A text that the column `error` has.
    pub error_has: &'a str,
    /// Regular expressions that the part matches.
    pub part_has: &'a [String],
}

/// How many ids one statement names. MariaDB turns a list of 1,000 into a join, which may lock other rows.
pub const IDS_MAX: usize = 500;

/// The rows of webhooks that wait for the same receivers.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Group {
    /// How their column `error` begins, up to the end of the list of receivers. Empty if it has no such list.
    pub head: String,
    /// How many there are.
    pub count: u64,
    /// The lowest and the highest id.
    pub ids: (i64, i64),
    /// The age of the oldest one.
    pub oldest_millis: u64,
}

/// A row, as the relay reads it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Row {
    /// Its id.
    pub id: i64,
    /// When it was inserted, in microseconds since the Unix epoch.
    pub created: i64,
    /// The size of its part.
    pub bytes: usize,
    /// Its part. Empty if that is far too large.
    pub part: Vec<u8>,
    /// Its column `error`.
    pub error: String,
    /// When it was read, by the clock of the database.
    pub now: i64,
    /// Its earliest time.
    pub not_before: Option<i64>,
    /// When it was delivered.
    pub sent: Option<i64>,
}

impl Row {
    pub(crate) fn is_due(&self) -> bool {
        self.not_before.is_none_or(|time| time <= self.now)
    }
}

/// A row, as operators see it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Entry {
    /// Its id.
    pub id: i64,
    /// How long ago it was inserted.
    pub age_millis: u64,
    /// The size of its part.
    pub bytes: u64,
    /// How its part begins.
    pub part: String,
    /// Why it is not ready.
    pub error: String,
}

/// Tells one set of rows from another.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Tally {
    /// How many there are.
    pub count: u64,
    /// The sum of their ids.
    pub sum: i128,
}

/// Tells rows from others with the same ids. Those exist when the table's sequence has begun again.
#[derive(Clone, Copy, Debug)]
pub enum Created<'a> {
    /// When each of the rows was created.
    Exactly(&'a [i64]),
    /// None was created after this time.
    Until(i64),
}

/// The id of a row, and the new value of its column `error`.
pub type Marked = (i64, Option<String>);

/// A result, or the reason for people why there is none. A change that has failed may have taken effect.
pub type Answer<T> = Result<T, String>;

/// The table. No call may wait for an application's open transaction, nor make one wait. Changes are durable when a call
/// returns, and a former holder can make none. Rows come in the order of their ids.
pub trait Table: Send + Sync + 'static {
    /// The first rows of `range`: at most `limit`, and unless it is one, at most `bytes`.
    fn read(
        &self,
        range: Range<'_>,
        limit: usize,
        bytes: usize,
    ) -> impl Future<Output = Answer<Vec<Row>>> + Send;

    /// The first rows of `range`, with `chars` characters of each part.
    fn list(
        &self,
        range: Range<'_>,
        limit: usize,
        chars: usize,
    ) -> impl Future<Output = Answer<Vec<Entry>>> + Send;

    /// Counts the rows of `range`, up to `limit`.
    fn tally(&self, range: Range<'_>, limit: u64) -> impl Future<Output = Answer<Tally>> + Send;

    /// Gives those of the `rows` that have the state `from` the state `to`, each with its error. One whose id is taken
    /// in that state gets a new id. A row that leaves one of the states of an extended table loses the time of that state.
    fn mark(
        &self,
        at: &str,
        states: (State, State),
        rows: &[(i64, Option<String>)],
    ) -> impl Future<Output = Answer<()>> + Send;

    /// Deletes those of the rows `ids` that have one of the `states`, and were `created` then.
    fn delete(
        &self,
        at: &str,
        states: &[State],
        ids: &[i64],
        created: Created<'_>,
    ) -> impl Future<Output = Answer<()>> + Send;

    /// Names what may still add rows to `range` with ids `up_to` this one, which was handed out a while ago. Each name
    /// stays for as long as that is so. `None` if the database cannot tell now.
    fn writers(
        &self,
        range: Range<'_>,
        up_to: i64,
    ) -> impl Future<Output = Answer<Option<BTreeSet<i64>>>> + Send;

    /// The participants whose journals in this database claim the rows for `at`.
    fn claimants(&self, at: &str) -> impl Future<Output = Answer<Vec<String>>> + Send;

    /// Fails if the database may hide rows from the relay without an error.
    fn check(&self) -> impl Future<Output = Answer<()>> + Send {
        async { Ok(()) }
    }

    /// Fails if the database no longer has the journal of this term. Rows that were read before may then be those of a dump,
    /// such as production's in a staging database.
    fn check_journal(&self) -> impl Future<Output = Answer<()>> + Send {
        async { Ok(()) }
    }

    /// Some destinations of rows that are not among the sorted `known` ones.
    fn others(&self, known: &[&str]) -> impl Future<Output = Answer<Vec<String>>> + Send;

    /// Like [`delete`](Self::delete), for rows that are delivered. It may keep them in the state `sent`.
    fn retire(
        &self,
        at: &str,
        states: &[State],
        ids: &[i64],
        created: Created<'_>,
    ) -> impl Future<Output = Answer<()>> + Send {
        self.delete(at, states, ids, created)
    }

    /// Whether it has the columns for the earliest time and for kept rows.
    fn is_extended(&self) -> impl Future<Output = Answer<bool>> + Send {
        async { Ok(false) }
    }

    /// Makes some rows ready whose time has come. Returns their ids.
    fn wake(&self, _at: &str) -> impl Future<Output = Answer<Vec<i64>>> + Send {
        async { Ok(Vec::new()) }
    }

    /// Deletes some rows that were kept for long enough. Returns whether there may be more.
    fn prune(&self, _at: &str) -> impl Future<Output = Answer<bool>> + Send {
        async { Ok(false) }
    }

    /// Some tables of the same name in other schemas that have rows, and no relay.
    fn namesakes(&self) -> impl Future<Output = Answer<Vec<String>>> + Send {
        async { Ok(Vec::new()) }
    }

    /// Those of the rows `ids` that an open transaction has locked.
    fn locked(
        &self,
        _at: &str,
        _: State,
        _ids: &[i64],
    ) -> impl Future<Output = Answer<BTreeSet<i64>>> + Send {
        async { Ok(BTreeSet::new()) }
    }

    /// Like [`read`](Self::read), for the rows that pass a filter. The simulator's table lacks this and the next two
    /// methods, which only webhooks and operators need.
    fn search(
        &self,
        _: Range<'_>,
        _: Filter<'_>,
        _limit: usize,
    ) -> impl Future<Output = Answer<Vec<Row>>> + Send {
        async { Err(NO_SEARCH.to_owned()) }
    }

    /// The id of the last of the first `count` rows of `range`. `None` if it has fewer.
    fn edge(&self, _: Range<'_>, _count: u64) -> impl Future<Output = Answer<Option<i64>>> + Send {
        async { Err(NO_SEARCH.to_owned()) }
    }

    /// The first `limit` rows of `range`, by their receivers.
    fn groups(&self, _: Range<'_>, _limit: u64) -> impl Future<Output = Answer<Vec<Group>>> + Send {
        async { Err(NO_SEARCH.to_owned()) }
    }
}

const NO_SEARCH: &str = "this table cannot be searched";

/// How many rows one statement of a search passes at most, so that it ends soon.
pub(crate) const WINDOW: u64 = 20_000;

/// The next rows of `range` that pass `filter`, at most `limit`, and perhaps none. Moves `range` behind them. `None` at
/// its end.
pub(crate) async fn next_page(
    table: &impl Table,
    range: &mut Range<'_>,
    mut filter: Filter<'_>,
    limit: usize,
) -> Answer<Option<Vec<Row>>> {
    let mut end = filter.up_to.unwrap_or(i64::MAX);
    if let Some(last) = filter.ids.last() {
        end = end.min(*last);
    }
    if range.after >= end {
        return Ok(None);
    }
    let rest = &filter.ids[filter.ids.partition_point(|id| *id <= range.after)..];
    filter.ids = &rest[..rest.len().min(IDS_MAX)];
    let is_narrow = !filter.error_has.is_empty() || !filter.part_has.is_empty();
    let edge = match filter.ids.last() {
        None if is_narrow => table.edge(*range, WINDOW).await?,
        last => last.copied(),
    };
    let up_to = edge.map_or(end, |edge| edge.min(end));
    filter.up_to = Some(up_to);
    let rows = table.search(*range, filter, limit).await?;
    range.after = rows.last().map_or(up_to, |row| row.id);
    Ok(Some(rows))
}

/// The next groups of `range`, which it moves behind their rows. `None` at its end.
pub(crate) async fn next_groups(
    table: &impl Table,
    range: &mut Range<'_>,
) -> Answer<Option<Vec<Group>>> {
    if range.after == i64::MAX {
        return Ok(None);
    }
    let groups = table.groups(*range, WINDOW).await?;
    let is_full = groups.iter().map(|group| group.count).sum::<u64>() == WINDOW;
    let last = groups.iter().map(|group| group.ids.1).max();
    range.after = last.filter(|_| is_full).unwrap_or(i64::MAX);
    Ok(Some(groups))
}
