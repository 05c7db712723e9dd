//! Changes the members of the cluster. Each change is first checked against the applied members.
//! Voters change in two steps: between them, the old and the new voters decide together.
//! [`MembershipError`] lists the errors of every change.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::raft::Precondition;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, sleep};

use crate::error::{MembershipError, ReadError};
use crate::machine::Raft;
use crate::replicated_log::ReplicatedLog;
use crate::status::PeerStatus;
use crate::types::{Member, Members, Membership, Payload, TypeConfig};

/// Held while the members are checked and changed.
type ChangeLock = OwnedMutexGuard<()>;

type ChangeError = RaftError<TypeConfig, ClientWriteError<TypeConfig>>;

impl ReplicatedLog {
    /// All replicas for which [`ReplicatedLog::is_removed`] holds.
    #[doc(hidden)]
    #[must_use]
    pub fn removed(&self) -> Vec<u64> {
        let used = self.applied_members.used().into_iter();
        used.filter(|replica| self.is_removed(*replica)).collect()
    }

    /// Adds `replica` as a learner and starts to replicate to it. Does not wait until it has caught
    /// up. Adding a member again with the same address changes nothing.
    ///
    /// # Errors
    ///
    /// [`MembershipError::IdUsed`], [`MembershipError::AddressTaken`], and the errors of every
    /// change.
    pub async fn add_learner(&self, replica: u64, member: Member) -> Result<(), MembershipError> {
        let (lock, members) = self.lock_members().await?;
        if members
            .member(replica)
            .is_some_and(|known| known.address == member.address)
        {
            return Ok(());
        }
        let used = self.applied_members.used();
        if used.contains(&replica) {
            let free = used.last().map_or(1, |last| last.saturating_add(1));
            return Err(MembershipError::IdUsed { replica, free });
        }
        let mut others = members.voters.iter().chain(&members.learners);
        if let Some((holder, _)) = others.find(|(_, other)| other.address == member.address) {
            return Err(MembershipError::AddressTaken {
                address: member.address,
                holder: *holder,
            });
        }
        let change = ChangeMembers::AddNodes(BTreeMap::from([(replica, member)]));
        self.change_nodes(lock, change).await
    }

    /// Records the disk id of the member `replica`, if it has none yet.
    ///
    /// # Errors
    ///
    /// [`MembershipError::OtherDisk`], [`MembershipError::Removed`],
    /// [`MembershipError::NotAMember`], and the errors of every change.
    pub async fn set_disk(&self, replica: u64, disk: u128) -> Result<(), MembershipError> {
        let (lock, members) = self.lock_members().await?;
        let member = self.known(&members, replica)?;
        match member.disk {
            known if known == disk => Ok(()),
            0 => {
                let address = member.address.clone();
                let member = Member { address, disk };
                let change = ChangeMembers::SetNodes(BTreeMap::from([(replica, member)]));
                self.change_nodes(lock, change).await
            }
            known => Err(MembershipError::OtherDisk { replica, known }),
        }
    }

    /// Makes the learner `replica` a voter. It must have caught up: it answers, and lacks no more
    /// entries than one append can hold. Promoting a voter changes nothing.
    ///
    /// # Errors
    ///
    /// [`MembershipError::Behind`], [`MembershipError::Removed`], [`MembershipError::NotAMember`],
    /// and the errors of every change.
    pub async fn promote(&self, replica: u64) -> Result<(), MembershipError> {
        let (lock, members) = self.lock_members().await?;
        self.known(&members, replica)?;
        if members.voters.contains_key(&replica) {
            return Ok(());
        }
        self.retry(|| self.check_lag(replica)).await?;
        self.change_voters(lock, |voters| voters.insert(replica))
            .await
    }

