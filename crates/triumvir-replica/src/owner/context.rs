//! What the owner lends to a part for one call.

use triumvir_protocol::{Coordinator, Decisions, Rules};

use super::proposals::Proposals;
use super::sessions::Sessions;
use crate::observe::history::History;
use crate::state::view::Directory;
use crate::time::clock::ClusterClock;
use crate::{Config, Shutdown};

/// A part may propose records and send to participants. It can only read the rest.
pub(crate) struct Context<'a> {
    pub(super) config: &'a Config,
    pub(super) clock: &'a ClusterClock,
    pub(super) rules: Rules,
    pub(super) shutdown: &'a Shutdown,
    pub(super) decisions: &'a Decisions,
    /// The coordinator, if this replica leads.
    pub(super) coordinator: Option<&'a Coordinator>,
    pub(super) directory: &'a Directory,
    pub(super) history: &'a History,
    pub(super) proposals: &'a mut Proposals,
    pub(super) sessions: &'a mut Sessions,
}

impl Context<'_> {
    /// Whether this replica leads.
    pub(super) fn leads(&self) -> bool {
        self.coordinator.is_some()
    }
}
