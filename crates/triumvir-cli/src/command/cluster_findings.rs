//! The findings in the report of `triumvir cluster status`.

use triumvir_findings::{FindingView, severity};
use triumvir_wire::v1::Finding;

use crate::output::Output;
use crate::paint::Tone;
use crate::view;

/// One finding, in three lines.
pub(super) fn text(finding: &Finding, output: &Output) -> String {
    let tone = if finding.critical {
        Tone::Bad
    } else {
        Tone::Odd
    };
    let severity = output.paint().tone(tone, severity(finding));
    let age = match finding.age_millis {
        0..1_000 => String::new(),
        age => format!(", for {}", view::millis(age)),
    };
    let texts = [
        &finding.kind,
        &finding.summary,
        &finding.cause,
        &finding.remedy,
    ];
    let [kind, summary, cause, remedy] = texts.map(|text| view::plain(text));
    format!("{severity} ({kind}{age}): {summary}\n  cause:  {cause}\n  remedy: {remedy}")
}

/// Writes the findings as JSON.
pub(super) fn as_views<S: serde::Serializer>(
    findings: &[Finding],
    to: S,
) -> Result<S::Ok, S::Error> {
    to.collect_seq(findings.iter().cloned().map(FindingView::from))
}
