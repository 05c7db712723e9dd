//! The shipped recovery of adapters, in the database of the first outside resource and in another one.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;
use triumvir_adapter::Cluster;
use triumvir_adapter::outside::{self, Scan, Store, Xid};
use triumvir_client::Failure;
use triumvir_protocol::Decision;
use triumvir_wire::ids;
use triumvir_wire::v1::{self, OutsideVerdict};

use super::{AGAIN, Application, Branch, NAMES};

const NAME: &str = NAMES[0];
const IDENTITY: &str = "first";

/// They stop when this is dropped.
pub(super) struct Adapters {
    application: Arc<Application>,
    _tasks: JoinSet<()>,
}

struct Database {
    application: Arc<Application>,
    cluster: Cluster,
    has_resource: bool,
}

impl Adapters {
    /// That of the first resource starts `late`.
    pub(super) fn start(application: &Arc<Application>, late: Duration) -> Self {
        let mut tasks = JoinSet::new();
        for (participant, has_resource) in [("first", true), ("other", false)] {
            let database = Arc::new(Database {
                application: application.clone(),
                cluster: Cluster::new(application.client.clone(), "", participant),
                has_resource,
            });
            tasks.spawn(async move {
                sleep(late * u32::from(has_resource)).await;
                outside::recover(Arc::downgrade(&database)).await;
            });
        }
        let client = application.client.clone();
        tasks.spawn(async move {
            let introduction = v1::OutsideIntroduction {
                name: NAME.to_owned(),
                identity: IDENTITY.to_owned(),
                delay_millis: 100,
                ..v1::OutsideIntroduction::default()
            };
            loop {
                let _ = client.outside().introduce(introduction.clone()).await;
                sleep(AGAIN).await;
            }
        });
        Self {
            application: application.clone(),
            _tasks: tasks,
        }
    }

    /// Returns when the adapters have left only what needs an operator.
    pub(super) async fn finish(self) {
        while self.is_done().await != Ok(true) {
            sleep(AGAIN).await;
        }
    }

    async fn is_done(&self) -> Result<bool, Failure> {
        let application = &self.application;
        let left = application.scan(NAME).into_keys().map(ids::txn_bytes);
        let resolved = application.client.outside().resolve(v1::ResolveRequest {
            name: NAME.to_owned(),
            txns: left.collect(),
            ..v1::ResolveRequest::default()
        });
        let is_stuck = |one| matches!(one, OutsideVerdict::Confirmed | OutsideVerdict::Lost);
        Ok(resolved.await?.verdicts().all(is_stuck) && application.owed(NAME).await?.is_empty())
    }
}

impl Store for Database {
    fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    async fn scan(&self) -> anyhow::Result<Scan> {
        let branch = |txn| outside::Branch {
            xid: Xid {
                // Every cluster's id begins with this.
                cluster: String::new(),
                resource: NAME.to_owned(),
                txn,
                connection: None,
            },
            name: String::new(),
            role: String::new(),
            connection: None,
        };
        let all = self.application.scan(NAME).into_keys();
        let seems_first = self.has_resource || self.application.breaks(crate::ANY_DATABASE);
        Ok(Scan {
            identity: if seems_first { IDENTITY } else { "other" }.to_owned(),
            branches: all.filter(|_| self.has_resource).map(branch).collect(),
        })
    }

    async fn finish(&self, branch: &outside::Branch, decision: Decision) -> anyhow::Result<()> {
        let ended = Branch::Ended(match decision {
            Decision::Commit => v1::Decision::Commit,
            Decision::Abort => v1::Decision::Abort,
        });
        let was_prepared = self.application.finish(branch.xid.txn, NAME, ended);
        anyhow::ensure!(was_prepared, "it is not prepared");
        Ok(())
    }

    fn statement(&self, _: &outside::Branch, decision: Decision) -> String {
        format!("{decision:?}")
    }
}
