//! A resource that takes carried branches over, with the steps of the adapter for MariaDB. It leaves all other branches to
//! the usual simulated resource.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use parking_lot::Mutex;
use rand::RngExt as _;
use tokio::time::sleep;
use triumvir_participant::{
    BranchId, Carrier, JournalReader, ParticipantKind, Payload, Prepared, Recovered, Refusal,
    Resource, ResourceError, Taken, TxnId, Write, async_trait,
};
use triumvir_protocol::{Fate, HorizonNotice, Voters};

use super::{Owner, SKIP_TOMBSTONE, SPARE_SESSION};
use crate::copies::resource::{AGAIN, Adapter};
use crate::copies::server::{Connection, Server, Statement};
use crate::network::NodeId;

/// The note of a carried branch in the journal.
const NOTE: &[u8] = b"carried";

/// The resource of one term.
pub(in crate::copies) struct Carrying {
    usual: Adapter,
    journal: JournalReader,
    holder: Arc<Holder>,
}

/// The carrier of one term.
struct Holder {
    server: Server,
    node: NodeId,
    /// The session with the lock of the journal.
    term: u64,
    /// The carried branches that are taken over, and have not ended.
    live: Mutex<BTreeSet<TxnId>>,
    /// The connection with the lock that applications look for.
    offered: Mutex<Option<Connection>>,
}

impl Carrying {
    pub(in crate::copies) fn new(
        server: Server,
        (node, term): (NodeId, u64),
        journal: JournalReader,
    ) -> Self {
        let holder = Holder {
            server: server.clone(),
            node,
            term,
            live: Mutex::default(),
            offered: Mutex::default(),
        };
        Self {
            usual: Adapter::new(server, node, term, journal.clone()),
            journal,
            holder: Arc::new(holder),
        }
    }
}

impl Holder {
    /// Runs one `statement` on `connection`, unless the term has ended when it arrives.
    async fn ask_on<T: Send + 'static>(
        &self,
        connection: &Connection,
        statement: Statement,
        run: impl FnOnce(&Server) -> T + Send + 'static,
    ) -> Result<T, ResourceError> {
        let term = self.term;
        let fenced = move |server: Server, _| async move {
            let has_lock = server.lock().sessions.contains_key(&term);
            let answer = has_lock.then(|| run(&server));
            answer.ok_or_else(|| "the term has ended".to_owned())
        };
        let answer = connection.call(statement, fenced).await;
        answer.map_err(ResourceError::new)
    }

    /// The same on a new connection.
    async fn ask<T: Send + 'static>(
        &self,
        statement: Statement,
        run: impl FnOnce(&Server) -> T + Send + 'static,
    ) -> Result<T, ResourceError> {
        let connection = self.server.connect(self.node);
        self.ask_on(&connection, statement, run).await
    }

    /// The session that has prepared the work of `txn`, if that is prepared.
    async fn look(&self, txn: TxnId) -> Result<Option<u64>, ResourceError> {
        let look = move |server: &Server| Some(server.lock().carried.prepared.get(&txn)?.session);
        self.ask(Statement::Other, look).await
    }

    /// Inserts a tombstone, unless the key of the marker is taken.
    async fn refuse(&self, txn: TxnId) -> Result<Taken, ResourceError> {
        let insert = move |server: &Server| {
            let mut state = server.lock();
            if state.is_marking(txn) {
                return Taken::Busy;
            }
            if state.carried.votes.get(&txn) == Some(&Owner::Application) {
                server.judge.count("found committed");
                return Taken::Found(Fate::Committed, None);
            }
            if server.broken != Some(SKIP_TOMBSTONE) {
                state.carried.votes.insert(txn, Owner::Adapter);
            }
            server.judge.count("found nothing");
            Taken::Nothing
        };
        self.ask(Statement::Prepare, insert).await
    }

    /// Ends `session`. Returns whether it is gone, and has left the work of `txn` prepared.
    async fn stop(&self, txn: TxnId, session: u64) -> Result<bool, ResourceError> {
        let end = move |server: &Server| {
            if server.broken == Some(SPARE_SESSION) {
                return true;
            }
            let is_gone = server.lock().end_session(session);
            if !is_gone {
                server.judge.count("ends of sessions");
            }
            is_gone
        };
        Ok(self.ask(Statement::Prepare, end).await? && self.look(txn).await?.is_some())
    }

    /// Tries once to end the work of `txn`. Returns whether this statement has done that, or `None` if it must wait.
    async fn try_end(&self, txn: TxnId, commits: bool) -> Result<Option<bool>, ResourceError> {
        let end = move |server: &Server| {
            let work = server.lock().carried.prepared.get(&txn).copied();

            if work.is_some_and(|work| !server.lock().end_session(work.session)) {
                return None;
            }
            Some(server.end_carried(txn, commits, "the holder"))
        };
        let statement = match commits {
            true => Statement::Commit,
            false => Statement::Other,
        };
        self.ask(statement, end).await
    }

    /// Ends the branch of `txn`. Returns whether this holder has ended its work, or `None` if it is not carried.
    async fn end(&self, txn: TxnId, commits: bool) -> Option<bool> {
        self.live.lock().take(&txn)?;
        loop {
            match self.try_end(txn, commits).await {
                Ok(Some(is_own)) => return Some(is_own),
                Ok(None) | Err(_) => sleep(AGAIN).await,
            }
        }
    }
}

