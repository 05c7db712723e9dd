//! Registers this start with the cluster. The data directory gets its participant id, and the start
//! its incarnation number.
//!
//! The nonce of a registration is on disk before the request is sent, and it is reused until the
//! response is on disk. So the cluster recognises a start that crashed in between, and does not
//! treat its directory as an old copy.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::time::Instant;
use triumvir_protocol::{Incarnation, ParticipantId, TxnId};
use triumvir_transport::{Expected, Role};
use triumvir_wire::limits::FRAME_BYTES_MAX;
use triumvir_wire::v1::participants_client::ParticipantsClient;
use triumvir_wire::versions::Versions;
use triumvir_wire::{Code, Failure, ids, v1};

use crate::error::RunError;
use crate::journal::{Contents, JournalEntry};
pub(crate) use crate::members::context::Registration;
use crate::members::context::{Context, OpenCommits};
use crate::network::dial;
use crate::{Write, Writes};

/// After a takeover, a replica that has not answered is asked again after this time.
const ASK_AGAIN: Duration = Duration::from_millis(300);
/// If no leader is elected in this time, the pauses become long.
const HURRY_FOR: Duration = Duration::from_secs(5);

/// What the journal knows about earlier registrations.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Before {
    /// The answer to the last one.
    pub(crate) registration: Option<(ParticipantId, Incarnation)>,
    /// Since when the cluster has had a participant of this name. A cluster that was restored may not know it.
    name_since_millis: Option<u64>,
    nonce: Option<u128>,
    /// The highest transaction.
    newest: TxnId,
}

impl Before {
    pub(crate) fn new(journal: &Contents) -> Self {
        Self {
            registration: journal.registration,
            name_since_millis: journal.name_since_millis,
            nonce: journal.nonce,
            newest: journal.newest(),
        }
    }
}

/// What earlier starts have left to this one.
#[derive(Debug)]
pub(crate) struct Left {
    /// The participants whose lost data directory this one replaces, if transactions still wait for them.
    pub(crate) replaced: Vec<ParticipantId>,
    pub(crate) open: OpenCommits,
}

/// Registers this start with the first replica that accepts it. Retries until a replica accepts it or
/// the refusal is final. The result is durable on return.
pub(crate) async fn register(
    context: &Context,
    writes: &Writes,
    before: Before,
) -> Result<(Registration, Left), RunError> {
    if let Some(admitted) = context.oversight.admitted.clone()
        && admitted.await.is_err()
    {
        // The term is ending.
        std::future::pending::<()>().await;
    }
    let registered = register_once(context, writes, before).await?;
    if before.nonce.is_none() || context.rows.is_none() {
        return Ok(registered);
    }
    // The former holder may still send the registration that it has begun. After another one, the cluster refuses that.
    let (first, Left { replaced, .. }) = registered;
    let before = Before {
        registration: Some((first.id, first.incarnation)),
        name_since_millis: Some(first.name_since_millis),
        nonce: None,
        ..before
    };
    let (second, left) = register_once(context, writes, before).await?;
    Ok((second, Left { replaced, ..left }))
}

async fn register_once(
    context: &Context,
    writes: &Writes,
    before: Before,
) -> Result<(Registration, Left), RunError> {
    let stored = before.registration;
    let nonce = match before.nonce {
        Some(nonce) => nonce,
        None => {
            let nonce = rand::random();
            writes.force(Write::of(JournalEntry::Nonce(nonce))).await?;
            nonce
        }
    };
    let request = request(context, stored, nonce, Some(before.newest));
    let response = ask_all(context, &request).await?;
    let id = ids::participant("participant", response.participant)
        .map_err(|error| RunError::Refused(error.into()))?;
    let incarnation = Incarnation(response.incarnation);
    if let Some((stored, _)) = stored
        && stored != id
    {
        return Err(RunError::OtherId { stored, given: id });
    }
    if let Some(directory) = response.directory {
        context.learn(directory);
    }
    let since = response.name_since_millis;
    let since = before
        .name_since_millis
        .map_or(since, |known| known.min(since));
    let entry = JournalEntry::Registration {
        id,
        incarnation,
        name_since_millis: since,
    };
    writes.force(Write::of(entry)).await?;
    tracing::info!(name = context.config.name, %id, %incarnation, "registered");
    let registration = Registration {
        id,
        incarnation,
        nonce,
        name_since_millis: since,
    };
    let replaced = response.replaced.into_iter().map(ParticipantId);
    let txns = |field, txns: &[_]| {
        let txns = txns
            .iter()
            .map(|txn: &prost::bytes::Bytes| ids::txn(field, txn));
        txns.collect::<Result<_, _>>()
            .map_err(|error| RunError::Refused(error.into()))
    };
    let left = Left {
        replaced: replaced.collect(),
        open: OpenCommits {
            carried: txns("carried", &response.carried)?,
            voted: txns("voted", &response.voted)?,
        },
    };
    Ok((registration, left))
}

/// Repeats the registration of this start. A cluster that was restored from an older state does not know it.
pub(crate) async fn repeat(context: &Context, known: Registration) -> Result<(), RunError> {
    let before = Incarnation(known.incarnation.0 - 1);
    let request = request(context, Some((known.id, before)), known.nonce, None);
    let response = ask_all(context, &request).await?;
    match ParticipantId(response.participant) {
        given if given != known.id => Err(RunError::OtherId {
            stored: known.id,
            given,
        }),
        _ => Ok(()),
    }
}

