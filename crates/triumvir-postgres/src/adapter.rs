//! The state that the parts of one adapter share.

use parking_lot::Mutex;
use tokio::sync::mpsc;
use triumvir_adapter::database::Frame;

use crate::PostgresConfig;
use crate::branches::Branches;
use crate::connect::name_lock::NameLock;
use crate::finish::finishers::Finishers;
use crate::name::Names;
use crate::orphans::candidates::Listed;
use crate::orphans::last_cluster::Alone;
use crate::vote::prepared::Look;
use crate::vote::runners::Runners;

/// One adapter.
#[derive(Debug)]
pub struct PostgresAdapter {
    pub(crate) frame: Frame<NameLock, Listed>,
    pub(crate) names: Names,
    pub(crate) config: PostgresConfig,
    pub(crate) branches: Branches,
    pub(crate) looks: mpsc::Sender<Look>,
    pub(crate) finishers: Finishers,
    pub(crate) runners: Runners,
    /// Since when no other cluster has used this participant's name. `None` before the first round.
    pub(crate) alone: Mutex<Option<Alone>>,
    /// The latest commit when the last note against restores was written. Locked while one is written.
    pub(crate) noted: tokio::sync::Mutex<Option<u64>>,
}
