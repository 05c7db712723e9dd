//! The journal of a participant in a MariaDB or MySQL database, and the lock for which its copies compete.

mod known;
pub(crate) mod lacks;
mod link;
mod locks;
mod look;
mod tables;
mod votes;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use triumvir_adapter::copies::{Found, JournalServer, Lock, PreparedWork, Signs};
use triumvir_adapter::database::Missed;
use triumvir_adapter::needs::Lack;
use triumvir_participant::TxnId;
use triumvir_participant::tables::{BranchRow, Changes, Prune, Stored, Wanted};
use triumvir_wire::symptom::Symptom;

use self::link::Link;
pub(crate) use self::locks::TermLocks;
use self::locks::{Locks, SLOTS};
pub(crate) use self::tables::literal;
use self::tables::{PACKET_MIN, Tables};
use crate::StartError;
use crate::connect::connection::{Connection, DatabaseError};
use crate::connect::name::{Claim, Name};
use crate::connect::name_lock::{self, Facts, MAY_NOT_RECOVER, Problem};
use crate::connect::server::Server;
use crate::finish::{self, marker, moved};
use crate::xid::Xids;

const ONLY_OUTBOX: &str = "the setting outbox_only allows nothing but the outbox";

/// A MariaDB or MySQL database that holds the journal of a participant.
#[derive(Debug)]
pub struct Journal {
    server: Server,
    participant: String,
    tables: Tables,
    /// Whether the database also has the participant's work.
    has_work: bool,
    /// Whether the database is of use without XA, because it has an outbox, and whether the settings allow nothing else.
    has_outbox: bool,
    is_only_outbox: bool,
    /// Whether a server has passed the checks since this process began.
    was_accepted: AtomicBool,
}

impl Journal {
    /// The highest [`MariadbConfig::connections`](crate::MariadbConfig::connections) of a copy.
    pub const CONNECTIONS_MAX: usize = SLOTS as usize / 4;

    /// The journal of `participant` in the database at `url`. It does not connect yet.
    ///
    /// # Errors
    ///
    /// The URL cannot be read, or names no database.
    pub fn new(participant: &str, url: &str, call_timeout: Duration) -> Result<Self, StartError> {
        Ok(Self {
            server: Server::of_database(url, call_timeout).map_err(StartError::Url)?,
            participant: participant.to_owned(),
            tables: Tables::of(participant),
            has_work: false,
            has_outbox: false,
            is_only_outbox: false,
            was_accepted: AtomicBool::new(false),
        })
    }

    /// For the adapter of the same database, which needs XA transactions and markers.
    pub(crate) fn with_work(self) -> Self {
        Self {
            has_work: true,
            ..self
        }
    }

    /// A database with an outbox is of use without XA.
    #[doc(hidden)]
    #[must_use]
    pub fn with_outbox(self, has_outbox: bool, is_only_outbox: bool) -> Self {
        Self {
            has_outbox,
            is_only_outbox: has_outbox && is_only_outbox,
            ..self
        }
    }

    /// Returns why only the outbox can work there.
    async fn check(&self, connection: &mut Connection) -> Result<Option<String>, Missed<String>> {
        let has_work = self.has_work && !self.is_only_outbox;
        let mut hindrance = self.is_only_outbox.then(|| ONLY_OUTBOX.to_owned());
        match name_lock::inspect(connection, has_work).await? {
            Some(problem)
                if self.has_outbox
                    && problem.is_only_of_xa()
                    && !self.was_accepted.load(Relaxed) =>
            {
                if let Some(graver) = name_lock::inspect(connection, false).await? {
                    return Err(Missed::Problem(graver.to_string()));
                }
                hindrance = Some(problem.to_string());
            }
            // Prepared transactions can be finished nevertheless. The adapter refuses new ones that would not be durable.
            Some(problem @ (Problem::Durability { .. } | Problem::Engine(_)))
                if self.has_work && self.was_accepted.load(Relaxed) =>
            {
                tracing::error!(%problem, "the server has changed");
            }
            Some(problem) => return Err(Missed::Problem(problem.to_string())),
            None => {}
        }
        if let Some(lack) = small_packets(connection).await? {
            return Err(Missed::Problem(lack.message));
        }
        self.was_accepted.fetch_or(hindrance.is_none(), Relaxed);
        Ok(hindrance)
    }
}

/// Finds out whether the server's packets are too small for the journal.
async fn small_packets(connection: &mut Connection) -> Result<Option<Lack>, DatabaseError> {
    let packet = connection.rows::<u64>("SELECT @@max_allowed_packet");
    let [bytes @ ..PACKET_MIN] = packet.await?[..] else {
        return Ok(None);
    };
    let statement = format!("SET GLOBAL max_allowed_packet = {PACKET_MIN}");
    let lack = Lack::new(format!(
        "max_allowed_packet is {bytes}, which is too small for a row of the journal. Run `{statement}` as an \
         administrator, and set it in the server's configuration file"
    ));
    Ok(Some(lack.mended_by([statement])))
}

impl JournalServer for Journal {
    type Connection = Link;
    type Facts = Facts;

    async fn open(&self) -> Result<Link, Missed<String>> {
        let mut connection = self.server.connect().await?;
        let hindrance = self.check(&mut connection).await?;
        let name = Name::of(&mut connection, &self.participant, self.has_work).await?;
        let mut link = Link::new(connection, Locks::of(name)).await?;
        link.hindrance = hindrance;
        Ok(link)
    }

    async fn close(&self, link: Link) {
        link.connection.close().await;
    }

