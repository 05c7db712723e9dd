//! The type parameters of openraft, and the public types for the members of the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;
use openraft::impls::{BoxedErrorSource, InlineBatch, leader_id_adv};
use openraft::raft::responder::Responder;
use openraft::{OptionalSend, RaftTypeConfig};
use openraft_rt_tokio::TokioRuntime;
use tokio::sync::oneshot;

/// The id of the Raft group. It is part of every message between replicas, and of every key under
/// which the log and the snapshots are stored. There is only one group for now.
pub(crate) const GROUP: u32 = 0;

/// A member of the cluster, voter or learner.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Member {
    /// `host:port` of its gRPC service.
    pub address: String,
    /// Its disk id; 0 if it is unknown and must not be checked.
    pub disk: u128,
}

/// The members of the cluster as of some log entry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Members {
    /// Members that vote. During a change of voters, this includes the old and the new voters.
    pub voters: BTreeMap<u64, Member>,
    /// Members that receive the log but do not vote.
    pub learners: BTreeMap<u64, Member>,
    /// Whether a change of voters is in progress. Then every log entry needs a majority of the old
    /// voters and a majority of the new ones.
    pub changing: bool,
}

impl Members {
    /// The member with id `replica`.
    #[must_use]
    pub fn member(&self, replica: u64) -> Option<&Member> {
        self.voters
            .get(&replica)
            .or_else(|| self.learners.get(&replica))
    }

    pub(crate) fn of(membership: &Membership) -> Self {
        let sets = membership.get_joint_config();
        let is_voter = |replica: &u64| sets.iter().any(|set| set.contains(replica));
        let (voters, learners) = membership
            .nodes()
            .map(|(replica, member)| (*replica, member.clone()))
            .partition(|(replica, _)| is_voter(replica));
        Self {
            voters,
            learners,
            changing: sets.len() > 1,
        }
    }
}

/// The content of a log entry, as opaque bytes. Clones share them.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Data(pub(crate) Bytes);

impl fmt::Debug for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl fmt::Display for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The content of a snapshot.
#[derive(Debug, Clone, Default)]
pub(crate) struct SnapshotContents {
    /// The replicated state, as opaque bytes.
    pub(crate) state: Bytes,
    /// Every replica id that is or was a member.
    pub(crate) used: BTreeSet<u64>,
    /// The shelf.
    pub(crate) rows: crate::shelf::Rows,
}

/// Sends the outcome of a proposal to the proposer, if it still waits.
pub(crate) struct ProposalResponder<T>(pub(crate) oneshot::Sender<T>);

impl<T: OptionalSend + 'static> Responder<TypeConfig, T> for ProposalResponder<T> {
    fn on_complete(self, result: T) {
        let _ = self.0.send(result);
    }
}

/// openraft's type parameters.
///
/// A leader is identified by (term, replica id), in that order. Two candidates of one term
/// therefore cannot split the vote: the higher replica id wins, which saves another election.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TypeConfig;

impl RaftTypeConfig for TypeConfig {
    type D = Data;
    type R = ();
    type NodeId = u64;
    type Node = Member;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = Vote;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<u64, Member>;
    type Payload = Payload;
    type Entry = Entry;
    type AsyncRuntime = TokioRuntime;
    type Responder<T>
        = ProposalResponder<T>
    where
        T: OptionalSend + 'static;
    type Batch<T>
        = InlineBatch<T>
    where
        T: OptionalSend + 'static;
    type ErrorSource = BoxedErrorSource;
}

pub(crate) type LeaderId = leader_id_adv::LeaderId<u64, u64>;
pub(crate) type LogId = openraft::LogId<LeaderId>;
pub(crate) type Vote = openraft::Vote<LeaderId>;
pub(crate) type Payload = openraft::EntryPayload<Data, Membership>;
pub(crate) type Entry = openraft::Entry<LeaderId, Payload>;
pub(crate) type Membership = openraft::Membership<u64, Member>;
pub(crate) type StoredMembership = openraft::StoredMembership<LeaderId, Membership>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<LeaderId, Membership>;
pub(crate) type Snapshot = openraft::Snapshot<LeaderId, Membership, SnapshotContents>;
pub(crate) type LogState = openraft::LogState<TypeConfig>;
