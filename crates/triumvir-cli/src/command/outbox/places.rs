//! The places where the messages of an outbox wait: its table, and the adapters to which the relay has handed them.

use futures::future::join_all;
use triumvir_terminal::outbox::{self as say, Holder};
use triumvir_wire::{Applied, Code, v1};

use super::Place;
use crate::command::prepared::{at_participant, connect};
use crate::failure::Failure;
use crate::globals::Globals;
use crate::output::Output;

pub(super) struct Places {
    /// What all of them have answered.
    pub(super) described: v1::DescribeOutboxResponse,
    at: String,
    own: Holder,
    /// The adapters that have messages.
    adapters: Vec<Holder>,
}

async fn holder(name: &str, globals: &Globals) -> anyhow::Result<Holder> {
    Ok(Holder::new(connect(name, globals).await?, globals.timeout))
}

fn only_relayed(filter: Option<v1::OutboxFilter>) -> v1::OutboxFilter {
    v1::OutboxFilter {
        only_relayed: true,
        ..filter.unwrap_or_default()
    }
}

impl Places {
    /// An adapter that does not answer is a note, because the table is of interest just then.
    pub(super) async fn ask(
        Place { database, at }: &Place,
        mut request: v1::DescribeOutboxRequest,
        globals: &Globals,
        output: &Output,
    ) -> anyhow::Result<Self> {
        request.destination = at.clone().unwrap_or_default();
        let mut own = holder(database, globals).await.map_err(|error| match Failure::of(&error) {
            failure if failure.code.as_deref() == Some(Code::Unreachable.as_str()) => failure
                .next(format!("`triumvir cluster status` says whether the replicas run, and whether {database} has a holder"))
                .into(),
            _ => error,
        })?;
        let described = own
            .describe(request.clone())
            .await
            .map_err(at_participant)?;
        let mut described = described.ok_or_else(|| {
            Failure::usage(format!("{database} has no outbox")).next(format!(
                "name its destinations in [outbox] of server.toml, or with --outbox {database}=DESTINATION,…"
            ))
        })?;
        let is_broker = |one: &&v1::OutboxDestination| {
            one.relayed && !one.at_adapter && !one.name.starts_with("saga.")
        };
        let brokers = described.destinations.iter().filter(is_broker);
        let brokers: Vec<_> = brokers.map(|one| one.name.clone()).collect();
        request.filter = Some(only_relayed(request.filter.take()));
        let asked = brokers.iter().map(async |name| {
            let mut adapter = holder(name, globals).await?;
            let answer = adapter.describe(request.clone()).await;
            anyhow::Ok((adapter, answer.map_err(at_participant)?.unwrap_or_default()))
        });
        let mut adapters = Vec::new();
        for (name, answer) in brokers.iter().zip(join_all(asked).await) {
            match answer {
                Ok((_, answer)) if answer.destinations.iter().all(say::is_quiet) => {}
                Ok((adapter, answer)) => {
                    described.destinations.extend(answer.destinations);
                    described.rows.extend(answer.rows);
                    adapters.push(adapter);
                }
                Err(why) => output.note(format!(
                    "messages at the adapter {name} are left out, because it does not answer: {why}"
                )),
            }
        }
        Ok(Self {
            described,
            at: request.destination,
            own,
            adapters,
        })
    }

    /// Returns how many rows were changed, and how many were spared. Ids are those of the participant that was named.
    pub(super) async fn repair(
        mut self,
        mut request: v1::RepairOutboxRequest,
        has_states: bool,
    ) -> Result<(u64, u64), Failure> {
        if has_states && request.state != "bad" {
            // With a filter, a holder is refused that would take the bad rows instead.
            request.filter.get_or_insert_default();
        }
        request.destination = self.at;
        let (mut rows, mut spared) = self.own.repair(request.clone()).await?;
        request.filter = Some(only_relayed(request.filter.take()));
        for adapter in self.adapters.iter_mut().filter(|_| request.all) {
            let more = match adapter.repair(request.clone()).await {
                Err(failure) if rows > 0 => Err(failure.with_applied(Applied::Unknown)),
                more => more,
            }?;
            (rows, spared) = (rows + more.0, spared + more.1);
        }
        Ok((rows, spared))
    }
}
