//! The server: its address, and the settings of every session.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use mysql_async::{Conn, DriverError, Error, Opts, OptsBuilder};
use tokio::time::timeout;
use triumvir_adapter::password::{LoginError, PasswordCommand, password_in};
use triumvir_faults::database::DatabaseFault;
use triumvir_participant::certificate::with_remedy;
use url::Url;

use crate::connect::connection::{Connection, DatabaseError, explain};
use crate::connect::encryption::{self, Encryption};
use crate::connect::semi_sync::SemiSync;

/// Settings of the adapter's sessions: everything that it relies on, because an administrator can change every default.
///
/// A server that has lost this machine ends its sessions after 20 seconds. Two databases do not see each other's locks,
/// so only the lock timeouts end a deadlock between them. MySQL skips what is in `/*M! */`, and MariaDB what is in
/// `/*!80000 */`.
const SESSION: &str = "SET SESSION TRANSACTION READ WRITE; \
    SET SESSION autocommit = 1, wait_timeout = 20, sql_select_limit = 18446744073709551615, \
    /*M!100300 idle_transaction_timeout = 0, max_statement_time = 0, */ /*!80000 max_execution_time = 0, */ \
    innodb_lock_wait_timeout = 3, lock_wait_timeout = 3, completion_type = 'NO_CHAIN', @triumvir = 1";

/// The connection settings of a server.
#[derive(Clone)]
pub(crate) struct Server {
    options: Opts,
    encryption: Option<Encryption>,
    password_file: Option<PathBuf>,
    password_command: Option<PasswordCommand>,
    call_timeout: Duration,
}

/// Without the options, which may have a password.
impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").finish_non_exhaustive()
    }
}

impl Server {
    /// # Errors
    ///
    /// The URL cannot be read, or asks for something that this adapter cannot do.
    pub(crate) fn new(url: &str, call_timeout: Duration) -> Result<Self, String> {
        let url = match url.strip_prefix("mariadb://") {
            Some(rest) => format!("mysql://{rest}"),
            None => url.to_owned(),
        };
        let (_, rest) = url.split_once("://").unwrap_or_default();
        let authority = rest.split(['/', '?']).next().unwrap_or_default();
        if authority
            .rsplit('@')
            .next()
            .is_some_and(|hosts| hosts.contains(','))
        {
            return Err(
                "it names several hosts. Use one name or address that moves to the new primary"
                    .to_owned(),
            );
        }
        let mut url = Url::parse(&url).map_err(|error| error.to_string())?;
        let encryption = encryption::take_settings(&mut url)?;
        let password_file = take(&mut url, "password-file").map(PathBuf::from);
        let command = take(&mut url, "password-command");
        let options = Opts::from_url(url.as_str()).map_err(|error| error.to_string())?;
        if password_file.is_some() && options.pass().is_some() {
            return Err("it has both a password and password-file".to_owned());
        }
        if command.is_some() && (password_file.is_some() || options.pass().is_some()) {
            return Err("it has password-command and another password".to_owned());
        }
        if options.ssl_opts().is_some() {
            return Err("write ssl-mode=REQUIRED in place of require_ssl=true".to_owned());
        }
        // The URL has an IPv6 address in brackets.
        let host = options.ip_or_hostname().trim_matches(['[', ']']).to_owned();
        // Cloud services want their token as it is. Only a server with a verified certificate gets it unasked.
        let is_verified = encryption.as_ref().is_some_and(Encryption::is_verified);
        let sends_token = options.enable_cleartext_plugin() || command.is_some() && is_verified;
        let options = OptsBuilder::from_opts(options)
            .enable_cleartext_plugin(sends_token)
            .ip_or_hostname(host)
            // Count the rows that a statement finds, also if it changes no value in them.
            .client_found_rows(true)
            .prefer_socket(false)
            .setup(vec![SESSION]);
        let options = Opts::from(options);
        let encryption = match options.socket() {
            // What goes through a socket does not leave the machine.
            Some(_) => encryption.map_or(Ok(None), Encryption::at_socket)?,
            None => encryption,
        };
        Ok(Self {
            options,
            encryption,
            password_file,
            password_command: command.map(|line| PasswordCommand::new(&line, call_timeout)),
            call_timeout,
        })
    }

