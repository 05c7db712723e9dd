//! The participants' sessions: which participants are connected, and the messages that wait for them.
//! Each round sends at most one frame to a participant, unless its messages exceed the frame's limits.

mod carried;
mod copies;
mod frames;
mod journals;
mod reports;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;
use tokio_util::sync::CancellationToken;
use triumvir_protocol::{
    Coordinator, Decisions, Digest, Horizon, Incarnation, LogMark, ParticipantId, Registration,
    Request, TxnId,
};
use triumvir_wire::{ApiError, Code, MemoryBudget, limits, v1};

use self::carried::Deferred;
use self::copies::Copies;
use self::journals::Journals;
use crate::state::input::{Hello, Opened, QueuedFrame, SessionRefused};
use crate::state::trace_parent::TraceParent;
use crate::state::view::Directory;

type Frames = mpsc::Sender<QueuedFrame>;

/// One participant's session.
#[derive(Debug)]
struct Session {
    serial: u64,
    incarnation: Incarnation,
    /// The version of the participant's program.
    program: String,
    /// Whether an operator has drained the participant.
    drained: bool,
    /// Since when its store cannot be used, and why.
    trouble: Option<(Instant, String)>,
    findings: Vec<v1::Finding>,
    /// How applications recognise its store.
    identity: Option<String>,
    /// `None` if it cannot take over carried branches.
    offer: Option<v1::CarriedOffer>,
    proves: bool,
    /// If it is not 0, the next frame asks the holder to prove its lock.
    prove: u64,
    frames: Frames,
    /// What `frames` holds, in bytes.
    backlog: MemoryBudget,
    closed: CancellationToken,
    /// What the participant has seen of the log, until this replica has applied it. So long, it gets only the greeting.
    ahead: Option<LogMark>,
    /// Sent with the first frame.
    greeting: Option<v1::CoordinatorHello>,
    /// The version of the directory that the participant has.
    directory: Option<u64>,
    /// The last horizon that was sent to the participant, and the bound of lost transactions.
    horizon: Option<(Horizon, Horizon)>,
    /// Requests for the next frame.
    queue: Vec<Outgoing>,
    /// Transactions about whose unclaimed work the next frame asks.
    unclaimed: Vec<TxnId>,
    /// Questions for the next frame about the time before a restore.
    lost: Vec<v1::LostQuestion>,
}

/// A request to a participant.
#[derive(Debug)]
pub(super) struct Outgoing {
    pub(super) txn: TxnId,
    pub(super) digest: Digest,
    pub(super) request: Request,
    /// Whether a client waits for the effect of the request.
    pub(super) awaited: bool,
    /// Whether a saga waits for the confirmation of the commit.
    pub(super) urgent: bool,
    /// With can-commit: the URI in the client's certificate, if it names the participants that the client may
    /// use.
    pub(super) client: Option<Arc<str>>,
    /// With can-commit: the client's span.
    pub(super) trace: Option<TraceParent>,
}

impl From<(TxnId, Digest, Request)> for Outgoing {
    fn from((txn, digest, request): (TxnId, Digest, Request)) -> Self {
        Self {
            txn,
            digest,
            request,
            awaited: false,
            urgent: false,
            client: None,
            trace: None,
        }
    }
}

/// All sessions of this replica.
#[derive(Debug)]
pub(crate) struct Sessions {
    memory: MemoryBudget,
    next_serial: u64,
    sessions: BTreeMap<ParticipantId, Session>,
    /// Participants that get a frame in this round.
    due: BTreeSet<ParticipantId>,
    /// When the last session of each disconnected participant ended.
    ended: BTreeMap<ParticipantId, Instant>,
    /// When this replica began to accept sessions.
    started: Instant,
    /// The highest transaction of which each participant has said that something about it is on its disk.
    stored: BTreeMap<ParticipantId, TxnId>,
    deferred: Deferred,
    pub(super) journals: Journals,
    pub(super) copies: Copies,
}

/// The state of this replica that the frames of one round report to the participants.
#[derive(Clone, Copy, Debug)]
pub(super) struct FrameHeader<'a> {
    /// The coordinator, if this replica leads.
    pub(super) coordinator: Option<&'a Coordinator>,
    /// The applied state. Its horizon goes to the participants.
    pub(super) decisions: &'a Decisions,
    pub(super) directory: &'a Directory,
}

impl Sessions {
    pub(super) fn new(memory: MemoryBudget) -> Self {
        Self {
            memory,
            next_serial: 0,
            sessions: BTreeMap::new(),
            due: BTreeSet::new(),
            ended: BTreeMap::new(),
            started: Instant::now(),
            stored: BTreeMap::new(),
            deferred: Deferred::default(),
            journals: Journals::default(),
            copies: Copies::default(),
        }
    }

    /// Notes that `participant` has something about `txn` on its disk.
    pub(super) fn note_stored(&mut self, participant: ParticipantId, txn: TxnId) {
        let highest = self.stored.entry(participant).or_default();
        *highest = txn.max(*highest);
    }

