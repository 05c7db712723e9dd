//! `triumvir kv` with `--data`: reads the folder of a key-value participant that does not run.

use std::ops::ControlFlow;
use std::path::Path;

use tempfile::TempDir;
use triumvir_participant::{KvFolder, KvFolderError};

use super::kv::show_entry;
use crate::failure::Failure;
use crate::output::Output;
use crate::spec::Literal;

/// The name of the participant, and the values of the `keys`.
///
/// # Errors
///
/// The folder cannot be read.
pub(super) fn get<'a>(
    folder: &Path,
    keys: impl Iterator<Item = &'a Vec<u8>>,
    output: &Output,
) -> anyhow::Result<(String, Vec<Option<Literal>>)> {
    let (data, _scratch) = open(folder, output)?;
    let values = keys.map(|key| Ok(data.get(key)?.map(Literal::from)));
    let values: anyhow::Result<_> = values.collect();
    Ok((data.participant().to_owned(), values?))
}

/// Prints at most `limit` entries whose keys begin with `prefix`.
///
/// # Errors
///
/// The folder cannot be read.
pub(super) fn scan(
    folder: &Path,
    prefix: &[u8],
    limit: usize,
    output: &Output,
) -> anyhow::Result<()> {
    let (data, _scratch) = open(folder, output)?;
    let (mut shown, mut printed) = (0, Ok(()));
    data.scan(prefix, |key, value| {
        if shown == limit {
            return ControlFlow::Break(());
        }
        shown += 1;
        printed = show_entry(key, value.into(), output);
        match printed.is_err() || output.is_closed() {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    })?;
    Ok(printed?)
}

/// Opens a copy of the folder, which is removed with the second value. Says what it does not show.
fn open(folder: &Path, output: &Output) -> anyhow::Result<(KvFolder, TempDir)> {
    let scratch = tempfile::tempdir()?;
    let data = KvFolder::open(folder, scratch.path()).map_err(|error| match error {
        KvFolderError::Open(triumvir_storage::OpenError::Locked { .. }) => {
            Failure::usage(error.to_string())
                .next("read from the running participant with --at, or stop it first")
        }
        _ => Failure::usage(error.to_string())
            .next("name the data directory of a key-value participant"),
    })?;
    if !data.is_store()? {
        output.note("this directory has no key-value data");
    }
    let undecided = data.undecided();
    if undecided > 0 {
        output.note(format!(
            "transactions whose outcome this directory does not know: {undecided}. Their changes are not shown"
        ));
    }
    Ok((data, scratch))
}