#[async_trait]
impl Carrier for Holder {
    async fn offer(&self, number: i64) -> Result<(), String> {
        let kept = self.offered.lock().take();
        let connection = kept.unwrap_or_else(|| self.server.connect(self.node));
        let (session, term) = (connection.session, self.term);
        let take = move |server: &Server| {
            let state = &mut *server.lock();
            let holder = state.carried.locks.entry(number).or_insert(session);
            if !state.sessions.contains_key(holder) {
                *holder = session;
            }
            // The next holder ends this session. No transaction has that id.
            let work = Some((term, TxnId::from_u128(1)));
            state
                .sessions
                .entry(session)
                .and_modify(|own| own.work = work);
        };
        let taken = self.ask_on(&connection, Statement::Other, take).await;
        taken.map_err(|error| error.to_string())?;
        *self.offered.lock() = Some(connection);
        Ok(())
    }

    async fn withdraw(&self, number: i64) -> Result<(), ResourceError> {
        let release = move |server: &Server| _ = server.lock().carried.locks.remove(&number);
        self.ask(Statement::Other, release).await
    }

    async fn prepared(&self) -> Result<Vec<(TxnId, Voters)>, ResourceError> {
        let list = |server: &Server| {
            let all = &server.lock().carried.prepared;
            all.iter().map(|(txn, work)| (*txn, work.voters)).collect()
        };
        self.ask(Statement::Other, list).await
    }

    async fn committed(&self, txns: &[TxnId]) -> Result<Vec<TxnId>, ResourceError> {
        let mut txns = txns.to_vec();
        let read = move |server: &Server| {
            let votes = &server.lock().carried.votes;
            txns.retain(|txn| votes.get(txn) == Some(&Owner::Application));
            txns
        };
        self.ask(Statement::Other, read).await
    }

    async fn committed_above(&self, bound: TxnId) -> Result<Option<TxnId>, ResourceError> {
        let read = move |server: &Server| {
            let mut above = server.lock().carried.votes.clone();
            above.retain(|txn, owner| *txn > bound && *owner == Owner::Application);
            above.into_keys().next()
        };
        self.ask(Statement::Other, read).await
    }

    async fn take_over(&self, txn: TxnId) -> Result<Taken, ResourceError> {
        let Some(session) = self.look(txn).await? else {
            return self.refuse(txn).await;
        };
        if !self.stop(txn, session).await? {
            return Ok(Taken::Busy);
        }
        self.live.lock().insert(txn);
        let note = Write::note(txn, NOTE.to_vec());
        Ok(Taken::Found(Fate::Prepared, Some(Box::new(note))))
    }

    async fn discard(&self, txn: TxnId) -> Result<(), ResourceError> {
        if self.try_end(txn, false).await? == Some(true) {
            self.server.judge.count("discarded");
        }
        Ok(())
    }

    /// No simulated server loses work.
    async fn report_lost(&self, txn: TxnId) {
        let name = &self.server.name;
        let violation = anyhow!("{name} reports that the work of {txn} is lost");
        self.server.judge.report(violation);
    }

    async fn forget(&self, over: &HorizonNotice) -> Result<(), ResourceError> {
        let over = over.clone();
        let delete = move |server: &Server| {
            let store = &mut server.lock().carried;
            store.votes.retain(|txn, _| !over.is_over(*txn));
        };
        self.ask(Statement::Other, delete).await
    }
}

impl fmt::Debug for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the holder of {}", self.server.name)
    }
}

impl Resource for Carrying {
    fn undoes_unvoted(&self) -> bool {
        true
    }

    /// The replicas make offers only for this kind.
    fn kind(&self) -> ParticipantKind {
        ParticipantKind {
            name: "mariadb".into(),
            awaited: true,
            prepare: "PREPARE '{txn}'".into(),
        }
    }

    fn holds_journal(&self) -> bool {
        true
    }

    fn carrier(&self) -> Option<Arc<dyn Carrier>> {
        Some(self.holder.clone())
    }

    async fn has_committed(&self, txn: TxnId) -> Result<Option<bool>, ResourceError> {
        if !self.holder.live.lock().contains(&txn) {
            return self.usual.has_committed(txn).await;
        }
        let read = move |server: &Server| Some(server.lock().carried.committed.contains(&txn));
        self.holder.ask(Statement::Other, read).await
    }

    async fn recover(&self, live: Vec<Recovered>) -> Result<Option<Write>, ResourceError> {
        let mut usual = Vec::new();
        for one in live {
            let note = self.journal.note(one.branch.txn);
            match note.map_err(ResourceError::new)?.as_deref() {
                Some(NOTE) => _ = self.holder.live.lock().insert(one.branch.txn),
                _ => usual.push(one),
            }
        }
        self.usual.recover(usual).await
    }

    /// A request for an application's work comes here only if a takeover has found none.
    async fn prepare(&self, branch: BranchId, work: Payload) -> Result<Prepared, Refusal> {
        if work.starts_with(b"{") {
            return Err(Refusal::new("not-prepared", "nothing is prepared"));
        }
        let vote = self.usual.prepare(branch, work).await;
        // Some votes come when the holder has given them up, and has turned to the carried content.
        if self.holder.server.lock().random.random_bool(0.3) {
            let millis = self.holder.server.lock().random.random_range(0..3000);
            sleep(Duration::from_millis(millis)).await;
        }
        vote
    }

    async fn commit(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        match self.holder.end(txn, true).await {
            Some(is_own) => Ok(is_own.then(Write::proven)),
            None => self.usual.commit(txn).await,
        }
    }

    async fn abort(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        match self.holder.end(txn, false).await {
            Some(_) => Ok(None),
            None => self.usual.abort(txn).await,
        }
    }

    async fn release(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        self.usual.release(txn).await
    }
}
