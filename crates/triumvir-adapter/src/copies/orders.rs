//! Carries out the orders of `triumvir journal`. Each gets a new connection. One that changes the journal only permits
//! that: the next term does it, with the lock.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use triumvir_participant::TxnId;
use triumvir_wire::ids;
use triumvir_wire::v1::{self, CopyFault, JournalAction};

use super::dev::NEVER;
use super::standby::Copy;
use super::{Found, JournalServer, Lock, State};
use crate::database::Missed;
use crate::{Cluster, outbox};

/// How many transactions one answer lists.
const PAGE: u32 = 50_000;
/// For how long a permit counts.
const PERMIT_FOR: Duration = Duration::from_secs(30);
/// For how long the cluster refuses the journal of an outbox before that goes on by itself.
const GO_ON_AFTER: Duration = Duration::from_secs(3);
/// How long the cluster may take to record a loss.
const REPORT_MAX: Duration = Duration::from_secs(5);
/// How long an order waits to learn whether the cluster accepts the journal.
const SETTLE_MAX: Duration = Duration::from_secs(5);
/// How often a reset tries the lock, and the pause in between. Copies that the cluster refuses have it for a moment.
const TRIES: u32 = 10;
const TRY_EVERY: Duration = Duration::from_millis(100);

/// The id and the number of a journal.
pub(super) type JournalState = (Option<u128>, u64);

/// What an operator has allowed this copy to do with one state of one journal.
#[derive(Debug)]
pub(super) struct Permit {
    action: JournalAction,
    server: String,
    journal: JournalState,
    until: Instant,
}

impl<S: JournalServer> Copy<S> {
    /// What an operator has allowed for what was `found`.
    pub(super) fn permitted(&self, found: &Found) -> Option<JournalAction> {
        let permit = self.permit.borrow();
        let permit = permit.as_ref()?;
        let journal = (found.header.id, found.header.number);
        let is_same = permit.server == found.server && permit.journal == journal;
        (is_same && Instant::now() < permit.until).then_some(permit.action)
    }

    fn is_busy_with(&self, action: JournalAction) -> bool {
        let permit = self.permit.borrow();
        permit
            .as_ref()
            .is_some_and(|permit| permit.action == action && Instant::now() < permit.until)
    }

    pub(super) async fn carry_out(&self, order: v1::JournalOrder) -> v1::JournalAnswer {
        let answer = self.answer(&order).await;
        v1::JournalAnswer {
            id: order.id,
            participant: order.participant,
            ..answer.unwrap_or_else(|refusal| v1::JournalAnswer {
                refusal,
                ..v1::JournalAnswer::default()
            })
        }
    }

    async fn answer(&self, order: &v1::JournalOrder) -> Result<v1::JournalAnswer, String> {
        if *self.contact.detached.borrow() {
            return Err("it is detached from its database: resume it first".to_owned());
        }
        let unusable = |why| format!("the database cannot be used: {why}");
        let mut connection = self.server.open().await;
        // A refused copy gets the lock again and again, and each time it ends the sessions that are just logging in.
        for _ in 0..2 {
            if connection.is_err() {
                sleep(TRY_EVERY).await;
                connection = self.server.open().await;
            }
        }
        let mut connection =
            connection.map_err(|(Missed::Database(why) | Missed::Problem(why))| unusable(why))?;
        let found = self.look(&mut connection).await.map_err(unusable)?;
        let mut answer = v1::JournalAnswer::default();
        match order.action() {
            JournalAction::Inspect => {
                answer.state = Some(self.inspect(&mut connection, found).await?)
            }
            JournalAction::List => {
                let above = ids::optional_txn("above", &order.above);
                let above = above
                    .map_err(|error| error.to_string())?
                    .unwrap_or_default();
                let txns = self
                    .server
                    .committed(&mut connection, &order.with, above, PAGE);
                answer.committed = txns.await?.into_iter().map(ids::txn_bytes).collect();
                answer.more = answer.committed.len() == PAGE as usize;
            }
            // A repeated order would meet the lock of its own first attempt.
            action if self.is_busy_with(action) => {}
            action => {
                self.prepare_for(order, &mut connection, &found).await?;
                tracing::warn!(
                    ?action,
                    found.server,
                    "an operator has ordered a change of the journal"
                );
                self.allow(action, &found);
            }
        }
        Ok(answer)
    }

    fn allow(&self, action: JournalAction, found: &Found) {
        self.permit.replace(Some(Permit {
            action,
            server: found.server.clone(),
            journal: (found.header.id, found.header.number),
            until: Instant::now() + PERMIT_FOR,
        }));
        self.is_permitted.notify_one();
    }

    /// Permits what `triumvir journal go-on` would, if a journal that is old or damaged serves only an outbox. Called with
    /// the lock. It waits first, so that a copy which reaches the newest state is accepted instead.
    pub(super) async fn go_on_alone(
        &self,
        connection: &mut S::Connection,
        found: &Found,
    ) -> Result<(), String> {
        let state = (found.header.id, found.header.number);
        let since = match self.gone_back.get() {
            Some((earlier, since)) if earlier == state => since,
            _ => Instant::now(),
        };
        self.gone_back.set(Some((state, since)));
        if since.elapsed() < GO_ON_AFTER {
            return Ok(());
        }
        if let Some(why) = self.why_it_goes_on(connection, found).await? {
            let reported = self.report_loss(why, Vec::new());
            self.pinging(connection, reported).await??;
            self.allow(JournalAction::GoOn, found);
        } else if self.left_to_operator.replace(Some(state)) != Some(state) {
            tracing::info!("the journal may not go on by itself, and waits for an operator");
        }
        Ok(())
    }

