//! Writes Markdown.

/// Plain text whose only markup is code between backticks.
pub(super) fn text(plain: &str) -> String {
    let escape = |(at, part): (usize, &str)| match at % 2 {
        0 => ["\\", "<", "*", "["]
            .iter()
            .fold(part.to_owned(), |part, sign| {
                part.replace(sign, &format!("\\{sign}"))
            }),
        _ => part.to_owned(),
    };
    let parts: Vec<_> = plain.split('`').enumerate().map(escape).collect();
    parts.join("`")
}

/// The same with a full stop at its end, unless it is empty.
pub(super) fn sentence(plain: &str) -> String {
    match plain.trim().trim_end_matches('.') {
        "" => String::new(),
        words => format!("{}.", text(words)),
    }
}

/// Each word as code, separated by commas.
pub(super) fn codes(words: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let code = words.into_iter().map(|word| format!("`{}`", word.as_ref()));
    code.collect::<Vec<_>>().join(", ")
}

/// A table and an empty line, or nothing if there are no rows.
pub(super) fn table<const N: usize>(
    header: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let line = |row: [String; N]| {
        let cells = row.map(|cell| cell.trim().replace('|', "\\|"));
        format!("| {} |\n", cells.join(" | "))
    };
    let body: String = rows.into_iter().map(line).collect();
    match body.is_empty() {
        true => body,
        false => format!(
            "| {} |\n|{}\n{body}\n",
            header.join(" | "),
            "---|".repeat(N)
        ),
    }
}

/// A block of code and an empty line, or nothing if there is no code.
pub(super) fn block(language: &str, code: &str) -> String {
    match code.trim_end() {
        "" => String::new(),
        code => format!("```{language}\n{code}\n```\n\n"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_does_not_become_markup() {
        assert_eq!(text("<ID> *a* `<b>`"), "\\<ID> \\*a\\* `<b>`");
        let rows = [["a|b".to_owned()]];
        assert_eq!(table(["x"], rows), "| x |\n|---|\n| a\\|b |\n\n");
    }
}
