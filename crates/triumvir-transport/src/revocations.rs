//! What this process knows of its cluster's revocations. The replicated log has them, and replicas tell participants.
//! A process with a data directory keeps a copy there, because it accepts calls before it has heard from anybody.

use std::collections::{BTreeMap, HashSet};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::watch;
use triumvir_wire::v1::revoked::Kind;
use triumvir_wire::{Code, Failure, v1};

use crate::{Identity, Role, Serial};

/// The copy in a data directory: a message `Revocations`.
const FILE: &str = "revocations";

/// The revocations of one cluster. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct Revocations(Arc<Known>);

#[derive(Debug, Default)]
struct Known {
    list: watch::Sender<List>,
    /// Where the copies are. Its lock also keeps two versions from overtaking each other.
    directories: Mutex<Vec<PathBuf>>,
}

#[derive(Debug, Default)]
struct List {
    wire: v1::Revocations,
    /// In small letters.
    names: HashSet<String>,
    certificates: HashSet<String>,
}

impl Revocations {
    /// Those of `cluster`. A replica and the adapters in its process share them, and so do all terms of an adapter.
    pub(crate) fn of(cluster: &str) -> Self {
        static ALL: Mutex<BTreeMap<String, Revocations>> = Mutex::new(BTreeMap::new());
        let mut all = ALL.lock();
        all.entry(cluster.to_ascii_lowercase()).or_default().clone()
    }

    /// Learns from the copy in `directory`, and keeps it current from now on.
    pub fn keep_in(&self, directory: &Path) {
        let path = directory.join(FILE);
        let read = std::fs::read(&path);
        match read.and_then(|bytes| Ok(v1::Revocations::decode(&*bytes)?)) {
            Ok(list) => self.learn(&list),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                let path = path.display();
                tracing::warn!(%path, %error, "no revocations are known until the cluster sends them");
            }
        }
        let directories = self.0.directories.lock();
        let mut directories = directories;
        if !directories.iter().any(|known| known == directory) {
            directories.push(directory.to_owned());
        }
    }

    /// Takes each half of `list` that is newer than the known one. It changes rarely, so this may block for the copy.
    pub fn learn(&self, list: &v1::Revocations) {
        self.update(|known| known.with(list));
    }

    /// Takes the revocations of `list` although they are older, if the known ones still have the version `stale`.
    #[doc(hidden)]
    pub fn correct(&self, stale: u64, list: &v1::Revocations) {
        self.update(|known| (known.wire.version == stale).then(|| List::of(list, &known.wire)));
    }

    fn update(&self, change: impl FnOnce(&List) -> Option<List>) {
        let directories = self.0.directories.lock();
        let directories = directories;
        let Some(list) = change(&self.0.list.borrow()) else {
            return;
        };
        let bytes = list.wire.encode_to_vec();
        self.0.list.send_replace(list);
        for directory in directories.iter() {
            if let Err(error) = write(directory, &bytes) {
                let directory = directory.display();
                tracing::warn!(%directory, %error, "the revocations cannot be stored");
            }
        }
    }

    /// The list for participants. `None` if nobody was ever revoked or removed.
    #[must_use]
    pub fn list(&self) -> Option<v1::Revocations> {
        let list = self.0.list.borrow();
        (list.wire.version > 0 || list.wire.members_version > 0).then(|| list.wire.clone())
    }

    /// Whether `caller` is a replica that was removed from the cluster.
    pub(crate) fn is_removed(&self, caller: &Identity) -> bool {
        let is_listed = |id| self.0.list.borrow().wire.removed_replicas.contains(&id);
        caller.role() == Role::Replica && caller.name().parse().is_ok_and(is_listed)
    }

    /// Checks a caller, and the certificate that it has presented.
    ///
    /// # Errors
    ///
    /// One of them is revoked.
    pub fn check(&self, caller: &Identity, certificate: Option<&Serial>) -> Result<(), Failure> {
        let list = self.0.list.borrow();
        let mut names = caller.names().take_while(|_| !list.names.is_empty());
        let name = names.find(|name| list.names.contains(&name.to_lowercase()));
        let serial = certificate.filter(|serial| list.certificates.contains(serial.as_str()));
        let detail = match (name, serial) {
            (None, None) => return Ok(()),
            (Some(name), _) => format!("an operator has revoked {name}"),
            (_, Some(serial)) => {
                format!("an operator has revoked the certificate {serial} of {caller}")
            }
        };
        Err(Failure::new(Code::NotPermitted, detail))
    }

    /// Whether `person` was revoked after `time`, and is allowed again.
    #[must_use]
    pub fn was_revoked_after(&self, person: &Identity, time: SystemTime) -> bool {
        let list = self.0.list.borrow();
        let is_later = |at: u64| SystemTime::UNIX_EPOCH + Duration::from_millis(at) > time;
        let is_own = |name: &str| {
            person
                .names()
                .any(|own| own.to_lowercase() == name.to_lowercase())
        };
        list.wire
            .lifted
            .iter()
            .any(|(name, at)| is_later(*at) && is_own(name))
    }

    /// Whether a logout has ended the session of `person` that `began` then.
    #[doc(hidden)]
    #[must_use]
    pub fn is_logged_out(&self, person: &Identity, began: SystemTime) -> bool {
        let list = self.0.list.borrow();
        let own = person
            .token()
            .and_then(|(_, subject)| list.wire.logouts.get(subject));
        let until = own
            .copied()
            .unwrap_or(0)
            .max(list.wire.all_logged_out_until_millis);
        let began = began.duration_since(SystemTime::UNIX_EPOCH);
        began.unwrap_or_default() < Duration::from_millis(until)
    }

    /// Waits until [`Self::is_logged_out`].
    #[doc(hidden)]
    pub async fn logged_out(&self, person: &Identity, began: SystemTime) {
        let mut changes = self.0.list.subscribe();
        while !self.is_logged_out(person, began) {
            // `self` has the sender.
            let _ = changes.changed().await;
        }
    }

    /// Waits until [`Self::check`] fails.
    #[doc(hidden)]
    pub async fn revoked(&self, caller: &Identity, certificate: Option<&Serial>) -> Failure {
        let mut changes = self.0.list.subscribe();
        loop {
            if let Err(failure) = self.check(caller, certificate) {
                return failure;
            }
            // `self` has the sender.
            let _ = changes.changed().await;
        }
    }
}

