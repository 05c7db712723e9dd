//! The statements of one server.

use triumvir_client::Part;

use super::Terms;

pub(super) trait Dialect: Send + Sync {
    /// These fail with a wrong value for a setting if the connection leads to another database than the one checked.
    fn begin(&self, terms: &Terms) -> String;

    /// The statements, and the part for the commit request.
    fn prepare(&self, terms: &Terms, is_prompt: bool) -> (String, Part);

    fn rollback(&self, terms: &Terms) -> String;

    /// A statement that fails with the SQLSTATE 34000 if the work has ended the transaction.
    fn close_guard(&self, _: &Terms) -> Option<String> {
        None
    }

    /// A query that names a mistake of the work, if there is one.
    fn mistake_query(&self, _: &Terms) -> Option<&'static str> {
        None
    }

    /// Whether the session must end before the adapter can commit its work.
    fn must_disconnect(&self) -> bool {
        false
    }

    /// Whether the server keeps the statements after a stray COMMIT or ROLLBACK from committing by themselves.
    fn is_fenced(&self) -> bool {
        true
    }
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
