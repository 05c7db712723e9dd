//! Connections to the database. Every statement has a deadline: a server that hangs must not hang
//! the adapter.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::task::AbortHandle;
use tokio::time::timeout;
use tokio_postgres::config::{Host, SslMode};
use tokio_postgres::error::SqlState;
use tokio_postgres::tls::{MakeTlsConnect, NoTls, TlsConnect};
use tokio_postgres::{AsyncMessage, Client, SimpleQueryMessage, Socket};
use tokio_postgres_rustls::MakeRustlsConnect;
use triumvir_adapter::database;
use triumvir_adapter::password::{LoginError, PasswordCommand};
use triumvir_faults::database::DatabaseFault;

use crate::connect::conninfo::Place;
use crate::connect::encryption::{Attempt, Encryption};
use crate::connect::environment;
use crate::name::Names;

/// Settings of the adapter's sessions: no server timeout ends a commit, and the server notices within half a minute that
/// it cannot reach this machine any more.
const SESSION: &str = "-c statement_timeout=0 -c lock_timeout=0 \
    -c idle_in_transaction_session_timeout=0 -c tcp_keepalives_idle=5 -c tcp_keepalives_interval=5 \
    -c tcp_keepalives_count=3 -c tcp_user_timeout=20000";

/// No default forbids a commit.
const WRITABLE: &str = "-c default_transaction_read_only=off";

/// The expression for a value of `synchronous_commit` that waits for the disk and the standbys.
macro_rules! durable {
    () => {
        "case when current_setting('synchronous_commit') in ('off', 'local') then 'on' \
            else current_setting('synchronous_commit') end"
    };
}
pub(crate) use durable;

/// The first query of each session. A pooler has logged in before its client came, so it cannot pass on [`SESSION`]. Behind
/// one, nothing is set: it would stay for other clients. Version 13 does not know the setting that would end idle sessions.
///
/// No default may keep a commit from waiting for the disk and the standbys, or hide the warning that it has not waited.
/// A reload of the server's settings reaches every session that has no value of its own, so this always sets one.
const FIRST: &str = concat!(
    "select pg_backend_pid(), direct, pg_is_in_recovery(), current_setting('transaction_read_only')::bool, \
        current_user <> session_user, host(inet_server_addr()), current_setting('port'), \
        concat_ws(' ', inet_client_addr(), inet_server_addr(), current_setting('port')), \
        case when direct then set_config('default_transaction_read_only', 'off', false) end, \
        case when direct then set_config('client_min_messages', 'warning', false) end, \
        case when direct then set_config('synchronous_commit', ",
    durable!(),
    ", false) end, \
        case when direct and current_setting('idle_session_timeout', true) is not null \
            then set_config('idle_session_timeout', '0', false) end \
    from (select source = 'client' as direct from pg_settings where name = 'lock_timeout') as session"
);

/// Why a statement has no result.
pub type DatabaseError = database::DatabaseError<SqlState>;

/// Whether the role lacks a right.
#[must_use]
pub fn is_denied(error: &DatabaseError) -> bool {
    error.is(&SqlState::INSUFFICIENT_PRIVILEGE)
}

/// The refusal of a statement.
pub(crate) fn refusal(code: SqlState, text: &str) -> DatabaseError {
    DatabaseError::Refused {
        message: format!("{text} (SQLSTATE {})", code.code()),
        code,
    }
}

/// The connection settings of one server.
#[derive(Clone, Debug)]
pub(crate) struct Server {
    pub(crate) place: Place,
    /// It names no server, and has a password only if the URL or a variable has one.
    pub(crate) config: tokio_postgres::Config,
    pub(crate) passfile: Option<String>,
    /// It comes before all other sources of the password.
    pub(crate) password_command: Option<PasswordCommand>,
    pub(crate) encryption: Encryption,
    pub(crate) call_timeout: Duration,
    /// Whether the URL can lead to no other server.
    pub(crate) is_only: bool,
}

/// What a connection is opened for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Login {
    /// To choose a server. It shows whether the database is read-only by default.
    Choosing,
    /// To work on the chosen server. It can write also after `RESET ALL`.
    Working,
}

