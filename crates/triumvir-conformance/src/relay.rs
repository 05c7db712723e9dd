//! The relay between the participant and the replica. The participant takes it for the replica.
//!
//! It passes on everything, with two exceptions for the transactions of a test: it can withhold their
//! messages from a chosen step on, and it can repeat their commands. So a test can stop a transaction
//! at every step, and both sides run their usual code.

use std::collections::HashMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::body::Body;
use tonic::codegen::{Service as _, http};
use tonic::service::Routes;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};
use triumvir_client::{Credentials, TxnId};
use triumvir_transport::{Expected, Protocol, Timeouts};
use triumvir_wire::limits::FRAME_BYTES_MAX;
use triumvir_wire::v1::copies_client::CopiesClient;
use triumvir_wire::v1::copies_server::{Copies, CopiesServer};
use triumvir_wire::v1::participants_client::ParticipantsClient;
use triumvir_wire::v1::participants_server::{Participants, ParticipantsServer};
use triumvir_wire::{ids, v1};

use crate::branch::{Branch, Step};

/// The running relay.
pub(crate) struct Relay {
    pub(crate) address: SocketAddr,
    state: Arc<watch::Sender<State>>,
    _server: JoinSet<()>,
}

#[derive(Default)]
struct State {
    branches: HashMap<TxnId, Branch>,
    session: Option<Session>,
    /// The number of sessions so far.
    sessions: u64,
    /// Whether the participant has registered with a journal in a database.
    is_copy: bool,
    /// The kind of store that the participant has registered with.
    kind: String,
}

/// The participant's session with the replica, in both directions.
struct Session {
    commands: mpsc::UnboundedSender<Result<v1::CoordinatorFrame, Status>>,
    answers: mpsc::UnboundedSender<v1::ParticipantFrame>,
    epoch: u64,
}

impl Relay {
    /// Starts the relay for the replica at `replica`.
    pub(crate) async fn start(replica: SocketAddr) -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let credentials = Credentials::default();
        let target = credentials.target(
            &replica.to_string(),
            Expected::anybody(),
            Timeouts::default(),
        );
        let channel = target?.channel();
        let state = Arc::new(watch::Sender::new(State::default()));
        let replica = ParticipantsClient::new(channel.clone())
            .max_decoding_message_size(FRAME_BYTES_MAX)
            .max_encoding_message_size(FRAME_BYTES_MAX);
        let service = RelayService {
            state: state.clone(),
            replica,
        };
        let service = ParticipantsServer::new(service)
            .max_decoding_message_size(FRAME_BYTES_MAX)
            .max_encoding_message_size(FRAME_BYTES_MAX);
        let copies = CopiesServer::new(CopiesRelay(CopiesClient::new(channel.clone())));
        let routes = others_to(channel).add_service(service).add_service(copies);
        let incoming = credentials.accept(listener, Protocol::Http2);
        let serve = triumvir_transport::server()
            .add_routes(routes)
            .serve_with_incoming(incoming);
        let mut server = JoinSet::new();
        server.spawn(async move {
            // It ends with the suite.
            let _ = serve.await;
        });
        Ok(Self {
            address,
            state,
            _server: server,
        })
    }

    /// Follows the branch of `txn`, and withholds its messages from `hold` on.
    pub(crate) fn follow(&self, txn: TxnId, hold: Option<Step>) {
        let branch = Branch::new(hold);
        self.state.send_modify(|state| {
            state.branches.insert(txn, branch);
        });
    }

    /// From now on withholds the messages of `txn` from `hold` on. Passes on the earlier ones that were
    /// withheld.
    pub(crate) fn hold(&self, txn: TxnId, hold: Option<Step>) {
        self.state.send_modify(|state| {
            let Some(branch) = state.branches.get_mut(&txn) else {
                return;
            };
            let (commands, answers) = branch.hold(hold);
            state.send(commands, answers);
        });
    }

    /// Withholds all messages of `txn`, until the next [`Self::hold`].
    pub(crate) fn cut_off(&self, txn: TxnId) {
        self.state
            .send_modify(|state| state.branches.entry(txn).or_default().is_cut_off = true);
    }

    /// Sends all commands of `txn` again, the latest first.
    pub(crate) fn repeat(&self, txn: TxnId) {
        self.repeat_some(txn, Some);
    }

    /// Asks for the vote on `txn` again, with this work.
    pub(crate) fn ask_again(&self, txn: TxnId, work: &str) {
        self.repeat_some(txn, |mut command| {
            let v1::request::Kind::CanCommit(asked) = command.request.as_mut()?.kind.as_mut()?
            else {
                return None;
            };
            asked.payload = Some(work.to_owned().into_bytes().into());
            Some(command)
        });
    }

    fn repeat_some(
        &self,
        txn: TxnId,
        pick: impl Fn(v1::CoordinatorMessage) -> Option<v1::CoordinatorMessage>,
    ) {
        self.state.send_modify(|state| {
            let branch = state.branches.get(&txn);
            let commands = branch.into_iter().flat_map(Branch::commands_backwards);
            state.send(commands.filter_map(pick).collect(), Vec::new());
        });
    }

    /// Waits until `seen` returns something for the branch of `txn`.
    pub(crate) async fn wait<T>(&self, txn: TxnId, seen: impl Fn(&Branch) -> Option<T>) -> T {
        self.wait_state(|state| state.branches.get(&txn).and_then(&seen))
            .await
    }

    /// The number of sessions that the participant has opened so far.
    pub(crate) fn sessions(&self) -> u64 {
        self.state.borrow().sessions
    }

    /// Whether the participant's journal is in a database.
    pub(crate) fn is_copy(&self) -> bool {
        self.state.borrow().is_copy
    }

    /// The participant's kind of store, such as `kafka`.
    pub(crate) fn kind(&self) -> String {
        self.state.borrow().kind.clone()
    }

    /// Waits for a session after the first `before` ones.
    pub(crate) async fn wait_session(&self, before: u64) {
        self.wait_state(|state| (state.sessions > before && state.session.is_some()).then_some(()))
            .await;
    }

    async fn wait_state<T>(&self, seen: impl Fn(&State) -> Option<T>) -> T {
        let mut states = self.state.subscribe();
        loop {
            if let Some(found) = seen(&states.borrow_and_update()) {
                return found;
            }
            if states.changed().await.is_err() {
                std::future::pending::<()>().await; // Impossible: `self` keeps the sender.
            }
        }
    }
}

