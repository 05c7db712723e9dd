//! The archive for every Linux distribution, and that with only the manual.

use std::path::Path;
use std::process::Command;

use super::{Job, VERSION, files, program};
use crate::process;
use crate::site;

/// The archive has these directories whole. It also has the program, the site, and each file to which the manual links.
const WHOLE: [&str; 2] = ["docs", "deploy"];

pub(super) fn name() -> String {
    format!("triumvir-{VERSION}-{}-linux", std::env::consts::ARCH)
}

pub(super) fn with_program(job: &Job<'_>) -> anyhow::Result<()> {
    let content = job.scratch.join(name());
    files::copy(job.program, &content.join("triumvir"))?;
    job.contents.write_licenses(&content.join("licenses"))?;
    let unpacked = job.scratch.join("unpacked");
    pack_and_unpack(&content, job.packed, &unpacked)?;
    let mut demo = Command::new(unpacked.join(name()).join("triumvir"));
    program::commit(demo.current_dir(job.scratch))
}

/// Packs the archive without its program. Checks the links of the site that comes out of it.
pub(crate) fn check_archive() -> anyhow::Result<()> {
    let scratch = tempfile::tempdir()?;
    let [content, packed, unpacked] =
        [&name(), "a.tar.gz", "unpacked"].map(|name| scratch.path().join(name));
    pack_and_unpack(&content, &packed, &unpacked)
}

fn pack_and_unpack(content: &Path, packed: &Path, unpacked: &Path) -> anyhow::Result<()> {
    for directory in WHOLE {
        files::copy_sources(directory, &content.join(directory))?;
    }
    for file in site::manual()? {
        files::copy(&file, &content.join(&file))?;
    }
    copy_site(&content.join("manual"))?;
    files::tar(content, packed)?;
    files::unpack(packed, unpacked)?;
    site::dead_links::check(&unpacked.join(name()).join("manual"))
}

pub(super) fn manual(job: &Job<'_>) -> anyhow::Result<()> {
    let name = format!("triumvir-manual-{VERSION}");
    copy_site(&job.scratch.join(&name))?;
    files::tar(&job.scratch.join(&name), job.packed)?;
    let unpacked = job.scratch.join("unpacked");
    files::unpack(job.packed, &unpacked)?;
    site::dead_links::check(&unpacked.join(name))
}

fn copy_site(copy: &Path) -> anyhow::Result<()> {
    process::run(Command::new("cp").arg("-R").arg(site::build()?).arg(copy))
}
