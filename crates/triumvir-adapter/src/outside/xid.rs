//! The XID under which the Java package prepares a branch. docs/internals/java.md describes it.

use triumvir_client::TxnId;

/// The format id of these XIDs: `TVX1`.
pub const FORMAT: i64 = 0x5456_5831;

/// What the XID of a branch says.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Xid {
    /// The start of the id of its cluster.
    pub cluster: String,
    /// The name of its outside resource.
    pub resource: String,
    /// Its transaction.
    pub txn: TxnId,
    /// The connection that has prepared it. Only MariaDB needs that.
    pub connection: Option<Origin>,
}

/// A connection to MariaDB.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Origin {
    id: u64,
    /// The last five digits, in base 36, of the second in which the server had started.
    started: u64,
}

impl Origin {
    /// Its id, unless the server, which has `started` in this second, has restarted or failed over since.
    #[must_use]
    pub fn id(self, started: u64) -> Option<u64> {
        (started % 36u64.pow(5) == self.started).then_some(self.id)
    }
}

impl Xid {
    /// `None` if the package has not made this XID. Otherwise both parts are safe between quotes in SQL.
    #[must_use]
    pub fn parse(global: &[u8], qualifier: &[u8]) -> Option<Self> {
        let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"_.@-/".contains(byte);
        (global.len() == 36 && qualifier.iter().all(is_plain)).then_some(())?;
        let txn = TxnId::from_u128(uuid::Uuid::try_parse_ascii(global).ok()?.as_u128());
        let fields: Vec<_> = str::from_utf8(qualifier).ok()?.split('/').collect();
        let [cluster, resource, _number, connection] = fields[..] else {
            return None;
        };
        (cluster.len() == 8 && resource.contains('@')).then_some(())?;
        let number = |digits| u64::from_str_radix(digits, 36).ok();
        let connection = match connection.len() {
            0 => None,
            12 => Some(Origin {
                id: number(&connection[..7])?,
                started: number(&connection[7..])?,
            }),
            _ => return None,
        };
        Some(Self {
            cluster: cluster.to_owned(),
            resource: resource.to_owned(),
            txn,
            connection,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &[u8] = b"0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21";

    #[test]
    fn a_connection_is_known_only_until_its_server_restarts() {
        let xid = Xid::parse(ID, b"0a1b2c3d/stock@5f3a9c/0/000001000002").unwrap();
        assert_eq!(
            (&*xid.cluster, &*xid.resource),
            ("0a1b2c3d", "stock@5f3a9c")
        );
        let connection = xid.connection.unwrap();
        assert_eq!(connection.id(36u64.pow(5) + 2), Some(36));
        assert_eq!(connection.id(3), None);
    }

    #[test]
    fn other_xids_are_not_ours() {
        assert!(Xid::parse(ID, b"0a1b2c3d/db@5f3a9c/1/").is_some());
        assert_eq!(Xid::parse(b"1", b"0a1b2c3d/db@5f3a9c/1/"), None);
        for other in ["db", "/db@1/1/", "0a1b2c3d/db@'/1/", "0a1b2c3d/db@1/1/7"] {
            assert_eq!(Xid::parse(ID, other.as_bytes()), None, "{other}");
        }
    }
}