/// What a new session shows.
#[derive(Clone, Debug)]
pub(crate) struct Found {
    /// Whether there is no pooler in between.
    pub(crate) is_direct: bool,
    pub(crate) is_standby: bool,
    pub(crate) is_read_only: bool,
    /// Where the server has accepted the connection. A socket has no address.
    pub(crate) listens: (Option<IpAddr>, u16),
    /// Both ends of the connection, as the server sees them.
    pub(crate) route: String,
}

/// The server process of a connection.
#[derive(Clone, Debug, Default)]
pub(crate) struct Backend {
    pub(crate) pid: i32,
    /// When it began. Later, or on another server, another process can have its number. Empty unless the connection works for
    /// a session of the adapter.
    pub(crate) since: String,
}

/// An open connection. When it is dropped, it is closed at once, even while a statement runs.
pub struct Connection {
    pub(crate) client: Client,
    pub(crate) backend: Backend,
    /// Whether the session acts as another role than the one that has logged in: `ALTER ROLE … SET role`.
    has_other_role: bool,
    /// Where it leads.
    pub(crate) server: Box<Server>,
    /// How to encrypt other connections to this server. `None` if this one is not encrypted.
    encryption: Option<MakeRustlsConnect>,
    driver: AbortHandle,
    /// Whether the server has warned that it has stopped waiting for a synchronous standby.
    is_unconfirmed: Arc<AtomicBool>,
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection")
            .field("pid", &self.backend.pid)
            .finish_non_exhaustive()
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.close();
    }
}

impl database::Connection for Connection {
    fn is_usable(&self, _: Duration) -> bool {
        !self.client.is_closed()
    }
}

impl Server {
    /// The settings for the driver. Reads the password file each time, so that the password can be rotated.
    pub(crate) fn config(&self) -> tokio_postgres::Config {
        let mut config = self.config.clone();
        config.host(&self.place.host).port(self.place.port);
        if let Some(address) = self.place.address {
            config.hostaddr(address);
        }
        if config.get_password().is_none()
            && let Some(password) = environment::stored(&config, self.passfile.as_deref())
        {
            config.password(password);
        }
        config
    }

    /// Opens a connection.
    pub(crate) async fn open(&self, login: Login) -> Result<(Connection, Found), String> {
        triumvir_faults::database::check(DatabaseFault::NoLogin)?;
        let mut config = self.config();
        let own = config.get_options().unwrap_or_default();
        config.options(match login {
            Login::Choosing => format!("{own} {SESSION}"),
            Login::Working => format!("{own} {SESSION} {WRITABLE}"),
        });
        let attempt = |password: Option<String>| {
            let mut config = config.clone();
            if let Some(password) = password {
                config.password(password);
            }
            async move {
                let late = || unrefused(format!("no connection within {:?}", self.call_timeout));
                let opened = timeout(self.call_timeout, Box::pin(self.attempt(config))).await;
                opened.unwrap_or_else(|_| Err(late()))
            }
        };
        match &self.password_command {
            Some(command) => command.log_in(|password| attempt(Some(password))).await,
            None => attempt(None).await.map_err(|error| error.why),
        }
    }

    /// Connects, with or without encryption as the settings say.
    async fn attempt(
        &self,
        mut config: tokio_postgres::Config,
    ) -> Result<(Connection, Found), LoginError> {
        // As in libpq, a socket in a directory is never encrypted.
        let attempts = match config.get_hosts().first() {
            Some(Host::Unix(_)) => &[Attempt::Plain],
            _ => self.encryption.attempts(),
        };
        let (mut reasons, mut is_refused) = (Vec::<String>::new(), false);
        for attempt in attempts {
            let opened = match attempt {
                Attempt::Plain => {
                    config.ssl_mode(SslMode::Disable);
                    self.log_in(&config, NoTls, None).await
                }
                Attempt::Encrypted => {
                    // If the server has no encryption, the same connection goes on without it.
                    config.ssl_mode(match attempts {
                        [Attempt::Encrypted, Attempt::Plain] => SslMode::Prefer,
                        _ => SslMode::Require,
                    });
                    let tls = MakeRustlsConnect::new(self.encryption.client().map_err(unrefused)?);
                    self.log_in(&config, tls.clone(), Some(tls)).await
                }
            };
            let error = match opened {
                Ok(opened) => {
                    if let (Attempt::Plain, Some(why)) = (attempt, reasons.first()) {
                        tracing::warn!(
                            why,
                            "the connection to the database is not encrypted; sslmode=require forbids that"
                        );
                    }
                    return Ok(opened);
                }
                Err(error) => error,
            };
            is_refused |= error
                .code()
                .is_some_and(|code| code.code().starts_with("28"));
            let (reason, tries_other) = self.after(&error, attempts);
            if !reasons.contains(&reason) {
                reasons.push(reason);
            }
            if !tries_other {
                break;
            }
        }
        let why = reasons.join("; ");
        Err(LoginError { why, is_refused })
    }

