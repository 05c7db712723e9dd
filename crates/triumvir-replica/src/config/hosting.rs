//! What a replica shares with the participants in its process.

use std::collections::BTreeMap;

use tokio::sync::watch;
use triumvir_transport::Guests;

/// Clones share their state. It is no setting, so all values are equal.
#[derive(Clone, Debug, Default)]
pub struct Hosting {
    /// The participants on the replica's port.
    pub guests: Guests,
    hosted: watch::Sender<Hosted>,
}

/// What has become of the configuration file.
#[derive(Clone, Debug, Default)]
pub struct Hosted {
    /// A digest of each key that must be the same on all machines. Empty if the file is meant for one machine.
    pub settings: BTreeMap<String, u64>,
    /// The address that the copy of each participant announces.
    pub copies: BTreeMap<String, String>,
    /// Why a participant that a reload has added has no copy.
    pub not_started: BTreeMap<String, String>,
    /// Why the file cannot be reloaded.
    pub unreadable: Option<String>,
    /// The keys that have changed in the file, and that a replica reads only at its start.
    pub await_restart: Vec<String>,
}

impl Hosting {
    /// The present state.
    #[must_use]
    pub fn now(&self) -> Hosted {
        self.hosted.borrow().clone()
    }

    /// Changes the state.
    pub fn update(&self, change: impl FnOnce(&mut Hosted)) {
        self.hosted.send_modify(change);
    }
}

impl PartialEq for Hosting {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Hosting {}
