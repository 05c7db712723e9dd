//! Checks the server, and takes a lock on the participant's name, so that only one adapter works under this name.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::ToSql;
use triumvir_adapter::database::{self, Missed};
use triumvir_wire::v1::PostgresBranch;

use crate::PostgresConfig;
use crate::connect::cautions::{ASYNCHRONOUS, NO_FSYNC};
use crate::connect::connection::{
    Backend, Connection, DatabaseError, Login, Server, application_name,
};
use crate::connect::servers::{self, Servers};
use crate::directory::timeline::{self, History};
use crate::name::Names;

/// How long the sessions of a former adapter may take to end.
const PREDECESSOR_MAX: Duration = Duration::from_secs(5);
/// The pause until sessions that are being ended are gone.
const ENDING: Duration = Duration::from_millis(5);
const RETRY: Duration = Duration::from_millis(100);
/// How often `--replication-url` is tried before it counts as wrong.
const REPLICATION_TRIES: u32 = 3;
/// How often the connection that holds the lock is checked.
const PING: Duration = Duration::from_secs(5);

/// Mends [`Problem::PreparedTransactionsOff`].
pub(crate) const ALLOW_PREPARED: &str = "ALTER SYSTEM SET max_prepared_transactions = 100";

/// A problem that an operator must fix. The adapter does not start, or stops.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Problem {
    /// The server does not allow prepared transactions.
    #[error(
        "the server does not allow prepared transactions: max_prepared_transactions is 0. Run \
         `{ALLOW_PREPARED}` as a superuser and restart the server. \
         If it has standbys, do this on them first. Under Patroni, that statement has no effect: run \
         `patronictl edit-config --pg max_prepared_transactions=100`, and then `patronictl restart CLUSTER`"
    )]
    PreparedTransactionsOff,
    /// The URL leads to a connection pooler, as this shows.
    #[error(
        "the URL leads to a connection pooler such as PgBouncer ({0}). The adapter needs sessions of its own: \
         give it the address of the PostgreSQL server itself. Applications can keep using the pooler"
    )]
    Pooler(String),
    /// The URL for replication does not work, for this reason.
    #[error(
        "--replication-url does not work: {0}. It must lead to the same servers as --url, with a role that has \
         the attribute REPLICATION: `ALTER ROLE … REPLICATION`"
    )]
    Replication(String),
    /// The server lacks functions that the adapter needs.
    #[error("the server has version {0}; the adapter needs PostgreSQL 13 or later")]
    TooOld(String),
    /// Another adapter runs under this participant's name.
    #[error(
        "another adapter works for the participant {participant} in this database, from {address}. \
         Stop it first; if its machine is lost, the server releases its lock within half a minute"
    )]
    OtherAdapter {
        /// The participant's name.
        participant: String,
        /// The host of the other adapter, and the server process of its session.
        address: String,
    },
}

/// Facts about the server that do not change during a session.
#[derive(Debug)]
pub struct Facts {
    /// All other connections go to this server, too.
    server: Box<Server>,
    names: Names,
    /// The server process that holds the lock.
    holder: Backend,
    /// Whether the participant's journal is in this database.
    pub(crate) has_journal: bool,
    /// Whether the server allows prepared transactions. Only a restart changes that.
    pub(crate) can_prepare: bool,
    /// The server's system identifier. A server that was created again, for example to load a
    /// backup, has another one.
    pub(crate) system: u64,
    /// The timeline. It changes with each failover. With a journal in the database, this and all positions are 0.
    pub(crate) timeline: u32,
    /// The role as which the adapter's sessions begin. It need not be the one that logs in.
    pub(crate) user: String,
    /// Whether the server was restored to a chosen point: its settings still name one.
    pub(crate) restored: bool,
    /// Whether that role is a superuser.
    superuser: bool,
    pub(crate) database: String,
    /// The database's id. A database that was created again, for example to load a dump, has another one.
    pub(crate) database_id: u32,
    /// How far the server had written when the session began.
    pub(crate) position: u64,
    /// The position of the server's last checkpoint, if that was on this timeline.
    checkpoint: Option<u64>,
    /// For each former timeline, the log position up to which the current timeline contains it.
    history: History,
}

