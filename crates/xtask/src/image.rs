//! Builds the container image: a program without shared libraries, in the image that deploy/Dockerfile
//! describes.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Context as _;

use crate::dist::Build;
use crate::process::{self, root};
use crate::release::Contents;

/// The authorities that the image trusts, for connections to services, brokers and databases elsewhere.
const AUTHORITIES: &str = "etc/ssl/certs/ca-certificates.crt";

/// Those that come with Debian. The machine's own list also has those that its administrator has added.
pub(crate) const PUBLIC_AUTHORITIES: &str = "/usr/share/ca-certificates/mozilla";
const AUTHORITIES_LICENSE: &str = "/usr/share/doc/ca-certificates/copyright";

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
    let contents = Contents::read()?;
    let program = Build::of(&args.profile)?.run()?;
    let context = root().join("target/image");
    if context.exists() {
        fs::remove_dir_all(&context)?;
    }
    fill(&context.join("root"), &program)?;
    contents.write_licenses(&context.join("root/licenses"))?;
    let mut build = Command::new("docker");
    build.args(["build", "--tag", &args.tag, "--file"]);
    build.arg(root().join("deploy/Dockerfile")).arg(&context);
    process::run(&mut build)
}

/// Makes the files of the image in `folder`.
pub(crate) fn fill(folder: &Path, program: &Path) -> anyhow::Result<()> {
    for empty in ["data", "certs"] {
        fs::create_dir_all(folder.join(empty))?;
    }
    fs::copy(program, folder.join("triumvir"))?;
    let public = fs::read_dir(PUBLIC_AUTHORITIES)
        .with_context(|| format!("{PUBLIC_AUTHORITIES} is part of the package ca-certificates"))?;
    let public = public.map(|file| fs::read_to_string(file?.path()));
    let mut public = public.collect::<Result<Vec<_>, _>>()?;
    public.sort();
    fs::create_dir_all(folder.join("licenses"))?;
    fs::copy(
        AUTHORITIES_LICENSE,
        folder.join("licenses/ca-certificates.txt"),
    )
    .context(AUTHORITIES_LICENSE)?;
    let authorities = folder.join(AUTHORITIES);
    fs::create_dir_all(authorities.parent().context("it is in a folder")?)?;
    Ok(fs::write(authorities, public.join("\n"))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_image_trusts_public_authorities() {
        let folder = tempfile::tempdir().unwrap();
        let program = std::env::current_exe().unwrap();
        fill(folder.path(), &program).unwrap();
        let authorities = fs::read_to_string(folder.path().join(AUTHORITIES)).unwrap();
        assert!(authorities.contains("BEGIN CERTIFICATE"));
    }
}