    /// Like [`new`](Self::new), for a URL that must name a database.
    pub(crate) fn of_database(url: &str, call_timeout: Duration) -> Result<Self, String> {
        let server = Self::new(url, call_timeout)?;
        match server.options.db_name() {
            None | Some("") => Err("it names no database: mysql://USER@HOST/DATABASE".to_owned()),
            Some(_) => Ok(server),
        }
    }

    /// The same server for sessions that begin in no database, and the database of the URL.
    pub(crate) fn without_database(self) -> (Self, String) {
        let database = self.options.db_name().unwrap_or_default().to_owned();
        let options = OptsBuilder::from_opts(self.options)
            .db_name(None::<String>)
            .into();
        (Self { options, ..self }, database)
    }

    pub(crate) async fn connect(&self) -> Result<Connection, DatabaseError> {
        triumvir_faults::database::check(DatabaseFault::NoLogin)
            .map_err(DatabaseError::Unreachable)?;
        let opened = match &self.password_command {
            Some(command) => command.log_in(|password| self.log_in(Some(password))).await,
            None => {
                let password = self.stored().map_err(DatabaseError::Unreachable)?;
                self.log_in(password).await.map_err(|error| error.why)
            }
        };
        Ok(Connection {
            conn: opened.map_err(DatabaseError::Unreachable)?,
            call_timeout: self.call_timeout,
            slot: None,
            server_start: None,
            semi_sync: SemiSync::Unknown,
        })
    }

    /// Reads the password file each time, so that the password can be rotated.
    fn stored(&self) -> Result<Option<String>, String> {
        let Some(file) = &self.password_file else {
            return Ok(None);
        };
        let text = triumvir_wire::text::read_text(file);
        let text = text.map_err(|error| format!("password-file={}: {error}", file.display()))?;
        Ok(Some(password_in(&text).to_owned()))
    }

    /// Logs in with `password`, or with that in the URL.
    async fn log_in(&self, password: Option<String>) -> Result<Conn, LoginError> {
        let password = password.as_deref().or(self.options.pass());
        let options = OptsBuilder::from_opts(self.options.clone()).pass(password);
        let (why, is_refused) = match timeout(self.call_timeout, self.open(options.into())).await {
            Ok(Ok(conn)) => return Ok(conn),
            Ok(Err(error)) => (
                with_remedy(explain(&error)),
                matches!(error, Error::Server(refusal) if refusal.state == "28000"),
            ),
            Err(_) => (
                format!("no connection within {:?}", self.call_timeout),
                false,
            ),
        };
        Err(LoginError { why, is_refused })
    }

    async fn open(&self, options: Opts) -> Result<Conn, Error> {
        let Some(encryption) = &self.encryption else {
            return Conn::new(options).await;
        };
        // New options read the files again: they may have been renewed.
        let encrypted = OptsBuilder::from_opts(options.clone()).ssl_opts(encryption.options());
        match Conn::new(encrypted).await {
            // As for the client `mysql`, a handshake that fails is no reason to go on in clear text.
            Err(Error::Driver(DriverError::NoClientSslFlagFromServer))
                if encryption.is_optional() =>
            {
                Conn::new(options).await
            }
            opened => opened,
        }
    }
}

/// Removes a parameter that the driver does not know.
fn take(url: &mut Url, parameter: &str) -> Option<String> {
    let pairs = url.query_pairs().into_owned();
    let (mut values, others): (Vec<_>, Vec<_>) =
        pairs.partition(|(name, _)| name.replace('_', "-") == parameter);
    let (_, value) = values.pop()?;
    url.set_query(None);
    if !others.is_empty() {
        url.query_pairs_mut().extend_pairs(others);
    }
    Some(value)
}
