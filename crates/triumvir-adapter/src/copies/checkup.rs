//! An open connection says little: a password may have changed since, or a firewall. So each copy regularly logs in
//! anew, and looks at the journal and at its store. A holder that fails this *checkup* yields to a standby that passes.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use triumvir_wire::symptom::Symptom;
use triumvir_wire::v1::CopyFault;

use super::standby::Copy;
use super::term::End;
use super::{Found, JournalServer, Obstacle};
use crate::Cluster;
use crate::database::Missed;

/// The pause between two checkups, and after one that has failed.
const EVERY: Duration = Duration::from_secs(10);
const AGAIN: Duration = Duration::from_secs(2);
/// The pause until a failed attempt is repeated. A new holder ends sessions that are just logging in.
const REPEAT: Duration = Duration::from_millis(100);
/// How long a holder may take to show that it has recovered.
const GRACE: Duration = Duration::from_millis(500);
/// A login that takes longer counts as failed until it succeeds.
const PATIENCE: Duration = Duration::from_secs(2);

/// Why a checkup has failed.
pub(super) type Ailment = (CopyFault, String);

/// The results of the checkups.
#[derive(Debug, Default)]
pub(super) struct Checkups {
    /// Asks for a checkup now.
    pub(super) due: Arc<Notify>,
    ailment: RefCell<Option<Ailment>>,
    /// When the last one began that has passed.
    passed: Cell<Option<Instant>>,
    /// From when on that counts against an ailing holder, which may be about to recover, too.
    counts: Cell<Option<Instant>>,
    /// What was found in the database last.
    pub(super) found: RefCell<Found>,
    /// Whether the journal has been found to be that of this cluster.
    pub(super) is_own: Cell<bool>,
}

impl Checkups {
    /// Why the last one has failed.
    pub(super) fn ailment(&self) -> Option<Ailment> {
        self.ailment.borrow().clone()
    }

    pub(super) fn is_ailing(&self) -> bool {
        self.ailment.borrow().is_some()
    }

    pub(super) fn has_passed(&self) -> bool {
        self.passed.get().is_some()
    }

    pub(super) fn has_passed_since(&self, since: Instant) -> bool {
        let counts = self.counts.get().is_some_and(|from| from <= Instant::now());
        counts && !self.is_ailing() && self.passed.get().is_some_and(|began| began >= since)
    }

    fn pass(&self, began: Instant) {
        // After a fault of all copies, the holder needs time for its next checkup.
        let grace = match self.is_ailing() {
            true => AGAIN + 2 * GRACE,
            false => GRACE,
        };
        self.passed.set(Some(began));
        self.counts
            .set(self.counts.get().max(Some(Instant::now() + grace)));
    }
}

impl<S: JournalServer> Copy<S> {
    /// Makes checkups while the copy has a connection, which it has just opened. Returns if the URL leads elsewhere.
    pub(super) async fn check_up(&self) -> End {
        let server = self.checkups.found.borrow().server.clone();
        let mut has_logged_in = true;
        loop {
            let began = Instant::now();
            let mut checked = self.check(std::mem::take(&mut has_logged_in)).await;
            if checked.is_err() {
                sleep(REPEAT).await;
                checked = self.check(false).await;
            }
            let now = self.checkups.found.borrow().server.clone();
            if now != server {
                return format!("its address no longer leads to {server}, but to {now}").into();
            }
            let pause = match checked {
                Ok(()) => {
                    self.checkups.pass(began);
                    EVERY
                }
                Err(_) => AGAIN,
            };
            self.set_ailment(checked.err());
            let _ = timeout(pause, self.checkups.due.notified()).await;
        }
    }

    async fn check(&self, has_logged_in: bool) -> Result<(), Ailment> {
        if !has_logged_in {
            let login = async {
                let opened = self.server.open().await;
                opened.map_err(|(Missed::Database(why) | Missed::Problem(why))| why)
            };
            let what = "a new connection to the database";
            let mut connection = self.patiently(CopyFault::Database, what, login).await?;
            let found = self.look(&mut connection).await;
            found.map_err(|why| (CopyFault::Database, why))?;
            self.server.close(connection).await;
        }
        let what = "a new connection to the store";
        self.patiently(CopyFault::Store, what, self.host.check_store())
            .await
    }

