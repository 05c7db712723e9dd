//! Checks the documentation: every error code has a page, and every relative link has a target, also within the page.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::{Findings, read};
use crate::process::root;

/// The sources that define the stable error codes.
const CODES: &str = "crates/triumvir-wire/src/status";

pub(super) fn check(files: &[PathBuf], findings: &mut Findings) -> anyhow::Result<()> {
    check_codes(files, findings)?;
    check_named_pages(files, findings);
    for path in files
        .iter()
        .filter(|path| path.extension().is_some_and(|end| end == "md"))
    {
        let text = read(path)?;
        for link in links(&text) {
            let (target, heading) = link.split_once('#').unwrap_or((&link, ""));
            let folder = path.parent().unwrap_or(Path::new(""));
            let file = match target {
                "" => path.clone(),
                _ => folder.join(target),
            };
            let is_page = file.extension().is_some_and(|end| end == "md");
            let exists = root().join(&file).exists()
                && (heading.is_empty() || !is_page || has_heading(&read(&file)?, heading));
            if !exists {
                findings.add(
                    path.display(),
                    format!("the target of the link {link} does not exist"),
                );
            }
        }
    }
    Ok(())
}

/// Messages and comments name pages by their path from the root.
fn check_named_pages(files: &[PathBuf], findings: &mut Findings) {
    let texts = files
        .iter()
        .filter_map(|path| Some((path.display().to_string(), read(path).ok()?)));
    for (place, text) in texts {
        let words = text.split(|c: char| !(c.is_alphanumeric() || "/.-_".contains(c)));
        let pages = words
            .map(|word| Path::new(word.trim_end_matches('.')))
            .filter(|page| {
                page.starts_with("docs") && page.extension().is_some_and(|end| end == "md")
            });
        for page in pages.filter(|page| !root().join(page).exists()) {
            findings.add(&place, format!("{} does not exist", page.display()));
        }
    }
}

fn check_codes(files: &[PathBuf], findings: &mut Findings) -> anyhow::Result<()> {
    let mut sources = vec![PathBuf::from(CODES)];
    sources.extend(
        files
            .iter()
            .filter(|p| p.starts_with("crates/triumvir-wire/src/status"))
            .cloned(),
    );
    let mut codes = BTreeSet::new();
    for source in sources.iter().filter(|path| root().join(path).is_file()) {
        codes.extend(stable_codes(&read(source)?));
    }
    if codes.is_empty() {
        findings.add(CODES, "no stable error code found");
    }
    let pages: BTreeSet<_> = files
        .iter()
        .filter(|path| path.starts_with("docs/errors"))
        .filter_map(|path| path.file_stem())
        .map(|stem| stem.to_string_lossy().into_owned())
        .filter(|stem| stem.starts_with("TV"))
        .collect();
    for code in codes.difference(&pages) {
        findings.add(format!("docs/errors/{code}.md"), "is missing");
    }
    for page in pages.difference(&codes) {
        findings.add(
            format!("docs/errors/{page}.md"),
            "describes an error code that does not exist",
        );
    }
    Ok(())
}

/// All error codes in a source text: `TV` and four digits. Tests are skipped.
fn stable_codes(text: &str) -> BTreeSet<String> {
    let code = text.split("#[cfg(test)]").next().unwrap_or_default();
    code.match_indices("TV")
        .filter_map(|(at, _)| code.get(at..at + 6))
        .filter(|code| code[2..].bytes().all(|byte| byte.is_ascii_digit()))
        .map(str::to_owned)
        .collect()
}

/// Whether a link to `#slug` finds a heading in a Markdown text.
fn has_heading(text: &str, slug: &str) -> bool {
    let headings = text.lines().filter(|line| line.starts_with('#'));
    headings
        .map(|line| line.trim_start_matches('#').trim().to_lowercase())
        .any(|heading| {
            let kept = heading
                .chars()
                .filter(|c| c.is_alphanumeric() || " -_".contains(*c));
            kept.map(|c| if c == ' ' { '-' } else { c })
                .eq(slug.chars())
        })
}

/// The relative targets of inline links in a Markdown text, outside its blocks of code.
pub(crate) fn links(text: &str) -> Vec<String> {
    text.split("```")
        .step_by(2)
        .flat_map(|prose| prose.split("](").skip(1))
        .filter_map(|rest| rest.split(')').next())
        .filter(|target| !target.is_empty() && !target.contains("://") && !target.contains(' '))
        .map(str::to_owned)
        .collect()
}
