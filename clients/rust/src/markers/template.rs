//! The placeholders in the cluster's statements.

use anyhow::{Context as _, ensure};

/// Replaces each `{name}` in one pass, because the table's name can have braces itself.
pub(super) fn fill(template: &str, table: &str, values: &[(&str, &str)]) -> anyhow::Result<String> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    let mut pieces = template.split('{');
    let mut sql = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let (name, rest) = piece.split_once('}').context("a placeholder has no end")?;
        if name == "table" {
            sql.extend([table, rest]);
            continue;
        }
        let found = values.iter().find(|(known, _)| *known == name);
        let (_, value) =
            found.with_context(|| format!("this worker has no value for {{{name}}}"))?;
        ensure!(
            value.bytes().all(is_plain),
            "{{{name}}} cannot be {value:?}"
        );
        sql.extend(["'", value, "'", rest]);
    }
    Ok(sql)
}

/// Reads UTF-8 in hexadecimal.
pub(super) fn unhex(digits: &str) -> anyhow::Result<String> {
    let byte = |at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
    let bytes: Option<_> = (0..digits.len()).step_by(2).map(byte).collect();
    Ok(String::from_utf8(
        bytes.context("a text is not hexadecimal")?,
    )?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_values_are_filled_in_and_only_once() {
        let with = |name, value| fill("{table} = {id};", "\"{id}\".t", &[(name, value)]).ok();
        assert_eq!(with("id", "a-1").unwrap(), "\"{id}\".t = 'a-1';");
        assert_eq!((with("id", "it's"), with("kind", "a")), (None, None));
    }
}
