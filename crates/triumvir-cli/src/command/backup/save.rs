//! `triumvir backup save`: writes the state of the running cluster into a file.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use serde::Serialize;

use super::earlier::{Earlier, MODE, beside};
use crate::exit::Exit;
use crate::failure::Failure;
use crate::globals::Globals;
use crate::output::Output;

pub(crate) const HELP: &str = "\
The file has the names and addresses of replicas and participants, and the ids and outcomes
of the last transactions. It has no data of transactions, and nothing of your databases: back
these up as always. If all replicas are lost, `triumvir backup restore` makes a new cluster
from the file.

An existing file is replaced when the new one is complete. The backup of another cluster is
never replaced: the command then writes FILE.CLUSTER-ID, and ends with exit status 7.

Examples:
  triumvir backup save /backup/triumvir
  triumvir backup save - | gzip > triumvir.gz
  triumvir backup save /backup/triumvir-$(date +%H) --tls /etc/triumvir/tls/replica-1";

/// Arguments of `triumvir backup save`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The file or pipe to write. `-` writes to stdout
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Keep this many earlier backups, as FILE.1, FILE.2 and so on
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    keep: u16,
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
/// No replica answers, or the file cannot be written or belongs to another cluster.
pub(crate) async fn run(
    args: &Args,
    globals: &Globals,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    let client = super::super::client(globals)?;
    let content = client.backup().await;
    let content = content.map_err(Failure::from)?;
    let file = &args.file;
    let earlier = Earlier::of(file, &content);
    if let Earlier::Foreign { why, instead } = &earlier {
        write(instead, &content)?;
        let (file, instead) = (file.display(), instead.display());
        let message = format!("{file} is not replaced: {why}. The new backup is in {instead}");
        let next = format!(
            "if the replicas have lost their data, restore the cluster from {file}. Otherwise move that file away"
        );
        return Err(Failure::new(Exit::Check, message).next(next).into());
    }
    if let Earlier::WithoutId(old) = &earlier {
        write(&beside(file, "without-id"), old)?;
    }
    write(file, &content)?;
    earlier.keep(file, args.keep).map_err(|error| {
        let message = format!(
            "{} is saved, but the earlier backups cannot be kept: {error}",
            file.display()
        );
        Failure::new(Exit::Internal, message).next("free some space there, or lower --keep")
    })?;
    if let Err(failure) = client.report_backup().await {
        output.note(format!(
            "the cluster does not know of this backup: {failure}"
        ));
    }
    if crate::file::is_stdout(file) {
        return Ok(Exit::Ok.into());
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

fn write(file: &Path, content: &[u8]) -> Result<(), Failure> {
    crate::file::write(file, content, MODE).map_err(|error| {
        let message = format!("cannot write {}: {error}", file.display());
        Failure::new(Exit::Internal, message).next("free or choose another place, and retry")
    })
}
