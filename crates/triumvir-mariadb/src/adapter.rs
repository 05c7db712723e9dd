//! The state that the parts of one adapter share.

use std::collections::BTreeSet;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use triumvir_adapter::database::{Frame, Lent, Pool, Server as _};
use triumvir_participant::{Database, TxnId};
use triumvir_protocol::Voters;

use crate::branches::Branches;
use crate::carried::Offered;
use crate::connect::connection::{Connection, DatabaseError};
use crate::connect::name_lock::{NameLock, Session};
use crate::namesake::Namesake;
use crate::vote::guard::Guard;
use crate::vote::looks::Looks;
use crate::vote::runners::Runners;
use crate::xid::Xids;

/// One adapter.
#[derive(Debug)]
pub struct MariadbAdapter {
    pub(crate) frame: Frame<NameLock, Listed>,
    pub(crate) xids: Xids,
    pub(crate) call_timeout: Duration,
    pub(crate) orphan_after: Duration,
    pub(crate) database: Database,
    pub(crate) branches: Branches,
    pub(crate) guard: tokio::sync::Mutex<Guard>,
    pub(crate) looks: Looks,
    pub(crate) runners: Runners,
    /// Connections that finish transactions. They are separate, because the runners may wait for locks
    /// of the same transactions.
    pub(crate) finishers: Pool<Connection>,
    pub(crate) known: Mutex<Known>,
    pub(crate) inheritance: Inheritance,
    pub(crate) namesake: Namesake,
    pub(crate) offered: Offered,
}

/// What only this adapter knows about a prepared transaction.
#[derive(Clone, Debug)]
pub struct Listed {
    pub(crate) txn: TxnId,
    /// Whether it has a marker.
    pub(crate) is_marked: bool,
    /// Whether the marker says that the commit request follows at once.
    pub(crate) commit_follows: bool,
    /// Set if the application carries its vote.
    pub(crate) voters: Option<Voters>,
}

/// What the rounds have done so far.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Known {
    /// When old markers were removed last.
    pub(crate) cleaned: Option<Instant>,
    /// The number of the session in which the database was compared with what was committed.
    pub(crate) compared: Option<u64>,
}

/// What the first round has found. This data directory knows all votes since then.
#[derive(Debug, Default)]
pub(crate) struct Inheritance(pub(crate) OnceLock<(Instant, BTreeSet<TxnId>)>);

impl MariadbAdapter {
    /// Whether the journal is in this database. Then a restore takes both back, and the cluster notices that.
    pub(crate) fn has_journal(&self) -> bool {
        self.frame.journal.has_tables()
    }

    /// A connection that can finish a transaction. Give it back only after an answer.
    pub(crate) async fn finisher(
        &self,
        session: &Session,
    ) -> Result<Lent<'_, Connection>, DatabaseError> {
        let open = NameLock::connect(&session.facts);
        self.finishers.take(session.number, open).await
    }
}
