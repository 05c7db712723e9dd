//! The settings of the adapter.

use std::fmt;
use std::time::Duration;

/// How the adapter reaches its database.
#[derive(Clone)]
pub struct MariadbConfig {
    /// The database: `mysql://user@host/database`.
    pub url: String,
    /// Number of connections that run SQL at the same time. As many more may hold prepared
    /// transactions, and as many more finish the transactions of closed connections.
    pub connections: usize,
    /// How long one statement may take before its connection counts as lost.
    pub call_timeout: Duration,
}

/// Without the URL, which may have a password.
impl fmt::Debug for MariadbConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MariadbConfig")
            .field("connections", &self.connections)
            .field("call_timeout", &self.call_timeout)
            .finish_non_exhaustive()
    }
}

impl Default for MariadbConfig {
    fn default() -> Self {
        Self {
            url: String::new(),
            connections: 8,
            call_timeout: Duration::from_secs(10),
        }
    }
}
