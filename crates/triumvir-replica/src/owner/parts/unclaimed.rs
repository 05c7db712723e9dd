//! Asks participants, before a client gets its answer, what applications have prepared under an id without a vote.
//!
//! An application prepares its own transactions, and nobody sees it doing that. So it can prepare work at a
//! participant that its commit request forgets, or under an id that has ended. Each of these would make a plain
//! answer wrong. An id that was drawn for exactly these participants, or for this request, needs no question.

use std::collections::BTreeSet;

use tokio::sync::oneshot;
use tokio::time::Instant;
use triumvir_protocol::{Decision, Decisions, ParticipantId, Phase, RecordState, TxnId};

use crate::named_ids;
use crate::owner::context::Context;
use crate::state::commit::Commit;
use crate::state::input::{Answered, Prepared};

/// Calls that wait until participants have answered.
#[derive(Default)]
pub(crate) struct Unclaimed {
    questions: Vec<Question>,
}

/// A client's call that waits for the participants' answers.
#[derive(Debug)]
pub(crate) struct Question {
    txn: TxnId,
    call: Call,
    waiting: BTreeSet<ParticipantId>,
    found: Prepared,
    until: Instant,
}

#[derive(Debug)]
enum Call {
    Commit(Box<Commit>),
    /// An abort of a transaction that is forgotten.
    Abort(oneshot::Sender<Answered>),
}

impl Unclaimed {
    /// Returns `call` if it can be handled at once. Otherwise first asks participants about unclaimed work.
    pub(crate) fn ask_before_commit(
        &mut self,
        cx: &mut Context<'_>,
        call: Box<Commit>,
    ) -> Option<Box<Commit>> {
        let Some(submission) = &call.submission else {
            return Some(call);
        };
        let (txn, listed) = (call.txn, &submission.terms.participants);
        let committed = match cx.decisions.record_state(txn) {
            RecordState::Forgotten => true,
            RecordState::Ended(ended) => ended.outcome == Decision::Commit,
            RecordState::Open(_) | RecordState::Absent => {
                let Some(coordinator) = cx.coordinator else {
                    return Some(call);
                };
                match coordinator.phase(txn) {
                    Some(phase) => phase == Phase::Committed,
                    None => {
                        let names = listed.iter().map(|id| cx.directory.name(*id));
                        if call.own_id || named_ids::is_for(txn, names) {
                            return Some(call);
                        }
                        let all = cx.decisions.participants().keys().copied();
                        let others = all.filter(|id| !listed.contains(id));
                        let others = others.filter(|id| cx.sessions.trouble(*id).is_none());
                        let others = others.collect();
                        return self
                            .ask(cx, txn, others, Call::Commit(call))
                            .and_then(commit);
                    }
                }
            }
        };
        if !committed {
            return Some(call);
        }
        let listed = listed.to_vec();
        self.ask(cx, txn, listed, Call::Commit(call))
            .and_then(commit)
    }

    /// Asks the participants in `tell` before the client hears that `txn` is forgotten. Returns `reply` if there
    /// is nothing to ask.
    pub(crate) fn ask_before_abort(
        &mut self,
        cx: &mut Context<'_>,
        txn: TxnId,
        tell: &[ParticipantId],
        reply: oneshot::Sender<Answered>,
    ) -> Option<oneshot::Sender<Answered>> {
        if cx.decisions.record_state(txn) != RecordState::Forgotten {
            return Some(reply);
        }
        match self.ask(cx, txn, tell.to_vec(), Call::Abort(reply))? {
            Call::Abort(reply) => Some(reply),
            Call::Commit(_) => None,
        }
    }

    /// Asks those of `participants` that applications can prepare work at. Returns `call` if there are none.
    fn ask(
        &mut self,
        cx: &mut Context<'_>,
        txn: TxnId,
        participants: Vec<ParticipantId>,
        call: Call,
    ) -> Option<Call> {
        let prepares = |id: &ParticipantId| {
            let known = cx.decisions.participants().get(id);
            known.is_some_and(|known| known.is_current() && !known.kind.prepare.is_empty())
        };
        let asked = participants.into_iter().filter(prepares);
        let waiting: BTreeSet<_> = asked
            .filter(|id| cx.sessions.ask_unclaimed(*id, txn))
            .collect();
        if waiting.is_empty() {
            return Some(call);
        }
        self.questions.push(Question {
            txn,
            call,
            waiting,
            found: Prepared::new(),
            until: Instant::now() + cx.config.unclaimed_wait,
        });
        None
    }

    /// A participant has answered.
    pub(crate) fn on_report(&mut self, from: ParticipantId, txn: TxnId, names: &[String]) {
        for question in self.questions.iter_mut().filter(|one| one.txn == txn) {
            if question.waiting.remove(&from) {
                let names = names.iter().map(|name| (from, name.clone()));
                question.found.extend(names);
            }
        }
    }

    /// Takes the calls whose participants have all answered, or did not answer in time.
    pub(crate) fn take_ready(&mut self) -> Vec<Question> {
        let now = Instant::now();
        let ready = |one: &mut Question| one.waiting.is_empty() || one.until <= now;
        self.questions.extract_if(.., ready).collect()
    }

    /// This replica no longer leads.
    pub(crate) fn drop_calls(&mut self) {
        self.questions.clear();
    }
}

impl Question {
    pub(crate) fn txn(&self) -> TxnId {
        self.txn
    }

    /// Answers the client, or returns its call if the commit may go on. `is_known` says whether the transaction has a
    /// record or is in flight.
    pub(crate) fn answer(self, decisions: &Decisions, is_known: bool) -> Option<Box<Commit>> {
        let Self {
            txn, call, found, ..
        } = self;
        let forgotten = decisions.record_state(txn) == RecordState::Forgotten;
        match call {
            Call::Abort(reply) => drop(reply.send(Answered::Expired(found))),
            Call::Commit(call) if found.is_empty() || !forgotten && is_known => return Some(call),
            Call::Commit(call) if forgotten => {
                let _ = call.reply.send(Answered::Expired(found));
            }
            Call::Commit(call) => drop(call.reply.send(Answered::NotNamed(found))),
        }
        None
    }
}

fn commit(call: Call) -> Option<Box<Commit>> {
    match call {
        Call::Commit(call) => Some(call),
        Call::Abort(_) => None,
    }
}
