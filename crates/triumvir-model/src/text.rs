//! Writes actions and messages as lines of a transcript. Contents are written as a, b..,
//! participants as p1, p2.., leaders as n1, n2.. in the order of their activation, and ballots as
//! round.proposer. The transaction id is omitted, because there is only one.

use triumvir_protocol::{
    AbortCause, Accepted, Action as Job, Answer, Branch, BranchState, Decision, Digest, Force,
    Record, Reply, Request,
};

use crate::network::{Body, Envelope};
use crate::step::Step;
use crate::{Action, Bounds, ClientCall, Vote};

fn value(value: Decision) -> &'static str {
    match value {
        Decision::Commit => "commit",
        Decision::Abort => "abort",
    }
}

fn accepted(accepted: Option<Accepted>) -> String {
    accepted.map_or_else(String::new, |a| {
        format!(" accepted {}@{}", value(a.value), a.ballot)
    })
}

impl Bounds {
    fn letter(&self, digest: Digest) -> char {
        let mut letters = ('a'..).zip(&self.contents);
        letters
            .find(|(_, content)| content.terms.digest == digest)
            .map_or('?', |(letter, _)| letter)
    }

    pub(crate) fn call(&self, call: ClientCall) -> String {
        match call {
            ClientCall::Commit(index) => {
                format!("commit {}", self.letter(self.contents[index].terms.digest))
            }
            ClientCall::Outcome => "outcome".into(),
            ClientCall::OutcomeOrAbort => "decide".into(),
            ClientCall::Abort => "abort".into(),
        }
    }

    pub(crate) fn envelope(&self, envelope: &Envelope) -> String {
        let name = |id: Option<_>| id.map_or_else(|| "n".into(), |id| format!("{id}"));
        let (from, to) = (name(envelope.from), name(envelope.to));
        let body = match &envelope.body {
            Body::Request(epoch, request) if epoch.0 > 0 => format!("{} of {epoch}", text(request)),
            Body::Request(_, request) => text(request),
            Body::Answer(answer) => self.answer(answer),
            Body::Inquiry(_) => "INQUIRY".into(),
        };
        format!("{from} -> {to}: {body} {}", self.letter(envelope.digest))
    }

    fn answer(&self, answer: &Answer) -> String {
        match answer {
            Answer::Yes { .. } => "YES".into(),
            Answer::Read { .. } => "READ".into(),
            Answer::No { reason } => format!("NO ({})", reason.code()),
            Answer::NeedPayload => "NEED-PAYLOAD".into(),
            Answer::Ack { ballot } => format!("ACK@{ballot}"),
            Answer::Promise {
                ballot,
                accepted: acc,
            } => {
                format!("PROMISE {ballot}{}", accepted(*acc))
            }
            Answer::Refuse {
                promised,
                accepted: acc,
            } => {
                format!("REFUSE {promised}{}", accepted(*acc))
            }
            Answer::Prepared {
                promised,
                accepted: acc,
            } => {
                format!("PREPARED {promised}{}", accepted(*acc))
            }
            Answer::Decided => "DECIDED".into(),
            Answer::Committed { .. } => "COMMITTED".into(),
            Answer::Aborted => "ABORTED".into(),
            Answer::Forgotten { .. } => "FORGOTTEN".into(),
        }
    }

