//! Judges whether this replica can get a decision stored by a majority, and what is wrong with which replica.
//!
//! Everything that reports health follows from this judgement: `/readyz`, the gRPC health service, the findings
//! on which the alerts are based, and `triumvir cluster status`. The leader judges by what the others confirm.
//! A follower asks the leader, because it forwards its calls there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use tokio::time::{sleep, timeout};
use triumvir_replication::{ReplicatedLog, Status};
use triumvir_storage::Writer;
use triumvir_wire::{ApiError, Code};

use crate::members::bootstrap;
use crate::observe::metrics;
use crate::observe::rollout::{Rollout, Standing};
use crate::state::handle::Shared;
use crate::state::health::{Health, Problem, Problems};

/// How often a replica judges, and how often while it is not ready.
const CHECK_EVERY: Duration = Duration::from_millis(500);
const CHECK_AGAIN: Duration = Duration::from_millis(100);
/// For so long after its start, a replica that is not ready expects that to change at any moment.
const STARTING: Duration = Duration::from_secs(10);
/// How long a write, an entry or an answer may take before it is a problem.
const PATIENCE: Duration = Duration::from_secs(3);
/// How long a call waits for the end of an outage. The judgement lags behind an election.
const OUTAGE_WAIT: Duration = Duration::from_secs(1);
/// For how long a refused participant is a problem. One that runs tries again sooner.
const FOREIGN_FOR: Duration = Duration::from_secs(45);
/// The maximum number of committed log entries that a ready replica has not applied yet.
const LAG_READY_MAX: u64 = 1000;

/// Why this replica is not ready for calls, or `None` if it is. If only its own disk hangs, the others store the
/// decisions, but calls should go to them.
pub(crate) fn unready(shared: &Shared) -> Option<String> {
    if shared.shutdown.is_draining() {
        return Some("the replica is draining".to_owned());
    }
    first_of(shared, &Problem::UNREADY)
}

/// Whether this replica has applied the log, and goes on doing so.
pub(crate) fn is_current(shared: &Shared) -> bool {
    first_of(shared, &[Problem::Disk, Problem::CatchingUp]).is_none()
}

/// The detail of the first of these problems that this replica has, or else why it has no leader.
fn first_of(shared: &Shared, problems: &[Problem]) -> Option<String> {
    let health = shared.health.borrow();
    let own = |problem: &Problem| health.problems.get(&(shared.config.replica, *problem));
    problems
        .iter()
        .find_map(own)
        .or(health.no_leader.as_ref())
        .cloned()
}

/// Fails in an outage, which is a time without a leader that is too long for an election. It guards the calls that need no
/// majority, but whose answer lets an application prepare more work. That work would keep its locks until the outage ends.
pub(crate) async fn refuse_in_outage(shared: &Shared) -> Result<(), ApiError> {
    let is_over =
        |health: &Health| health.no_leader.is_none() || health.had_leader.elapsed() <= PATIENCE;
    let mut health = shared.health.subscribe();
    if timeout(OUTAGE_WAIT, health.wait_for(is_over)).await.is_ok() {
        return Ok(());
    }
    let why = health.borrow().no_leader.clone();
    why.map_or(Ok(()), |why| Err(ApiError::new(Code::NoLeader, why)))
}

/// Judges again and again, and publishes the result. Returns when the owner has ended.
pub(crate) async fn run(shared: Arc<Shared>, log: ReplicatedLog, writer: Writer) {
    let mut judge = Judge {
        rollout: Rollout::new(shared.config.replica, &shared.config.hosting.now()),
        measured: BTreeSet::new(),
        followers: BTreeSet::new(),
        shared,
        log,
        writer,
        stored: BTreeMap::new(),
    };
    let mut view = judge.shared.view.clone();
    loop {
        judge.check().await;
        let shared = &judge.shared;
        let starts = shared.started.elapsed() < STARTING && unready(shared).is_some();
        let pause = match starts || shared.health.borrow().no_leader.is_some() {
            false => CHECK_EVERY,
            true => CHECK_AGAIN,
        };
        tokio::select! {
            // Perhaps there is another leader.
            changed = view.changed() => if changed.is_err() {
                return;
            },
            () = sleep(pause) => {}
        }
    }
}

struct Judge {
    shared: Arc<Shared>,
    log: ReplicatedLog,
    writer: Writer,
    /// At the leader: which entries each other replica has stored, and under its own id the majority.
    stored: BTreeMap<u64, Progress>,
    rollout: Rollout,
    /// The replicas that have gauges of their problems, and those that have one of their lag.
    measured: BTreeSet<u64>,
    followers: BTreeSet<u64>,
}

