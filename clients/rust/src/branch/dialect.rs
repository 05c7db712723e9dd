//! The statements of one server.

use triumvir_client::Part;

use super::Terms;
use crate::driver::Cause;

pub(super) trait Dialect: Send + Sync {
    /// These fail with a wrong value for a setting if the connection leads to another database than the one checked.
    fn begin(&self, terms: &Terms) -> String;

    /// The statements, and the part for the commit request.
    fn prepare(&self, terms: &Terms, is_prompt: bool) -> (String, Part);

    fn can_prepare(&self) -> bool {
        true
    }

    /// Whether [`Self::commit`] survives a crash of the server.
    fn can_commit(&self) -> bool {
        true
    }

    /// Sends the `last` statements, and commits without the cluster. Nothing can come in between.
    fn commit(&self, terms: &Terms, last: &str) -> String;

    /// Ends a branch that has written nothing, after the rest of its transaction has committed.
    fn commit_reader(&self, terms: &Terms) -> String {
        self.rollback(terms)
    }

    fn rollback(&self, terms: &Terms) -> String;

    /// Statements, each with the error that it raises if the work has ended the transaction. After another error, the
    /// next one is tried.
    fn leak_checks(&self, _: &Terms) -> Vec<(String, Cause)> {
        Vec::new()
    }

    /// The numbers of the errors with which the server itself rolls back, so that those checks prove nothing.
    fn drops_guard(&self) -> &'static [u16] {
        &[]
    }

    /// A query that names a mistake of the work, if there is one.
    fn mistake_query(&self, _: &Terms) -> Option<&'static str> {
        None
    }

    /// Whether the session must end before the adapter can commit its work.
    fn must_disconnect(&self) -> bool {
        false
    }
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
