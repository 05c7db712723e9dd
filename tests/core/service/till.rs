//! A till: the payments are in a service over HTTP, the orders are in a key-value store.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use serde_json::json;
use tempfile::TempDir;
use tokio::process::Command;
use tokio::task::JoinHandle;
use triumvir_client::{CommitError, Committed, Transaction, TxnId, put, request};
use triumvir_testkit::{Cluster, PortLease, Process, ProcessGroup, ProcessName, get};
use triumvir_tests::{Setup, System, wait};

pub(crate) const PAYMENTS: &str = "payments";
pub(crate) const SECRET: &str = "whsec_MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";

/// The process of the adapter.
pub(crate) fn adapter() -> ProcessName {
    ProcessName::participant(PAYMENTS)
}

/// The service's process. After it was killed it can be started again.
pub(crate) struct Service {
    process: Option<Process>,
    group: ProcessGroup,
    port: PortLease,
    arguments: Vec<String>,
    secret: String,
    folder: TempDir,
}

impl Service {
    pub(crate) async fn start(arguments: &[&str], secret: &str) -> anyhow::Result<Self> {
        let folder = tempfile::tempdir()?;
        let write = |name, text| std::fs::write(folder.path().join(name), text);
        let example = triumvir_tests::path("docs/examples/python/payments.py");
        std::fs::copy(example, folder.path().join("payments.py"))?;
        write("observed.py", include_str!("observed.py"))?;
        let mut service = Self {
            process: None,
            group: ProcessGroup::new()?,
            port: PortLease::take()?,
            arguments: arguments.iter().map(ToString::to_string).collect(),
            secret: secret.to_owned(),
            folder,
        };
        service.restart()?;
        wait("the service to listen", async || Ok(service.calls().await)).await?;
        Ok(service)
    }

    /// `user` is empty, or ends with `@`.
    pub(crate) fn url(&self, user: &str) -> String {
        format!("http://{user}{}/triumvir", self.port.address())
    }

    pub(crate) fn restart(&mut self) -> anyhow::Result<()> {
        let mut command = Command::new("python3");
        let port = self.port.address().port().to_string();
        command.args(["observed.py", &port]).args(&self.arguments);
        command.current_dir(self.folder.path());
        command.env("TRIUMVIR_SECRET", &self.secret);
        let log = self.folder.path().join("log");
        self.process = Some(Process::spawn(&mut command, &self.group, &log)?);
        Ok(())
    }

    pub(crate) async fn kill(&mut self) -> anyhow::Result<()> {
        let mut process = self.process.take().context("it runs")?;
        process.signal(nix::sys::signal::Signal::SIGKILL)?;
        process.wait().await?;
        Ok(())
    }

    pub(crate) fn signal(&self, signal: nix::sys::signal::Signal) -> anyhow::Result<()> {
        Ok(self.process.as_ref().context("it runs")?.signal(signal)?)
    }

    pub(crate) async fn get(&self, path: &str) -> anyhow::Result<serde_json::Value> {
        let answer = get(self.port.address(), path).await?;
        Ok(serde_json::from_str(&answer.body)?)
    }

    /// The calls for each transaction, and their statuses, in their order.
    pub(crate) async fn calls(&self) -> anyhow::Result<BTreeMap<String, Vec<(String, u16)>>> {
        let all: Vec<(String, String, u16)> = serde_json::from_value(self.get("/calls").await?)?;
        let mut calls: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (reservation, call, status) in all {
            let (txn, _) = reservation.split_once('/').context("no participant")?;
            calls
                .entry(txn.to_owned())
                .or_default()
                .push((call, status));
        }
        Ok(calls)
    }
}

/// A cluster that has the service as a participant.
pub(crate) struct Till {
    pub(crate) system: System,
    pub(crate) service: Service,
}

impl Till {
    pub(crate) async fn open(setup: Setup) -> anyhow::Result<Self> {
        Self::open_with(setup, Service::start(&[], SECRET).await?).await
    }

    pub(crate) async fn open_with(setup: Setup, service: Service) -> anyhow::Result<Self> {
        Self::open_as("", setup, service).await
    }

    /// With this user in the URL of the service.
    pub(crate) async fn open_as(
        user: &str,
        setup: Setup,
        service: Service,
    ) -> anyhow::Result<Self> {
        let setup = setup
            .database(PAYMENTS, service.url(user))
            .environment("TRIUMVIR_SECRET", SECRET);
        let system = System::start_with(setup).await?;
        Ok(Self { system, service })
    }

    /// An order that Ann pays.
    pub(crate) fn order(&self, txn: TxnId, amount: u32) -> Transaction {
        let transaction = self.system.client.transaction().id(txn);
        let pay = request(json!({"account": "ann", "amount": amount}));
        transaction
            .at("orders", put(txn.to_string(), "one book"))
            .at(PAYMENTS, pay)
    }

    /// Asks the cluster to commit an order for 20, in the background.
    pub(crate) fn begin(&self, txn: TxnId) -> JoinHandle<Result<Committed, CommitError>> {
        tokio::spawn(self.order(txn, 20).commit())
    }

    /// Waits until the service has ended every transaction, and checks that the order `txn` for 20, the only
    /// one, is applied once at both participants, or at neither. Also checks the order of all calls.
    pub(crate) async fn check(&mut self, txn: TxnId, applied: bool) -> anyhow::Result<()> {
        let last = if applied { "commit" } else { "abort" };
        let Self { system, service } = self;
        let probe = async |_: &mut Cluster| {
            let calls = service.calls().await.map_err(|error| error.to_string())?;
            let ended = |calls: &Vec<(String, u16)>| calls.last() == Some(&(last.to_owned(), 200));
            match calls.get(&txn.to_string()).is_some_and(ended) {
                true => Ok(()),
                false => Err(format!("{calls:?}")),
            }
        };
        let waited_for = format!("the service to {last}");
        system.cluster.wait_until(&waited_for, probe).await?;
        let order = system.value("orders", &txn.to_string()).await?;
        let paid = service.get("/accounts/ann").await?;
        ensure!(
            order.is_some() == applied && paid == json!(if applied { 20 } else { 0 }),
            "applied: {applied}, but orders has {order:?}, and Ann paid {paid}"
        );
        self.check_calls().await
    }

    /// Checks what the service may rely on: `prepare` comes first, and nothing else after its end. Only what
    /// was prepared is committed.
    pub(crate) async fn check_calls(&self) -> anyhow::Result<()> {
        for (txn, calls) in self.service.calls().await? {
            let names: Vec<_> = calls.iter().map(|(call, _)| call.as_str()).collect();
            let mut kinds = names.clone();
            kinds.dedup();
            ensure!(
                matches!(
                    kinds[..],
                    ["prepare"] | ["prepare", "commit"] | ["prepare", "abort"]
                ),
                "{txn}: {calls:?}"
            );
            let is_prepared = calls.contains(&("prepare".to_owned(), 200));
            ensure!(
                is_prepared || !names.contains(&"commit"),
                "{txn}: {calls:?}"
            );
        }
        Ok(())
    }
}
