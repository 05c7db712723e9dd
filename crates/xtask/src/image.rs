//! Builds the container image: a program without shared libraries, in the image that deploy/Dockerfile
//! describes.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Context as _;

use crate::dist::Build;
use crate::process::{self, root};

/// The authorities that Debian trusts, for connections to services, brokers and databases elsewhere.
const AUTHORITIES: &str = "/etc/ssl/certs/ca-certificates.crt";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The name of the image.
    #[arg(long, default_value = "triumvir:latest")]
    tag: String,
    /// The cargo profile of the program. `release` and `dev` are built faster and run slower.
    #[arg(long, default_value = "dist")]
    profile: String,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let program = Build::of(&args.profile)?.run()?;
    let context = root().join("target/image");
    if context.exists() {
        fs::remove_dir_all(&context)?;
    }
    fill(&context.join("root"), &program)?;
    let mut build = Command::new("docker");
    build.args(["build", "--tag", &args.tag, "--file"]);
    build.arg(root().join("deploy/Dockerfile")).arg(&context);
    process::run(&mut build)
}

/// Makes the files of the image in `folder`.
fn fill(folder: &Path, program: &Path) -> anyhow::Result<()> {
    for empty in ["data", "certs"] {
        fs::create_dir_all(folder.join(empty))?;
    }
    fs::copy(program, folder.join("triumvir"))?;
    let authorities = folder.join(&AUTHORITIES[1..]);
    fs::create_dir_all(authorities.parent().context("it is in a folder")?)?;
    fs::copy(AUTHORITIES, authorities)
        .with_context(|| format!("{AUTHORITIES} is part of the package ca-certificates"))?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_image_trusts_public_authorities() {
        let folder = tempfile::tempdir().unwrap();
        let program = std::env::current_exe().unwrap();
        fill(folder.path(), &program).unwrap();
        let authorities = fs::read_to_string(folder.path().join(&AUTHORITIES[1..])).unwrap();
        assert!(authorities.contains("BEGIN CERTIFICATE"));
    }
}
