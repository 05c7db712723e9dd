//! Finds all that a copy would miss in its database.
//!
//! Rights come from roles and patterns, too, so the server is asked: it checks them when it prepares a statement, also
//! for a table that does not exist. No such statement is ever executed.

use triumvir_adapter::needs::{JOURNAL_RIGHTS, Lack, Needs, Table};

use super::{reason, small_packets, tables};
use crate::StartError;
use crate::connect::connection::{Connection, DatabaseError, is_denied};
use crate::connect::name_lock::{self, Problem};
use crate::connect::quote;
use crate::connect::server::Server;
use crate::finish::marker;

/// Error numbers of the server.
const NO_DATABASE: u16 = 1049;
const COLUMN_DENIED: u16 = 1143;

/// All that a copy with these `needs` would miss. Changes nothing, and does not disturb a copy that runs.
pub async fn lacks(needs: Needs<'_>) -> Vec<Lack> {
    // A user who has no right yet cannot log in with a database.
    let (server, database) = match Server::of_database(needs.url, needs.timeout) {
        Ok(server) => server.without_database(),
        Err(why) => return vec![Lack::new(StartError::Url(why))],
    };
    let mut survey = match server.connect().await {
        Ok(connection) => Survey {
            connection,
            database,
            found: Vec::new(),
        },
        Err(error) => return vec![Lack::no_login(&reason(error))],
    };
    let failed = survey.all(needs).await.err();
    survey.found.extend(failed.map(reason).map(Lack::new));
    survey.connection.close().await;
    survey.found
}

struct Survey {
    connection: Connection,
    database: String,
    found: Vec<Lack>,
}

impl Survey {
    async fn all(&mut self, needs: Needs<'_>) -> Result<(), DatabaseError> {
        self.connection.execute("SET NAMES utf8mb4").await?;
        let mut problems = Vec::new();
        let ended = name_lock::problems(&mut self.connection, needs.has_work, &mut problems).await;
        for problem in &problems {
            match needs.outbox.is_some() && problem.is_only_of_xa() {
                true => self.found.push(
                    Lack::warning(format!("only the outbox works, because {problem}"))
                        .mended_by(problem.statement()),
                ),
                false => self.add(problem),
            }
        }
        ended?;
        self.found
            .extend(small_packets(&mut self.connection).await?);
        let account = quote::account(&mut self.connection).await?;
        self.enter(&account).await?;
        let journal = tables::TABLES.map(|(name, _)| Table {
            name,
            column: "name",
            rights: JOURNAL_RIGHTS,
            definition: None,
        });
        let markers = needs.has_work.then_some(marker::NEEDED);
        for table in journal.into_iter().chain(markers).chain(needs.outbox) {
            self.table(table, &account).await?;
        }
        Ok(())
    }

    async fn enter(&mut self, account: &str) -> Result<(), DatabaseError> {
        let name = quote::name(&self.database);
        let why = match self.connection.execute(&format!("USE {name}")).await {
            Err(error) if error.is(&NO_DATABASE) => format!("there is no database {name}"),
            Err(error) if is_denied(&error) => {
                format!(
                    "the user {account} has no right in the database {name}, or it does not exist"
                )
            }
            entered => return entered,
        };
        let create = format!("CREATE DATABASE IF NOT EXISTS {name}");
        self.found.push(Lack::new(why).mended_by([create]));
        Ok(())
    }

    async fn table(&mut self, table: Table, account: &str) -> Result<(), DatabaseError> {
        let name = quote::table(&self.database, table.name);
        // The user sees only the tables on which it has a right.
        let seen = tables::is_innodb(&mut self.connection, table.name).await?;
        match (seen, table.creation(&name)) {
            (Some(false), _) => self.add(&Problem::Engine(name.clone())),
            (None, Some(creation)) => {
                let lack = Lack::new(format!("the user {account} sees no table {name}"));
                self.found.push(lack.mended_by([creation]));
            }
            _ => {}
        }
        let create = (seen.is_none() && table.definition.is_none()).then_some("CREATE");
        let mut rights = Vec::new();
        for right in create.iter().chain(table.rights) {
            if !self.may(right, &name, table.column).await? {
                rights.push(*right);
            }
        }
        if rights.is_empty() {
            return Ok(());
        }
        let lack = Lack::new(format!(
            "the user {account} lacks {} on {name}",
            rights.join(", ")
        ));
        // Only a GRANT with CREATE may name a table that does not exist.
        rights.extend(create.filter(|create| !rights.contains(create)));
        let grant = format!("GRANT {} ON {name} TO {account}", rights.join(", "));
        self.found.push(lack.mended_by([grant]));
        Ok(())
    }

    async fn may(&mut self, right: &str, table: &str, column: &str) -> Result<bool, DatabaseError> {
        let statement = match right {
            "CREATE" => format!("CREATE TABLE IF NOT EXISTS {table} ({column} int PRIMARY KEY)"),
            "INSERT" => format!("INSERT INTO {table} ({column}) VALUES ('')"),
            "UPDATE" => format!("UPDATE {table} SET {column} = '' WHERE false"),
            "DELETE" => format!("DELETE FROM {table} WHERE false"),
            _ => format!("SELECT * FROM {table}"),
        };
        match self.connection.prepare_only(&statement).await {
            Err(error) if is_denied(&error) || error.is(&COLUMN_DENIED) => Ok(false),
            // The server has gone on to look for the table.
            Ok(()) | Err(DatabaseError::Refused { .. }) => Ok(true),
            Err(error) => Err(error),
        }
    }

    fn add(&mut self, problem: &Problem) {
        let lack = Lack::new(problem).mended_by(problem.statement());
        if !self.found.contains(&lack) {
            self.found.push(lack);
        }
    }
}
