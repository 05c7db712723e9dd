//! What the cluster has answered: its members, and the transactions that wait.

mod latency;
mod members;
mod sagas;
mod waiting;

use std::time::SystemTime;

use triumvir_client::{Failure, ListResponse, ReplicaStatus, StatusResponse};
use triumvir_terminal::{concerns, last_hour};
use triumvir_wire::copies::CopiesView;
use triumvir_wire::outside::OutsideView;
use triumvir_wire::v1::{Finding, Latency, Minute, OutsideStatus};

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
    pub(crate) sagas: SagaCounts,
    /// Whether a leader can get decisions stored by a majority.
    pub(crate) commits: bool,
    /// What has not ended for so long that somebody may wonder. The oldest is first.
    pub(crate) waiting: Vec<Waiting>,
    /// Whether the cluster has younger ones that it was not asked to list.
    pub(crate) more_wait: bool,
    /// Whether somebody starts processes again that have ended.
    pub(crate) supervised: bool,
    /// Who has not told what it has prepared.
    pub(crate) silent: Vec<(String, String)>,
    /// All that is wrong, the worst first.
    pub(crate) findings: Vec<Finding>,
    /// The transactions of the last hour, the oldest minute first.
    pub(crate) minutes: Vec<Minute>,
}

impl Look {
    /// What the replicas have answered.
    pub(crate) fn new(answers: &[ReplicaStatus], supervised: bool) -> Self {
        let statuses: Vec<&StatusResponse> = answers
            .iter()
            .filter_map(|one| one.status.as_ref().ok())
            .collect();
        let leader = triumvir_findings::leader(&statuses);
        let best = triumvir_findings::best(&statuses);
        Self {
            at: SystemTime::now(),
            latencies: latency::minutes(&statuses),
            cluster: best.map_or(String::new(), |best| best.cluster.clone()),
            replicas: members::replicas(answers, best),
            participants: members::participants(&statuses, best),
            copies: concerns::copies(best),
            outside: Vec::new(),
            sagas: SagaCounts::default(),
            commits: leader.is_some(),
            waiting: Vec::new(),
            more_wait: false,
            supervised,
            silent: Vec::new(),
            findings: Vec::new(),
            minutes: last_hour::minutes(&statuses),
        }
    }

    /// Adds the findings, once the sagas are counted.
    pub(crate) fn add_findings(&mut self, answers: &[ReplicaStatus], outside: Vec<OutsideStatus>) {
        self.outside = outside.into_iter().map(Into::into).collect();
        let answers = answers
            .iter()
            .map(|one| (&*one.address, one.status.as_ref()));
        self.findings = triumvir_findings::combine(&answers.collect::<Vec<_>>());
        let unknown = self.sagas.unknown.iter().filter(|_| self.commits);
        self.findings
            .extend(unknown.map(|why| triumvir_findings::sagas_unknown(&why.to_string())));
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
}
