//! The steps of an order, and the processes that run them.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, bail};
use futures::future::select_all;
use nix::sys::signal::Signal;
use serde_json::Value;
use tokio::process::Command;
use triumvir_client::{Client, Credentials, SagaPlan, SagaStep, StepAttempt, StepError, delete};
use triumvir_testkit::{Cluster, Process, ProcessGroup, remove_settings};

use super::KIND;
use crate::demo::contents::Store;
use crate::demo::orders::Order;
use crate::demo::storage::Storage::KeyValues;

/// The attempts of a killed worker go to another one after this time.
const TIMEOUT: Duration = Duration::from_secs(2);
/// One of so many orders cannot be shipped.
const UNDELIVERABLE: u32 = 10;

/// What a worker process does: runs `count` attempts at a time, until it is killed.
///
/// # Errors
///
/// The cluster refuses the worker.
pub(in crate::demo) async fn work<T>(replicas: &str, tls: &str, count: u16) -> anyhow::Result<T> {
    let client = Client::builder().replicas(replicas.split(','));
    let client = client.credentials(Credentials::load(tls)?).build()?;
    let steps = [
        SagaStep::step("reserve").undo(),
        SagaStep::step("charge").undo(),
        SagaStep::call("ship").pivot(),
    ];
    let plan = SagaPlan::new(KIND, steps.map(|step| step.timeout(TIMEOUT)));
    let loops = (0..count).map(|_| Box::pin(client.sagas().work(&plan, run)));
    Err(select_all(loops).await.0.into())
}

/// Stock and balances would be wrong if a step or a compensation happened twice.
async fn run(step: StepAttempt) -> Result<Value, StepError> {
    let order: Order = serde_json::from_value(step.input.clone())?;
    let sign = if step.undo { -1 } else { 1 };
    match step.step.as_str() {
        "reserve" => {
            let row = match step.undo {
                false => KeyValues.write(order.row, &order),
                true => delete(order.row.to_string()).into(),
            };
            step.at(Store::Orders.name(), row);
            let items = KeyValues.take(order.product(), sign * order.quantity);
            step.at(Store::Inventory.name(), items);
        }
        "charge" => {
            let amount = KeyValues.charge(&order.customer, sign * order.cents);
            step.at(Store::Payments.name(), amount);
        }
        _ if order.row.is_multiple_of(UNDELIVERABLE) => {
            return Err(StepError::Refused("the parcel cannot be delivered".into()));
        }
        _ => {}
    }
    Ok(Value::Null)
}

/// Two worker processes. They end when this is dropped.
pub(in crate::demo) struct Workers {
    command: Command,
    log: PathBuf,
    processes: Vec<Process>,
    group: ProcessGroup,
}

impl Workers {
    /// Starts the processes. Together they run an attempt for each of the `clients`.
    pub(in crate::demo) fn start(cluster: &Cluster, clients: u16) -> anyhow::Result<Self> {
        let [_, replicas, _, tls] = &cluster.command_options()?[..] else {
            bail!("the cluster has no certificate for the workers");
        };
        let mut command = Command::new(std::env::current_exe().context("finding the binary")?);
        remove_settings(&mut command, &[]);
        command.args(["demo", "--worker", replicas, tls]);
        command.args(["--clients", &clients.div_ceil(2).to_string()]);
        let mut workers = Self {
            command,
            log: cluster.folder().join("workers.log"),
            processes: Vec::new(),
            group: ProcessGroup::new()?,
        };
        workers.add()?;
        workers.add()?;
        Ok(workers)
    }

    /// Starts one more.
    pub(in crate::demo) fn add(&mut self) -> anyhow::Result<()> {
        let process = Process::spawn(&mut self.command, &self.group, &self.log);
        self.processes.push(process.context("starting a worker")?);
        Ok(())
    }

    /// Kills one with SIGKILL.
    pub(in crate::demo) async fn kill(&mut self) -> anyhow::Result<()> {
        let mut process = self.processes.pop().context("no worker runs")?;
        process.signal(Signal::SIGKILL)?;
        process.wait().await?;
        Ok(())
    }
}
