//! Branches that applications prepare on their own connections: the vote, and the end of those without a vote.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::time::{sleep, timeout};
use triumvir_adapter::Ending;
use triumvir_adapter::database::{Orphan, Sighting, Step, Verdict, carried};
use triumvir_participant::{JournalledBranch, Prepared, Refusal, TxnId};
use triumvir_protocol::Decision;
use triumvir_wire::Code;
use triumvir_wire::document::prepared::NOT_PREPARED;

use crate::adapter::{Listed, MariadbAdapter};
use crate::branches::Seen;
use crate::connect::connection::DatabaseError;
use crate::connect::name_lock::{Kill, Session, end};
use crate::directory::restored;
use crate::finish::marker::{self, State};
use crate::finish::{UNKNOWN_XID, finish};
use crate::vote::statements::refused;

/// How long a vote waits for the application's connection to end.
const CLOSE_WAIT: Duration = Duration::from_secs(2);
/// For so long, it asks again without a pause: the server is usually about to end a session that was just closed.
const AGAIN: Duration = Duration::from_millis(2);
/// By so much, the age of a branch may be too low when it is judged.
const AGE_ERROR: Duration = Duration::from_secs(2);
/// Up to this age, the data directory would remember a commit of the branch.
const REMEMBERED: Duration = Duration::from_secs(600);

/// The error number for a branch that has changed nothing, and that the server has therefore rolled back.
const ROLLED_BACK: u16 = 1402;

const STILL_CONNECTED: &str = "still-connected";
const NOT_NAMED: &str = "work was prepared here, but the commit request did not name this participant: the work was \
                         rolled back";

/// What the server shows about the branch of an application.
enum Found {
    Nothing,
    Unmarked,
    /// The application's connection is open, so nobody else can finish it.
    Attached,
    Detached(marker::Prepared, Seen),
}

impl MariadbAdapter {
    /// Votes on a branch that the application has prepared.
    pub(crate) async fn vote(&self, txn: TxnId) -> Result<Prepared, Refusal> {
        let unavailable = |error| refused(&error, None);
        let (xid, began) = (self.xids.sql(txn), Instant::now());
        let (word, detail) = loop {
            let (session, found) = self.find(txn).await.map_err(unavailable)?;
            break match found {
                Found::Detached(work, seen) => {
                    work.flush.check().map_err(unavailable)?;
                    self.confirm_prepared(&session).await.map_err(unavailable)?;
                    let marked = seen.sighting.at.checked_sub(work.age);
                    let _guard = self.guard(&session, marked).await?;
                    return Ok(Prepared::Yes {
                        results: [].into(),
                        write: Some(self.branches.vote(txn, &session.facts.store, Some(seen))),
                    });
                }
                Found::Attached if began.elapsed() < AGAIN => continue,
                Found::Attached if began.elapsed() < CLOSE_WAIT => {
                    sleep(began.elapsed() / 2).await;
                    continue;
                }
                Found::Attached => (
                    STILL_CONNECTED,
                    format!(
                        "the connection that has prepared {xid} is still open: close it after XA PREPARE"
                    ),
                ),
                Found::Unmarked => (
                    "no-marker",
                    format!(
                        "{xid} has no row in this database's table triumvir_branch: connect to the database of this \
                         participant, and send all statements of `last`"
                    ),
                ),
                Found::Nothing => (
                    NOT_PREPARED,
                    format!(
                        "nothing is prepared as {xid}. Look whether the rows are in the database: without XA START, \
                         they are committed already"
                    ),
                ),
            };
        };
        let refusal = Refusal::new(word, detail);
        // A slow server may need longer to end the session.
        Err(if word == STILL_CONNECTED {
            refusal.retryable()
        } else {
            refusal
        })
    }

    /// Looks at the branch, and ends the application's connection if the adapter may.
    async fn find(&self, txn: TxnId) -> Result<(Arc<Session>, Found), DatabaseError> {
        let at = Instant::now();
        let (session, state) = self.looks.at(txn).await?;
        let prepared = match state {
            Some(State::Absent) => return Ok((session, Found::Unmarked)),
            // No other request may vote on carried work, or roll it back.
            Some(State::Prepared(prepared)) if prepared.voters.is_some() => {
                carried::judge_now(self);
                return Ok((session, Found::Nothing));
            }
            // Otherwise it is left over from the SQL of another request.
            Some(State::Prepared(prepared)) if !prepared.from_request => prepared,
            _ => return Ok((session, Found::Nothing)),
        };
        if let Some(owner) = prepared.owner {
            let mut lent = self.finisher(&session).await?;
            let killed = end(&mut lent.connection, owner).await?;
            lent.give_back();
            if killed != Kill::Gone {
                return Ok((session, Found::Attached));
            }
        }
        let seen = Seen {
            sighting: Sighting {
                session: session.number,
                at,
            },
            stamp: prepared.stamp,
        };
        Ok((session, Found::Detached(prepared, seen)))
    }

