//! Connections to the database. Every statement has a deadline: a server that hangs must not hang
//! the adapter.

use std::fmt;
use std::time::Duration;

use futures::TryStreamExt as _;
use mysql_async::prelude::{FromRow, Protocol, Queryable as _};
use mysql_async::{Conn, DriverError, Error, Params, QueryResult, Row};
use serde_json::Value;
use tokio::time::timeout;
use triumvir_adapter::Statement;
use triumvir_adapter::database;

use crate::connect::semi_sync::SemiSync;
use crate::vote::params;
use crate::vote::results;

/// Why a statement has no result.
pub type DatabaseError = database::DatabaseError<ErrorCode>;

/// The server's codes for an error.
#[derive(Clone, Debug)]
pub struct ErrorCode {
    pub(crate) number: u16,
    pub(crate) state: String,
}

impl PartialEq<u16> for ErrorCode {
    fn eq(&self, number: &u16) -> bool {
        self.number == *number
    }
}

/// Whether the user lacks a right.
#[must_use]
pub fn is_denied(error: &DatabaseError) -> bool {
    const DENIED: [u16; 3] = [1044, 1142, 1227];
    matches!(error, DatabaseError::Refused { code, .. } if DENIED.contains(&code.number))
}

/// The refusal of a statement that the driver cannot send.
fn cannot_send(why: String) -> DatabaseError {
    DatabaseError::Refused {
        code: ErrorCode {
            number: 0,
            state: "07001".to_owned(),
        },
        message: why,
    }
}

/// How long a connection can be idle. The server closes it after twice this time.
const IDLE_MAX: Duration = Duration::from_secs(10);

/// An open connection. When it is dropped, it is closed.
pub struct Connection {
    pub(crate) conn: Conn,
    pub(crate) call_timeout: Duration,
    /// The named lock by which a later holder finds this connection, if it works for a copy.
    pub(crate) slot: Option<String>,
    /// See [`server_start`](Self::server_start).
    pub(super) server_start: Option<i64>,
    pub(super) semi_sync: SemiSync,
}

/// Without the driver's options, which may have a password.
impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Connection").field(&self.id()).finish()
    }
}

/// The result of a statement.
#[derive(Debug)]
pub(crate) struct Ran {
    /// The number of rows that the statement affected or returned.
    pub(crate) rows: u64,
    /// The rows, if the statement returns some.
    pub(crate) returned: Option<Value>,
}

/// The answer to statements that were sent together, `N` of which are queries.
#[derive(Debug)]
pub(crate) struct Batch<const N: usize> {
    /// How many warnings the statements have that return no rows.
    pub(crate) warnings: u16,
    /// The rows of each query.
    pub(crate) results: [Vec<Row>; N],
}

impl database::Connection for Connection {
    fn is_usable(&self, idle: Duration) -> bool {
        idle < IDLE_MAX
    }

    async fn refresh(&mut self) -> bool {
        self.ping().await.is_ok()
    }
}

impl Connection {
    /// The server's id of this connection.
    pub(crate) fn id(&self) -> u32 {
        self.conn.id()
    }

    /// For [`limited`].
    fn limits(&self) -> (u32, Duration) {
        (self.id(), self.call_timeout)
    }

    /// The server's version, such as 10.11.6.
    pub(crate) fn version(&self) -> (u16, u16, u16) {
        self.conn.server_version()
    }

    pub(crate) async fn is_mariadb(&mut self) -> Result<bool, DatabaseError> {
        Ok(self.rows::<bool>("SELECT /*M! 1 + */ 0").await? == [true])
    }

    /// When the server has started, in seconds since the Unix epoch. It is read once, because the server computes all its
    /// counters for it, and no connection outlives a restart.
    pub(crate) async fn server_start(&mut self) -> Result<i64, DatabaseError> {
        if let Some(start) = self.server_start {
            return Ok(start);
        }
        let query = "SELECT CAST(unix_timestamp() - variable_value AS SIGNED) \
            FROM /*M! information_schema. */ /*!80000 performance_schema. */ global_status WHERE variable_name = 'UPTIME'";
        let start = self.rows(query).await?.pop().ok_or_else(unexpected)?;
        Ok(*self.server_start.insert(start))
    }

