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
    /// An earlier row with its key is bad, or waits.
    Waiting,
}

impl State {
    pub(crate) const ALL: [Self; 3] = [Self::Ready, Self::Bad, Self::Waiting];

    /// Its value in the table.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Bad => "bad",
            Self::Waiting => "waiting",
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

/// A row, as the relay reads it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Row {
    /// Its id.
    pub id: i64,
    /// When it was inserted, in microseconds since the Unix epoch.
    pub created: i64,
    /// The size of its part.
    pub bytes: usize,
    /// Its part. Empty if that is far too large.
    pub part: Vec<u8>,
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
    /// in that state gets a new id.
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

    /// Some destinations of rows that are not among the sorted `known` ones.
    fn others(&self, known: &[&str]) -> impl Future<Output = Answer<Vec<String>>> + Send;
}
