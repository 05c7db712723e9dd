//! The journal of a participant in a PostgreSQL database, and the lock for which its copies compete.

pub(crate) mod lacks;
mod look;
mod prepared;
mod tables;

use std::time::Duration;

use tokio_postgres::Statement;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::ToSql;
use triumvir_adapter::copies::{Found, JournalServer, Lock, PreparedWork, Signs};
use triumvir_adapter::database::Missed;
use triumvir_participant::TxnId;
use triumvir_participant::tables::{BranchRow, Changes, Prune, Stored, Wanted};
use triumvir_wire::symptom::Symptom;

use crate::connect::cautions::UNTRACKED;
use crate::connect::connection::{Connection, DatabaseError, application_name};
use crate::connect::name_lock::{self, Facts, LOCK, NameLock};
use crate::connect::servers::Servers;
use crate::name::Names;
use crate::{Problem, StartError};

/// The plans of prepared statements must not depend on how small the tables were when they were made. A statement that
/// waited for a lock without end would keep the copy's own lock, also after the copy has given it up.
const PLANS: &str = "set plan_cache_mode = force_generic_plan; set enable_seqscan = off; set lock_timeout = '3s'; \
    set enable_bitmapscan = off; set jit = off; set default_transaction_isolation = 'read committed'";

/// Whether the session `a` is that of a copy for which the server has waited too long: `$2` names the sessions of copies,
/// and `$3` is the limit in seconds. In the middle of a statement, the limit is `$4`: much may be on its way.
const IS_SILENT: &str = "a.application_name = $2 and coalesce(clock_timestamp() - a.state_change > make_interval(secs => \
    case when a.state like 'idle%' then $3::float8 \
        when a.wait_event in ('ClientRead', 'ClientWrite') then greatest($3::float8, $4::float8) end), false)";

/// The second keys of the advisory locks that stand for [`Signs`].
const ACCEPTED: i32 = 1;
const AILING: i32 = 2;

/// A PostgreSQL database that holds the journal of a participant.
#[derive(Debug)]
pub struct Journal {
    name_lock: NameLock,
    call_timeout: Duration,
    /// Whether the database also has the participant's work.
    has_work: bool,
    /// Whether the server must allow prepared transactions.
    needs_prepare: bool,
    /// Whether the settings allow nothing but the outbox.
    is_only_outbox: bool,
    /// How long that work may wait for its commit request.
    orphan_after: Duration,
}

/// The connection with which a copy stands by, and then holds the lock.
#[derive(Debug)]
pub struct Link {
    connection: Connection,
    /// Takes the lock, or says whether the last known holder still works. That costs less than to read all locks.
    contend: Statement,
    /// The server process of the last known holder, and who that is.
    holder: (i32, Lock),
    /// What the holder has shown at the last attempt.
    shown: Signs,
    /// Set when the term has begun.
    statements: Option<tables::Statements>,
}

impl Journal {
    /// The journal of `participant` in the database at `url`. It does not connect yet.
    ///
    /// # Errors
    ///
    /// The URL cannot be read.
    pub fn new(participant: &str, url: &str, call_timeout: Duration) -> Result<Self, StartError> {
        let names = Names::new(participant);
        Ok(Self {
            name_lock: NameLock {
                servers: Servers::of(url, &names, call_timeout)?,
                names,
                replication: None,
            },
            call_timeout,
            has_work: false,
            needs_prepare: false,
            is_only_outbox: false,
            orphan_after: Duration::MAX,
        })
    }

    /// For the adapter of the same database, whose server must allow prepared transactions.
    pub(crate) fn with_work(self, orphan_after: Duration) -> Self {
        Self {
            has_work: true,
            needs_prepare: true,
            orphan_after,
            ..self
        }
    }

    /// A database with an outbox is of use without prepared transactions.
    #[doc(hidden)]
    #[must_use]
    pub fn with_outbox(self, has_outbox: bool) -> Self {
        Self {
            needs_prepare: self.needs_prepare && !has_outbox,
            ..self
        }
    }

    /// Says whether the settings allow nothing but the outbox.
    #[doc(hidden)]
    #[must_use]
    pub fn only_outbox(self, is_only_outbox: bool) -> Self {
        Self {
            is_only_outbox,
            ..self
        }
    }

    fn name(&self) -> &str {
        self.name_lock.names.participant()
    }

    /// The name of the sessions that stand by or hold the lock. A new holder does not end these.
    fn session_name(&self) -> String {
        let mut name = format!("triumvir-copy/{}", self.name());
        // The server keeps no more, and only ASCII.
        name.retain(|char| char.is_ascii_graphic());
        name.truncate(63);
        name
    }

