//! The run's data in a database: a table with a row for each key.
//!
//! Reads lock their row. So a transaction that reads in two databases sees both before or both after
//! another transaction, which plain reads do not promise.

use std::collections::BTreeSet;

use anyhow::Context as _;
use serde_json::Value as Json;
use triumvir_client::{Client, Committed, Part, Sql, TxnId, sql};
use triumvir_terminal::exit::Exit;
use triumvir_terminal::failure::Failure;

use super::{enter, list};
use crate::history::{Action, Contents, Numbers, Step, Value};
use crate::session::Session;

/// How many rows one transaction reads at the end. Its results have at most 2 MiB.
const PAGE: usize = 5000;

/// The table for all runs in a MariaDB or MySQL database. The participant cannot create it, because that would commit its
/// transaction.
const SHARED: &str = "triumvir_chaos";
const SHARED_COLUMNS: &str =
    "id varchar(100) character set ascii collate ascii_bin primary key, number bigint, list text";

/// The run's rows in a database.
#[derive(Debug)]
pub(super) struct Table {
    participant: String,
    run: String,
    dialect: Dialect,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Dialect {
    /// Each run has a table of its own.
    Postgres,
    /// All runs share a table, in which each has its own keys.
    Mariadb,
}

impl Table {
    pub(super) fn new(participant: &str, run: &str, dialect: Dialect) -> Self {
        Self {
            participant: participant.to_owned(),
            run: run.to_owned(),
            dialect,
        }
    }

    pub(super) fn name(&self) -> String {
        match self.dialect {
            Dialect::Postgres => format!("triumvir_chaos_{}", self.run),
            Dialect::Mariadb => SHARED.to_owned(),
        }
    }

    /// What is left if the run's data cannot be removed.
    pub(super) fn describe(&self) -> String {
        match self.dialect {
            Dialect::Postgres => format!("the table {}", self.name()),
            Dialect::Mariadb => format!("the rows of {SHARED} whose id begins with {}/", self.run),
        }
    }

    /// What an administrator must do before the run.
    pub(super) fn advice(&self) -> Option<String> {
        let create = format!("create table {SHARED} ({SHARED_COLUMNS})");
        (self.dialect == Dialect::Mariadb).then(|| {
            format!(
                "the database of {} needs this table: {create}",
                self.participant
            )
        })
    }

    /// A statement. `{table}` stands for the table, and `?` for a parameter.
    fn sql(&self, text: &str) -> Sql {
        let mut text = text.replace("{table}", &self.name());
        if self.dialect == Dialect::Postgres {
            for number in 1.. {
                match text.contains('?') {
                    true => text = text.replacen('?', &format!("${number}"), 1),
                    false => break,
                }
            }
        }
        sql(text)
    }

    /// The key in the database.
    fn id(&self, key: &str) -> String {
        match self.dialect {
            Dialect::Postgres => key.to_owned(),
            Dialect::Mariadb => format!("{}/{key}", self.run),
        }
    }

    pub(super) fn create(&self, numbers: &Numbers) -> Part {
        let create = (self.dialect == Dialect::Postgres).then(|| {
            self.sql("create table {table} (id text primary key, number bigint, list text)")
        });
        let insert = |(key, number): (&String, &i64)| {
            self.sql("insert into {table} (id, number) values (?, ?)")
                .param(self.id(key))
                .param(*number)
                .expect_rows(1)
        };
        Part::Sql(
            create
                .into_iter()
                .chain(numbers.iter().map(insert))
                .collect(),
        )
    }

    pub(super) fn create_lists(&self, keys: &[String]) -> Part {
        let insert = |key: &String| {
            self.sql("insert into {table} (id, list) values (?, '')")
                .param(self.id(key))
        };
        Part::Sql(keys.iter().map(insert).collect())
    }

    pub(super) fn remove(&self) -> Part {
        Part::Sql(vec![match self.dialect {
            Dialect::Postgres => self.sql("drop table if exists {table}"),
            Dialect::Mariadb => self
                .sql("delete from {table} where id like ?")
                .param(self.id("%")),
        }])
    }

    /// The statements of each step, and one for the mark.
    pub(super) fn part(&self, steps: &[&Step], mark: Option<&str>) -> Part {
        let mut statements: Vec<_> = steps
            .iter()
            .flat_map(|step| self.statements(step))
            .collect();
        statements.extend(mark.map(|txn| {
            self.sql("insert into {table} (id) values (?)")
                .param(self.id(&format!("txn/{txn}")))
                .expect_rows(1)
        }));
        Part::Sql(statements)
    }

    /// The statements of a step. The last one returns its value.
    fn statements(&self, step: &Step) -> Vec<Sql> {
        let (id, column) = (self.id(&step.key), column_of(step.action));
        let longer = match self.dialect {
            Dialect::Postgres => "list || ?",
            Dialect::Mariadb => "concat(list, ?)",
        };
        let update = match step.action {
            Action::Read | Action::ReadList | Action::Mark => None,
            Action::Add(delta) => Some(
                self.sql("update {table} set number = number + ? where id = ? and number + ? >= 0")
                    .param(delta)
                    .param(id.as_str())
                    .param(delta),
            ),
            Action::Append(element) => Some(
                self.sql(&format!(
                    "update {{table}} set list = {longer} where id = ?"
                ))
                .param(format!("{element},"))
                .param(id.as_str()),
            ),
        };
        let lock = match (self.dialect, step.action.writes()) {
            (Dialect::Postgres, false) => "for share",
            // MariaDB releases shared locks at the vote.
            (Dialect::Mariadb, _) | (_, true) => "for update",
        };
        let select = format!("select {column} from {{table}} where id = ? {lock}");
        let select = self.sql(&select).param(id.as_str());
        let statements = update.into_iter().chain([select]);
        statements.map(|one| one.expect_rows(1)).collect()
    }

