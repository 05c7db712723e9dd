//! Applications that write rows to an outbox. Each key has a counter, which is the common lock of its transactions and numbers
//! their rows. So the database itself says what is committed, also if a writer never learns it.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{Instant, sleep};

use super::AGAIN;
use crate::history::ROW;
use crate::session::Session;

const WRITERS: u32 = 6;
/// How many keys each destination has.
const KEYS: usize = 5;
/// A slow transaction stays open for up to this time after its INSERT, so that higher ids are relayed before it commits.
const SLOW: Duration = Duration::from_millis(700);

/// The writers of one run.
pub struct Writers {
    url: String,
    /// The table with the counters.
    table: String,
    /// The ids of rows begin with this.
    prefix: String,
    parts: Vec<(String, String)>,
}

impl std::fmt::Debug for Writers {
    /// The URL may have a password.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Writers")
    }
}

impl Writers {
    /// `run` has only letters and digits. `parts` has each destination with the part of its rows, in which `{txn}` stands
    /// for the row's id and `{key}` for its key.
    #[must_use]
    pub fn new(url: &str, run: &str, parts: Vec<(String, String)>) -> Self {
        Self {
            url: url.to_owned(),
            table: format!("triumvir_chaos_{run}_outbox"),
            prefix: format!("{ROW}{run}-"),
            parts,
        }
    }

    /// Creates the counters, and commits a first row for each destination.
    pub async fn create(&self) -> Result<(), String> {
        let (mut session, table) = (Session::open(&self.url).await?, &self.table);
        let keys = 0..self.parts.len() * KEYS;
        let zeros: Vec<_> = keys.clone().map(|key| format!("({key}, 0)")).collect();
        let create = format!(
            "create table {table} (id integer primary key, number bigint); insert into {table} values {}",
            zeros.join(", ")
        );
        session.run(&create).await?;
        for key in keys.step_by(KEYS) {
            self.begin(&mut session, key, 1, "").await?;
            session.run("commit").await?;
        }
        Ok(())
    }

    /// Runs about `rate` transactions in a second, until the future is dropped. A writer connects anew after each error.
    pub async fn write<T>(&self, seed: u64, rate: u32) -> T {
        let pause_max = Duration::from_secs(2) * WRITERS / rate;
        let writer = |number: u32| async move {
            let mut rng = StdRng::seed_from_u64(!seed ^ u64::from(number));
            loop {
                let _ = self.writer(&mut rng, pause_max).await;
                sleep(AGAIN).await;
            }
        };
        let _: Vec<()> = join_all((0..WRITERS).map(writer)).await;
        unreachable!("writers never end")
    }

    async fn writer(&self, rng: &mut StdRng, pause_max: Duration) -> Result<(), String> {
        let mut session = Session::open(&self.url).await?;
        loop {
            sleep(pause_max.mul_f64(rng.random())).await;
            let key = rng.random_range(0..self.parts.len() * KEYS);
            let (mark, end) = match rng.random_bool(0.2) {
                true => ("-never", "rollback"),
                false => ("", "commit"),
            };
            let rows = rng.random_range(1..=2);
            self.begin(&mut session, key, rows, mark).await?;
            if rng.random_bool(0.05) {
                sleep(SLOW.mul_f64(rng.random())).await;
            }
            session.run(end).await?;
        }
    }

    /// Begins a transaction that inserts the next `rows` of a key. Their ids end with `mark`.
    async fn begin(
        &self,
        session: &mut Session,
        key: usize,
        rows: u64,
        mark: &str,
    ) -> Result<(), String> {
        let table = &self.table;
        let lock = format!(
            "begin; update {table} set number = number + {rows} where id = {key}; \
             select number from {table} where id = {key}"
        );
        let last = number(session.run(&lock).await?.concat().first())?;
        let ((at, part), key) = (&self.parts[key / KEYS], format!("{}{key}", self.prefix));
        for number in last + 1 - rows..=last {
            let part = part.replace("{key}", &key);
            let part = part.replace("{txn}", &format!("{key}-{number}{mark}"));
            let (at, part) = (session.text(at), session.text(&part));
            let insert = format!("insert into triumvir_outbox (at, part) values ({at}, {part})");
            session.run(&insert).await?;
        }
        Ok(())
    }

    /// How many rows of each key are committed for the destination `at`.
    pub async fn committed(&self, at: &str) -> Result<BTreeMap<String, u64>, String> {
        let numbers = self.counters().await?;
        let keys = (0..self.parts.len() * KEYS).filter(|key| self.parts[key / KEYS].0 == at);
        keys.map(|key| Ok((format!("{}{key}", self.prefix), number(numbers.get(key))?)))
            .collect()
    }

    /// Waits until the last transactions have ended, and their rows have left the table.
    pub async fn wait_relayed(&self, at_most: Duration) -> Result<(), String> {
        let until = Instant::now() + at_most;
        loop {
            match self.check_relayed().await {
                Err(_) if Instant::now() < until => sleep(AGAIN).await,
                ended => return ended,
            }
        }
    }

    async fn check_relayed(&self) -> Result<(), String> {
        self.counters().await?;
        let query = format!(
            "select at, state, coalesce(error, '') {} limit 1",
            self.own_rows()
        );
        match self.query(&query).await?.join(" ") {
            row if row.is_empty() => Ok(()),
            row => Err(format!("a row stays in triumvir_outbox: {}", row.trim())),
        }
    }

    /// Waits for open transactions.
    async fn counters(&self) -> Result<Vec<String>, String> {
        let query = format!("select number from {} order by id for update", self.table);
        self.query(&query).await
    }

    pub(super) fn is_own(&self, id: &str) -> bool {
        id.starts_with(&self.prefix)
    }

    pub(super) async fn remove(&self) -> Result<(), String> {
        let (table, rows) = (&self.table, self.own_rows());
        let dropped = self.query(&format!("drop table if exists {table}")).await;
        dropped.map_err(|why| format!("cannot remove the table {table}: {why}"))?;
        // Usually there are none, and then the role needs no right to delete.
        if self
            .query(&format!("select 1 {rows} limit 1"))
            .await
            .is_ok_and(|found| !found.is_empty())
        {
            let deleted = self.query(&format!("delete {rows}")).await;
            deleted.map_err(|why| format!("cannot delete {rows}: {why}"))?;
        }
        Ok(())
    }

    fn own_rows(&self) -> String {
        format!("from triumvir_outbox where part like '%{}%'", self.prefix)
    }

    /// The values of all rows.
    async fn query(&self, statements: &str) -> Result<Vec<String>, String> {
        let mut session = Session::open(&self.url).await?;
        Ok(session.run(statements).await?.concat())
    }
}

fn number(value: Option<&String>) -> Result<u64, String> {
    let number = value.and_then(|text| text.parse().ok());
    number.ok_or_else(|| "a counter of the run is missing".to_owned())
}
