//! Orphans: prepared transactions without a branch. An application prepared its transaction but never asked to commit
//! it, the adapter was killed before it had stored its vote, the server has undone a commit, or the adapter's data folder
//! is new.
//!
//! The adapter finishes an orphan only if there is evidence of how it must end. Otherwise an operator must decide.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use triumvir_participant::{Registered, TxnId};
use triumvir_protocol::Decision;

use super::{Database, Facts, Session, Step, carried, findings};
use crate::{Rounds, Waits};

const EVERY: Duration = Duration::from_secs(2);
/// The pause between rounds until the first round has succeeded.
const SOON: Duration = Duration::from_millis(50);
/// The pause between rounds while the participant is drained.
const DRAINED_EVERY: Duration = Duration::from_millis(250);
/// How long work waits whose commit request was to follow at once. A new leader gives it this time again.
const COMMIT_FOLLOWS: Duration = Duration::from_secs(2);
/// How long the work of an interrupted vote waits.
const INTERRUPTED: Duration = Duration::from_secs(1);

/// A prepared transaction that may have no branch.
#[derive(Clone, Debug)]
pub struct Orphan<F> {
    /// The transaction id in its name, for operators.
    pub id: Option<TxnId>,
    /// Identifies it also if its name is used again.
    pub key: u128,
    /// Whether its name belongs to this participant.
    pub ours: bool,
    /// Whether the adapter has prepared it, with the SQL of a commit request.
    pub from_request: bool,
    /// The role that has prepared it, if the database knows it.
    pub owner: String,
    /// How long it has been prepared.
    pub age: Duration,
    /// What it waits for.
    pub waits: Waits,
    /// What only this adapter needs.
    pub found: F,
}

