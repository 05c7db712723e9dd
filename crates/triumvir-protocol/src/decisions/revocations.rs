//! The callers and certificates that operators have shut out. No rule of the protocol depends on them.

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

/// All that are revoked now.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Revocations {
    /// Each record raises it, at least to its own time. So participants take the next list of a restored cluster, too.
    pub version: u64,
    /// The first revocation of each.
    pub entries: BTreeMap<Revoked, Revocation>,
    /// The names that are allowed again, each with the time of its last revocation. Older sessions stay ended.
    pub lifted: BTreeMap<Arc<str>, u64>,
}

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
}
