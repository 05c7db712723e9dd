//! Parses this participant's part of a commit request: `{"prepared": true}`, `{"prepared": ["a",
//! "b"]}`, or `{"sql": [{"text": …, "params": […], "expect_rows": 1}]}`.

use serde::Deserialize;
use triumvir_adapter::{Statement, Statements, malformed};
use triumvir_participant::Refusal;
use triumvir_wire::document::prepared;

/// A part of a transaction.
#[derive(Debug)]
pub(crate) enum Part {
    /// The application has prepared these pieces. A single piece has an empty name.
    Prepared(Vec<String>),
    /// The adapter runs these statements and prepares them.
    Sql(Vec<Statement>),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    prepared: Option<prepared::Pieces>,
    sql: Option<Statements>,
}

/// Reads a part.
pub(crate) fn parse(payload: &[u8]) -> Result<Part, Refusal> {
    if payload.first() != Some(&b'{') {
        return Err(malformed(
            "this participant is a PostgreSQL database: it accepts prepared transactions and SQL, \
             but no key-value operations",
        ));
    }
    let document: Document =
        serde_json::from_slice(payload).map_err(|error| malformed(error.to_string()))?;
    match (document.prepared, document.sql) {
        (Some(pieces), None) => Ok(Part::Prepared(pieces.0)),
        (None, Some(statements)) => Ok(Part::Sql(statements.0)),
        _ => Err(malformed("the part needs either `prepared` or `sql`")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_and_statements_are_read() {
        let pieces = |text: &str| match parse(text.as_bytes()).unwrap() {
            Part::Prepared(pieces) => pieces,
            Part::Sql(_) => panic!("{text}"),
        };
        assert_eq!(pieces(r#"{"prepared":true}"#), [""]);
        assert_eq!(pieces(r#"{"prepared":["b","a"]}"#), ["a", "b"]);
        let text = r#"{"sql":[{"text":"q"}]}"#;
        let Part::Sql(statements) = parse(text.as_bytes()).unwrap() else {
            panic!("{text}")
        };
        assert_eq!(statements[0].text, "q");
    }

    #[test]
    fn invalid_parts_are_malformed() {
        for text in [
            "",
            "{}",
            r#"{"prepared":false}"#,
            r#"{"prepared":[]}"#,
            r#"{"prepared":["a","a"]}"#,
            r#"{"prepared":["A"]}"#,
            r#"{"prepared":["a'b"]}"#,
            r#"{"prepared":true,"sql":[]}"#,
            r#"{"sql":[]}"#,
        ] {
            assert_eq!(
                parse(text.as_bytes()).unwrap_err().code,
                "malformed",
                "{text}"
            );
        }
    }
}