    /// Notes the number of the journal of `participant`, from a frame of its current session.
    pub(super) fn note_journal(&mut self, participant: ParticipantId, number: u64) {
        if let Some(session) = self.sessions.get(&participant).filter(|_| number > 0) {
            self.journals.hear(participant, session.incarnation, number);
        }
    }

    /// A transaction that `participant` had on its disk, and that is not in its folder any
    /// more, of which `newest` is the highest transaction: the folder is an old copy.
    pub(super) fn lacking(
        &self,
        decisions: &Decisions,
        participant: ParticipantId,
        newest: Option<TxnId>,
    ) -> Option<TxnId> {
        // Without the leader that has its answers, the records that wait for it still tell.
        let mut open = decisions.open().iter().rev();
        // A carried vote has no row until its branch is taken over.
        let open = open.find(|(_, open)| {
            !open.terms.digest.is_carried() && open.voters.contains(&participant)
        });
        let open = open.map(|(txn, _)| *txn);
        let stored = self.stored.get(&participant).copied().max(open);
        stored.filter(|stored| newest.is_some_and(|newest| newest < *stored))
    }

    /// Opens a session for a participant with this `registration`. An older session of the same participant
    /// is closed. The first frame contains `greeting`.
    pub(super) fn open(
        &mut self,
        hello: Hello,
        program: String,
        registration: Option<&Registration>,
        frames: Frames,
        greeting: v1::CoordinatorHello,
    ) -> Result<Opened, SessionRefused> {
        let known = registration.ok_or(SessionRefused::Unknown)?;
        if known.removed {
            return Err(SessionRefused::Removed);
        }
        if known.disk != hello.disk {
            return Err(SessionRefused::OtherDisk);
        }
        if known.replaced {
            return Err(SessionRefused::Replaced);
        }
        if known.incarnation > hello.incarnation {
            return Err(SessionRefused::Superseded);
        }
        if known.incarnation < hello.incarnation {
            return Err(SessionRefused::Unknown);
        }
        let participant = hello.participant;
        self.supersede(participant, hello.incarnation);
        if let Some(former) = self.remove(participant) {
            // The same process has reconnected, so the old session ends without an error.
            former.closed.cancel();
        }
        self.next_serial += 1;
        let (serial, closed) = (self.next_serial, CancellationToken::new());
        let session = Session {
            serial,
            incarnation: hello.incarnation,
            program,
            drained: false,
            trouble: None,
            findings: Vec::new(),
            identity: None,
            offer: None,
            proves: hello.proves,
            prove: 0,
            frames,
            // A participant that does not read must leave room for the others.
            backlog: MemoryBudget::new(self.memory.max() / 2),
            closed: closed.clone(),
            ahead: hello.seen,
            greeting: Some(greeting),
            directory: None,
            horizon: None,
            queue: Vec::new(),
            unclaimed: Vec::new(),
            lost: Vec::new(),
        };
        self.sessions.insert(participant, session);
        self.due.insert(participant);
        Ok(Opened { serial, closed })
    }

    /// The participants that have seen more of the log than this replica has applied.
    pub(super) fn ahead(&self) -> impl Iterator<Item = (ParticipantId, LogMark)> {
        let sessions = self.sessions.iter();
        sessions.filter_map(|(participant, session)| Some((*participant, session.ahead?)))
    }

    /// This replica has applied all that `participant` has seen.
    pub(super) fn caught_up(&mut self, participant: ParticipantId) {
        if let Some(session) = self.sessions.get_mut(&participant) {
            session.ahead = None;
            self.due.insert(participant);
        }
    }

    /// Whether `serial` is the current session of `participant`.
    pub(super) fn is_current(&self, participant: ParticipantId, serial: u64) -> bool {
        self.sessions
            .get(&participant)
            .is_some_and(|own| own.serial == serial)
    }

    /// The participant has reported whether it is drained.
    pub(super) fn drained(&mut self, participant: ParticipantId, drained: bool) {
        if let Some(session) = self.sessions.get_mut(&participant) {
            session.drained = drained;
        }
    }

    /// The participant has registered, and is about to connect.
    pub(super) fn expect(&mut self, participant: ParticipantId) {
        if !self.is_up(participant) {
            self.ended.insert(participant, Instant::now());
        }
    }

    /// Asks the participant what is prepared for `txn` without a vote. False if it is not connected.
    pub(super) fn ask_unclaimed(&mut self, participant: ParticipantId, txn: TxnId) -> bool {
        let Some(session) = self.sessions.get_mut(&participant) else {
            return false;
        };
        session.unclaimed.push(txn);
        self.due.insert(participant);
        true
    }

    /// Asks the holder to prove its lock. False if none is connected that would answer.
    pub(super) fn ask_proof(&mut self, participant: ParticipantId, number: u64) -> bool {
        let session = self.sessions.get_mut(&participant);
        let Some(session) = session.filter(|session| session.proves) else {
            return false;
        };
        session.prove = number;
        self.due.insert(participant);
        true
    }

