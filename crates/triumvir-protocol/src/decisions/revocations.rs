//! The callers and certificates that operators have shut out, and the logouts from the console. No rule of the
//! protocol depends on them.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Decisions, Effect};

/// Whom a revocation shuts out.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Revoked {
    /// The people and applications with this name or subject.
    Name(Arc<str>),
    /// The certificate with this serial number.
    Certificate(Arc<str>),
}

/// An operator's word about a caller or a certificate.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Revocation {
    /// Whom it is about.
    pub revoked: Revoked,
    /// The leader's clock, in milliseconds since the Unix epoch.
    pub at_millis: u64,
    /// The operator's identity.
    pub by: Arc<str>,
    /// The operator's reason.
    pub because: Arc<str>,
}

/// The end of a person's sessions of the console.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Logout {
    /// The person's subject at the console's issuer.
    pub subject: Arc<str>,
    /// The sessions that began before this time end.
    pub until_millis: u64,
    /// The leader's clock, in milliseconds since the Unix epoch.
    pub at_millis: u64,
}

/// All that are revoked now.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Revocations {
    /// Each record raises it, at least to its own time. So participants take the next list of a restored cluster, too.
    pub version: u64,
    /// The first revocation of each.
    pub entries: BTreeMap<Revoked, Revocation>,
    /// The names that are allowed again, each with the time of its last revocation. Older sessions stay ended.
    pub lifted: BTreeMap<Arc<str>, u64>,
    /// The latest [`Logout::until_millis`] of each subject.
    pub logouts: BTreeMap<Arc<str>, u64>,
    /// Everybody's sessions from before this time are ended. It takes the place of the oldest `logouts` if there are too many.
    pub all_logged_out_until_millis: u64,
}

impl Revocations {
    /// Whether all sessions that `logout` ends are ended already.
    #[doc(hidden)]
    pub fn covers(&self, logout: &Logout) -> bool {
        let own = self.logouts.get(&logout.subject).copied().unwrap_or(0);
        own.max(self.all_logged_out_until_millis) >= logout.until_millis
    }
}

/// Every participant gets the whole list with each change.
const LOGOUTS_MAX: usize = 1000;

/// No session of the console lasts longer than a week.
const LIFTED_MILLIS: u64 = 8 * 24 * 3600 * 1000;

impl Decisions {
    /// Whom operators have shut out.
    #[doc(hidden)]
    pub fn revocations(&self) -> &Revocations {
        &self.revocations
    }

    /// The state with the revocations of a snapshot.
    #[doc(hidden)]
    #[must_use]
    pub fn with_revocations(mut self, revocations: Revocations) -> Self {
        self.revocations = revocations;
        self
    }

    pub(super) fn apply_revocation(&mut self, word: Revocation, revokes: bool) -> Effect {
        let all = &mut self.revocations;
        all.version = word.at_millis.max(all.version + 1);
        all.lifted
            .retain(|_, at| word.at_millis.saturating_sub(*at) < LIFTED_MILLIS);
        if revokes {
            all.entries.entry(word.revoked.clone()).or_insert(word);
        } else if let (Some(ended), Revoked::Name(name)) =
            (all.entries.remove(&word.revoked), word.revoked)
        {
            all.lifted.insert(name, ended.at_millis);
        }
        Effect::Revocations
    }

    pub(super) fn apply_logout(&mut self, logout: Logout) -> Effect {
        let (all, now) = (&mut self.revocations, logout.at_millis);
        if all.covers(&logout) {
            return Effect::Nothing;
        }
        all.version = now.max(all.version + 1);
        all.logouts
            .retain(|_, until| now.saturating_sub(*until) < LIFTED_MILLIS);
        all.logouts.insert(logout.subject, logout.until_millis);
        if all.logouts.len() > LOGOUTS_MAX {
            let oldest = all.logouts.values().copied().min().unwrap_or(0);
            all.all_logged_out_until_millis = oldest;
            all.logouts.retain(|_, until| *until > oldest);
        }
        Effect::Revocations
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Record, Rules};

    fn logout(person: u64, until_millis: u64) -> Logout {
        Logout {
            subject: person.to_string().into(),
            until_millis,
            at_millis: until_millis,
        }
    }

    #[test]
    fn logouts_take_bounded_room_and_no_session_comes_back() {
        let mut state = Decisions::new(Rules::default());
        for until in 1..=2000 {
            state.apply(1, Record::LogOut(logout(0, until)));
        }
        let again = state.apply(1, Record::LogOut(logout(0, 1999)));
        assert!(matches!(again, Effect::Nothing));
        assert_eq!(state.revocations().logouts.len(), 1);
        assert!(!state.revocations().covers(&logout(1, 1)));

        for person in 1..1500 {
            state.apply(1, Record::LogOut(logout(person, 2000 + person)));
        }
        let all = state.revocations();
        assert_eq!(all.logouts.len(), LOGOUTS_MAX);
        assert!((0..1500).all(|person| all.covers(&logout(person, 2000 + person))));
        assert!(!all.covers(&logout(0, 2500)));
        assert!(all.entries.is_empty() && state.audit().is_empty());

        state.apply(1, Record::LogOut(logout(0, 4000 + LIFTED_MILLIS)));
        assert_eq!(state.revocations().logouts.len(), 1);
    }
}
