//! The operator takes a cluster for lost and restores it, but it still runs. Its messages are held up, one participant
//! may not reach the new cluster, and the operator decides by the toss of a coin.
//!
//! No process crashes here: *Known limits* in docs/internals/protocol.md says what a decision could contradict then.

use std::time::Duration;

use futures::future::join_all;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::sleep;
use triumvir_client::{Client, Mode, get, put};

use super::Cluster;
use crate::disk::End;
use crate::loss::{IDS_AHEAD, restore_beside};
use crate::post::Weather;
use crate::setup::spare_address;
use crate::{moody, operator, verdict};

/// For how long clients send transactions. The restore is in the middle of this time.
const LOAD: Duration = Duration::from_millis(400);
/// For how long messages are held up. That is enough to join the new cluster, and for the first decisions.
const JAM: Duration = Duration::from_millis(3000);
/// How long it takes until the messages have had their effect.
const EFFECT: Duration = Duration::from_millis(600);

impl Cluster {
    /// Simulates this with `count` transactions. Returns how they ended.
    ///
    /// # Errors
    ///
    /// Participants disagree, with each other or with the operator, or the restore cannot be closed.
    pub(super) fn split(&mut self, count: u32) -> anyhow::Result<String> {
        let mut access = self.access();
        access.replicas.pop();
        let spare = self.nodes.len() - 1;
        self.nodes[spare].end(End::Killed, Duration::MAX);
        let client = Client::builder().replicas(access.replicas).build()?;
        let ready = commit_at_all(client.clone(), access.participants.clone());
        let ready = self.clients.spawn(ready);
        self.run_until("the cluster is ready", || ready.is_finished())?;

        let until = self.now + JAM;
        self.calm = Weather::Jam(until);
        let random = StdRng::from_rng(&mut self.random);
        let load = send(client, access.participants, count, random);
        self.clients.spawn(load);
        self.run_to(self.now + LOAD / 2)?;
        let is_too_early = self.random.random_bool(0.25);
        if is_too_early && self.random.random() {
            moody::stall_until(until);
        }
        let ahead = IDS_AHEAD * u32::from(!is_too_early);
        let state = self.nodes[0].last_state()?.filter(|_| self.random.random());
        self.judge.split(spare);
        restore_beside(&mut self.nodes[spare], state, ahead)?;
        if self.random.random_bool(0.6) {
            self.network.cut(spare - 1, spare, until + EFFECT);
        }
        let client = Client::builder().replicas([spare_address().to_string()]);
        let random = StdRng::from_rng(&mut self.random);
        let closed = self.clients.spawn(operator::toss(client.build()?, random));
        self.run_to(until)?;
        self.calm = Weather::Fine;
        self.run_to(until + EFFECT)?;
        let former = self.nodes[..spare]
            .iter_mut()
            .filter(|node| node.is_replica());
        former.for_each(|node| node.end(End::Killed, Duration::MAX));
        // Otherwise participants can refuse to join, and the operator has to restore again.
        if !is_too_early {
            self.run_until("the restore is closed", || closed.is_finished())?;
        }
        verdict::check_no_panic()?;
        self.judge.agreement()
    }
}

pub(super) async fn commit_at_all(client: Client, participants: Vec<String>) {
    let commit = || {
        let names = participants.iter();
        let all = names.fold(client.transaction(), |all, name| {
            all.at(name, put("ready", 1))
        });
        all.commit()
    };
    while commit().await.is_err() {
        sleep(LOAD).await;
    }
}

/// Sends transactions of both modes to the old cluster. Its answers do not count: the operator has given them up.
async fn send(client: Client, participants: Vec<String>, count: u32, mut random: StdRng) {
    let commits = (0..count).map(|number| {
        let mode = [Mode::TwoPhase, Mode::ThreePhase][random.random_range(0..2)];
        let (mut transaction, key) = (client.transaction().mode(mode), number.to_string());
        for name in &participants {
            transaction = match random.random_range(0..6) {
                0 => transaction,
                1 | 2 => transaction.at(name, get(&key)),
                _ => transaction.at(name, put(&key, 1)),
            };
        }
        async move {
            sleep(LOAD * number / count).await;
            transaction.commit().await
        }
    });
    join_all(commits).await;
}
