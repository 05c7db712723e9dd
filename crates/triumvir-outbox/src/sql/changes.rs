//! The statements that change or delete rows by their ids.

use std::collections::BTreeMap;

use triumvir_adapter::database::{Dialect, Queries};

use super::SqlTable;
use super::words::Words;
use crate::table::{Answer, Created, IDS_MAX, Marked, State};

/// How many bytes of errors one call writes, unless a single row has more. The server's packets may have 8 MiB.
const ERROR_BYTES_MAX: usize = 1 << 20;

impl<Q: Queries> SqlTable<Q> {
    pub(super) async fn set_states(
        &self,
        at: &str,
        (from, to): (State, State),
        mut rows: &[Marked],
    ) -> Answer<()> {
        let cleared = match from {
            _ if from == to => "",
            State::Later => ", not_before = null",
            State::Sent => ", sent_at = null",
            _ => "",
        };
        while !rows.is_empty() {
            let mut bytes = 0;
            let is_too_much = |(_, error): &Marked| {
                bytes += error.as_ref().map_or(0, String::len);
                bytes > ERROR_BYTES_MAX
            };
            let count = rows.iter().position(is_too_much).unwrap_or(rows.len());
            let some;
            (some, rows) = rows.split_at(count.max(1));
            let update = |also: &str, only: &str| {
                let statement = |some| Self::update(at, (from, to), some, also) + only;
                self.change(some.chunks(IDS_MAX).map(statement).collect())
            };
            let marked = update(cleared, "").await;
            if marked.is_err() && from != to && matches!(Q::DIALECT, Dialect::Postgres) {
                // The state is a part of the primary key. The next attempt marks the other rows.
                let has_twin = format!(
                    " and exists (select from triumvir_outbox twin where (twin.at, twin.state, twin.id) = (o.at, '{}', o.id))",
                    to.word()
                );
                let _ = update(&format!("{cleared}, id = default"), &has_twin).await;
            }
            marked?;
        }
        Ok(())
    }

    fn update(at: &str, (from, to): (State, State), rows: &[Marked], also: &str) -> String {
        let mut by_error = BTreeMap::<_, Vec<_>>::new();
        for (id, error) in rows {
            let error = by_error.entry(error.as_deref());
            error.or_default().push(id.to_string());
        }
        let value = |error: Option<&str>| error.map_or("null".to_owned(), Self::text);
        let last = value(by_error.pop_last().and_then(|(error, _)| error));
        let branch = |(error, ids): (_, Vec<_>)| {
            format!("when id in ({}) then {} ", ids.join(","), value(error))
        };
        let error = match by_error.into_iter().map(branch).collect::<String>() {
            none if none.is_empty() => last,
            branches => format!("case {branches}else {last} end"),
        };
        let ids: Vec<_> = rows.iter().map(|(id, _)| *id).collect();
        let (table, these) = (Self::WORDS.by_id, Self::these(at, &[from], &ids));
        let to = to.word();
        format!("update {table} set state = '{to}', error = {error}{also} where {these}")
    }

    /// The condition for each of the rows `ids`, in pieces, that it was created `when`.
    pub(super) fn same<'a>(
        ids: &'a [i64],
        when: Created<'a>,
    ) -> impl Iterator<Item = (&'a [i64], String)> {
        let created = Self::WORDS.created;
        ids.chunks(IDS_MAX).enumerate().map(move |(number, some)| {
            let same = match when {
                Created::Until(newest) => format!("{created} <= {newest}"),
                Created::Exactly(times) => {
                    let pairs = some.iter().zip(&times[number * IDS_MAX..]);
                    let pairs: Vec<_> = pairs.map(|(id, time)| format!("'{id} {time}'")).collect();
                    format!("concat(id, ' ', {created}) in ({})", pairs.join(","))
                }
            };
            (some, same)
        })
    }

    /// Takes rows out of the `states` by a `statement` that lacks its condition, and checks that they are gone.
    pub(super) async fn remove(
        &self,
        statement: &str,
        at: &str,
        states: &[State],
        ids: &[i64],
        when: Created<'_>,
    ) -> Answer<()> {
        let Words { by_id, .. } = Self::WORDS;
        let states_at_once = match Q::DIALECT {
            Dialect::Postgres => 1,
            Dialect::Mysql => State::LIVE.len(),
        };
        let (mut statements, mut checks) = (Vec::new(), Vec::new());
        for (some, same) in Self::same(ids, when) {
            for states in states.chunks(states_at_once) {
                let rows = format!("where {} and {same}", Self::these(at, states, some));
                statements.push(format!("{statement} {rows}"));
                checks.push(format!("select id from {by_id} {rows} limit 1"));
            }
        }
        statements.extend(checks);
        match self.change(statements).await?.is_empty() {
            true => Ok(()),
            false => Err(
                "DELETE leaves rows in triumvir_outbox, perhaps because of a trigger or a policy"
                    .to_owned(),
            ),
        }
    }
}