    /// A participant that has left for a later restore of this cluster, and the address of a copy that says so.
    pub(super) fn superseding(&self, decisions: &Decisions) -> Option<(String, String)> {
        // The copy may only have a wrong URL. Then the others, and the holder, connect within this time.
        if self.started.elapsed() < Duration::from_secs(4) {
            return None;
        }
        let mut found = self.copies.superseding(decisions.mark()?, Instant::now());
        let has_left = |name| {
            decisions
                .participant(name)
                .is_some_and(|id| !self.is_up(id))
        };
        let (name, copy) = found.find(|(name, _)| has_left(name))?;
        Some((name.to_owned(), copy.to_owned()))
    }

    /// Asks the participant about the time before a restore, if it is connected.
    pub(super) fn ask_lost(&mut self, participant: ParticipantId, question: v1::LostQuestion) {
        if let Some(session) = self.sessions.get_mut(&participant) {
            session.lost.push(question);
            self.due.insert(participant);
        }
    }

    /// Whether `participant` is connected here and drained.
    pub(super) fn is_drained(&self, participant: ParticipantId) -> bool {
        let session = self.sessions.get(&participant);
        session.is_some_and(|session| session.drained)
    }

    /// Removes the session `serial` after its connection has ended.
    pub(super) fn ended(&mut self, participant: ParticipantId, serial: u64) {
        if self.is_current(participant, serial) {
            self.remove(participant);
        }
    }

    /// Closes the session of `participant` with an error.
    pub(super) fn close(&mut self, participant: ParticipantId, code: Code, why: &str) {
        if let Some(session) = self.remove(participant) {
            tracing::info!(%participant, %code, why, "closed a session");
            let _ = session.frames.try_send(QueuedFrame {
                frame: Err(ApiError::new(code, why).into()),
                _charges: [self.memory.charge(0), session.backlog.charge(0)],
            });
            session.closed.cancel();
        }
    }

    /// Closes every session with an error.
    pub(super) fn close_all(&mut self, code: Code, why: &str) {
        for participant in self.sessions.keys().copied().collect::<Vec<_>>() {
            self.close(participant, code, why);
        }
    }

    /// Closes the participant's session if it belongs to an older process than `incarnation`.
    pub(super) fn supersede(&mut self, participant: ParticipantId, incarnation: Incarnation) {
        if self
            .sessions
            .get(&participant)
            .is_some_and(|own| own.incarnation < incarnation)
        {
            self.close(
                participant,
                Code::Superseded,
                "a newer process has registered",
            );
        }
    }

    /// Adds `request` to this round's frame for `participant`, if it is connected.
    pub(super) fn send(&mut self, participant: ParticipantId, request: Outgoing) {
        if let Some(session) = self.sessions.get_mut(&participant) {
            session.queue.push(request);
            self.due.insert(participant);
        }
    }

    /// Sends every participant a frame in this round, because the horizon, the epoch or the directory has
    /// changed.
    pub(super) fn send_to_all(&mut self) {
        self.due.extend(self.sessions.keys().copied());
    }

    /// Sends this round's frames. If a session's queue is full, the session is closed: the participant
    /// reconnects, and the leader resends what it has missed.
    pub(super) fn flush(&mut self, header: FrameHeader<'_>) {
        for participant in std::mem::take(&mut self.due) {
            let Some(session) = self.sessions.get_mut(&participant) else {
                continue;
            };
            match session.flush(participant, header, &self.memory) {
                Ok(()) => {}
                Err(TrySendError::Closed(_)) => {
                    self.remove(participant);
                }
                Err(TrySendError::Full(_)) => {
                    tracing::warn!(%participant, "closed the session of a participant that reads too slowly");
                    if let Some(session) = self.remove(participant) {
                        session.closed.cancel();
                    }
                }
            }
        }
    }

    /// The version of the program of `participant`, while it is connected here.
    pub(super) fn program(&self, participant: ParticipantId) -> &str {
        let session = self.sessions.get(&participant);
        session.map_or("", |session| session.program.as_str())
    }

    /// Whether large frames wait because `participant` reads too slowly, or not at all.
    pub(super) fn is_behind(&self, participant: ParticipantId) -> bool {
        let session = self.sessions.get(&participant);
        session.is_some_and(|session| session.backlog.used() > limits::FRAME_BYTES_TARGET)
    }

    /// Whether `participant` is connected here.
    pub(super) fn is_up(&self, participant: ParticipantId) -> bool {
        self.sessions.contains_key(&participant)
    }

    /// Time since the participant's last session here ended. Zero while it is connected; `None` if it never
    /// connected.
    pub(super) fn last_seen(&self, participant: ParticipantId) -> Option<Duration> {
        if self.is_up(participant) {
            return Some(Duration::ZERO);
        }
        self.ended.get(&participant).map(Instant::elapsed)
    }

    fn remove(&mut self, participant: ParticipantId) -> Option<Session> {
        let session = self.sessions.remove(&participant)?;
        self.ended.insert(participant, Instant::now());
        Some(session)
    }
}
