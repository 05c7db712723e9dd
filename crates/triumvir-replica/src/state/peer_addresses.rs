//! Where other replicas say that they are. `members::address_changes` looks for them there.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// The addresses that other replicas have named as their own.
#[derive(Debug, Default)]
pub(crate) struct Named(Mutex<BTreeMap<u64, String>>);

impl Named {
    /// Replica `replica` says that others reach it at `address`. Earlier versions name none.
    pub(crate) fn hear(&self, replica: u64, address: String) {
        if !address.is_empty() {
            self.lock().insert(replica, address);
        }
    }

    pub(crate) fn get(&self, replica: u64) -> Option<String> {
        self.lock().get(&replica).cloned()
    }

    fn lock(&self) -> parking_lot::MutexGuard<'_, BTreeMap<u64, String>> {
        self.0.lock()
    }
}