fn request(
    context: &Context,
    stored: Option<(ParticipantId, Incarnation)>,
    nonce: u128,
    newest: Option<TxnId>,
) -> v1::RegisterRequest {
    let config = &context.config;
    v1::RegisterRequest {
        versions: Some(Versions::supported().into()),
        cluster: config.cluster.clone(),
        name: config.name.clone(),
        disk: ids::disk_bytes(context.disk),
        nonce: ids::number_bytes(nonce),
        previous: stored.map_or(0, |(_, incarnation)| incarnation.0),
        address: context.advertise.clone(),
        replace: config.replace_lost_folder,
        kind: Some((&context.kind).into()),
        newest: newest.map(ids::txn_bytes),
        participant: stored.map_or(0, |(id, _)| id.0),
        seen: context.seen.latest().map(Into::into),
        journal_number: context.rows.as_ref().map(|rows| rows.number()),
    }
}

/// Sends the registration to one replica after the other, again and again, until one accepts it.
///
/// A refusal is final only if at least half of the addresses refuse. A single refusal may come from
/// a wrong address, where a replica of another cluster answers.
async fn ask_all(
    context: &Context,
    request: &v1::RegisterRequest,
) -> Result<v1::RegisterResponse, RunError> {
    if context.rows.is_some() {
        return ask_all_at_once(context, request).await;
    }
    let network = &context.config.network;
    let mut pauses = dial::pauses(network.reconnect_min, network.reconnect_max);
    loop {
        let addresses = context.replicas.addresses();
        let (mut refusals, mut last) = (Vec::new(), None);
        for address in &addresses {
            match ask(context, address, request.clone()).await {
                Ok(response) => return Ok(response),
                Err(failure) if is_final(failure.code) => refusals.push((address, failure)),
                Err(failure) => last = Some((address, failure)),
            }
        }
        let refused = refusals.len() * 2 >= addresses.len();
        match refusals.pop().or(last) {
            Some((_, failure)) if refused => return Err(RunError::Refused(failure)),
            Some((address, failure)) => {
                tracing::warn!(replica = address, %failure, "not registered yet");
            }
            None => {}
        }
        tokio::time::sleep(pauses.next().unwrap_or(network.reconnect_max)).await;
    }
}

/// Like [`ask_all`], for a takeover. Commits wait for it, and a replica may have been lost together with the former
/// holder. So nobody waits for a replica that hangs, or for one that has forwarded the call to such a leader.
async fn ask_all_at_once(
    context: &Context,
    request: &v1::RegisterRequest,
) -> Result<v1::RegisterResponse, RunError> {
    let network = &context.config.network;
    let began = Instant::now();
    let mut calls = FuturesUnordered::new();
    let mut due = BTreeMap::<String, Instant>::new();
    let mut refusals = BTreeSet::new();
    loop {
        let (now, addresses) = (Instant::now(), context.replicas.addresses());
        let is_late = now > began + HURRY_FOR;
        let pause = |hurried| {
            if is_late {
                network.reconnect_max
            } else {
                hurried
            }
        };
        for address in &addresses {
            if due.get(address).is_none_or(|due| *due <= now) {
                due.insert(address.clone(), now + pause(ASK_AGAIN));
                let address = address.clone();
                calls.push(async move { (ask(context, &address, request.clone()).await, address) });
            }
        }
        let next = addresses
            .iter()
            .filter_map(|address| due.get(address))
            .min();
        let next = next.copied().unwrap_or(now + ASK_AGAIN);
        let (failure, address) = tokio::select! {
            Some((answer, address)) = calls.next() => match answer {
                Ok(response) => return Ok(response),
                Err(failure) => (failure, address),
            },
            () = tokio::time::sleep_until(next) => continue,
        };
        if is_final(failure.code) {
            refusals.insert(address);
            if refusals.len() * 2 >= addresses.len() {
                return Err(RunError::Refused(failure));
            }
        } else {
            if is_late {
                tracing::warn!(replica = address, %failure, "not registered yet");
            }
            let soon = Instant::now() + pause(network.reconnect_min);
            due.entry(address).and_modify(|due| *due = soon.min(*due));
        }
    }
}

async fn ask(
    context: &Context,
    address: &str,
    request: v1::RegisterRequest,
) -> Result<v1::RegisterResponse, Failure> {
    let network = &context.config.network;
    let channel = dial::connect(context, address, Expected::any(Role::Replica)).await?;
    let mut request = tonic::Request::new(request);
    request.set_timeout(network.connect_timeout);
    // The response has the directory of all participants.
    let mut client = ParticipantsClient::new(channel).max_decoding_message_size(FRAME_BYTES_MAX);
    match client.register(request).await {
        Ok(response) => Ok(response.into_inner()),
        Err(status) => Err(dial::failure(&status)),
    }
}

/// Whether a retry would fail in the same way.
fn is_final(code: Code) -> bool {
    matches!(
        code,
        Code::WrongCluster
            | Code::UnsupportedVersion
            | Code::Superseded
            | Code::OtherDisk
            | Code::OtherName
            | Code::OldCopy
            | Code::DiskReplaced
            | Code::ParticipantRemoved
            | Code::NotPermitted
            | Code::Malformed
    )
}