    /// The value that each step has read or written.
    pub(super) fn values(&self, steps: &[&Step], committed: &Committed) -> Vec<Option<Value>> {
        let mut next = 0;
        let value = |step: &&Step| {
            next += self.statements(step).len();
            let rows = rows(&self.participant, committed, next - 1)?;
            value_of(step.action, column(rows.first()?, column_of(step.action))?)
        };
        steps.iter().map(value).collect()
    }

    /// Does what [`Self::part`] asks for, on an application's connection to MariaDB. No key needs quoting.
    pub(super) async fn work(
        &self,
        session: &mut Session,
        first: &[String],
        txn: TxnId,
        steps: &[&Step],
    ) -> Result<Vec<Option<Value>>, String> {
        session
            .run(&format!(
                "SET innodb_lock_wait_timeout = 1; {}",
                first.join("; ")
            ))
            .await?;
        let (table, mut values) = (self.name(), Vec::new());
        for step in steps {
            let (row, column) = (
                format!("id = '{}'", self.id(&step.key)),
                column_of(step.action),
            );
            let change = match step.action {
                Action::Read | Action::ReadList | Action::Mark => None,
                Action::Add(delta) => Some(format!("number + {delta}")),
                Action::Append(element) => Some(format!("concat(list, '{element},')")),
            };
            if let Some(change) = change {
                session
                    .run(&format!(
                        "update {table} set {column} = {change} where {row}"
                    ))
                    .await?;
            }
            let rows = session
                .run(&format!(
                    "select {column} from {table} where {row} for update"
                ))
                .await?;
            match rows
                .concat()
                .first()
                .and_then(|text| value_of(step.action, text))
            {
                Some(Value::Number(..0)) | None => {
                    return Err(format!("{} is missing or too low", step.key));
                }
                value => values.push(value),
            }
        }
        if steps.iter().any(|step| step.action.writes()) {
            let mark = self.id(&format!("txn/{txn}"));
            session
                .run(&format!("insert into {table} (id) values ('{mark}')"))
                .await?;
        }
        Ok(values)
    }

    /// Appends to a list that has no row while it is empty.
    pub(super) fn append(&self, key: &str, element: u64) -> Part {
        let otherwise = match self.dialect {
            Dialect::Postgres => "on conflict (id) do update set list = {table}.list || ?",
            Dialect::Mariadb => "on duplicate key update list = concat(list, ?)",
        };
        let insert = format!("insert into {{table}} (id, list) values (?, ?) {otherwise}");
        let (insert, text) = (self.sql(&insert).param(self.id(key)), format!("{element},"));
        insert.param(text.as_str()).param(text).into()
    }

    pub(super) async fn list(&self, client: &Client, key: &str) -> anyhow::Result<Vec<u64>> {
        let select = self.sql("select list from {table} where id = ? for update");
        let read = client
            .transaction()
            .at(&self.participant, select.param(self.id(key)));
        let rows = rows(&self.participant, &read.commit().await?, 0).context("no results")?;
        Ok(rows
            .first()
            .and_then(|row| list(column(row, "list")?))
            .unwrap_or_default())
    }

    /// Reads the whole table.
    pub(super) async fn read(
        &self,
        client: &Client,
        contents: &mut Contents,
    ) -> Result<(), Failure> {
        let mut marks = BTreeSet::new();
        let (prefix, mut after) = (self.id(""), self.id(""));
        loop {
            let page = format!(
                "select id, number, list from {{table}} where id > ? and id like ? order by id limit {PAGE}"
            );
            let page = self.sql(&page).param(after.as_str()).param(self.id("%"));
            let transaction = client.transaction().retry_conflicts();
            let page = transaction.at(&self.participant, page);
            let committed = page.commit().await.map_err(|error| {
                Failure::new(
                    Exit::Unreachable,
                    format!("cannot read the table at {}: {error}", self.participant),
                )
            })?;
            let Some(rows) = rows(&self.participant, &committed, 0) else {
                // The participant had no room to keep the results.
                continue;
            };
            for row in &rows {
                let number = column(row, "number").and_then(|text| text.parse().ok());
                let elements = column(row, "list").and_then(list).map(Value::List);
                let Some(id) = column(row, "id") else {
                    continue;
                };
                let value = number.map(Value::Number).or(elements);
                let key = id.strip_prefix(&prefix).unwrap_or(id);
                enter(contents, &mut marks, key, value);
                id.clone_into(&mut after);
            }
            if rows.len() < PAGE {
                contents.marks = marks.into_iter().collect();
                return Ok(());
            }
        }
    }
}

fn value_of(action: Action, text: &str) -> Option<Value> {
    match action {
        Action::Read | Action::Add(_) => text.parse().ok().map(Value::Number),
        Action::ReadList | Action::Append(_) => list(text).map(Value::List),
        Action::Mark => None,
    }
}

/// The column that a step reads or writes.
fn column_of(action: Action) -> &'static str {
    match action {
        Action::Read | Action::Add(_) => "number",
        Action::ReadList | Action::Append(_) | Action::Mark => "list",
    }
}

/// The rows that a statement has returned. `None` if the cluster did not return the results.
fn rows(name: &str, committed: &Committed, statement: usize) -> Option<Vec<Json>> {
    let results: Json = serde_json::from_slice(committed.results.raw(name)?).ok()?;
    results[statement]["returned"].as_array().cloned()
}

fn column<'a>(row: &'a Json, name: &str) -> Option<&'a str> {
    row[name].as_str()
}