    /// Runs statements in one round trip. The server stops at the first one that fails.
    pub(crate) async fn batch<const N: usize>(
        &mut self,
        statements: &str,
    ) -> Result<Batch<N>, DatabaseError> {
        let limits = self.limits();
        let running = async {
            let mut result = self.conn.query_iter(statements).await?;
            let (mut warnings, mut results) = (0, Vec::with_capacity(N));
            while !result.is_empty() {
                let is_query = !result.columns_ref().is_empty();
                warnings += if is_query { 0 } else { result.warnings() };
                let rows = result.collect().await?;
                results.extend(is_query.then_some(rows));
            }
            result.drop_result().await?;
            Ok((warnings, results))
        };
        let (warnings, results) = limited(limits, running).await?;
        let results = results.try_into().map_err(|_| unexpected())?;
        Ok(Batch { warnings, results })
    }

    /// Runs a statement without results.
    pub(crate) async fn execute(&mut self, statement: &str) -> Result<(), DatabaseError> {
        limited(self.limits(), self.conn.query_drop(statement)).await
    }

    /// Lets the server check a statement, and does not run it.
    pub(crate) async fn prepare_only(&mut self, statement: &str) -> Result<(), DatabaseError> {
        limited(self.limits(), self.conn.prep(statement))
            .await
            .map(drop)
    }

    /// The rows that a query returns. Other statements may precede it in the same text.
    pub(crate) async fn rows<T: FromRow + Send + 'static>(
        &mut self,
        query: &str,
    ) -> Result<Vec<T>, DatabaseError> {
        let limits = self.limits();
        let running = async {
            let (mut result, mut rows) = (self.conn.query_iter(query).await?, Vec::new());
            while !result.is_empty() {
                for row in result.try_collect().await? {
                    let unexpected =
                        |_| Error::Other("the server's answer has another form".into());
                    rows.push(row.map_err(unexpected)?);
                }
            }
            result.drop_result().await?;
            Ok(rows)
        };
        limited(limits, running).await
    }

    /// Like [`rows`](Self::rows), for results of any size: the deadline applies to each row.
    pub(crate) async fn many_rows(&mut self, query: &str) -> Result<Vec<Row>, DatabaseError> {
        let (limits, mut rows) = (self.limits(), Vec::new());
        let mut result = limited(limits, self.conn.query_iter(query)).await?;
        while let Some(mut set) = limited(limits, result.stream()).await? {
            while let Some(row) = limited(limits, set.try_next()).await? {
                rows.push(row);
            }
        }
        Ok(rows)
    }

    /// The rows of a query that is asked often. The server parses it only once.
    pub(crate) async fn repeated(&mut self, query: &str) -> Result<Vec<Row>, DatabaseError> {
        limited(self.limits(), self.conn.exec(query, ())).await
    }

    /// Runs a statement of a commit request.
    pub(crate) async fn run(&mut self, statement: &Statement) -> Result<Ran, DatabaseError> {
        let (limits, conn) = (self.limits(), &mut self.conn);
        // The binary protocol accepts only one statement in a text, so a request cannot hide a second
        // one.
        let prepared = limited(limits, conn.prep(&statement.text)).await?;
        let (wanted, given) = (prepared.num_params(), statement.params.len());
        if usize::from(wanted) != given {
            return Err(cannot_send(format!(
                "the statement needs {wanted} parameters, but the request has {given}"
            )));
        }
        if params::need_variables(statement) {
            return limited(limits, run_with_variables(conn, statement)).await;
        }
        let params = match statement.params.as_slice() {
            [] => Params::Empty,
            params => Params::Positional(params.iter().map(params::value).collect()),
        };
        let running = async { read(conn.exec_iter(&prepared, params).await?).await };
        limited(limits, running).await
    }

    pub(crate) async fn ping(&mut self) -> Result<(), DatabaseError> {
        limited(self.limits(), self.conn.ping()).await
    }

    /// Says goodbye. The server counts a connection that is only dropped as aborted.
    pub(crate) async fn close(self) {
        // It is closed in any case.
        let _ = limited(self.limits(), self.conn.disconnect()).await;
    }

    /// Whether somebody else, such as a proxy, has reset this connection. `XA COMMIT` would then answer
    /// OK and commit nothing. Also true if a statement of a request has released the slot.
    pub(crate) async fn was_reset(&mut self) -> Result<bool, DatabaseError> {
        // A reset releases all named locks, and deletes the variable that SESSION has set.
        let query = match &self.slot {
            Some(slot) => format!("SELECT is_used_lock('{slot}') = connection_id()"),
            None => "SELECT @triumvir".to_owned(),
        };
        let set = self.rows::<Option<u8>>(&query).await?;
        Ok(set != [Some(1)])
    }

    /// Resets everything that statements have set for the whole session. Must not be called while a
    /// transaction is prepared: the server could not commit it any more.
    pub(crate) async fn reset(&mut self) -> Result<(), DatabaseError> {
        limited(self.limits(), self.conn.reset()).await?;
        Ok(())
    }
}

