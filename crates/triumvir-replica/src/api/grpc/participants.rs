//! The gRPC service `Participants`: registration, reports, and the sessions that carry the commit protocol.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::Map;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use triumvir_protocol::{Incarnation, LogMark, ParticipantId, Record};
use triumvir_transport::Origin;
use triumvir_wire::v1::participants_client::ParticipantsClient;
use triumvir_wire::v1::participants_server::Participants;
use triumvir_wire::versions::Versions;
use triumvir_wire::{ApiError, Code, WireError, ids, v1};

use crate::api::service::cluster::{check_cluster, check_name, registration};
use crate::api::service::forward::{Call, Leader, status};
use crate::state::handle::Shared;
use crate::state::input::{Hello, Input, Opened, QueuedFrame, Report, SessionRefused};

/// How long a participant may take to send its hello.
const HELLO_TIME: Duration = Duration::from_secs(5);
/// How long this replica may then take to apply the participant's registration. The participant waits for two seconds.
const APPLY_TIME: Duration = Duration::from_secs(1);

type Frames = mpsc::Sender<QueuedFrame>;
type FrameStream =
    Map<ReceiverStream<QueuedFrame>, fn(QueuedFrame) -> Result<v1::CoordinatorFrame, Status>>;

/// The service `Participants` of one replica.
#[derive(Clone, Debug)]
pub(crate) struct ParticipantsService {
    shared: Arc<Shared>,
}

impl ParticipantsService {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    async fn report(
        &self,
        call: Call,
        request: v1::ReportEndedOtherwiseRequest,
    ) -> Result<v1::ReportEndedOtherwiseResponse, ApiError> {
        let shared = &*self.shared;
        check_cluster(&self.shared, &request.cluster)?;
        check_name(&call.origin, &request.participant)?;
        let txn = ids::txn("txn", &request.txn)?;
        let how: Arc<str> = request.how.as_str().into();
        let (request, how) = (&request, &how);
        let local = || async move {
            let name = &request.participant;
            let Some(participant) = shared.view().directory.id(name) else {
                return Some(Err(ApiError::new(
                    Code::UnknownParticipant,
                    format!("{name:?}"),
                )));
            };
            let record = Record::EndedOtherwise {
                txn,
                participant,
                how: how.clone(),
            };
            if let Err(error) = record.check() {
                return Some(Err(ApiError::new(Code::Malformed, error.to_string())));
            }
            let how = how.clone();
            let input = |reply| Input::EndedOtherwise {
                txn,
                participant,
                how,
                reply,
            };
            shared.ask(input).await?;
            Some(Ok(v1::ReportEndedOtherwiseResponse {}))
        };
        let remote = |leader: Leader| async move {
            let forwarded = leader.request(request.clone());
            let mut client = ParticipantsClient::new(leader.channel.clone());
            let answered = client.report_ended_otherwise(forwarded).await;
            answered.map(Response::into_inner)
        };
        call.at_leader(shared, local, remote).await
    }

    async fn report_action(
        &self,
        call: Call,
        request: v1::ReportActionRequest,
    ) -> Result<v1::ReportActionResponse, ApiError> {
        let shared = &*self.shared;
        check_cluster(&self.shared, &request.cluster)?;
        check_name(&call.origin, &request.participant)?;
        let request = &request;
        let local = || async move {
            let (by, action) = (request.by.as_str().into(), request.action.as_str().into());
            let audit = |reply| Input::Audit { by, action, reply };
            shared.ask(audit).await?;
            Some(Ok(v1::ReportActionResponse {}))
        };
        let remote = |leader: Leader| async move {
            let forwarded = leader.request(request.clone());
            let mut client = ParticipantsClient::new(leader.channel.clone());
            let answered = client.report_action(forwarded).await;
            answered.map(Response::into_inner)
        };
        call.at_leader(shared, local, remote).await
    }

