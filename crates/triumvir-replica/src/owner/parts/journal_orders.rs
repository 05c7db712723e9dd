//! Hands the orders of `triumvir journal` to copies. A copy without a term has no port, so it gets them when it announces
//! itself. Only the leader has them, in memory: the operator's call waits, and can be repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;
use triumvir_wire::ids;
use triumvir_wire::v1::{self, CopyFault, JournalAction};

use super::drains;
use crate::observe::concerns;
use crate::owner::context::Context;

/// After a failover or a restart, some copies still name the former server, until they have connected and announced that.
const AGREE_WITHIN: Duration = Duration::from_secs(8);

/// The orders that wait for their answers.
#[derive(Default)]
pub(crate) struct JournalOrders {
    waiting: Vec<Waiting>,
    /// The participants that are detached from their databases.
    detached: BTreeSet<String>,
    /// Since when the copies of a participant are known to name different databases, and the orders that wait for that to end.
    divided: BTreeMap<String, Instant>,
    postponed: Vec<(v1::JournalOrder, oneshot::Sender<v1::JournalAnswer>)>,
}

struct Waiting {
    order: v1::JournalOrder,
    /// The copies that may get it. Empty once one has.
    copies: Vec<String>,
    reply: oneshot::Sender<v1::JournalAnswer>,
}

impl JournalOrders {
    pub(crate) fn on_call(
        &mut self,
        cx: &Context<'_>,
        mut order: v1::JournalOrder,
        reply: oneshot::Sender<v1::JournalAnswer>,
    ) {
        // A dropped `reply` tells the caller that this replica does not lead.
        if !cx.leads() {
            return;
        }
        let copies = cx.sessions.copies.said(&order.participant, Instant::now());
        let participant = cx.decisions.participant(&order.participant);
        let is_up = participant.is_some_and(|id| cx.sessions.is_up(id));
        let detaches = order.action() == JournalAction::Detach;
        if !detaches && !is_up && order.copy.is_empty() && are_divided(&copies) {
            let since = self.divided.entry(order.participant.clone());
            if since.or_insert_with(Instant::now).elapsed() < AGREE_WITHIN {
                return self.postponed.push((order, reply));
            }
        }
        let chosen = match detaches {
            _ if copies.is_empty() => Err(
                "no copy of this participant has announced itself. These commands are \
                 for participants whose journal is in a database"
                    .to_owned(),
            ),
            true if !is_drained(cx, &order.participant) => Err(format!(
                "drain it first: `triumvir participant drain {}`",
                order.participant
            )),
            true => Ok(Vec::new()),
            false => choose(&copies, &order.copy, is_up),
        };
        let copies = match chosen {
            Ok(copies) => copies,
            Err(refusal) => {
                let _ = reply.send(v1::JournalAnswer {
                    refusal,
                    ..v1::JournalAnswer::default()
                });
                return;
            }
        };
        order.id = rand::random();
        if detaches {
            self.detached.insert(order.participant.clone());
        }
        self.waiting.push(Waiting {
            order,
            copies,
            reply,
        });
    }

    /// The standing and the orders of a `copy` that announces itself.
    pub(crate) fn for_copy(
        &mut self,
        cx: &Context<'_>,
        copy: &v1::AnnounceRequest,
    ) -> v1::AnnounceResponse {
        let drained = is_drained(cx, &copy.name);
        if !drained {
            self.detached.remove(&copy.name);
        }
        let mut orders = Vec::new();
        for one in &mut self.waiting {
            let is_own = one.order.participant == copy.name && one.copies.contains(&copy.address);
            if is_own && !one.reply.is_closed() {
                one.copies.clear();
                one.order.copy.clone_from(&copy.address);
                orders.push(one.order.clone());
            }
        }
        let known = cx.decisions.participant(&copy.name);
        let disk = known.map(|id| cx.decisions.participants()[&id].disk.0);
        let all = cx
            .decisions
            .participants()
            .values()
            .filter(|one| *one.name == copy.name);
        let standing = v1::Standing {
            disks: all.map(|one| ids::number_bytes(one.disk.0)).collect(),
            disk: disk.map(ids::number_bytes).unwrap_or_default(),
            participant: known.map_or(0, |id| id.0),
            restoring: concerns::is_restore_unfinished(cx.decisions),
            mark: cx.decisions.mark().map(Into::into),
            leads: cx.leads(),
            drained,
            detach: self.detached.contains(&copy.name),
        };
        v1::AnnounceResponse {
            standing: Some(standing),
            orders,
            ..v1::AnnounceResponse::default()
        }
    }

