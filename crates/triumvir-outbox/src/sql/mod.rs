//! The table in PostgreSQL, MariaDB and MySQL. Every text is sent as hexadecimal digits, so that it stays text.

mod changes;
mod definitions;
mod extended;
mod journals;
mod locks;
mod reads;
mod words;

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::str::FromStr;
use std::time::Duration;

use parking_lot::Mutex;
use triumvir_adapter::database::{Dialect, Queries, TextRow};
use triumvir_adapter::needs::{self, Lack};
use triumvir_wire::limits::PAYLOAD_BYTES_MAX;

pub use self::definitions::{EXTEND_MYSQL, EXTEND_POSTGRES, MYSQL, POSTGRES};
use self::words::{
    MYSQL_WORDS, POSTGRES_HIDES, POSTGRES_POLICY, POSTGRES_WORDS, POSTGRES_WRITERS, Words,
};
use crate::destination::SAGA;
use crate::table::{Answer, Created, Entry, Filter, Group, Range, Row, State, Table, Tally};

const OTHERS_MAX: usize = 10;

/// The table in the database of an adapter.
#[derive(Debug)]
pub struct SqlTable<Q> {
    queries: Q,
    /// For how long delivered rows are kept.
    keep: Duration,
    /// Whether the table is extended, as far as that is known.
    is_extended: Mutex<Option<bool>>,
    journal: Option<journals::Own>,
}

impl<Q: Queries> SqlTable<Q> {
    const WORDS: Words = match Q::DIALECT {
        Dialect::Postgres => POSTGRES_WORDS,
        Dialect::Mysql => MYSQL_WORDS,
    };

    /// What the relay needs of the table.
    pub const NEEDED: needs::Table = needs::Table {
        name: "triumvir_outbox",
        column: "error",
        rights: &["SELECT", "UPDATE", "DELETE"],
        definition: Some(match Q::DIALECT {
            Dialect::Postgres => POSTGRES,
            Dialect::Mysql => MYSQL,
        }),
    };

    /// Delivered rows are kept for the time `keep`, if the table is extended.
    pub fn new(queries: Q, keep: Duration) -> Self {
        let is_extended = Mutex::default();
        Self {
            queries,
            keep,
            is_extended,
            journal: None,
        }
    }

    /// What would keep the relay from reading the table: its form, or its policies. Reads no row.
    pub async fn lacks(&self) -> Vec<Lack> {
        let mut found = Vec::new();
        if let Err(why) = self.list(Range::all("", State::Ready), 0, 0).await {
            let lack = Lack::new(format!("the relay cannot read triumvir_outbox: {why}"));
            found.push(
                lack.next(
                    "compare the table with the definition that `triumvir outbox table` prints",
                ),
            );
        }
        if let Err(why) = self.check().await {
            let mut policy = self.query(POSTGRES_POLICY).await.unwrap_or_default();
            found.push(Lack::new(why).mended_by(policy.iter_mut().map(|row| text(row, 0))));
        }
        if !self.keep.is_zero() && self.probe().await == Ok(false) {
            let lack = Lack::warning("outbox_keep is set, but triumvir_outbox cannot keep rows");
            found.push(lack.next("run the statements that `triumvir outbox migration` prints"));
        }
        found
    }

    /// For how long delivered rows for `at` are kept. Those for sagas are not, because they would outlast an erasure.
    fn keep(&self, at: &str) -> Duration {
        match at.starts_with(SAGA) {
            true => Duration::ZERO,
            false => self.keep,
        }
    }

    fn text(text: &str) -> String {
        let (before, after) = Self::WORDS.text;
        // PostgreSQL has no such character.
        let bytes = text.bytes().filter(|byte| *byte != 0);
        let digits = bytes.fold(before.to_owned(), |mut digits, byte| {
            let _ = write!(digits, "{byte:02x}");
            digits
        });
        digits + after
    }

    fn shown(part: &str) -> String {
        let (before, after) = Self::WORDS.shown;
        [before, part, after].concat()
    }

    /// Takes a column that was [`shown`](Self::shown).
    fn part(row: &mut TextRow, at: usize) -> Vec<u8> {
        let column = bytes(row, at);
        let digit = |digit: u8| char::from(digit).to_digit(16).unwrap_or_default() as u8;
        match Q::DIALECT {
            Dialect::Postgres => column
                .as_chunks()
                .0
                .iter()
                .map(|&[high, low]| 16 * digit(high) + digit(low))
                .collect(),
            Dialect::Mysql => column,
        }
    }

