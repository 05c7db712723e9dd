//! Lets a resource ask whether this copy is still the holder, before it acts outside the journal's database.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;
use triumvir_protocol::TxnId;
use triumvir_storage::StorageError;

use crate::DataFolder;
use crate::tables::{Rows, Wanted};

/// How long an answer of the database counts. No standby ends the session of a holder sooner.
const FRESH: Duration = Duration::from_millis(100);

/// Stops a former holder that goes on after a pause.
///
/// This is no fence: the pause can also begin just after [`check`](Self::check). What the holder does then must be
/// harmless if it happens late, or twice.
#[derive(Debug)]
pub struct Lease {
    rows: Option<Arc<Rows>>,
    /// When the last query was sent that the connection with the lock has answered.
    asked: Mutex<Option<Instant>>,
}

impl Lease {
    /// The lease of the copy that has opened `directory`. That of a data directory never ends.
    #[must_use]
    pub fn new(directory: &DataFolder) -> Self {
        Self {
            rows: directory.rows.clone(),
            asked: Mutex::default(),
        }
    }

    /// Returns if this copy had the lock a moment ago. Calls that follow each other closely share one query.
    ///
    /// # Errors
    ///
    /// The term has ended.
    pub async fn check(&self) -> Result<(), StorageError> {
        let Some(rows) = &self.rows else {
            return Ok(());
        };
        // Twice, because the first answer may have waited out a pause.
        for _ in 0..2 {
            let now = Instant::now();
            let mut asked = self.asked.lock().await;
            if asked.is_none_or(|asked| asked + FRESH < now) {
                let sent = Instant::now();
                rows.read(Wanted::These(vec![TxnId::default()])).await?;
                *asked = Some(sent);
            }
        }
        Ok(())
    }
}