/// Measures for how long an entry has been missing.
#[derive(Debug)]
struct Progress {
    wanted: u64,
    since: Instant,
}

impl Judge {
    async fn check(&mut self) {
        let own = self.shared.config.replica;
        let status = self.log.status();
        if !status.leadership.is_leader {
            self.stored.clear();
        }
        let mut problems = Problems::new();
        if let Some(time) = self.writer.writing_for()
            && time > PATIENCE
        {
            let detail = format!("a write to its disk has not returned for {time:.0?}");
            problems.insert((own, Problem::Disk), detail);
        }
        let no_leader = self.lacks_leader(&status).await;
        if let Some(why) = no_leader.clone() {
            problems.insert((own, Problem::NoLeader), why);
        }
        let committed = status.committed_index.unwrap_or(0);
        if status.applied_index.unwrap_or(0) + LAG_READY_MAX < committed {
            let detail = "it is still applying the log".to_owned();
            problems.insert((own, Problem::CatchingUp), detail);
        }
        if let Some((name, at)) = &*self.shared.foreign.borrow()
            && at.elapsed() < FOREIGN_FOR
        {
            let detail = format!(
                "the participant {name:?} belongs to another cluster. If the replicas have lost their directories, \
                 use `triumvir backup restore`"
            );
            problems.insert((own, Problem::OtherCluster), detail);
        }
        problems.extend(
            self.expired()
                .map(|(problem, why)| ((own, problem), why.to_owned())),
        );
        let standing = Standing {
            voters: self.log.members().voters.into_keys().collect(),
            leader: status.leadership.leader.filter(|_| no_leader.is_none()),
            applied: status.applied_index.unwrap_or(0),
        };
        let hosted = self.shared.config.hosting.now();
        problems.extend(
            self.rollout
                .problems(&self.shared.survey(), &hosted, &standing),
        );
        // A replica that lags behind may not know the latest members.
        if no_leader.is_none() && !problems.contains_key(&(own, Problem::CatchingUp)) {
            let strangers = self.never_members();
            problems.extend(strangers.map(|detail| ((own, Problem::ListIgnored), detail)));
        }
        problems.extend(self.behind(&status));
        problems.extend(self.wrong_clocks());
        let had_leader = match no_leader {
            None => Instant::now(),
            Some(_) => self.shared.health.borrow().had_leader,
        };
        let health = Health {
            no_leader,
            had_leader,
            problems,
        };
        self.publish(health, &status);
    }

    /// Names the replicas of `initial_cluster` that have never been members. A replica with `--replica auto` can have
    /// another id than the list gives its address.
    fn never_members(&self) -> Option<String> {
        let members = self.log.members();
        let members: Vec<_> = members.voters.iter().chain(&members.learners).collect();
        let listed = self.shared.config.initial_cluster.members().iter();
        let strangers = listed.filter(|&(id, address)| {
            let mut members = members.iter();
            !self.log.is_removed(*id)
                && !members.any(|(known, member)| *known == id || member.address == *address)
        });
        let strangers: Vec<_> = strangers.map(|(id, at)| format!("{id}={at}")).collect();
        (!strangers.is_empty()).then(|| {
            let strangers = strangers.join(", ");
            format!(
                "initial_cluster only counts when a cluster is formed. Never added: {strangers}"
            )
        })
    }

    /// Why no leader can get a decision of this replica stored.
    async fn lacks_leader(&mut self, status: &Status) -> Option<String> {
        let own = self.shared.config.replica;
        // Heartbeats are much more frequent.
        let limit = self.shared.config.raft.election_timeout_max * 2;
        if status.stopped.is_some() {
            return Some("replication has stopped".to_owned());
        }
        let leader = status.leadership.leader;
        let Some(leader) = leader.filter(|leader| status.leadership.is_leader || *leader != own)
        else {
            return Some("no leader is known".to_owned());
        };
        if leader != own {
            let address = self.shared.address(leader).unwrap_or_default();
            let answer = timeout(limit, bootstrap::identify(&self.shared, &address)).await;
            return match answer.ok().flatten() {
                None => Some(format!("the leader, replica {leader}, does not answer")),
                Some(answer) => (!answer.unready.is_empty())
                    .then(|| format!("the leader, replica {leader}, gets no decision stored")),
            };
        }
        if self.shared.view.borrow().leading.is_none() {
            return Some("this replica is about to lead".to_owned());
        }
        let acknowledged = status.quorum_ack_millis.map(Duration::from_millis);
        let alone = self.log.members().voters.len() == 1;
        if !alone && acknowledged.is_none_or(|ago| ago > limit) {
            return Some("no majority of the replicas answers".to_owned());
        }
        self.misses(own, status.committed_index, status)
            .then(|| "no majority of the replicas stores new entries".to_owned())
    }

