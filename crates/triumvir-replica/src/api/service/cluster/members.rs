//! Membership changes, which only the leader makes. If the leader itself is to be removed, it first
//! transfers the leadership, and the next leader removes it. `triumvir-replication` checks whether a
//! change is allowed.

use triumvir_protocol::DiskId;
use triumvir_replication::{Member, MembershipError, ReplicatedLog, TransferError};
use triumvir_transport::Origin;
use triumvir_wire::{ApiError, Applied, Code, v1};

#[cfg(feature = "failpoints")]
use crate::failpoint;
use crate::members::list;
use crate::state::handle::Shared;

/// One membership change. Its request is checked already.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    /// Adds a learner.
    Add { replica: u64, address: String },
    /// Makes a learner a voter.
    Promote { replica: u64 },
    /// Removes a member.
    Remove { replica: u64, force: bool },
    /// Ties a new member's id to its data folder when it starts for the first time.
    Join { replica: u64, disk: DiskId },
}

impl Change {
    /// What an operator asks for with this change. `None` if a replica itself makes the change.
    pub(crate) fn action(&self) -> Option<String> {
        match self {
            Self::Add { replica, address } => Some(format!("add replica {replica} at {address}")),
            Self::Promote { replica } => Some(format!("promote replica {replica}")),
            Self::Remove { replica, force } => {
                let force = if *force { " by force" } else { "" };
                Some(format!("remove replica {replica}{force}"))
            }
            Self::Join { .. } => None,
        }
    }

    /// Makes the change for `origin` if this replica leads.
    pub(crate) async fn apply(
        &self,
        shared: &Shared,
        origin: &Origin,
    ) -> Result<v1::MembersResponse, ApiError> {
        let log = shared.log.get().ok_or(Code::NoLeader)?;
        let made = match self {
            Self::Add { replica, address } => {
                let (address, disk) = (address.clone(), 0);
                log.add_learner(*replica, Member { address, disk }).await
            }
            Self::Promote { replica } => log.promote(*replica).await,
            Self::Remove { replica, force } => log.remove(*replica, *force).await,
            Self::Join { replica, disk } => log.set_disk(*replica, disk.0).await,
        };
        match made {
            Ok(()) => {
                tracing::info!(by = %origin, change = ?self, "changed the membership");
                #[cfg(feature = "failpoints")]
                self.reach();
                let leading = shared.view.borrow().leading_millis();
                Ok(v1::MembersResponse {
                    cluster: shared.config.cluster.clone(),
                    members: list::members(&log.members(), &log.status(), leading),
                })
            }
            Err(MembershipError::IsLeader { .. }) => Err(transfer_leadership(log).await),
            Err(error) => Err(failure(&error)),
        }
    }
}

#[cfg(feature = "failpoints")]
impl Change {
    /// Reaches the failpoint between the change and the answer to the caller.
    fn reach(&self) {
        match self {
            Self::Add { .. } => failpoint::reach("leader::after-member-added"),
            Self::Promote { .. } => failpoint::reach("leader::after-member-promoted"),
            Self::Remove { .. } => failpoint::reach("leader::after-member-removed"),
            Self::Join { .. } => {}
        }
    }
}

/// Transfers the leadership so that the next leader can remove this replica. The returned error makes the
/// calling code forward the request to the next leader.
async fn transfer_leadership(log: &ReplicatedLog) -> ApiError {
    match log.transfer_leadership(None).await {
        Ok(leader) => {
            tracing::info!(
                leader,
                "transferred the leadership so that this replica can be removed"
            );
            ApiError::from(Code::NoLeader)
        }
        Err(TransferError::NoTarget) => failure(&MembershipError::LastVoter {
            replica: log.replica(),
        }),
        Err(TransferError::Stopped { reason }) => {
            ApiError::new(Code::Stopped, reason).with_applied(Applied::NotApplied)
        }
        Err(error) => ApiError::new(Code::NoLeader, error.to_string()),
    }
}

fn failure(error: &MembershipError) -> ApiError {
    let code = match error {
        MembershipError::NotLeader { .. } | MembershipError::NoQuorum => Code::NoLeader,
        MembershipError::ChangeInProgress => Code::MembersChanging,
        MembershipError::IdUsed { .. } => Code::ReplicaIdUsed,
        MembershipError::AddressTaken { .. } => Code::AddressTaken,
        MembershipError::NotAMember { .. } => Code::NotAMember,
        MembershipError::Removed { .. } => Code::ReplicaRemoved,
        MembershipError::OtherDisk { .. } => Code::ReplicaOtherDisk,
        MembershipError::Behind { .. } => Code::NotCaughtUp,
        MembershipError::NoMajority { .. } | MembershipError::LastVoter { .. } => {
            Code::MajorityAtRisk
        }
        MembershipError::IsLeader { .. } | MembershipError::Refused { .. } => Code::Internal,
        MembershipError::Unknown | MembershipError::Stopped { .. } => Code::MembersUnknown,
    };
    ApiError::new(code, error.to_string())
}
