//! The cluster as the log of resources at which the caller prepares and commits by itself.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::join_all;
use tokio::sync::oneshot;
use tonic::Response;
use tonic::transport::Channel;
use triumvir_protocol::{Confirmation, OutsideRecord, Record, TxnId, Verdict};
use triumvir_transport::Role;
use triumvir_wire::v1::outside_client::OutsideClient;
use triumvir_wire::{ApiError, Code, ids, limits, v1};

use super::Service;
use super::forward::{Call, Leader};
use crate::observe::health::refuse_in_outage;
use crate::state::input::Input;
use crate::state::outside::OutsideCall;

const NAME_MAX: usize = 64;
const IDS_MAX: usize = 1000;
const STUCK_MAX: usize = 100;

pub(super) fn client(leader: &Leader) -> OutsideClient<Channel> {
    OutsideClient::new(leader.channel.clone()).max_decoding_message_size(limits::RESPONSE_BYTES_MAX)
}

impl Service {
    /// Commits a transaction that is prepared at the resources in `request.outside`.
    pub(crate) async fn commit_outside(
        &self,
        call: Call,
        request: v1::OutsideCommitRequest,
    ) -> Result<v1::CommitResponse, ApiError> {
        let (commit, names) = self.check_outside(&call, request.request, &request.outside)?;
        self.commit_with(call, commit, &names, None).await
    }

    /// Checks that a commit has an id, and the names of its outside resources.
    pub(super) fn check_outside(
        &self,
        call: &Call,
        commit: Option<v1::CommitRequest>,
        outside: &[String],
    ) -> Result<(v1::CommitRequest, BTreeSet<Arc<str>>), ApiError> {
        let max = self.shared.config.participants_max;
        let Some(commit) = commit.filter(|commit| !commit.txn.is_empty()) else {
            let detail = "`request.txn` must be the id under which the work is prepared";
            return Err(ApiError::new(Code::Malformed, detail));
        };
        if outside.len() > max {
            let detail = format!("more than {max} outside resources");
            return Err(ApiError::new(Code::TooManyParticipants, detail));
        }
        let (directory, mut names) = (self.shared.view().directory, BTreeSet::new());
        for name in outside {
            if directory.id(name).is_some() {
                let detail = format!("{name:?} is a participant, not an outside resource");
                return Err(ApiError::new(Code::Malformed, detail));
            }
            if !names.insert(self.outside_name(call, name)?) {
                return Err(ApiError::new(Code::ParticipantTwice, format!("{name:?}")));
            }
        }
        Ok((commit, names))
    }

    pub(crate) async fn confirm(
        &self,
        call: Call,
        request: v1::ConfirmRequest,
    ) -> Result<v1::ConfirmResponse, ApiError> {
        let name = &self.outside_name(&call, &request.name)?;
        let how = match plain(&request.otherwise) {
            how if !how.is_empty() => Confirmation::Otherwise(how.into()),
            _ if request.absent => Confirmation::Absent,
            _ => Confirmation::Committed,
        };
        let (txns, origin) = (&self.txns(&request.txns)?, &call.origin);
        if how != Confirmation::Absent
            && origin.identity().map(|caller| caller.role()) == Some(Role::Participant)
        {
            let detail = "a participant may only confirm that branches are absent";
            return Err(ApiError::new(Code::NotPermitted, detail));
        }
        let is_checked =
            origin.limited_client().is_some() && matches!(how, Confirmation::Otherwise(_));
        let record = OutsideRecord::Confirm {
            name: name.clone(),
            txns: txns.clone(),
            how,
        };
        let (request, record) = (&request, &record);
        let may_report = |reply| OutsideCall::MayReport {
            name: name.clone(),
            txns: txns.clone(),
            origin: origin.clone(),
            reply,
        };
        let local = || async move {
            if is_checked && let Err(failure) = self.ask_outside(may_report).await? {
                return Some(Err(failure));
            }
            let recorded = self.record_outside(name, record.clone()).await?;
            Some(recorded.map(|_| v1::ConfirmResponse {}))
        };
        let remote = |leader: Leader| async move {
            let answer = client(&leader)
                .confirm(leader.request(request.clone()))
                .await;
            answer.map(Response::into_inner)
        };
        call.at_leader(&self.shared, local, remote).await
    }

