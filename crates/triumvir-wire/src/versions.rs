//! What two processes agree on when they connect, and the feature level that the replicas share. Together
//! they let a running cluster be upgraded process by process; docs/run/upgrade.md says how.

use crate::{Code, Failure, v1};

/// The protocol versions that a process supports: all from `min` to `max`.
///
/// Two processes exchange these ranges when a participant registers, when a session starts, and when two
/// participants connect. Both sides then use the highest version that they have in common.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Versions {
    /// The oldest one.
    pub min: u32,
    /// The newest one.
    pub max: u32,
}

impl Versions {
    /// The versions that this process supports.
    #[must_use]
    pub fn supported() -> Self {
        Self {
            min: 1,
            max: 1 + u32::from(is_successor()),
        }
    }

    /// The highest version that both sides support.
    ///
    /// # Errors
    ///
    /// [`Code::UnsupportedVersion`] with both ranges, if they have none in common.
    pub fn agree(self, other: Option<v1::VersionRange>) -> Result<u32, Failure> {
        let other = other.unwrap_or_default();
        let common = self.max.min(other.max);
        if common >= self.min.max(other.min) {
            return Ok(common);
        }
        let detail = format!(
            "this process supports the protocol versions {} to {}, the other one {} to {}",
            self.min, self.max, other.min, other.max
        );
        Err(Failure::new(Code::UnsupportedVersion, detail))
    }
}

impl From<Versions> for v1::VersionRange {
    fn from(Versions { min, max }: Versions) -> Self {
        Self { min, max }
    }
}

/// The highest feature level that this version supports.
///
/// Once every member supports a higher level, the leader proposes a record that raises the cluster's level.
/// Each new kind of record belongs to a level and is not used before the cluster has that level. The same is
/// true if an old kind gets a new effect. So every replica understands all records in the log, and until the
/// level is raised, each replica can go back to the version before.
#[must_use]
pub fn feature_level_max() -> u32 {
    LOGOUT_LEVEL + u32::from(is_successor())
}

/// The feature level since which the log has records of failed transactions.
pub const FAILED_LEVEL: u32 = 1;

/// The feature level since which the log says which participants are drained.
pub const DRAIN_LEVEL: u32 = 2;

/// The feature level of clusters that were restored after a loss. Their state says what they do not know.
pub const RESTORE_LEVEL: u32 = 3;

/// The feature level since which a cluster has an id, and notices that it has gone back.
pub const LINEAGE_LEVEL: u32 = 4;

/// The feature level since which the log has records of commits that a store may have lost.
pub const LOSS_LEVEL: u32 = 4;

/// The feature level since which the log has the numbers of journals in databases. Below it, they cannot register.
pub const JOURNAL_LEVEL: u32 = 5;

/// The feature level since which the log has records about outside resources.
pub const OUTSIDE_LEVEL: u32 = 6;

/// The feature level since which the log has sagas.
pub const SAGA_LEVEL: u32 = 7;

/// The feature level since which the log has the plans of workers, and the workers and terms of attempts.
#[doc(hidden)]
pub const PLAN_LEVEL: u32 = 8;

/// The feature level since which sagas choose their path, queue signals, have children and schedules, and wait on disk.
#[doc(hidden)]
pub const FLOW_LEVEL: u32 = 9;

/// The feature level since which the log says which callers and certificates are revoked.
#[doc(hidden)]
pub const REVOCATION_LEVEL: u32 = 10;

/// The feature level since which heartbeats have numbers, and fields say why a saga is stuck.
#[doc(hidden)]
pub const FIELDS_LEVEL: u32 = triumvir_protocol::sagas::released::FIELDS_LEVEL;

/// The feature level since which a saga keeps to one release of its code, and schedules have policies.
#[doc(hidden)]
pub const DEPLOY_LEVEL: u32 = triumvir_protocol::sagas::DEPLOY_LEVEL;

/// The feature level since which most outcomes are on the shelf.
#[doc(hidden)]
pub const SEGMENT_LEVEL: u32 = 13;

/// The feature level since which applications can carry votes. An earlier leader would adopt their transactions.
#[doc(hidden)]
pub const CARRIED_LEVEL: u32 = 14;

/// The feature level since which workers run ahead through local steps, and a start can claim.
#[doc(hidden)]
pub const AHEAD_LEVEL: u32 = triumvir_protocol::sagas::AHEAD_LEVEL;

/// The feature level since which the row of a webhook stays in its outbox. An earlier relay would send all of it again.
/// From this level on, the id of a broker's message follows from its row, too.
#[doc(hidden)]
pub const DELIVERY_LEVEL: u32 = 16;

/// The feature level since which the log says who has logged out of the console.
#[doc(hidden)]
pub const LOGOUT_LEVEL: u32 = 17;

/// Whether this process plays the next version of itself: one protocol version and one feature level more.
/// Process tests upgrade a cluster to it.
fn is_successor() -> bool {
    #[cfg(feature = "failpoints")]
    fail::fail_point!("versions::successor", |_| true);
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_sides_use_the_highest_common_version() {
        let agree = |(min, max), other: (u32, u32)| {
            let other = v1::VersionRange {
                min: other.0,
                max: other.1,
            };
            Versions { min, max }.agree(Some(other))
        };
        assert_eq!(agree((1, 3), (2, 5)).unwrap(), 3);
        assert_eq!(agree((2, 5), (1, 3)).unwrap(), 3);
        assert_eq!(agree((1, 1), (1, 1)).unwrap(), 1);
        let refused = agree((1, 2), (3, 4)).unwrap_err();
        assert_eq!(refused.code, Code::UnsupportedVersion);
        assert!(refused.detail.contains("1 to 2") && refused.detail.contains("3 to 4"));
        assert!(Versions { min: 1, max: 1 }.agree(None).is_err());
    }
}
