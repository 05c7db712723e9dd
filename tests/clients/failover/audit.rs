//! Compares the primary with what the programs, the sagas and the broker were told.

use anyhow::ensure;
use triumvir_client::{Code, SagaState};
use triumvir_tests::wait;

use super::scenario::Scenario;
use crate::brokers::nats::Shop;

fn count(all: &[String], name: &str) -> usize {
    all.iter().filter(|one| *one == name).count()
}

impl Scenario {
    /// `outbox` has the names of the transactions with rows of the outbox, and whether each is committed.
    pub(crate) async fn audit(&self, outbox: &[(&str, bool)]) -> anyhow::Result<()> {
        self.wait_none(match self.pair.is_postgres() {
            true => "select gid from pg_prepared_xacts",
            false => "xa recover",
        })
        .await?;
        let orders = self.pair.sql("orders", "select name from effects").await?;
        let stock = self.pair.sql("stock", "select name from effects").await?;
        let mut wrong = self.audit_outbox(&orders, outbox).await?;
        for (name, told) in &self.told {
            let is_single = name.contains("single") || name.contains("one-phase");
            let whole = [1, usize::from(!is_single)];
            let found = [count(&orders, name), count(&stock, name)];
            let is_right = match &**told {
                "committed" | "already" => found == whole,
                "unknown" => found == whole || found == [0, 0],
                _ => found == [0, 0],
            };
            wrong.extend(
                (!is_right).then(|| format!("{name} was told {told}, and has {found:?} rows")),
            );
        }
        for name in &self.sagas {
            let saga = self.system.client.sagas().describe(name).await?;
            let (_, key) = name.split_once('/').unwrap_or_default();
            let found = (
                saga.state(),
                count(&orders, key),
                count(&orders, &format!("undo {key}")),
            );
            let right = match &*saga.input {
                "true" => (SagaState::Done, 1, 0),
                _ => (SagaState::Undone, 1, 1),
            };
            wrong.extend(
                (found != right)
                    .then(|| format!("{name} with its steps and compensations: {found:?}")),
            );
        }
        ensure!(wrong.is_empty(), "{wrong:#?}");
        Ok(())
    }

    async fn audit_outbox(
        &self,
        orders: &[String],
        outbox: &[(&str, bool)],
    ) -> anyhow::Result<Vec<String>> {
        let (mut wrong, Some(broker)) = (Vec::new(), &self.broker) else {
            return Ok(Vec::new());
        };
        self.wait_none("select part from triumvir_outbox").await?;
        self.system.wait_none_listed("events").await?;
        let stored = Shop::stored(&broker.url()).await?.into_iter();
        let stored: Vec<_> = stored.map(|(_, data)| data).collect();
        for &(time, is_committed) in outbox {
            let mut found = vec![count(orders, time), count(&stored, time)];
            for kind in ["started", "signalled"] {
                found.push(
                    match self
                        .system
                        .client
                        .sagas()
                        .describe(&format!("{kind}/{time}"))
                        .await
                    {
                        Err(failure) if failure.code == Code::UnknownSaga => 0,
                        saga => usize::from(saga?.state() != SagaState::Starting),
                    },
                );
            }
            let is_right = found == [usize::from(is_committed); 4];
            wrong.extend(
                (!is_right)
                    .then(|| format!("{time}: the row, message, start and signal are {found:?}")),
            );
        }
        Ok(wrong)
    }

    pub(crate) async fn wait_none(&self, query: &str) -> anyhow::Result<()> {
        wait(&format!("no rows of `{query}`"), async || {
            let found = self.pair.sql("orders", query).await?;
            Ok(found.is_empty().then_some(()).ok_or(found))
        })
        .await
    }
}