/// What to do with an orphan.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// Roll it back, for this reason.
    RollBack(&'static str),
    /// Commit it, for this reason: its commit was undone, or never ran.
    Commit(&'static str),
    /// Wait for this.
    Wait(&'static str),
    /// An operator must decide, for this reason.
    LeaveToOperator(&'static str),
}

/// The released enums have no variant for this, so the text is its name.
pub(super) const UNASKED: &str = "a commit request";

impl Verdict {
    /// For work of which the cluster has not heard yet.
    pub const UNASKED: Self = Self::Wait(UNASKED);

    /// For committed work that a restore of the database has made prepared again.
    pub const RESTORED: Self = Self::LeaveToOperator(
        "the server was restored to an earlier point, or a failover has lost commits. If all databases were restored, roll back the transaction; otherwise commit it",
    );
}

/// One round of the search.
#[derive(Debug)]
pub struct Round<'a, F> {
    /// The session in which everything was found.
    pub session: &'a Session<F>,
    /// What the cluster has said about this participant.
    pub registered: &'a Registered,
    /// For how long the cluster has had a participant of this name.
    pub name_age: Duration,
}

/// What the rounds have found out so far.
#[derive(Debug, Default)]
struct Known {
    /// Since when the cluster has answered without interruption.
    answered: Option<Instant>,
    /// When each prepared transaction was seen first, by its key.
    seen: BTreeMap<u128, Instant>,
}

/// Looks for orphans in regular rounds, until the adapter is dropped.
pub(super) async fn sweep<D: Database>(database: Weak<D>, rounds: Arc<Rounds>) {
    let (mut known, mut pause) = (Known::default(), SOON);
    loop {
        rounds.next(pause).await;
        let Some(database) = database.upgrade() else {
            return;
        };
        rounds.run(round(&database, &mut known, &mut pause)).await;
    }
}

async fn round<D: Database>(database: &Arc<D>, known: &mut Known, pause: &mut Duration) {
    let frame = database.frame();
    let Some(registered) = frame.registered.get() else {
        return; // The cluster has not accepted this start.
    };
    let Ok(session) = frame.session() else {
        return;
    };
    match sweep_once(&**database, &session, registered, known).await {
        Ok(_) if frame.is_drained() => *pause = DRAINED_EVERY,
        Ok(due) => *pause = due.max(SOON),
        Err(error) => tracing::warn!(%error, "cannot look for orphans; trying again"),
    }
    findings::update(&**database);
}

/// Returns the time until the next round is due.
async fn sweep_once<D: Database>(
    database: &D,
    session: &Session<Facts<D>>,
    registered: &Registered,
    known: &mut Known,
) -> anyhow::Result<Duration> {
    let frame = database.frame();
    let mut lent = frame.questioner(session).await?;
    let mut found = database.prepared(session, &mut lent.connection).await?;
    lent.give_back();
    known.see(&mut found);
    database.begin_round(session, registered, &found).await?;
    frame.set_checked();
    if found.is_empty() {
        frame.orphans.lock().clear();
        return Ok(EVERY);
    }
    let (name_age, led) = frame.cluster.ages(registered.name_since).await;
    let round = Round {
        session,
        registered,
        name_age,
    };
    let answers = frame.cluster.answers().await;
    known.answered = answers.then(|| known.answered.unwrap_or_else(Instant::now));
    let answered = known.answered.map(|since| since.elapsed());
    let (before, mut listed) = (frame.orphans(), BTreeMap::new());
    let mut due = EVERY;
    for (name, mut orphan) in found {
        let patience = patience(database, &orphan);
        let mut patient = orphan.age >= patience && answered.is_some_and(|time| time >= patience);
        if database.commit_follows(&orphan) {
            let left = patience.saturating_sub(orphan.age.min(led.unwrap_or_default()));
            patient = left.is_zero();
            due = if patient { due } else { due.min(left) };
        } else if patient && orphan.ours && !orphan.from_request && !frame.is_drained() {
            // The step's own timeout applies.
            patient = !frame.cluster.is_live_attempt(orphan.id).await;
        }
        let verdict = match orphan.id.zip(database.voters(&orphan)) {
            _ if orphan.id.is_some_and(|txn| frame.is_voting(txn)) => {
                Verdict::Wait("the cluster's decision")
            }
            Some(work) => carried::judge(database, &round, &orphan, work, patient).await,
            None => database.judge(&round, &name, &orphan, patient).await,
        };
        if let Some(waits) = carry_out(database, session, &name, &orphan, verdict).await {
            let told = before.get(&name).map(|old| &old.waits);
            if let Waits::ForOperator(why) = &waits
                && told != Some(&waits)
            {
                tracing::error!(
                    name,
                    %why,
                    "ALARM: an operator must decide how this prepared transaction ends"
                );
            }
            orphan.waits = waits;
            listed.insert(name, orphan);
        }
    }
    *frame.orphans.lock() = listed;
    Ok(due)
}

/// How long a prepared transaction waits for its commit request.
pub(super) fn patience<D: Database>(database: &D, orphan: &Orphan<D::Found>) -> Duration {
    // Nobody asks to commit the work of an interrupted vote: the cluster sends its SQL again. And a drained participant
    // refuses the commit request. So there is no reason to wait for one.
    match orphan.from_request || orphan.ours && database.frame().is_drained() {
        true => INTERRUPTED.min(database.orphan_after()),
        false if database.commit_follows(orphan) => COMMIT_FOLLOWS.min(database.orphan_after()),
        false => database.orphan_after(),
    }
}

/// Finishes an orphan, or returns what it waits for.
async fn carry_out<D: Database>(
    database: &D,
    session: &Session<Facts<D>>,
    name: &str,
    orphan: &Orphan<D::Found>,
    verdict: Verdict,
) -> Option<Waits> {
    let (decision, why) = match verdict {
        Verdict::RollBack(why) => (Decision::Abort, why),
        Verdict::Commit(why) => (Decision::Commit, why),
        Verdict::Wait(what) => return Some(Waits::For(Cow::Borrowed(what))),
        Verdict::LeaveToOperator(why) => return Some(Waits::ForOperator(Cow::Borrowed(why))),
    };
    tracing::info!(name, why, ?decision, "finishing an orphan");
    metrics::counter!("triumvir_adapter_orphans_total", "why" => why).increment(1);
    match database.finish(session, name, orphan, decision).await {
        Ok(Step::End(_)) => None,
        Ok(Step::Again) => Some(Waits::For(Cow::Borrowed("the database to release it"))),
        Ok(Step::Stuck(why)) => Some(Waits::ForOperator(why)),
        Err(error) => {
            tracing::warn!(name, %error, "cannot finish the orphan; trying again");
            Some(orphan.waits.clone())
        }
    }
}

impl Known {
    /// Makes the ages right. The database's clock may have been set back since a transaction was prepared.
    fn see<F>(&mut self, found: &mut BTreeMap<String, Orphan<F>>) {
        let mut seen = BTreeMap::new();
        for orphan in found.values_mut() {
            let first = *self.seen.get(&orphan.key).unwrap_or(&Instant::now());
            orphan.age = orphan.age.max(first.elapsed());
            seen.insert(orphan.key, first);
        }
        self.seen = seen;
    }
}