    pub(crate) fn record(&self, record: &Record) -> String {
        match record {
            Record::PreCommit { terms, voters, .. } => {
                format!("PRE-COMMIT {} voters {voters:?}", self.letter(terms.digest))
            }
            Record::Abort { digest, reason, .. } => {
                let letter = digest.map_or_else(String::new, |d| format!(" {}", self.letter(d)));
                format!("ABORT{letter} ({reason:?})")
            }
            Record::Accept {
                ballot,
                value: v,
                expected,
                ..
            } => format!("ACCEPT {}@{ballot} expecting {expected}", value(*v)),
            Record::End { outcome, .. } => format!("END {}", value(*outcome)),
            Record::Horizon(_) => "HORIZON".into(),
            Record::Activate { nonce, .. } => format!("ACTIVATE n{nonce}"),
            Record::Register(_) => "REGISTER".into(),
            Record::Remove { participant } => format!("REMOVE {participant}"),
            Record::FeatureLevel(level) => format!("FEATURE-LEVEL {level}"),
            Record::Audit(_) | Record::Revoke(_) | Record::Allow(_) | Record::LogOut(_) => {
                "AUDIT".into()
            }
            Record::Failed(_) => "FAILED".into(),
            Record::Drain { .. } => "DRAIN".into(),
            Record::Decide { outcome, .. } => format!("DECIDE {}", value(*outcome)),
            Record::Loss { name, .. } => format!("LOSS {name}"),
            Record::Acknowledge(name) => format!("ACKNOWLEDGE {name}"),
            Record::Close => "CLOSE".into(),
            Record::Found(_) => "FOUND".into(),
            Record::Confirmed(_) => "CONFIRMED".into(),
            Record::Outside(_) => "OUTSIDE".into(),
            Record::Saga(..) => "SAGA".into(),
            Record::Compare { name, .. } => format!("COMPARE {name}"),
            Record::EndedOtherwise { participant, .. } => {
                format!("ENDED-OTHERWISE {participant}")
            }
        }
    }

    fn branch(&self, branch: &Branch) -> String {
        let state = match &branch.state {
            BranchState::Prepared {
                promised,
                accepted: acc,
                ..
            } => format!("PREPARED promised {promised}{}", accepted(*acc)),
            BranchState::PreCommitted { ballot, .. } => format!("PRECOMMITTED@{ballot}"),
            BranchState::Read { released, .. } if *released => "READ released".into(),
            BranchState::Read { .. } => "READ".into(),
            BranchState::Committed => "COMMITTED".into(),
            BranchState::Aborted => "ABORTED".into(),
            BranchState::Refused(reason) => format!("REFUSED ({})", reason.code()),
        };
        format!("{} {state}", self.letter(branch.digest))
    }

    pub(crate) fn force(&self, force: &Force) -> String {
        match force {
            Force::Branch(_, branch) => self.branch(branch),
            Force::Horizon(_) => "HORIZON".into(),
            Force::Forget(_) => "FORGET".into(),
        }
    }

    pub(crate) fn job(&self, job: &Job) -> &'static str {
        match job {
            Job::Prepare { .. } => "prepare",
            Job::Cancel => "cancel",
            Job::Commit => "commit",
            Job::Abort => "abort",
            Job::Release => "release",
        }
    }

    pub(crate) fn reply(&self, reply: &Reply) -> String {
        match reply {
            Reply::Committed { .. } => "COMMITTED".into(),
            Reply::Aborted(AbortCause::No(id, reason)) => {
                format!("ABORTED: NO of {id} ({})", reason.code())
            }
            Reply::Aborted(AbortCause::Recorded(reason)) => format!("ABORTED: {reason:?}"),
            Reply::Aborted(AbortCause::Unexplained) => "ABORTED".into(),
            Reply::IdInUse => "ID IN USE".into(),
            Reply::Expired => "EXPIRED".into(),
            Reply::Busy => "BUSY".into(),
            Reply::Contested => "CONTESTED".into(),
            Reply::NoRecord => "NO RECORD".into(),
        }
    }
}

fn text(request: &Request) -> String {
    match request {
        Request::CanCommit {
            payload: Some(_), ..
        } => "CAN-COMMIT with work".into(),
        Request::CanCommit { payload: None, .. } => "CAN-COMMIT".into(),
        Request::Accept { ballot, value: v } => match (v, ballot.is_peer()) {
            (Decision::Commit, false) => format!("PRE-COMMIT@{ballot}"),
            _ => format!("ACCEPT {}@{ballot}", value(*v)),
        },
        Request::Fence { ballot } => format!("FENCE {ballot}"),
        Request::DoCommit => "DO-COMMIT".into(),
        Request::Abort => "ABORT".into(),
        Request::Poll => "POLL".into(),
        Request::Over => "OVER".into(),
    }
}

