//! `triumvir cluster status`: asks every replica for its state and combines the answers.

use std::process::ExitCode;

use triumvir_client::{Client, Code, ReplicaStatus};
use triumvir_terminal::sagas;

use super::cluster_report::{Answer, ClusterReport};
use crate::exit::Exit;
use crate::failure::Failure;
use crate::globals::Globals;
use crate::output::Output;

pub(crate) const HELP: &str = "\
If one of the replicas in --replicas answers, the command finds the others.

  undecided  the number of transactions that are neither committed nor aborted yet
  open       the number of transactions whose outcome some participant has not confirmed
  in doubt   transactions for which a participant has voted YES, but has not confirmed the
             outcome: the age of the oldest one, and the number at each participant
  LAG        the number of log entries that the replica has not confirmed yet
  SESSION    whether the participant is connected to the leader, and to how many of the
             replicas that answered. It is `up` only if it does its whole job
  HOLDER     of a participant with its journal in a database: the copy that works
  STANDBYS   the copies that take over if the holder is lost

The findings follow the tables: what is wrong, for how long, its cause and its remedy. A finding is
critical if transactions fail or wait because of it, or if data may be wrong.

Exit status: 0 if a majority of the replicas answered and decisions can be stored, else 6.

Examples:
  triumvir cluster status
  triumvir cluster status --replicas host1:7401 --timeout 2s --output json";

/// Prints the state of the cluster.
///
/// # Errors
///
/// No majority of the replicas answered, or no decision can be stored.
pub(crate) async fn status(globals: &Globals, output: &Output) -> anyhow::Result<ExitCode> {
    let report = report(globals).await?;
    output.show(&report, || report.text(output))?;
    if report.works() {
        return Ok(Exit::Ok.into());
    }
    if let Some(refusal) = &report.hidden_by {
        let message = format!("the state of the cluster is not known: {}", refusal.detail);
        let failure = Failure::coded(Exit::Unreachable, refusal.code, message);
        return Err(failure.next(refusal.code.next()).into());
    }
    let answered = format!(
        "{} of {} replicas answered",
        report.reachable, report.voters
    );
    let message = match report.majority {
        _ if report.is_unanswered() => {
            format!("{answered}, so the state of the cluster is not known")
        }
        true => format!("{answered}, but none leads: nothing can be committed"),
        false => format!("{answered}, which is no majority: nothing can be committed"),
    };
    let failure = Failure::coded(Exit::Unreachable, Code::NoLeader, message);
    let start = "start the replicas that are down, and check that this machine can reach them";
    let next = match report.reachable {
        0 => format!(
            "check that --replicas or TRIUMVIR_REPLICAS has the gRPC ports, such as 7401, and not those of HTTP. Otherwise {start}"
        ),
        _ => start.to_owned(),
    };
    Err(failure.next(next).into())
}

/// Asks all replicas for their state.
///
/// # Errors
///
/// An address is not valid.
pub(super) async fn report(globals: &Globals) -> Result<ClusterReport, Failure> {
    let client = super::client(globals)?;
    let mut answers = ask(&client).await;
    let others = not_asked(&answers);
    if !others.is_empty() {
        let client = super::client_of(globals, others)?;
        answers.extend(ask(&client).await);
    }
    let mut report = ClusterReport::new(&answers);
    if report.works() {
        report.add_sagas(sagas::counts(&client).await);
    }
    Ok(report)
}

async fn ask(client: &Client) -> Vec<Answer> {
    let answer = |ReplicaStatus {
                      address, status, ..
                  }| {
        // Without the scheme, as in the list of members.
        let address = address.trim_start_matches("http://").to_owned();
        Answer { address, status }
    };
    client.status().await.into_iter().map(answer).collect()
}

/// The addresses of members that were not asked yet.
fn not_asked(answers: &[Answer]) -> Vec<String> {
    let statuses = || {
        answers
            .iter()
            .filter_map(|answer| answer.status.as_ref().ok())
    };
    let mut addresses: Vec<String> = Vec::new();
    for member in statuses().flat_map(|status| &status.members) {
        let answered = statuses().any(|status| status.replica == member.replica);
        let asked = answers
            .iter()
            .any(|answer| answer.address == member.address);
        if !answered && !asked && !addresses.contains(&member.address) {
            addresses.push(member.address.clone());
        }
    }
    addresses
}

#[cfg(test)]
mod tests {
    use triumvir_client::StatusResponse;
    use triumvir_wire::v1::Member;

    use super::*;

    #[test]
    fn members_that_are_not_in_the_option_are_asked_too() {
        let member = |replica, address: &str| Member {
            replica,
            address: address.to_owned(),
            ..Member::default()
        };
        let members = vec![member(1, "a:1"), member(2, "a:2"), member(3, "a:3")];
        let status = StatusResponse {
            replica: 1,
            members,
            ..StatusResponse::default()
        };
        let answers = [
            Answer {
                address: "localhost:1".to_owned(),
                status: Ok(status),
            },
            Answer {
                address: "a:3".to_owned(),
                status: Err(Code::Unreachable.into()),
            },
        ];
        assert_eq!(not_asked(&answers), ["a:2"]);
    }
}
