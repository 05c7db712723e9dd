//! Keeps one session with every replica: a gRPC stream that is opened again whenever it is lost.
//! The owner task decides what is sent.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::Streaming;
use triumvir_protocol::{Epoch, Horizon, LogMark, NotJoined, Participant, ReplicaId};
use triumvir_transport::{Expected, Identity, Role};
use triumvir_wire::limits::FRAME_BYTES_MAX;
use triumvir_wire::v1::participants_client::ParticipantsClient;
use triumvir_wire::versions::Versions;
use triumvir_wire::{Code, Failure, ids, v1};

use crate::error::RunError;
use crate::members::context::{Context, Input, LostQuestion, Registration};
use crate::members::registration;
use crate::network::dial;
use crate::network::frames;
use crate::network::router::Remaining;
use crate::network::store;
use crate::resource::Refusal;

/// How many answers to a replica's questions may wait for the next frame of a session.
const ANSWERS_MAX: usize = 64;

/// Keeps a session with every replica in
/// [`Replicas::addresses`](crate::network::replicas::Replicas::addresses). Returns only when this process
/// must stop.
pub(crate) async fn keep_all(context: Arc<Context>, registration: Registration) -> RunError {
    let mut sessions = JoinSet::new();
    let mut kept: BTreeMap<String, DropGuard> = BTreeMap::new();
    let mut changes = context.replicas.changes();
    loop {
        changes.borrow_and_update();
        let wanted = context.replicas.addresses();
        // Dropping the guard ends the session.
        kept.retain(|address, _| wanted.contains(address));
        for address in wanted {
            kept.entry(address).or_insert_with_key(|address| {
                let removed = CancellationToken::new();
                let (context, address) = (context.clone(), address.clone());
                sessions.spawn(keep(context, registration, address, removed.clone()));
                removed.drop_guard()
            });
        }
        tokio::select! {
            Some(ended) = sessions.join_next() => match ended {
                Ok(Some(error)) => return error,
                Ok(None) => {}
                Err(error) => return RunError::Panicked(error.to_string()),
            },
            _ = changes.changed() => {}
        }
    }
}

/// Keeps the session with the replica at `address` until `removed` is cancelled. Returns an error
/// only if the process must stop.
async fn keep(
    context: Arc<Context>,
    registration: Registration,
    address: String,
    removed: CancellationToken,
) -> Option<RunError> {
    let network = &context.config.network;
    let fresh = || dial::pauses(network.reconnect_min, network.reconnect_max);
    let mut pauses = fresh();
    let mut reported = false;
    loop {
        let mut was_up = false;
        let end = run(&context, registration, &address, &removed, &mut was_up).await;
        if removed.is_cancelled() {
            tracing::info!(
                replica = address,
                "the replica was removed or has another address: session closed"
            );
            return None;
        }
        match &end {
            End::Refused(failure) if failure.code == Code::Superseded => {
                return Some(RunError::Superseded(failure.clone()));
            }
            End::Refused(failure) if end.is_final() => {
                return Some(RunError::Refused(failure.clone()));
            }
            End::Refused(failure) if failure.code == Code::NotRegistered => {
                tracing::warn!(replica = address, %end, "the cluster does not know this start");
                match registration::repeat(&context, registration).await {
                    Ok(()) => {}
                    // Its branches can still end with its peers, and it joins when the cluster is restored.
                    Err(RunError::Refused(failure)) if failure.code == Code::WrongCluster => {
                        tracing::error!(replica = address, %failure, "refusing this cluster");
                    }
                    Err(error) => return Some(error),
                }
            }
            end if was_up => tracing::warn!(replica = address, %end, "session down"),
            end if !reported => tracing::warn!(replica = address, %end, "no session yet"),
            end => tracing::debug!(replica = address, %end, "no session yet"),
        }
        reported = !was_up;
        if !was_up {
            context.replicas.missing(&address);
        }
        // If the same replica answers at two addresses, their sessions replace each other. The
        // pauses between attempts grow, so that this does not happen all the time.
        if was_up && !matches!(end, End::Replaced) {
            pauses = fresh();
        }
        let pause = tokio::time::sleep(pauses.next().unwrap_or(network.reconnect_max));
        removed.run_until_cancelled(pause).await;
    }
}