/// Passes all calls to `replica` for which the relay has no service.
fn others_to(replica: Channel) -> Routes {
    let forward = tower::service_fn(move |request: http::Request<_>| {
        let mut replica = replica.clone();
        async move {
            let called = match std::future::poll_fn(|context| replica.poll_ready(context)).await {
                Ok(()) => replica.call(request.map(Body::new)).await,
                Err(error) => Err(error),
            };
            let refused =
                |error: tonic::transport::Error| Status::unavailable(error.to_string()).into_http();
            Ok::<_, Infallible>(called.unwrap_or_else(refused))
        }
    });
    let mut routes = Routes::default();
    let router = std::mem::take(routes.axum_router_mut());
    Routes::from(router.fallback_service(forward))
}

impl State {
    fn branch(&mut self, txn: &[u8]) -> Option<&mut Branch> {
        let txn = ids::txn("txn", txn).ok()?;
        self.branches.get_mut(&txn)
    }

    fn send(&self, commands: Vec<v1::CoordinatorMessage>, answers: Vec<v1::ParticipantMessage>) {
        let Some(session) = &self.session else {
            return; // Both sides repeat lost messages.
        };
        let frame = v1::CoordinatorFrame {
            epoch: session.epoch,
            messages: commands,
            ..Default::default()
        };
        let _ = session.commands.send(Ok(frame));
        let frame = v1::ParticipantFrame {
            messages: answers,
            ..Default::default()
        };
        let _ = session.answers.send(frame);
    }

    /// Removes the messages that are withheld. Also removes the journal's number: some tests take writes back, as if a crash
    /// had come before them, and then the cluster would never have heard of them.
    fn filter_answers(&mut self, frame: &mut v1::ParticipantFrame) {
        frame.journal_number = 0;
        frame.messages.retain(|message| {
            let branch = self.branch(&message.txn);
            branch.is_none_or(|branch| branch.answer(message))
        });
    }

    /// Removes the messages that are withheld. Also removes the addresses of the replicas, so that
    /// the participant does not bypass the relay.
    fn filter_commands(&mut self, frame: &mut v1::CoordinatorFrame) {
        if let Some(session) = &mut self.session {
            session.epoch = frame.epoch;
        }
        if let Some(directory) = &mut frame.directory {
            directory.replicas = None;
        }
        frame.messages.retain(|message| {
            let branch = self.branch(&message.txn);
            branch.is_none_or(|branch| branch.command(message))
        });
    }

    /// Starts a session and returns its number. What was withheld in the former one is lost, as in
    /// a crash.
    fn connect(&mut self, session: Session) -> u64 {
        self.branches.values_mut().for_each(Branch::reconnect);
        self.session = Some(session);
        self.sessions += 1;
        self.sessions
    }

