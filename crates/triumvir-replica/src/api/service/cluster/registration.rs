//! The call `Register` of the service `Participants`, and the texts of its refusals.

use std::sync::Arc;

use tonic::Response;
use triumvir_protocol::{
    Incarnation, LogMark, ParticipantId, Record, Register, RegistrationRefused,
};
use triumvir_wire::v1::participants_client::ParticipantsClient;
use triumvir_wire::versions::Versions;
use triumvir_wire::{ApiError, Code, ids, limits, v1};

use crate::api::service::cluster::{check_cluster, check_name};
use crate::api::service::forward::{Call, Leader};
use crate::state::handle::Shared;
use crate::state::input::{Input, RegisterCall, Registered, RegistrationError};

const WENT_BACK: &str = "the database was restored, or a failover has lost writes";

pub(crate) async fn register(
    shared: &Shared,
    call: Call,
    request: v1::RegisterRequest,
) -> Result<v1::RegisterResponse, ApiError> {
    Versions::supported().agree(request.versions)?;
    check_cluster(shared, &request.cluster)?;
    check_name(&call.origin, &request.name)?;
    let register = record(&request)?;
    let newest = request.newest.as_deref();
    let newest = newest.map(|txn| ids::txn("newest", txn)).transpose()?;
    let seen = request.seen.as_ref().map(LogMark::try_from).transpose()?;
    let in_database = request.journal_number.is_some();
    // While a running process repeats its registration, its sessions may tell a higher number.
    let journal_number = newest.and(request.journal_number);
    let by: Arc<str> = call.origin.uri().into();
    let (request, register, by) = (&request, &register, &by);
    let local = || async move {
        let input = |reply| {
            Input::Register(RegisterCall {
                register: register.clone(),
                newest,
                journal_number,
                seen,
                by: by.clone(),
                reply,
            })
        };
        let registered = shared.ask(input).await?;
        if let Err(RegistrationError::UnknownFolder) = registered {
            let foreign = (request.name.as_str().into(), std::time::Instant::now());
            shared.foreign.send_replace(Some(foreign));
        }
        let registered = registered.map(|registered| response(shared, &registered));
        Some(registered.map_err(|error| refused(error, in_database)))
    };
    let remote = |leader: Leader| async move {
        let forwarded = leader.request(request.clone());
        let mut client = ParticipantsClient::new(leader.channel.clone())
            .max_decoding_message_size(limits::FRAME_BYTES_MAX);
        tokio::select! {
            answer = client.register(forwarded) => answer.map(Response::into_inner),
            // The leader may hang together with the former holder, and commits wait for this call.
            () = next_leader(shared) => Err(ApiError::from(Code::NoAnswer).into()),
        }
    };
    call.at_leader(shared, local, remote).await
}

/// Waits until another replica is known as the leader.
async fn next_leader(shared: &Shared) {
    let mut view = shared.view.clone();
    let former = view.borrow().leader;
    let is_next = |leader: Option<u64>| leader.is_some() && leader != former;
    // An error means that the replica has stopped.
    let _ = view.wait_for(|view| is_next(view.leader)).await;
}

fn record(request: &v1::RegisterRequest) -> Result<Register, ApiError> {
    let register = Register {
        name: request.name.as_str().into(),
        disk: ids::disk("disk", &request.disk)?,
        previous: Incarnation(request.previous),
        nonce: ids::number("nonce", &request.nonce)?,
        address: request.address.as_str().into(),
        replace: request.replace,
        kind: request.kind.clone().unwrap_or_default().into(),
        // The leader sets this field.
        at_millis: 0,
        id: (request.participant > 0).then_some(ParticipantId(request.participant)),
    };
    Record::Register(register.clone())
        .check()
        .map_err(|error| ApiError::new(Code::Malformed, error.to_string()))?;
    Ok(register)
}

fn response(shared: &Shared, registered: &Registered) -> v1::RegisterResponse {
    let bytes = |txns: &[_]| txns.iter().copied().map(ids::txn_bytes).collect();
    v1::RegisterResponse {
        participant: registered.participant.0,
        incarnation: registered.incarnation.0,
        directory: Some(shared.view().directory.wire.clone()),
        name_since_millis: registered.name_since_millis,
        replaced: registered.replaced.iter().map(|id| id.0).collect(),
        carried: bytes(&registered.carried),
        voted: bytes(&registered.voted),
    }
}

/// `in_database` says where the participant's journal is.
fn refused(error: RegistrationError, in_database: bool) -> ApiError {
    let old_copy = |detail: String| match in_database {
        true => ApiError::new(Code::OldCopy, format!("{WENT_BACK}: {detail}")),
        false => ApiError::new(Code::OldCopy, detail),
    };
    let refusal = match error {
        RegistrationError::Refused(refusal) => refusal,
        RegistrationError::UnknownFolder => {
            let detail = "the data directory was registered before, but never in this cluster: it belongs to \
                          another cluster of the same name, or this cluster has lost its state. Then stop it, and \
                          use `triumvir backup restore`";
            return ApiError::new(Code::WrongCluster, detail);
        }
        RegistrationError::Lacks(txn) => {
            return old_copy(format!(
                "it lacks the transaction {txn}, on which the participant has voted"
            ));
        }
        RegistrationError::OldJournal { number, known } => {
            return old_copy(format!(
                "the journal has the number {number}, the cluster knows {known}"
            ));
        }
    };
    let code = match refusal {
        RegistrationRefused::OldCopy { known, stored } if in_database => {
            return old_copy(format!(
                "the journal stores incarnation {stored}, the cluster knows {known}"
            ));
        }
        RegistrationRefused::OtherDisk { id, .. } if in_database => {
            let detail = format!(
                "the name belongs to {id}, which has a data directory or another journal. To move from a directory, \
                 remove {id} first"
            );
            return ApiError::new(Code::OtherDisk, detail);
        }
        RegistrationRefused::Removed { id, .. } if in_database => {
            let detail = format!("the journal in this database belongs to {id}");
            return ApiError::new(Code::ParticipantRemoved, detail);
        }
        RegistrationRefused::OtherName { .. } => Code::OtherName,
        RegistrationRefused::OtherDisk { .. } => Code::OtherDisk,
        RegistrationRefused::OldCopy { .. } => Code::OldCopy,
        RegistrationRefused::Replaced { .. } => Code::DiskReplaced,
        RegistrationRefused::Removed { .. } => Code::ParticipantRemoved,
    };
    ApiError::new(code, refusal.to_string())
}