impl Facts {
    /// Opens another connection to the server. Fails if the lock is lost: another
    /// adapter may have taken it since, or the address leads to another server.
    pub(crate) async fn connect(&self) -> Result<Connection, DatabaseError> {
        let opened = self.server.open(Login::Working).await;
        let (mut connection, _) = opened.map_err(DatabaseError::Unreachable)?;
        let query = format!(
            "select ({SINCE}) from pg_locks l, pg_stat_get_activity($2) a \
             where {LOCK} and l.pid = $2 and extract(epoch from a.backend_start)::text = $3"
        );
        let prefix = self.names.prefix();
        let params: [&(dyn ToSql + Sync); 3] = [&prefix, &self.holder.pid, &self.holder.since];
        let held = connection.client.query_opt_scalar(&query, &params);
        let lost =
            "the connection that holds the lock is lost, and the adapter is about to connect again";
        let since = connection.run_as_login(held).await?;
        connection.backend.since =
            since.ok_or_else(|| DatabaseError::Unreachable(lost.to_owned()))?;
        Ok(connection)
    }

    /// Why this server cannot prove how the transactions of `branch` ended; `None` if it can.
    ///
    /// A failover can lose transactions, and the server then uses their ids again for other
    /// transactions.
    pub(crate) fn no_proof(&self, branch: &PostgresBranch) -> Option<&'static str> {
        if self.system != branch.system {
            return Some(
                "the vote is from another server; this server is new or was restored from a backup",
            );
        }
        // A row of the journal that has survived a failover proves that the transactions before it have, too.
        if self.timeline == branch.timeline || self.has_journal {
            return None;
        }
        match self.left_at(branch.timeline) {
            Some(left) if branch.position <= left => None,
            Some(_) => Some("the server has failed over and may have lost the transaction"),
            None => Some(
                "the server has failed over, and it is unknown which transactions it has lost: see --replication-url",
            ),
        }
    }

    /// The role that must finish transactions of `owner`. `None` if that of a new session can.
    pub(crate) fn role_for<'a>(&self, owner: &'a str) -> Option<&'a str> {
        (owner != self.user && !self.superuser).then_some(owner)
    }

    /// A log position after the beginning of the current timeline, and as close to it as the server can tell. A checkpoint
    /// on this timeline is closer than the present position, because others may have written since.
    pub(crate) fn began_before(&self) -> u64 {
        self.checkpoint.unwrap_or(self.position)
    }

    /// The log position at which a former timeline ended.
    pub(crate) fn left_at(&self, timeline: u32) -> Option<u64> {
        self.history.get(&timeline).copied()
    }
}

/// The time in which the adapter holds the lock.
pub(crate) type Session = database::Session<Facts>;

/// Whether the database can be used.
pub(crate) type Health = database::Health<Facts, Problem>;

/// Checks whether a database can take part in transactions. Takes no lock.
///
/// # Errors
///
/// The problem that an operator must fix first.
pub async fn check(participant: &str, config: &PostgresConfig) -> Result<(), String> {
    let servers = Servers::new(config, &Names::new(participant));
    let servers = servers.map_err(|error| error.to_string())?;
    let connection = servers.connect().await.map_err(servers::explain)?;
    match problem(&connection).await {
        Ok(None) => Ok(()),
        Ok(Some(problem)) => Err(problem.to_string()),
        Err(error) => Err(error.to_string()),
    }
}

/// Why this server cannot take part in transactions. `None` if it can.
pub(crate) async fn problem(connection: &Connection) -> Result<Option<Problem>, DatabaseError> {
    let query = "select current_setting('max_prepared_transactions') = '0', \
        current_setting('server_version_num')::int < 130000, current_setting('server_version')";
    let row = connection.run(connection.client.query_one(query, &[]));
    let row = row.await?;
    let [off, old] = [0, 1].map(|at| row.try_get(at).unwrap_or_default());
    Ok(match (old, off) {
        (true, _) => Some(Problem::TooOld(row.try_get(2).unwrap_or_default())),
        (false, true) => Some(Problem::PreparedTransactionsOff),
        (false, false) => None,
    })
}

/// The settings that are needed to take the lock.
#[derive(Debug)]
pub struct NameLock {
    pub(crate) servers: Servers,
    pub(crate) names: Names,
    /// The servers of `--replication-url`.
    pub(crate) replication: Option<Servers>,
}

impl database::Server for NameLock {
    type Connection = Connection;
    type Facts = Facts;
    type Problem = Problem;
    type Code = SqlState;

