//! Makes one list of the answers of several replicas, and adds what only the asker can know.

use std::collections::{BTreeMap, BTreeSet};

use triumvir_wire::v1::{Finding, RefusedCertificate, StatusResponse};
use triumvir_wire::{Code, Failure};

use crate::finding::{self, NO_LEADER};
use crate::replicas::{self, UNREACHABLE, replica_of};

/// The address of a replica, and its status or why there is none.
pub type Answer<'a> = (&'a str, Result<&'a StatusResponse, &'a Failure>);

/// The status of the leader with the highest term that can get decisions stored.
#[must_use]
pub fn leader<'a>(statuses: &[&'a StatusResponse]) -> Option<&'a StatusResponse> {
    let leads = |one: &&StatusResponse| one.leader == Some(one.replica) && one.unready.is_empty();
    let claims = statuses.iter().copied().filter(leads);
    claims.max_by_key(|one| one.term)
}

/// The status that counts for the cluster: that of the leader, or else the newest one.
#[must_use]
pub fn best<'a>(statuses: &[&'a StatusResponse]) -> Option<&'a StatusResponse> {
    leader(statuses).or_else(|| statuses.iter().copied().max_by_key(|one| one.applied))
}

/// The callers that any replica refuses, each with its latest attempt.
#[must_use]
pub fn refused(statuses: &[&StatusResponse]) -> Vec<RefusedCertificate> {
    let mut callers: BTreeMap<&str, &RefusedCertificate> = BTreeMap::new();
    for one in statuses.iter().flat_map(|status| &status.refused) {
        let latest = callers.entry(&one.caller).or_insert(one);
        if one.ago_millis < latest.ago_millis {
            *latest = one;
        }
    }
    callers.into_values().cloned().collect()
}

/// All that is wrong, the worst first.
#[must_use]
pub fn combine(answers: &[Answer<'_>]) -> Vec<Finding> {
    let statuses = answers
        .iter()
        .filter_map(|(_, status)| status.as_ref().ok());
    let statuses: Vec<&StatusResponse> = statuses.copied().collect();
    let Some(best) = best(&statuses) else {
        let failures = answers
            .iter()
            .filter_map(|(address, status)| Some((*address, status.err()?)));
        let said: Vec<_> = failures.clone().map(cause).collect();
        let said = said.join("; ");
        return vec![match failures.clone().any(|(_, why)| is_refusal(why)) {
            true => replicas::refuses(None, &said),
            false => replicas::no_answer(&said),
        }];
    };
    let has_leader = leader(&statuses).is_some();
    let mut findings = best.findings.clone();
    for other in statuses.iter().filter(|one| one.replica != best.replica) {
        let own = other.findings.iter().cloned();
        for finding in own.filter_map(|one| about_itself(other.replica, one, has_leader)) {
            put(&mut findings, finding);
        }
    }
    if let Some(refused) = replicas::refused(&refused(&statuses)) {
        put(&mut findings, refused);
    }
    add_silent(answers, best, has_leader, &mut findings);
    finding::sort(&mut findings);
    findings
}

/// Whether a replica runs, but it and the asker do not accept each other. That says nothing about its state.
#[must_use]
pub fn is_refusal(failure: &Failure) -> bool {
    matches!(failure.code, Code::NotPermitted | Code::Untrusted)
}

fn cause((address, failure): (&str, &Failure)) -> String {
    format!("{address}: {}: {}", failure.code, failure.detail)
}

/// What only `replica` knows. About the cluster, the leader knows better.
fn about_itself(replica: u64, finding: Finding, has_leader: bool) -> Option<Finding> {
    match finding.kind.as_str() {
        NO_LEADER if has_leader => Some(Finding {
            age_millis: finding.age_millis,
            ..replicas::cut_off(replica, &finding.cause)
        }),
        NO_LEADER => Some(finding),
        _ => replicas::is_local(&finding, replica).then_some(finding),
    }
}

/// Adds `finding`, or gives its texts to the one of the same kind and subject.
fn put(findings: &mut Vec<Finding>, finding: Finding) {
    let mut all = findings.iter_mut();
    match all.find(|one| one.kind == finding.kind && one.subject == finding.subject) {
        Some(known) => {
            *known = Finding {
                age_millis: known.age_millis.max(finding.age_millis),
                ..finding
            }
        }
        None => findings.push(finding),
    }
}

/// Adds the members that have not told their state, and that nothing commits if no leader has.
fn add_silent(
    answers: &[Answer<'_>],
    best: &StatusResponse,
    has_leader: bool,
    findings: &mut Vec<Finding>,
) {
    let answered = answers
        .iter()
        .filter_map(|(_, status)| status.as_ref().ok());
    let answered: BTreeSet<u64> = answered.map(|status| status.replica).collect();
    let mut silent = 0;
    for member in best
        .members
        .iter()
        .filter(|one| !answered.contains(&one.replica))
    {
        let asked = answers
            .iter()
            .find(|(address, _)| *address == member.address);
        let Some(&(address, Err(why))) = asked else {
            continue;
        };
        let said = cause((address, why));
        if is_refusal(why) {
            findings.push(replicas::refuses(Some(member.replica), &said));
            continue;
        }
        silent += usize::from(member.voter);
        let finding = Finding {
            age_millis: member.last_seen_millis.unwrap_or_default(),
            ..replicas::unreachable(member.replica, &said)
        };
        findings.retain(|one| replica_of(one) != Some(member.replica) || one.kind == UNREACHABLE);
        put(findings, finding);
    }
    let voters = best.members.iter().filter(|one| one.voter).count();
    if !has_leader && silent > 0 && silent * 2 >= voters {
        let cause = format!("{silent} of {voters} replicas do not answer");
        put(findings, replicas::no_leader(&cause));
    }
}