    fn hello(&self, frame: &v1::ParticipantFrame) -> Result<Hello, ApiError> {
        let hello = frame
            .hello
            .as_ref()
            .ok_or(WireError::Missing { field: "hello" })?;
        Versions::supported().agree(hello.versions)?;
        check_cluster(&self.shared, &hello.cluster)?;
        let peers = hello.peers.iter();
        let peers = peers.map(|peer| (ParticipantId(peer.participant), peer.name.clone()));
        Ok(Hello {
            participant: ids::participant("hello.participant", hello.participant)?,
            incarnation: Incarnation(hello.incarnation),
            disk: ids::disk("hello.disk", &hello.disk)?,
            proves: hello.proves,
            peers: peers.collect(),
            seen: hello.seen.as_ref().map(LogMark::try_from).transpose()?,
        })
    }

    /// Opens the session. If the registration is not applied here yet, waits for it.
    async fn open(
        &self,
        origin: &Origin,
        hello: Hello,
        program: &str,
        frames: &Frames,
    ) -> Result<Opened, ApiError> {
        let until = Instant::now() + APPLY_TIME;
        let mut view = self.shared.view.clone();
        loop {
            let name = view
                .borrow_and_update()
                .directory
                .known_name(hello.participant);
            if let Some(name) = &name {
                check_name(origin, name)?;
            } else if origin.identity().is_some() {
                // Without its registration, nobody knows whose id this is.
                let changed = timeout_at(until, view.changed()).await;
                if !matches!(changed, Ok(Ok(()))) {
                    return Err(session_refused(SessionRefused::Unknown));
                }
                continue;
            }
            let frames = frames.clone();
            let opened = self
                .shared
                .ask(|reply| Input::Open {
                    hello: hello.clone(),
                    program: program.to_owned(),
                    frames,
                    reply,
                })
                .await;
            match opened.ok_or(ApiError::from(Code::Stopped))? {
                Ok(opened) => return Ok(opened),
                Err(SessionRefused::Unknown) => {}
                Err(refusal) => return Err(session_refused(refusal)),
            }
            let changed = timeout_at(until, view.changed()).await;
            if !matches!(changed, Ok(Ok(()))) {
                return Err(session_refused(SessionRefused::Unknown));
            }
        }
    }

    /// Reads one session until either side ends it.
    async fn read(
        self,
        participant: ParticipantId,
        opened: Opened,
        mut frame: v1::ParticipantFrame,
        mut frames: Streaming<v1::ParticipantFrame>,
    ) {
        let Opened { serial, closed } = opened;
        while self.deliver(participant, serial, frame).await {
            let next = tokio::select! {
                next = frames.message() => next,
                () = closed.cancelled() => break,
            };
            frame = match next {
                Ok(Some(next)) => next,
                Ok(None) => break,
                Err(status) => {
                    tracing::debug!(%participant, %status, "the connection of a session failed");
                    break;
                }
            };
        }
        let _ = self
            .shared
            .inbox
            .send(Input::Closed {
                participant,
                serial,
            })
            .await;
    }

    /// Sends the content of a frame to the owner. False if the owner has ended or a message is invalid.
    async fn deliver(
        &self,
        participant: ParticipantId,
        serial: u64,
        frame: v1::ParticipantFrame,
    ) -> bool {
        let messages = frame.messages.into_iter().map(TryInto::try_into);
        let messages = match messages.collect::<Result<Vec<_>, WireError>>() {
            Ok(messages) => messages,
            Err(error) => {
                tracing::warn!(%participant, %error, "closing a session because of an invalid message");
                return false;
            }
        };
        // It goes first, because the number also covers the reports.
        let input = Input::Frame {
            participant,
            serial,
            journal_number: frame.journal_number,
            messages,
        };
        if self.shared.inbox.send(input).await.is_err() {
            return false;
        }
        let unclaimed = frame.unclaimed.into_iter().filter_map(|found| {
            let txn = ids::txn("unclaimed.txn", &found.txn).ok()?;
            Some(Report::Unclaimed(txn, found.names))
        });
        let drained = frame.drained.map(Report::Drained);
        let trouble = frame.trouble.map(Report::Trouble);
        let lost = frame.lost.map(Box::new).map(Report::Lost);
        let proof = (frame.proof != 0).then_some(Report::Proof(frame.proof));
        let findings = frame.findings.map(|all| Report::Findings(all.findings));
        let identity = frame.identity.map(Report::Identity);
        let offer = frame.offer.map(Box::new).map(Report::Offer);
        let reports = [drained, trouble, findings, identity, offer, lost, proof];
        let reports = reports.into_iter().flatten();
        for report in reports.chain(unclaimed) {
            let input = Input::Report {
                participant,
                serial,
                report,
            };
            if self.shared.inbox.send(input).await.is_err() {
                return false;
            }
        }
        true
    }
}