/// The values of a row.
pub(crate) fn values<T: FromRow>(row: Row) -> Result<T, DatabaseError> {
    T::from_row_opt(row).map_err(|_| unexpected())
}

pub(crate) fn unexpected() -> DatabaseError {
    DatabaseError::Unreachable("the server's answer has another form".to_owned())
}

/// Runs a statement with user variables as its parameters. The driver has no type for decimals, but a variable has the
/// type of its value.
async fn run_with_variables(conn: &mut Conn, statement: &Statement) -> Result<Ran, Error> {
    let variables = params::variables(statement);
    conn.exec_drop(variables.set, variables.values).await?;
    conn.query_drop(variables.prepare).await?;
    read(conn.query_iter(variables.execute).await?).await
}

/// Reads the result of a statement. A procedure can have several: those of its queries, and then its OUT parameters.
async fn read<P: Protocol>(mut result: QueryResult<'_, '_, P>) -> Result<Ran, Error> {
    let returns = result.columns().is_some_and(|columns| !columns.is_empty());
    let first: Vec<Row> = result.collect().await?;
    let rows = match returns {
        true => first.len() as u64,
        false => result.affected_rows(),
    };
    let mut returned = results::json(first);
    while !result.is_empty() {
        returned.extend(results::json(result.collect().await?));
    }
    result.drop_result().await?;
    Ok(Ran {
        rows,
        returned: returns.then_some(Value::Array(returned)),
    })
}

/// Waits for the result of a statement on this connection, but no longer than this time. The driver closes the
/// connection if the statement is still running then.
async fn limited<T>(
    (connection, time): (u32, Duration),
    statement: impl Future<Output = Result<T, Error>>,
) -> Result<T, DatabaseError> {
    let reason = match timeout(time, statement).await {
        Ok(Ok(result)) => return Ok(result),
        Ok(Err(Error::Server(refusal))) if !ends_session(refusal.code) => {
            return Err(DatabaseError::Refused {
                message: format!("{} (error {})", refusal.message, refusal.code),
                code: ErrorCode {
                    number: refusal.code,
                    state: refusal.state,
                },
            });
        }
        Ok(Err(error)) if !can_send(&error) => return Err(cannot_send(explain(&error))),
        Ok(Err(error)) => explain(&error),
        Err(_) => format!("no answer within {time:?}"),
    };
    Err(DatabaseError::Lost { connection, reason })
}

/// False if the driver refuses the statement itself: it would do so again.
fn can_send(error: &Error) -> bool {
    match error {
        Error::Driver(error) => !matches!(
            error,
            DriverError::Params(_)
                | DriverError::MixedParams
                | DriverError::StmtParamsMismatch { .. }
                | DriverError::StmtParamsNumberExceedsLimit { .. }
        ),
        // The driver does not export the type of this error.
        Error::Io(error) => !error.to_string().contains("max_allowed_packet"),
        _ => true,
    }
}

/// Whether this error means that the server has ended the session: a shutdown, a timeout, or an
/// operator.
fn ends_session(code: u16) -> bool {
    const SHUTDOWN: u16 = 1053;
    const KILLED: [u16; 2] = [1927, 3169];
    const IDLE: u16 = 4031;
    code == SHUTDOWN || code == IDLE || KILLED.contains(&code)
}

/// The text of an error, without the driver's decoration.
pub(crate) fn explain(error: &Error) -> String {
    match error {
        Error::Server(refusal) => format!("{} (error {})", refusal.message, refusal.code),
        Error::Io(error) => error.to_string(),
        Error::Driver(error) => error.to_string(),
        other => other.to_string(),
    }
}