    async fn lock(&self, link: &mut Link, idle_max: Duration) -> Result<Lock, String> {
        link.lock(idle_max).await.map_err(reason)
    }

    async fn begin(&self, link: &mut Link) -> Result<Facts, Missed<String>> {
        let mut store = String::new();
        if self.has_work {
            link.end_workers().await?;
            let created = marker::create(&mut link.connection).await?;
            store = created.map_err(|problem| Missed::Problem(problem.to_string()))?;
            if link.hindrance.is_none() {
                moved::note(&mut link.connection, &self.participant).await?;
            }
        }
        link.call(String::new()).await?;
        if let Some(problem) = tables::create(&mut link.connection).await? {
            return Err(Missed::Problem(problem));
        }
        let term = link.locks.begin(&mut link.connection).await?;
        if link.claim == Claim::Beside {
            // A copy of an earlier release can get the shared lock now. It ends all sessions in slots before it works.
            term.join(&mut link.connection).await?;
            link.call(String::new()).await?;
        }
        let (server, name) = (self.server.clone(), link.locks.name.clone());
        let mut facts = Facts::of_term(server, name, store, term);
        facts.is_mariadb = link.connection.is_mariadb().await?;
        facts.hindrance.clone_from(&link.hindrance);
        Ok(facts)
    }

    async fn load(&self, link: &mut Link) -> Result<Stored, String> {
        let stored = self.tables.load(link).await.map_err(reason)?;
        votes::note(link, &stored.branches);
        Ok(stored)
    }

    async fn write(&self, link: &mut Link, changes: &Changes) -> Result<(), String> {
        self.tables.write(link, changes).await.map_err(reason)?;
        let checked = match self.has_work {
            true => votes::check(link, &self.tables, changes).await,
            // Such a participant does not know of the server's settings, so it cannot refuse new work.
            false => link.flush.check(),
        };
        checked.map_err(reason)
    }

    async fn read(&self, link: &mut Link, wanted: &Wanted) -> Result<Vec<BranchRow>, String> {
        self.tables.read(link, wanted).await.map_err(reason)
    }

    async fn prune(&self, link: &mut Link, prune: &Prune) -> Result<(), String> {
        self.tables.prune(link, prune).await.map_err(reason)
    }

    async fn ping(&self, link: &mut Link) -> Result<(), String> {
        link.call(String::new()).await.map(drop).map_err(reason)
    }

    async fn look(&self, link: &mut Link) -> Result<Found, String> {
        if link.hindrance.is_some() && self.was_accepted.load(Relaxed) {
            return Err("the server now allows XA transactions, so this copy starts again".into());
        }
        look::look(link, &self.tables).await.map_err(reason)
    }

    async fn keys_of(
        &self,
        link: &mut Link,
        part: &'static str,
    ) -> Result<Vec<(String, String)>, String> {
        let query = format!("SELECT name, `key` FROM triumvir_participant WHERE part = '{part}'");
        link.connection.rows(&query).await.map_err(reason)
    }

    fn has_work(&self) -> bool {
        self.has_work
    }

    async fn show(&self, link: &mut Link, before: Signs, signs: Signs) -> Result<(), String> {
        let statements = link.locks.show(before, signs);
        link.call(statements).await.map(drop).map_err(reason)
    }

    fn shown(&self, link: &Link) -> Signs {
        link.shown
    }

    async fn committed(
        &self,
        link: &mut Link,
        with: &str,
        above: TxnId,
        limit: u32,
    ) -> Result<Vec<TxnId>, String> {
        let txns = self
            .tables
            .committed(&mut link.connection, with, above, limit);
        let mut txns = BTreeSet::from_iter(txns.await.map_err(reason)?);
        if self.has_work && with == self.participant {
            // The row of a carried commit follows its marker, so a database may have lost only the row.
            let query = marker::carried_above_query(with, above, limit);
            match link.connection.rows(&query).await {
                Err(error) if error.is(&marker::NO_TABLE) => {}
                found => txns.append(&mut marker::ids(found.map_err(reason)?)),
            }
        }
        Ok(txns.into_iter().take(limit as usize).collect())
    }

    async fn prepared(&self, link: &mut Link) -> Result<Vec<PreparedWork>, String> {
        if !self.has_work {
            return Ok(Vec::new());
        }
        let participant = self.participant.clone();
        let txns = match (Xids { participant }).recover(&mut link.connection).await {
            Err(error) if link.hindrance.is_some() && error.is(&MAY_NOT_RECOVER) => Ok(Vec::new()),
            listed => listed,
        };
        // Nothing needs to be aborted early. In MariaDB, LOCK TABLES does not wait for prepared work. In MySQL, a dump
        // waits for it at `triumvir_branch`, whose name comes before those of the journal's tables.
        let work = |txn| PreparedWork {
            txn,
            is_overdue: false,
        };
        Ok(txns.map_err(reason)?.into_iter().map(work).collect())
    }

    async fn roll_back(&self, link: &mut Link, txn: TxnId) -> Result<(), String> {
        let participant = self.participant.clone();
        finish::roll_back(&mut link.connection, &Xids { participant }, txn)
            .await
            .map_err(reason)
    }
}

fn reason(error: DatabaseError) -> String {
    if look::is_lock_timeout(&error) {
        return format!(
            "{}, for example with LOCK TABLES or FLUSH TABLES WITH READ LOCK",
            Symptom::Locked
        );
    }
    let (Missed::Database(why) | Missed::Problem(why)) = error.into();
    why
}
