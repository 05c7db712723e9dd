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
    triumvir_protocol::sagas::REFUSAL_LEVEL + u32::from(is_successor())
}

/// The level to which each leader raises its cluster, in the entry that activates it and without asking the members. So no
/// code that proposes a record needs to know of lower levels. Only the replay of old entries does.
pub const FEATURE_LEVEL_MIN: u32 = 17;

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
