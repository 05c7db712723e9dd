//! Checks that all parts, and the pages and examples that name them, have the version of the workspace.

use std::path::Path;

use anyhow::ensure;

use super::{VERSION, files};
use crate::process::project_files;

/// Files that must state the version, and what stands before it. White space and quotes do not count.
const STATED: [(&str, &str); 7] = [
    ("CHANGELOG.md", "##"),
    (
        "clients/java/pom.xml",
        "triumvir-parent</artifactId><version>",
    ),
    ("clients/node/package.json", "name:triumvir,version:"),
    ("clients/node/package-lock.json", "name:triumvir,version:"),
    ("clients/python/client/pyproject.toml", "version="),
    ("deploy/helm/triumvir/Chart.yaml", "version:"),
    ("deploy/helm/triumvir/Chart.yaml", "appVersion:"),
];

/// Wherever a version follows one of these in a page, a POM or a manifest, it must be today's.
const NAMED: [&str; 10] = [
    "triumvir-parent</artifactId><version>",
    "triumvir-xa</artifactId><version>",
    "triumvir-junit</artifactId><version>",
    "triumvir-quarkus</artifactId><version>",
    "triumvir-spring-boot-starter</artifactId><version>",
    "/triumvir:",
    "/triumvir_",
    "/triumvir-",
    "/triumvir-xa/",
    "/triumvir-npm-",
];

pub(super) fn check() -> anyhow::Result<()> {
    let mut wrong = Vec::new();
    for (file, before) in STATED {
        let found = versions(&files::read(file)?, before);
        match found.first() {
            Some(first) if first == VERSION => {}
            Some(other) => wrong.push(format!("{file}: {other}")),
            None => wrong.push(format!("{file}: no version after `{before}`")),
        }
    }
    for file in project_files()?.iter().filter(|file| is_current(file)) {
        let text = files::read(file)?;
        let found = NAMED.iter().flat_map(|before| versions(&text, before));
        let others = found.filter(|found| found != VERSION);
        wrong.extend(others.map(|other| format!("{}: {other}", file.display())));
    }
    wrong.sort();
    wrong.dedup();
    ensure!(
        wrong.is_empty(),
        "Cargo.toml has the version {VERSION}, but:\n{}",
        wrong.join("\n")
    );
    Ok(())
}

fn is_current(file: &Path) -> bool {
    let is_text = file
        .extension()
        .is_some_and(|end| end == "md" || end == "xml" || end == "yaml");
    is_text && !file.starts_with("tests") && file != Path::new("CHANGELOG.md")
}

/// The versions, such as 1.2.3 or 1.2.3-SNAPSHOT, that follow `before`.
fn versions(text: &str, before: &str) -> Vec<String> {
    let is_noise = |c: char| c.is_whitespace() || c == '"' || c == '\'';
    let kept: Vec<_> = text.char_indices().filter(|(_, c)| !is_noise(*c)).collect();
    let before: Vec<_> = before.chars().collect();
    let places = kept.windows(before.len() + 1);
    let places = places.filter(|place| place.iter().zip(&before).all(|((_, a), b)| a == b));
    let version = |place: &[(usize, char)]| {
        let rest = &text[place[before.len()].0..];
        let numbers = rest
            .split(|c: char| !(c.is_ascii_digit() || c == '.'))
            .next()?
            .trim_end_matches('.');
        let mut suffixes = ["-SNAPSHOT", "-alpha", "-beta", "-rc", "-dev"].into_iter();
        let suffix = suffixes.find(|suffix| rest[numbers.len()..].starts_with(suffix));
        (numbers.split('.').count() == 3)
            .then(|| format!("{numbers}{}", suffix.unwrap_or_default()))
    };
    places.filter_map(version).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_is_found_however_the_file_is_laid_out() {
        let chart = "apiVersion: v2\r\nversion: \"0.2.0\"\r\n1: x\r\nappVersion: 0.1.0-rc\r\n";
        assert_eq!(versions(chart, "version:"), ["0.2.0"]);
        assert_eq!(versions(chart, "appVersion:"), ["0.1.0-rc"]);
        let pom = "triumvir-xa</artifactId>\n  <version>0.1.10</version> triumvir-xa</artifactId><version>${a}";
        assert_eq!(versions(pom, NAMED[1]), ["0.1.10"]);
        let page =
            "./triumvir-1.2.3.tgz, ./triumvir-1.2.4-x86_64, ./triumvir-0 and ./triumvir-data";
        assert_eq!(versions(page, "/triumvir-"), ["1.2.3", "1.2.4"]);
    }
}
