//! Runs SQL from commit requests in an XA transaction, and prepares that transaction.

use triumvir_adapter::{Results, Statements, malformed};
use triumvir_participant::Refusal;

use crate::connect::connection::{Connection, DatabaseError, ErrorCode, is_denied};
use crate::connect::flush::{FLUSH, Flush, NOT_DURABLE};

/// The statements that a request may contain, by their first word. All others would end the
/// transaction, or act outside of it.
const ALLOWED: [&str; 8] = [
    "select", "insert", "update", "delete", "replace", "with", "values", "call",
];

/// Error numbers of the server.
const DUPLICATE: u16 = 1062;
/// Errors that pass. The server's texts ask to try again, or name a state that an administrator ends.
const PASSING: [u16; 15] = [
    1020, // the row has changed since the transaction's first statement
    1037, // out of memory
    1041, // out of memory or other resources
    1135, // no new thread
    1205, // lock timeout
    1206, // no memory for more locks
    1226, // the user has used up a limit for this hour
    1297, // temporary error of a storage engine
    1412, // the table's definition has changed
    1461, // too many prepared statements on the server
    1615, // the statement must be prepared again
    1637, // too many transactions
    1689, // the lock is wanted by another transaction
    3024, // statement timeout in MySQL
    3572, // `NOWAIT` in MySQL
];
/// The disk or a table is full.
const FULL: [u16; 2] = [1021, 1114];
const READ_ONLY: u16 = 1836;
/// An option of the server prevents the statement.
const PREVENTED: u16 = 1290;
pub(crate) const DUPLICATE_XID: u16 = 1440;

/// Checks all statements before anything runs.
pub(crate) fn check(statements: &Statements) -> Result<(), Refusal> {
    for statement in &statements.0 {
        let word = first_word(&statement.text);
        if !ALLOWED.contains(&word.as_str()) {
            let word = match word.as_str() {
                "" => "a statement without a command".to_owned(),
                word => word.to_uppercase(),
            };
            return Err(malformed(format!(
                "{word} is not allowed here. The participant begins, prepares and ends the transaction, \
                 and runs only {}",
                ALLOWED.map(str::to_uppercase).join(", ")
            )));
        }
    }
    Ok(())
}

/// Runs `statements` in the XA transaction that was started on this connection, and prepares it.
/// Returns the results as JSON. After an error, the statements have changed nothing.
pub(crate) async fn run(
    connection: &mut Connection,
    xid: &str,
    marker: &str,
    statements: &Statements,
) -> Result<Vec<u8>, Refusal> {
    let run = run_all(connection, xid, marker, statements).await;
    if run.is_err() {
        // After some errors the server has already left the first of these states.
        let _ = connection.execute(&format!("XA END {xid}")).await;
        if let Err(error) = connection.execute(&format!("XA ROLLBACK {xid}")).await {
            tracing::debug!(%error, "cannot roll back after a refused statement");
        }
    }
    run
}

async fn run_all(
    connection: &mut Connection,
    xid: &str,
    marker: &str,
    statements: &Statements,
) -> Result<Vec<u8>, Refusal> {
    match connection.execute(marker).await {
        Err(error) if error.is(&DUPLICATE) => {
            let detail = "this transaction was committed in this database before";
            return Err(Refusal::new("committed-before", detail));
        }
        inserted => inserted.map_err(|error| refused(&error, None))?,
    }
    let mut results = Results::default();
    for (at, statement) in statements.0.iter().enumerate() {
        let ran = connection.run(statement).await;
        let ran = ran.map_err(|error| refused(&error, Some(at)))?;
        results.add(statement, ran.rows, ran.returned)?;
    }
    let prepare = async {
        connection.execute(&format!("XA END {xid}")).await?;
        let prepare = format!("XA PREPARE {xid}; SELECT {FLUSH}");
        let (log, binlog) = connection.rows(&prepare).await?.pop().unwrap_or_default();
        Flush(log, binlog).check()
    };
    prepare.await.map_err(|error| refused(&error, None))?;
    Ok(results.into_json())
}

/// The refusal after an error of the database, in the statement with the index `at`.
pub(crate) fn refused(error: &DatabaseError, at: Option<usize>) -> Refusal {
    let place = at.map_or(String::new(), |at| format!("statement {}: ", at + 1));
    let detail = format!("{place}{error}");
    match error {
        DatabaseError::Refused { code, message } if code.number != NOT_DURABLE => {
            let ErrorCode { number, state } = code;
            // The server gives these errors a general state. Findings know them by the states that they have in PostgreSQL.
            let state = match *number {
                READ_ONLY => "25006",
                PREVENTED if message.contains("read-only") => "25006",
                _ if FULL.contains(number) => "53100",
                _ if is_denied(error) => "42501",
                _ => state,
            };
            let refusal = Refusal::new(format!("sql-{}", state.to_lowercase()), detail);
            // These are: a read-only server, conflicts with other transactions, a lack of resources, interrupted statements,
            // and branches that the server has rolled back.
            let is_temporary = PASSING.contains(number)
                || ["25006", "40", "53", "70", "XA1"]
                    .iter()
                    .any(|class| state.starts_with(class));
            if is_temporary {
                refusal.retryable()
            } else {
                refusal
            }
        }
        _ => Refusal::new("unavailable", detail).retryable(),
    }
}

/// The first word of a statement, in lowercase.
pub(crate) fn first_word(text: &str) -> String {
    let text = skip_comments(text);
    let end = text.find(|c: char| !c.is_ascii_alphabetic());
    text[..end.unwrap_or(text.len())].to_lowercase()
}

/// The text after leading white space, parentheses and comments. The server runs the content of
/// comments that begin with `/*!` or `/*M!`, so they are not skipped.
fn skip_comments(text: &str) -> &str {
    let mut rest = text;
    loop {
        rest = rest.trim_start_matches(|c: char| c.is_whitespace() || c == '(');
        if rest.starts_with("/*!") || rest.starts_with("/*M!") {
            return rest;
        }
        let comment = rest.strip_prefix("/*").map(|comment| (comment, "*/"));
        let line = || rest.strip_prefix('#').or_else(|| rest.strip_prefix("-- "));
        let Some((comment, end)) = comment.or_else(|| line().map(|line| (line, "\n"))) else {
            return rest;
        };
        rest = comment.split_once(end).map_or("", |(_, after)| after);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_do_not_hide_the_first_word() {
        for text in [
            "commit",
            "  COMMIT AND CHAIN",
            "-- insert\n commit",
            "# insert\n commit",
            "/* insert */commit",
        ] {
            assert_eq!(first_word(text), "commit", "{text}");
        }
        assert_eq!(first_word("((select 1) union select 2)"), "select");
        for text in [
            "/* open",
            "",
            "/*! xa end 'a' -- */ select 1",
            "/*M!1 commit*/",
        ] {
            assert_eq!(first_word(text), "", "{text}");
        }
    }
}