/// Why a session ended.
#[derive(Debug, thiserror::Error)]
enum End {
    #[error("cannot connect: {}", .0.detail)]
    Connect(Failure),
    #[error("no answer in time")]
    Timeout,
    #[error("{0}")]
    Refused(Failure),
    #[error("the replica closed the session")]
    Closed,
    #[error("the replica sent no valid hello")]
    Hello,
    #[error("{0}")]
    NotJoined(#[from] NotJoined),
    #[error("the replica was removed or has another address")]
    Removed,
    #[error("the participant closed the session")]
    Dropped,
    #[error("a session with the same replica was opened at another address")]
    Replaced,
    #[error("this process is about to stop")]
    Stopping,
}

impl From<tonic::Status> for End {
    fn from(status: tonic::Status) -> Self {
        Self::Refused(dial::failure(&status))
    }
}

impl From<tokio::time::error::Elapsed> for End {
    fn from(_: tokio::time::error::Elapsed) -> Self {
        Self::Timeout
    }
}

impl End {
    /// Whether the process must stop: the cluster knows this data directory and no longer accepts it.
    ///
    /// Another cluster name or version is not final. The cluster has accepted the registration, so
    /// only this address is wrong, or this replica has another version.
    fn is_final(&self) -> bool {
        matches!(
            self,
            Self::Refused(Failure {
                code: Code::Superseded | Code::DiskReplaced | Code::ParticipantRemoved,
                ..
            })
        )
    }
}

/// Runs one session, from connecting until it ends.
async fn run(
    context: &Context,
    registration: Registration,
    address: &str,
    removed: &CancellationToken,
    was_up: &mut bool,
) -> End {
    let (queue, outgoing) = mpsc::channel(context.config.limits.session_queue_max);
    let (answers, found) = mpsc::channel(ANSWERS_MAX);
    if removed.is_cancelled() {
        return End::Removed;
    }
    let seen = context.seen.latest();
    let opened = open(context, (registration, seen), address, (outgoing, found)).await;
    let ((replica, since), first, mut incoming) = match opened {
        Ok(opened) => opened,
        Err(end) => return end,
    };
    let ended = context.router.open(replica, queue);
    *was_up = true;
    context.replicas.record(address, replica);
    tracing::info!(address, %replica, "session up");
    let from = (replica, since, address);
    let end = tokio::select! {
        () = ended.cancelled() => End::Dropped,
        () = removed.cancelled() => End::Removed,
        end = receive(context, from, first, &mut incoming, &answers) => end,
    };
    match context.router.close(replica, &ended) {
        Remaining::Replacement if !end.is_final() => return End::Replaced,
        Remaining::Replacement | Remaining::Others => {}
        Remaining::None => {
            // The owner task is gone only when the process is about to stop.
            let _ = context.inbox.send(Input::Disconnected).await;
        }
    }
    end
}

async fn open(
    context: &Context,
    (registration, seen): (Registration, Option<LogMark>),
    address: &str,
    (outgoing, answers): (
        mpsc::Receiver<frames::Envelope>,
        mpsc::Receiver<v1::ParticipantFrame>,
    ),
) -> Result<
    (
        (ReplicaId, Horizon),
        v1::CoordinatorFrame,
        Streaming<v1::CoordinatorFrame>,
    ),
    End,
> {
    let network = &context.config.network;
    let channel = dial::connect(context, address, Expected::any(Role::Replica))
        .await
        .map_err(End::Connect)?;
    let mut client = ParticipantsClient::new(channel)
        .max_decoding_message_size(FRAME_BYTES_MAX)
        .max_encoding_message_size(FRAME_BYTES_MAX);
    let hello = v1::ParticipantHello {
        versions: Some(Versions::supported().into()),
        cluster: context.config.cluster.clone(),
        participant: registration.id.0,
        incarnation: registration.incarnation.0,
        disk: ids::disk_bytes(context.disk),
        program: env!("CARGO_PKG_VERSION").to_owned(),
        answers_unclaimed: true,
        knows_restores: true,
        peers: context.peer_addresses.all(),
        seen: seen.map(Into::into),
        proves: context.rows.is_some(),
    };
    let reports = frames::Reports {
        drained: context.drained.subscribe(),
        trouble: context.trouble.subscribe(),
        findings: context.findings.subscribe(),
        identity: context.identity.subscribe(),
        offer: context.carried.offer.subscribe(),
        answers,
        rows: context.rows.clone(),
        raised: (context.rows.as_ref()).map_or_else(
            || tokio::sync::watch::channel(()).1,
            |rows| rows.raised.subscribe(),
        ),
    };
    let frames = frames::participant_frames(hello, outgoing, reports);
    let session = timeout(network.connect_timeout, client.session(frames)).await??;
    let mut incoming = session.into_inner();
    let first = timeout(network.connect_timeout, incoming.message())
        .await??
        .ok_or(End::Closed)?;
    let hello = first.hello.as_ref().ok_or(End::Hello)?;
    let agreed = Versions::supported().agree(hello.versions);
    agreed.map_err(End::Refused)?;
    check_inquire(context, address, hello);
    let replica = ReplicaId(hello.replica);
    let since = join(context, &hello.restored).await?;
    Ok(((replica, since), first, incoming))
}

/// Asks the owner task whether to listen to a replica whose cluster was restored with the bound `restored`.
async fn join(context: &Context, restored: &[u8]) -> Result<Horizon, End> {
    let since = match restored.is_empty() {
        true => Horizon::default(),
        false => ids::horizon("hello.restored", restored).map_err(|_| End::Hello)?,
    };
    let (reply, joined) = oneshot::channel();
    let asked = context.inbox.send(Input::Join { since, reply }).await;
    asked.map_err(|_| End::Stopping)?;
    joined.await.map_err(|_| End::Stopping)??;
    Ok(since)
}

/// Warns if the inquire timer is too short for the cluster's vote timeout. This participant would
/// then ask its peers for the outcome while the leader still waits for votes, and a peer that has
/// not voted yet would refuse the transaction.
fn check_inquire(context: &Context, address: &str, hello: &v1::CoordinatorHello) {
    let vote_timeout = Duration::from_millis(hello.vote_timeout_millis);
    let inquire = context.config.timers.inquire;
    if inquire.saturating_mul(Participant::PATIENCE.into()) <= vote_timeout {
        tracing::warn!(
            replica = address,
            ?inquire,
            ?vote_timeout,
            "the inquire timer is too short: slow transactions may be aborted before the vote timeout. Set \
             it to more than a quarter of the vote timeout"
        );
    }
}

async fn receive(
    context: &Context,
    from: (ReplicaId, Horizon, &str),
    first: v1::CoordinatorFrame,
    incoming: &mut Streaming<v1::CoordinatorFrame>,
    answers: &mpsc::Sender<v1::ParticipantFrame>,
) -> End {
    if context.inbox.send(Input::Connected).await.is_err() {
        return End::Stopping;
    }
    let mut frame = first;
    loop {
        match frame.mark.as_ref().map(LogMark::try_from) {
            // A replica sends a mark only when its log has what the hello has shown.
            Some(Ok(mark)) => context.seen.advance(mark),
            Some(Err(error)) => return End::Refused(error.into()),
            None => {}
        }
        store::answer(context, &frame.unclaimed, answers);
        if frame.prove != 0 {
            store::prove(context, frame.prove, answers);
        }
        for question in std::mem::take(&mut frame.lost) {
            let asked = Input::Lost(Box::new(LostQuestion {
                replica: from.0,
                since: from.1,
                question,
                reply: answers.clone(),
            }));
            if context.inbox.send(asked).await.is_err() {
                return End::Stopping;
            }
        }
        if let Err(end) = take(context, from, frame).await {
            return end;
        }
        frame = match incoming.message().await {
            Ok(Some(frame)) => frame,
            Ok(None) => return End::Closed,
            Err(status) => return status.into(),
        };
    }
}

/// Passes a frame to the owner task. Waits while the inbox is full.
async fn take(
    context: &Context,
    (replica, since, address): (ReplicaId, Horizon, &str),
    frame: v1::CoordinatorFrame,
) -> Result<(), End> {
    if let Some(directory) = frame.directory {
        obey_drain_order(context, &directory).await?;
        context.learn(directory);
    }
    let horizon = frame.horizon.map(TryInto::try_into).transpose();
    let horizon = horizon.map_err(|error: triumvir_wire::WireError| End::Refused(error.into()))?;
    let marked = |is_marked: fn(&v1::CoordinatorMessage) -> bool| {
        let marked = frame.messages.iter().filter(|message| is_marked(message));
        marked
            .filter_map(|message| ids::txn("txn", &message.txn).ok())
            .collect()
    };
    let (awaited, urgent) = (marked(|one| one.awaited), marked(|one| one.urgent));
    let forbidden = frame.messages.iter().filter_map(|message| {
        let refusal = refusal(&message.client, &context.config.name)?;
        Some((ids::txn("txn", &message.txn).ok()?, refusal))
    });
    let forbidden = forbidden.collect();
    let traced = frame
        .messages
        .iter()
        .filter(|it| !it.trace_parent.is_empty());
    let traces =
        traced.filter_map(|it| Some((ids::txn("txn", &it.txn).ok()?, it.trace_parent.clone())));
    let traces = traces.collect();
    let requests = frames::received(address, frame.messages);
    let epoch = Epoch(frame.epoch);
    let input = Input::Coordinator {
        replica,
        epoch,
        since,
        horizon,
        requests,
        awaited,
        urgent,
        forbidden,
        traces,
    };
    context.inbox.send(input).await.map_err(|_| End::Stopping)
}

/// Drains or resumes this participant if an operator has asked the cluster for that since the last order.
async fn obey_drain_order(context: &Context, directory: &v1::Directory) -> Result<(), End> {
    let name = &context.config.name;
    let own = directory.entries.iter().find(|entry| entry.name == *name);
    let Some(order) = own.and_then(|own| own.drain) else {
        return Ok(());
    };
    if context.drain_order.fetch_max(order.index, Relaxed) >= order.index {
        return Ok(());
    }
    let input = Input::SetDrained {
        drained: order.drained,
        order: Some(order.index),
        reply: oneshot::channel().0,
    };
    context.inbox.send(input).await.map_err(|_| End::Stopping)
}

/// Why `client` may not use `participant`. `client` is empty if its certificate names no participants.
fn refusal(client: &str, participant: &str) -> Option<Refusal> {
    if client.is_empty() {
        return None;
    }
    let detail = match client.parse::<Identity>() {
        Ok(client) => client.check_use(participant).err()?.detail,
        Err(error) => error.to_string(),
    };
    Some(Refusal::new("not-permitted", detail))
}
