//! Compares the manual's reference with what running processes serve.

use anyhow::{Context as _, ensure};
use triumvir_tests::path;

/// Checks that each metric in `served` has a help text, and that the reference has its type and its labels.
pub(crate) fn check_reference_of_metrics(served: &str) -> anyhow::Result<()> {
    let reference = std::fs::read_to_string(path("docs/reference/metrics.md"))?;
    let mut labels = "";
    for line in served.lines() {
        let declared = line.strip_prefix("# TYPE ");
        if let Some((name, kind)) = declared.and_then(|rest| rest.split_once(' ')) {
            ensure!(
                served.contains(&format!("# HELP {name} ")),
                "{name} has no help text"
            );
            let row = reference.split_once(&format!("\n| `{name}` | {kind} |"));
            let (_, rest) =
                row.with_context(|| format!("the reference lacks the {kind} {name}"))?;
            labels = rest.split('|').next().unwrap_or_default();
        } else if let Some((_, own)) = line.split_once('{').filter(|_| !line.starts_with('#')) {
            let names = own
                .split('"')
                .step_by(2)
                .filter_map(|between| between.strip_suffix('='));
            for name in names.map(|name| name.trim_start_matches(',')) {
                let is_listed = name == "le" || labels.contains(&format!("`{name}`"));
                ensure!(is_listed, "the reference lacks the label {name} of {line}");
            }
        }
    }
    Ok(())
}
