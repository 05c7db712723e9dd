//! The reference of metrics, from the catalogue that gives them their help texts.

use std::collections::BTreeSet;

use anyhow::ensure;
use serde_json::Value;

use super::markdown::{codes, table};
use super::read;
use crate::process::project_files;

const CATALOGUE: &str = "crates/triumvir-replica/src/observe/catalogue.json";

const INTRODUCTION: &str = "# Metrics

This page has every Prometheus metric of replicas and participants. [Metrics and traces](../run/metrics.md) says where they are served and which to watch.
A metric can be absent until it first has a value.

";

pub(super) fn page() -> anyhow::Result<String> {
    let groups: Vec<Value> = serde_json::from_str(&read(CATALOGUE)?)?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let (mut page, mut names) = (INTRODUCTION.to_owned(), BTreeSet::new());
    for group in &groups {
        let row = |metric: Value| {
            names.insert(text(&metric["name"]));
            [
                codes([text(&metric["name"])]),
                text(&metric["type"]),
                codes(list(&metric["labels"]).iter().map(text)),
                text(&metric["help"]),
            ]
        };
        let rows = list(&group["metrics"]).into_iter().map(row);
        let rows = table(["metric", "type", "labels", "meaning"], rows);
        let (title, about) = (text(&group["title"]), text(&group["about"]));
        page += &format!("## {title}\n\n{about}\n\n{rows}");
    }
    let used = names_in_sources()?;
    let different: Vec<_> = names.symmetric_difference(&used).collect();
    ensure!(
        different.is_empty(),
        "{CATALOGUE} and the sources disagree about {different:?}"
    );
    Ok(page)
}

/// The texts such as `"triumvir_…"` in the source files that record metrics.
fn names_in_sources() -> anyhow::Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for path in project_files()? {
        let path = path.to_string_lossy();
        if !(path.starts_with("crates/triumvir-")
            && path.contains("/src/")
            && path.ends_with(".rs"))
        {
            continue;
        }
        let source = read(&path)?;
        if ["counter!(", "gauge!(", "histogram!("]
            .iter()
            .any(|call| source.contains(call))
        {
            names.extend(
                source
                    .split('"')
                    .filter(|text| is_name(text))
                    .map(str::to_owned),
            );
        }
    }
    Ok(names)
}

fn is_name(text: &str) -> bool {
    text.starts_with("triumvir_")
        && text
            .chars()
            .all(|sign| sign.is_ascii_lowercase() || sign == '_')
}
