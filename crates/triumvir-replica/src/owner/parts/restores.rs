//! Transactions from before a restore of which nobody has told this cluster an outcome. Participants end almost all of
//! them among themselves. A person decides the others: those in two-phase mode, and those of a participant that is lost
//! as well.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;
use triumvir_protocol::{
    Answer, Decision, Digest, DiskId, Incarnation, LostPoll, Message, NotClosed, NotDecided,
    ParticipantId, ParticipantKind, Polled, Record, Register, Request, Terms, TxnId, close_restore,
};
use triumvir_wire::{ApiError, Code, ids, v1};

use super::audit::Audit;
use super::registrations::Registrations;
use crate::observe::heuristic;
use crate::owner::context::Context;
use crate::state::input::{LostAction, LostCall};

/// How long participants may take to answer.
const PATIENCE: Duration = Duration::from_secs(2);
/// A participant in doubt asks more often than that.
const ASKED_MAX: Duration = Duration::from_secs(30);
/// How many of these transactions this replica remembers.
const KNOWN_MAX: usize = 10_000;

/// The transactions about which participants ask in vain, and the operators' calls about them.
#[derive(Debug, Default)]
pub(crate) struct Restores {
    /// With the time at which a participant has asked last.
    known: BTreeMap<TxnId, (Terms, Instant)>,
    /// All participants of which others have told.
    participants: BTreeMap<ParticipantId, String>,
    calls: Vec<Pending>,
    /// Calls that start again when the removal of missing participants is applied.
    removing: Vec<(LostCall, oneshot::Receiver<()>)>,
    /// The number of the last call.
    number: u64,
}

/// A call that waits until participants have said how far they are.
#[derive(Debug)]
struct Pending {
    call: LostCall,
    number: u64,
    found: BTreeMap<TxnId, LostPoll>,
    /// How many older branches each participant has reported to be in doubt.
    in_doubt: BTreeMap<ParticipantId, u64>,
    /// The polls without an answer.
    polled: BTreeSet<(TxnId, ParticipantId)>,
    /// Who has not answered the [`v1::LostQuestion`] yet.
    asked: BTreeSet<ParticipantId>,
    until: Instant,
}

/// What a call needs next.
#[expect(
    clippy::large_enum_variant,
    reason = "it is returned, and never stored"
)]
enum Step {
    Propose(Record),
    Remove(Vec<ParticipantId>),
}

impl Restores {
    /// This replica no longer leads.
    pub(crate) fn drop_calls(&mut self) {
        self.calls.clear();
        self.removing.clear();
    }

    /// A participant has told which others it has ever known.
    pub(crate) fn remember(&mut self, peers: &[(ParticipantId, String)]) {
        self.participants.extend(peers.iter().cloned());
    }

    /// The oldest transaction for whose outcome a participant waits in vain.
    pub(crate) fn oldest_in_doubt(&self) -> Option<TxnId> {
        let mut known = self.known.iter();
        let oldest = known.find(|(_, (_, asked))| asked.elapsed() < ASKED_MAX);
        oldest.map(|(txn, _)| *txn)
    }

    /// A participant asks for the outcome of a transaction with these `terms`.
    pub(crate) fn on_inquiry(&mut self, cx: &Context<'_>, txn: TxnId, terms: &Terms) {
        if cx.decisions.is_lost(txn) && self.known.len() < KNOWN_MAX {
            let now = Instant::now();
            let known = self.known.entry(txn);
            known.or_insert_with(|| (terms.clone(), now)).1 = now;
        }
    }

    /// An operator asks about these transactions. First asks all their participants.
    pub(crate) fn on_call(
        &mut self,
        cx: &mut Context<'_>,
        audit: &mut Audit,
        registrations: &Registrations,
        call: LostCall,
    ) {
        // A dropped `reply` tells the caller that this replica does not lead.
        if !cx.leads() {
            return;
        }
        let decisions = cx.decisions;
        self.known.retain(|txn, _| decisions.is_lost(*txn));
        let action = call.action;
        let known = self.known.iter().filter(|(known, _)| match action {
            LostAction::List => true,
            LostAction::Decide { txn, .. } => txn == **known,
            LostAction::Close { .. } => false,
        });
        let found = known.map(|(txn, (terms, _))| (*txn, LostPoll::new(decisions, terms.clone())));
        self.number += 1;
        let mut pending = Pending {
            call,
            number: self.number,
            found: found.collect(),
            in_doubt: BTreeMap::new(),
            polled: BTreeSet::new(),
            asked: BTreeSet::new(),
            until: Instant::now() + PATIENCE,
        };
        match action {
            LostAction::Close { .. } => ask_in_doubt(cx, &mut pending),
            LostAction::List | LostAction::Decide { .. } => poll_lost(cx, &mut pending),
        }
        self.calls.push(pending);
        self.finish_calls(cx, audit, registrations);
    }

