//! The executions in `testdata/`. `TRIUMVIR_BLESS=1` rewrites them.

use std::fmt::Debug;
use std::path::PathBuf;

/// Checks that the file with this `name` contains `text`.
pub(crate) fn compare(name: &str, text: &str) {
    let path = PathBuf::from(format!("testdata/{name}.txt"));
    if std::env::var_os("TRIUMVIR_BLESS").is_some_and(|value| value == "1") {
        std::fs::write(&path, text).expect("writable");
    }
    let known = std::fs::read_to_string(&path).unwrap_or_default();
    assert_eq!(known, text, "TRIUMVIR_BLESS=1 rewrites");
}

/// The same for a title, and a line for each step.
pub(crate) fn compare_steps(name: &str, title: &str, steps: &[impl Debug]) {
    let steps: Vec<_> = steps.iter().map(|step| format!("{step:?}\n")).collect();
    compare(name, &format!("# {title}\n\n{}", steps.concat()));
}