    fn select(columns: &str, range: Range<'_>, limit: impl std::fmt::Display) -> String {
        let (at, state) = (Self::text(range.at), range.state.word());
        format!(
            "select {columns} from {} where at = {at} and state = '{state}' and id > {} order by id limit {limit}",
            Self::WORDS.queue,
            range.after
        )
    }

    /// Only with one state and the range of the ids does PostgreSQL seek in its index when it takes the table for empty.
    fn these(at: &str, states: &[State], ids: &[i64]) -> String {
        let (min, max) = (
            ids.iter().min().unwrap_or(&0),
            ids.iter().max().unwrap_or(&0),
        );
        let ids: Vec<_> = ids.iter().map(i64::to_string).collect();
        let states: Vec<_> = states.iter().map(|state| state.word()).collect();
        let (at, states, ids) = (Self::text(at), states.join("', '"), ids.join(","));
        format!(
            "at = {at} and state in ('{states}') and id between {min} and {max} and id in ({ids})"
        )
    }

    async fn query(&self, text: &str) -> Answer<Vec<TextRow>> {
        self.queries.query(text).await
    }

    async fn change(&self, statements: Vec<String>) -> Answer<Vec<TextRow>> {
        let (begin, end) = Self::WORDS.together;
        let text = match &statements[..] {
            [] => return Ok(Vec::new()),
            [one] => one.clone(),
            all => format!("{begin}{}{end}", all.join("; ")),
        };
        self.query(&text).await
    }
}

impl<Q: Queries> Table for SqlTable<Q> {
    async fn read(&self, range: Range<'_>, limit: usize, bytes_max: usize) -> Answer<Vec<Row>> {
        self.rows(range, Filter::default(), limit, bytes_max).await
    }

    async fn search(&self, range: Range<'_>, filter: Filter<'_>, limit: usize) -> Answer<Vec<Row>> {
        self.rows(range, filter, limit, 4 * PAYLOAD_BYTES_MAX).await
    }

    async fn edge(&self, range: Range<'_>, count: u64) -> Answer<Option<i64>> {
        let query = Self::select("id", range, format!("1 offset {}", count - 1));
        let row = self.query(&query).await?.pop();
        row.map(|row| number(&row, 0)).transpose()
    }

    async fn groups(&self, range: Range<'_>, limit: u64) -> Answer<Vec<Group>> {
        self.by_receivers(range, limit).await
    }

    async fn list(&self, range: Range<'_>, limit: usize, chars: usize) -> Answer<Vec<Entry>> {
        let Words {
            part, created, now, ..
        } = Self::WORDS;
        let begin = Self::shown(&format!("left({part}, {chars})"));
        let columns = format!(
            "id, greatest(0, {now} - {created}), octet_length({part}), {begin}, left(error, 2000)"
        );
        let rows = self.query(&Self::select(&columns, range, limit)).await?;
        let entry = |mut row: TextRow| {
            Ok(Entry {
                id: number(&row, 0)?,
                age_millis: number::<u64>(&row, 1)? / 1000,
                bytes: number(&row, 2)?,
                part: String::from_utf8_lossy(&Self::part(&mut row, 3)).into_owned(),
                error: text(&mut row, 4),
            })
        };
        rows.into_iter().map(entry).collect()
    }

    async fn tally(&self, range: Range<'_>, limit: u64) -> Answer<Tally> {
        let ids = Self::select("id", range, limit);
        let query = format!("select count(*), coalesce(sum(id), 0) from ({ids}) ids");
        let row = self.query(&query).await?.pop().unwrap_or_default();
        Ok(Tally {
            count: number(&row, 0)?,
            sum: number(&row, 1)?,
        })
    }

    async fn mark(
        &self,
        at: &str,
        states: (State, State),
        rows: &[(i64, Option<String>)],
    ) -> Answer<()> {
        self.set_states(at, states, rows).await
    }

    async fn delete(
        &self,
        at: &str,
        states: &[State],
        ids: &[i64],
        created: Created<'_>,
    ) -> Answer<()> {
        let Words { delete, by_id, .. } = Self::WORDS;
        let statement = format!("{delete} from {by_id}");
        self.remove(&statement, at, states, ids, created).await
    }

