//! Checks the server, and takes a lock on the participant's name, so that only one adapter works under this name.

use std::time::Duration;

use tokio::time::sleep;
use triumvir_adapter::database::{self, Missed};

use crate::MariadbConfig;
use crate::connect::connection::{Connection, DatabaseError, ErrorCode};
use crate::connect::flush::{FLUSH, Flush};
use crate::connect::name::{Claim, DISPLACED, Name};
use crate::connect::quote;
use crate::connect::server::Server;
use crate::finish::{marker, moved};
use crate::journal::TermLocks;

/// How often the session is checked. New transactions are refused from a restart of the server until then.
const PING: Duration = Duration::from_secs(1);

/// The first version that keeps a prepared transaction when its connection ends.
const MARIADB_MIN: (u16, u16, u16) = (10, 5, 2);
/// The oldest version that the tests were run with.
const MYSQL_MIN: (u16, u16, u16) = (8, 0, 30);

/// A server in a Galera cluster refuses `XA START` with this error number.
const NOT_SUPPORTED: u16 = 1235;
const DETACH: &str = "xa_detach_on_prepare";
/// MySQL refuses `XA RECOVER` with this error number if the user lacks a right.
pub(crate) const MAY_NOT_RECOVER: u16 = 1401;

/// A problem that an operator must fix. The adapter does not start, or stops.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Problem {
    /// The server is too old.
    #[error(
        "the server is {0}. The adapter needs MariaDB 10.5.2, MySQL 8.0.30, or a later version"
    )]
    Version(String),
    /// The URL leads to a proxy that has its own connections to the server.
    #[error(
        "the URL leads to a pooler or proxy such as ProxySQL or MaxScale: the server knows the connection under \
         another id. The adapter needs sessions of its own: give it the address of the server itself"
    )]
    Pooler,
    /// The server cannot prepare transactions.
    #[error(
        "the server refuses XA transactions: {0}. A Galera cluster has none. Use a server with wsrep_on=OFF"
    )]
    NoXa(String),
    /// A crash of the server's machine could lose votes, or only the connection that has voted could commit.
    #[error(
        "{name} is {value}, so prepared transactions can be lost or stay locked. Run \
         `{mend}` as an administrator, and set it in the server's configuration file",
        mend = self.statement().unwrap_or_default()
    )]
    Durability {
        /// The setting.
        name: &'static str,
        /// Its value.
        value: u64,
    },
    /// A table has an engine without transactions.
    #[error(
        "the table {0} has a storage engine other than InnoDB, so its changes cannot be rolled back. Run \
         `{mend}`",
        mend = self.statement().unwrap_or_default()
    )]
    Engine(String),
    /// The adapter's user may not list prepared transactions.
    #[error(
        "the adapter's user may not list prepared transactions. Run \
         `{mend}` as an administrator",
        mend = self.statement().unwrap_or_default()
    )]
    Recover(String),
    /// The table `triumvir_branch` is missing, and the adapter may not create it.
    #[error(
        "the adapter's user may not create the table triumvir_branch. Create it as an administrator \
         in the participant's database, and grant the user SELECT, INSERT and DELETE on it: {0}"
    )]
    MissingTable(String),
    /// This participant has voted in another database.
    #[error(
        "this data directory belongs to another database: the table triumvir_branch was created again, or \
         the URL has changed. Start the adapter with the URL of the right database. If that database is \
         lost for good, start with an empty data directory and --replace-lost-folder"
    )]
    OtherDatabase,
    /// Another adapter runs under this participant's name.
    #[error(
        "another adapter works for the participant {participant} on this server, from {address}. Stop \
         it first; if its machine is lost, the server releases its lock within half a minute"
    )]
    OtherAdapter {
        /// The participant's name.
        participant: String,
        /// The host of the other adapter, and its connection.
        address: String,
    },
}

impl Problem {
    /// Whether an outbox works nevertheless. Its own tables are checked elsewhere.
    pub(crate) fn is_only_of_xa(&self) -> bool {
        match self {
            Self::Durability { name, .. } => *name == DETACH,
            problem => matches!(problem, Self::Engine(_) | Self::Recover(_)),
        }
    }