    /// A participant has answered a [`v1::LostQuestion`].
    pub(crate) fn on_report(
        &mut self,
        cx: &mut Context<'_>,
        audit: &mut Audit,
        registrations: &Registrations,
        from: ParticipantId,
        report: v1::LostReport,
    ) {
        let mut calls = self.calls.iter_mut();
        if let Some(pending) = calls.find(|pending| pending.number == report.number)
            && pending.asked.remove(&from)
        {
            pending.in_doubt.insert(from, report.in_doubt);
            let answer = report.answer.map(<(TxnId, Digest, Message)>::try_from);
            if let Some(Ok((txn, _, Message::Answer(answer)))) = answer
                && let Some(poll) = pending.found.get_mut(&txn)
            {
                poll.answers.insert(from, Polled::from(&answer));
            }
            self.finish_calls(cx, audit, registrations);
        }
    }

    /// A participant has answered a leader, perhaps because of such a call.
    pub(crate) fn on_answer(
        &mut self,
        cx: &mut Context<'_>,
        audit: &mut Audit,
        registrations: &Registrations,
        from: ParticipantId,
        (txn, digest, answer): (TxnId, Digest, &Answer),
    ) {
        if self.calls.is_empty() {
            return;
        }
        for pending in &mut self.calls {
            if let Some(poll) = pending.found.get_mut(&txn)
                && poll.terms.digest == digest
                && pending.polled.remove(&(txn, from))
            {
                poll.answers.insert(from, Polled::from(answer));
            }
        }
        self.finish_calls(cx, audit, registrations);
    }

    /// Carries out the calls whose participants have all answered, or did not answer in time.
    pub(crate) fn finish_calls(
        &mut self,
        cx: &mut Context<'_>,
        audit: &mut Audit,
        registrations: &Registrations,
    ) {
        let now = Instant::now();
        let ready =
            |one: &mut Pending| one.polled.is_empty() && one.asked.is_empty() || one.until <= now;
        let ready: Vec<_> = self.calls.extract_if(.., ready).collect();
        for pending in ready {
            let (call, found) = (pending.call, pending.found);
            let step = match call.action {
                LostAction::List => {
                    let _ = call.reply.send(Ok(self.describe_lost(cx, &found)));
                    continue;
                }
                LostAction::Decide {
                    txn,
                    outcome,
                    without_missing,
                } => self.decide_lost(
                    cx,
                    registrations,
                    txn,
                    outcome,
                    without_missing,
                    found.get(&txn),
                ),
                LostAction::Close { without_missing } => {
                    self.close_restore(cx, registrations, &pending.in_doubt, without_missing)
                }
            };
            match step {
                Ok(Step::Propose(record)) => {
                    for (txn, poll) in &found {
                        for id in &poll.removed {
                            let (name, how) = (self.lost_name(cx, *id), heuristic::REMOVED);
                            cx.proposals.extend(heuristic::record(
                                cx.decisions,
                                &name,
                                &[*txn],
                                how,
                            ));
                        }
                    }
                    cx.proposals.extend([record]);
                    let applied = audit.record_and_notify(cx, &call.by, &call.text);
                    tokio::spawn(async move {
                        if applied.await.is_ok() {
                            let _ = call.reply.send(Ok(v1::LostResponse::default()));
                        }
                    });
                }
                Ok(Step::Remove(missing)) => self.remove_missing(cx, audit, call, &missing),
                Err(why) => {
                    let refusal = ApiError::new(Code::RestoreUndecided, why);
                    let _ = call.reply.send(Err(refusal));
                }
            }
        }
    }

