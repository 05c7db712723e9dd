//! The addresses of the replicas. Some are configured by the operator, others are reported by the
//! cluster. The journal stores the reported ones, with the configured ones that have led to them. So a copy of a data
//! directory that is started with the settings of another cluster does not find its way back.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use triumvir_protocol::ReplicaId;
use triumvir_wire::v1;

use crate::Writes;
use crate::journal::JournalEntry;

/// The known replicas.
#[derive(Debug)]
pub(crate) struct Replicas {
    /// The configured addresses.
    configured: Vec<String>,
    known: Mutex<KnownReplicas>,
    changed: watch::Sender<()>,
    writes: Writes,
}

#[derive(Debug, Default)]
struct KnownReplicas {
    /// The members that the cluster last reported. `None` if it has not reported any yet.
    members: Option<Members>,
    /// The replica that last answered at an address. The operator and the cluster may use different
    /// addresses for the same replica.
    replica_at: BTreeMap<String, u64>,
    /// The replicas that have answered since `members` was reported. The list may be too old to have them.
    answered_since: BTreeSet<u64>,
    /// Whether the journal has the present settings.
    is_stored: bool,
}

/// The members of the cluster.
#[derive(Debug)]
struct Members {
    /// The log index of the membership change that led to this list. A list with a higher index is
    /// newer.
    version: u64,
    /// Addresses by replica id.
    addresses: BTreeMap<u64, String>,
}

impl From<v1::ReplicaDirectory> for Members {
    fn from(directory: v1::ReplicaDirectory) -> Self {
        let entries = directory.entries.into_iter();
        Self {
            version: directory.version,
            addresses: entries
                .map(|entry| (entry.replica, entry.address))
                .collect(),
        }
    }
}

impl Replicas {
    pub(crate) fn new(
        configured: Vec<String>,
        stored: Option<v1::ReplicaDirectory>,
        writes: Writes,
    ) -> Self {
        let stored = stored.filter(|stored| applies_to(stored, &configured));
        let known = KnownReplicas {
            is_stored: stored
                .as_ref()
                .is_some_and(|stored| stored.configured == configured),
            members: stored.map(Into::into),
            ..KnownReplicas::default()
        };
        Self {
            configured,
            known: Mutex::new(known),
            changed: watch::Sender::new(()),
            writes,
        }
    }

    /// Applies a list of members that a replica sent. A newer list is stored with the next durable
    /// write. A replica that lags behind may send an older list, which is ignored.
    pub(crate) fn refresh(&self, mut directory: v1::ReplicaDirectory) {
        let mut known = self.lock();
        let have = known.members.as_ref().map(|members| members.version);
        let is_known =
            |have| have > directory.version || have == directory.version && known.is_stored;
        if directory.entries.is_empty() || have.is_some_and(is_known) {
            return;
        }
        directory.configured.clone_from(&self.configured);
        known.is_stored = true;
        known.members = Some(directory.clone().into());
        known.answered_since.clear();
        drop(known);
        self.writes
            .append_lazily(vec![JournalEntry::Replicas(directory)]);
        self.changed.send_replace(());
    }

    /// Records which replica answered at `address`.
    pub(crate) fn record(&self, address: &str, replica: ReplicaId) {
        let mut known = self.lock();
        known.answered_since.insert(replica.0);
        let before = known.replica_at.insert(address.to_owned(), replica.0);
        drop(known);
        if before != Some(replica.0) {
            self.changed.send_replace(());
        }
    }

    /// Nobody answers at `address`. If the cluster reports another address for the replica that was there, it may have
    /// moved.
    pub(crate) fn missing(&self, address: &str) {
        let mut known = self.lock();
        let replica = known.replica_at.get(address);
        let members = known.members.as_ref().map(|members| &members.addresses);
        let reported = replica.and_then(|replica| members?.get(replica));
        if reported.is_some_and(|reported| reported != address) {
            known.replica_at.remove(address);
            drop(known);
            self.changed.send_replace(());
        }
    }

    /// The addresses to keep a session with.
    ///
    /// There is one address for each member: a configured one if that member has answered there,
    /// otherwise the one that the cluster reports. Configured addresses at which no replica
    /// has answered yet are included too.
    pub(crate) fn addresses(&self) -> BTreeSet<String> {
        let known = self.lock();
        let members = known.members.as_ref().map(|known| &known.addresses);
        let has_left = |address: &&String| {
            let found = known.replica_at.get(*address);
            let found = found.filter(|replica| !known.answered_since.contains(replica));
            members.is_some_and(|members| {
                !members.values().any(|member| member == *address)
                    && found.is_some_and(|replica| !members.contains_key(replica))
            })
        };
        let configured = self.configured.iter().filter(|address| !has_left(address));
        let mut addresses: BTreeSet<String> = configured.cloned().collect();
        for (replica, address) in members.into_iter().flatten() {
            let mut named = self.configured.iter();
            if !named.any(|name| known.replica_at.get(name) == Some(replica)) {
                addresses.insert(address.clone());
            }
        }
        addresses
    }

    /// Notifies whenever [`Replicas::addresses`] may have changed.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    fn lock(&self) -> MutexGuard<'_, KnownReplicas> {
        self.known.lock()
    }
}

