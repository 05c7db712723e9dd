//! Gives the cluster its id, and keeps a cluster that is new or has gone back from contradicting its participants.
//! docs/internals/protocol.md, *A cluster that has gone back*, has the rules.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use triumvir_protocol::{
    ClusterId, Decisions, Horizon, LogMark, ParticipantId, Record, RecordState, TxnId,
};

use crate::owner::context::Context;
use crate::state::input::{Input, RegisterCall};
use crate::time::clock::own_millis;

/// How long a replica that has started waits for all participants, once the cluster has a leader. They try to connect
/// every two seconds.
const WAIT: Duration = Duration::from_secs(5);
/// How many inputs may wait. Callers and participants repeat those that are dropped.
const HELD_MAX: usize = 10_000;

/// What this replica has learnt from the participants since its start.
pub(crate) struct Lineage {
    started_millis: u64,
    /// Since when this replica has known a leader.
    led_since: Option<Instant>,
    /// The participants that have seen no more of the log than this replica has.
    confirmed: BTreeSet<ParticipantId>,
    /// Inputs about transactions that the log may have lost.
    held: Vec<Input>,
    /// Registrations of participants that have seen more of the log.
    ahead: Vec<RegisterCall>,
    /// What this leadership has proposed, so that it is proposed once.
    compared: Vec<LogMark>,
    is_founding: bool,
}

impl Default for Lineage {
    fn default() -> Self {
        Self {
            started_millis: own_millis(),
            led_since: None,
            confirmed: BTreeSet::new(),
            held: Vec::new(),
            ahead: Vec::new(),
            compared: Vec::new(),
            is_founding: false,
        }
    }
}

impl Lineage {
    /// Returns `input` if it can be handled now. Otherwise [`advance`](Self::advance) returns it later.
    pub(crate) fn admit(&mut self, cx: &mut Context<'_>, input: Input) -> Option<Input> {
        let (txn, aborts) = match input {
            Input::Register(call) if cx.leads() && is_ahead(cx.decisions, &call) => {
                self.ahead
                    .retain(|known| known.register.disk != call.register.disk);
                self.ahead.push(call);
                return None;
            }
            Input::Commit(ref call) => (call.txn, false),
            Input::Saga(ref call) => match call.txn() {
                Some(txn) => (txn, false),
                None => return Some(input),
            },
            Input::Abort { txn, .. }
            | Input::Outcome {
                txn, decide: true, ..
            } => (txn, true),
            _ => return Some(input),
        };
        if self.must_wait(cx, txn) {
            self.hold(input);
            return None;
        }
        if aborts
            && is_unknown(cx, txn)
            && cx.decisions.is_older_than_cluster(txn, self.started_millis)
        {
            // The Abort record then has no effect, and the caller hears that the outcome is forgotten.
            cx.proposals.extend([Record::Horizon(Horizon(txn))]);
        }
        Some(input)
    }

    /// Whether the leader must hear more from the participants before it treats `txn` as new.
    pub(crate) fn must_wait(&self, cx: &Context<'_>, txn: TxnId) -> bool {
        cx.decisions.may_have_lost(txn, self.started_millis)
            && is_unknown(cx, txn)
            && !self.is_confirmed(cx)
    }

    pub(crate) fn hold(&mut self, input: Input) {
        if self.held.len() < HELD_MAX {
            self.held.push(input);
        }
    }

    /// Whether the participants have shown that the log is no old copy.
    pub(crate) fn is_confirmed(&self, cx: &Context<'_>) -> bool {
        let mut known = cx.decisions.participants().iter();
        let has_all = known.all(|(id, known)| !known.is_current() || self.confirmed.contains(id));
        let has_waited = self.led_since.is_some_and(|since| since.elapsed() >= WAIT);
        // While all are down, an abort would release no locks.
        let has_enough = has_all || has_waited && !self.confirmed.is_empty();
        has_enough && self.ahead.is_empty() && cx.sessions.ahead().next().is_none()
    }

    /// This replica has applied all that `participant` has seen.
    pub(crate) fn confirm(&mut self, participant: ParticipantId) {
        self.confirmed.insert(participant);
    }

    /// The cluster has a leader, with which participants can register.
    pub(crate) fn on_leader(&mut self) {
        self.led_since.get_or_insert_with(Instant::now);
    }

    /// Proposes what is due. Returns the inputs that need not wait any more.
    pub(crate) fn advance(&mut self, cx: &mut Context<'_>) -> Vec<Input> {
        if !cx.leads() {
            return Vec::new();
        }
        let reached = self
            .ahead
            .extract_if(.., |call| !is_ahead(cx.decisions, call));
        let mut ready: Vec<_> = reached.map(Input::Register).collect();
        if cx.decisions.cluster().is_none() && !std::mem::replace(&mut self.is_founding, true) {
            cx.proposals
                .extend([Record::Found(ClusterId(rand::random()))]);
        }
        self.compare(cx);
        if !self.held.is_empty() && self.is_confirmed(cx) {
            ready.append(&mut self.held);
        }
        ready
    }

    /// A leader can apply an entry later than a follower. So only a record can tell that the log lacks it for good.
    fn compare(&mut self, cx: &mut Context<'_>) {
        let connected = cx.sessions.ahead();
        let connected = connected.map(|(id, mark)| (Arc::from(cx.directory.name(id)), mark));
        let registering = self.ahead.iter();
        let registering =
            registering.filter_map(|call| Some((call.register.name.clone(), call.seen?)));
        let ahead: Vec<(Arc<str>, _)> = connected.chain(registering).collect();
        let before = std::mem::take(&mut self.compared);
        for (name, mark) in ahead {
            self.compared.push(mark);
            if !before.contains(&mark) {
                cx.proposals.extend([Record::Compare { name, mark }]);
            }
        }
    }

    /// This replica no longer leads.
    pub(crate) fn drop_calls(&mut self) {
        self.held.clear();
        self.ahead.clear();
        self.compared.clear();
        self.is_founding = false;
    }
}

/// Whether this replica leads, and has neither a record of `txn` nor begun it.
fn is_unknown(cx: &Context<'_>, txn: TxnId) -> bool {
    cx.coordinator
        .is_some_and(|leading| leading.phase(txn).is_none())
        && cx.decisions.record_state(txn) == RecordState::Absent
}

/// Whether a participant of this cluster has seen more of the log. That of another cluster is only refused: a wrong
/// address must not stop this one.
fn is_ahead(decisions: &Decisions, call: &RegisterCall) -> bool {
    let mut known = decisions.participants().values();
    let known = known.find(|known| known.disk == call.register.disk);
    call.seen.is_some_and(|seen| {
        let is_own = known.map_or(decisions.cluster() == Some(seen.cluster), |known| {
            known.is_current()
        });
        is_own && !decisions.has_reached(&seen)
    })
}
