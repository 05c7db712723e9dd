//! Participants register at each start. The call is answered when its record is applied.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use tokio::sync::oneshot;
use triumvir_protocol::{
    Decision, Decisions, DiskId, Horizon, Incarnation, ParticipantId, Record, Register,
    RegistrationRefused, TxnId,
};

use super::audit;
use crate::owner::context::Context;
use crate::state::input::{RegisterCall, Registered, RegistrationError};

/// Registrations that are proposed and not yet applied, by their nonce.
#[derive(Default)]
pub(crate) struct Registrations {
    pending: HashMap<u128, PendingRegistration>,
}

/// A registration that is proposed and not yet applied.
struct PendingRegistration {
    /// The address that was proposed last.
    address: Arc<str>,
    replies: Vec<oneshot::Sender<Result<Registered, RegistrationError>>>,
}

impl Registrations {
    pub(crate) fn on_call(&mut self, cx: &mut Context<'_>, call: RegisterCall) {
        let RegisterCall {
            mut register,
            newest,
            journal_number,
            seen,
            by,
            reply,
        } = call;
        if !cx.leads() {
            return;
        }
        // Folders are never deleted from the registry. So this one belongs to another cluster of the same
        // name, or this cluster has lost its state.
        let known = cx.decisions.participants();
        let restored = cx.decisions.past().bound > Horizon::default();
        let was_registered = register.previous > Incarnation(0) || register.id.is_some();
        let is_unknown =
            was_registered && !restored && !known.values().any(|known| known.disk == register.disk);
        register.id = register.id.filter(|_| restored);
        // The registry lacks the folder of a participant that was removed before it came back.
        if let Some(id) = register.id
            && known.get(&id).is_some_and(|known| known.removed)
        {
            let disk = register.disk;
            let removed = RegistrationRefused::Removed { id, disk };
            let _ = reply.send(Err(RegistrationError::Refused(removed)));
            return;
        }
        let is_foreign = match seen {
            Some(seen) => {
                !cx.decisions.has_reached(&seen)
                    || is_unknown && seen.restored != cx.decisions.past().restored
            }
            None => is_unknown,
        };
        if is_foreign {
            let _ = reply.send(Err(RegistrationError::UnknownFolder));
            return;
        }
        if let Some(error) = old_copy(cx, register.disk, newest, journal_number) {
            let _ = reply.send(Err(error));
            return;
        }
        register.at_millis = cx.clock.millis();
        let pending = self.pending.entry(register.nonce);
        let is_new = matches!(pending, Entry::Vacant(_));
        let pending = pending.or_insert_with(|| PendingRegistration {
            address: register.address.clone(),
            replies: Vec::new(),
        });
        pending.replies.push(reply);
        // A repeated call waits for the record that is proposed already. But the participant may have
        // restarted at another address in between. Then a second record follows.
        if is_new || pending.address != register.address {
            pending.address = register.address.clone();
            if let Some(action) = change_by_register(cx.decisions, &register) {
                audit::record_action(cx, &by, &action);
            }
            cx.proposals.extend([Record::Register(register)]);
        }
    }

    /// The record of a registration was applied.
    pub(crate) fn on_applied(
        &mut self,
        decisions: &Decisions,
        nonce: u128,
        result: Result<(ParticipantId, Incarnation), RegistrationRefused>,
    ) {
        let registered = result
            .map(|(id, incarnation)| registered(decisions, id, incarnation))
            .map_err(RegistrationError::Refused);
        let pending = self.pending.remove(&nonce);
        for reply in pending.into_iter().flat_map(|pending| pending.replies) {
            let _ = reply.send(registered.clone());
        }
    }

    /// Whether no registration is proposed.
    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Drops callers that no longer wait.
    pub(crate) fn forget_cancelled(&mut self, decisions: &Decisions) {
        // Who closes a restore must know all registrations that are on their way.
        let restoring = decisions.past().bound > Horizon::default();
        self.pending.retain(|_, pending| {
            pending.replies.retain(|reply| !reply.is_closed());
            restoring || !pending.replies.is_empty()
        });
    }

    /// This replica no longer leads.
    pub(crate) fn drop_calls(&mut self) {
        self.pending.clear();
    }
}

/// Why the directory or journal `disk` is an old copy, although no start may lie in between. A late duplicate of an
/// accepted registration can be refused here, too. Nobody waits for its answer.
fn old_copy(
    cx: &Context<'_>,
    disk: DiskId,
    newest: Option<TxnId>,
    journal_number: Option<u64>,
) -> Option<RegistrationError> {
    let mut known = cx.decisions.participants().iter();
    let (&id, known) = known.find(|(_, known)| known.disk == disk)?;
    if let Some(number) = journal_number {
        // That it was removed or replaced is the better reason, and the record gives it.
        if !known.is_current() {
            return None;
        }
        let heard = cx.sessions.journals.heard(cx.decisions, id);
        if let Some(known) = cx.decisions.journal_lacks(id, number, heard) {
            return Some(RegistrationError::OldJournal { number, known });
        }
    }
    let lacking = cx.sessions.lacking(cx.decisions, id, newest);
    lacking.map(RegistrationError::Lacks)
}

fn registered(
    decisions: &Decisions,
    participant: ParticipantId,
    incarnation: Incarnation,
) -> Registered {
    let all = decisions.participants();
    let own = &all[&participant];
    let replaced = all
        .iter()
        .filter(|(_, known)| known.name == own.name && known.replaced && !known.removed);
    let commits = |is_carried| {
        let own = decisions.open().iter().filter(|(_, open)| {
            open.accepted.value == Decision::Commit
                && open.terms.digest.is_carried() == is_carried
                && open.voters.contains(&participant)
        });
        own.map(|(txn, _)| *txn).collect()
    };
    Registered {
        participant,
        incarnation,
        carried: commits(true),
        voted: commits(false),
        name_since_millis: own.name_since_millis,
        replaced: replaced.map(|(id, _)| *id).collect(),
    }
}

/// What an operator changes by starting a participant: it is new, or it replaces a lost data folder.
fn change_by_register(decisions: &Decisions, register: &Register) -> Option<String> {
    let name = &register.name;
    let Some(known) = decisions.participant(name) else {
        return Some(format!("add participant {name}"));
    };
    let lost = decisions.participants()[&known].disk != register.disk;
    (lost && register.replace)
        .then(|| format!("replace the lost data directory of participant {name}"))
}