    pub(crate) fn on_answer(&mut self, answer: v1::JournalAnswer) {
        let is_own = |one: &mut Waiting| {
            one.order.id == answer.id && one.order.participant == answer.participant
        };
        let found = self.waiting.extract_if(.., is_own).next();
        if let Some(Waiting { order, reply, .. }) = found {
            let copy = order.copy;
            let _ = reply.send(v1::JournalAnswer { copy, ..answer });
        }
    }

    /// Tries the postponed orders again, answers those who wait until all copies are detached, and forgets those who no
    /// longer wait.
    pub(crate) fn advance(&mut self, cx: &Context<'_>) {
        self.divided
            .retain(|name, _| are_divided(&cx.sessions.copies.said(name, Instant::now())));
        for (order, reply) in std::mem::take(&mut self.postponed) {
            if !reply.is_closed() {
                self.on_call(cx, order, reply);
            }
        }
        let is_done = |one: &mut Waiting| {
            let copies = cx
                .sessions
                .copies
                .said(&one.order.participant, Instant::now());
            let is_detached = |copy: &&v1::AnnounceRequest| copy.fault() == CopyFault::Detached;
            let detaches = one.order.action() == JournalAction::Detach;
            one.reply.is_closed() || detaches && copies.iter().all(is_detached)
        };
        for one in self.waiting.extract_if(.., is_done) {
            let _ = one.reply.send(v1::JournalAnswer::default());
        }
    }

    /// This replica no longer leads.
    pub(super) fn drop_calls(&mut self) {
        *self = Self::default();
    }
}

fn is_drained(cx: &Context<'_>, name: &str) -> bool {
    let participant = cx.decisions.participant(name);
    participant.is_some_and(|id| drains::is_drained(cx.decisions, cx.sessions, id, name))
}

/// Whether `copies` name different databases.
fn are_divided(copies: &[&v1::AnnounceRequest]) -> bool {
    let servers = copies.iter().map(|copy| &copy.server);
    let servers: BTreeSet<_> = servers.filter(|server| !server.is_empty()).collect();
    servers.len() > 1
}

/// The addresses of the copies that may carry out an order. The first that announces itself gets it, because others may
/// have died just now. No guess decides between two databases.
fn choose(
    copies: &[&v1::AnnounceRequest],
    wanted: &str,
    is_up: bool,
) -> Result<Vec<String>, String> {
    let those = |is_meant: &dyn Fn(&v1::AnnounceRequest) -> bool| {
        let meant = copies.iter().filter(|copy| is_meant(copy));
        let addresses: Vec<_> = meant.map(|copy| copy.address.clone()).collect();
        (!addresses.is_empty()).then_some(addresses)
    };
    if !wanted.is_empty() {
        let named = those(&|copy| copy.address == wanted);
        return named.ok_or_else(|| format!("there is no copy at {wanted:?}"));
    }
    if let Some(holder) = those(&|copy| copy.holds && is_up) {
        return Ok(holder);
    }
    if are_divided(copies) {
        let connected = copies.iter().filter(|copy| !copy.server.is_empty());
        let places = connected.map(|copy| format!("{} is in {}", copy.address, copy.server));
        return Err(format!(
            "the copies are connected to different databases: {}. Correct their URLs, or name one with --copy",
            places.collect::<Vec<_>>().join("; ")
        ));
    }
    let able = those(&|copy| !copy.server.is_empty() && copy.fault() != CopyFault::Database);
    Ok(able.or_else(|| those(&|_| true)).unwrap_or_default())
}
