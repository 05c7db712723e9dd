//! Collects the licences and notices that must travel with the program.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use super::{Contents, files};
use crate::process::rustc;

/// How the names of such files, and of directories with them, begin.
const NAMES: [&str; 5] = ["licen", "unlicen", "copying", "copyright", "notice"];

/// These directories of a crate are not compiled into the program.
const UNUSED: [&str; 4] = ["tests", "testdata", "examples", "benches"];

/// The compiler's directory with its own notices, and with the usual licences in `licenses`.
pub(super) fn of_rust() -> anyhow::Result<PathBuf> {
    Ok(Path::new(&rustc(&["--print", "sysroot"])?).join("share/doc/rust"))
}

/// The files in the sources of a crate, also in its subdirectories if `is_deep`. A crate without any gets the standard text.
pub(super) fn of_crate(
    sources: &Path,
    license: &str,
    is_deep: bool,
) -> anyhow::Result<Vec<PathBuf>> {
    let mut texts = files::below(sources)?;
    texts.retain(|file| {
        let inside = file
            .strip_prefix(sources)
            .unwrap_or(file)
            .to_string_lossy()
            .to_lowercase();
        let steps: Vec<_> = inside.split('/').collect();
        let is_named = |step: &&str| NAMES.iter().any(|name| step.starts_with(name));
        let is_deeper =
            is_deep && steps.last().is_some_and(is_named) && !UNUSED.contains(&steps[0]);
        (is_named(&steps[0]) || is_deeper) && !inside.ends_with(".rs")
    });
    if texts.is_empty() {
        let standard = of_rust()?.join("licenses");
        let mut choices = license
            .split(" OR ")
            .map(|name| standard.join(format!("{name}.txt")));
        let text = choices.find(|text| text.is_file());
        texts.push(text.with_context(|| format!("it has no file with its licence, {license}"))?);
    }
    Ok(texts)
}

/// Writes `LICENSE`, `THIRD-PARTY.txt`, and the notices that are pages for a browser.
pub(super) fn write(contents: &Contents, directory: &Path) -> anyhow::Result<()> {
    files::copy("LICENSE", &directory.join("LICENSE"))?;
    let mut list = "The program triumvir contains the following code of others. The numbered texts follow this list.\n\n".to_owned();
    let (mut numbers, mut texts) = (BTreeMap::new(), String::new());
    for component in contents.0.values().filter(|one| !one.texts.is_empty()) {
        let mut places = Vec::new();
        for file in &component.texts {
            if file.extension().is_some_and(|end| end == "html") {
                let name = format!("{}.html", component.name);
                files::copy(file, &directory.join(&name))?;
                places.push(name);
                continue;
            }
            let text = files::read(file)?;
            let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
            let next = numbers.len() + 1;
            let number = numbers.entry(words).or_insert_with(|| {
                texts += &format!("\n======== Text {next} ========\n\n{}\n", text.trim_end());
                next
            });
            places.push(format!("text {number}"));
        }
        let (name, version, license) = (&component.name, &component.version, &component.license);
        list += &format!("{name} {version}: {license}; see {}\n", places.join(", "));
        if !component.authors.is_empty() {
            list += &format!("    by {}\n", component.authors.join(", "));
        }
    }
    files::write(&directory.join("THIRD-PARTY.txt"), list + &texts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_notices_of_compiled_code_are_found() {
        let sources = tempfile::tempdir().unwrap();
        let error = of_crate(sources.path(), "Odd", true).unwrap_err();
        assert_eq!(error.to_string(), "it has no file with its licence, Odd");
        let all = [
            "LICENSES/MIT.txt",
            "Notice.md",
            "src/copied/LICENSE",
            "src/license.rs",
            "tests/LICENSE",
        ];
        let all = all.map(|file| sources.path().join(file));
        all.iter().for_each(|file| files::write(file, "").unwrap());
        assert_eq!(of_crate(sources.path(), "MIT", true).unwrap(), all[..3]);
        assert_eq!(of_crate(sources.path(), "MIT", false).unwrap(), all[..2]);
    }
}
