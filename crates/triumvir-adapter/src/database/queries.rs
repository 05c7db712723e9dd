//! Plain SQL in an adapter's database, for what works beside the adapter.

use super::Dialect;

/// The values of a row, as the server writes them. Text that is not UTF-8 stays as it is.
pub type TextRow = Vec<Option<Vec<u8>>>;

/// Runs statements on connections that the next holder ends, and that no vote or commit needs.
pub trait Queries: Send + Sync + 'static {
    /// The SQL that the database speaks.
    const DIALECT: Dialect;

    /// Whether the server's settings or rights allow no prepared work at all.
    #[doc(hidden)]
    fn cannot_prepare(&self) -> bool {
        false
    }

    /// Runs the statements in `text`, and returns the rows of all of them. What they change is durable then.
    ///
    /// # Errors
    ///
    /// The reason, for people. The statements may have taken effect, or may still do so.
    fn query(&self, text: &str) -> impl Future<Output = Result<Vec<TextRow>, String>> + Send;
}