    fn decide_lost(
        &self,
        cx: &Context<'_>,
        registrations: &Registrations,
        txn: TxnId,
        outcome: Decision,
        without_missing: bool,
        poll: Option<&LostPoll>,
    ) -> Result<Step, String> {
        let Some(poll) = poll else {
            return Err(format!("no participant waits for the outcome of {txn}"));
        };
        let mut listed = poll.terms.participants.iter().copied();
        let silent = listed.find(|id| cx.sessions.is_up(*id) && !poll.answers.contains_key(id));
        match (poll.decide(cx.rules, txn, outcome), silent) {
            (Ok(record), _) => Ok(Step::Propose(record)),
            (Err(_), Some(id)) => Err(self.why_silent(cx, id)),
            (Err(NotDecided::NotStuck), _) => {
                Err("its participants end it among themselves within seconds".to_owned())
            }
            (Err(NotDecided::OnlyAbort), _) => {
                Err("without all its participants, it can only be aborted".to_owned())
            }
            (Err(NotDecided::Missing(missing)), _) if without_missing => {
                check_nobody_registers(registrations)?;
                Ok(Step::Remove(missing))
            }
            (Err(NotDecided::Missing(missing)), _) => Err(format!(
                "{} does not answer, and may know the outcome: start it",
                self.lost_names(cx, &missing)
            )),
        }
    }

    /// Removes participants for good. `call` then starts again, and its poll names them to the others.
    fn remove_missing(
        &mut self,
        cx: &mut Context<'_>,
        audit: &mut Audit,
        mut call: LostCall,
        missing: &[ParticipantId],
    ) {
        for &participant in missing {
            if !cx.decisions.participants().contains_key(&participant) {
                let register = self.stand_in(cx, participant);
                cx.proposals.extend([Record::Register(register)]);
            }
            cx.proposals.extend([Record::Remove { participant }]);
        }
        let action = format!("remove {} to {}", self.lost_names(cx, missing), call.text);
        let applied = audit.record_and_notify(cx, &call.by, &action);
        // Who has answered this poll and misses the next one is not lost.
        if let LostAction::Decide {
            without_missing, ..
        } = &mut call.action
        {
            *without_missing = false;
        }
        self.removing.push((call, applied));
    }

    /// The registration of a participant that has not come back. Only a registered participant can be removed.
    fn stand_in(&self, cx: &Context<'_>, id: ParticipantId) -> Register {
        let is_free = |name: &String| {
            (1..=Record::NAME_MAX).contains(&name.len()) && cx.decisions.participant(name).is_none()
        };
        let name = self.participants.get(&id).cloned().filter(is_free);
        Register {
            name: name.unwrap_or_else(|| format!("lost-{id}")).into(),
            // Nobody knows its folder. Real ones have random ids.
            disk: DiskId(id.0.into()),
            previous: Incarnation(0),
            nonce: id.0.into(),
            address: "unknown".into(),
            replace: false,
            kind: ParticipantKind::default(),
            at_millis: cx.clock.millis(),
            id: Some(id),
        }
    }

    /// Starts the calls again whose missing participants are removed now.
    pub(crate) fn resume_calls(
        &mut self,
        cx: &mut Context<'_>,
        audit: &mut Audit,
        registrations: &Registrations,
    ) {
        let removing = &mut self.removing;
        let ready = removing.extract_if(.., |(_, applied)| applied.try_recv().is_ok());
        for (call, _) in ready.collect::<Vec<_>>() {
            self.on_call(cx, audit, registrations, call);
        }
    }

    fn close_restore(
        &self,
        cx: &Context<'_>,
        registrations: &Registrations,
        in_doubt: &BTreeMap<ParticipantId, u64>,
        without_missing: bool,
    ) -> Result<Step, String> {
        let record = close_restore(cx.rules, cx.decisions, in_doubt);
        let record = record.map_err(|why| match why {
            NotClosed::NotOpen => {
                "the cluster was not restored, or this is closed already".to_owned()
            }
            NotClosed::Missing(id) => self.why_silent(cx, id),
            NotClosed::InDoubt(id, count) => {
                let name = self.lost_name(cx, id);
                format!("transactions are still prepared: {count} at {name}")
            }
        })?;
        check_nobody_registers(registrations)?;
        let known = cx.decisions.participants();
        if known.is_empty() && !without_missing {
            return Err("no participant has come back yet".to_owned());
        }
        let mut others = self.participants.iter();
        // Participants also remember those that were replaced. The successor has the same name and a higher id.
        let missing = others.find(|(id, name)| {
            !known.contains_key(id) && cx.decisions.participant(name) < Some(**id)
        });
        if let Some((_, name)) = missing.filter(|_| !without_missing) {
            return Err(format!(
                "{name} took part before the loss, and has not come back. What it has prepared would end without regard \
                 to the others: start it first. Only if all that have not come back are lost for good, use \
                 --without-missing"
            ));
        }
        Ok(Step::Propose(record))
    }