    fn disconnect(&mut self, number: u64) {
        if self.sessions == number {
            self.session = None;
        }
    }
}

/// Passes on what a copy announces, and keeps the addresses of the replicas from it.
struct CopiesRelay(CopiesClient<Channel>);

#[tonic::async_trait]
impl Copies for CopiesRelay {
    async fn announce(
        &self,
        request: Request<v1::AnnounceRequest>,
    ) -> Result<Response<v1::AnnounceResponse>, Status> {
        let mut response = self.0.clone().announce(request).await?;
        response.get_mut().replicas = None;
        Ok(response)
    }

    async fn contest(
        &self,
        request: Request<v1::ContestRequest>,
    ) -> Result<Response<v1::ContestResponse>, Status> {
        self.0.clone().contest(request).await
    }

    async fn answer(
        &self,
        request: Request<v1::JournalAnswer>,
    ) -> Result<Response<v1::AnswerResponse>, Status> {
        self.0.clone().answer(request).await
    }
}

struct RelayService {
    state: Arc<watch::Sender<State>>,
    replica: ParticipantsClient<Channel>,
}

#[tonic::async_trait]
impl Participants for RelayService {
    async fn register(
        &self,
        request: Request<v1::RegisterRequest>,
    ) -> Result<Response<v1::RegisterResponse>, Status> {
        let is_copy = request.get_ref().journal_number.is_some();
        let kind = request.get_ref().kind.clone().unwrap_or_default().name;
        self.state
            .send_modify(|state| (state.is_copy, state.kind) = (is_copy, kind));
        let mut response = self.replica.clone().register(request).await?;
        if let Some(directory) = &mut response.get_mut().directory {
            directory.replicas = None;
        }
        Ok(response)
    }

    async fn report_ended_otherwise(
        &self,
        request: Request<v1::ReportEndedOtherwiseRequest>,
    ) -> Result<Response<v1::ReportEndedOtherwiseResponse>, Status> {
        self.replica.clone().report_ended_otherwise(request).await
    }

    async fn report_action(
        &self,
        request: Request<v1::ReportActionRequest>,
    ) -> Result<Response<v1::ReportActionResponse>, Status> {
        self.replica.clone().report_action(request).await
    }

    type SessionStream =
        Pin<Box<dyn futures::Stream<Item = Result<v1::CoordinatorFrame, Status>> + Send>>;

    async fn session(
        &self,
        request: Request<Streaming<v1::ParticipantFrame>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let mut from_participant = request.into_inner();
        let hello = from_participant.message().await?;
        let hello = hello.ok_or_else(|| Status::cancelled("the participant has gone"))?;
        let (answers, frames) = mpsc::unbounded_channel();
        let _ = answers.send(hello);
        let mut replica = self.replica.clone();
        let session = replica.session(UnboundedReceiverStream::new(frames));
        let from_replica = session.await?.into_inner();
        let (commands, frames) = mpsc::unbounded_channel();
        let session = Session {
            commands: commands.clone(),
            answers: answers.clone(),
            epoch: 0,
        };
        let (state, mut number) = (self.state.clone(), 0);
        state.send_modify(|state| number = state.connect(session));
        tokio::spawn(async move {
            pass(&state, from_participant, answers, from_replica, commands).await;
            state.send_modify(|state| state.disconnect(number));
        });
        Ok(Response::new(Box::pin(UnboundedReceiverStream::new(
            frames,
        ))))
    }
}

/// Passes frames on in both directions until one side closes the session.
async fn pass(
    state: &watch::Sender<State>,
    mut from_participant: Streaming<v1::ParticipantFrame>,
    answers: mpsc::UnboundedSender<v1::ParticipantFrame>,
    mut from_replica: Streaming<v1::CoordinatorFrame>,
    commands: mpsc::UnboundedSender<Result<v1::CoordinatorFrame, Status>>,
) {
    loop {
        tokio::select! {
            frame = from_participant.message() => {
                let Ok(Some(mut frame)) = frame else { return };
                state.send_modify(|state| state.filter_answers(&mut frame));
                let _ = answers.send(frame);
            }
            frame = from_replica.message() => match frame {
                Ok(Some(mut frame)) => {
                    state.send_modify(|state| state.filter_commands(&mut frame));
                    let _ = commands.send(Ok(frame));
                }
                Ok(None) => return,
                Err(status) => {
                    let _ = commands.send(Err(status));
                    return;
                }
            }
        }
    }
}
