//! What a release promises to the ones after it: they open its data directories, tables and backup files, and a cluster of the
//! last one is upgraded while it runs. `released/` has these files and the interfaces. docs/internals/releasing.md says how to add to them.

mod backups;
mod commits;
mod dumps;
mod flows;
mod folders;
mod interfaces;
mod journals;
mod markers;
mod outboxes;
mod outcomes;
mod recorded;
mod revocations;
mod sagas;
mod servers;
mod upgrade;
mod votes;
mod webhooks;

use std::path::PathBuf;

use triumvir_client::TxnId;
use triumvir_tests::{Setup, path};

/// If this variable is set, the tests write what the program under test has. Its value names the release.
const RECORD: &str = "TRIUMVIR_RECORD";

/// The timeout of a command, for a busy machine.
const TIME: &str = "--timeout=60s";

/// Committed and confirmed by everybody.
const ENDED: TxnId = TxnId::from_u128(0x0198_c1f0_7a55_7d2e_9c11_3f5b_0a4e_6c21);
/// Refused by `orders`. Its abort has a record.
const ABORTED: TxnId = TxnId::from_u128(0x0198_c1f0_7a55_7d2e_9c11_3f5b_0a4e_6c22);
/// Committed, but nobody has done it: a participant is pre-committed or has only voted, or its broker is down.
const OPEN: TxnId = TxnId::from_u128(0x0198_c1f0_7a55_7d2e_9c11_3f5b_0a4e_6c23);

/// The transaction id in PostgreSQL of the work for [`OPEN`]. It is in the adapter's journal.
const OPEN_XID: u32 = 3000;

fn file(release: &str, extension: &str) -> PathBuf {
    path(&format!("tests/released/{release}.{extension}"))
}

/// The file that the program under test must write. A file that exists is never replaced.
fn to_record(extension: &str) -> Option<PathBuf> {
    let file = file(&std::env::var(RECORD).ok()?, extension);
    (!file.exists()).then_some(file)
}

/// Settings for the program under test.
fn setup() -> Setup {
    // The ids of the transactions are old.
    Setup::new().replicas_with(&["--retention", "100years"])
}