    async fn open(&self, _: Option<&Facts>) -> Result<Connection, Missed<Problem>> {
        let connection = self.servers.connect().await?;
        match problem(&connection).await? {
            Some(problem) => Err(Missed::Problem(problem)),
            None => Ok(connection),
        }
    }

    async fn lock(
        &self,
        connection: &mut Connection,
        last: Option<&Facts>,
    ) -> Result<Option<String>, Missed<Problem>> {
        let prefix = self.names.prefix();
        let params: [&(dyn ToSql + Sync); 1] = [&prefix];
        let query = "select pg_try_advisory_lock(hashtextextended($1, 0))";
        let taken = connection.client.query_one_scalar(query, &params);
        if connection.run(taken).await? {
            return Ok(None);
        }
        if let Some(last) = last {
            end_session(connection, &last.holder).await?;
        }
        Ok(Some(holder(connection, &prefix).await?))
    }

    async fn begin(
        &self,
        connection: &mut Connection,
        last: Option<&Facts>,
    ) -> Result<Facts, Missed<Problem>> {
        end_predecessors(connection, &self.names).await?;
        self.facts(connection, last, false).await
    }

    async fn ended(&self, connection: Connection) -> String {
        loop {
            if let Err(error) = connection.run(connection.client.check_connection()).await {
                return error.to_string();
            }
            let next = Instant::now() + PING;
            while Instant::now() < next && !connection.client.is_closed() {
                sleep(RETRY).await;
            }
        }
    }

    fn other_adapter(&self, address: String) -> Problem {
        Problem::OtherAdapter {
            participant: self.names.participant().to_owned(),
            address,
        }
    }

    async fn connect(facts: &Facts) -> Result<Connection, DatabaseError> {
        facts.connect().await
    }
}

impl NameLock {
    pub(crate) async fn facts(
        &self,
        connection: &Connection,
        last: Option<&Facts>,
        has_journal: bool,
    ) -> Result<Facts, Missed<Problem>> {
        let client = &connection.client;
        let since = connection.run_as_login(client.query_one_scalar(SINCE, &[]));
        let (pid, since) = (connection.backend.pid, since.await?);
        let (log, from) = if has_journal { (NO_LOG, "") } else { LOG };
        let query = format!(
            "{FACTS}, {}, {}, {log}, current_setting('max_prepared_transactions') {from}",
            NO_FSYNC.when, ASYNCHRONOUS.when
        );
        let row = connection.run(client.query_one(&query, &[])).await?;
        let text = |at: usize| row.try_get::<_, String>(at).unwrap_or_default();
        let timeline = u32::from_str_radix(text(8).get(..8).unwrap_or_default(), 16);
        let timeline = timeline.unwrap_or_default();
        let number = |at: usize| row.try_get::<_, i64>(at).unwrap_or_default().unsigned_abs();
        let system = text(0).parse().unwrap_or_default();
        let history = match has_journal {
            true => Ok(History::new()),
            false => self.history(system, timeline, last).await,
        };
        let history = match history {
            Ok(history) => history,
            Err(reason) => {
                // The server may have gone down in the meantime.
                connection.run(connection.client.check_connection()).await?;
                let problem = Problem::Replication(reason);
                if last.is_none() {
                    return Err(Missed::Problem(problem));
                }
                tracing::error!(%problem, "going on without the history of the server's timelines");
                History::new()
            }
        };
        let facts = Facts {
            server: connection.server.clone(),
            names: self.names.clone(),
            holder: Backend { pid, since },
            has_journal,
            can_prepare: text(12) != "0",
            system,
            timeline,
            user: text(2),
            superuser: text(4) == "on",
            restored: text(5) == "true",
            database: text(3),
            database_id: row.try_get(1).unwrap_or_default(),
            position: number(9),
            checkpoint: (number(10) == u64::from(timeline)).then(|| number(11)),
            history,
        };
        for (at, caution) in [(6, NO_FSYNC), (7, ASYNCHRONOUS)] {
            if row.try_get(at).unwrap_or(false) {
                tracing::warn!("{}", caution.why);
            }
        }
        let Facts { user, database, .. } = &facts;
        let timeline = (!has_journal).then_some(timeline);
        tracing::info!(database, user, timeline, "connected to the database");
        Ok(facts)
    }