    /// The statement that mends it, if one is enough.
    pub(crate) fn statement(&self) -> Option<String> {
        match self {
            Self::Durability { name, .. } => Some(format!("SET GLOBAL {name} = 1")),
            Self::Engine(table) => Some(format!("ALTER TABLE {table} ENGINE = InnoDB")),
            Self::Recover(account) => Some(format!("GRANT XA_RECOVER_ADMIN ON *.* TO {account}")),
            _ => None,
        }
    }
}

/// What does not change while the adapter holds the lock.
#[derive(Debug)]
pub struct Facts {
    server: Server,
    pub(crate) name: Name,
    holder: Holder,
    /// The identity of the database.
    pub(crate) store: String,
    server_id: u32,
    pub(crate) is_mariadb: bool,
    /// Whether the server was a replica of the one in the last session.
    pub(crate) has_failed_over: bool,
    /// Why this term only relays the outbox, and takes part in no distributed transaction.
    pub(crate) hindrance: Option<String>,
}

/// Who holds the lock.
#[derive(Debug)]
enum Holder {
    /// An adapter with a data directory, on the connection that also has this [unique lock](Name::take_unique).
    Directory(String),
    /// A copy.
    Copy(TermLocks),
}

impl Facts {
    /// The facts of a copy. Its journal goes back with the database, so a failover changes nothing.
    pub(crate) fn of_term(server: Server, name: Name, store: String, term: TermLocks) -> Self {
        Self {
            server,
            name,
            holder: Holder::Copy(term),
            store,
            server_id: 0,
            is_mariadb: false,
            has_failed_over: false,
            hindrance: None,
        }
    }

    /// Whether prepared work needs [the guard](crate::vote::guard).
    pub(crate) fn needs_guard(&self) -> bool {
        self.is_mariadb && self.hindrance.is_none()
    }

    /// Resets a connection, so that it can run another transaction.
    pub(crate) async fn reset(&self, connection: &mut Connection) -> Result<(), DatabaseError> {
        connection.reset().await?;
        match &self.holder {
            Holder::Directory(_) => Ok(()),
            Holder::Copy(term) => term.join(connection).await,
        }
    }
}

/// The time in which the adapter holds the lock.
pub(crate) type Session = database::Session<Facts>;

/// The connection that holds a named lock.
async fn holder(connection: &mut Connection, lock: &str) -> Result<Option<u64>, DatabaseError> {
    let query = format!("SELECT is_used_lock('{lock}')");
    let holder = connection.rows::<Option<u64>>(&query).await?;
    Ok(holder.into_iter().next().flatten())
}

/// The id of the server, and the ids of those whose transactions it has replicated last. MySQL does not show them: its
/// GTIDs look the same after a restore.
async fn replication(connection: &mut Connection) -> Result<(u32, Vec<u32>), DatabaseError> {
    let query = "SELECT @@server_id, concat('' /*M! , @@gtid_slave_pos */)";
    let row = connection.rows::<(u32, String)>(query).await?.pop();
    let (own, position) = row.unwrap_or_default();
    // Each GTID is DOMAIN-SERVER-NUMBER.
    let server = |gtid: &str| gtid.split('-').nth(1)?.parse().ok();
    Ok((own, position.split(',').filter_map(server).collect()))
}

/// Checks whether a database can take part in transactions. Takes no lock and changes nothing.
///
/// # Errors
///
/// The problem that an operator must fix first.
pub async fn check(config: &MariadbConfig) -> Result<(), String> {
    let server = Server::new(&config.url, config.call_timeout);
    let server = server.map_err(|error| format!("the URL cannot be read: {error}"))?;
    let inspected = async { inspect(&mut server.connect().await?, true).await }.await;
    match inspected {
        Ok(None) => Ok(()),
        Ok(Some(problem)) => Err(problem.to_string()),
        Err(error) => Err(error.to_string()),
    }
}

/// What is needed to take the lock.
#[derive(Debug)]
pub struct NameLock {
    pub(crate) server: Server,
    pub(crate) participant: String,
    /// The identity of the database in which this participant has voted.
    pub(crate) store: Option<String>,
}

