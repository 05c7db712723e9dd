//! The names (XIDs) of this participant's XA transactions.

use mysql_async::Row;
use triumvir_participant::TxnId;
use triumvir_wire::document::branch::{self, XA_FORMAT as FORMAT};
use uuid::Uuid;

use crate::connect::connection::{Connection, DatabaseError, values};

/// Lists all prepared transactions of the server.
pub(crate) const RECOVER: &str = "XA RECOVER";

/// The XIDs of one participant. The first part is the transaction id, the second the participant's
/// name.
#[derive(Clone, Debug)]
pub(crate) struct Xids {
    pub(crate) participant: String,
}

impl Xids {
    /// The XID of a branch in SQL. `XA RECOVER FORMAT='SQL'` shows it in the same form.
    pub(crate) fn sql(&self, txn: TxnId) -> String {
        branch::xid(&self.participant, txn)
    }

    /// The transactions of which the server has prepared a branch under this name.
    pub(crate) async fn recover(
        &self,
        connection: &mut Connection,
    ) -> Result<Vec<TxnId>, DatabaseError> {
        let [listed] = connection.batch(RECOVER).await?.results;
        self.ours(listed)
    }

    /// The transactions of this participant among the rows of [`RECOVER`].
    pub(crate) fn ours(&self, listed: Vec<Row>) -> Result<Vec<TxnId>, DatabaseError> {
        let txn = |row| {
            let (format, first, _, data): (i64, usize, usize, Vec<u8>) = values(row)?;
            Ok(self.parse(format, first, &data))
        };
        listed
            .into_iter()
            .map(txn)
            .filter_map(Result::transpose)
            .collect()
    }

    /// The transaction id in a row of `XA RECOVER`. `None` if the XID is not one of ours.
    pub(crate) fn parse(&self, format: i64, first_length: usize, data: &[u8]) -> Option<TxnId> {
        let (first, second) = data.split_at_checked(first_length)?;
        if format != FORMAT || second != self.participant.as_bytes() {
            return None;
        }
        let id = Uuid::try_parse_ascii(first).ok()?;
        Some(TxnId::from_u128(id.as_u128()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_our_xids_are_parsed() {
        let xids = Xids {
            participant: "stock".to_owned(),
        };
        let id = "0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21";
        let data = format!("{id}stock");
        let txn = xids.parse(FORMAT, id.len(), data.as_bytes()).unwrap();
        assert_eq!(xids.sql(txn), format!("'{id}','stock',{FORMAT}"));
        assert_eq!(xids.parse(1, id.len(), data.as_bytes()), None);
        assert_eq!(xids.parse(FORMAT, 99, data.as_bytes()), None);
        let other = format!("{id}orders");
        assert_eq!(xids.parse(FORMAT, id.len(), other.as_bytes()), None);
    }
}
