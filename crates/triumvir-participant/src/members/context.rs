//! What the connections of this process share: its settings and identity, the known addresses, and
//! the queues to and from the owner task.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};

use tokio::sync::{mpsc, oneshot, watch};
use triumvir_protocol::TxnId;
use triumvir_protocol::{
    Digest, DiskId, Epoch, Horizon, HorizonNotice, Incarnation, Message, NotJoined, ParticipantId,
    ParticipantKind, ReplicaId, Request,
};
use triumvir_transport::Credentials;
use triumvir_wire::v1;

use crate::carried::OfferState;
use crate::driver::erased::AnyResource;
use crate::journal::seen::Seen;
use crate::network::addresses::PeerAddresses;
use crate::network::replicas::Replicas;
use crate::network::router::Router;
use crate::resource::{Refusal, Unfinished};
use crate::tables::{Oversight, Rows};
use crate::{Config, Writes};

/// The identity that the cluster assigned to this start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Registration {
    pub(crate) id: ParticipantId,
    pub(crate) incarnation: Incarnation,
    /// The random number of this start.
    pub(crate) nonce: u128,
    /// When the cluster first registered the participant's name, in milliseconds since the Unix epoch.
    pub(crate) name_since_millis: u64,
}

/// The recorded commits that have not ended, and in which this participant has work.
#[derive(Clone, Debug)]
pub(crate) struct OpenCommits {
    /// The application has carried its vote.
    pub(crate) carried: Vec<TxnId>,
    /// It has voted itself.
    pub(crate) voted: Vec<TxnId>,
}

/// An input of the owner task, which runs the driver.
#[derive(Debug)]
pub(crate) enum Input {
    /// The cluster has accepted the data directory and this start.
    Registered(Registration, OpenCommits),
    /// An operator drains this participant, or resumes it. The reply has the undecided transactions. It is sent
    /// once the change and all earlier records are durable.
    SetDrained {
        drained: bool,
        /// The index of the cluster's order, if the operator has asked the cluster.
        order: Option<u64>,
        reply: oneshot::Sender<Vec<Unfinished>>,
    },
    /// Asks for the undecided transactions. The reply is sent once all earlier records are durable.
    Undecided {
        reply: oneshot::Sender<Vec<Unfinished>>,
    },
    /// A session with a replica is up.
    Connected,
    /// The last session with a replica has ended.
    Disconnected,
    /// A session with a replica begins. Its cluster was restored with the bound `since`, or never.
    Join {
        since: Horizon,
        reply: oneshot::Sender<Result<(), NotJoined>>,
    },
    /// A question about the time before a restore.
    Lost(Box<LostQuestion>),
    /// A frame from a replica.
    Coordinator {
        replica: ReplicaId,
        epoch: Epoch,
        /// As in the replica's [`Join`](Self::Join).
        since: Horizon,
        horizon: Option<HorizonNotice>,
        requests: Vec<(TxnId, Digest, Request)>,
        /// Transactions whose client waits until the commit is applied.
        awaited: Vec<TxnId>,
        /// Transactions whose saga waits until the commit is confirmed.
        urgent: Vec<TxnId>,
        /// Transactions whose client may not use this participant.
        forbidden: Vec<(TxnId, Refusal)>,
        /// The spans of clients, each as a W3C `traceparent`.
        traces: Vec<(TxnId, String)>,
    },
    /// A frame from another participant.
    Peer {
        from: ParticipantId,
        messages: Vec<(TxnId, Digest, Message)>,
    },
}

/// A question of a replica about the time before a restore.
#[derive(Debug)]
pub(crate) struct LostQuestion {
    pub(crate) replica: ReplicaId,
    /// As in the replica's [`Input::Join`].
    pub(crate) since: Horizon,
    pub(crate) question: v1::LostQuestion,
    pub(crate) reply: mpsc::Sender<v1::ParticipantFrame>,
}

/// Shared by all sessions and exchanges.
#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) config: Config,
    pub(crate) disk: DiskId,
    /// Who this process is to others.
    pub(crate) credentials: Credentials,
    /// The address at which peers and clients reach this process.
    pub(crate) advertise: String,
    /// The description of the resource that applications see.
    pub(crate) kind: ParticipantKind,
    pub(crate) peer_addresses: Arc<PeerAddresses>,
    pub(crate) replicas: Replicas,
    pub(crate) seen: Arc<Seen>,
    /// Set if the journal is in tables.
    pub(crate) rows: Option<Arc<Rows>>,
    pub(crate) oversight: Oversight,
    pub(crate) writes: Writes,
    pub(crate) router: Arc<Router>,
    pub(crate) inbox: mpsc::Sender<Input>,
    /// Whether an operator has drained this participant.
    pub(crate) drained: watch::Sender<bool>,
    /// The index of the cluster's last order to drain this participant or to resume it.
    pub(crate) drain_order: AtomicU64,
    /// A connection can outlive the participant, and must not keep its data directory open.
    pub(crate) store: Weak<dyn AnyResource>,
    /// Why the store cannot be used now. Empty if it can.
    pub(crate) trouble: watch::Sender<String>,
    /// What else is wrong with the store.
    pub(crate) findings: watch::Sender<v1::Findings>,
    /// How applications recognise the store. Empty if they cannot.
    pub(crate) identity: watch::Sender<String>,
    /// Whether they may carry its vote.
    pub(crate) carried: OfferState,
}

impl Context {
    /// Takes what is new in a directory from a replica.
    pub(crate) fn learn(&self, mut directory: v1::Directory) {
        if let Some(list) = directory.revocations.take() {
            self.credentials.gate().revocations().learn(&list);
        }
        if let Some(replicas) = directory.replicas.take() {
            self.replicas.refresh(replicas);
        }
        self.peer_addresses.refresh(directory);
    }
}
