//! Builds the image under test from deploy/Dockerfile. No image can be pulled during tests.
//!
//! `cargo xtask image` builds a program without shared libraries. That would compile everything again, so
//! the tests use the program that is already built, and add its shared libraries to the image.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};

use super::engine::docker;

/// Builds an image with this name. Besides `triumvir` it has the program `load`.
pub(crate) async fn build(name: &str) -> anyhow::Result<()> {
    let context = tempfile::tempdir()?;
    let root = context.path().join("root");
    for folder in ["data", "certs", "etc"] {
        fs::create_dir_all(root.join(folder))?;
    }
    // Only this file leads to a library outside the usual directories, such as that of a newer GCC.
    fs::copy("/etc/ld.so.cache", root.join("etc/ld.so.cache"))?;
    let load = Path::new(env!("CARGO_BIN_EXE_load"));
    for (program, file) in [(&*triumvir_tests::binary(), "triumvir"), (load, "load")] {
        // Without debug information, which is nine tenths of the file.
        let mut strip = Command::new("strip");
        strip.arg("-o").arg(root.join(file)).arg(program);
        ensure!(strip.status()?.success(), "{strip:?} failed");
        for library in libraries(program)? {
            let copy = root.join(library.strip_prefix("/")?);
            fs::create_dir_all(copy.parent().context("a library in /")?)?;
            fs::copy(&library, copy)?;
        }
    }
    let dockerfile = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/Dockerfile");
    let (dockerfile, folder) = (
        dockerfile.to_string_lossy(),
        context.path().to_string_lossy(),
    );
    docker(&["build", "--tag", name, "--file", &dockerfile, &folder]).await?;
    Ok(())
}

/// The shared libraries that a program needs. None for a static program.
fn libraries(program: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let output = Command::new("ldd").arg(program).output()?;
    let listed = String::from_utf8(output.stdout)?;
    let words = listed.split_whitespace();
    Ok(words
        .filter(|word| word.starts_with('/'))
        .map(PathBuf::from)
        .collect())
}
