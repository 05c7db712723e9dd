//! The queries that read whole rows, and those that look at many.

use std::collections::BTreeMap;

use triumvir_adapter::database::{Queries, TextRow};

use super::extended::PROBE;
use super::words::Words;
use super::{OTHERS_MAX, SqlTable, number, text};
use crate::notes::BEGIN;
use crate::table::{Answer, Filter, Group, IDS_MAX, Range, Row};

/// Larger parts are read by a second query, which knows how many of them fit.
const INLINE_BYTES: usize = 4 << 10;
/// Larger parts are not read at all. The server's packets may have 8 MiB.
const READ_BYTES_MAX: usize = 6 << 20;
/// How many tables of other schemas are looked into.
const NAMESAKES_MAX: usize = 200;

impl<Q: Queries> SqlTable<Q> {
    /// The table and the condition for the rows that pass `filter`.
    fn source(range: Range<'_>, filter: Filter<'_>) -> String {
        let Words {
            queue,
            by_id,
            part,
            matches,
            ..
        } = Self::WORDS;
        let (at, state) = (Self::text(range.at), range.state.word());
        let mut source = match filter.ids {
            [] => format!("{queue} where at = {at} and state = '{state}'"),
            ids => format!(
                "{by_id} where {}",
                Self::these(range.at, &[range.state], ids)
            ),
        };
        source += &format!(" and id > {}", range.after);
        source.extend(filter.up_to.map(|id| format!(" and id <= {id}")));
        if !filter.error_has.is_empty() {
            source += &format!(
                " and position({} in error) > 0",
                Self::text(filter.error_has)
            );
        }
        let matching = |pattern: &String| format!(" and {part} {matches} {}", Self::text(pattern));
        source.extend(filter.part_has.iter().map(matching));
        source
    }

    pub(super) async fn rows(
        &self,
        range: Range<'_>,
        filter: Filter<'_>,
        limit: usize,
        bytes_max: usize,
    ) -> Answer<Vec<Row>> {
        let (source, mut rows, mut total) = (Self::source(range, filter), Vec::new(), 0);
        for mut row in self.in_present_form(&source, limit).await? {
            let row = Row {
                id: number(&row, 1)?,
                created: number(&row, 2)?,
                bytes: number(&row, 3)?,
                part: Self::part(&mut row, 4),
                error: text(&mut row, 5),
                now: number(&row, 6)?,
                not_before: number(&row, 7).ok(),
                sent: number(&row, 8).ok(),
            };
            total += row.bytes;
            if total > bytes_max && !rows.is_empty() {
                break;
            }
            rows.push(row);
        }
        self.complete(range, &mut rows).await?;
        Ok(rows)
    }

    /// A migration can extend the table at any moment, and no row may be read without its earliest time. So the query
    /// itself says which form the table has.
    async fn in_present_form(&self, source: &str, limit: usize) -> Answer<Vec<TextRow>> {
        let Words {
            part,
            created,
            now,
            times,
            ..
        } = Self::WORDS;
        let (size, part) = (format!("octet_length({part})"), Self::shown(part));
        let inline = format!("case when {size} <= {INLINE_BYTES} then {part} end");
        loop {
            let is_extended = self.form().await?;
            let (probe, times) = match is_extended {
                true => ("1", times),
                false => (PROBE, "null, null"),
            };
            let query = format!(
                "select {probe}, id, {created}, {size}, {inline}, error, {now}, {times} from {source} order by id limit {limit}"
            );
            let rows = self.query(&query).await;
            let rows = rows.inspect_err(|_| *self.is_extended.lock() = None)?;
            match rows.first().map(|row| number::<u8>(row, 0)).transpose()? {
                Some(1) if !is_extended => *self.is_extended.lock() = Some(true),
                _ => return Ok(rows),
            }
        }
    }

    /// Reads the parts that the first query has left out.
    async fn complete(&self, range: Range<'_>, rows: &mut [Row]) -> Answer<()> {
        let is_left_out = |row: &Row| (INLINE_BYTES + 1..=READ_BYTES_MAX).contains(&row.bytes);
        let ids = rows.iter().filter(|row| is_left_out(row));
        let ids: Vec<_> = ids.map(|row| row.id).collect();
        let (part, by_id) = (Self::shown(Self::WORDS.part), Self::WORDS.by_id);
        let mut parts = BTreeMap::<i64, _>::new();
        for some in ids.chunks(IDS_MAX) {
            let these = Self::these(range.at, &[range.state], some);
            let query = format!("select id, {part} from {by_id} where {these}");
            for mut row in self.query(&query).await? {
                parts.insert(number(&row, 0)?, Self::part(&mut row, 1));
            }
        }
        for row in rows.iter_mut().filter(|row| is_left_out(row)) {
            let changed = || format!("the row {} has changed while it was read", row.id);
            row.part = parts.remove(&row.id).ok_or_else(changed)?;
            row.bytes = row.part.len();
        }
        Ok(())
    }

    pub(super) async fn by_receivers(&self, range: Range<'_>, limit: u64) -> Answer<Vec<Group>> {
        let Words {
            created,
            now,
            head: (head, by),
            ..
        } = Self::WORDS;
        let columns =
            format!("id, created, case when error like '{BEGIN}%' then {head} else '' end as head");
        let query = format!(
            "select min(head), count(*), min(id), max(id), min(created) as created from ({}) some_rows group by {by}",
            Self::select(&columns, range, limit)
        );
        let query = format!("select g.*, greatest(0, {now} - {created}) from ({query}) g");
        let group = |mut row: TextRow| {
            Ok(Group {
                head: text(&mut row, 0),
                count: number(&row, 1)?,
                ids: (number(&row, 2)?, number(&row, 3)?),
                oldest_millis: number::<u64>(&row, 5)? / 1000,
            })
        };
        self.query(&query).await?.into_iter().map(group).collect()
    }

    /// A table that may not be read is listed if it has ever had a row.
    pub(super) async fn unrelayed(&self) -> Answer<Vec<String>> {
        let Words {
            namesakes,
            created,
            now,
            ..
        } = Self::WORDS;
        let query = format!("{namesakes} order by 1 limit {NAMESAKES_MAX}");
        let mut found = Vec::new();
        for mut row in self.query(&query).await? {
            let name = text(&mut row, 0);
            let old = format!(
                "select 1 from {name} where state = 'ready' and {created} < {now} - 5000000 limit 1"
            );
            if number(&row, 1) == Ok(0) || self.query(&old).await.is_ok_and(|rows| !rows.is_empty())
            {
                found.push(name);
            }
            if found.len() == OTHERS_MAX {
                break;
            }
        }
        Ok(found)
    }
}