    async fn patiently<T>(
        &self,
        fault: CopyFault,
        what: &str,
        step: impl Future<Output = Result<T, String>>,
    ) -> Result<T, Ailment> {
        let mut step = pin!(step);
        let done = match timeout(PATIENCE, &mut step).await {
            Ok(done) => done,
            Err(_) => {
                if !self.checkups.is_ailing() {
                    self.set_ailment(Some((
                        fault,
                        format!("{what} {} {PATIENCE:?}", Symptom::Slow),
                    )));
                }
                step.await
            }
        };
        done.map_err(|why| (fault, format!("{what} fails: {why}")))
    }

    pub(super) fn set_ailment(&self, ailment: Option<Ailment>) {
        if self.checkups.ailment.replace(ailment.clone()) != ailment {
            match &ailment {
                Some((_, why)) => tracing::warn!(why, "this copy cannot do its whole job"),
                None => tracing::debug!("the last checkup has no finding"),
            }
            self.notes.send_modify(|notes| notes.ailment = ailment);
        }
    }

    /// Looks at the database, and notes what is there. Fails if the journal cannot be used now.
    pub(super) async fn look(&self, connection: &mut S::Connection) -> Result<Found, String> {
        let found = self.server.look(connection).await?;
        match &found.obstacle {
            Some(Obstacle::Locked(why)) => {
                // The reason must not wait for the cluster.
                self.set_ailment(Some((CopyFault::Database, why.clone())));
                // The session that has locked the journal may wait for prepared work.
                let _ = timeout(EVERY, self.release_locks(connection, true)).await;
                return Err(why.clone());
            }
            Some(Obstacle::Stalled(why)) => return Err(why.clone()),
            None => {}
        }
        let hindrance = found.hindrance.filter(|_| self.server.has_work());
        self.notes.send_if_modified(|notes| {
            let is_new = (&notes.server, &notes.warning, notes.hindrance)
                != (&found.server, &found.warning, hindrance);
            notes.hindrance = hindrance;
            notes.server.clone_from(&found.server);
            notes.warning.clone_from(&found.warning);
            let before = std::mem::replace(&mut notes.mark, found.header.mark);
            is_new || before.map(|mark| mark.restored) != notes.mark.map(|mark| mark.restored)
        });
        self.checkups.found.replace(found.clone());
        Ok(found)
    }

    /// While the cluster refuses the journal for this `fault`, no holder ends the work that applications go on preparing. They
    /// are told that it is aborted, and their retries would wait for its locks. All other work is left to the operator.
    pub(super) async fn release_while_refused(&self, fault: CopyFault) {
        use CopyFault::{JournalDamaged, JournalMissing, JournalMoved, JournalOld};
        // After the other refusals, this is not the participant's database, or not its cluster.
        let may_be_own = matches!(
            fault,
            JournalOld | JournalMissing | JournalDamaged | JournalMoved
        );
        if !may_be_own || !self.server.has_work() || !self.checkups.is_own.get() {
            return;
        }
        let release = async {
            if let Ok(mut connection) = self.server.open().await
                && self.release_locks(&mut connection, false).await.is_ok()
            {
                self.server.close(connection).await;
            }
        };
        let _ = timeout(EVERY, release).await;
    }

    /// Rolls back aborted work that no holder can end now. A recorded abort is evidence enough for that, whatever the journal
    /// says. With `decides`, the cluster first aborts overdue work of which it has no record.
    async fn release_locks(
        &self,
        connection: &mut S::Connection,
        decides: bool,
    ) -> anyhow::Result<()> {
        if !self.checkups.is_own.get() {
            return Ok(());
        }
        let cluster = Cluster::of::<anyhow::Error>(&self.settings.participant)?;
        let prepared = self.server.prepared(connection).await;
        for work in prepared.map_err(anyhow::Error::msg)? {
            if decides && work.is_overdue {
                cluster.decide(work.txn).await?;
            }
            if cluster.recorded(work.txn).await?.aborted {
                match self.server.roll_back(connection, work.txn).await {
                    Ok(()) => {
                        tracing::info!(txn = %work.txn, "rolled back aborted work while the journal cannot be used")
                    }
                    Err(why) => {
                        tracing::debug!(txn = %work.txn, why, "cannot roll back aborted work")
                    }
                }
            }
        }
        Ok(())
    }
}
