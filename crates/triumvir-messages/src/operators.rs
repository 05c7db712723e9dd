//! Shows the committed messages in the journal as the rows of an outbox, and lets operators retry or drop them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use futures::future::join_all;
use serde_json::json;
use tonic::{Request, Response, Status};
use triumvir_participant::StorageError;
use triumvir_transport::Origin;
use triumvir_wire::v1::outbox_server::Outbox;
use triumvir_wire::{Applied, Code, Failure, v1};

use crate::journal::Waiting;
use crate::records::{Broker, Connection as _, Value};
use crate::refused::Standing;
use crate::selection::{self, PART_CHARS, ROWS_MAX};
use crate::shared::{Link, Shared};

#[derive(Debug)]
pub(crate) struct Operators<B: Broker>(pub(crate) Arc<Shared<B>>);

/// Numbers begin again in an empty journal. So an id ends with three digits of its transaction.
fn id(one: &Waiting) -> i64 {
    let check = (one.txn().as_u128() % 1000) as i64;
    i64::try_from(one.number + 1).map_or(i64::MAX, |number| number * 1000 + check)
}

fn age_millis(one: &Waiting) -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    (now.unwrap_or_default().as_millis() as u64).saturating_sub(one.txn().millis())
}

fn unreadable(error: impl std::fmt::Display) -> Failure {
    Failure::new(Code::NoAnswer, format!("the journal: {error}"))
}

