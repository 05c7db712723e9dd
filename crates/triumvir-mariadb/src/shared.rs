//! The state that the parts of one adapter share.

use std::sync::Mutex;
use std::time::Duration;

use triumvir_adapter::database::{Frame, Lent, Pool, Server as _};
use triumvir_participant::Database;

use crate::application::Inheritance;
use crate::branches::Branches;
use crate::connection::{Connection, DatabaseError};
use crate::guard::{Guard, Session};
use crate::orphans::{Known, Listed};
use crate::runners::Runners;
use crate::xid::Xids;

/// One adapter.
#[derive(Debug)]
pub struct Shared {
    pub(crate) frame: Frame<Guard, Listed>,
    pub(crate) xids: Xids,
    pub(crate) call_timeout: Duration,
    pub(crate) orphan_after: Duration,
    pub(crate) database: Database,
    pub(crate) branches: Branches,
    pub(crate) runners: Runners,
    /// Connections that finish transactions. They are separate, because the runners may wait for locks
    /// of the same transactions.
    pub(crate) finishers: Pool<Connection>,
    pub(crate) known: Mutex<Known>,
    pub(crate) inheritance: Inheritance,
}

impl Shared {
    /// Whether the journal is in this database. Then a restore takes both back, and the cluster notices that.
    pub(crate) fn has_journal(&self) -> bool {
        self.frame.journal.has_tables()
    }

    /// A connection that can finish a transaction. Give it back only after an answer.
    pub(crate) async fn finisher(
        &self,
        session: &Session,
    ) -> Result<Lent<'_, Connection>, DatabaseError> {
        let open = Guard::connect(&session.facts);
        self.finishers.take(session.number, open).await
    }
}