    async fn link(&self, connection: Connection) -> Result<Link, DatabaseError> {
        let client = &connection.client;
        let query = &format!(
            "select set_config('application_name', $1, false), {}",
            UNTRACKED.when
        );
        let name = self.session_name();
        let params: [&(dyn ToSql + Sync); 1] = [&name];
        let row = connection.run(client.query_one(query, &params)).await?;
        if row.try_get(1).unwrap_or(false) {
            tracing::warn!("{}", UNTRACKED.why);
        }
        connection.run(client.batch_execute(PLANS)).await?;
        let contend = format!(
            "select pg_try_advisory_lock(hashtextextended($1, 0)), \
                 exists (select from pg_stat_get_activity($5) a where not ({IS_SILENT})), \
                 not pg_try_advisory_xact_lock_shared(hashtext($1), {ACCEPTED}), \
                 not pg_try_advisory_xact_lock_shared(hashtext($1), {AILING})"
        );
        Ok(Link {
            contend: connection.run(client.prepare(&contend)).await?,
            connection,
            holder: (0, Lock::Ending),
            shown: Signs::default(),
            statements: None,
        })
    }

    async fn contend(&self, link: &mut Link, idle_max: Duration) -> Result<Lock, DatabaseError> {
        let (connection, client) = (&link.connection, &link.connection.client);
        let (prefix, name) = (self.name_lock.names.prefix(), self.session_name());
        let [idle_max, call_max] = [idle_max, self.call_timeout].map(|time| time.as_secs_f64());
        let params: [&(dyn ToSql + Sync); 5] =
            [&prefix, &name, &idle_max, &call_max, &link.holder.0];
        let row = connection
            .run_as_login(client.query_one(&link.contend, &params))
            .await?;
        let [accepted, ailing] = [2, 3].map(|at| row.try_get(at).unwrap_or(false));
        link.shown = Signs { accepted, ailing };
        match [0, 1].map(|at| row.try_get(at).unwrap_or(false)) {
            [true, _] => return Ok(Lock::Taken),
            [false, true] if link.holder.1 != Lock::Ending => return Ok(link.holder.1),
            _ => {}
        }
        let query = format!(
            "select l.pid, a.application_name = $2, case when {IS_SILENT} then pg_terminate_backend(l.pid) else false end \
             from pg_locks l, pg_stat_get_activity(l.pid) a where {LOCK}"
        );
        let row = connection
            .run_as_login(client.query_opt(&query, &params[..4]))
            .await?;
        link.holder = row.map_or((0, Lock::Ending), |row| {
            let lock = match [1, 2].map(|at| row.try_get(at).unwrap_or(false)) {
                [_, true] => Lock::Ending,
                [true, false] => Lock::Copy,
                [false, false] => Lock::Directory,
            };
            (row.try_get(0).unwrap_or(0), lock)
        });
        Ok(link.holder.1)
    }

    /// Refuses to work while sessions of a former holder are left that this role cannot end.
    async fn check_no_other_role(&self, connection: &Connection) -> Result<(), Missed<String>> {
        let query = "select min(usename::text) from pg_stat_activity \
            where application_name = $1 and usename <> session_user and datname = current_database()";
        let name = application_name(&self.name_lock.names);
        let params: [&(dyn ToSql + Sync); 1] = [&name];
        let other = connection.client.query_one_scalar(query, &params);
        match connection.run::<Option<String>>(other).await? {
            None => Ok(()),
            Some(role) => Err(Missed::Database(format!(
                "sessions of a former adapter are left, with the role {role}. All copies must log in as one role"
            ))),
        }
    }
}

impl JournalServer for Journal {
    type Connection = Link;
    type Facts = Facts;

    const HAS_PIPELINE: bool = true;

    async fn open(&self) -> Result<Link, Missed<String>> {
        let connection = self.name_lock.servers.connect().await.map_err(as_text)?;
        match name_lock::problem(&connection).await? {
            Some(Problem::PreparedTransactionsOff) if !self.needs_prepare => {}
            Some(problem) => return Err(Missed::Problem(problem.to_string())),
            None => {}
        }
        Ok(self.link(connection).await?)
    }

    async fn lock(&self, link: &mut Link, idle_max: Duration) -> Result<Lock, String> {
        self.contend(link, idle_max).await.map_err(reason)
    }

