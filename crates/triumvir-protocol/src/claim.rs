//! The records about outside resources, at which the caller prepares and commits by itself.

use std::collections::BTreeSet;
use std::sync::Arc;

use sha2::{Digest as _, Sha256};

use crate::{Digest, Terms, TxnId};

/// A caller's statement that a transaction is prepared at these outside resources.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Claim {
    /// In ascending order.
    pub names: Arc<[Arc<str>]>,
    /// Covers the names, and the parts for participants.
    pub digest: Digest,
}

impl Claim {
    /// The claim of a transaction at `names`. If it also has participants, their `terms` get the same digest.
    pub fn new(names: BTreeSet<Arc<str>>, terms: Option<&mut Terms>) -> Self {
        let mut hash = Sha256::new();
        // The digest of plain terms begins with 1.
        hash.update([2]);
        hash.update(terms.as_ref().map_or([0; 32], |terms| terms.digest.0));
        for name in &names {
            hash.update((name.len() as u64).to_be_bytes());
            hash.update(name.as_bytes());
        }
        let digest = Digest(hash.finalize().into());
        if let Some(terms) = terms {
            terms.digest = digest;
        }
        let names = names.into_iter().collect();
        Self { names, digest }
    }
}

/// One change of what the log says about outside resources.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum OutsideRecord {
    /// These resources owe the commit, if the transaction commits. Only the first claim counts, and only while the
    /// transaction has no record.
    Claim {
        /// The transaction.
        txn: TxnId,
        /// Its resources and its content.
        claim: Claim,
        /// It has no participants, so this record commits it.
        alone: bool,
    },
    /// The branches of these transactions at a resource have ended.
    Confirm {
        /// The resource.
        name: Arc<str>,
        /// The transactions.
        txns: Arc<[TxnId]>,
        /// What the caller has seen.
        how: Confirmation,
    },
    /// An operator has declared that the resource is gone for good.
    Forget(Arc<str>),
}

/// Why a caller says that a branch has ended.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Confirmation {
    /// The resource has answered that it is committed.
    Committed,
    /// The resource no longer lists it.
    Absent,
    /// It has ended against the decision, as this text says.
    Otherwise(Arc<str>),
}