/// Describes a restore from the state `from`, after `leaders` leaders.
fn restored(from: usize, leaders: usize) -> String {
    let from = match from {
        0 => "nothing".to_owned(),
        at if at > leaders => "the last state".to_owned(),
        at => format!("what n{at} has applied"),
    };
    format!("all replicas are lost; a new cluster begins from {from}")
}

impl Step<'_> {
    /// What the resource of participant `at` does next.
    fn finished(&self, at: usize, vote: Vote) -> String {
        let participant = &self.state.participants[at];
        match participant.jobs.front() {
            Some((_, Job::Prepare { .. })) => format!("has prepared: {vote:?}"),
            _ if participant.is_about_to_commit() => "commits, without a record".to_owned(),
            Some((_, job)) => format!("has done: {}", self.bounds.job(job)),
            None => "has nothing to do".to_owned(),
        }
    }

    /// Describes `action` in one line. The lines of [`Bounds::opening`] use the same text to name
    /// actions.
    pub(crate) fn describe(&self, action: Action) -> String {
        let leader = |leader: usize| format!("n{}", leader + 1);
        let participant = |participant: usize| format!("p{}", participant + 1);
        let message = |key| {
            let found = self.state.network.find(key);
            found.map_or_else(String::new, |envelope| self.bounds.envelope(envelope))
        };
        match action {
            Action::Activate => format!("{} is activated", leader(self.state.leaders.len())),
            Action::Restore(from) => restored(from, self.state.leaders.len()),
            Action::Call(at, call) => {
                format!("a client asks {}: {}", leader(at), self.bounds.call(call))
            }
            Action::Append(key) => {
                let record = self
                    .state
                    .proposed
                    .iter()
                    .find(|record| record.hash() == key);
                let record = record.map_or_else(String::new, |r| self.bounds.record(r));
                format!("the log appends {record}")
            }
            Action::Apply(at) => {
                let record = self.state.leaders[at].behind.first();
                let record = record.map_or_else(String::new, |r| self.bounds.record(r));
                format!("{} applies {record}", leader(at))
            }
            Action::Idle(at) => format!("{} applies a record that changes nothing", leader(at)),
            Action::ReceiveAtLeader(at, key) if at == self.state.leaders.len() => {
                format!("a replica receives {}", message(key))
            }
            Action::ReceiveAtLeader(at, key) => format!("{} receives {}", leader(at), message(key)),
            Action::LeaderTimer(at, timer) => format!("{}: timer {timer:?}", leader(at)),
            Action::ProposeHorizon(at) => format!("{} proposes to advance the horizon", leader(at)),
            Action::ReceiveAtParticipant(at, key) => {
                format!("{} receives {}", participant(at), message(key))
            }
            Action::CrashBeforeForce(at, key) => {
                format!(
                    "{} receives {} and crashes before its force",
                    participant(at),
                    message(key)
                )
            }
            Action::LearnHorizon(at, excepted) => {
                let except = if excepted {
                    ", and that the record is open"
                } else {
                    ""
                };
                format!("{} learns the horizon{except}", participant(at))
            }
            Action::FinishJob(at, vote) => {
                format!("{} {}", participant(at), self.finished(at, vote))
            }
            Action::ParticipantTimer(at, timer) => format!("{}: timer {timer:?}", participant(at)),
            Action::InquireTwice(at) => format!("{}: timer Inquire, twice", participant(at)),
            Action::FenceRound(at, answers) => {
                let name = participant(at);
                let answers: Vec<_> = answers.into_iter().flatten().map(message).collect();
                format!(
                    "{name}: timers Inquire and Fence, between them [{}]",
                    answers.join(", ")
                )
            }
            Action::Restart(at) => format!("{} restarts", participant(at)),
        }
    }
}
