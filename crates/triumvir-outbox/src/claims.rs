//! Two participants can have the same database, and both would deliver each row. So a participant claims a destination in
//! its journal, where the others see that. A claim outlasts the term, as a batch does.

use std::collections::BTreeMap;

use redb::{ReadableTable as _, TableDefinition};
use triumvir_adapter::outbox::{CLAIMS as PART, COPIED};
use triumvir_participant::{Database, StorageError, Write, Writes};
use triumvir_storage::existing;

use crate::shared::Shared;
use crate::table::{Answer, Range, State, Table};

/// By destination: [`ASKED`], [`HELD`] once no other claim was found after it, or [`COPIED`].
const CLAIMS: TableDefinition<'_, &str, &str> = TableDefinition::new(PART);
const ASKED: &str = "asked";
const HELD: &str = "held";

/// How many copied rows are marked at once.
const PAGE: usize = 1000;

/// Those of this participant.
pub(crate) type Claims = BTreeMap<String, String>;

pub(crate) fn load(database: &Database) -> Result<Claims, StorageError> {
    let mut claims = Claims::new();
    if let Some(table) = existing(&database.read()?, CLAIMS)? {
        for entry in table.iter()? {
            let (at, stage) = entry?;
            claims.insert(at.value().to_owned(), stage.value().to_owned());
        }
    }
    Ok(claims)
}

impl<T: Table> Shared<T> {
    /// Fails unless the rows for `at` belong to this participant. Of two that ask at once, at least one sees the other.
    pub(crate) async fn claim(&self, at: &str, writes: &Writes) -> Answer<()> {
        if self.is_at_stage(at, HELD) {
            return Ok(());
        }
        if self.is_at_stage(at, COPIED) {
            self.mark_copied(at).await?;
        }
        for stage in [ASKED, HELD] {
            let mut others = self.table.claimants(at).await?;
            // In another cluster, a participant may have the same name.
            let own = others.iter().position(|name| *name == self.name);
            if let Some(own) = own.filter(|_| self.claims.lock().contains_key(at)) {
                others.remove(own);
            }
            if let Some(other) = others.first() {
                self.give_up(at, writes).await?;
                return Err(format!(
                    "{other} has the same database, and relays these rows. Remove {at} from --outbox of one of the two. If \
                     {other} is gone for good, delete its rows of triumvir_participant that have the part {PART}. In a copy of \
                     the database, empty triumvir_outbox before that"
                ));
            }
            let key = at.to_owned();
            let write = Write::new(at.len() + 32, move |write| {
                write.insert(CLAIMS, &*key, stage)
            });
            writes
                .force(write)
                .await
                .map_err(|error| error.to_string())?;
            self.claims.lock().insert(at.to_owned(), stage.to_owned());
        }
        Ok(())
    }

    fn is_at_stage(&self, at: &str, stage: &str) -> bool {
        self.claims.lock().get(at).is_some_and(|own| own == stage)
    }

    /// The other cluster delivers these rows in its own database, so an operator must decide.
    async fn mark_copied(&self, at: &str) -> Answer<()> {
        let cause = "it may have been copied from the database of another cluster";
        let later = self.table.is_extended().await?.then_some(State::Later);
        for state in [State::Ready, State::Waiting].into_iter().chain(later) {
            let mut range = Range::all(at, state);
            loop {
                let rows = self.table.list(range, PAGE, 0).await?;
                let Some(last) = rows.last() else { break };
                range.after = last.id;
                let rows: Vec<_> = rows
                    .iter()
                    .map(|row| (row.id, Some(cause.to_owned())))
                    .collect();
                self.table.mark(at, (state, State::Bad), &rows).await?;
            }
        }
        Ok(())
    }

    /// Leaves the rows for `at` to others. Its last batch must be finished.
    pub(crate) async fn give_up(&self, at: &str, writes: &Writes) -> Answer<()> {
        if self.is_at_stage(at, COPIED) || self.claims.lock().remove(at).is_none() {
            return Ok(());
        }
        let key = at.to_owned();
        let write = Write::new(at.len() + 32, move |write| write.remove(CLAIMS, &*key));
        writes.force(write).await.map_err(|error| error.to_string())
    }
}
