//! Copies of empty data directories. To copy one takes much less CPU time than to create one.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use tokio::process::Command;

use crate::DatabaseServerError;
use crate::database_server::run;

/// This variable names a directory that the tests of one run share. Without it, nothing is copied.
const TEMPLATES: &str = "TRIUMVIR_TEST_TEMPLATES";

/// Creates the directory `data` with `create`, or copies what the same `program` created for another test.
pub(crate) async fn create(
    data: &Path,
    program: &Path,
    create: &mut Command,
) -> Result<(), DatabaseServerError> {
    let Some(template) = take(program) else {
        return run(create).await.map(drop);
    };
    if template.exists() {
        return copy(&template, data).await;
    }
    run(create).await?;
    let partial = template.with_extension(std::process::id().to_string());
    copy(data, &partial).await?;
    if std::fs::rename(&partial, &template).is_err() {
        // Another test was faster.
        std::fs::remove_dir_all(partial)?;
    }
    Ok(())
}

/// The path of the program's template. A process gets it only once: a copy has the server id of its original, and
/// the servers of one test must differ.
fn take(program: &Path) -> Option<PathBuf> {
    static TAKEN: Mutex<BTreeSet<u64>> = Mutex::new(BTreeSet::new());
    let templates = PathBuf::from(std::env::var_os(TEMPLATES)?);
    let name = BuildHasherDefault::<DefaultHasher>::new().hash_one(program);
    let mut taken = TAKEN.lock();
    taken.insert(name).then(|| templates.join(name.to_string()))
}

async fn copy(from: &Path, to: &Path) -> Result<(), DatabaseServerError> {
    let mut copy = Command::new("cp");
    run(copy.arg("-Rp").args([from, to])).await.map(drop)
}