fn session_refused(refusal: SessionRefused) -> ApiError {
    match refusal {
        SessionRefused::Unknown => ApiError::from(Code::NotRegistered),
        SessionRefused::OtherDisk => ApiError::from(Code::OtherDisk),
        SessionRefused::Superseded => ApiError::from(Code::Superseded),
        SessionRefused::Replaced => ApiError::from(Code::DiskReplaced),
        SessionRefused::Removed => ApiError::from(Code::ParticipantRemoved),
        SessionRefused::Draining => ApiError::from(Code::Draining),
    }
}

#[tonic::async_trait]
impl Participants for ParticipantsService {
    async fn register(
        &self,
        request: Request<v1::RegisterRequest>,
    ) -> Result<Response<v1::RegisterResponse>, Status> {
        let default = self.shared.config.call_timeout;
        let call = Call::new(request.metadata(), default, Code::OutcomeUnknown);
        let registered = registration::register(&self.shared, call, request.into_inner()).await;
        registered
            .map(Response::new)
            .map_err(|failure| status(&self.shared, failure))
    }

    async fn report_action(
        &self,
        request: Request<v1::ReportActionRequest>,
    ) -> Result<Response<v1::ReportActionResponse>, Status> {
        let default = self.shared.config.call_timeout;
        let call = Call::new(request.metadata(), default, Code::OutcomeUnknown);
        let reported = Self::report_action(self, call, request.into_inner()).await;
        reported
            .map(Response::new)
            .map_err(|failure| status(&self.shared, failure))
    }

    async fn report_ended_otherwise(
        &self,
        request: Request<v1::ReportEndedOtherwiseRequest>,
    ) -> Result<Response<v1::ReportEndedOtherwiseResponse>, Status> {
        let default = self.shared.config.call_timeout;
        let call = Call::new(request.metadata(), default, Code::OutcomeUnknown);
        let reported = self.report(call, request.into_inner()).await;
        reported
            .map(Response::new)
            .map_err(|failure| status(&self.shared, failure))
    }

    type SessionStream = FrameStream;

    async fn session(
        &self,
        request: Request<Streaming<v1::ParticipantFrame>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let fail = |failure| status(&self.shared, failure);
        let origin = Origin::of(request.metadata());
        let mut incoming = request.into_inner();
        let first = match timeout(HELLO_TIME, incoming.message()).await {
            Ok(first) => first?.unwrap_or_default(),
            Err(_) => {
                return Err(fail(ApiError::new(
                    Code::Malformed,
                    "the participant sent no hello in time",
                )));
            }
        };
        let hello = self.hello(&first).map_err(fail)?;
        let (frames, outgoing) = mpsc::channel(self.shared.config.session_queue_max);
        let greeting = first.hello.as_ref();
        let program = greeting.map_or("", |hello| hello.program.as_str());
        let participant = hello.participant;
        let opened = self.open(&origin, hello, program, &frames).await;
        let opened = opened.map_err(fail)?;
        drop(frames);
        let this = self.clone();
        tokio::spawn(this.read(participant, opened, first, incoming));
        Ok(Response::new(
            ReceiverStream::new(outgoing).map(|queued| queued.frame),
        ))
    }
}