    /// The history of `timeline`. Empty if there is no URL for replication. The first session uses that URL also if there
    /// was no failover yet, so that a mistake in it shows early.
    async fn history(
        &self,
        system: u64,
        timeline: u32,
        last: Option<&Facts>,
    ) -> Result<History, String> {
        match &self.replication {
            Some(servers) if timeline > 1 || last.is_none() => {
                for _ in 1..REPLICATION_TRIES {
                    if let Ok(history) = timeline::history(servers, system, timeline).await {
                        return Ok(history);
                    }
                    sleep(5 * RETRY).await;
                }
                timeline::history(servers, system, timeline).await
            }
            _ if timeline <= 1 => Ok(History::new()),
            _ => {
                tracing::warn!(
                    timeline,
                    "the server has failed over before. Without --replication-url it may be \
                     impossible to find out how transactions that were prepared before the \
                     failover have ended"
                );
                Ok(History::new())
            }
        }
    }
}

const FACTS: &str = "\
    select (select system_identifier::text from pg_control_system()), \
        (select oid from pg_database where datname = current_database()), current_user::text, current_database()::text, \
        current_setting('is_superuser'), \
        (select count(*) > 0 from pg_settings where setting <> '' and name in ('recovery_target', \
            'recovery_target_lsn', 'recovery_target_name', 'recovery_target_time', 'recovery_target_xid'))::text";

/// The further columns of [`FACTS`]: where the server's log is, and their source.
const LOG: (&str, &str) = (
    "\
    pg_walfile_name(pg_current_wal_lsn()), (pg_current_wal_lsn() - '0/0')::bigint, \
    checkpoint.timeline_id::bigint, (checkpoint.redo_lsn - '0/0')::bigint",
    "from pg_control_checkpoint() as checkpoint",
);

/// The same for a journal in the database, which needs none of that. Amazon Aurora refuses those functions.
const NO_LOG: &str = "'', 0::bigint, 0::bigint, 0::bigint";

const SINCE: &str =
    "select extract(epoch from backend_start)::text from pg_stat_get_activity(pg_backend_pid())";

/// The lock on the participant's name whose prefix is `$1`, in `pg_locks l`.
pub(crate) const LOCK: &str = "l.locktype = 'advisory' and l.granted and l.objsubid = 1 \
    and l.database = (select oid from pg_database where datname = current_database()) \
    and (l.classid::bigint << 32) | l.objid::bigint = hashtextextended($1, 0)";

/// The host and the server process of the session that holds the lock.
async fn holder(connection: &Connection, prefix: &str) -> Result<String, DatabaseError> {
    let query = format!(
        "select coalesce(host(a.client_addr), 'this machine') || ' (process ' || a.pid || ')' \
         from pg_locks l join pg_stat_activity a on a.pid = l.pid where {LOCK}"
    );
    let params: [&(dyn ToSql + Sync); 1] = [&prefix];
    let holder = connection.client.query_opt_scalar(&query, &params);
    let holder: Option<String> = connection.run_as_login(holder).await?;
    Ok(holder.unwrap_or_else(|| "an unknown address".to_owned()))
}

/// Asks the server to end one session of this participant's adapter. Returns 0 if that session does not
/// exist any more, else 1.
pub(crate) async fn end_session(
    connection: &Connection,
    backend: &Backend,
) -> Result<i64, DatabaseError> {
    let query = "select count(pg_terminate_backend(pid)) from pg_stat_activity \
         where pid = $1 and extract(epoch from backend_start)::text = $2";
    let params: [&(dyn ToSql + Sync); 2] = [&backend.pid, &backend.since];
    let ended = connection.client.query_one_scalar(query, &params);
    connection.run_as_login(ended).await
}

/// Ends all sessions of a former adapter, so that none of its statements takes effect later.
pub(crate) async fn end_predecessors(
    connection: &Connection,
    names: &Names,
) -> Result<(), DatabaseError> {
    let (client, name) = (&connection.client, application_name(names));
    let until = Instant::now() + PREDECESSOR_MAX;
    loop {
        let query = "select count(pg_terminate_backend(pid)) from pg_stat_activity \
             where application_name = $1 and usename = session_user and pid <> pg_backend_pid() \
                and datname = current_database()";
        let params: [&(dyn ToSql + Sync); 1] = [&name];
        let ended = client.query_one_scalar(query, &params);
        let left: i64 = connection.run_as_login(ended).await?;
        if left == 0 {
            return Ok(());
        }
        if Instant::now() >= until {
            let reason = format!("{left} sessions of a former adapter do not end");
            return Err(DatabaseError::Unreachable(reason));
        }
        sleep(ENDING).await;
    }
}
