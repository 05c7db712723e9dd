//! After the last fault of some simulations, a part of the cluster stays away. The others must get on without it, as
//! *Non-blocking* and *Forgetting* in docs/internals/protocol.md promise.

use std::time::Duration;

use anyhow::ensure;
use rand::RngExt as _;

use super::Cluster;
use crate::copies::Copies;
use crate::disk::End;
use crate::node::{Node, waiting};
use crate::post::Weather;

/// How long the others may take. With the usual timers, participants need about 20 seconds to end everything.
const ABSENCE_MAX: Duration = Duration::from_secs(90);

impl Cluster {
    /// Keeps a part of the cluster away, or none.
    ///
    /// # Errors
    ///
    /// The others do not get on.
    pub(super) fn stay_away(&mut self) -> anyhow::Result<()> {
        match self.random.random_range(0..10) {
            _ if self.is_replacing() || self.loses_all || !self.lost.is_empty() => {}
            0..4 => self.without_replicas()?,
            4 if self.forgets => self.without_a_participant()?,
            // The last checks of the clients notice what does not end.
            5..8 => self.calm = Weather::NoPeers,
            _ => {}
        }
        Ok(())
    }

    /// The participants must end everything that they have prepared among themselves.
    fn without_replicas(&mut self) -> anyhow::Result<()> {
        // A participant that has just started does not know yet whether it may speak about what it has not stored.
        let all_run = |cluster: &Self| {
            cluster.nodes.iter().all(Node::is_registered)
                && cluster.copies.iter().all(Copies::is_registered)
        };
        if !all_run(self) {
            return Ok(());
        }
        self.without(Node::is_replica, |cluster| {
            let nodes = cluster
                .nodes
                .iter()
                .map(|node| (&node.name, node.waiting()));
            let copies = cluster.copies.iter().map(|copies| {
                let carried = copies.carried().map(|txn| format!("{txn}: carried work"));
                (&copies.config.name, waiting(copies.live()).or(carried))
            });
            let waiting = nodes.chain(copies).find_map(|(name, one)| {
                Some(format!("without replicas, {name} still waits for {}", one?))
            });
            waiting.filter(|_| all_run(cluster))
        })
    }

    /// The horizon must pass the transactions that wait for the participant.
    fn without_a_participant(&mut self) -> anyhow::Result<()> {
        self.nodes.iter_mut().for_each(|node| node.ahead = 0);
        let newest = self.judge.newest();
        let is_away = |node: &Node| node.name == "p1";
        self.without(is_away, |cluster| {
            let waits = !cluster.judge.horizon().covers(newest);
            waits.then(|| format!("without p1, the horizon does not pass {newest}"))
        })
    }

    /// Keeps processes away until nothing is `open` any more.
    fn without(
        &mut self,
        is_away: impl Fn(&Node) -> bool,
        open: impl Fn(&Self) -> Option<String>,
    ) -> anyhow::Result<()> {
        let away = self.nodes.iter_mut().filter(|node| is_away(node));
        away.for_each(|node| node.end(End::Killed, Duration::MAX));
        let until = self.now + ABSENCE_MAX;
        self.pass_a_moment()?;
        while let Some(open) = open(self) {
            ensure!(self.now < until, open);
            self.pass_a_moment()?;
        }
        let away = self.nodes.iter_mut().filter(|node| is_away(node));
        away.for_each(|node| node.end(End::Killed, self.now));
        Ok(())
    }
}
