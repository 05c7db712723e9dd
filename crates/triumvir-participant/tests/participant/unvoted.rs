//! A store of its own gets an `abort` for the work that a crash has left without a vote.

use tokio::sync::mpsc;
use triumvir_participant::{
    BranchId, Payload, Prepared, Recovered, Refusal, Resource, ResourceError, TxnId, Write,
};
use triumvir_protocol::{Answer, Request};

use crate::fake_replica::FakeReplica;
use crate::support::*;

/// Reports its calls. It never ends a `prepare` that has a payload.
struct Reporting(mpsc::UnboundedSender<(&'static str, TxnId)>);

impl Resource for Reporting {
    async fn recover(&self, _: Vec<Recovered>) -> Result<Option<Write>, ResourceError> {
        Ok(None)
    }

    async fn prepare(&self, branch: BranchId, work: Payload) -> Result<Prepared, Refusal> {
        if !work.is_empty() {
            self.0.send(("reserved", branch.txn)).unwrap();
            return std::future::pending().await;
        }
        Ok(Prepared::Yes {
            results: work,
            write: None,
        })
    }

    async fn commit(&self, _: TxnId) -> Result<Option<Write>, ResourceError> {
        Ok(None)
    }

    async fn abort(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        self.0.send(("aborted", txn)).unwrap();
        Ok(None)
    }
}

#[tokio::test]
async fn only_the_branch_without_a_vote_is_aborted_after_a_crash() {
    let (fake, data) = (FakeReplica::start().await, tempfile::tempdir().unwrap());
    let (report, mut calls) = mpsc::unbounded_channel();
    let start = async |path| {
        let resource = Box::new(Reporting(report.clone()));
        TestParticipant::start_with(config("own", path, fake.address), |_| resource).await
    };
    let participant = start(data.path()).await;
    let id = fake.session("own").await;
    let [committed, voted, unvoted] =
        [0, 0, 1].map(|bytes| Job::new(&[(id, vec![0; bytes].into())]));
    let send = |job: &Job, request| fake.send(id, job.txn, job.terms.digest, request);
    for job in [&committed, &voted] {
        send(job, job.can_commit(id));
        assert!(matches!(fake.answer(id, job.txn).await, Answer::Yes { .. }));
    }
    send(&committed, Request::DoCommit);
    fake.answer(id, committed.txn).await;
    send(&unvoted, unvoted.can_commit(id));
    assert_eq!(within(calls.recv()).await, Some(("reserved", unvoted.txn)));

    let image = crash_image(data.path());
    participant.stop().await;
    fake.session_closed(id).await;
    let participant = start(image.path()).await;
    assert_eq!(within(calls.recv()).await, Some(("aborted", unvoted.txn)));
    participant.stop().await;
    assert!(calls.is_empty());
}
