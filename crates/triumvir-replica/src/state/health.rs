//! What is wrong with which replica. `observe::health` judges it.

use std::collections::BTreeMap;
use std::time::Instant;

use triumvir_wire::v1;

/// What can be wrong with a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Problem {
    /// A write to its disk does not return.
    Disk,
    /// It has no leader that can get a decision stored.
    NoLeader,
    /// It has not applied the log yet.
    CatchingUp,
    /// It does not answer the leader, or stores new entries too late.
    Behind,
    /// Its clock differs from those of the others.
    Clock,
    /// A participant of another cluster wants to register. Perhaps this one has lost its state.
    OtherCluster,
    /// Its certificate, or that of an intermediate CA, has expired.
    Certificate,
    /// Its root CA has expired. Replicas accept that, and many applications do not.
    RootExpired,
    /// Another voter has not called it since its start.
    NotReached,
    /// A copy that it hosts has not worked since its start, while that of another replica works.
    CopyFails,
    /// Its file differs from those of the others.
    SettingsDiffer,
    /// It cannot reload its file, or start a participant that was added there.
    NotReloaded,
    /// Its file has changes that only a restart puts into effect.
    NeedsRestart,
    /// Its `initial_cluster` names replicas that have never been members.
    ListIgnored,
}

impl Problem {
    /// Those that make a replica unready. A cause comes before what follows from it.
    pub(crate) const UNREADY: [Self; 6] = [
        Self::Certificate,
        Self::NoLeader,
        Self::Disk,
        Self::NotReached,
        Self::CatchingUp,
        Self::CopyFails,
    ];

    /// Those in the metric `triumvir_replica_problem`. Released rules page for it, so it lacks those about files.
    pub(crate) const MEASURED: [Self; 10] = [
        Self::Disk,
        Self::NoLeader,
        Self::CatchingUp,
        Self::Behind,
        Self::Clock,
        Self::OtherCluster,
        Self::Certificate,
        Self::RootExpired,
        Self::NotReached,
        Self::CopyFails,
    ];

    /// The name in metrics, logs and JSON.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Disk => "disk",
            Self::NoLeader => "no-leader",
            Self::CatchingUp => "catching-up",
            Self::Behind => "behind",
            Self::Clock => "clock",
            Self::OtherCluster => "other-cluster",
            Self::Certificate => "certificate",
            Self::RootExpired => "root-expired",
            Self::NotReached => "not-reached",
            Self::CopyFails => "copy-fails",
            Self::SettingsDiffer => "settings-differ",
            Self::NotReloaded => "not-reloaded",
            Self::NeedsRestart => "needs-restart",
            Self::ListIgnored => "list-ignored",
        }
    }
}

/// What one replica knows about the health of all.
#[derive(Clone, Debug)]
pub(crate) struct Health {
    /// Why this replica cannot get a decision stored by a majority.
    pub(crate) no_leader: Option<String>,
    /// When it last could, or when it started.
    pub(crate) had_leader: Instant,
    pub(crate) problems: Problems,
}

/// The details of each problem, for people, by replica.
pub(crate) type Problems = BTreeMap<(u64, Problem), String>;

impl Default for Health {
    fn default() -> Self {
        let why = "replication has not started: waiting for the other members";
        Self {
            no_leader: Some(why.to_owned()),
            had_leader: Instant::now(),
            problems: Problems::new(),
        }
    }
}

impl Health {
    /// Why this replica cannot get a decision stored by a majority. `None` if it can.
    pub(crate) fn no_leader(&self) -> Option<&str> {
        self.no_leader.as_deref()
    }

    /// The problems in the format in which they are sent.
    pub(crate) fn problems(&self) -> Vec<v1::ReplicaProblem> {
        let problems = self.problems.iter();
        let problems = problems.map(|((replica, problem), detail)| v1::ReplicaProblem {
            replica: *replica,
            problem: problem.as_str().to_owned(),
            detail: detail.clone(),
        });
        problems.collect()
    }
}