impl database::Server for NameLock {
    type Connection = Connection;
    type Facts = Facts;
    type Problem = Problem;
    type Code = ErrorCode;

    async fn open(&self, last: Option<&Facts>) -> Result<Connection, Missed<Problem>> {
        let mut connection = self.server.connect().await?;
        match inspect(&mut connection, true).await? {
            // Prepared transactions can be finished nevertheless.
            Some(problem) if last.is_some() && problem != Problem::Pooler => {
                tracing::error!(%problem, "the server has changed")
            }
            Some(problem) => return Err(Missed::Problem(problem)),
            None => {}
        }
        Ok(connection)
    }

    async fn lock(
        &self,
        connection: &mut Connection,
        last: Option<&Facts>,
    ) -> Result<Option<String>, Missed<Problem>> {
        let name = Name::of(connection, &self.participant, true).await?;
        if let Some(Holder::Directory(unique)) = last.map(|last| &last.holder)
            && let Some(last) = holder(connection, unique).await?
        {
            end(connection, last).await?;
        }
        if name.take(connection).await?.is_some() {
            return Ok(None);
        }
        let query = format!(
            "SELECT coalesce((SELECT host FROM information_schema.processlist \
                WHERE id = {}), 'an unknown address')",
            name.holder()
        );
        let address = connection.rows::<String>(&query).await?.pop();
        Ok(Some(address.unwrap_or_default()))
    }

    async fn begin(
        &self,
        connection: &mut Connection,
        last: Option<&Facts>,
    ) -> Result<Facts, Missed<Problem>> {
        let store = marker::create(connection).await?;
        let store = store.map_err(Missed::Problem)?;
        let known = last.map(|last| &last.store).or(self.store.as_ref());
        if known.is_some_and(|known| *known != store) {
            return Err(Missed::Problem(Problem::OtherDatabase));
        }
        moved::note(connection, &self.participant).await?;
        let (server_id, sources) = replication(connection).await?;
        let has_failed_over = last
            .is_some_and(|last| last.server_id != server_id && sources.contains(&last.server_id));
        tracing::info!(has_failed_over, "connected to the database");
        let name = Name::of(connection, &self.participant, true).await?;
        Ok(Facts {
            server: self.server.clone(),
            holder: Holder::Directory(name.take_unique(connection).await?),
            name,
            store,
            server_id,
            is_mariadb: connection.is_mariadb().await?,
            has_failed_over,
            hindrance: None,
        })
    }

    async fn ended(&self, mut connection: Connection) -> String {
        let watch = async {
            let name = Name::of(&mut connection, &self.participant, true).await?;
            let mut known = Some(Claim::Beside);
            while let Some(claim) = known {
                let query = format!("SELECT {}", name.renewal(claim));
                known = connection.rows(&query).await?.pop().and_then(Claim::of);
                if known.is_some() {
                    sleep(PING).await;
                }
            }
            Ok::<_, DatabaseError>(DISPLACED.to_owned())
        };
        watch.await.unwrap_or_else(|error| error.to_string())
    }

    fn other_adapter(&self, address: String) -> Problem {
        Problem::OtherAdapter {
            participant: self.participant.clone(),
            address,
        }
    }

    async fn connect(facts: &Facts) -> Result<Connection, DatabaseError> {
        let mut connection = facts.server.connect().await?;
        // So all connections of a session are to one server, and the id of one means the same to the others.
        let unique = match &facts.holder {
            Holder::Directory(unique) => unique,
            Holder::Copy(term) => return term.join(&mut connection).await.map(|()| connection),
        };
        match holder(&mut connection, unique).await?.is_some() {
            true => Ok(connection),
            false => Err(DatabaseError::Unreachable(
                "the database was restarted, and the adapter is about to connect again".to_owned(),
            )),
        }
    }
}

/// What the server says about a connection that the adapter wants to end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kill {
    /// It did not exist any more.
    Gone,
    /// It is about to end.
    Ending,
    /// It is open, and belongs to another user.
    Denied,
}

