//! An application's own connection to its database.

use std::time::Duration;

/// The limit for a login and for each statement.
const TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub(crate) enum Session {
    Postgres(Box<triumvir_postgres::Console>),
    #[cfg(feature = "mariadb")]
    Mysql(Box<triumvir_mariadb::Console>),
}

impl Session {
    pub(crate) async fn open(url: &str) -> Result<Self, String> {
        if url.starts_with("mysql:") {
            #[cfg(not(feature = "mariadb"))]
            return Err(triumvir_terminal::not_built!("MariaDB", "mariadb").to_owned());
            #[cfg(feature = "mariadb")]
            {
                let console = triumvir_mariadb::Console::connect(url, TIMEOUT).await?;
                let mut session = Self::Mysql(console.into());
                // The adapter's sessions are closed when they are idle.
                session.run("set wait_timeout = 60").await?;
                return Ok(session);
            }
        }
        let console = triumvir_postgres::Console::connect(url, TIMEOUT).await?;
        Ok(Self::Postgres(console.into()))
    }

    /// Runs statements, and returns all rows.
    pub(crate) async fn run(&mut self, statements: &str) -> Result<Vec<Vec<String>>, String> {
        match self {
            Self::Postgres(console) => console
                .rows(statements)
                .await
                .map_err(|why| why.to_string()),
            #[cfg(feature = "mariadb")]
            Self::Mysql(console) => console
                .rows(statements)
                .await
                .map_err(|why| why.to_string()),
        }
    }

    /// An expression for a text. It is sent as hexadecimal digits, so that it stays text.
    pub(crate) fn text(&self, text: &str) -> String {
        let digits: String = text.bytes().map(|byte| format!("{byte:02x}")).collect();
        match self {
            Self::Postgres(_) => format!("convert_from(decode('{digits}', 'hex'), 'UTF8')"),
            #[cfg(feature = "mariadb")]
            Self::Mysql(_) => format!("_utf8mb4 X'{digits}'"),
        }
    }
}
