//! Tells the replicas about this copy, and learns from them whether it reaches a leader, and what operators want.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};
use triumvir_protocol::{Horizon, LogMark};
use triumvir_transport::{Expected, Link, Role};
use triumvir_wire::ids;
use triumvir_wire::v1::copies_client::CopiesClient;
use triumvir_wire::v1::{self, CopyFault};

use super::checkup::Ailment;
use super::standby::Copy;
use super::{JournalServer, State, next_tick};

/// The pause between two rounds of calls, and how long a call may take.
const EVERY: Duration = Duration::from_secs(3);
/// The pause after a round in which no replica has had a leader.
const AGAIN: Duration = Duration::from_secs(1);
/// The same in the first seconds, and in the seconds after an order: a command sends several.
const HURRIED: Duration = Duration::from_millis(100);
/// A copy that has asked in vain for so long has no leader. An election takes much less.
const LEADERLESS_AFTER: Duration = Duration::from_millis(2500);

/// What a copy announces beside its [`State`].
#[derive(Debug, Default)]
pub(super) struct Notes {
    /// The kind of the state, if that is a trouble.
    pub(super) fault: CopyFault,
    /// Whether only an adapter with a data directory is in the way. That is no fault.
    pub(super) waits_for_directory: bool,
    pub(super) ailment: Option<Ailment>,
    /// These four are from the last look at the database.
    pub(super) server: String,
    pub(super) warning: Option<String>,
    pub(super) hindrance: Option<&'static str>,
    pub(super) mark: Option<LogMark>,
    /// See [`Running::warn`](super::Running::warn).
    pub(super) not_reloaded: Option<String>,
    /// It is not announced.
    pub(super) is_drained: bool,
}

/// What the replicas in the settings, and the members that they name, have told this process.
#[derive(Debug, Default)]
pub(super) struct Contact {
    clients: RefCell<BTreeMap<String, CopiesClient<Link>>>,
    members: RefCell<Option<v1::ReplicaDirectory>>,
    /// The last one from each address.
    standings: RefCell<BTreeMap<String, v1::Standing>>,
    has_heard_leader: Cell<bool>,
    /// Since when the copy has asked without hearing of one.
    asked: Cell<Option<Instant>>,
    pub(super) is_drained: Cell<bool>,
    /// The version of the revocations that the copy has from its journal, until the leader has answered.
    pub(super) recalled: Cell<Option<u64>>,
    /// The bound of a restore, and the version of the earlier revocations that this process has repeated after it.
    pub(super) repeated: Cell<Option<(Horizon, u64)>>,
    /// Whether an operator wants the copy to have no connection to its database.
    pub(super) detached: watch::Sender<bool>,
}

impl Contact {
    pub(super) fn has_leader(&self) -> bool {
        let is_recent = |asked: Instant| asked.elapsed() < LEADERLESS_AFTER;
        self.has_heard_leader.get() && self.asked.get().is_none_or(is_recent)
    }

    pub(super) fn members(&self) -> Option<v1::ReplicaDirectory> {
        self.members.borrow().clone()
    }

    /// Which cluster the replicas belong to. `None` if none has told, and empty if it has no id yet.
    pub(super) fn marks(&self) -> Option<Vec<LogMark>> {
        let standings = self.standings.borrow();
        let marks = standings
            .values()
            .filter_map(|one| one.mark.as_ref()?.try_into().ok());
        (!standings.is_empty()).then(|| marks.collect())
    }

    /// Whether the cluster has registered the journal with this `id`, or is being restored and does not know the name yet.
    pub(super) fn expects(&self, id: Option<u128>) -> bool {
        let id = id.map(ids::number_bytes);
        self.standings
            .borrow()
            .values()
            .any(|one| Some(&one.disk) == id.as_ref() || one.restoring && one.disk.is_empty())
    }

    /// Whether a restore of the cluster is unfinished.
    pub(super) fn is_restoring(&self) -> bool {
        self.standings.borrow().values().any(|one| one.restoring)
    }

    /// Whether the cluster is being restored, and knows the name only with a lower id than `participant`. Ids only grow,
    /// so a journal with this one was registered after the restored state.
    pub(super) fn is_older_than(&self, participant: u32) -> bool {
        let is_older =
            |one: &v1::Standing| one.restoring && (1..participant).contains(&one.participant);
        self.standings.borrow().values().any(is_older)
    }

    /// Whether the participant has never had a journal with this `id`, as far as the replicas can tell.
    pub(super) fn disowns(&self, id: u128) -> bool {
        let (id, standings) = (ids::number_bytes(id), self.standings.borrow());
        let mut known = standings.values().flat_map(|one| &one.disks).peekable();
        known.peek().is_some()
            && known.all(|disk| *disk != id)
            && standings.values().all(|one| !one.restoring)
    }

    /// Asks all replicas at once, and combines their answers. Waits for one that knows a holder, for a majority, or for
    /// all. `None` if none answers.
    pub(super) async fn contest(
        &self,
        request: &v1::ContestRequest,
    ) -> Option<v1::ContestResponse> {
        let ask = |mut client: CopiesClient<Link>| async move {
            timeout(EVERY, client.contest(request.clone())).await
        };
        let mut calls: FuturesUnordered<_> =
            self.clients.borrow().values().cloned().map(ask).collect();
        let members = self.members().map_or(0, |members| members.entries.len());
        let (mut all, mut answered) = (None::<v1::ContestResponse>, BTreeSet::new());
        while let Some(answer) = calls.next().await {
            let Ok(Ok(answer)) = answer else { continue };
            let answer = answer.into_inner();
            let all = all.get_or_insert_default();
            all.holder = answer.holder;
            all.is_registered |= answer.is_registered;
            all.may_move |= answer.may_move;
            all.lacks = all.lacks.max(answer.lacks);
            answered.insert(answer.replica);
            if all.holder.is_some() || members > 0 && answered.len() * 2 > members {
                break;
            }
        }
        all
    }

