//! The replicas that form a new cluster, as text: `1=host:port,2=host:port`.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use triumvir_wire::{Address, items};

/// The replicas that form a new cluster: the id and `host:port` of each. Every one of these replicas
/// must be started with the same value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InitialCluster(BTreeMap<u64, String>);

/// Why a text is not a valid initial cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InitialClusterError {
    /// An item of the text is not `id=host:port`.
    #[error("{}", parse(part).err().unwrap_or_default())]
    Part {
        /// The item.
        part: String,
    },
    /// An id or an address occurs twice.
    #[error("{part:?} occurs twice")]
    Twice {
        /// The id or the address.
        part: String,
    },
}

impl InitialCluster {
    /// Creates an initial cluster from replica ids and addresses.
    ///
    /// # Errors
    ///
    /// If two members have the same id or address.
    pub fn new(
        members: impl IntoIterator<Item = (u64, String)>,
    ) -> Result<Self, InitialClusterError> {
        let mut map = BTreeMap::new();
        for (replica, address) in members {
            if map.values().any(|known| *known == address) {
                return Err(InitialClusterError::Twice { part: address });
            }
            if map.insert(replica, address).is_some() {
                return Err(InitialClusterError::Twice {
                    part: replica.to_string(),
                });
            }
        }
        Ok(Self(map))
    }

    /// The members by replica id.
    #[must_use]
    pub fn members(&self) -> &BTreeMap<u64, String> {
        &self.0
    }
}

impl FromStr for InitialCluster {
    type Err = InitialClusterError;

    fn from_str(line: &str) -> Result<Self, Self::Err> {
        let members = items(line).map(|part| {
            parse(part).map_err(|_| InitialClusterError::Part {
                part: part.to_owned(),
            })
        });
        Self::new(members.collect::<Result<Vec<_>, _>>()?)
    }
}

/// One member. The error says what is wrong with it.
fn parse(part: &str) -> Result<(u64, String), String> {
    let wrong = || format!("{part:?} does not have the form id=host:port");
    let (replica, address) = part.split_once('=').ok_or_else(wrong)?;
    match replica.trim().parse() {
        Ok(replica) if replica > 0 => match Address::parse(address) {
            Ok(address) => Ok((replica, address.to_string())),
            Err(error) => Err(error.to_string()),
        },
        _ => Err(wrong()),
    }
}

impl fmt::Display for InitialCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, (replica, address)) in self.0.iter().enumerate() {
            let comma = if place == 0 { "" } else { "," };
            write!(f, "{comma}{replica}={address}")?;
        }
        Ok(())
    }
}

impl Serialize for InitialCluster {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for InitialCluster {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let line = String::deserialize(deserializer)?;
        line.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_and_prints_the_members() {
        let line = "1=a:1,2=[::1]:2,10=c.example:3";
        let members: InitialCluster = line.parse().unwrap();
        assert_eq!(members.to_string(), line);
        assert_eq!(members.members()[&2], "[::1]:2");
        assert_eq!(
            "".parse::<InitialCluster>().unwrap(),
            InitialCluster::default()
        );
    }

    #[test]
    fn refuses_invalid_members() {
        for line in [
            "a",
            "1=host",
            "0=a:1",
            "x=a:1",
            "1=:1",
            "1=a:x",
            "1=a:1,1=b:1",
            "1=a:1,2=a:1",
            "1=a:1 2=b:2 3=c:3",
            "1=a:1;2=b:2",
            "1=a:1\n2=b:2",
            "'1=a:1'",
        ] {
            assert!(line.parse::<InitialCluster>().is_err(), "{line}");
        }
        let error = "1=a:1 2=b:2".parse::<InitialCluster>().unwrap_err();
        assert!(error.to_string().contains("Commas separate"), "{error}");
    }
}