    pub(crate) async fn resolve(
        &self,
        call: Call,
        mut request: v1::ResolveRequest,
    ) -> Result<v1::ResolveResponse, ApiError> {
        let name = &self.outside_name(&call, &request.name)?;
        let txns = &self.txns(&request.txns)?;
        request.scan = request.scan.map(checked).transpose()?;
        let (request, origin) = (&request, &call.origin);
        let ask = |scan| {
            self.ask_outside(|reply| OutsideCall::Resolve {
                name: name.clone(),
                txns: txns.clone(),
                scan,
                reply,
            })
        };
        let local = || async move {
            if let Err(failure) = refuse_in_outage(&self.shared).await {
                return Some(Err(failure));
            }
            let mut verdicts = ask(request.scan.clone()).await?;
            if request.decide && verdicts.contains(&Verdict::NoRecord) {
                let all = txns.iter().zip(&verdicts);
                let unrecorded = all.filter(|(_, verdict)| **verdict == Verdict::NoRecord);
                let decide = |txn, reply| Input::Outcome {
                    txn,
                    decide: true,
                    reply,
                };
                let decide = |(&txn, _)| {
                    let decided = self.shared.ask(move |reply| decide(txn, reply));
                    self.if_permitted((txn, origin), decided.map(|answer| answer.map(Ok)))
                };
                // Only the log counts. So the answers are not needed.
                join_all(unrecorded.map(decide)).await;
                verdicts = ask(None).await?;
            }
            let verdicts = verdicts
                .into_iter()
                .map(|one| verdict(one).into())
                .collect();
            Some(Ok(v1::ResolveResponse { verdicts }))
        };
        let remote = |leader: Leader| async move {
            let answer = client(&leader)
                .resolve(leader.request(request.clone()))
                .await;
            answer.map(Response::into_inner)
        };
        call.at_leader(&self.shared, local, remote).await
    }

    pub(crate) async fn owed(
        &self,
        call: Call,
        request: v1::OwedRequest,
    ) -> Result<v1::OwedResponse, ApiError> {
        let name = &self.outside_name(&call, &request.name)?;
        let after = ids::optional_txn("after", &request.after)?;
        let limit = match request.limit as usize {
            0 => IDS_MAX,
            limit => limit.min(IDS_MAX),
        };
        let request = &request;
        let local = || async move {
            if let Err(failure) = refuse_in_outage(&self.shared).await {
                return Some(Err(failure));
            }
            let ask = |reply| OutsideCall::Owed {
                name: name.clone(),
                after,
                limit: limit + 1,
                reply,
            };
            let owed = self.ask_outside(ask).await?;
            Some(Ok(v1::OwedResponse {
                more: owed.len() > limit,
                txns: owed.into_iter().take(limit).map(ids::txn_bytes).collect(),
            }))
        };
        let remote = |leader: Leader| async move {
            let answer = client(&leader).owed(leader.request(request.clone())).await;
            answer.map(Response::into_inner)
        };
        call.at_leader(&self.shared, local, remote).await
    }

    pub(crate) async fn list_outside(
        &self,
        call: Call,
    ) -> Result<v1::ListOutsideResponse, ApiError> {
        let local = || async move {
            let resources = self
                .ask_outside(|reply| OutsideCall::List { reply })
                .await?;
            Some(Ok(v1::ListOutsideResponse { resources }))
        };
        let remote = |leader: Leader| async move {
            let forwarded = leader.request(v1::ListOutsideRequest {});
            let answer = client(&leader).list(forwarded).await;
            answer.map(Response::into_inner)
        };
        call.at_leader(&self.shared, local, remote).await
    }