    fn hear(&self, address: &str, answer: &mut v1::AnnounceResponse) {
        if answer.has_leader {
            self.has_heard_leader.set(true);
            self.asked.set(None);
        }
        let known = self.members.borrow().as_ref().map(|known| known.version);
        if let Some(newer) = answer
            .replicas
            .take()
            .filter(|new| Some(new.version) >= known)
        {
            self.members.replace(Some(newer));
        }
        let Some(standing) = &answer.standing else {
            return;
        };
        self.standings
            .borrow_mut()
            .insert(address.to_owned(), standing.clone());
        if standing.leads {
            self.is_drained.set(standing.drained);
            self.detached.send_if_modified(|detached| {
                // A new leader does not know of the order.
                let now = standing.detach || *detached && standing.drained;
                std::mem::replace(detached, now) != now
            });
        }
    }
}

impl<S: JournalServer> Copy<S> {
    /// Calls all replicas regularly, and whenever there is news. Never returns.
    pub(super) async fn announce(&self) {
        let contact = &self.contact;
        let (mut state, mut notes) = (self.state(), self.notes.subscribe());
        let (mut calls, mut orders) = (FuturesUnordered::new(), FuturesUnordered::new());
        let started = Instant::now();
        let mut ordered = None::<Instant>;
        loop {
            let request = self.announcement(&state.borrow_and_update(), &notes.borrow_and_update());
            for (address, mut client) in self.connect() {
                let request = request.clone();
                calls.push(async move {
                    let answer = timeout(EVERY, client.announce(request)).await;
                    (address, client, answer)
                });
            }
            let now = Instant::now();
            contact.asked.set(contact.asked.get().or(Some(now)));
            let is_attentive = ordered.is_some_and(|ordered| ordered.elapsed() < EVERY);
            let hurries = !contact.has_heard_leader.get() && started.elapsed() < EVERY;
            let mut next = now
                + if hurries || is_attentive {
                    HURRIED
                } else {
                    AGAIN
                };
            loop {
                let (address, client, answer) = tokio::select! {
                    Some(answer) = calls.next() => answer,
                    Some(()) = orders.next() => {
                        ordered = Some(Instant::now());
                        break;
                    }
                    Ok(()) = state.changed() => break,
                    Ok(()) = notes.changed() => break,
                    () = sleep_until(next) => break,
                };
                let Ok(Ok(answer)) = answer else {
                    continue;
                };
                let mut answer = answer.into_inner();
                self.hear_revocations(&answer);
                contact.hear(&address, &mut answer);
                self.notes.send_if_modified(|notes| {
                    notes.is_drained = contact.is_drained.get();
                    false
                });
                // A cluster gets its id just after its first leader, and an operator may wait for a copy in trouble.
                let is_settled = request.trouble.is_empty();
                if answer.has_leader && !is_attentive {
                    next = match is_settled {
                        true => next_tick(EVERY),
                        false => now + AGAIN,
                    };
                }
                for order in answer.orders {
                    let mut client = client.clone();
                    orders.push(async move {
                        let answer = self.carry_out(order).await;
                        // Without the answer, the operator's call fails.
                        let _ = timeout(EVERY, client.answer(answer)).await;
                    });
                }
            }
        }
    }

    /// A client for each replica in the settings, and for each member.
    fn connect(&self) -> BTreeMap<String, CopiesClient<Link>> {
        let config = &self.settings.participant;
        let members = self.contact.members().unwrap_or_default().entries;
        let reported = members.into_iter().map(|member| member.address);
        let addresses: BTreeSet<_> = config.replicas.iter().cloned().chain(reported).collect();
        let mut clients = self.contact.clients.borrow_mut();
        clients.retain(|address, _| addresses.contains(address));
        for address in addresses {
            let (expected, timeouts) = (Expected::any(Role::Replica), config.network.timeouts());
            if !clients.contains_key(&address)
                && let Ok(target) = self.credentials.target(&address, expected, timeouts)
            {
                clients.insert(address, CopiesClient::new(target.link()));
            }
        }
        clients.clone()
    }

    fn announcement(&self, state: &State, notes: &Notes) -> v1::AnnounceRequest {
        let config = &self.settings.participant;
        let holds = matches!(state, State::Holder { .. });
        let (fault, ailment) = match holds {
            true => notes.ailment.clone().unwrap_or_default(),
            false => (notes.fault, String::new()),
        };
        v1::AnnounceRequest {
            cluster: config.cluster.clone(),
            name: config.name.clone(),
            address: self.address(),
            holds,
            waits: notes.waits_for_directory,
            trouble: match state {
                State::Starting => "the first connection is being opened".to_owned(),
                State::Trouble(why) | State::Problem(why) | State::Refused(why) => why.clone(),
                State::Standby | State::Holder { .. } => String::new(),
            },
            fault: fault.into(),
            ailment,
            warning: notes.warning.clone().unwrap_or_default(),
            hindrance: notes.hindrance.unwrap_or_default().to_owned(),
            not_reloaded: notes.not_reloaded.clone().unwrap_or_default(),
            server: notes.server.clone(),
            mark: notes.mark.map(Into::into),
            takes_orders: true,
            takes_carried_votes: true,
        }
    }
}