/// Whether a `stored` list of replicas belongs to settings with these addresses. Earlier versions did not store theirs.
pub(crate) fn applies_to(stored: &v1::ReplicaDirectory, configured: &[String]) -> bool {
    let members = stored.entries.iter().map(|member| &member.address);
    let mut known = stored.configured.iter().chain(members);
    stored.configured.is_empty() || known.any(|address| configured.contains(address))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::Contents;
    use triumvir_storage::{Database, Options};

    fn reported(version: u64, members: &[(u64, &str)]) -> v1::ReplicaDirectory {
        let entries = members.iter().map(|(replica, address)| v1::ReplicaEntry {
            replica: *replica,
            address: (*address).to_owned(),
        });
        v1::ReplicaDirectory {
            version,
            entries: entries.collect(),
            configured: Vec::new(),
        }
    }

    struct TestDirectory {
        directory: tempfile::TempDir,
        database: Database,
        writes: Writes,
    }

    impl TestDirectory {
        fn new() -> Self {
            Self::open(tempfile::tempdir().unwrap())
        }

        fn open(directory: tempfile::TempDir) -> Self {
            let database = Database::open(directory.path(), &Options::default()).unwrap();
            let writes = Writes::in_redb(&database);
            Self {
                directory,
                database,
                writes,
            }
        }

        fn replicas(&self) -> Replicas {
            let configured = vec!["one:1".to_owned(), "b:2".to_owned()];
            let stored = Contents::load(&self.database).unwrap().replicas;
            Replicas::new(configured, stored, self.writes.clone())
        }

        /// Closes the database and opens it again, like a restart of the process.
        fn reopened(self) -> Self {
            self.writes.writer.shutdown();
            let Self {
                directory,
                database,
                ..
            } = self;
            drop(database);
            Self::open(directory)
        }
    }

    fn addresses(replicas: &Replicas) -> Vec<String> {
        replicas.addresses().into_iter().collect()
    }

    #[test]
    fn sessions_follow_added_and_removed_members() {
        let directory = TestDirectory::new();
        let replicas = directory.replicas();
        replicas.record("one:1", ReplicaId(1));
        replicas.record("b:2", ReplicaId(2));
        replicas.refresh(reported(5, &[(1, "a:1"), (2, "b:2"), (4, "d:4")]));
        assert_eq!(addresses(&replicas), ["b:2", "d:4", "one:1"]);
        replicas.refresh(reported(7, &[(2, "b:2"), (4, "d:4")]));
        assert_eq!(addresses(&replicas), ["b:2", "d:4"]);
        replicas.refresh(reported(6, &[(1, "a:1"), (2, "b:2")]));
        assert_eq!(addresses(&replicas), ["b:2", "d:4"]);
        drop(replicas);
        let replicas = directory.reopened().replicas();
        assert_eq!(addresses(&replicas), ["b:2", "d:4", "one:1"]);
    }

    #[test]
    fn stored_addresses_do_not_count_for_the_settings_of_another_cluster() {
        let directory = TestDirectory::new();
        directory.replicas().refresh(reported(5, &[(4, "d:4")]));
        let directory = directory.reopened();
        for (configured, wanted) in [("one:1", &["d:4", "one:1"][..]), ("other:1", &["other:1"])] {
            let stored = Contents::load(&directory.database).unwrap().replicas;
            let configured = vec![configured.to_owned()];
            let replicas = Replicas::new(configured, stored, directory.writes.clone());
            assert_eq!(addresses(&replicas), wanted);
        }
    }

    #[test]
    fn a_restored_replica_keeps_its_session_until_it_reports_the_members() {
        let directory = TestDirectory::new();
        let replicas = directory.replicas();
        replicas.refresh(reported(5, &[(1, "a:1"), (2, "b:2")]));
        replicas.record("one:1", ReplicaId(101));
        assert_eq!(addresses(&replicas), ["a:1", "b:2", "one:1"]);
    }

    #[test]
    fn a_new_member_at_the_address_of_a_removed_one_gets_a_session() {
        let directory = TestDirectory::new();
        let replicas = directory.replicas();
        replicas.record("b:2", ReplicaId(2));
        replicas.refresh(reported(5, &[(1, "one:1"), (4, "b:2")]));
        assert_eq!(addresses(&replicas), ["b:2", "one:1"]);
    }

    #[test]
    fn a_replica_with_two_addresses_gets_one_session() {
        let directory = TestDirectory::new();
        let replicas = directory.replicas();
        replicas.refresh(reported(5, &[(1, "a:1"), (2, "b:2")]));
        assert_eq!(addresses(&replicas), ["a:1", "b:2", "one:1"]);
        replicas.record("one:1", ReplicaId(1));
        assert_eq!(addresses(&replicas), ["b:2", "one:1"]);
    }

    #[test]
    fn a_replica_that_has_moved_gets_a_session_at_its_new_address() {
        let directory = TestDirectory::new();
        let replicas = directory.replicas();
        replicas.record("one:1", ReplicaId(1));
        replicas.refresh(reported(5, &[(1, "one:1")]));
        replicas.missing("one:1");
        assert_eq!(addresses(&replicas), ["b:2", "one:1"]);
        replicas.refresh(reported(6, &[(1, "new:1")]));
        assert_eq!(addresses(&replicas), ["b:2", "one:1"]);
        replicas.missing("one:1");
        assert_eq!(addresses(&replicas), ["b:2", "new:1", "one:1"]);
    }
}