    /// Why an attempt has failed, and whether the other kind of connection may be tried.
    fn after(&self, error: &tokio_postgres::Error, attempts: &[Attempt]) -> (String, bool) {
        let reason = explain(error);
        match (error.code(), tls_error(error)) {
            // It does not know a setting of SESSION.
            (Some(&SqlState::UNDEFINED_OBJECT), _) => (
                format!("{reason}; the adapter needs PostgreSQL 13 or later"),
                false,
            ),
            // The server may refuse only one kind of connection.
            (Some(code), _) => (
                reason,
                *code == SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
            ),
            // libpq does the same if it does not trust the server.
            (None, Some(rustls::Error::InvalidCertificate(_)))
                if self.encryption.checks_server() =>
            {
                (reason, true)
            }
            // libpq knows more algorithms, and might have encrypted this connection.
            (None, Some(_)) if attempts == [Attempt::Encrypted, Attempt::Plain] => (
                format!("{reason}; to connect without encryption, add sslmode=disable"),
                false,
            ),
            (None, _) => (reason, false),
        }
    }

    async fn log_in<T>(
        &self,
        config: &tokio_postgres::Config,
        tls: T,
        encryption: Option<MakeRustlsConnect>,
    ) -> Result<(Connection, Found), tokio_postgres::Error>
    where
        T: MakeTlsConnect<Socket>,
        T::Stream: Send + 'static,
        T::TlsConnect: Send,
        <T::TlsConnect as TlsConnect<Socket>>::Future: Send,
    {
        let (client, mut driver) = config.connect(tls).await?;
        let is_unconfirmed = Arc::new(AtomicBool::new(false));
        let warned = is_unconfirmed.clone();
        let driver = tokio::spawn(async move {
            while let Some(message) = std::future::poll_fn(|cx| driver.poll_message(cx)).await {
                match message {
                    // The text depends on the server's language, and the code is that of all warnings.
                    Ok(AsyncMessage::Notice(notice)) if notice.file() == Some("syncrep.c") => {
                        warned.store(true, Ordering::Release);
                    }
                    Ok(_) => {}
                    Err(error) => {
                        return tracing::debug!(%error, "a connection to the database ended");
                    }
                }
            }
        });
        let mut connection = Connection {
            client,
            backend: Backend::default(),
            has_other_role: false,
            server: Box::new(self.clone()),
            encryption,
            driver: driver.abort_handle(),
            is_unconfirmed,
        };
        // A prepared statement could fail behind a pooler, before that is noticed.
        let answer = connection.client.simple_query(FIRST).await?;
        let value = |at: usize| {
            answer.iter().find_map(|message| match message {
                SimpleQueryMessage::Row(row) => row.try_get(at).ok().flatten(),
                _ => None,
            })
        };
        connection.backend.pid = value(0)
            .and_then(|pid| pid.parse().ok())
            .unwrap_or_default();
        connection.has_other_role = value(4) == Some("t");
        let [is_direct, is_standby, is_read_only] = [1, 2, 3].map(|at| value(at) == Some("t"));
        let found = Found {
            is_direct,
            is_standby,
            is_read_only,
            listens: (
                value(5).and_then(|address| address.parse().ok()),
                value(6).and_then(|port| port.parse().ok()).unwrap_or(0),
            ),
            route: value(7).unwrap_or_default().to_owned(),
        };
        Ok((connection, found))
    }
}

