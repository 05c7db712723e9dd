//! With its journal in tables, a participant keeps its word about branches that are not in memory.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use tokio::sync::mpsc;
use triumvir_participant::tables::{BranchRow, Job as TableJob, StateRow, Stored, Tables, Wanted};
use triumvir_participant::{
    BranchId, Config, DataFolder, Payload, Prepared, Recovered, Refusal, Resource, ResourceError,
    Runtime, TxnId, Write,
};
use triumvir_protocol::{Answer, Ballot, Decision, Request};

use crate::fake_replica::FakeReplica;
use crate::support::*;

/// A database with the tables, and with what is committed there.
#[derive(Default)]
struct Content {
    state: BTreeMap<(String, Vec<u8>), StateRow>,
    branches: BTreeMap<TxnId, BranchRow>,
    fates: BTreeMap<TxnId, Option<bool>>,
    reads: usize,
}

#[derive(Clone, Default)]
struct Store(Arc<Mutex<Content>>);

impl Resource for Store {
    fn holds_journal(&self) -> bool {
        true
    }

    async fn has_committed(&self, txn: TxnId) -> Result<Option<bool>, ResourceError> {
        Ok(*self
            .0
            .lock()
            .unwrap()
            .fates
            .get(&txn)
            .unwrap_or(&Some(false)))
    }

    async fn recover(&self, _: Vec<Recovered>) -> Result<Option<Write>, ResourceError> {
        Ok(None)
    }

    async fn prepare(&self, _: BranchId, results: Payload) -> Result<Prepared, Refusal> {
        Ok(Prepared::Yes {
            results,
            write: None,
        })
    }

    async fn commit(&self, _: TxnId) -> Result<Option<Write>, ResourceError> {
        Ok(Some(Write::proven()))
    }

    async fn abort(&self, _: TxnId) -> Result<Option<Write>, ResourceError> {
        Ok(None)
    }
}

impl Content {
    fn serve(&mut self, job: TableJob) {
        match job {
            TableJob::Write(changes, done) => {
                let rows = changes.put_state.into_iter();
                self.state
                    .extend(rows.map(|row| ((row.part.clone(), row.key.clone()), row)));
                self.state
                    .retain(|key, _| !changes.delete_state.contains(key));
                self.branches
                    .extend(changes.put_branches.into_iter().map(|row| (row.txn, row)));
                let _ = done.send(());
            }
            TableJob::Read(Wanted::These(txns), answer) => {
                self.reads += 1;
                let rows = txns.iter().filter_map(|txn| self.branches.get(txn));
                let _ = answer.send(rows.cloned().collect());
            }
            _ => {}
        }
    }
}

impl Store {
    async fn take_over(&self, config: &Config) -> TestParticipant {
        let (jobs, mut queue) = mpsc::unbounded_channel();
        let stored = {
            let content = self.0.lock().unwrap();
            let live = content.branches.values().filter(|row| row.ended.is_none());
            Stored {
                state: content.state.values().cloned().collect(),
                branches: live.cloned().collect(),
                highest: content.branches.keys().next_back().copied(),
            }
        };
        let content = self.0.clone();
        std::thread::spawn(move || {
            while let Some(job) = queue.blocking_recv() {
                content.lock().unwrap().serve(job);
            }
        });
        let tables = Tables {
            stored,
            jobs,
            registers_first: false,
            before_write: Box::new(|| {}),
        };
        let folder = DataFolder::on_tables(config, tables).unwrap();
        let runtime = Runtime::builder(config.clone(), folder, self.clone());
        TestParticipant::run(runtime.build().await.unwrap())
    }
}

#[tokio::test]
async fn a_successor_answers_as_the_former_holder_has() {
    let (fake, store) = (FakeReplica::start().await, Store::default());
    let config = config("orders", "unused".as_ref(), fake.address);
    let holder = store.take_over(&config).await;
    let id = fake.session("orders").await;
    let [refused, done, found, unsure] =
        [1, 2, 3, 4].map(|number| Job::one(id, &[put("a", number)]));
    let ask = async |job: &Job, request| {
        fake.send(id, job.txn, job.terms.digest, request);
        fake.answer(id, job.txn).await
    };
    assert!(matches!(
        ask(&refused, Request::Abort).await,
        Answer::No { .. }
    ));
    for job in [&done, &found, &unsure] {
        assert!(matches!(
            ask(job, job.can_commit(id)).await,
            Answer::Yes { .. }
        ));
    }
    let (ballot, value) = (Ballot::ZERO, Decision::Commit);
    assert_eq!(
        ask(&done, Request::Accept { ballot, value }).await,
        Answer::Ack { ballot }
    );
    holder.stop().await;
    fake.session_closed(id).await;

    let fates = [(found.txn, Some(true)), (unsure.txn, None)];
    store.0.lock().unwrap().fates.extend(fates);
    let successor = store.take_over(&config).await;
    assert_eq!(fake.session("orders").await, id);
    assert!(matches!(
        ask(&refused, refused.can_commit(id)).await,
        Answer::No { .. }
    ));
    let again = ask(&done, done.can_commit(id)).await;
    assert!(
        matches!(&again, Answer::Committed { results: Some(results) } if !results.is_empty()),
        "{again:?}"
    );
    let fence = Request::Fence {
        ballot: Ballot::coordinator(1),
    };
    assert!(matches!(
        ask(&found, fence.clone()).await,
        Answer::Decided | Answer::Committed { .. }
    ));
    // The fence gets no answer.
    fake.send(id, unsure.txn, unsure.terms.digest, fence);
    let next = ask(&unsure, unsure.can_commit(id)).await;
    assert!(matches!(next, Answer::Yes { .. }), "{next:?}");
    let new = Job::one(id, &[put("a", 5)]);
    assert!(matches!(
        ask(&new, new.can_commit(id)).await,
        Answer::Yes { .. }
    ));
    assert!(
        store.0.lock().unwrap().reads == 2,
        "a new transaction needs no query"
    );
    successor.stop().await;
}

#[tokio::test]
async fn a_refusal_that_has_left_memory_still_holds() {
    let (fake, store) = (FakeReplica::start().await, Store::default());
    let holder = store
        .take_over(&config("orders", "unused".as_ref(), fake.address))
        .await;
    let id = fake.session("orders").await;
    let jobs: Vec<_> = (0..10_100).map(|_| Job::one(id, &[put("a", 1)])).collect();
    for some in jobs.chunks(50) {
        for job in some {
            fake.send(id, job.txn, job.terms.digest, Request::Abort);
        }
        for job in some {
            fake.answer(id, job.txn).await;
        }
    }
    fake.send(
        id,
        jobs[0].txn,
        jobs[0].terms.digest,
        jobs[0].can_commit(id),
    );
    assert!(matches!(
        fake.answer(id, jobs[0].txn).await,
        Answer::No { .. }
    ));
    assert_eq!(store.0.lock().unwrap().reads, 1);
    holder.stop().await;
}
