//! A fake replica. It registers participants like a real one, but the test decides which messages
//! it sends.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex};

use tokio::net::TcpListener;
use tokio::sync::{Notify, mpsc};
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::{TcpListenerStream, UnboundedReceiverStream};
use tonic::{Request, Response, Status, Streaming};
use triumvir_protocol::{
    Answer, Decisions, Digest, Effect, Epoch, Horizon, HorizonNotice, Message, ParticipantId,
    Record, Register, RegistrationRefused, ReplicaId, Request as ProtocolRequest, Rules, TxnId,
};
use triumvir_wire::v1::participants_server::{Participants, ParticipantsServer};
use triumvir_wire::versions::Versions;
use triumvir_wire::{Code, Failure, ids, v1};

use crate::support::within;

type Frames = mpsc::UnboundedSender<Result<v1::CoordinatorFrame, Status>>;

/// The test's handle of the fake replica.
pub(crate) struct FakeReplica {
    pub(crate) address: SocketAddr,
    shared: Arc<Shared>,
    server: tokio::task::JoinHandle<()>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Default)]
struct State {
    decisions: Decisions,
    sessions: HashMap<ParticipantId, (u64, Frames)>,
    received: Vec<(ParticipantId, TxnId, Message)>,
    registrations: Vec<u128>,
    /// Registrations are applied, but their responses are lost.
    responses_lost: bool,
    /// There is no leader: registrations are not applied.
    leaderless: bool,
    epoch: u64,
    notice: HorizonNotice,
}

impl FakeReplica {
    pub(crate) async fn start() -> Self {
        let shared = Arc::new(Shared::default());
        {
            let mut state = shared.state.lock().unwrap();
            state.decisions = Decisions::new(Rules::default());
            state.epoch = 1;
            state.notice.horizon = Horizon(TxnId::at_millis(1));
        }
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let service = ParticipantsServer::new(Service(shared.clone()));
        let server = tokio::spawn(async move {
            tonic::transport::Server::builder()
                .add_service(service)
                .serve_with_incoming(TcpListenerStream::new(listener))
                .await
                .unwrap();
        });
        Self {
            address,
            shared,
            server,
        }
    }

    /// Whether from now on registrations are applied, but their responses are lost.
    pub(crate) fn lose_responses(&self, lose: bool) {
        self.shared.state.lock().unwrap().responses_lost = lose;
    }

    /// From now on refuses registrations, like a replica without a leader.
    pub(crate) fn lose_leader(&self) {
        self.shared.state.lock().unwrap().leaderless = true;
    }

    /// Waits for `count` registration requests and returns the nonces of all.
    pub(crate) async fn registrations(&self, count: usize) -> Vec<u128> {
        let enough = |state: &mut State| {
            (state.registrations.len() >= count).then(|| state.registrations.clone())
        };
        self.wait(enough).await
    }

    /// Waits for a session of the participant `name`.
    pub(crate) async fn session(&self, name: &str) -> ParticipantId {
        let up = |state: &mut State| {
            let id = state.decisions.participant(name)?;
            state.sessions.contains_key(&id).then_some(id)
        };
        self.wait(up).await
    }

    /// Waits until the session with `id` has ended.
    pub(crate) async fn session_closed(&self, id: ParticipantId) {
        // The session may not have noticed yet that its stream is closed.
        let gone = |state: &mut State| {
            let open = state
                .sessions
                .get(&id)
                .is_some_and(|session| !session.1.is_closed());
            (!open).then(|| state.sessions.remove(&id))
        };
        self.wait(gone).await;
    }

    /// Sends a request to a participant that has a session.
    pub(crate) fn send(
        &self,
        to: ParticipantId,
        txn: TxnId,
        digest: Digest,
        request: ProtocolRequest,
    ) {
        let state = self.shared.state.lock().unwrap();
        let frame = state.frame(vec![(txn, digest, request).into()]);
        state.sessions[&to].1.send(Ok(frame)).unwrap();
    }

