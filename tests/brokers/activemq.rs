//! ActiveMQ Classic and Artemis: each message is in its queue exactly once, if and only if its transaction commits.
//!
//! A broker takes long to start, so each test has several scenarios.

mod connections;
mod crashes;
pub(crate) mod jms;
mod limits;
mod sending;

use anyhow::ensure;
use serde_json::{Value, json};
use triumvir_client::{CommitError, Transaction, TxnId, draw_txn, payload, put};
use triumvir_testkit::{ActiveMq, ActiveMqKind, ProcessName};
use triumvir_tests::{Setup, System, path, wait};

use self::jms::{Jms, Received};
use super::refused;

const JOBS: &str = "jobs";
const QUEUE: &str = "shop.orders";
const OTHER: &str = "shop.other";
const CONNECTED: &str = "connected to the message broker";

/// Starts a broker, with the settings of [`ActiveMq::start_with`], and its JMS client.
pub(crate) async fn broker(
    kind: ActiveMqKind,
    settings: &[(&str, &str)],
) -> anyhow::Result<(ActiveMq, Jms)> {
    let jars = path("target/jars").join(kind.name());
    let server = ActiveMq::start_with(kind, &jars, settings).await?;
    let jms = Jms::start(&server).await?;
    Ok((server, jms))
}

/// A broker, and a cluster with it as the participant `jobs`.
struct Shop {
    /// Declared before the server, so that it ends first.
    system: System,
    jms: Jms,
    server: ActiveMq,
}

impl Shop {
    async fn open(
        setup: Setup,
        (server, jms): (ActiveMq, Jms),
        url: String,
    ) -> anyhow::Result<Self> {
        let system = super::start(setup, JOBS, url).await?;
        Ok(Self {
            system,
            jms,
            server,
        })
    }

    fn is_classic(&self) -> bool {
        self.server.kind() == ActiveMqKind::Classic
    }

    /// Commits these messages.
    async fn publish(&self, messages: Value) -> anyhow::Result<TxnId> {
        commit(&self.system, JOBS, messages).await
    }

    /// Commits one text.
    async fn order(&self, to: &str, text: &str) -> anyhow::Result<TxnId> {
        self.publish(texts(to, &[text])).await
    }

    /// Checks that the next messages in a queue have exactly these texts. A later call would find a duplicate.
    async fn expect(&self, queue: &str, wanted: &[impl AsRef<str>]) -> anyhow::Result<()> {
        let received = self.jms.receive(queue, wanted.len()).await?;
        let wanted: Vec<_> = wanted.iter().map(AsRef::as_ref).collect();
        let found: Vec<_> = received.iter().map(text).collect();
        ensure!(found == wanted, "{queue} has {found:?}, not {wanted:?}");
        Ok(())
    }

    /// Checks that a participant refuses these messages for good. It does not wait for a slow broker, so it may be asked
    /// again.
    async fn expect_refusal(
        &self,
        participant: &str,
        messages: Value,
        reason: &str,
    ) -> anyhow::Result<()> {
        let refusal = wait("an answer of the broker", async || {
            let order = transaction(&self.system, participant, messages.clone());
            let refusal = refused(order.commit().await)?;
            Ok(if refusal.contains("does not answer") {
                Err(refusal)
            } else {
                Ok(refusal)
            })
        });
        let refusal = refusal.await?;
        ensure!(
            refusal.contains(reason) && !refusal.contains("unavailable"),
            "{refusal}"
        );
        Ok(())
    }

    /// Checks that messages flow, and that the queue has nothing else.
    async fn expect_no_more(&self, queue: &str) -> anyhow::Result<()> {
        self.order(queue, "last").await?;
        self.expect(queue, &["last"]).await
    }
}

/// Commits these messages. A slow broker can abort the transaction, so that is retried.
async fn commit(system: &System, participant: &str, messages: Value) -> anyhow::Result<TxnId> {
    wait("a commit", async || {
        let txn = draw_txn();
        match transaction(system, participant, messages.clone())
            .id(txn)
            .commit()
            .await
        {
            Ok(_) => Ok(Ok(txn)),
            Err(error @ CommitError::Aborted { .. })
                if !error.to_string().contains("no-destination") =>
            {
                Ok(Err(error))
            }
            Err(error) => Err(error.into()),
        }
    })
    .await
}

/// An order with these messages.
fn transaction(system: &System, participant: &str, messages: Value) -> Transaction {
    let part = json!({ "publish": messages }).to_string().into_bytes();
    let order = put(draw_txn().to_string(), "one book");
    let transaction = system.client.transaction().at("orders", order);
    transaction.at(participant, payload(part))
}

fn texts(to: &str, texts: &[impl AsRef<str>]) -> Value {
    let message = |text: &str| json!({"to": to, "data": text});
    texts.iter().map(|text| message(text.as_ref())).collect()
}

fn text(message: &Received) -> &str {
    message
        .get("TextMessage")
        .map_or("(no text)", String::as_str)
}

fn jobs() -> ProcessName {
    ProcessName::participant(JOBS)
}