/// Ends a connection. Unlike the process list, the answer also shows those of other users. `id` must come from the server of
/// `connection`, since its last start.
pub(crate) async fn end(connection: &mut Connection, id: u64) -> Result<Kill, DatabaseError> {
    const UNKNOWN: u16 = 1094;
    const NOT_OWNER: u16 = 1095;
    match connection.execute(&format!("KILL CONNECTION {id}")).await {
        Ok(()) => Ok(Kill::Ending),
        Err(error) if error.is(&UNKNOWN) => Ok(Kill::Gone),
        Err(error) if error.is(&NOT_OWNER) => Ok(Kill::Denied),
        Err(error) => Err(error),
    }
}

/// Looks for a reason why the server cannot take part in transactions, or without `has_work`, cannot hold a journal.
pub(crate) async fn inspect(
    connection: &mut Connection,
    has_work: bool,
) -> Result<Option<Problem>, DatabaseError> {
    let mut found = Vec::new();
    let ended = problems(connection, has_work, &mut found).await;
    match found.into_iter().next() {
        None => ended.map(|()| None),
        first => Ok(first),
    }
}

/// Adds all such reasons to `found`, the gravest first. It ends early if only another server would help.
pub(crate) async fn problems(
    connection: &mut Connection,
    has_work: bool,
    found: &mut Vec<Problem>,
) -> Result<(), DatabaseError> {
    // The greeting of the server has only 32 bits for it.
    let id = connection.rows::<u32>("SELECT connection_id() & 4294967295");
    if id.await? != [connection.id()] {
        found.push(Problem::Pooler);
        return Ok(());
    }
    let query = format!("SELECT version(), @@read_only NOT IN ('0', 'OFF'), {FLUSH}");
    let facts = connection.rows::<(String, bool, u64, u64)>(&query).await?;
    let Some((version, read_only, flush, sync)) = facts.into_iter().next() else {
        return Err(DatabaseError::Unreachable("no answer".to_owned()));
    };
    let oldest = match version.contains("MariaDB") {
        true => MARIADB_MIN,
        false => MYSQL_MIN,
    };
    if connection.version() < oldest {
        found.push(Problem::Version(version));
        return Ok(());
    }
    // Galera cannot hold a journal, either: each of its servers has its own named locks.
    let xid = format!("'triumvir/{}'", connection.id());
    match connection.execute(&format!("XA START {xid}")).await {
        Err(error) if error.is(&NOT_SUPPORTED) => {
            found.push(Problem::NoXa(error.to_string()));
            return Ok(());
        }
        started => started?,
    }
    let end = format!("XA END {xid}; XA ROLLBACK {xid}");
    connection.execute(&end).await?;
    match connection.execute("XA RECOVER").await {
        Err(error) if error.is(&MAY_NOT_RECOVER) && !has_work => {}
        Err(error) if error.is(&MAY_NOT_RECOVER) => {
            found.push(Problem::Recover(quote::account(connection).await?));
        }
        listed => listed?,
    }
    if read_only {
        let reason = "the server is read-only; it may be a replica".to_owned();
        return Err(DatabaseError::Unreachable(reason));
    }
    found.extend(Flush(flush, sync).problems());
    if !has_work {
        return Ok(());
    }
    // MariaDB has no such setting, and always does it.
    if !version.contains("MariaDB") {
        let detach = connection.rows("SELECT @@global.xa_detach_on_prepare");
        let (name, value) = (DETACH, detach.await?.pop().unwrap_or_default());
        found.extend((value != 1).then_some(Problem::Durability { name, value }));
    }
    // The user sees only the tables on which it has rights.
    let query = "SELECT table_schema, table_name FROM information_schema.tables \
         WHERE table_type = 'BASE TABLE' AND engine <> 'InnoDB' AND table_schema NOT IN \
            ('mysql', 'information_schema', 'performance_schema', 'sys')";
    for (database, table) in connection.rows::<(String, String)>(query).await? {
        found.push(Problem::Engine(quote::table(&database, &table)));
    }
    Ok(())
}