fn unrefused(why: String) -> LoginError {
    LoginError {
        why,
        is_refused: false,
    }
}

fn tls_error(error: &tokio_postgres::Error) -> Option<&rustls::Error> {
    let cause = std::error::Error::source(error)?;
    cause
        .downcast_ref::<std::io::Error>()?
        .get_ref()?
        .downcast_ref()
}

impl Connection {
    /// Closes the connection, even if other tasks still use it.
    pub(crate) fn close(&self) {
        self.driver.abort();
    }

    /// Asks the server to cancel the statement that runs on this connection.
    pub(crate) async fn cancel_statement(&self) -> Result<(), tokio_postgres::Error> {
        let token = self.client.cancel_token();
        match &self.encryption {
            Some(tls) => token.cancel_query(tls.clone()).await,
            None => token.cancel_query(NoTls).await,
        }
    }

    /// Like [`run`](Self::run), as the role that has logged in. Only that role sees its sessions, and may end them.
    pub(crate) async fn run_as_login<T>(
        &self,
        statement: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T, DatabaseError> {
        if !self.has_other_role {
            return self.run(statement).await;
        }
        let running = async {
            self.client.batch_execute("SET ROLE NONE").await?;
            let result = statement.await;
            self.client.batch_execute("RESET ROLE").await.and(result)
        };
        self.run(running).await
    }

    /// Like [`run`](Self::run), for a statement that commits. Fails if the commit is done here, but may be missing on a
    /// synchronous standby: the server reports that only with a warning.
    pub(crate) async fn run_commit<T>(
        &self,
        statement: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T, DatabaseError> {
        let result = self.run(statement).await?;
        match self.is_unconfirmed.swap(false, Ordering::AcqRel) {
            true => Err(refusal(
                SqlState::WARNING,
                "the wait for a synchronous standby was cancelled",
            )),
            false => Ok(result),
        }
    }

    /// Waits for the result of a statement on this connection, but no longer than the call timeout.
    /// After [`DatabaseError::Lost`] the connection must not be used any more.
    pub(crate) async fn run<T>(
        &self,
        statement: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T, DatabaseError> {
        let lost = |reason| DatabaseError::Lost {
            connection: self.backend.pid.unsigned_abs(),
            reason,
        };
        let time = self.server.call_timeout;
        match timeout(time, statement).await {
            Ok(Ok(result)) => Ok(result),
            Ok(Err(error)) => match error.as_db_error() {
                Some(refused) if !ends_session(refused.code()) => {
                    Err(refusal(refused.code().clone(), &explain(&error)))
                }
                _ => Err(lost(explain(&error))),
            },
            Err(_) => Err(lost(format!("no answer within {time:?}"))),
        }
    }
}

/// Whether this SQLSTATE means that the server has ended the session: a shutdown, a crash, or an
/// operator.
fn ends_session(state: &SqlState) -> bool {
    let ends = [
        SqlState::ADMIN_SHUTDOWN,
        SqlState::CRASH_SHUTDOWN,
        SqlState::CANNOT_CONNECT_NOW,
    ];
    ends.contains(state) || state.code().starts_with("08")
}

/// The name of the adapter's sessions in `pg_stat_activity`.
pub(crate) fn application_name(names: &Names) -> String {
    format!("triumvir/{}", names.participant())
}

/// The text of an error, with its causes and the server's hints.
pub(crate) fn explain(error: &tokio_postgres::Error) -> String {
    if let Some(refusal) = error.as_db_error() {
        let mut text = refusal.message().to_owned();
        for more in [refusal.detail(), refusal.hint()].into_iter().flatten() {
            text.push_str(&format!("; {more}"));
        }
        return text;
    }
    let mut text = error.to_string();
    let mut cause = std::error::Error::source(error);
    while let Some(below) = cause {
        let below_text = below.to_string();
        if !text.contains(&below_text) {
            text.push_str(&format!(": {below_text}"));
        }
        cause = below.source();
    }
    text
}
