//! Finds the commits that a journal lacks. The journals of the other databases, and the leader, list what was committed
//! with its participant.
//!
//! A vote is in the journal before its work is committed, and a database loses only its latest writes. So work without a
//! row is lost, unless it is still prepared.

use std::collections::BTreeSet;

use futures::future::join_all;
use triumvir_client::{Client, TxnId};
use triumvir_wire::ids;
use triumvir_wire::v1::{self, CopyFault, JournalAction};

use super::{Journal, ask, order};
use crate::failure::Failure;

/// How many transactions one answer of the leader lists.
const PAGE: u32 = 1000;

/// The commits that a journal lacks, oldest first.
#[derive(PartialEq, Eq, Debug, Default)]
pub(super) struct Lacking {
    /// Their work is not in the database.
    pub(super) lost: Vec<TxnId>,
    pub(super) still_prepared: Vec<TxnId>,
    /// The journal cannot say whether their work was done.
    pub(super) to_check: Vec<TxnId>,
    /// Why the journals of other databases could not be read.
    pub(super) unread: Vec<String>,
}

/// Whether the journal in this `state` is an earlier state of the one that the cluster knows.
pub(super) fn is_comparable(state: &v1::JournalState) -> bool {
    match state.fault() {
        CopyFault::JournalOld => true,
        CopyFault::JournalDamaged => since(state).is_some(),
        _ => false,
    }
}

/// Compares `journal` with those of the `others`, and with what the leader remembers.
pub(super) async fn compare(journal: &Journal<'_>, others: &[String]) -> Result<Lacking, Failure> {
    let (client, name, state) = (journal.client, journal.name, &journal.state);
    let open = txns(&state.live).into_iter().chain(txns(&state.prepared));
    let above = open.map(TxnId::before).fold(settled(state), TxnId::min);
    let list = |order| in_journal(client, order, name, above);
    let own = list(journal.order(JournalAction::List));
    let theirs = others
        .iter()
        .map(|other| list(order(other, JournalAction::List)));
    let (own, theirs, all) = tokio::join!(own, join_all(theirs), at_leader(client, name, above));
    let (own, mut all, mut unread) = (own?, all?, Vec::new());
    for listed in theirs {
        match listed {
            Ok(mut txns) => all.append(&mut txns),
            Err(failure) => unread.push(failure.message),
        }
    }
    Ok(Lacking {
        unread,
        ..sort(all.difference(&own).copied(), state)
    })
}

/// Puts each of the commits without a row into its list.
fn sort(commits: impl Iterator<Item = TxnId>, state: &v1::JournalState) -> Lacking {
    let (live, prepared, settled) = (txns(&state.live), txns(&state.prepared), settled(state));
    // A broker or service does not go back with its journal, and somebody may have changed only the journal's tables.
    let is_proof =
        !state.works_elsewhere && state.fault() == CopyFault::JournalOld && since(state).is_some();
    let mut lacking = Lacking::default();
    for txn in commits {
        match txn {
            _ if prepared.contains(&txn) => lacking.still_prepared.push(txn),
            _ if live.contains(&txn) => lacking.to_check.push(txn),
            _ if txn <= settled => {}
            _ if is_proof => lacking.lost.push(txn),
            _ => lacking.to_check.push(txn),
        }
    }
    lacking
}

/// Up to this transaction, a missing row says nothing: it has expired, or was in a former journal.
fn settled(state: &v1::JournalState) -> TxnId {
    // The holder may have raised the horizon after the tables were replaced.
    let horizon = ids::txn("horizon", &state.horizon).ok();
    let horizon = horizon.filter(|_| state.fault() == CopyFault::JournalOld);
    horizon.max(since(state)).unwrap_or_default()
}

fn since(state: &v1::JournalState) -> Option<TxnId> {
    ids::txn("since", &state.since).ok()
}

/// All that `order` lists of the commits `with` this participant.
async fn in_journal(
    client: &Client,
    mut order: v1::JournalOrder,
    with: &str,
    above: TxnId,
) -> Result<BTreeSet<TxnId>, Failure> {
    (order.with, order.above) = (with.to_owned(), ids::txn_bytes(above));
    let mut all = BTreeSet::new();
    loop {
        let page = ask(client, order.clone()).await?;
        all.append(&mut txns(&page.committed));
        match page.committed.last().filter(|_| page.more) {
            Some(last) => (order.above, order.copy) = (last.clone(), page.copy),
            None => return Ok(all),
        }
    }
}

/// The same from the leader, which remembers the participants of the latest transactions.
async fn at_leader(
    client: &Client,
    with: &str,
    mut above: TxnId,
) -> Result<BTreeSet<TxnId>, Failure> {
    let mut all = BTreeSet::new();
    loop {
        let page = client.list(true, PAGE, Some(above)).await?;
        for one in &page.transactions {
            above = ids::txn("txn", &one.txn).map_err(triumvir_wire::Failure::from)?;
            let decision = one.outcome.as_ref().map(v1::Outcome::decision);
            if decision == Some(v1::Decision::Commit)
                && one.participants.iter().any(|name| name == with)
            {
                all.insert(above);
            }
        }
        if !page.more {
            return Ok(all);
        }
    }
}

fn txns(wire: &[impl AsRef<[u8]>]) -> BTreeSet<TxnId> {
    let txns = wire.iter().map(|txn| ids::txn("txn", txn.as_ref()));
    txns.filter_map(Result::ok).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lists *lost* and *to check* for the commits 1 to 4, if the journal has begun after 1, and its horizon is 2.
    fn lists(change: impl Fn(&mut v1::JournalState)) -> [Vec<u128>; 2] {
        let id = |number| ids::txn_bytes(TxnId::from_u128(number));
        let mut state = v1::JournalState {
            fault: CopyFault::JournalOld.into(),
            since: id(1),
            horizon: id(2),
            live: vec![id(3)],
            ..v1::JournalState::default()
        };
        change(&mut state);
        let lacking = sort((1..=4).map(TxnId::from_u128), &state);
        [lacking.lost, lacking.to_check].map(|txns| txns.into_iter().map(TxnId::as_u128).collect())
    }

    #[test]
    fn only_what_the_journal_proves_is_called_lost() {
        assert_eq!(lists(|_| {}), [vec![4], vec![3]]);
        assert_eq!(lists(|state| state.horizon.clear()), [vec![2, 4], vec![3]]);
        assert_eq!(lists(|state| state.since.clear()), [vec![], vec![3, 4]]);
        assert_eq!(
            lists(|state| state.works_elsewhere = true),
            [vec![], vec![3, 4]]
        );
        assert_eq!(
            lists(|state| state.set_fault(CopyFault::JournalDamaged)),
            [vec![], vec![2, 3, 4]]
        );
    }
}