    /// At the leader: the voters that do not answer, or store new entries too late.
    fn behind(&mut self, status: &Status) -> Problems {
        let voters = self.log.members().voters;
        let mut problems = Problems::new();
        for (replica, peer) in &status.peers {
            let misses = self.misses(*replica, peer.matched_index, status);
            let answered = peer.ack_millis.map(Duration::from_millis);
            let silent = answered.map_or(misses, |ago| ago > PATIENCE);
            if voters.contains_key(replica) && (silent || misses) {
                let detail = match silent {
                    true => "it does not answer the leader",
                    false => "it stores new entries too late",
                };
                problems.insert((*replica, Problem::Behind), detail.to_owned());
            }
        }
        problems
    }

    /// Whether a replica has lacked an entry for too long. `stored` is the last one that it has.
    fn misses(&mut self, replica: u64, stored: Option<u64>, status: &Status) -> bool {
        let now = || Progress {
            wanted: status.last_log_index.unwrap_or(0),
            since: Instant::now(),
        };
        let progress = self.stored.entry(replica).or_insert_with(now);
        if stored.unwrap_or(0) >= progress.wanted {
            *progress = now();
        }
        progress.since.elapsed() > PATIENCE
    }

    fn expired(&self) -> Option<(Problem, &'static str)> {
        let ends = self
            .shared
            .credentials
            .ends()
            .filter(|ends| *ends < SystemTime::now())?;
        // Loading checks the files as other replicas do, and they ignore the end of a root.
        let loaded = self.shared.config.credentials().ok();
        Some(
            match loaded.and_then(|loaded| loaded.ends()) == Some(ends) {
                true => (
                    Problem::RootExpired,
                    "the certificate in its ca.crt has expired",
                ),
                false => (
                    Problem::Certificate,
                    "its certificate, or that of an intermediate CA, has expired",
                ),
            },
        )
    }

    fn wrong_clocks(&self) -> Problems {
        let detail = |ahead: i64| {
            let off = Duration::from_secs(ahead.unsigned_abs() / 1000);
            let side = if ahead > 0 { "ahead of" } else { "behind" };
            format!("its clock is {off:?} {side} the cluster's time")
        };
        let wrong = self.shared.clock.wrong().into_iter();
        wrong
            .map(|(replica, ahead)| ((replica, Problem::Clock), detail(ahead)))
            .collect()
    }

    /// Publishes the health, and logs what has changed.
    fn publish(&mut self, now: Health, status: &Status) {
        metrics::leader(status.leadership.leader.filter(|_| now.no_leader.is_none()));
        metrics::voters(self.log.members().voters.len());
        let before = self.shared.health.send_replace(now.clone()).problems;
        for ((replica, problem), detail) in &now.problems {
            if !before.contains_key(&(*replica, *problem)) {
                tracing::warn!(
                    replica,
                    problem = problem.as_str(),
                    detail,
                    "a replica has a problem"
                );
            }
        }
        for (replica, problem) in before.keys() {
            if !now.problems.contains_key(&(*replica, *problem)) {
                tracing::info!(replica, problem = problem.as_str(), "the problem is over");
            }
        }
        self.measure(&now.problems, status);
    }

    /// Sets the gauges of each member, and ends those of replicas that were removed.
    fn measure(&mut self, problems: &Problems, status: &Status) {
        let members = self.log.members();
        self.measured
            .extend(members.voters.keys().chain(members.learners.keys()));
        self.measured.retain(|replica| {
            let is_member = members.member(*replica).is_some();
            for problem in Problem::MEASURED {
                let present = is_member.then(|| problems.contains_key(&(*replica, problem)));
                metrics::replica_problem(*replica, problem.as_str(), present);
            }
            is_member
        });
        self.followers.extend(status.peers.keys());
        self.followers.retain(|replica| {
            let lag = status.peers.get(replica).map(|peer| peer.lag_entries);
            metrics::lag(*replica, lag);
            lag.is_some()
        });
    }
}
