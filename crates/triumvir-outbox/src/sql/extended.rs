//! The earliest time of rows, and delivered rows that are kept. Both need the columns of the migration.

use triumvir_adapter::database::{Dialect, Queries};

use super::words::Words;
use super::{SqlTable, number};
use crate::table::{Answer, Created, IDS_MAX, State, Table as _};

/// Is 1 if the table has the column `not_before`, which is then null. Otherwise that name means the outer value. It reads
/// no row and no catalog.
pub(super) const PROBE: &str = "(select (select count(*) from (select 1 as one_row) a left join triumvir_outbox b on false \
    where not_before is null) from (select 1 as not_before) c)";

impl<Q: Queries> SqlTable<Q> {
    /// Asks whether the table is extended.
    pub(super) async fn probe(&self) -> Answer<bool> {
        let row = self.query(&format!("select {PROBE}")).await?.pop();
        let is_extended = number::<u8>(&row.unwrap_or_default(), 0)? == 1;
        Ok(*self.is_extended.lock().insert(is_extended))
    }

    /// Whether it was extended at the last read of a row.
    pub(super) async fn form(&self) -> Answer<bool> {
        let known = *self.is_extended.lock();
        match known {
            Some(is_extended) => Ok(is_extended),
            None => self.probe().await,
        }
    }

    /// The ids that the `queries` find, if the table is extended.
    async fn ids(&self, queries: &str) -> Answer<Vec<i64>> {
        if !self.form().await? {
            return Ok(Vec::new());
        }
        let rows = self.query(queries).await;
        let rows = rows.inspect_err(|_| *self.is_extended.lock() = None)?;
        rows.iter().map(|row| number(row, 0)).collect()
    }

    /// An operator may have set the time of a row to null. MySQL's session has the time zone of its clock.
    pub(super) async fn wake_due(&self, at: &str) -> Answer<Vec<i64>> {
        let Words {
            by_time: (table, _),
            by_id,
            clock,
            ..
        } = Self::WORDS;
        let later = format!(
            "select id from {table} where at = {} and state = 'later'",
            Self::text(at)
        );
        let due = format!(
            "({later} and not_before <= {clock} order by not_before limit {IDS_MAX}) \
             union all ({later} and not_before is null order by not_before limit {IDS_MAX})"
        );
        let mut ids = self.ids(&due).await?;
        // An application may be moving or deleting one.
        let locked = self.locked_rows(at, State::Later, &ids).await?;
        ids.retain(|id| !locked.contains(id));
        let wake = |some| {
            let these = Self::these(at, &[State::Later], some);
            format!("update {by_id} set state = 'ready' where {these}")
        };
        self.change(ids.chunks(IDS_MAX).map(wake).collect()).await?;
        Ok(ids)
    }

    pub(super) async fn keep_sent(
        &self,
        at: &str,
        states: &[State],
        ids: &[i64],
        when: Created<'_>,
    ) -> Answer<()> {
        let Words { by_id, clock, .. } = Self::WORDS;
        let keep = format!("update {by_id} set state = 'sent', sent_at = {clock}");
        let kept = self.remove(&keep, at, states, ids, when).await;
        if kept.is_err() {
            *self.is_extended.lock() = None;
        }
        if kept.is_err() && matches!(Q::DIALECT, Dialect::Postgres) {
            // After the sequence has begun again, an older row may have the same primary key.
            let make_room = |(some, same)| {
                let these = Self::these(at, &[State::Sent], some);
                format!("update {by_id} set id = default where {these} and not ({same})")
            };
            let statements = Self::same(ids, when).map(make_room).collect();
            let _ = self.change(statements).await;
        }
        kept
    }

    /// It deletes by ids, because in MySQL a DELETE by time would make INSERTs wait.
    pub(super) async fn prune_sent(&self, at: &str) -> Answer<bool> {
        let Words {
            by_time: (_, table),
            clock,
            ago: (before, after),
            ..
        } = Self::WORDS;
        const CENTURY: u128 = 100 * 365 * 86_400_000_000;
        let (name, keep) = (Self::text(at), self.keep(at).as_micros().min(CENTURY));
        let old = format!(
            "select id from {table} where at = {name} and state = 'sent' and sent_at < {clock} - {before}{keep}{after} \
             order by sent_at limit {IDS_MAX}"
        );
        let ids = self.ids(&old).await?;
        let any_time = Created::Until(i64::MAX);
        self.delete(at, &[State::Sent], &ids, any_time).await?;
        Ok(ids.len() == IDS_MAX)
    }
}