    fn why_silent(&self, cx: &Context<'_>, id: ParticipantId) -> String {
        let name = self.lost_name(cx, id);
        match cx.sessions.is_up(id) {
            true => format!(
                "{name} is connected, but has not answered: try again. If its version is older than that of the \
                 replicas, upgrade it"
            ),
            false => format!("{name} is not connected: start it, or remove it"),
        }
    }

    /// The name of a participant, also if only the others remember it.
    fn lost_name(&self, cx: &Context<'_>, id: ParticipantId) -> String {
        let remembered = self.participants.get(&id).cloned();
        remembered.unwrap_or_else(|| cx.directory.name(id))
    }

    fn lost_names(&self, cx: &Context<'_>, ids: &[ParticipantId]) -> String {
        let names: Vec<_> = ids.iter().map(|id| self.lost_name(cx, *id)).collect();
        names.join(", ")
    }

    fn describe_lost(
        &self,
        cx: &Context<'_>,
        found: &BTreeMap<TxnId, LostPoll>,
    ) -> v1::LostResponse {
        let branch = |id: ParticipantId, poll: &LostPoll| v1::LostBranch {
            participant: self.lost_name(cx, id),
            state: match poll.answers.get(&id) {
                Some(Polled::Prepared) => "prepared",
                Some(Polled::Read) => "has only read",
                Some(Polled::Ended(Decision::Commit)) => "committed",
                Some(Polled::Ended(Decision::Abort)) => "aborted",
                None if poll.removed.contains(&id) => "removed",
                None => "does not answer",
            }
            .to_owned(),
        };
        let stuck = found.iter().filter(|(_, poll)| poll.is_stuck());
        let transactions = stuck.map(|(txn, poll)| {
            let listed = poll.terms.participants.iter();
            v1::LostTransaction {
                txn: ids::txn_bytes(*txn),
                branches: listed.map(|id| branch(*id, poll)).collect(),
            }
        });
        v1::LostResponse {
            transactions: transactions.collect(),
            sagas_known_since_millis: cx.decisions.sagas().known_since(cx.clock.saga_millis()),
        }
    }
}

/// Asks every participant what it has in doubt. Inquiries do not tell that: they may be late or lost.
fn ask_in_doubt(cx: &mut Context<'_>, pending: &mut Pending) {
    let known = cx.decisions.participants().keys().copied();
    pending.asked = known.filter(|id| cx.sessions.is_up(*id)).collect();
    for participant in &pending.asked {
        let question = v1::LostQuestion {
            number: pending.number,
            ..v1::LostQuestion::default()
        };
        cx.sessions.ask_lost(*participant, question);
    }
}

fn poll_lost(cx: &mut Context<'_>, pending: &mut Pending) {
    let decides = matches!(pending.call.action, LostAction::Decide { .. });
    for (txn, LostPoll { terms, removed, .. }) in &pending.found {
        for participant in terms.participants.iter().copied() {
            if !cx.sessions.is_up(participant) {
                continue;
            }
            let poll = (*txn, terms.digest, Request::Poll);
            if decides && !removed.is_empty() {
                // The answer to a plain poll may be from a time when it still listened to the removed ones.
                let question = v1::LostQuestion {
                    number: pending.number,
                    removed: removed.iter().map(|id| id.0).collect(),
                    poll: Some(poll.into()),
                };
                cx.sessions.ask_lost(participant, question);
                pending.asked.insert(participant);
            } else {
                cx.sessions.send(participant, poll.into());
                pending.polled.insert((*txn, participant));
            }
        }
    }
}

/// A registration that is proposed would be applied first, and nobody has asked that participant.
fn check_nobody_registers(registrations: &Registrations) -> Result<(), String> {
    match registrations.is_empty() {
        true => Ok(()),
        false => Err("a participant is just coming back: try again".to_owned()),
    }
}
