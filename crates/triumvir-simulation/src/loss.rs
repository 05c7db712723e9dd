//! A cluster loses its replicas for good, and a new one begins with what is left, as docs/run/disasters.md says.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context as _;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use triumvir_replica::recovery::{LastState, NewReplica};
use triumvir_replica::{Config, InitialCluster};

use crate::disk::{End, Folder};
use crate::host;
use crate::node::{Node, Program, runtime};

/// How far the clocks of the lost cluster can have been ahead.
pub(crate) const IDS_AHEAD: Duration = Duration::from_secs(1);
/// The first replica after a loss of which nothing is left. All lower ids count as used.
pub(crate) const AFTER_NOTHING: u64 = 101;

/// Ends all replicas, and restores the cluster from a minority, from the `backup`, or from nothing. `last_replica` is
/// the highest id that was ever used. Returns the settings of the new replicas. The first one is the cluster.
///
/// # Errors
///
/// It cannot be restored.
pub(crate) fn lose_cluster(
    nodes: &mut [Node],
    backup: Option<LastState>,
    starts: Duration,
    last_replica: &mut u64,
    random: &mut StdRng,
) -> anyhow::Result<Vec<Config>> {
    let mut replicas: Vec<_> = nodes.iter_mut().filter(|node| node.is_replica()).collect();
    replicas
        .iter_mut()
        .for_each(|node| node.end(End::Killed, starts));
    replicas.shuffle(random);
    let left = random.random_range(0..=replicas.len() / 2);
    let mut states = Vec::from_iter(backup.filter(|_| random.random()));
    for node in &replicas[..left] {
        states.extend(node.last_state()?);
    }
    let newest = states.into_iter().max_by_key(LastState::position);
    if newest.is_none() {
        *last_replica = (AFTER_NOTHING - 1).max(*last_replica);
    }
    let mut founder = Some(newest);
    let mut members = BTreeMap::new();
    let mut configs = Vec::new();
    for node in replicas {
        let Program::Replica(config) = &mut node.program else {
            continue;
        };
        *last_replica += 1;
        config.replica = *last_replica;
        members.insert(config.replica, config.listen.to_string());
        config.initial_cluster = InitialCluster::new(members.clone()).context("the new members")?;
        config.join = founder.is_none();
        let config = config.clone();
        let folder = match founder.take() {
            Some(newest) => restored(newest, &config, IDS_AHEAD)?,
            None => Folder::new(),
        };
        node.change_folder(folder);
        configs.push(config);
    }
    Ok(configs)
}

/// Restores the cluster as the replica `spare`, and starts it. The former replicas are left alone.
///
/// # Errors
///
/// It cannot be restored.
pub(crate) fn restore_beside(
    spare: &mut Node,
    state: Option<LastState>,
    ids_ahead: Duration,
) -> anyhow::Result<()> {
    if let Program::Replica(config) = &spare.program {
        spare.change_folder(restored(state, config, ids_ahead)?);
        spare.end(End::Killed, Duration::ZERO);
    }
    Ok(())
}

/// The folder of the first replica.
fn restored(
    state: Option<LastState>,
    config: &Config,
    ids_ahead: Duration,
) -> anyhow::Result<Folder> {
    let state = state.unwrap_or_else(|| LastState::nothing(config.cluster.clone()));
    let new = NewReplica {
        replica: config.replica,
        address: config.listen.to_string(),
        data: config.data.clone(),
        ids_ahead,
        by: "the operator".to_owned(),
    };
    host::set_ahead(0);
    let folder = Folder::new();
    let (database, steps) = folder.open()?;
    let runtime = runtime();
    let restored = runtime.spawn(async move { state.restore_on(database, &new).await });
    while !restored.is_finished() {
        runtime.block_on(tokio::task::yield_now());
        if steps.is_due() {
            steps.write_batch();
        }
    }
    runtime.block_on(restored)??;
    while steps.is_due() {
        steps.write_batch();
    }
    drop(runtime);
    steps.stop();
    Ok(folder)
}
