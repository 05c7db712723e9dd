//! A connection for commands of the program. It is opened with the same settings as those of the adapter.

use std::time::Duration;

use mysql_async::{Row, Value};

use crate::connect::connection::{Connection, DatabaseError};
use crate::connect::server::Server;

/// The server does not know the statement. MySQL has renamed `SHOW MASTER STATUS` in version 8.4.
const SYNTAX_ERROR: u16 = 1064;

/// A connection to a database.
#[derive(Debug)]
pub struct Console(Connection);

impl Console {
    /// Connects to the server. `time` is the limit for this and for each statement.
    ///
    /// # Errors
    ///
    /// The URL cannot be read, or the server cannot be reached.
    pub async fn connect(url: &str, time: Duration) -> Result<Self, String> {
        let server = Server::new(url, time);
        let server = server.map_err(|error| format!("the URL cannot be read: {error}"))?;
        let opened = server.connect().await;
        opened.map(Self).map_err(|error| error.to_string())
    }

    /// Runs statements. Returns all rows.
    ///
    /// # Errors
    ///
    /// The server has refused a statement, or the connection is lost.
    pub async fn rows(&mut self, statements: &str) -> Result<Vec<Vec<String>>, DatabaseError> {
        let text = |value| match value {
            Value::Bytes(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            other => other.as_sql(true),
        };
        let texts = |row: Row| row.unwrap().into_iter().map(text).collect();
        let rows = self.0.rows::<Row>(statements).await?;
        Ok(rows.into_iter().map(texts).collect())
    }

    /// The end of the binary log, as `FILE:POSITION`.
    ///
    /// # Errors
    ///
    /// The server writes no binary log or does not show it to this user, or the connection is lost.
    pub async fn binlog_position(&mut self) -> Result<String, String> {
        let mut rows = self.0.rows::<Row>("SHOW MASTER STATUS").await;
        if matches!(&rows, Err(error) if error.is(&SYNTAX_ERROR)) {
            rows = self.0.rows::<Row>("SHOW BINARY LOG STATUS").await;
        }
        let rows = rows.map_err(|error: DatabaseError| error.to_string())?;
        let position = rows.first().and_then(|row| {
            let (file, position): (String, u64) = (row.get(0)?, row.get(1)?);
            Some(format!("{file}:{position}"))
        });
        position.ok_or_else(|| "the server writes no binary log: set log_bin".to_owned())
    }
}
