//! Requests that must be refused: invalid requests, requests of other clusters, and garbage. Every
//! refusal has a stable code and states correctly whether the transaction was applied. The
//! processes keep running, and afterwards the cluster still commits.

mod commands;
mod garbage;
mod requests;
mod wrong_cluster;

use triumvir_client::TxnId;
use triumvir_testkit::Cluster;
use triumvir_tests::{System, replicas};
use triumvir_wire::ids;

/// An id from the year 2001, below every horizon.
const ANCIENT: TxnId = TxnId::from_u128(0x00e8_d4a5_1000_7000_8000_0000_0000_0001);
/// An id from the year 2100.
const FAR_AHEAD: TxnId = TxnId::from_u128(0x03bb_2cc3_d800_7000_8000_0000_0000_0001);

/// Waits until the horizon of every replica covers [`ANCIENT`].
async fn horizon_moves(system: &mut System) -> anyhow::Result<()> {
    let probe = async |cluster: &mut Cluster| {
        for process in replicas() {
            let status = cluster.status(&process).await.map_err(|e| e.to_string())?;
            let horizon = ids::horizon("horizon", &status.horizon).map_err(|e| e.to_string())?;
            if !horizon.covers(ANCIENT) {
                return Err(format!("{process}: the horizon is {horizon:?}"));
            }
        }
        Ok(())
    };
    let waited_for = "the horizon to move";
    Ok(system.cluster.wait_until(waited_for, probe).await?)
}
