//! What the copies of participants have announced to this replica. It informs operators and peers, and no outcome
//! depends on it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use triumvir_protocol::{Decisions, LogMark};
use triumvir_wire::v1;

/// A copy announces itself every three seconds. After this time without that, only peers still get its address.
const SILENT_AFTER: Duration = Duration::from_secs(7);
/// How many copies are kept for one name, and in all. Silent ones make room for new ones.
const OF_NAME_MAX: usize = 16;
const ALL_MAX: usize = 1024;

/// The copies, by name and address.
#[derive(Debug, Default)]
pub(crate) struct Copies(BTreeMap<String, BTreeMap<String, Announced>>);

#[derive(Debug)]
struct Announced {
    role: Role,
    at: Instant,
    /// All that it has said.
    said: v1::AnnounceRequest,
}

#[derive(PartialEq, Eq, Debug)]
enum Role {
    Holder,
    /// It was the holder, and has said nothing since another copy took over.
    Former,
    Standby,
    Waiting,
    Trouble,
}

impl Announced {
    fn is_silent(&self, now: Instant) -> bool {
        self.role == Role::Former || now.saturating_duration_since(self.at) >= SILENT_AFTER
    }
}

impl Copies {
    /// Notes an announcement. Returns whether its address is new.
    pub(crate) fn hear(&mut self, copy: v1::AnnounceRequest, now: Instant) -> bool {
        let of_name = self.0.get(&copy.name);
        let is_new = of_name.is_none_or(|known| !known.contains_key(&copy.address));
        if is_new && !self.make_room(&copy.name, now) {
            return false;
        }
        let of_name = self.0.entry(copy.name.clone()).or_default();
        let role = if copy.holds {
            for former in of_name.values_mut().filter(|one| one.role == Role::Holder) {
                former.role = Role::Former;
            }
            Role::Holder
        } else if copy.waits {
            Role::Waiting
        } else if copy.trouble.is_empty() {
            Role::Standby
        } else {
            Role::Trouble
        };
        let (address, at, said) = (copy.address.clone(), now, copy);
        of_name.insert(address, Announced { role, at, said });
        is_new
    }

    /// Whether one more copy of `name` fits, if necessary in place of the one that has been silent for longest.
    fn make_room(&mut self, name: &str, now: Instant) -> bool {
        let is_full = self.0.get(name).map_or(0, BTreeMap::len) >= OF_NAME_MAX;
        if !is_full && self.0.values().map(BTreeMap::len).sum::<usize>() < ALL_MAX {
            return true;
        }
        let names = self.0.iter().filter(|(own, _)| !is_full || *own == name);
        let silent = names.flat_map(|(name, copies)| {
            let silent = copies.iter().filter(|(_, copy)| copy.is_silent(now));
            silent.map(move |(address, copy)| (copy.at, name, address))
        });
        let Some((_, name, address)) = silent.min() else {
            return false;
        };
        let (name, address) = (name.clone(), address.clone());
        self.0.entry(name).or_default().remove(&address);
        self.0.retain(|_, copies| !copies.is_empty());
        true
    }

    /// The addresses of all copies of `name`. Silent ones are among them: they may only have lost this replica.
    pub(crate) fn addresses(&self, name: &str) -> Vec<String> {
        let copies = self.0.get(name).into_iter();
        copies.flat_map(BTreeMap::keys).cloned().collect()
    }

    /// The last announcements of the copies of `name` that are not silent.
    pub(crate) fn said(&self, name: &str, now: Instant) -> Vec<&v1::AnnounceRequest> {
        let copies = self.0.get(name).into_iter().flat_map(BTreeMap::values);
        let heard = copies.filter(|copy| !copy.is_silent(now));
        heard.map(|copy| &copy.said).collect()
    }

    /// The names for which a copy has found the journal of a restore that is later than `own`, and none has found
    /// another one. Each comes with the address of such a copy.
    pub(super) fn superseding(
        &self,
        own: LogMark,
        now: Instant,
    ) -> impl Iterator<Item = (&str, &str)> {
        self.0.keys().filter_map(move |name| {
            let is_later = |copy: &&v1::AnnounceRequest| {
                let mark = copy.mark.as_ref().map(LogMark::try_from);
                matches!(mark, Some(Ok(mark)) if mark.cluster == own.cluster && mark.restored > own.restored)
            };
            let mut said = self.said(name, now);
            said.retain(|copy| copy.mark.is_some() || copy.trouble.is_empty());
            let first = said.first().filter(|_| said.iter().all(is_later))?;
            Some((name.as_str(), first.address.as_str()))
        })
    }