    /// See [`outbox::goes_on`]. A journal from another database never does.
    pub(super) async fn why_it_goes_on(
        &self,
        connection: &mut S::Connection,
        found: &Found,
    ) -> Result<Option<&'static str>, String> {
        if found.has_moved() {
            return Ok(None);
        }
        let marks = self.server.keys_of(connection, outbox::ALONE).await?;
        let name = &self.settings.participant.name;
        Ok(outbox::goes_on(name, &marks, found.cannot_prepare))
    }

    async fn inspect(
        &self,
        connection: &mut S::Connection,
        found: Found,
    ) -> Result<v1::JournalState, String> {
        let prepared = self.server.prepared(connection).await?;
        let (fault, why) = self.refusal().await?;
        let since = found.header.since_millis.map(TxnId::at_millis);
        Ok(v1::JournalState {
            server: found.server,
            why,
            fault: fault.into(),
            number: found.header.number,
            works_elsewhere: !self.server.has_work(),
            drained: found.header.is_drained,
            since: since.map(ids::txn_bytes).unwrap_or_default(),
            horizon: ids::txn_bytes(found.header.horizon),
            live: found.header.live.into_iter().map(ids::txn_bytes).collect(),
            prepared: prepared
                .iter()
                .map(|work| ids::txn_bytes(work.txn))
                .collect(),
        })
    }

    /// Why this copy cannot work. Empty if it can.
    async fn refusal(&self) -> Result<(CopyFault, String), String> {
        // Refused copies take turns. Meanwhile, each can look like a standby or a new holder for a moment.
        let is_settled = |state: &State| {
            !matches!(
                state,
                State::Starting | State::Standby | State::Holder { registered: false }
            )
        };
        let mut state = self.state();
        let _ = timeout(SETTLE_MAX, state.wait_for(is_settled)).await;
        match &*self.state.borrow() {
            State::Trouble(why) | State::Problem(why) | State::Refused(why) => {
                Ok((self.notes.borrow().fault, why.clone()))
            }
            State::Holder { registered: true } => Ok(Default::default()),
            State::Standby if self.holder.get().accepted => Ok(Default::default()),
            State::Starting | State::Standby | State::Holder { registered: false } => {
                Err("the cluster has not judged the journal yet. Repeat the command".to_owned())
            }
        }
    }

    /// Fails unless the order is the remedy for this copy's fault. Has the cluster record the loss that it names.
    async fn prepare_for(
        &self,
        order: &v1::JournalOrder,
        connection: &mut S::Connection,
        found: &Found,
    ) -> Result<(), String> {
        use CopyFault::{
            JournalDamaged, JournalForeign, JournalMissing, JournalMoved, JournalNewer, JournalOld,
        };
        match (order.action(), self.refusal().await?) {
            (JournalAction::Accept, (JournalMoved | JournalNewer, _)) => Ok(()),
            (
                JournalAction::GoOn,
                (JournalOld | JournalMissing | JournalDamaged | JournalMoved | JournalNewer, _),
            ) => {
                let Some(loss) = &order.loss else {
                    return Ok(());
                };
                let txns = loss
                    .txns
                    .iter()
                    .filter_map(|txn| ids::txn("txns", txn).ok());
                self.report_loss(&loss.why, txns.collect()).await
            }
            (JournalAction::Reset, (JournalMissing, _)) if order.force => Ok(()),
            (JournalAction::Reset, (JournalMissing, _)) => Err(format!(
                "{} has no journal of another cluster. If it has lost commits, run `triumvir journal go-on`, which \
                 records that. If it is a staging copy, add --force",
                found.server
            )),
            (JournalAction::Reset, (JournalForeign, _)) => {
                self.check_unused(connection).await?;
                match order.force || found.has_moved() {
                    true => Ok(()),
                    false => Err(format!(
                        "{} may be the database of the other cluster itself: its journal does not show that it is a \
                         dump. If it is a copy, add --force",
                        found.server
                    )),
                }
            }
            (_, (_, why)) if why.is_empty() => {
                Err("the cluster does not refuse this journal".to_owned())
            }
            (_, (_, why)) => Err(format!(
                "this command is not the remedy for what is wrong: {why}"
            )),
        }
    }

    /// Fails if the other cluster works in this database.
    async fn check_unused(&self, connection: &mut S::Connection) -> Result<(), String> {
        for _ in 0..TRIES {
            if self.server.lock(connection, NEVER).await? == Lock::Taken {
                return Ok(());
            }
            sleep(TRY_EVERY).await;
        }
        Err(format!(
            "the other cluster works in {}, so that is no copy. Correct the URL",
            self.checkups.found.borrow().server
        ))
    }

    /// Has the cluster show that these commits, or unknown ones, are lost.
    pub(super) async fn report_loss(&self, why: &str, txns: Vec<TxnId>) -> Result<(), String> {
        let cluster = Cluster::of::<anyhow::Error>(&self.settings.participant);
        let cluster = cluster.map_err(|error| error.to_string())?;
        let reported = timeout(REPORT_MAX, cluster.report_loss(why, txns)).await;
        reported.map_err(|_| "the cluster has not recorded the loss".to_owned())
    }
}
