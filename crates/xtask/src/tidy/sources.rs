//! Checks source files: length, module comment, and forbidden words.

use std::path::{Path, PathBuf};

use super::{Findings, read};

/// The maximum number of lines in a file.
const LINES_MAX: usize = 500;

/// Unfinished or disabled code.
const FORBIDDEN: &[&str] = &["todo!(", "unimplemented!(", "#[ignore", "dbg!("];

/// What the protocol core must not use.
const CORE_FORBIDDEN: &[&str] = &[
    "std::time",
    "std::thread",
    "std::fs",
    "std::net",
    "HashMap",
    "async ",
];

pub(super) fn check(files: &[PathBuf], findings: &mut Findings) -> anyhow::Result<()> {
    for path in files
        .iter()
        .filter(|path| path.extension().is_some_and(|end| end == "rs"))
        .filter(|path| !path.starts_with(crate::proto::DIRECTORY))
    {
        check_file(path, &read(path)?, findings);
    }
    Ok(())
}

fn check_file(path: &Path, text: &str, findings: &mut Findings) {
    let place = path.display();
    let lines = text.lines().count();
    if lines > LINES_MAX {
        findings.add(
            &place,
            format!("has {lines} lines; the maximum is {LINES_MAX}"),
        );
    }
    if !text.starts_with("//!") && !text.starts_with("#![") {
        findings.add(&place, "does not start with a module comment (`//!`)");
    }
    if path.starts_with("crates/xtask") {
        return;
    }
    for (line, number) in text.lines().zip(1..) {
        for word in FORBIDDEN.iter().filter(|word| line.contains(**word)) {
            findings.add(format!("{place}:{number}"), format!("`{word}`"));
        }
        let in_core = ["crates/triumvir-protocol/src", "crates/triumvir-kv/src"]
            .iter()
            .any(|core| path.starts_with(core));
        let code = line.split("//").next().unwrap_or_default();
        for word in CORE_FORBIDDEN
            .iter()
            .filter(|word| in_core && code.contains(**word))
        {
            findings.add(
                format!("{place}:{number}"),
                format!("the protocol core must not use `{word}`"),
            );
        }
    }
}
