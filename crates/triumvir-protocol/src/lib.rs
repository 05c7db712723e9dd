//! The core of Triumvir, without I/O: three-phase commit in which the decision is chosen by
//! consensus.
//!
//! Three state machines make all decisions. Every replica applies the same [`Record`]s to a
//! [`Decisions`], which is the replicated state. The leader also runs a [`Coordinator`], which
//! collects votes and repeats lost messages. It has no durable state. Each participant runs a
//! [`Participant`], which is a durable acceptor (as in Paxos) for its branches. docs/internals/protocol.md
//! explains how they work together.
//!
//! The crate contains no async code, channels, clocks, randomness, serialisation, metrics or
//! logging. The code that runs a state machine, its *driver*, does all I/O and reports expired
//! timers as events. All state implements `Clone`, `Debug`, `Eq` and `Hash` and uses ordered
//! collections, so that the tests and the model checker can run the same code as production.
//!
//! # The loop of a driver
//!
//! One commit over two participants. A real driver does the same with a log, disks, a network and timers.
//!
//! ```
//! use std::collections::BTreeMap;
//! use triumvir_protocol::*;
//!
//! let (rules, leader, txn) = (Rules::default(), ReplicaId(1), TxnId::at_millis(1));
//! let mut decisions = Decisions::new(rules);
//! decisions.apply(1, Record::Activate { replica: leader, nonce: 0 });
//! let mut todo = CoordinatorOutputs::default();
//! let limits = Limits { inflight_max: 1, open_max: 1 };
//! let mut coordinator = Coordinator::new(rules, limits, &decisions, &mut todo);
//! let parts = [1, 2].map(|id| (ParticipantId(id), Payload::from([])));
//! let new = |id| Participant::restore(rules, id, Horizon::default(), BTreeMap::new());
//! let mut participants = BTreeMap::from([1, 2].map(|id| (ParticipantId(id), new(ParticipantId(id)))));
//!
//! let terms = Terms::of(Mode::ThreePhase, &parts)?;
//! let submission = Submission { txn, terms, payloads: parts.into(), age: txn };
//! coordinator.handle_commit(&decisions, Caller(1), submission, &mut todo);
//! for index in 2.. {
//!     let now = std::mem::take(&mut todo);
//!     for (to, txn, digest, request) in now.send {
//!         let (participant, mut out) = (participants.get_mut(&to).unwrap(), ParticipantOutputs::default());
//!         let source = Source::Replica(leader, decisions.epoch());
//!         participant.handle_request(source, txn, digest, request, &mut out);
//!         for (txn, action) in std::mem::take(&mut out.actions) {
//!             match action {
//!                 Action::Prepare { payload, .. } => {
//!                     participant.on_prepared(txn, PrepareResult::Yes { results: payload }, &mut out);
//!                 }
//!                 Action::Commit => participant.on_applied(txn, &mut out),
//!                 Action::Cancel | Action::Abort | Action::Release => {}
//!             }
//!         }
//!         // First force all of `out.force` to the disk, in one write. Only then send.
//!         for (_, txn, digest, message) in out.send {
//!             if let Message::Answer(answer) = message {
//!                 coordinator.handle_answer(&decisions, to, txn, digest, answer, &mut todo);
//!             }
//!         }
//!     }
//!     // A majority of the replicas stores the records. Then each replica applies them.
//!     for record in now.propose {
//!         decisions.apply(index, record);
//!         coordinator.on_applied(&decisions, txn, &mut todo);
//!     }
//!     if decisions.ended().get(txn).is_some() {
//!         break;
//!     }
//! }
//! assert_eq!(decisions.ended().get(txn).unwrap().outcome, Decision::Commit);
//! # Ok::<_, TermsError>(())
//! ```

mod ballot;
mod claim;
mod coordinator;
mod decisions;
mod horizon;
mod id;
mod message;
mod participant;
mod record;
mod restore;
mod rules;
mod terms;
mod voters;

pub mod invariants;
#[doc(hidden)]
pub mod sagas;

pub use ballot::{Accepted, Ballot, Decision};
pub use claim::{Claim, Confirmation, OutsideRecord};
pub use coordinator::{
    AbortCause, Caller, Coordinator, CoordinatorOutputs, CoordinatorTimer, Limits, Milestone,
    Phase, Reply, Submission,
};
pub use decisions::{
    ClaimStep, ClusterId, Commits, Decisions, Drain, Effect, Ended, EndedOtherwise, Lineage,
    LogMark, Loss, Losses, Note, Open, Outside, OutsideResource, Past, RecordState, Registration,
    RegistrationRefused, Stretch, Verdict,
};
#[doc(hidden)]
pub use decisions::{
    Item, Logout, Outcome, Outcomes, Revocation, Revocations, Revoked, SegmentShelf, Segments, Span,
};
pub use horizon::{Horizon, HorizonNotice};
pub use id::{DiskId, Epoch, Incarnation, ParticipantId, ReplicaId, TxnId};
pub use message::{Answer, Inquiry, NoReason, Request};
pub use participant::{
    Action, Alarm, Branch, BranchState, Force, Joined, Message, NotJoined, Participant,
    ParticipantOutputs, ParticipantTimer, PrepareResult, Source, Target,
};
pub use record::{AbortReason, AuditEntry, Failed, ParticipantKind, Record, RecordError, Register};
pub use restore::{LostPoll, NotClosed, NotDecided, Polled, close_restore};
pub use rules::Rules;
pub use terms::{Digest, Mode, Payload, Terms, TermsError};
#[doc(hidden)]
pub use {participant::Fate, voters::Voters};
