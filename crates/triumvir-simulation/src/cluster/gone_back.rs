//! All replicas start on images of their machines, or on empty directories. Applications abort every transaction that
//! they have begun, as they do after a crash. At last the operator restores the cluster.

use std::time::Duration;

use anyhow::ensure;
use futures::future::join_all;
use rand::RngExt as _;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use triumvir_client::{Client, Mode, Outcome, TxnId, draw_txn, put};

use super::Cluster;
use super::split::commit_at_all;
use crate::disk::{End, Folder};
use crate::node::Node;
use crate::verdict;

/// For how long clients send transactions. The images are taken in the first half.
const LOAD: Duration = Duration::from_millis(1200);
/// For how long a participant is down at most. A leader that has just started waits longer than that.
const DOWN: Duration = Duration::from_secs(3);
/// For how long the wrong cluster can answer.
const WRONG: Duration = Duration::from_secs(8);

impl Cluster {
    /// Simulates this with `count` transactions. Returns how they ended.
    ///
    /// # Errors
    ///
    /// A commit is contradicted, a participant joins the new cluster, or the restore cannot be closed.
    pub(super) fn go_back(&mut self, count: u32) -> anyhow::Result<String> {
        let access = self.access();
        let client = Client::builder().replicas(access.replicas).timeout(WRONG);
        let client = client.build()?;
        let ready = commit_at_all(client.clone(), access.participants.clone());
        let ready = self.clients.spawn(ready);
        self.run_until("the cluster is ready", || ready.is_finished())?;
        let judge = self.judge.clone();
        self.run_until("the cluster has an id", || judge.is_founded())?;
        // No replica counts: the wrong cluster may record what it tells nobody.
        self.judge.split(self.nodes.len());

        let (began, is_empty) = (self.now, self.random.random_bool(0.4));
        let txns = self.send(&client, &access.participants, count);
        let copied = began + LOAD.mul_f64(self.random.random_range(0.0..0.5));
        self.run_to(copied)?;
        let images: Vec<_> = self.nodes.iter().map(Node::image).collect();
        self.backup = self.nodes[0].last_state()?.filter(|_| self.random.random());
        self.run_to(began + LOAD)?;
        for (node, image) in self.nodes.iter_mut().zip(images) {
            if node.is_replica() {
                node.end(End::Killed, self.now);
                node.change_folder(if is_empty { Folder::new() } else { image });
            } else if self.random.random() {
                node.end(
                    End::PowerLost,
                    self.now + DOWN.mul_f64(self.random.random()),
                );
            }
        }
        let txns = txns.into_iter().map(|(txn, call)| {
            call.abort();
            txn
        });
        let txns: Vec<_> = txns.collect();
        self.abort_all(&client, &txns)?;
        if is_empty {
            self.discard_new_cluster()?;
        }

        self.lose_cluster(self.now)?;
        let restore = self.replacement.take();
        let is_closed = || restore.as_ref().is_some_and(JoinHandle::is_finished);
        self.run_until("the restore is closed", is_closed)?;
        self.abort_all(&client, &txns)?;
        verdict::check_no_panic()?;
        let how = if is_empty { "empty" } else { "old" };
        Ok(format!("{how} directories: {}", self.judge.agreement()?))
    }

    /// Begins transactions. Only three-phase ones end without an operator.
    fn send(
        &mut self,
        client: &Client,
        names: &[String],
        count: u32,
    ) -> Vec<(TxnId, JoinHandle<()>)> {
        let begin = |number| {
            let txn = draw_txn();
            let transaction = client.transaction().fresh_id(txn).mode(Mode::ThreePhase);
            let write =
                |all: triumvir_client::Transaction, name| all.at(name, put(txn.to_string(), 1));
            let transaction = names.iter().fold(transaction, write);
            let call = self.clients.spawn(async move {
                sleep(LOAD * number / count).await;
                drop(transaction.commit().await);
            });
            (txn, call)
        };
        (0..count).map(begin).collect()
    }

    fn abort_all(&mut self, client: &Client, txns: &[TxnId]) -> anyhow::Result<()> {
        let (client, txns) = (client.clone(), txns.to_vec());
        let calls = async move { join_all(txns.iter().map(|txn| client.abort(*txn))).await };
        let calls = self.clients.spawn(calls);
        self.run_until("the aborts are answered", || calls.is_finished())?;
        for report in self.clients.block_on(calls)?.into_iter().flatten() {
            let is_aborted = matches!(report.outcome, Some(Outcome::Aborted(_)));
            let txn = report.txn;
            ensure!(
                !(is_aborted && self.judge.is_committed(txn)),
                "{txn} is committed, but a client was told that it is aborted"
            );
        }
        Ok(())
    }

    /// The operator deletes the cluster that the empty replicas have formed.
    fn discard_new_cluster(&mut self) -> anyhow::Result<()> {
        self.run_to(self.now + DOWN)?;
        for node in self.nodes.iter_mut().filter(|node| node.is_replica()) {
            let joined = node.last_state()?.map_or(0, |new| new.participants().len());
            ensure!(
                joined == 0,
                "{joined} participants have joined a new cluster"
            );
            node.end(End::Killed, self.now);
            node.change_folder(Folder::new());
        }
        Ok(())
    }
}
