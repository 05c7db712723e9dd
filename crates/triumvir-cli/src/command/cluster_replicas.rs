//! The replicas in the report of `triumvir cluster status`.

use comfy_table::Cell;
use serde::Serialize;
use triumvir_client::StatusResponse;

use super::cluster_report::Answer;
use crate::output::Output;
use crate::paint::Tone;

#[derive(Debug, Serialize)]
pub(super) struct ReplicaView {
    pub(super) replica: Option<u64>,
    pub(super) address: String,
    /// `leader`, `follower`, `learner`, `draining`, `stale-leader`, `unreachable` or `removed`.
    pub(super) role: &'static str,
    version: Option<String>,
    /// The highest feature level that it supports.
    pub(super) feature_level_max: Option<u32>,
    /// The process id.
    pid: Option<u32>,
    term: Option<u64>,
    applied: Option<u64>,
    /// The number of log entries that the replica has not confirmed to the leader. If the leader
    /// does not report this: the number of entries that the replica has not applied.
    pub(super) lag: Option<u64>,
    snapshot: Option<u64>,
    pub(super) error: Option<String>,
    /// Time since it last answered the leader, or since that one began to lead.
    pub(super) last_seen_millis: Option<u64>,
    /// Whether the replica is a voter. `None` if it is not a member, or if the members are unknown.
    voter: Option<bool>,
    #[serde(skip)]
    is_refusing: bool,
}

impl ReplicaView {
    pub(super) fn new(
        answer: &Answer,
        best: Option<&StatusResponse>,
        leader: Option<&StatusResponse>,
    ) -> Self {
        let address = answer.address.clone();
        let members = || best.into_iter().flat_map(|best| &best.members);
        let status = match &answer.status {
            Ok(status) => status,
            Err(failure) => {
                let member = members().find(|member| member.address == answer.address);
                return Self {
                    replica: member.map(|member| member.replica),
                    address,
                    role: "unreachable",
                    version: None,
                    feature_level_max: None,
                    pid: None,
                    term: None,
                    applied: None,
                    lag: member.and_then(|member| member.lag),
                    snapshot: None,
                    error: Some(format!("{}: {}", failure.code, failure.detail)),
                    last_seen_millis: member.and_then(|member| member.last_seen_millis),
                    voter: member.map(|member| member.voter),
                    is_refusing: triumvir_findings::is_refusal(failure),
                };
            }
        };
        let member = members().find(|member| member.replica == status.replica);
        let leads = leader.is_some_and(|leader| leader.replica == status.replica);
        let role = match status {
            status if status.draining => "draining",
            _ if leads => "leader",
            status if status.leader == Some(status.replica) => "stale-leader",
            _ if member.is_some_and(|member| !member.voter) => "learner",
            _ if member.is_none() && members().next().is_some() => "removed",
            _ => "follower",
        };
        let behind = best.map(|best| best.committed.saturating_sub(status.applied));
        Self {
            replica: Some(status.replica),
            address,
            role,
            version: Some(status.version.clone()),
            feature_level_max: Some(status.feature_level_max),
            pid: Some(status.pid),
            term: Some(status.term),
            applied: Some(status.applied),
            lag: member.and_then(|member| member.lag).or(behind),
            snapshot: Some(status.snapshot),
            error: None,
            last_seen_millis: member.and_then(|member| member.last_seen_millis),
            voter: member.map(|member| member.voter),
            is_refusing: false,
        }
    }
}

pub(super) fn table(replicas: &[ReplicaView], output: &Output) -> String {
    let columns = [
        "replica", "address", "version", "pid", "role", "term", "applied", "lag",
    ];
    let mut table = output.table(columns);
    let number = |value: Option<u64>| value.map_or("-".to_owned(), |value| value.to_string());
    for replica in replicas {
        let role = match replica.role {
            _ if replica.is_refusing => Tone::Odd.cell("no access"),
            "leader" => Tone::Good.cell(replica.role),
            "unreachable" | "stale-leader" | "removed" => Tone::Bad.cell(replica.role),
            "draining" => Tone::Odd.cell(replica.role),
            role => Cell::new(role),
        };
        table.add_row([
            Cell::new(number(replica.replica)),
            Cell::new(&replica.address),
            Cell::new(replica.version.as_deref().unwrap_or("-")),
            Cell::new(number(replica.pid.map(u64::from))),
            role,
            Cell::new(number(replica.term)),
            Cell::new(number(replica.applied)),
            Cell::new(number(replica.lag)),
        ]);
    }
    table.trim_fmt()
}