impl<B: Broker> Operators<B> {
    /// Calls `visit` for each message that has come the way which `filter` asks for.
    async fn each(
        &self,
        filter: &v1::OutboxFilter,
        mut visit: impl FnMut(Waiting, Standing),
    ) -> Result<(), StorageError> {
        let has_receivers = matches!(&*self.0.link.borrow(), Link::Up(one) if one.has_receivers());
        let (mut next, end) = (0, self.0.journal.end());
        while next < end {
            let page = self.0.journal.waiting(next, ROWS_MAX)?;
            next = page.last().map_or(end, |last| last.number + 1);
            for one in page {
                if one.is_merged() || !filter.only_relayed {
                    let mut standing = self.0.refused.standing(one.number);
                    // As in the table, a webhook waits until it is confirmed.
                    if has_receivers && standing.state == "ready" {
                        standing.state = "waiting";
                    }
                    visit(one, standing);
                }
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    fn row(&self, one: &Waiting, standing: Standing) -> v1::OutboxRow {
        let text = |value: &Value| String::from_utf8_lossy(value.as_bytes()).into_owned();
        let message = &one.message;
        // The id comes first, because a long part is cut off.
        let (own, data) = (json!(message.id), json!(message.value.as_ref().map(text)));
        let part = format!(r#"{{"id":{own},"data":{data}}}"#);
        v1::OutboxRow {
            id: id(one),
            destination: self.0.participant.clone(),
            state: standing.state.to_owned(),
            age_millis: age_millis(one),
            error: standing.answer,
            part: part.chars().take(PART_CHARS).collect(),
            part_bytes: part.len() as u64,
            to: vec![message.to.clone()],
            keys: message.key.iter().map(text).collect(),
            attempts: standing.attempts,
            at_adapter: true,
            ..v1::OutboxRow::default()
        }
    }
}

fn is_selected(filter: &v1::OutboxFilter, one: &Waiting) -> bool {
    let key = one.message.key.as_ref().map(Value::as_bytes);
    selection::selects(filter, &one.message.to, key)
}

/// Adds a message to the numbers of its adapter and its receiver.
fn count(
    sum: &mut v1::OutboxDestination,
    receivers: &mut BTreeMap<String, v1::OutboxReceiver>,
    (one, standing): (&Waiting, &Standing),
) {
    let is_bad = standing.state == "bad";
    if !is_bad {
        sum.oldest_millis.get_or_insert(age_millis(one));
    }
    if standing.state == "ready" {
        sum.ready += 1;
        return;
    }
    let receiver = receivers.entry(one.message.to.clone()).or_default();
    if receiver.answer.is_empty() {
        receiver.answer.clone_from(&standing.answer);
    }
    if is_bad {
        (sum.bad, receiver.bad) = (sum.bad + 1, receiver.bad + 1);
    } else {
        (sum.waiting, receiver.waiting) = (sum.waiting + 1, receiver.waiting + 1);
        receiver.oldest_millis.get_or_insert(age_millis(one));
    }
}

#[tonic::async_trait]
impl<B: Broker> Outbox for Operators<B> {
    async fn describe(
        &self,
        request: Request<v1::DescribeOutboxRequest>,
    ) -> Result<Response<v1::DescribeOutboxResponse>, Status> {
        let request = request.into_inner();
        let (states, filter) = (selection::states(&request.state)?, request.filter);
        let (filter, limit) = (
            filter.unwrap_or_default(),
            ROWS_MAX.min(request.limit as usize),
        );
        let mut sum = v1::OutboxDestination {
            name: self.0.participant.clone(),
            relayed: true,
            count_max: u64::MAX,
            trouble: self.0.outage_cause().unwrap_or_default(),
            at_adapter: true,
            ..v1::OutboxDestination::default()
        };
        let (mut receivers, mut rows) = (BTreeMap::new(), Vec::new());
        let visit = |one: Waiting, standing: Standing| {
            count(&mut sum, &mut receivers, (&one, &standing));
            let is_wanted = states.contains(&standing.state) && is_selected(&filter, &one);
            if is_wanted && id(&one) > request.after && rows.len() < limit {
                rows.push(self.row(&one, standing));
            }
        };
        self.each(&filter, visit).await.map_err(unreadable)?;
        let named = |(name, receiver)| v1::OutboxReceiver { name, ..receiver };
        sum.receivers = receivers.into_iter().take(ROWS_MAX).map(named).collect();
        Ok(Response::new(v1::DescribeOutboxResponse {
            destinations: vec![sum],
            rows,
            resume: String::new(),
            has_filters: true,
        }))
    }

    async fn repair(
        &self,
        request: Request<v1::RepairOutboxRequest>,
    ) -> Result<Response<v1::RepairOutboxResponse>, Status> {
        let (origin, request) = (Origin::of(request.metadata()), request.into_inner());
        let (action, states) = (
            selection::action(&request)?,
            selection::states(selection::states_to_repair(&request))?,
        );
        let (filter, mut numbers) = (request.filter.clone().unwrap_or_default(), Vec::new());
        let mut txns = BTreeMap::new();
        let visit = |one: Waiting, standing: Standing| {
            let is_named = request.all || request.ids.contains(&id(&one));
            if is_named && states.contains(&standing.state) && is_selected(&filter, &one) {
                numbers.push(one.number);
                txns.extend((!one.is_merged()).then(|| (one.number, one.txn())));
            }
        };
        self.each(&filter, visit).await.map_err(unreadable)?;
        let mut response = v1::RepairOutboxResponse::default();
        if numbers.is_empty() || !["", &self.0.participant].contains(&&*request.destination) {
            return Ok(Response::new(response));
        }
        let cluster = self.0.cluster().map_err(unreadable)?;
        cluster.report_action(origin.uri(), &action).await?;
        if request.drop {
            let how = format!("an operator has dropped messages ({})", request.because);
            let unknown = || unreadable("it cannot be written").with_applied(Applied::Unknown);
            for some in numbers.chunks(ROWS_MAX) {
                // Without its message, a distributed transaction is applied only in part.
                let partial: BTreeSet<_> = some.iter().filter_map(|one| txns.get(one)).collect();
                let reports = partial
                    .into_iter()
                    .map(|txn| cluster.ended_otherwise(*txn, &how));
                join_all(reports).await;
                let (rows, spared) = self.0.drop_messages(some).await.ok_or_else(unknown)?;
                (response.rows, response.spared) = (response.rows + rows, response.spared + spared);
            }
        } else {
            response.rows = numbers.len() as u64;
            self.0.refused.retry(numbers);
        }
        self.0.committed.notify_one();
        Ok(Response::new(response))
    }
}