    /// Whether the server has a prepared branch of `txn`.
    pub(crate) async fn is_prepared(&self, txn: TxnId) -> Result<bool, DatabaseError> {
        let session = self.frame.session()?;
        let mut lent = self.finisher(&session).await?;
        let prepared = self.recover(&mut lent.connection).await?;
        lent.give_back();
        Ok(prepared.contains(&txn))
    }

    /// Rolls back what an application has prepared for a refused transaction. The next round does what is left.
    pub(crate) async fn undo_refused(self: Arc<Self>, txn: TxnId) -> Result<(), DatabaseError> {
        if let (_, Found::Attached | Found::Detached(..)) = self.find(txn).await? {
            let undo = async {
                while self.try_conclude(txn, Decision::Abort).await? == Step::Again {
                    sleep(10 * AGAIN).await;
                }
                Ok(())
            };
            return timeout(CLOSE_WAIT, undo).await.unwrap_or(Ok(()));
        }
        Ok(())
    }

    /// Tries once to roll back a branch without a marker.
    pub(crate) async fn undo_unmarked(
        &self,
        session: &Session,
        txn: TxnId,
    ) -> Result<Step, DatabaseError> {
        let mut lent = self.finisher(session).await?;
        let step = match finish(&mut lent.connection, &self.xids.sql(txn), Decision::Abort).await {
            Err(error) if error.is(&UNKNOWN_XID) => Step::Again,
            Err(error) if !error.is(&ROLLED_BACK) => return Err(error),
            _ => Step::End(triumvir_adapter::End::AsDecided),
        };
        lent.give_back();
        Ok(step)
    }

    /// In the first round, notes the branches whose votes were in a lost data directory. After it, the cluster no longer
    /// tells them from those that a commit request did not name.
    pub(crate) async fn inherit(
        &self,
        found: &BTreeMap<String, Orphan<Listed>>,
    ) -> anyhow::Result<()> {
        if self.inheritance.0.get().is_some() {
            return Ok(());
        }
        let mut voted = BTreeSet::new();
        let of_applications = found.values().filter(|orphan| !orphan.from_request);
        for txn in of_applications.filter_map(|orphan| orphan.id) {
            let is_unknown = matches!(self.frame.journal.branch(txn)?, JournalledBranch::Unknown);
            if !is_unknown {
                continue;
            }
            match self.frame.cluster.recorded(txn).await {
                Ok(recorded) => voted.extend(recorded.voted.then_some(txn)),
                // The application has made up the id.
                Err(failure) if failure.code == Code::Malformed => {}
                Err(failure) => return Err(failure.into()),
            }
        }
        let _ = self.inheritance.0.set((Instant::now(), voted));
        Ok(())
    }

    /// The verdict on an application's branch that the data directory does not know, although its transaction is
    /// committed or forgotten.
    pub(crate) async fn without_vote(&self, txn: TxnId, age: Duration, ending: Ending) -> Verdict {
        let Some((since, inherited)) = self.inheritance.0.get() else {
            return Verdict::Wait("the first check of the database");
        };
        let never_committed = matches!(restored::was_committed(&self.database, txn), Ok(false));
        let is_seen = never_committed && age + AGE_ERROR < since.elapsed();
        match ending {
            Ending::Committed if inherited.contains(&txn) => Verdict::Commit("lost-data-folder"),
            Ending::Committed if is_seen => {
                self.frame.cluster.report_undone(txn, NOT_NAMED).await;
                Verdict::RollBack("never-voted-on")
            }
            Ending::Expired if is_seen && age < REMEMBERED => Verdict::RollBack("never-voted-on"),
            _ => Verdict::LeaveToOperator(
                "the transaction is committed or forgotten, and it is unknown whether this prepared transaction \
                 belongs to it",
            ),
        }
    }
}
