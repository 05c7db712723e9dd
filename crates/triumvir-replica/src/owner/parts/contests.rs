//! Tells a database from a dump or clone of it. Both have the same journal, but only one lock each. So if the holder can
//! write after another copy has got the lock, that copy is in another database.

use std::time::{Duration, Instant};

use tokio::sync::oneshot;
use triumvir_protocol::ParticipantId;
use triumvir_wire::v1;

use super::drains;
use crate::observe::concerns;
use crate::owner::context::Context;
use crate::state::copies::Contest;

/// How long the holder's write may take. After a failover of the database, commits can wait for this.
const PROOF_MAX: Duration = Duration::from_millis(1500);

/// The contests that wait for the holder's proof.
#[derive(Default)]
pub(crate) struct Contests {
    waiting: Vec<Waiting>,
    /// The number of the last one.
    last: u64,
}

struct Waiting {
    participant: ParticipantId,
    number: u64,
    until: Instant,
    /// The answer if no proof comes.
    answer: v1::ContestResponse,
    reply: oneshot::Sender<v1::ContestResponse>,
}

impl Contests {
    pub(crate) fn on_call(&mut self, cx: &mut Context<'_>, call: Contest) {
        let mut answer = v1::ContestResponse {
            replica: cx.config.replica,
            ..v1::ContestResponse::default()
        };
        let Some(participant) = cx.decisions.participant(&call.name) else {
            let _ = call.reply.send(answer);
            return;
        };
        let known = &cx.decisions.participants()[&participant];
        let own = call.journal.filter(|(disk, _)| *disk == known.disk);
        let heard = cx.sessions.journals.heard(cx.decisions, participant);
        answer.is_registered = own.is_some();
        answer.lacks =
            own.and_then(|(_, number)| cx.decisions.journal_lacks(participant, number, heard));
        answer.may_move = concerns::is_restore_unfinished(cx.decisions)
            || drains::is_drained(cx.decisions, cx.sessions, participant, &call.name);
        // Such a copy asks every two seconds, and the holder need not write each time.
        let is_refused = answer.lacks.is_some() && !call.replaces;
        if is_refused && cx.sessions.is_up(participant) {
            answer.holder = Some(known.address.to_string());
        } else if self.ask_proof(cx, participant) {
            return self.waiting.push(Waiting {
                participant,
                number: self.last,
                until: Instant::now() + PROOF_MAX,
                answer,
                reply: call.reply,
            });
        }
        let _ = call.reply.send(answer);
    }

    /// Asks the holder to raise the number of its journal. False if none is connected that would.
    pub(super) fn ask_proof(&mut self, cx: &mut Context<'_>, participant: ParticipantId) -> bool {
        self.last += 1;
        cx.sessions.ask_proof(participant, self.last)
    }

    /// The holder has written after it got the request with this `number`.
    pub(crate) fn on_proof(&mut self, cx: &mut Context<'_>, holder: ParticipantId, number: u64) {
        cx.sessions.journals.note_proof(holder);
        let known = cx.decisions.participants().get(&holder);
        let is_proved = |one: &mut Waiting| one.participant == holder && one.number <= number;
        for Waiting { answer, reply, .. } in self.waiting.extract_if(.., is_proved) {
            let holder = known.map(|known| known.address.to_string());
            let _ = reply.send(v1::ContestResponse { holder, ..answer });
        }
    }

    /// Answers those for which no proof will come.
    pub(crate) fn advance(&mut self, cx: &Context<'_>) {
        let is_over =
            |one: &mut Waiting| !cx.sessions.is_up(one.participant) || one.until <= Instant::now();
        for Waiting { answer, reply, .. } in self.waiting.extract_if(.., is_over) {
            let _ = reply.send(answer);
        }
    }
}