    /// Removes `replica`, voter or learner, for good; its id cannot be reused. Removing it again
    /// changes nothing. Unless `force` is set, a majority of the remaining voters must answer.
    ///
    /// # Errors
    ///
    /// [`MembershipError::IsLeader`], [`MembershipError::LastVoter`],
    /// [`MembershipError::NoMajority`], [`MembershipError::NotAMember`], and the errors of every
    /// change.
    pub async fn remove(&self, replica: u64, force: bool) -> Result<(), MembershipError> {
        let (lock, members) = self.lock_members().await?;
        match self.known(&members, replica) {
            Err(MembershipError::Removed { .. }) => return Ok(()),
            known => known?,
        };
        if !members.voters.contains_key(&replica) {
            let change = ChangeMembers::RemoveNodes(BTreeSet::from([replica]));
            return self.change_nodes(lock, change).await;
        }
        let remaining = members.voters.keys().filter(|voter| **voter != replica);
        let voters = remaining.clone().count();
        if voters == 0 {
            return Err(MembershipError::LastVoter { replica });
        }
        let check = || {
            let peers = self.status().peers;
            let answers = |voter: &u64| {
                *voter == self.config.replica
                    || peers.get(voter).is_some_and(|peer| self.answers(peer))
            };
            let answering = remaining.clone().filter(|voter| answers(voter)).count();
            match answering * 2 > voters {
                true => Ok(()),
                false => Err(MembershipError::NoMajority {
                    replica,
                    voters,
                    answering,
                }),
            }
        };
        if !force {
            self.retry(check).await?;
        }
        if replica == self.config.replica {
            return Err(MembershipError::IsLeader { replica });
        }
        self.change_voters(lock, |voters| voters.remove(&replica))
            .await
    }

    /// Replaces the address of the member `replica`. Its disk id stays.
    ///
    /// # Errors
    ///
    /// [`MembershipError::Removed`], [`MembershipError::NotAMember`], and the errors of every
    /// change.
    pub async fn set_address(&self, replica: u64, address: String) -> Result<(), MembershipError> {
        let (lock, members) = self.lock_members().await?;
        let disk = self.known(&members, replica)?.disk;
        let member = Member { address, disk };
        let change = ChangeMembers::SetNodes(BTreeMap::from([(replica, member)]));
        self.change_nodes(lock, change).await
    }

    /// Finishes a change of voters whose leader was lost between its two steps. The leader should
    /// call this regularly. Does nothing if no change is unfinished.
    ///
    /// # Errors
    ///
    /// The errors of every change.
    pub async fn finish_change(&self) -> Result<(), MembershipError> {
        if !self.members().changing || !self.status().leadership.is_leader {
            return Ok(());
        }
        self.lock_members().await.map(drop)
    }

    /// Locks the membership and returns the current members. If only the first step of an earlier
    /// change of voters was made, that change is finished first. Otherwise the new change would end
    /// it in a different way: a voter that was being removed would stay as a learner.
    async fn lock_members(&self) -> Result<(ChangeLock, Members), MembershipError> {
        let lock = self.change_lock.clone().try_lock_owned();
        let lock = lock.map_err(|_| MembershipError::ChangeInProgress)?;
        self.read_barrier().await.map_err(|error| match error {
            ReadError::NotLeader { leader } => MembershipError::NotLeader { leader },
            ReadError::NoQuorum => MembershipError::NoQuorum,
            ReadError::Stopped { reason } => MembershipError::Stopped { reason },
        })?;
        // A repeated change returns at once, and its caller reads the members.
        self.wait_members_published().await;
        let lock = match self.applied_members.members().changing {
            true => {
                self.run_change(lock, second_step(self.raft.clone()))
                    .await?
            }
            false => lock,
        };
        let members = self.applied_members.members();
        // A leader that has finished its own removal still leads for a moment, but Raft accepts no
        // membership change from it any more.
        match members.voters.contains_key(&self.config.replica) {
            true => Ok((lock, members)),
            false => Err(MembershipError::NotLeader { leader: None }),
        }
    }