    /// Sends the horizon to a participant that has a session.
    pub(crate) fn tell_horizon(&self, to: ParticipantId, notice: HorizonNotice) {
        let mut state = self.shared.state.lock().unwrap();
        state.notice = notice;
        let frame = state.frame(Vec::new());
        state.sessions[&to].1.send(Ok(frame)).unwrap();
    }

    /// Waits for a message of `from` about `txn`.
    pub(crate) async fn receive(&self, from: ParticipantId, txn: TxnId) -> Message {
        let about = |state: &mut State| {
            let found = state
                .received
                .iter()
                .position(|received| received.0 == from && received.1 == txn)?;
            Some(state.received.remove(found).2)
        };
        self.wait(about).await
    }

    /// Waits for the next answer of `from` about `txn`. Skips inquiries.
    pub(crate) async fn answer(&self, from: ParticipantId, txn: TxnId) -> Answer {
        loop {
            if let Message::Answer(answer) = self.receive(from, txn).await {
                return answer;
            }
        }
    }

    /// Whether no unread message about `txn` has come.
    pub(crate) fn received_nothing(&self, txn: TxnId) -> bool {
        self.shared
            .state
            .lock()
            .unwrap()
            .received
            .iter()
            .all(|received| received.1 != txn)
    }

    /// Ends all sessions. The participants can open them again.
    pub(crate) fn drop_sessions(&self) {
        self.shared.state.lock().unwrap().sessions.clear();
    }

    /// Stops the replica: all sessions end, and its address no longer answers.
    pub(crate) async fn stop(self) {
        self.shared.state.lock().unwrap().sessions.clear();
        self.server.abort();
        assert!(self.server.await.unwrap_err().is_cancelled());
    }

    async fn wait<T>(&self, mut look: impl FnMut(&mut State) -> Option<T>) -> T {
        let wait = async {
            loop {
                let changed = self.shared.changed.notified();
                tokio::pin!(changed);
                changed.as_mut().enable();
                if let Some(found) = look(&mut self.shared.state.lock().unwrap()) {
                    return found;
                }
                changed.await;
            }
        };
        within(wait).await
    }
}

impl State {
    fn frame(&self, messages: Vec<v1::CoordinatorMessage>) -> v1::CoordinatorFrame {
        v1::CoordinatorFrame {
            hello: None,
            epoch: Epoch(self.epoch).0,
            horizon: Some(self.notice.clone().into()),
            directory: Some(self.directory()),
            messages,
            ..Default::default()
        }
    }

    fn directory(&self) -> v1::Directory {
        let entries = self
            .decisions
            .participants()
            .iter()
            .map(|(id, entry)| v1::DirectoryEntry {
                participant: id.0,
                name: entry.name.to_string(),
                address: entry.address.to_string(),
                incarnation: entry.incarnation.0,
                ..v1::DirectoryEntry::default()
            });
        v1::Directory {
            entries: entries.collect(),
            ..v1::Directory::default()
        }
    }
}

struct Service(Arc<Shared>);

