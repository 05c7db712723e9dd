//! `triumvir backup save`: writes the state of the running cluster into a file.

use std::fs::{File, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use serde::Serialize;

use crate::exit::Exit;
use crate::failure::Failure;
use crate::globals::Globals;
use crate::output::Output;

pub(crate) const HELP: &str = "\
The file has the names and addresses of replicas and participants, and the ids and outcomes
of the last transactions. It has no data of transactions, and nothing of your databases: back
these up as always. If all replicas are lost, `triumvir backup restore` makes a new cluster
from the file.

An existing file is replaced when the new one is complete.

Examples:
  triumvir backup save /backup/triumvir
  triumvir backup save /backup/triumvir-$(date +%H) --tls /etc/triumvir/tls/replica-1";

/// Arguments of `triumvir backup save`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The file to write
    #[arg(value_name = "FILE")]
    file: PathBuf,
}

#[derive(Serialize)]
struct Saved<'a> {
    file: &'a Path,
    bytes: usize,
}

/// Saves the state of the cluster.
///
/// # Errors
///
/// No replica answers, or the file cannot be written.
pub(crate) async fn run(
    args: &Args,
    globals: &Globals,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    let client = super::super::client(globals)?;
    let content = client.backup().await;
    let content = content.map_err(Failure::from)?;
    let file = &args.file;
    write(file, &content).map_err(|error| {
        let message = format!("cannot write {}: {error}", file.display());
        Failure::new(Exit::Internal, message).next("free or choose another place, and retry")
    })?;
    if let Err(failure) = client.report_backup().await {
        output.note(format!(
            "the cluster does not know of this backup: {failure}"
        ));
    }
    let bytes = content.len();
    output.show(&Saved { file, bytes }, || {
        format!(
            "saved the state of the cluster in {} ({bytes} bytes)",
            file.display()
        )
    })?;
    Ok(Exit::Ok.into())
}

/// Writes `content` beside `path`, and renames it when it is on disk.
fn write(path: &Path, content: &[u8]) -> std::io::Result<()> {
    let mut partial = path.as_os_str().to_owned();
    partial.push(".partial");
    let mut how = OpenOptions::new();
    how.write(true).create(true).truncate(true).mode(0o600);
    let mut file = how.open(&partial)?;
    file.write_all(content)?;
    file.sync_all()?;
    std::fs::rename(&partial, path)?;
    let folder = path.parent().filter(|folder| *folder != Path::new(""));
    File::open(folder.unwrap_or(Path::new(".")))?.sync_all()
}