    pub(crate) async fn forget(
        &self,
        call: Call,
        request: v1::ForgetRequest,
    ) -> Result<v1::ForgetResponse, ApiError> {
        let (name, request) = (&self.outside_name(&call, &request.name)?, &request);
        let local = || async move {
            let record = OutsideRecord::Forget(name.clone());
            let owed = self.record_outside(name, record).await?;
            Some(owed.map(|owed| v1::ForgetResponse { owed: owed as u64 }))
        };
        let remote = |leader: Leader| async move {
            let answer = client(&leader)
                .forget(leader.request(request.clone()))
                .await;
            answer.map(Response::into_inner)
        };
        let call = call.audited(format!("forget the outside resource {name}"));
        call.at_leader(&self.shared, local, remote).await
    }

    pub(super) async fn ask_outside<T>(
        &self,
        call: impl FnOnce(oneshot::Sender<T>) -> OutsideCall,
    ) -> Option<T> {
        let input = |reply| Input::Outside(Box::new(call(reply)));
        self.shared.ask(input).await
    }

    async fn record_outside(
        &self,
        name: &Arc<str>,
        record: OutsideRecord,
    ) -> Option<Result<usize, ApiError>> {
        let name = name.clone();
        self.ask_outside(|reply| OutsideCall::Record {
            name,
            record,
            reply,
        })
        .await
    }

    /// Checks that this is a name, that the caller may use it, and that the cluster has outside resources.
    pub(super) fn outside_name(&self, call: &Call, name: &str) -> Result<Arc<str>, ApiError> {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "_.@-".contains(c);
        let begins_well = name.starts_with(|c: char| c.is_ascii_alphanumeric());
        if !begins_well || name.len() > NAME_MAX || !name.chars().all(is_allowed) {
            let detail = format!(
                "the name of an outside resource has 1 to {NAME_MAX} of A-Z a-z 0-9 _ . @ -, and begins with a letter or \
                 a digit: {:?}",
                Record::cut(name)
            );
            return Err(ApiError::new(Code::Malformed, detail));
        }
        if call.origin.limited_client().is_some()
            && let Some(caller) = call.origin.identity()
        {
            caller.check_use(name.split_once('@').map_or(name, |(before, _)| before))?;
        }
        Ok(name.into())
    }

    fn txns(&self, txns: &[bytes::Bytes]) -> Result<Arc<[TxnId]>, ApiError> {
        if txns.len() > IDS_MAX {
            let detail = format!("more than {IDS_MAX} ids");
            return Err(ApiError::new(Code::Malformed, detail));
        }
        txns.iter().map(|txn| self.txn(txn)).collect()
    }
}

fn verdict(verdict: Verdict) -> v1::OutsideVerdict {
    match verdict {
        Verdict::Commit => v1::OutsideVerdict::Commit,
        Verdict::Rollback => v1::OutsideVerdict::Rollback,
        Verdict::Wait | Verdict::NoRecord => v1::OutsideVerdict::Wait,
        Verdict::Confirmed => v1::OutsideVerdict::Confirmed,
        Verdict::Lost => v1::OutsideVerdict::Lost,
    }
}

/// A text that is short, and safe in a terminal.
pub(super) fn plain(text: &str) -> String {
    Record::cut(text).replace(char::is_control, " ")
}

pub(super) fn checked_stuck(all: &[v1::StuckBranch]) -> Result<Vec<v1::StuckBranch>, ApiError> {
    let stuck = |one: &v1::StuckBranch| {
        Ok::<_, ApiError>(v1::StuckBranch {
            // A copy, so that it does not keep the whole request in memory.
            txn: ids::txn_bytes(ids::txn("stuck.txn", &one.txn)?),
            commit: plain(&one.commit),
            rollback: plain(&one.rollback),
        })
    };
    all.iter().take(STUCK_MAX).map(stuck).collect()
}

fn checked(scan: v1::OutsideScan) -> Result<v1::OutsideScan, ApiError> {
    Ok(v1::OutsideScan {
        instance: plain(&scan.instance),
        error: plain(&scan.error),
        stuck: checked_stuck(&scan.stuck)?,
    })
}
