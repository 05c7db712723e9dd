//! A resource whose work is in the simulated server, beside the journal. It stands for a database adapter.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::anyhow;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::sleep;
use triumvir_participant::{
    BranchId, Decision, JournalReader, ParticipantKind, Payload, Prepared, Recovered, Refusal,
    Resource, ResourceError, TxnId, Write,
};

use super::server::{Server, Statement};
use super::{SKIP_LOCK_CHECK, TRUST_FOUND_COMMIT};
use crate::network::NodeId;

/// The pause before a statement is retried.
pub(super) const AGAIN: Duration = Duration::from_millis(30);

/// The resource of one term.
pub(super) struct Adapter {
    server: Server,
    node: NodeId,
    /// The session with the lock.
    term: u64,
    journal: JournalReader,
    /// The id of the work of each branch. The journal has it as the note.
    ids: Mutex<BTreeMap<TxnId, u64>>,
}

impl Adapter {
    pub(super) fn new(server: Server, node: NodeId, term: u64, journal: JournalReader) -> Self {
        let ids = Mutex::default();
        Self {
            server,
            node,
            term,
            journal,
            ids,
        }
    }

    fn ids(&self) -> MutexGuard<'_, BTreeMap<TxnId, u64>> {
        self.ids.lock()
    }

    /// Runs a `statement` about `txn` on a new connection, and retries it until it is answered.
    async fn call<T: Send + 'static, F>(
        &self,
        txn: TxnId,
        statement: Statement,
        run: impl FnOnce(Server, u64) -> F + Clone + Send + 'static,
    ) -> T
    where
        F: Future<Output = Result<T, String>> + Send,
    {
        let work = (self.term, txn);
        let open = move |server: Server, session| async move {
            // An earlier attempt may still be on its way.
            server.end_sessions(|term, txn| (term, txn) == work).await;
            let mut state = server.lock();
            state
                .sessions
                .entry(session)
                .and_modify(|own| own.work = Some(work));
            let has_lock = state.sessions.contains_key(&work.0);
            match has_lock || server.broken == Some(SKIP_LOCK_CHECK) {
                true => Ok(()),
                false => Err("the term has ended".to_owned()),
            }
        };
        loop {
            let connection = self.server.connect(self.node);
            if connection.call(Statement::Other, open).await.is_ok()
                && let Ok(answer) = connection.call(statement, run.clone()).await
            {
                return answer;
            }
            drop(connection);
            sleep(AGAIN).await;
        }
    }

    /// Ends the work of `txn`. Returns whether this statement has done that.
    async fn finish(&self, txn: TxnId, decision: Decision) -> bool {
        let Some(id) = self.ids().remove(&txn) else {
            return false;
        };
        let commits = decision == Decision::Commit;
        let finish = move |server: Server, session| async move {
            if server.lock().prepared.get(&txn) != Some(&id) {
                if server.lock().committed.contains(&id) != commits {
                    let violation =
                        anyhow!("{txn} ends with {decision:?}, and its work has ended otherwise");
                    server.judge.report(violation);
                }
                return Ok(false);
            }
            end_work(&server, txn, commits).await;
            if commits {
                server.replicate(session).await?;
            }
            Ok(true)
        };
        let statement = if commits {
            Statement::Commit
        } else {
            Statement::Other
        };
        self.call(txn, statement, finish).await
    }
}

/// Commits the work that is prepared under the name `txn`, or rolls it back.
async fn end_work(server: &Server, txn: TxnId, commits: bool) {
    let id = server.lock().prepared.remove(&txn);
    if commits {
        let _ = server.data.commit(txn).await;
        let mut state = server.lock();
        state.committed.extend(id);
        state.unreplicated.push(txn);
    } else {
        let _ = server.data.abort(txn).await;
    }
}

impl Resource for Adapter {
    fn undoes_unvoted(&self) -> bool {
        true
    }

    fn kind(&self) -> ParticipantKind {
        self.server.data.kind()
    }

    fn holds_journal(&self) -> bool {
        true
    }

    async fn has_committed(&self, txn: TxnId) -> Result<Option<bool>, ResourceError> {
        let id = self.ids()[&txn];
        let ask = move |server: Server, _| async move { Ok(server.lock().committed.contains(&id)) };
        Ok(Some(self.call(txn, Statement::Other, ask).await))
    }

    async fn recover(&self, live: Vec<Recovered>) -> Result<Option<Write>, ResourceError> {
        for Recovered { branch, .. } in live {
            let note = self.journal.note(branch.txn).map_err(ResourceError::new)?;
            let id = note.and_then(|note| note.try_into().ok());
            let id = id.expect("each vote has its note");
            self.ids().insert(branch.txn, u64::from_be_bytes(id));
        }
        // No vote of a former holder can follow, so work without a live row is an orphan.
        let (voted, term) = (self.ids().clone(), self.term);
        let roll_back = move |server: Server, _| async move {
            let prepared = server.lock().prepared.clone();
            for txn in prepared.into_keys().filter(|txn| !voted.contains_key(txn)) {
                end_work(&server, txn, false).await;
            }
            let mut state = server.lock();
            if state.lock == term {
                state.cleaned_by = term;
            }
            Ok(())
        };
        self.call(TxnId::default(), Statement::Other, roll_back)
            .await;
        Ok(None)
    }

    async fn prepare(&self, branch: BranchId, work: Payload) -> Result<Prepared, Refusal> {
        let (txn, term) = (branch.txn, self.term);
        let prepare = move |server: Server, _| async move {
            // An earlier attempt may have prepared it.
            end_work(&server, txn, false).await;
            let prepared = server.data.prepare(branch, work).await;
            Ok(prepared.map(|prepared| {
                let mut state = server.lock();
                let id = state.next_id();
                state.prepared.insert(txn, id);
                // A later takeover would hide this from the checks at the end.
                if term != state.lock && state.cleaned_by == state.lock {
                    let violation = anyhow!(
                        "a former holder still locks rows for {txn}, and nobody frees them"
                    );
                    server.judge.report(violation);
                }
                (prepared, id)
            }))
        };
        let (mut prepared, id) = self.call(txn, Statement::Prepare, prepare).await?;
        self.ids().insert(txn, id);
        let (Prepared::Yes { write, .. } | Prepared::Read { write, .. }) = &mut prepared;
        *write = Some(Write::note(txn, id.to_be_bytes().into()));
        Ok(prepared)
    }

    async fn commit(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        let is_own = self.finish(txn, Decision::Commit).await;
        let is_proven = is_own || self.server.broken == Some(TRUST_FOUND_COMMIT);
        Ok(is_proven.then(Write::proven))
    }

    async fn abort(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        self.finish(txn, Decision::Abort).await;
        Ok(None)
    }

    async fn release(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        self.abort(txn).await
    }
}
