//! Conversion of the commits that stores may have lost.

use std::collections::BTreeSet;
use std::sync::Arc;

use triumvir_protocol::{Loss, Losses, TxnId};

use crate::{WireError, ids, v1};

impl v1::Loss {
    /// The `loss` of the participant `name`.
    #[must_use]
    pub fn of(name: &str, loss: &Loss) -> Self {
        let latest_first = loss.txns.iter().rev();
        Self {
            participant: name.to_owned(),
            why: loss.why.to_string(),
            count: loss.count(),
            txns: latest_first.copied().map(ids::txn_bytes).collect(),
        }
    }

    /// The participant's name, and its loss. Transactions beyond the limit are only counted.
    ///
    /// # Errors
    ///
    /// An id is invalid.
    pub fn read(&self) -> Result<(Arc<str>, Loss), WireError> {
        let listed = self.txns.iter().take(Loss::LISTED_MAX);
        let txns = listed.map(|txn| ids::txn("loss.txns", txn));
        let txns: BTreeSet<TxnId> = txns.collect::<Result<_, _>>()?;
        let loss = Loss {
            why: self.why.as_str().into(),
            unlisted: self.count.saturating_sub(txns.len() as u64),
            txns,
        };
        Ok((self.participant.as_str().into(), loss))
    }
}

pub(super) fn open_wire(losses: &Losses) -> Vec<v1::Loss> {
    let open = losses.open.iter();
    open.map(|(name, loss)| v1::Loss::of(name, loss)).collect()
}

pub(super) fn acknowledged_wire(losses: &Losses) -> Vec<v1::Loss> {
    let wire = |(name, txns): (&Arc<str>, &BTreeSet<TxnId>)| v1::Loss {
        participant: name.to_string(),
        txns: txns.iter().rev().copied().map(ids::txn_bytes).collect(),
        ..v1::Loss::default()
    };
    losses.acknowledged.iter().map(wire).collect()
}

pub(super) fn read(open: &[v1::Loss], acknowledged: &[v1::Loss]) -> Result<Losses, WireError> {
    let txns = |stored: &v1::Loss| stored.read().map(|(name, loss)| (name, loss.txns));
    Ok(Losses {
        open: open.iter().map(v1::Loss::read).collect::<Result<_, _>>()?,
        acknowledged: acknowledged.iter().map(txns).collect::<Result<_, _>>()?,
    })
}

#[cfg(test)]
mod tests {
    use triumvir_protocol::{Decisions, Record, Rules};

    use super::*;
    use crate::stored::{decode_decisions, decode_records, encode_decisions, encode_records};

    #[test]
    fn losses_survive_the_log_and_a_snapshot() {
        let loss = |txn| Record::Loss {
            name: "orders".into(),
            loss: Loss {
                why: "the server was restored".into(),
                txns: [txn, txn + 1].map(TxnId::at_millis).into(),
                unlisted: 3,
            },
        };
        let records = [loss(1), Record::Acknowledge("orders".into()), loss(5)];
        let read = decode_records(&encode_records(&records)[..]).unwrap();
        assert_eq!(read, records);
        let mut state = Decisions::default();
        for record in records {
            state.apply(1, record);
        }
        let read = decode_decisions(&encode_decisions(&state)[..], Rules::default()).unwrap();
        assert_eq!(read.losses(), state.losses());
        assert_eq!(read.losses().open["orders"].count(), 5);
    }
}
