//! The reference of alerts, from the rules for Prometheus.

use anyhow::Context as _;

use super::markdown::{block, sentence};
use super::read;

const RULES: &str = "deploy/prometheus/alerts.yml";

/// Every summary begins with this.
const CLUSTER: &str = "{{ with $labels.triumvir_cluster }}{{ . }}: {{ end }}";

const INTRODUCTION: &str = "# Alert rules

This page has the condition of each rule in [alerts.yml](../../deploy/prometheus/alerts.yml). If an alert has fired, read
[what to do about it](../run/alerts.md). The severity `page` means at once, also at night, and `ticket` means on the next working day.

";

pub(super) fn page() -> anyhow::Result<String> {
    let rules = read(RULES)?;
    let sections = rules.split("- alert: ").skip(1).map(|rule| {
        section(rule).with_context(|| format!("{RULES} has a rule of an unknown form: {rule}"))
    });
    Ok(INTRODUCTION.to_owned() + &sections.collect::<anyhow::Result<String>>()?)
}

fn section(rule: &str) -> Option<String> {
    let name = rule.lines().next()?;
    let after = |key: &str| Some(rule.split_once(key)?.1);
    let line = |key| after(key)?.lines().next();
    let mut lines = after("  expr: ")?.lines();
    let first = lines.next().filter(|first| *first != ">-");
    let more = lines.take_while(|line| line.starts_with(&" ".repeat(10)));
    let expression: Vec<_> = first.into_iter().chain(more.map(str::trim)).collect();
    let severity = line("severity: ")?.trim_end_matches([' ', '}']);
    let when = line("  for: ").map_or("as soon as this holds".to_owned(), |time| {
        format!("when this has held for {time}")
    });
    let summary = line("summary: ")?.trim_matches('"');
    let summary = summary.strip_prefix(CLUSTER)?;
    let summary = sentence(&summary.replace("{{", "`{{").replace("}}", "}}`"));
    Some(format!(
        "## Rule {name}\n\n{summary} [What to do](../run/alerts.md#{}).\n\nIt has the severity `{severity}`, and fires {when}:\n\n{}",
        name.to_lowercase(),
        block("text", &expression.join("\n"))
    ))
}
