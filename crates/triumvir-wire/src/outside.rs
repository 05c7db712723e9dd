//! Outside resources as JSON, for `GET /v1/outside` and `triumvir outside list`.

use serde::Serialize;

use crate::{ids, v1};

/// Whether this branch is at an outside resource.
#[must_use]
pub fn is_outside(branch: &v1::Branch) -> bool {
    ["prepared", "owed", "confirmed", "ended-otherwise"].contains(&branch.state.as_str())
}

/// See [`v1::OutsideStatus`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct OutsideView {
    /// The resource's name.
    pub name: String,
    /// How many commits it has not confirmed.
    pub owed: u64,
    /// The oldest of them.
    pub oldest_owed: Option<String>,
    /// Its age.
    pub oldest_owed_millis: u64,
    /// The instances that scan it.
    pub instances: Vec<String>,
    /// Since the last scan without an error.
    pub scanned_millis_ago: Option<u64>,
    /// Why an instance's last scan has failed.
    pub error: Option<String>,
    /// Branches that wait for an operator.
    pub stuck: Vec<StuckView>,
    /// Heuristic outcomes.
    pub ended_otherwise: Vec<OtherwiseView>,
    /// The application that uses it.
    #[doc(hidden)]
    pub application: Option<String>,
    /// The address of its database or broker.
    #[doc(hidden)]
    pub server: Option<String>,
    /// The participants whose adapters scan it, too.
    #[doc(hidden)]
    pub adapters: Vec<String>,
}

/// A branch that waits for an operator.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct StuckView {
    /// The transaction.
    pub id: String,
    /// The statement that commits the branch.
    pub commit: String,
    /// The statement that rolls it back.
    pub rollback: String,
}

/// A branch that has ended against the decision.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct OtherwiseView {
    /// The transaction.
    pub id: String,
    /// For people.
    pub how: String,
}

impl From<v1::OutsideStatus> for OutsideView {
    fn from(wire: v1::OutsideStatus) -> Self {
        let id = |bytes: &[u8]| ids::txn("txn", bytes).ok().map(|txn| txn.to_string());
        let stuck = |one: v1::StuckBranch| StuckView {
            id: id(&one.txn).unwrap_or_default(),
            commit: one.commit,
            rollback: one.rollback,
        };
        let otherwise = |one: v1::OutsideOtherwise| OtherwiseView {
            id: id(&one.txn).unwrap_or_default(),
            how: one.how,
        };
        Self {
            name: wire.name,
            owed: wire.owed,
            oldest_owed: id(&wire.oldest_owed),
            oldest_owed_millis: wire.oldest_owed_millis,
            instances: wire.instances,
            scanned_millis_ago: wire.scanned_millis_ago,
            error: Some(wire.error).filter(|error| !error.is_empty()),
            stuck: wire.stuck.into_iter().map(stuck).collect(),
            ended_otherwise: wire.ended_otherwise.into_iter().map(otherwise).collect(),
            application: Some(wire.application).filter(|text| !text.is_empty()),
            server: Some(wire.server).filter(|text| !text.is_empty()),
            adapters: wire.adapters,
        }
    }
}
