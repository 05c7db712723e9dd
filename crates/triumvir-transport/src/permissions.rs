//! Who may call what: one table for gRPC and HTTP. What is not in the table is refused.

mod layer;
mod origin;

use triumvir_wire::{Code, Failure};

pub use self::layer::Permissions;
pub(crate) use self::origin::{CALLER_METADATA, CLEAR_TEXT};
pub use self::origin::{Origin, caller};
use crate::Role::{Client, Operator, Participant, Replica, Viewer};
use crate::{Caller, Identity, NotAdmitted, Role};

const EVERYBODY: &[Role] = &Role::ALL;

/// The roles that may make each call: a gRPC method, or a route of the HTTP port.
#[rustfmt::skip]
const TABLE: &[(&str, &[Role])] = &[
    ("/triumvir.v1.Transactions/CommitMany", &[Client, Operator]),
    ("/triumvir.v1.Transactions/Commit", &[Client, Operator]),
    ("/triumvir.v1.Branches/Begin", &[Client, Operator]),
    ("/triumvir.v1.Branches/TakeTurn", &[Client, Operator]),
    ("/triumvir.v1.Branches/EndTurn", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Markers", &[Client, Operator]),
    ("/triumvir.v1.Sagas/AdvanceClock", &[Client, Operator]),
    // A viewer not with `decide`.
    ("/triumvir.v1.Transactions/Outcome", &[Client, Operator, Participant, Viewer]),
    ("/triumvir.v1.Transactions/Describe", &[Client, Operator, Participant, Viewer]),
    ("/triumvir.v1.Transactions/Abort", &[Client, Operator]),
    // A client only for the participants in its certificate.
    ("/triumvir.v1.Transactions/Hold", &[Client, Operator]),
    ("/triumvir.v1.Transactions/EndHold", &[Client, Operator]),
    ("/triumvir.v1.Transactions/List", &[Operator, Viewer]),
    ("/triumvir.v1.Transactions/Watch", &[Operator, Viewer]),

    // A client only for the names in its certificate.
    ("/triumvir.v1.Outside/Commit", &[Client, Operator]),
    ("/triumvir.v1.Outside/Introduce", &[Client, Operator]),
    // A participant only that branches are absent.
    ("/triumvir.v1.Outside/Confirm", &[Client, Operator, Participant]),
    ("/triumvir.v1.Outside/Resolve", &[Client, Operator, Participant]),
    ("/triumvir.v1.Outside/Owed", &[Client, Operator]),
    ("/triumvir.v1.Outside/List", &[Operator, Viewer]),
    ("/triumvir.v1.Outside/Forget", &[Operator]),

    // A client only for the kinds in its certificate: `saga.KIND`, and for the last six `worker.KIND`.
    ("/triumvir.v1.Sagas/List", &[Client, Operator, Viewer]),
    ("/triumvir.v1.Sagas/Resolve", &[Operator]),
    ("/triumvir.v1.Sagas/Move", &[Operator]),
    ("/triumvir.v1.Sagas/Erase", &[Operator]),
    ("/triumvir.v1.Sagas/Terminate", &[Operator]),
    // A viewer not with `forget`.
    ("/triumvir.v1.Sagas/Plans", &[Operator, Viewer]),
    ("/triumvir.v1.Sagas/Start", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Describe", &[Client, Operator, Viewer]),
    ("/triumvir.v1.Sagas/Signal", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Send", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Schedule", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Unschedule", &[Client, Operator]),
    ("/triumvir.v1.Sagas/PauseSchedule", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Schedules", &[Client, Operator, Viewer]),
    ("/triumvir.v1.Sagas/Cancel", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Claim", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Commit", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Renew", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Heartbeat", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Advance", &[Client, Operator]),
    ("/triumvir.v1.Sagas/StartAndClaim", &[Client, Operator]),
    ("/triumvir.v1.Sagas/Abort", &[Client, Operator]),

    // Each participant only under its own name.
    ("/triumvir.v1.Participants/Register", &[Participant]),
    ("/triumvir.v1.Participants/Session", &[Participant]),
    ("/triumvir.v1.Participants/ReportEndedOtherwise", &[Participant]),
    ("/triumvir.v1.Participants/ReportAction", &[Participant]),
    ("/triumvir.v1.Outside/Attend", &[Participant]),
    ("/triumvir.v1.Copies/Announce", &[Participant]),
    ("/triumvir.v1.Copies/Contest", &[Participant]),
    ("/triumvir.v1.Copies/Answer", &[Participant]),
    ("/triumvir.v1.Peers/Exchange", &[Participant]),

    ("/triumvir.v1.KeyValue/Get", &[Client, Operator]),
    ("/triumvir.v1.KeyValue/Scan", &[Client, Operator]),
    ("/triumvir.v1.KeyValue/Locks", &[Operator, Viewer]),
    ("/triumvir.v1.Maintenance/Drain", &[Operator]),
    ("/triumvir.v1.Maintenance/Resume", &[Operator]),
    ("/triumvir.v1.PreparedWork/ListPrepared", &[Operator, Viewer]),
    ("/triumvir.v1.PreparedWork/Settle", &[Operator]),
    ("/triumvir.v1.StepMarkers/List", &[Operator, Viewer]),
    ("/triumvir.v1.Outbox/Describe", &[Operator, Viewer]),
    ("/triumvir.v1.Outbox/Repair", &[Operator]),
    ("/triumvir.v1.Deliveries/Terms", &[Client, Operator]),
    ("/triumvir.v1.Deliveries/Deliver", &[Client, Operator]),

    // Each replica only under its own id.
    ("/triumvir.v1.Replication/Append", &[Replica]),
    ("/triumvir.v1.Replication/StreamAppend", &[Replica]),
    ("/triumvir.v1.Replication/Vote", &[Replica]),
    ("/triumvir.v1.Replication/PreVote", &[Replica]),
    ("/triumvir.v1.Replication/TransferLeader", &[Replica]),
    ("/triumvir.v1.Replication/LeaderGone", &[Replica]),
    ("/triumvir.v1.Replication/InstallSnapshot", &[Replica]),
    ("/triumvir.v1.Cluster/Identify", &[Replica]),
    ("/triumvir.v1.Cluster/Join", &[Replica]),

    ("/triumvir.v1.Cluster/Status", EVERYBODY),
    ("/triumvir.v1.Cluster/Audit", &[Operator, Viewer]),
    // A replica has this state itself.
    ("/triumvir.v1.Cluster/Backup", &[Operator, Replica]),
    ("/triumvir.v1.Cluster/ReportBackup", &[Operator, Replica]),
    // A viewer only to list them.
    ("/triumvir.v1.Cluster/Lost", &[Operator, Viewer]),
    // Each participant only under its own name.
    ("/triumvir.v1.Cluster/ReportLoss", &[Participant]),
    ("/triumvir.v1.Cluster/AcknowledgeLoss", &[Operator]),
    ("/triumvir.v1.Journals/Order", &[Operator]),
    // Participants only those whose name they have taken over.
    ("/triumvir.v1.Cluster/RemoveParticipant", &[Operator, Participant]),
    ("/triumvir.v1.Cluster/DrainParticipant", &[Operator]),
    ("/triumvir.v1.Cluster/AddMember", &[Operator]),
    ("/triumvir.v1.Cluster/PromoteMember", &[Operator]),
    ("/triumvir.v1.Cluster/RemoveMember", &[Operator]),

    ("/triumvir.v1.Access/WhoAmI", EVERYBODY),
    // A hosted adapter repeats the revocations that a restore has lost.
    ("/triumvir.v1.Access/Revoke", &[Operator, Replica]),
    ("/triumvir.v1.Access/ListRevocations", &[Operator, Viewer]),
    // The console in a replica.
    ("/triumvir.v1.Access/LogOut", &[Replica]),

    ("/triumvir.v1.Support/Collect", &[Operator]),
    ("/triumvir.v1.Chaos/Check", &[Operator]),
    ("/triumvir.v1.Chaos/Inject", &[Operator]),

    ("/grpc.health.v1.Health/Check", EVERYBODY),
    ("/grpc.health.v1.Health/List", EVERYBODY),
    ("/grpc.health.v1.Health/Watch", EVERYBODY),
    ("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", EVERYBODY),

    ("POST /v1/transactions", &[Client, Operator]),
    ("GET /v1/transactions", &[Operator, Viewer]),
    ("GET /v1/transactions/watch", &[Operator, Viewer]),
    ("GET /v1/transactions/{id}", &[Client, Operator, Participant, Viewer]),
    ("POST /v1/transactions/{id}/commit", &[Client, Operator]),
    ("POST /v1/transactions/{id}/abort", &[Client, Operator]),
    ("PUT /v1/turns/{id}", &[Client, Operator]),
    ("DELETE /v1/turns/{id}", &[Client, Operator]),
    ("GET /v1/markers", &[Client, Operator]),
    ("POST /v1/clock", &[Client, Operator]),
    ("POST /v1/holds", &[Client, Operator]),
    ("DELETE /v1/holds/{id}", &[Client, Operator]),
    ("POST /v1/outside/{name}/confirm", &[Client, Operator]),
    ("POST /v1/outside/{name}/resolve", &[Client, Operator]),
    ("GET /v1/outside/{name}/owed", &[Client, Operator]),
    ("PUT /v1/outside/{name}", &[Client, Operator]),
    ("GET /v1/outside", &[Operator, Viewer]),
    ("DELETE /v1/outside/{name}", &[Operator]),
    ("GET /v1/sagas", &[Client, Operator, Viewer]),
    ("PUT /v1/sagas/{kind}/{key}", &[Client, Operator]),
    ("GET /v1/sagas/{kind}/{key}", &[Client, Operator, Viewer]),
    ("POST /v1/sagas/{kind}/{key}/signals/{signal}", &[Client, Operator]),
    ("POST /v1/sagas/{kind}/{key}/cancel", &[Client, Operator]),
    ("POST /v1/sagas/{kind}/{key}/retry", &[Operator]),
    ("POST /v1/sagas/{kind}/{key}/skip", &[Operator]),
    ("POST /v1/sagas/{kind}/{key}/terminate", &[Operator]),
    ("POST /v1/sagas/{kind}/{key}/signals", &[Client, Operator]),
    ("POST /v1/sagas/{kind}/{key}/move", &[Operator]),
    ("POST /v1/sagas/{kind}/{key}/erase", &[Operator]),
    ("POST /v1/schedules/{kind}/{name}/pause", &[Client, Operator]),
    ("POST /v1/schedules/{kind}/{name}/resume", &[Client, Operator]),
    ("GET /v1/schedules/{kind}", &[Client, Operator, Viewer]),
    ("PUT /v1/schedules/{kind}/{name}", &[Client, Operator]),
    ("DELETE /v1/schedules/{kind}/{name}", &[Client, Operator]),
    ("POST /v1/claims/{kind}/heartbeat", &[Client, Operator]),
    ("POST /v1/claims/{kind}", &[Client, Operator]),
    ("POST /v1/claims/{kind}/renew", &[Client, Operator]),
    ("GET /v1/cluster", EVERYBODY),
    ("GET /v1/openapi.json", EVERYBODY),
    ("GET /metrics", EVERYBODY),
    ("GET /livez", EVERYBODY),
    ("GET /readyz", EVERYBODY),
];

/// The roles that may make a call: the path of a gRPC method, or `GET /route`.
#[must_use]
pub fn allowed(call: &str) -> &'static [Role] {
    let row = TABLE.iter().find(|(row, _)| *row == call);
    row.map_or(&[], |(_, allowed)| allowed)
}

/// Checks one call: the path of a gRPC method, or `GET /route`. `caller` is `None` if the connection
/// does not say who it is.
///
/// # Errors
///
/// The caller may not do this.
pub fn check(call: &str, caller: Option<&Caller>) -> Result<(), Failure> {
    check_with(call, caller, &[])
}

fn check_with(call: &str, caller: Option<&Caller>, own: &[&str]) -> Result<(), Failure> {
    let refuse = |detail: String| Err(Failure::new(Code::NotPermitted, detail));
    match caller {
        Some(Caller::ClearText) => Ok(()),
        Some(Caller::Known { identity, .. }) => check_role(call, identity, own),
        Some(Caller::Anonymous) => Err(NotAdmitted::Anonymous.into()),
        Some(Caller::Stranger(why)) => refuse(why.to_string()),
        None => refuse("the connection does not say who the caller is".to_owned()),
    }
}

fn check_role(call: &str, caller: &Identity, own: &[&str]) -> Result<(), Failure> {
    let row = TABLE.iter().find(|(row, _)| *row == call);
    let is_own = || {
        let service = call.strip_prefix('/').and_then(|call| call.split_once('/'));
        service.is_some_and(|(service, _)| own.contains(&service))
    };
    let allowed = match row {
        Some((_, allowed)) => allowed,
        None if is_own() => &[Client, Operator][..],
        None => &[],
    };
    if allowed.contains(&caller.role()) {
        return Ok(());
    }
    let roles: Vec<_> = allowed.iter().map(|role| role.as_str()).collect();
    let who = match roles[..] {
        [] => "nobody".to_owned(),
        _ => roles.join(" or "),
    };
    let detail = format!("{caller} may not call {call}; allowed: {who}");
    Err(Failure::new(Code::NotPermitted, detail))
}

#[cfg(test)]
mod tests;