#[tonic::async_trait]
impl Participants for Service {
    async fn register(
        &self,
        request: Request<v1::RegisterRequest>,
    ) -> Result<Response<v1::RegisterResponse>, Status> {
        let request = request.into_inner();
        let mut state = self.0.state.lock().unwrap();
        if state.leaderless {
            return Err(Failure::from(Code::NoLeader).into());
        }
        let nonce = ids::number("nonce", &request.nonce).unwrap();
        state.registrations.push(nonce);
        let record = Record::Register(Register {
            name: request.name.into(),
            disk: ids::disk("disk", &request.disk).unwrap(),
            previous: triumvir_protocol::Incarnation(request.previous),
            nonce,
            address: request.address.into(),
            replace: request.replace,
            kind: triumvir_protocol::ParticipantKind::default(),
            at_millis: 0,
            id: None,
        });
        record.check().unwrap();
        let Effect::Registered { result, .. } = state.decisions.apply(1, record) else {
            unreachable!()
        };
        self.0.changed.notify_waiters();
        if state.responses_lost {
            return Err(Failure::from(Code::NoLeader).into());
        }
        let refused = |why: RegistrationRefused| {
            let code = match why {
                RegistrationRefused::OtherDisk { .. } => Code::OtherDisk,
                RegistrationRefused::OldCopy { .. } => Code::OldCopy,
                RegistrationRefused::Replaced { .. } => Code::DiskReplaced,
                RegistrationRefused::Removed { .. } => Code::ParticipantRemoved,
                RegistrationRefused::OtherName { .. } => Code::OtherName,
            };
            Failure::new(code, why.to_string())
        };
        let (id, incarnation) = result.map_err(refused)?;
        // End the session of an older incarnation.
        let older = state
            .sessions
            .get(&id)
            .is_some_and(|session| session.0 < incarnation.0);
        if older && let Some((_, frames)) = state.sessions.remove(&id) {
            let superseded = Failure::new(Code::Superseded, format!("{incarnation} has started"));
            let _ = frames.send(Err(superseded.into()));
        }
        Ok(Response::new(v1::RegisterResponse {
            name_since_millis: 1,
            participant: id.0,
            incarnation: incarnation.0,
            directory: Some(state.directory()),
            replaced: Vec::new(),
            carried: Vec::new(),
            voted: Vec::new(),
        }))
    }

    async fn report_ended_otherwise(
        &self,
        _: Request<v1::ReportEndedOtherwiseRequest>,
    ) -> Result<Response<v1::ReportEndedOtherwiseResponse>, Status> {
        Ok(Response::new(v1::ReportEndedOtherwiseResponse {}))
    }

    async fn report_action(
        &self,
        _: Request<v1::ReportActionRequest>,
    ) -> Result<Response<v1::ReportActionResponse>, Status> {
        Ok(Response::new(v1::ReportActionResponse {}))
    }

    type SessionStream =
        Pin<Box<dyn futures::Stream<Item = Result<v1::CoordinatorFrame, Status>> + Send>>;

    async fn session(
        &self,
        request: Request<Streaming<v1::ParticipantFrame>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let mut incoming = request.into_inner();
        let hello = incoming
            .message()
            .await?
            .and_then(|frame| frame.hello)
            .unwrap();
        let id = ParticipantId(hello.participant);
        let (frames, outgoing) = mpsc::unbounded_channel();
        {
            let mut state = self.0.state.lock().unwrap();
            let Some(known) = state.decisions.participants().get(&id) else {
                return Err(Failure::from(Code::NotRegistered).into());
            };
            let known = known.incarnation;
            if known.0 != hello.incarnation {
                let detail = format!("{known} has started");
                return Err(Failure::new(Code::Superseded, detail).into());
            }
            let mut first = state.frame(Vec::new());
            first.hello = Some(v1::CoordinatorHello {
                versions: Some(Versions::supported().into()),
                replica: ReplicaId(1).0,
                vote_timeout_millis: 0,
                restored: Default::default(),
            });
            frames.send(Ok(first)).unwrap();
            state.sessions.insert(id, (hello.incarnation, frames));
        }
        self.0.changed.notify_waiters();
        let shared = self.0.clone();
        tokio::spawn(async move {
            while let Some(Ok(frame)) = incoming.next().await {
                let mut state = shared.state.lock().unwrap();
                for message in frame.messages {
                    let (txn, _, message): (TxnId, Digest, Message) = message.try_into().unwrap();
                    state.received.push((id, txn, message));
                }
                drop(state);
                shared.changed.notify_waiters();
            }
            let mut state = shared.state.lock().unwrap();
            if state
                .sessions
                .get(&id)
                .is_some_and(|session| session.1.is_closed())
            {
                state.sessions.remove(&id);
            }
            drop(state);
            shared.changed.notify_waiters();
        });
        Ok(Response::new(Box::pin(UnboundedReceiverStream::new(
            outgoing,
        ))))
    }
}
