//! Finds the statements with which MariaDB ends a transaction that is not an XA transaction.
//! `clients/statements.json` has the cases.

const ENDS: &str = "alter backup cache change check commit create drop flush grant install lock optimize rename repair \
    reset revoke rollback start stop truncate uninstall";

/// It cannot tell what a procedure or a prepared statement does.
pub(super) fn ends_transaction(sql: &str) -> bool {
    let plain = without_quotes(sql).to_lowercase();
    plain.split(';').any(|statement| {
        let words = statement.split(|it: char| !it.is_alphanumeric() && it != '_');
        ends(&Vec::from_iter(words.filter(|it| !it.is_empty())))
    })
}

fn ends(words: &[&str]) -> bool {
    match words {
        ["set", "statement", rest @ ..] => rest.splitn(2, |it| *it == "for").skip(1).any(ends),
        ["set", rest @ ..] => rest.starts_with(&["password"]) || rest.contains(&"autocommit"),
        ["create" | "drop", "temporary" | "prepare", ..]
        | ["create", "or", "replace", "temporary", ..]
        | ["rollback", "to", ..]
        | ["rollback", "work", "to", ..]
        | [] => false,
        ["begin"]
        | ["begin", "work"]
        | ["load", "index", ..]
        | [
            "analyze",
            "table" | "tables" | "local" | "no_write_to_binlog",
            ..,
        ] => true,
        [first, ..] => ENDS.split(' ').any(|it| it == *first),
    }
}

/// Puts a space for each quote and comment. The server runs what a comment with `!` contains, so that stays.
fn without_quotes(mut sql: &str) -> String {
    fn after<'a>(text: &'a str, end: &str) -> &'a str {
        text.split_once(end).map_or("", |(_, rest)| rest)
    }
    let mut plain = String::new();
    while let Some(first) = sql.chars().next() {
        let rest = &sql[first.len_utf8()..];
        let (kept, rest) = match sql.as_bytes() {
            [b'/', b'*', b'!', ..] | [b'/', b'*', b'M', b'!', ..] => {
                (' ', after(rest, "!").trim_start_matches(char::is_numeric))
            }
            [b'/', b'*', ..] => (' ', after(&rest[1..], "*/")),
            [b'#', ..] | [b'-', b'-', ..=b' ', ..] => (' ', after(rest, "\n")),
            [b'`', ..] => (' ', after(rest, "`")),
            [b'\'' | b'"', ..] => {
                let mut chars = rest.chars();
                while let Some(next) = chars.next().filter(|it| *it != first) {
                    if next == '\\' {
                        chars.next();
                    }
                }
                (' ', chars.as_str())
            }
            _ => (first, rest),
        };
        plain.push(kept);
        sql = rest;
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Proves: the crate refuses the same statements as the other packages.
    #[test]
    fn the_shared_statements_are_told_apart() {
        let shared: serde_json::Value =
            serde_json::from_str(include_str!("../../../../statements.json")).unwrap();
        for (list, ends) in [("ends", true), ("keeps", false)] {
            for sql in shared["without_xa"][list].as_array().unwrap() {
                assert_eq!(ends_transaction(sql.as_str().unwrap()), ends, "{sql}");
            }
        }
    }
}
