//! What a history says about a saga.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// What the transactions of a saga append to its list. An element is a position in this array.
pub const EFFECTS: [&str; 6] = [
    "start",
    "reserve",
    "pack",
    "ship",
    "undo pack",
    "undo reserve",
];

/// The steps of a program in the order of its list, each with those that can follow it.
pub(crate) type Release = Vec<(String, Vec<String>)>;
/// What follows the last step of a path.
pub(crate) const END: &str = "";

/// A saga at the end of the run.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Saga {
    /// Its name, which is also the key of its list.
    pub name: String,
    /// The two participants that have this list.
    pub at: Vec<String>,
    /// Whether a transaction starts it. That appends `start`.
    pub in_transaction: bool,
    /// Whether its client was told that it has started.
    pub acknowledged: bool,
    /// How it must end, if that follows from what its client has asked for and was told.
    pub expected: Option<String>,
    /// The idempotency keys with which the payment provider has charged.
    pub charges: BTreeSet<String>,
    /// Those with which it has refunded.
    pub refunds: BTreeSet<String>,
    /// Why it has needed an operator, except for a restore.
    pub stuck: Option<String>,
    /// Whether the cluster was restored during the run.
    pub restored: bool,
    /// Whether the cluster dates its start after its first attempt: it was lost, and a retried start has made a new one.
    pub started_again: bool,
    /// Its state, such as `done`. `unknown` if the cluster did not answer, and `None` if it has no such saga.
    pub state: Option<String>,
    /// If it is a tour: the steps that it chooses, in order. For the one at place `n`, it appends `2n`, and its compensation
    /// `2n + 1`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[doc(hidden)]
    pub route: Vec<String>,
    /// If it is a child: its parent, and the place in that route of the step that starts it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[doc(hidden)]
    pub parent: Option<(String, usize)>,
    /// What a worker has found out of order when it got one of its steps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[doc(hidden)]
    pub disorder: Option<String>,
    /// If it runs under deploys: the releases of its code.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[doc(hidden)]
    pub releases: Vec<Release>,
    /// The steps that it has then done.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[doc(hidden)]
    pub path: Vec<String>,
}

/// The effects in a saga's list.
pub(crate) fn effects(list: &[u64]) -> Vec<&'static str> {
    let effect = |element: &u64| EFFECTS.get(usize::try_from(*element).ok()?).copied();
    list.iter().map(|one| effect(one).unwrap_or("?")).collect()
}
