//! The addresses of the other participants.
//!
//! The cluster reports them with registrations and sessions, and the journal stores them. So
//! participants find each other even after a restart without any replica. The operator's
//! `peer_addresses` take precedence.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use triumvir_protocol::ParticipantId;
use triumvir_wire::v1;

use crate::Writes;
use crate::journal::JournalEntry;

/// How many addresses of copies are kept for one participant.
const COPIES_MAX: usize = 32;

/// The names and addresses of all known participants.
#[derive(Debug)]
pub(crate) struct PeerAddresses {
    overrides: BTreeMap<String, String>,
    known: Mutex<BTreeMap<ParticipantId, v1::DirectoryEntry>>,
    writes: Writes,
}

impl PeerAddresses {
    pub(crate) fn new(
        overrides: BTreeMap<String, String>,
        stored: BTreeMap<ParticipantId, v1::DirectoryEntry>,
        writes: Writes,
    ) -> Self {
        Self {
            overrides,
            known: Mutex::new(stored),
            writes,
        }
    }

    /// Applies a directory that a replica sent. New entries are stored with the next durable write.
    /// A replica that lags behind may report the address of an earlier start; such an entry is
    /// ignored.
    pub(crate) fn refresh(&self, directory: v1::Directory) {
        let mut known = self.known.lock();
        let mut news = Vec::new();
        for peer in directory.entries {
            let id = ParticipantId(peer.participant);
            let peer = match known.get(&id) {
                Some(have) => merge(have, peer),
                None => peer,
            };
            if known.get(&id) != Some(&peer) {
                known.insert(id, peer.clone());
                news.push(JournalEntry::Peer(peer));
            }
        }
        if !news.is_empty() {
            self.writes.append_lazily(news);
        }
    }

    /// All participants that this one has ever known.
    pub(crate) fn all(&self) -> Vec<v1::DirectoryEntry> {
        let known = self.known.lock();
        known.values().cloned().collect()
    }

    /// The addresses at which `peer` may answer: the registered one, and then those of its other copies.
    pub(crate) fn addresses(&self, peer: ParticipantId) -> Vec<String> {
        let known = self.known.lock();
        let Some(peer) = known.get(&peer) else {
            return Vec::new();
        };
        let first = self.overrides.get(&peer.name).unwrap_or(&peer.address);
        let others = peer.copies.iter().filter(|copy| *copy != first);
        std::iter::once(first).chain(others).cloned().collect()
    }

    /// The name of `peer` for logs; its id if the name is unknown.
    pub(crate) fn name(&self, peer: ParticipantId) -> String {
        let known = self.known.lock();
        let known = known.get(&peer);
        known.map_or_else(|| peer.to_string(), |known| known.name.clone())
    }
}

/// The entry that follows `have` when a replica has sent `told`. A replica knows only the copies that it has heard since
/// its start, so one that it does not name stays.
fn merge(have: &v1::DirectoryEntry, mut told: v1::DirectoryEntry) -> v1::DirectoryEntry {
    let mut copies = std::mem::take(&mut told.copies);
    if copies.iter().all(|copy| have.copies.contains(copy)) {
        copies.clear();
    }
    let kept = have.copies.iter().filter(|copy| !copies.contains(copy));
    let copies = copies.iter().chain(kept).take(COPIES_MAX).cloned();
    let copies = copies.collect();
    let newest = match told.incarnation >= have.incarnation {
        true => told,
        false => have.clone(),
    };
    v1::DirectoryEntry { copies, ..newest }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::Contents;
    use triumvir_storage::{Database, Options};

    #[test]
    fn an_address_from_an_earlier_start_is_ignored() {
        let directory = tempfile::tempdir().unwrap();
        let database = Database::open(directory.path(), &Options::default()).unwrap();
        let writes = Writes::in_redb(&database);
        let addresses = PeerAddresses::new(BTreeMap::new(), BTreeMap::new(), writes.clone());
        let peer = ParticipantId(3);
        for (incarnation, address, expected) in [(4, "b", "b"), (3, "a", "b"), (5, "c", "c")] {
            let entry = v1::DirectoryEntry {
                participant: peer.0,
                name: "orders".to_owned(),
                address: address.to_owned(),
                incarnation,
                ..v1::DirectoryEntry::default()
            };
            addresses.refresh(v1::Directory {
                entries: vec![entry],
                ..v1::Directory::default()
            });
            assert_eq!(addresses.addresses(peer), [expected]);
        }
        writes.writer.shutdown();
        let stored = Contents::load(&database).unwrap().peers;
        assert_eq!(stored[&peer].incarnation, 5);
    }

    #[test]
    fn copies_stay_until_newer_ones_need_their_place() {
        let entry = |incarnation, copies: &[&str]| v1::DirectoryEntry {
            incarnation,
            copies: copies.iter().map(ToString::to_string).collect(),
            ..v1::DirectoryEntry::default()
        };
        let mut have = entry(2, &["a", "b"]);
        assert_eq!(merge(&have, entry(2, &[])), have);
        assert_eq!(merge(&have, entry(2, &["b"])), have);
        assert_eq!(merge(&have, entry(1, &["c"])), entry(2, &["c", "a", "b"]));
        for number in 0..COPIES_MAX {
            have = merge(&have, entry(2, &["b", &number.to_string()]));
        }
        assert_eq!(have.copies.len(), COPIES_MAX);
        assert!(have.copies[0] == "b" && !have.copies.contains(&"a".to_owned()));
    }
}
