//! The settings of the adapter.

use std::time::Duration;

/// How the adapter reaches its database, and what it allows.
#[derive(Clone, Debug)]
pub struct PostgresConfig {
    /// The database: `postgres://user@host/database`, or `host=… dbname=…`.
    pub url: String,
    /// A URL of the same server, with a role that may replicate. Only such a role can read the
    /// timeline history, which shows what a failover has lost.
    pub replication_url: Option<String>,
    /// Whether the adapter runs SQL from commit requests.
    pub allow_sql: bool,
    /// Number of connections that commit and roll back prepared transactions.
    /// Commits that run at the same time share the server's fsyncs.
    /// It is also the number of connections that run SQL from commit requests.
    pub connections: usize,
    /// How long one statement of the adapter may take before its connection counts as lost.
    pub call_timeout: Duration,
    /// How long a transaction may stay prepared without a commit request. After this time, the
    /// adapter asks for its outcome, and the cluster aborts it if there is still no request.
    pub orphan_after: Duration,
}

impl Default for PostgresConfig {
    fn default() -> Self {
        Self {
            url: String::new(),
            replication_url: None,
            allow_sql: false,
            connections: 8,
            call_timeout: Duration::from_secs(10),
            orphan_after: Duration::from_secs(30),
        }
    }
}