    fn known<'a>(&self, members: &'a Members, replica: u64) -> Result<&'a Member, MembershipError> {
        members.member(replica).ok_or_else(|| {
            if self.applied_members.is_removed(replica) {
                MembershipError::Removed { replica }
            } else {
                MembershipError::NotAMember { replica }
            }
        })
    }

    fn check_lag(&self, replica: u64) -> Result<(), MembershipError> {
        let peer = self
            .status()
            .peers
            .get(&replica)
            .copied()
            .unwrap_or_default();
        let answers = peer.matched_index.is_some() && self.answers(&peer);
        let (lag_entries, lag_max) = (peer.lag_entries, self.config.append_entries_max);
        match answers && lag_entries <= lag_max {
            true => Ok(()),
            false => Err(MembershipError::Behind {
                replica,
                lag_entries,
                lag_max,
                answers,
            }),
        }
    }

    /// Repeats `check` for a short time until it succeeds, because a new leader may not have an
    /// answer from every replica yet.
    async fn retry(
        &self,
        check: impl Fn() -> Result<(), MembershipError>,
    ) -> Result<(), MembershipError> {
        let until = Instant::now() + self.config.election_timeout_max * 2;
        loop {
            match check() {
                Err(_) if Instant::now() < until => sleep(self.config.heartbeat).await,
                checked => return checked,
            }
        }
    }

    /// Whether a peer has answered recently. A peer normally answers several times within this
    /// period.
    fn answers(&self, peer: &PeerStatus) -> bool {
        let most = self.config.election_timeout_max * 3;
        peer.ack_millis
            .is_some_and(|age| Duration::from_millis(age) <= most)
    }

    /// Adds, changes or removes a member that keeps its role.
    async fn change_nodes(
        &self,
        lock: ChangeLock,
        change: ChangeMembers<u64, Member>,
    ) -> Result<(), MembershipError> {
        let raft = self.raft.clone();
        let change = async move { raft.change_membership(change, true).await.map(drop) };
        self.run_change(lock, change).await.map(drop)
    }

    /// Makes both steps. A voter that `change` removes is no member afterwards.
    ///
    /// openraft would change a single voter in one step. Earlier releases make two, and replicas of both kinds can lead
    /// one cluster in turn, so all make two.
    async fn change_voters(
        &self,
        lock: ChangeLock,
        change: impl FnOnce(&mut BTreeSet<u64>) -> bool,
    ) -> Result<(), MembershipError> {
        let applied = self.applied_members.stored();
        let old: BTreeSet<u64> = applied.membership().voter_ids().collect();
        let mut new = old.clone();
        change(&mut new);
        let nodes = applied.membership().nodes();
        let nodes: BTreeMap<_, _> = nodes.map(|(id, node)| (*id, node.clone())).collect();
        let joint =
            Membership::new(vec![old, new], nodes).map_err(|error| MembershipError::Refused {
                reason: error.to_string(),
            })?;
        let unchanged = Precondition::LastMembershipLogId {
            last_membership_log_id: *applied.log_id(),
        };
        let raft = self.raft.clone();
        let change = async move {
            raft.append_membership(joint, Payload::Blank, [unchanged])
                .await?;
            second_step(raft).await
        };
        self.run_change(lock, change).await.map(drop)
    }

    /// Runs the change to completion even if the caller is cancelled. Returns the lock.
    async fn run_change(
        &self,
        lock: ChangeLock,
        change: impl Future<Output = Result<(), ChangeError>> + Send + 'static,
    ) -> Result<ChangeLock, MembershipError> {
        let before = self.applied_members.index();
        let changed = tokio::spawn(async move { (lock, change.await) });
        match changed.await {
            Ok((lock, Ok(()))) => {
                self.wait_members_published().await;
                Ok(lock)
            }
            Ok((_, Err(error))) => Err(membership_error(
                error,
                self.applied_members.index() != before,
            )),
            Err(error) => Err(MembershipError::Stopped {
                reason: error.to_string(),
            }),
        }
    }
}

/// Leaves only the new voters.
async fn second_step(raft: Raft) -> Result<(), ChangeError> {
    let none = ChangeMembers::AddVoterIds(BTreeSet::new());
    raft.change_membership(none, false).await.map(drop)
}

/// `started` means that at least the first step of the change is in force. Then it is unknown
/// whether the whole change is.
fn membership_error(error: ChangeError, started: bool) -> MembershipError {
    match error {
        RaftError::Fatal(fatal) => MembershipError::Stopped {
            reason: fatal.to_string(),
        },
        RaftError::APIError(_) if started => MembershipError::Unknown,
        RaftError::APIError(ClientWriteError::ForwardToLeader(to)) => MembershipError::NotLeader {
            leader: to.leader_id,
        },
        RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => MembershipError::Unknown,
        RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::InProgress(_),
        )) => MembershipError::ChangeInProgress,
        RaftError::APIError(refused) => MembershipError::Refused {
            reason: refused.to_string(),
        },
    }
}

#[cfg(test)]
mod tests {
    use openraft::errors::ForwardToLeader;

    use super::*;

    #[test]
    fn a_started_change_is_never_reported_as_not_made() {
        let lost = || ClientWriteError::ForwardToLeader(ForwardToLeader::empty());
        let result = |started| membership_error(RaftError::APIError(lost()), started);
        assert!(matches!(result(false), MembershipError::NotLeader { .. }));
        assert!(matches!(result(true), MembershipError::Unknown));
    }
}
