//! What the cluster has answered: its members, and the transactions that wait.

mod latency;
mod members;
mod sagas;
mod waiting;

use std::time::SystemTime;

use triumvir_client::{Failure, ListResponse, StatusResponse};
use triumvir_terminal::{concerns, last_hour, view};
use triumvir_wire::copies::CopiesView;
use triumvir_wire::outside::OutsideView;
use triumvir_wire::v1::{Latency, Loss, Minute, RefusedCertificate};
use triumvir_wire::versions::SAGA_LEVEL;

pub(crate) use self::members::{Participant, Replica, ReplicaState};
pub(crate) use self::sagas::SagaCounts;
pub(crate) use self::waiting::{Cause, Waiting};
use crate::source::Work;

/// One look at the cluster.
#[derive(Debug)]
pub(crate) struct Look {
    pub(crate) at: SystemTime,
    /// How long commits took in the last hour, the oldest minute first.
    pub(crate) latencies: Vec<Latency>,
    pub(crate) cluster: String,
    pub(crate) replicas: Vec<Replica>,
    pub(crate) participants: Vec<Participant>,
    /// The holders and standbys, also of names that have never registered.
    pub(crate) copies: Vec<CopiesView>,
    pub(crate) outside: Vec<OutsideView>,
    /// Whether the feature level allows sagas. An earlier version is not asked about them.
    pub(crate) knows_sagas: bool,
    pub(crate) sagas: SagaCounts,
    /// Whether a leader can get decisions stored by a majority.
    pub(crate) commits: bool,
    /// Why not, in the words of a replica.
    pub(crate) unready: String,
    /// What has not ended for so long that somebody may wonder. The oldest is first.
    pub(crate) waiting: Vec<Waiting>,
    /// Whether the cluster has younger ones that it was not asked to list.
    pub(crate) more_wait: bool,
    /// Whether somebody starts processes again that have ended.
    pub(crate) supervised: bool,
    /// Who has not told what it has prepared.
    pub(crate) silent: Vec<(String, String)>,
    /// Commits that databases may have lost.
    pub(crate) losses: Vec<Loss>,
    pub(crate) refused: Vec<RefusedCertificate>,
    pub(crate) restore_unfinished: bool,
    /// Transactions of which a participant has not followed the decision, the latest first.
    pub(crate) otherwise: Vec<String>,
    /// The transactions of the last hour, the oldest minute first.
    pub(crate) minutes: Vec<Minute>,
}

impl Look {
    /// What the replicas have answered.
    pub(crate) fn new(answers: Vec<triumvir_client::ReplicaStatus>, supervised: bool) -> Self {
        let statuses: Vec<&StatusResponse> = answers
            .iter()
            .filter_map(|one| one.status.as_ref().ok())
            .collect();
        let leads = |status: &&&StatusResponse| {
            status.leader == Some(status.replica) && status.unready.is_empty()
        };
        let leader = statuses.iter().filter(leads).max_by_key(|one| one.term);
        let newest = statuses.iter().max_by_key(|one| one.applied);
        let best = leader.or(newest).copied();
        Self {
            at: SystemTime::now(),
            latencies: latency::minutes(&statuses),
            cluster: best.map_or(String::new(), |best| best.cluster.clone()),
            replicas: members::replicas(&answers, best),
            participants: members::participants(&statuses, best),
            copies: concerns::copies(best),
            outside: Vec::new(),
            knows_sagas: best.is_some_and(|best| best.feature_level >= SAGA_LEVEL),
            sagas: SagaCounts::default(),
            commits: leader.is_some(),
            unready: best.map_or(String::new(), |best| best.unready.clone()),
            waiting: Vec::new(),
            more_wait: false,
            supervised,
            silent: Vec::new(),
            losses: best.map_or_else(Vec::new, |best| best.losses.clone()),
            refused: concerns::refused(&statuses),
            restore_unfinished: best.is_some_and(|best| best.restore_unfinished),
            otherwise: best.map_or_else(Vec::new, |best| {
                let listed = best.ended_otherwise.iter();
                listed.map(|txn| view::txn_text(txn)).collect()
            }),
            minutes: last_hour::minutes(&statuses),
        }
    }

    /// Adds the transactions that the cluster lists, and what participants have prepared.
    pub(crate) fn add_work(&mut self, open: Result<ListResponse, Failure>, work: Vec<Work>) {
        if let Err(failure) = &open {
            self.silent
                .push(("the cluster".to_owned(), failure.to_string()));
        }
        let mut prepared = Vec::new();
        for (participant, listed) in work {
            match listed {
                Ok(some) => {
                    prepared.extend(some.iter().map(|one| (participant.clone(), one.clone())));
                }
                Err(why) => self.silent.push((participant, why)),
            }
        }
        let open = open.unwrap_or_default();
        self.more_wait = open.more;
        self.waiting = waiting::combine(open.transactions, prepared, &self.participants);
    }

    /// The copies of `name`, unless it is the name of an adapter with a data directory.
    pub(crate) fn copies_of(&self, name: &str) -> Option<&CopiesView> {
        let found = self.copies.iter().find(|one| one.name == name);
        found.filter(|one| one.waiting.is_empty())
    }

    /// How many database sessions wait behind transactions.
    pub(crate) fn sessions_behind(&self) -> usize {
        let sessions = self.waiting.iter().flat_map(|one| &one.behind);
        let sessions = sessions.map(|(at, session)| (at, &session.session));
        sessions.collect::<std::collections::BTreeSet<_>>().len()
    }

    /// The voters that must answer so that anything commits.
    pub(crate) fn majority(&self) -> usize {
        self.voters().count() / 2 + 1
    }

    /// The replicas that vote.
    pub(crate) fn voters(&self) -> impl Iterator<Item = &Replica> {
        self.replicas.iter().filter(|replica| replica.votes)
    }

    /// The voters that do not answer.
    pub(crate) fn silent_voters(&self) -> Vec<&Replica> {
        let silent = |replica: &&Replica| matches!(replica.state, ReplicaState::Silent(_));
        self.voters().filter(silent).collect()
    }
}
