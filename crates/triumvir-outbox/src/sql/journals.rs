//! The queries about the journals that are in the same database as the table.

use parking_lot::Mutex;
use triumvir_adapter::database::{Dialect, Queries};
use triumvir_adapter::outbox::CLAIMS;
use triumvir_participant::tables::Header;

use super::words::POSTGRES_JOURNALS;
use super::{SqlTable, text};
use crate::table::Answer;

const REPLACED: &str =
    "the database no longer has the journal of this holder, so its rows may be those of a dump";

/// The journal of the term.
#[derive(Debug)]
pub(super) struct Own {
    /// Its participant.
    name: String,
    id: u128,
    /// Where it was last found.
    table: Mutex<Option<String>>,
}

impl<Q: Queries> SqlTable<Q> {
    /// Has [`Table::check_journal`](crate::Table::check_journal) look for the journal of this participant with this id.
    #[must_use]
    pub fn beside_journal(self, name: &str, id: u128) -> Self {
        let (name, table) = (name.to_owned(), Mutex::default());
        Self {
            journal: Some(Own { name, id, table }),
            ..self
        }
    }

    /// The quoted names of the tables with the state of journals.
    async fn journals(&self) -> Answer<Vec<String>> {
        Ok(match Q::DIALECT {
            Dialect::Postgres => {
                let mut tables = self.query(POSTGRES_JOURNALS).await?;
                tables.iter_mut().map(|row| text(row, 0)).collect()
            }
            Dialect::Mysql => vec!["triumvir_participant".to_owned()],
        })
    }

    /// The condition for the rows of the state with this part and key.
    fn state_rows(part: &str, key: &str) -> String {
        let key = Self::text(key);
        match Q::DIALECT {
            Dialect::Postgres => format!("part = '{part}' and key = convert_to({key}, 'UTF8')"),
            Dialect::Mysql => format!("part = '{part}' and `key` = cast({key} as binary)"),
        }
    }

    pub(super) async fn names_with_claim(&self, at: &str) -> Answer<Vec<String>> {
        let mut names = Vec::new();
        for table in self.journals().await? {
            let query = format!(
                "select name from {table} where {}",
                Self::state_rows(CLAIMS, at)
            );
            names.extend(self.query(&query).await?.iter_mut().map(|row| text(row, 0)));
        }
        Ok(names)
    }

    pub(super) async fn find_own_journal(&self) -> Answer<()> {
        let Some(Own {
            name,
            id,
            table: known,
        }) = &self.journal
        else {
            return Ok(());
        };
        let value = match Q::DIALECT {
            Dialect::Postgres => format!("decode('{id:032x}', 'hex')"),
            Dialect::Mysql => format!("X'{id:032x}'"),
        };
        let (name, row) = (
            Self::text(name),
            Self::state_rows(Header::ID_ROW.0, Header::ID_ROW.1),
        );
        let last = known.lock().take();
        let tables = match last {
            Some(table) => vec![table],
            None => self.journals().await?,
        };
        for table in tables {
            let query =
                format!("select 1 from {table} where name = {name} and {row} and value = {value}");
            if !self.query(&query).await?.is_empty() {
                *known.lock() = Some(table);
                return Ok(());
            }
        }
        Err(REPLACED.to_owned())
    }
}
