//! A run without a command line, on a cluster that the caller breaks. For simulations.

use std::path::Path;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;
use triumvir_terminal::failure::Failure;
use triumvir_terminal::output::{Format, Output};

use crate::command::RunArgs;
use crate::history::{History, Record, Recorder};
use crate::run::Stage;
use crate::store::Store;
use crate::target::{Access, Target};
use crate::workload::Workloads;

/// A run whose data is created.
#[derive(Debug)]
pub struct Watch {
    args: RunArgs,
    seed: u64,
    target: Target,
    workloads: Workloads,
    store: Store,
}

impl Watch {
    /// Creates the data of a run. It will send `rate` transactions in a second for this `time`.
    ///
    /// # Errors
    ///
    /// The cluster is not healthy.
    pub fn prepare(
        access: Access,
        seed: u64,
        time: Duration,
        rate: u32,
    ) -> BoxFuture<'static, Result<Self, Failure>> {
        Box::pin(Self::create(access, seed, time, rate))
    }

    async fn create(access: Access, seed: u64, time: Duration, rate: u32) -> Result<Self, Failure> {
        let target = Target::find(access, Duration::from_secs(5)).await?;
        let names = target.participants.iter();
        let workloads = Workloads::new(names.map(|one| one.name.clone()).collect(), Vec::new());
        let store = Store::new(&target, "watched");
        store.create(&workloads.initial()).await?;
        // Otherwise all clients would wait for this while the caller breaks the cluster.
        let lists = store.create_lists(&Workloads::lists(0)).await;
        lists.map_err(|error| Failure::of(&error.into()))?;
        workloads.use_lists(0);
        let args = RunArgs::watch(time, rate);
        Ok(Self {
            args,
            seed,
            target,
            workloads,
            store,
        })
    }

    /// Runs the transactions, waits until all are over, and returns what happened. Writes to `folder` meanwhile.
    ///
    /// # Errors
    ///
    /// The history cannot be written.
    pub fn run(self, folder: &Path, has_sagas: bool) -> BoxFuture<'_, anyhow::Result<History>> {
        Box::pin(self.record(folder, has_sagas))
    }

    async fn record(self, folder: &Path, has_sagas: bool) -> anyhow::Result<History> {
        let stage = Stage {
            args: &self.args,
            target: &self.target,
            local: None,
            name: "watched",
            folder,
            interrupted: &CancellationToken::new(),
            output: &Output::new(Format::Table),
        };
        let recorder = Recorder::create(folder)?;
        recorder.write(&Record::Run(stage.settings(self.seed, &self.workloads)));
        let run = stage.transactions(
            self.seed,
            &self.store,
            &self.workloads,
            has_sagas,
            &recorder,
        );
        let (sent, _) = run.await;
        stage.look(&self.store, &sent, &recorder).await;
        recorder.flush()?;
        Ok(History::read(folder)?)
    }
}