    /// A name whose copies have found the journal of another cluster, and that has not registered with this one since.
    pub(crate) fn foreign(&self, decisions: &Decisions, now: Instant) -> Option<&str> {
        let own = decisions.cluster();
        let is_foreign = |copy: &&v1::AnnounceRequest| {
            let mark = copy.mark.as_ref().map(LogMark::try_from);
            !copy.trouble.is_empty() && matches!(mark, Some(Ok(mark)) if Some(mark.cluster) != own)
        };
        let mut names = self.0.keys().map(String::as_str);
        names.find(|name| {
            decisions.participant(name).is_none() && self.said(name, now).iter().any(is_foreign)
        })
    }

    /// The copies of `name` that are not silent.
    pub(crate) fn of(&self, name: &str, now: Instant) -> v1::ParticipantCopies {
        let mut status = v1::ParticipantCopies {
            name: name.to_owned(),
            ..v1::ParticipantCopies::default()
        };
        let copies = self.0.get(name).into_iter().flatten();
        for (address, copy) in copies.filter(|(_, copy)| !copy.is_silent(now)) {
            let address = address.clone();
            if !copy.said.warning.is_empty() {
                status.warning.clone_from(&copy.said.warning);
            }
            if !copy.said.not_reloaded.is_empty() {
                status.not_reloaded.push(v1::CopyTrouble {
                    address: address.clone(),
                    why: copy.said.not_reloaded.clone(),
                    ..v1::CopyTrouble::default()
                });
            }
            match &copy.role {
                Role::Holder => {
                    status.holder = Some(address);
                    status.hindrance.clone_from(&copy.said.hindrance);
                    status.ailment.clone_from(&copy.said.ailment);
                    status.ailment_fault = copy.said.fault;
                }
                Role::Former => {}
                Role::Standby => status.standbys.push(address),
                Role::Waiting => status.waiting.push(address),
                Role::Trouble => status.troubles.push(v1::CopyTrouble {
                    address,
                    why: copy.said.trouble.clone(),
                    fault: copy.said.fault,
                }),
            }
        }
        status
    }

    /// The same for each name whose journal is in a database, or under which a copy runs.
    pub(crate) fn all(&self, decisions: &Decisions, now: Instant) -> Vec<v1::ParticipantCopies> {
        let journals = decisions.journals().keys();
        let registered = journals.filter_map(|id| decisions.participants().get(id));
        let registered = registered.filter(|known| known.is_current());
        let mut names: BTreeSet<&str> = registered.map(|known| &*known.name).collect();
        for (name, copies) in &self.0 {
            if copies.values().any(|copy| !copy.is_silent(now)) {
                names.insert(name);
            }
        }
        names.into_iter().map(|name| self.of(name, now)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(name: &str, address: &str, holds: bool) -> v1::AnnounceRequest {
        v1::AnnounceRequest {
            name: name.to_owned(),
            address: address.to_owned(),
            holds,
            ..v1::AnnounceRequest::default()
        }
    }

    #[test]
    fn a_silent_copy_leaves_the_status_and_stays_for_the_peers() {
        let (mut copies, now) = (Copies::default(), Instant::now());
        assert!(copies.hear(copy("stock", "a:1", true), now));
        assert!(copies.hear(copy("stock", "b:1", false), now));
        assert_eq!(copies.of("stock", now).standbys, ["b:1"]);
        assert!(!copies.hear(copy("stock", "b:1", true), now));
        let status = copies.of("stock", now);
        assert!(status.holder.as_deref() == Some("b:1") && status.standbys.is_empty());
        assert_eq!(copies.all(&Decisions::default(), now), [status]);
        assert_eq!(copies.all(&Decisions::default(), now + SILENT_AFTER), []);
        assert_eq!(copies.addresses("stock"), ["a:1", "b:1"]);
    }

    #[test]
    fn only_silent_copies_make_room_for_new_ones() {
        let (mut copies, now) = (Copies::default(), Instant::now());
        let mut kept = |name: usize, address: usize, at| {
            copies.hear(copy(&name.to_string(), &address.to_string(), false), at)
        };
        assert!((0..OF_NAME_MAX).all(|address| kept(0, address, now)));
        assert!(!kept(0, OF_NAME_MAX, now));
        assert!((OF_NAME_MAX..ALL_MAX).all(|name| kept(name, 0, now)));
        assert!(!kept(1, 0, now));
        let later = now + SILENT_AFTER;
        assert!(kept(0, OF_NAME_MAX, later) && kept(1, 0, later));
        assert_eq!(copies.0.values().map(BTreeMap::len).sum::<usize>(), ALL_MAX);
    }
}