impl List {
    /// The newer revocations with the newer removals. `None` if `other` has neither.
    fn with(&self, other: &v1::Revocations) -> Option<Self> {
        let has_revocations = other.version > self.wire.version;
        let has_removals = other.members_version > self.wire.members_version;
        let newer = |is_other| if is_other { other } else { &self.wire };
        (has_revocations || has_removals)
            .then(|| Self::of(newer(has_revocations), newer(has_removals)))
    }

    /// One half of each list.
    fn of(revocations: &v1::Revocations, removals: &v1::Revocations) -> Self {
        let mut list = Self::new(revocations);
        list.wire.members_version = removals.members_version;
        list.wire
            .removed_replicas
            .clone_from(&removals.removed_replicas);
        list
    }

    /// Leaves out who has revoked whom, and why.
    fn new(full: &v1::Revocations) -> Self {
        let mut list = Self::default();
        list.wire.version = full.version;
        list.wire.lifted.clone_from(&full.lifted);
        list.wire.logouts.clone_from(&full.logouts);
        list.wire.all_logged_out_until_millis = full.all_logged_out_until_millis;
        for revoked in full.entries.iter().filter_map(|one| one.revoked.clone()) {
            match revoked.kind.clone() {
                Some(Kind::Name(name)) => list.names.insert(name.to_lowercase()),
                Some(Kind::Certificate(serial)) => list.certificates.insert(serial),
                None => continue,
            };
            list.wire.entries.push(v1::Revocation {
                revoked: Some(revoked),
                ..v1::Revocation::default()
            });
        }
        list
    }
}

fn write(directory: &Path, bytes: &[u8]) -> io::Result<()> {
    let (path, new) = (directory.join(FILE), directory.join("revocations.new"));
    let mut file = std::fs::File::create(&new)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    std::fs::rename(new, path)?;
    std::fs::File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(version: u64, kind: Kind) -> v1::Revocations {
        let entries = vec![v1::Revocation {
            revoked: Some(v1::Revoked { kind: Some(kind) }),
            because: "a secret".to_owned(),
            ..v1::Revocation::default()
        }];
        v1::Revocations {
            version,
            entries,
            ..Default::default()
        }
    }

    #[test]
    fn a_name_shuts_out_people_and_applications_but_no_process() {
        let revocations = Revocations::default();
        revocations.learn(&list(1, Kind::Name("orders".to_owned())));
        let refuses = |uri: &str| revocations.check(&uri.parse().unwrap(), None).is_err();
        assert!(refuses("spiffe://shop/client/orders"));
        assert!(refuses("spiffe://shop/viewer/orders;company;7f3a"));
        assert!(refuses("spiffe://shop/operator/renamed;company;orders"));
        assert!(refuses("spiffe://shop/operator/other;company;7f3a;Orders"));
        assert!(!refuses("spiffe://shop/participant/orders"));
        assert!(!refuses("spiffe://shop/client/web/orders"));
    }

    #[test]
    fn only_the_stale_list_gives_way_to_an_older_one() {
        let revocations = Revocations::default();
        let bob = "spiffe://shop/operator/bob".parse().unwrap();
        revocations.learn(&list(7, Kind::Name("bob".to_owned())));
        revocations.correct(6, &v1::Revocations::default());
        assert!(revocations.check(&bob, None).is_err());
        revocations.correct(7, &v1::Revocations::default());
        assert!(revocations.check(&bob, None).is_ok());
    }

    #[test]
    fn the_newest_list_survives_a_restart_without_its_reasons() {
        let directory = tempfile::tempdir().unwrap();
        let before = Revocations::default();
        before.keep_in(directory.path());
        before.learn(&list(7, Kind::Certificate("A1".to_owned())));
        before.learn(&v1::Revocations {
            members_version: 1,
            removed_replicas: vec![1],
            ..Default::default()
        });
        let after = Revocations::default();
        after.keep_in(directory.path());
        after.learn(&list(6, Kind::Certificate("B2".to_owned())));
        let replica = "spiffe://shop/replica/1".parse().unwrap();
        let refuses = |serial: &str| after.check(&replica, serial.parse().ok().as_ref()).is_err();
        assert!(refuses("A1") && !refuses("B2"));
        assert_eq!(after.list().unwrap().entries[0].because, "");
        after.learn(&list(8, Kind::Certificate("B2".to_owned())));
        assert!(refuses("B2") && after.is_removed(&replica));
    }
}
