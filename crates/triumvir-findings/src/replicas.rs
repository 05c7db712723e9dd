//! Findings about the replicas, and about the cluster as a whole.

use triumvir_wire::v1::{Finding, RefusedCertificate, ReplicaProblem, StatusResponse};

use crate::finding::{NO_LEADER, count, critical, warning};

pub(crate) const UNREACHABLE: &str = "replica-unreachable";
/// The kind of the finding about replicas that refuse whoever asks them.
pub const NO_ACCESS: &str = "replica-no-access";
pub(crate) const REFUSED: &str = "certificate-refused";
pub(crate) const TOKEN_REFUSED: &str = "token-refused";
const LIST_IGNORED: &str = "list-ignored";

/// A replica that has not answered the leader for so long is unreachable.
const SILENT_MILLIS: u64 = 3_000;
/// A transaction that has not ended for so long needs a look. The alert waits as long.
const IN_DOUBT_MILLIS: u64 = 60_000;
/// How many refused callers are named.
const NAMED_MAX: usize = 3;

pub(crate) fn add(status: &StatusResponse, findings: &mut Vec<Finding>) {
    if !status.unready.is_empty() {
        findings.push(no_leader(&status.unready));
    }
    findings.extend(refused(&status.refused));
    if status.restore_unfinished {
        findings.push(critical(
            "restore-unfinished",
            "",
            "the restore is unfinished. Transactions from before it may still hold locks",
            "no operator has closed the restore, so holds and backup points are refused",
            "add replicas if there are fewer than three. `triumvir backup undecided` lists what is left. When all \
             participants are back, run `triumvir backup close --because TEXT`",
        ));
    }
    let problems = status
        .problems
        .iter()
        .filter(|one| one.problem != NO_LEADER);
    findings.extend(problems.map(|one| problem(status, one)));
    findings.extend(few_voters(status));
}

/// The subject of findings about a replica.
pub(crate) fn subject(replica: u64) -> String {
    format!("replica-{replica}")
}

/// The replica that a finding is about.
#[must_use]
pub fn replica_of(finding: &Finding) -> Option<u64> {
    let id = finding.subject.strip_prefix("replica-")?.parse().ok();
    id.filter(|_| finding.kind.starts_with("replica-"))
}

/// Whether `replica` knows this better than the leader does.
pub(crate) fn is_local(finding: &Finding, replica: u64) -> bool {
    [REFUSED, TOKEN_REFUSED].contains(&&*finding.kind) || replica_of(finding) == Some(replica)
}

/// Whether the metric of the replica with this `status` has the finding. One that does not lead may only have lost its
/// own session with a participant.
#[must_use]
pub fn is_measured(finding: &Finding, status: &StatusResponse) -> bool {
    let leads = status.unready.is_empty() && status.leading_millis.is_some();
    leads || finding.kind == NO_LEADER || is_local(finding, status.replica)
}

pub(crate) fn no_leader(cause: &str) -> Finding {
    critical(
        NO_LEADER,
        "",
        "nothing commits. What is prepared waits, or the participants finish it among themselves",
        cause,
        "start the replicas that are down, which is always safe: `systemctl start triumvir`. If they run, check their \
         disks and the network between them. Never delete or restore a data directory",
    )
}

/// The asker cannot tell wrong addresses from a cluster that is down. So it has the kind that scripts know for the latter.
pub(crate) fn no_answer(cause: &str) -> Finding {
    critical(
        NO_LEADER,
        "",
        "no replica answers. Either they are down, or they cannot be reached from here",
        cause,
        "check the addresses, which need the gRPC ports, such as 7401, and the network. Start the replicas that are down, \
         which is always safe: `systemctl start triumvir`. Never delete or restore a data directory",
    )
}

pub(crate) fn unreachable(replica: u64, cause: &str) -> Finding {
    warning(
        UNREACHABLE,
        &subject(replica),
        &format!("replica {replica} does not answer. The cluster tolerates one failure less"),
        cause,
        "start it, which is always safe: `systemctl start triumvir`. If it does not start, \
         `journalctl -u triumvir -n 50` says why. If it runs, check the network",
    )
}

/// `replica` and the asker do not accept each other. `None` if no replica has told its state.
pub(crate) fn refuses(replica: Option<u64>, cause: &str) -> Finding {
    let summary = match replica {
        Some(id) => format!("you have no access to replica {id}, so its state is not known"),
        None => "you have no access to the replicas, so their state is not known".to_owned(),
    };
    warning(
        NO_ACCESS,
        &replica.map(subject).unwrap_or_default(),
        &summary,
        cause,
        "check your token or certificate. If only some replicas refuse it, compare their issuers, rules and \
         certificates. An operator's certificate needs no issuer",
    )
}

/// The tokens of `name` are refused again and again. It is critical for an application.
#[must_use]
pub fn token_refused(name: &str, is_client: bool, cause: &str) -> Finding {
    let summary = format!("the tokens of {name} are refused. Its calls fail");
    let remedy = match is_client {
        true => "check what renews its token, and the audience for which it asks",
        false => {
            "if it shall use this cluster, add a rule for its claims to the settings of the replicas"
        }
    };
    let finding = if is_client { critical } else { warning };
    finding(TOKEN_REFUSED, name, &summary, cause, remedy)
}