    async fn retire(
        &self,
        at: &str,
        states: &[State],
        ids: &[i64],
        created: Created<'_>,
    ) -> Answer<()> {
        match self.keep(at).is_zero() || ids.is_empty() || !self.form().await? {
            true => self.delete(at, states, ids, created).await,
            false => self.keep_sent(at, states, ids, created).await,
        }
    }

    async fn is_extended(&self) -> Answer<bool> {
        self.probe().await
    }

    async fn wake(&self, at: &str) -> Answer<Vec<i64>> {
        self.wake_due(at).await
    }

    async fn prune(&self, at: &str) -> Answer<bool> {
        self.prune_sent(at).await
    }

    async fn locked(&self, at: &str, state: State, ids: &[i64]) -> Answer<BTreeSet<i64>> {
        self.locked_rows(at, state, ids).await
    }

    async fn namesakes(&self) -> Answer<Vec<String>> {
        self.unrelayed().await
    }

    /// MariaDB and MySQL tell only whether there are any. An INSERT adds its first row to the primary key before any other, and
    /// may have reserved higher ids. So uncommitted rows count whatever their destination.
    async fn writers(&self, range: Range<'_>, up_to: i64) -> Answer<Option<BTreeSet<i64>>> {
        if matches!(Q::DIALECT, Dialect::Postgres) {
            let rows = self.query(POSTGRES_WRITERS).await?;
            return Ok(rows.iter().map(|row| number(row, 0).ok()).collect());
        }
        let tallies = ["read uncommitted", "repeatable read"].map(|level| {
            format!(
                "set transaction isolation level {level}; \
                 select count(*), sum(id), bit_xor(crc32(id)) from {} where id > {} and id <= {up_to}",
                MYSQL_WORDS.by_id, range.after
            )
        });
        let tallies = self.query(&tallies.join("; ")).await?;
        Ok(matches!(&tallies[..], [all, committed] if all == committed).then(BTreeSet::new))
    }

    async fn claimants(&self, at: &str) -> Answer<Vec<String>> {
        self.names_with_claim(at).await
    }

    async fn check_journal(&self) -> Answer<()> {
        self.find_own_journal().await
    }

    async fn check(&self) -> Answer<()> {
        match Q::DIALECT {
            Dialect::Postgres if !self.query(POSTGRES_HIDES).await?.is_empty() => Err(
                "row-level security can hide rows from the adapter's role. It needs a policy such as `create policy relay on \
                 triumvir_outbox to ROLE using (true)`, and no restrictive one"
                    .to_owned(),
            ),
            _ => Ok(()),
        }
    }

    /// Looks only between the known destinations, whose many deleted rows it would otherwise have to pass.
    async fn others(&self, known: &[&str]) -> Answer<Vec<String>> {
        let (mut others, mut known) = (Vec::new(), known.iter());
        let (mut after, mut before) = (None::<String>, known.next());
        while others.len() < OTHERS_MAX {
            let bounds = [(">", after.as_deref()), ("<", before.copied())];
            let bounds = bounds.map(|(sign, bound)| {
                bound.map_or("true".to_owned(), |at| {
                    format!("at {sign} {}", Self::text(at))
                })
            });
            let (table, bounds) = (Self::WORDS.queue, bounds.join(" and "));
            let query = format!("select at from {table} where {bounds} order by at limit 1");
            match (self.query(&query).await?.pop(), before) {
                (Some(mut row), _) => others.push(after.insert(text(&mut row, 0)).clone()),
                (None, Some(at)) => (after, before) = (Some((*at).to_owned()), known.next()),
                (None, None) => break,
            }
        }
        Ok(others)
    }
}

fn bytes(row: &mut TextRow, at: usize) -> Vec<u8> {
    row.get_mut(at).and_then(Option::take).unwrap_or_default()
}

fn text(row: &mut TextRow, at: usize) -> String {
    String::from_utf8_lossy(&bytes(row, at)).into_owned()
}

fn number<T: FromStr>(row: &TextRow, at: usize) -> Answer<T> {
    let value = row.get(at).and_then(Option::as_deref);
    let value = value.and_then(|bytes| std::str::from_utf8(bytes).ok()?.parse().ok());
    value.ok_or_else(|| "a column of triumvir_outbox has another type, or is null".to_owned())
}
