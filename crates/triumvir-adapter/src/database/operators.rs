//! What operators see of a database: what is prepared, its locks, and who waits behind it.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use triumvir_participant::{JournalReader, JournalledBranch, TxnId};
use triumvir_protocol::Decision;
use triumvir_wire::{Code, Failure, ids, v1};

use super::{ConnectionOf, Database, Server, Step, orphans};
use crate::{Adapter, Cluster, End, Orphan, Unresolved, Waits};

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// The pause before another attempt to finish an orphan.
const AGAIN: Duration = Duration::from_millis(20);

impl<D: Database> Adapter for D {
    fn cluster(&self) -> &Cluster {
        &self.frame().cluster
    }

    fn journal(&self) -> &JournalReader {
        &self.frame().journal
    }

    fn unresolved(&self) -> &Unresolved {
        &self.frame().unresolved
    }

    fn name(&self, txn: TxnId, piece: &str) -> String {
        Database::name(self, txn, piece)
    }

    async fn prepared(&self) -> Result<Vec<v1::PreparedTransaction>, Failure> {
        let frame = self.frame();
        let session = frame.session()?;
        let _one_at_a_time = frame.operators.lock().await;
        let read = async |connection: &mut ConnectionOf<D>| {
            let found = Database::prepared(self, &session, connection).await?;
            let locks = self.locks(connection, &found).await?;
            Ok::<_, Failure>((found, locks))
        };
        let (found, mut locks) = match D::Server::connect(&session.facts).await.ok() {
            Some(mut connection) => read(&mut connection).await?,
            // The server may be full of sessions that wait behind what the operator wants to see.
            None => {
                let mut lent = frame.questioner(&session).await?;
                let read = read(&mut lent.connection).await?;
                lent.give_back();
                read
            }
        };
        let known = frame.orphans();
        let unasked = Waits::For(orphans::UNASKED.into());
        let prepared = found.into_iter().map(|(name, orphan)| {
            let is_asked = |txn| {
                let branch = frame.journal.branch(txn);
                frame.is_voting(txn) || !matches!(branch, Ok(JournalledBranch::Unknown))
            };
            // The last search for orphans may have found out more than this query.
            let waits = match known.get(&name) {
                Some(known) => &known.waits,
                None if orphan.ours && orphan.id.is_some_and(|txn| !is_asked(txn)) => &unasked,
                None => &orphan.waits,
            };
            let (waits_for, for_a_person) = match waits {
                Waits::For(what) => (what, false),
                Waits::ForOperator(why) => (why, true),
            };
            let left = orphans::patience(self, &orphan).saturating_sub(orphan.age);
            v1::PreparedTransaction {
                txn: orphan.id.map(ids::txn_bytes).unwrap_or_default(),
                owner: orphan.owner,
                age_millis: millis(orphan.age),
                locks: locks.remove(&name).unwrap_or_default(),
                waits_for: waits_for.clone().into_owned(),
                for_a_person,
                waiting: Vec::new(),
                waiting_unknown: false,
                undone_in_millis: (*waits == unasked).then(|| millis(left)),
                name,
            }
        });
        Ok(prepared.collect())
    }

    async fn waiting(&self) -> Result<Vec<(String, v1::WaitingSession)>, Failure> {
        let frame = self.frame();
        let session = frame.session()?;
        let _one_at_a_time = frame.operators.lock().await;
        if let Ok(mut connection) = D::Server::connect(&session.facts).await {
            return Ok(Database::waiting(self, &mut connection).await?);
        }
        let mut lent = frame.questioner(&session).await?;
        let waiting = Database::waiting(self, &mut lent.connection).await?;
        lent.give_back();
        Ok(waiting)
    }

    async fn search(&self) {
        self.frame().rounds.ask().await;
    }

    fn orphans(&self, txn: TxnId) -> Vec<Orphan> {
        let listed = self.frame().orphans().into_iter();
        let of_txn = listed.filter(|(_, orphan)| orphan.id == Some(txn));
        let orphans = of_txn.map(|(name, orphan)| Orphan {
            name,
            ours: orphan.ours,
            waits: orphan.waits,
        });
        orphans.collect()
    }

    /// Returns only when the database shows that the orphan has ended so.
    async fn finish(&self, _: TxnId, name: &str, decision: Decision) -> Result<(), Failure> {
        let refused = |why: String| Err(Failure::new(Code::CannotBeSettled, why));
        let session = self.frame().session()?;
        let Some(orphan) = self.frame().orphans().remove(name) else {
            return refused(format!("{name} has ended in the meantime"));
        };
        let until = Instant::now() + self.call_timeout();
        loop {
            match Database::finish(self, &session, name, &orphan, decision).await? {
                Step::End(End::AsDecided) => return Ok(()),
                Step::End(End::Otherwise(why)) => return refused(why),
                Step::Stuck(why) => return refused(why.into_owned()),
                Step::Again if Instant::now() > until => {
                    return refused("the database does not release it".to_owned());
                }
                Step::Again => sleep(AGAIN).await,
            }
        }
    }
}