/// `replica` cannot get the keys of some issuers, for these `causes`.
#[must_use]
pub fn issuers_down(replica: u64, causes: &[String]) -> Option<Finding> {
    (!causes.is_empty()).then(|| {
        warning(
            "replica-issuer-down",
            &subject(replica),
            &format!("replica {replica} cannot get the keys of an issuer. Tokens with a key that it knows still work"),
            &causes.join("; "),
            "check that the issuer runs, that the replica can reach it, and the issuer's settings",
        )
    })
}

/// A replica has no leader, although another one leads.
pub(crate) fn cut_off(replica: u64, cause: &str) -> Finding {
    warning(
        "replica-no-leader",
        &subject(replica),
        &format!("replica {replica} has no leader. Transactions go on without it"),
        cause,
        "check the network between it and the other replicas",
    )
}

fn problem(status: &StatusResponse, problem: &ReplicaProblem) -> Finding {
    let replica = problem.replica;
    let member = status.members.iter().find(|one| one.replica == replica);
    let silent = member.and_then(|member| member.last_seen_millis) > Some(SILENT_MILLIS);
    let (what, remedy) = match problem.problem.as_str() {
        "behind" if silent => return unreachable(replica, &problem.detail),
        "behind" => ("lags behind", "check its disk, its CPU and its network"),
        "disk" => (
            "cannot write to its disk",
            "repair the disk, or replace the replica",
        ),
        "catching-up" => (
            "is catching up",
            "wait. If it does not catch up, check its disk and its CPU",
        ),
        "clock" => (
            "has a wrong clock",
            "repair the time synchronisation of its machine",
        ),
        "other-cluster" => (
            "has refused a participant of another cluster",
            "correct `--replicas` of that participant. If the replicas have lost their state, run \
             `triumvir backup restore`",
        ),
        "certificate" => (
            "has a certificate that has expired. It is not ready",
            "run `triumvir cert show` on its directory, and replace the files. It needs no restart",
        ),
        "root-expired" => (
            "has a root CA that has expired. Applications may refuse to connect",
            "replace the CA",
        ),
        "not-reached" => (
            "is not reached by all others. It is not ready, so restart no other replica",
            "wait until DNS has its new address. If this lasts, check its address and the firewall",
        ),
        "copy-fails" => (
            "hosts a copy that does not work. It is not ready, so restart no other replica",
            "follow the finding about that copy, or run `triumvir check` on its machine",
        ),
        "settings-differ" => (
            "has settings that differ from those of other replicas",
            "put the same files on all machines",
        ),
        "not-reloaded" => (
            "cannot put its changed file into effect. Its next start may fail",
            "run `triumvir check` on its machine, and correct the file",
        ),
        "needs-restart" => (
            "has changes in its file that it cannot reload",
            "restart it while all other replicas are ready",
        ),
        LIST_IGNORED => (
            "lists replicas that are not members. The cluster tolerates fewer failures than its settings say",
            "add each with `triumvir cluster add ID=HOST:PORT`, or remove it from initial_cluster and restart the replica",
        ),
        _ => ("has a problem", "read its log"),
    };
    let is_critical = problem.problem == LIST_IGNORED;
    let finding = if is_critical { critical } else { warning };
    finding(
        &format!("replica-{}", problem.problem),
        &subject(replica),
        &format!("replica {replica} {what}"),
        &problem.detail,
        remedy,
    )
}

/// After one of three replicas was removed, nothing is wrong yet, but the next failure stops everything.
fn few_voters(status: &StatusResponse) -> Option<Finding> {
    if status.members.iter().filter(|one| one.voter).count() != 2 {
        return None;
    }
    let (cause, remedy) = match status.members.iter().find(|one| !one.voter) {
        Some(learner) => (
            format!("replica {} is only a learner", learner.replica),
            format!(
                "once it runs and has a small lag, run `triumvir cluster promote {}`",
                learner.replica
            ),
        ),
        None => (
            "the cluster has two members".to_owned(),
            "add a third one: `triumvir cluster add ID=HOST:7401`".to_owned(),
        ),
    };
    let summary = "only two replicas vote. If one of them fails, nothing commits";
    Some(warning("two-voters", "", summary, &cause, &remedy))
}

pub(crate) fn refused(callers: &[RefusedCertificate]) -> Option<Finding> {
    callers.first()?;
    let name = |one: &RefusedCertificate| match one.expired {
        true => format!("the certificate of {} has expired", one.caller),
        false => format!("the certificate of {} is not trusted", one.caller),
    };
    let named: Vec<_> = callers.iter().take(NAMED_MAX).map(name).collect();
    let number = count(callers.len() as u64, "certificate is", "certificates are");
    Some(critical(
        REFUSED,
        "",
        &format!("{number} refused. No call of these callers gets through"),
        &named.join("; "),
        "give them new certificates with `triumvir cert issue`. The finding ends when they connect, or five minutes \
         after their last attempt",
    ))
}

pub(crate) fn in_doubt(status: &StatusResponse) -> Option<Finding> {
    let oldest = status.oldest_in_doubt_millis?;
    (oldest > IN_DOUBT_MILLIS).then(|| {
        critical(
            "in-doubt",
            "",
            "a transaction has not ended for more than a minute. It may hold locks",
            "a participant has not voted, or has not confirmed the outcome",
            "`triumvir list` says for which participant it waits. Repair that one",
        )
    })
}
