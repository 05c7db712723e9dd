//! Looks through a packed file, and the archives in it, for this machine's paths and for the hosts of registries.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::ensure;

use super::files;
use crate::process::root;

/// Package managers write these into lock files and paths.
const REGISTRIES: [&str; 7] = [
    "index.crates.io",
    "static.crates.io",
    "registry.npmjs.org",
    "files.pythonhosted.org",
    "repo.maven.apache.org",
    "proxy.golang.org",
    "conda.anaconda.org",
];

pub(super) fn check(file: &Path) -> anyhow::Result<()> {
    let mut forbidden = REGISTRIES.map(str::to_owned).to_vec();
    let variable = |name| std::env::var_os(name).map(PathBuf::from);
    let places = [
        Some(root().join("")),
        Some(std::env::temp_dir().join("triumvir-release-")),
        // The directories of cargo, rustup and Maven.
        variable("HOME")
            .filter(|home| home.parent().is_some())
            .map(|home| home.join(".")),
        variable("CARGO_HOME"),
    ];
    forbidden.extend(
        places
            .iter()
            .flatten()
            .map(|path| path.display().to_string()),
    );
    let found = find(
        file,
        &file.file_name().unwrap_or_default().to_string_lossy(),
        &forbidden,
    )?;
    ensure!(found.is_empty(), "{}", found.join("\n"));
    Ok(())
}

fn find(file: &Path, name: &str, forbidden: &[String]) -> anyhow::Result<Vec<String>> {
    let unpacked = tempfile::tempdir()?;
    if !files::unpack(file, unpacked.path())? {
        let bytes = fs::read(file)?;
        let text = String::from_utf8_lossy(&bytes);
        let found = forbidden.iter().filter(|word| text.contains(*word));
        return Ok(found
            .map(|word| format!("{name} contains {word}"))
            .collect());
    }
    let mut found = Vec::new();
    for inner in files::below(unpacked.path())? {
        let name = format!("{name}/{}", inner.strip_prefix(unpacked.path())?.display());
        found.extend(find(&inner, &name, forbidden)?);
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_found_in_an_archive_in_an_archive() {
        let scratch = tempfile::tempdir().unwrap();
        let at = |path: &str| scratch.path().join(path);
        let path = root().join("target/x");
        files::write(&at("inner/clean"), "target/x").unwrap();
        files::write(
            &at("inner/leaky"),
            [b"\xff", path.as_os_str().as_encoded_bytes()].concat(),
        )
        .unwrap();
        fs::create_dir(at("outer")).unwrap();
        files::tar(&at("inner"), &at("outer/a.tgz")).unwrap();
        files::tar(&at("outer"), &at("b.tar.gz")).unwrap();
        let error = check(&at("b.tar.gz")).unwrap_err().to_string();
        assert!(
            error.starts_with("b.tar.gz/outer/a.tgz/inner/leaky contains /"),
            "{error}"
        );
        assert!(!error.contains("clean"), "{error}");
    }
}