    async fn begin(&self, link: &mut Link) -> Result<Facts, Missed<String>> {
        let connection = &link.connection;
        if self.has_work {
            name_lock::end_predecessors(connection, &self.name_lock.names).await?;
            self.check_no_other_role(connection).await?;
        }
        let schema = self.name_lock.servers.journal_schema.as_deref();
        let statements = match tables::Statements::prepare(connection, schema).await {
            Err(error)
                if error.is(&SqlState::INSUFFICIENT_PRIVILEGE)
                    || error.is(&SqlState::INVALID_SCHEMA_NAME) =>
            {
                return Err(Missed::Problem(format!(
                    "the tables of the journal cannot be created: {error}. Run `GRANT CREATE ON SCHEMA public TO ROLE` with \
                     the role in the URL, or give that role a schema of its own"
                )));
            }
            prepared => prepared?,
        };
        link.statements = Some(statements);
        self.name_lock
            .facts(connection, None, true)
            .await
            .map_err(as_text)
    }

    async fn load(&self, link: &mut Link) -> Result<Stored, String> {
        tables::load(&link.connection, self.name())
            .await
            .map_err(reason)
    }

    async fn write(&self, link: &mut Link, changes: &Changes) -> Result<(), String> {
        let statements = link.statements.as_ref().ok_or("the term has not begun")?;
        let written = statements.write(&link.connection, self.name(), changes);
        written.await.map_err(reason)
    }

    async fn read(&self, link: &mut Link, wanted: &Wanted) -> Result<Vec<BranchRow>, String> {
        let rows = tables::read(&link.connection, self.name(), wanted);
        rows.await.map_err(reason)
    }

    async fn prune(&self, link: &mut Link, prune: &Prune) -> Result<(), String> {
        let pruned = tables::prune(&link.connection, self.name(), prune);
        pruned.await.map_err(reason)
    }

    async fn ping(&self, link: &mut Link) -> Result<(), String> {
        // A Sync message alone does not count as activity.
        let ping = link.connection.client.batch_execute("");
        link.connection.run(ping).await.map_err(reason)
    }

    async fn look(&self, link: &mut Link) -> Result<Found, String> {
        let is_placed = link.statements.is_some();
        let found = look::look(&link.connection, &self.name_lock.names, is_placed);
        let mut found = found.await.map_err(reason)?;
        found.cannot_prepare |= self.is_only_outbox;
        Ok(found)
    }

    fn has_work(&self) -> bool {
        self.has_work
    }

    async fn keys_of(
        &self,
        link: &mut Link,
        part: &'static str,
    ) -> Result<Vec<(String, String)>, String> {
        let query = "select name, encode(key, 'escape') from triumvir_participant where part = $1";
        let read = async {
            let rows = link.connection.client.query(query, &[&part]).await?;
            let pair = |row: &tokio_postgres::Row| Ok((row.try_get(0)?, row.try_get(1)?));
            rows.iter().map(pair).collect()
        };
        link.connection.run(read).await.map_err(reason)
    }

    async fn show(&self, link: &mut Link, before: Signs, signs: Signs) -> Result<(), String> {
        let prefix = self.name_lock.names.prefix();
        for (key, before, now) in [
            (ACCEPTED, before.accepted, signs.accepted),
            (AILING, before.ailing, signs.ailing),
        ] {
            let query = match (before, now) {
                (false, true) => "select from pg_advisory_lock(hashtext($1), $2)",
                (true, false) => "select from pg_advisory_unlock(hashtext($1), $2)",
                _ => continue,
            };
            let params: [&(dyn ToSql + Sync); 2] = [&prefix, &key];
            let shown = link.connection.client.execute(query, &params);
            link.connection.run(shown).await.map_err(reason)?;
        }
        Ok(())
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
        let txns = tables::committed(&link.connection, self.name(), with, above, limit);
        txns.await.map_err(reason)
    }

    async fn prepared(&self, link: &mut Link) -> Result<Vec<PreparedWork>, String> {
        if !self.has_work {
            return Ok(Vec::new());
        }
        let listed = prepared::list(&link.connection, &self.name_lock.names, self.orphan_after);
        listed.await.map_err(reason)
    }

    async fn roll_back(&self, link: &mut Link, txn: TxnId) -> Result<(), String> {
        let done = prepared::roll_back(&link.connection, &self.name_lock.names, txn);
        done.await.map_err(reason)
    }
}

fn as_text(missed: Missed<Problem>) -> Missed<String> {
    match missed {
        Missed::Database(why) => Missed::Database(why),
        Missed::Problem(problem) => Missed::Problem(problem.to_string()),
    }
}

fn reason(error: DatabaseError) -> String {
    if error.is(&SqlState::LOCK_NOT_AVAILABLE) {
        return Symptom::Locked.to_string();
    }
    let (Missed::Database(why) | Missed::Problem(why)) = error.into();
    why
}

/// A name in SQL.
fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
