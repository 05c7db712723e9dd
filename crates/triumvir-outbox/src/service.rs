//! The calls with which operators look at the table, and retry or drop bad rows.

use std::sync::Arc;

use tonic::{Request, Response, Status};
use triumvir_transport::Origin;
use triumvir_wire::v1::outbox_server::Outbox;
use triumvir_wire::{Applied, Code, Failure, v1};

use crate::shared::{Shared, lock};
use crate::table::{Answer, Created, FIRST, Range, State, Table};

const COUNT_MAX: u64 = 1_000_000;
const PAGE: usize = 1000;
const PART_CHARS: usize = 1000;

#[derive(Debug)]
pub(crate) struct Operators<T>(pub(crate) Arc<Shared<T>>);

impl<T: Table> Operators<T> {
    /// The destinations that `wanted` names: one, or all that are relayed or have rows.
    async fn destinations(&self, wanted: &str) -> Answer<Vec<String>> {
        let known = self.0.names();
        Ok(match wanted {
            _ if known.is_empty() => Vec::new(),
            "" => {
                let others = self.0.table.others(&known).await?;
                known.into_iter().map(str::to_owned).chain(others).collect()
            }
            one => vec![one.to_owned()],
        })
    }

    async fn summary(&self, at: &str) -> Answer<v1::OutboxDestination> {
        let (table, mut all) = (&self.0.table, self.0.progress.iter());
        let own = all.find(|(known, _)| known.name() == at);
        let trouble = own.and_then(|(_, progress)| lock(progress).trouble.clone());
        let count = |state| table.tally(Range::all(at, state), COUNT_MAX);
        let oldest = table.list(Range::all(at, State::Ready), 1, 0).await?.pop();
        let trouble = trouble.map(|one| one.cause).or(table.check().await.err());
        Ok(v1::OutboxDestination {
            name: at.to_owned(),
            relayed: own.is_some(),
            ready: count(State::Ready).await?.count,
            bad: count(State::Bad).await?.count,
            waiting: count(State::Waiting).await?.count,
            count_max: COUNT_MAX,
            oldest_millis: oldest.map(|row| row.age_millis),
            trouble: trouble.unwrap_or_default(),
        })
    }

    async fn describe(
        &self,
        request: &v1::DescribeOutboxRequest,
        state: State,
    ) -> Answer<v1::DescribeOutboxResponse> {
        let mut response = v1::DescribeOutboxResponse::default();
        let after = if request.after == 0 {
            FIRST
        } else {
            request.after
        };
        for at in &self.destinations(&request.destination).await? {
            response.destinations.push(self.summary(at).await?);
            let (range, limit) = (Range { at, state, after }, PAGE.min(request.limit as usize));
            let rows = self.0.table.list(range, limit, PART_CHARS).await?;
            response
                .rows
                .extend(rows.into_iter().map(|row| v1::OutboxRow {
                    id: row.id,
                    destination: at.clone(),
                    state: state.word().to_owned(),
                    age_millis: row.age_millis,
                    error: row.error,
                    part: row.part,
                    part_bytes: row.bytes,
                }));
        }
        Ok(response)
    }

    /// The bad rows of `at` among `ids`.
    async fn bad_among(&self, at: &str, ids: &[i64]) -> Answer<Vec<i64>> {
        let mut bad = Vec::new();
        for id in ids {
            let (state, after) = (State::Bad, id.saturating_sub(1).max(FIRST));
            let next = self.0.table.list(Range { at, state, after }, 1, 0).await?;
            bad.extend(next.iter().map(|row| row.id).filter(|found| found == id));
        }
        Ok(bad)
    }

    /// Returns the number of rows. It passes each id once, so it ends although the relay marks rows again.
    async fn repair(&self, request: &v1::RepairOutboxRequest) -> Answer<u64> {
        let (table, mut count) = (&self.0.table, 0);
        for at in &self.destinations(&request.destination).await? {
            let mut range = Range::all(at, State::Bad);
            loop {
                let ids = match request.all {
                    true => (table.list(range, PAGE, 0).await?.iter())
                        .map(|row| row.id)
                        .collect(),
                    false => self.bad_among(at, &request.ids).await?,
                };
                if request.drop {
                    table
                        .delete(at, &[State::Bad], &ids, Created::Until(i64::MAX))
                        .await?;
                } else {
                    let rows: Vec<_> = ids.iter().map(|id| (*id, None)).collect();
                    table.mark(at, (State::Bad, State::Ready), &rows).await?;
                }
                count += ids.len() as u64;
                match ids.last() {
                    Some(last) if request.all && ids.len() == PAGE => range.after = *last,
                    _ => break,
                }
            }
        }
        Ok(count)
    }
}

/// What the audit log says about `request`.
fn action(request: &v1::RepairOutboxRequest) -> Result<String, Failure> {
    let malformed = |why: &str| Err(Failure::new(Code::Malformed, why));
    let ids: Vec<_> = request.ids.iter().map(i64::to_string).collect();
    let rows = match (request.all, ids.len()) {
        (true, 0) => "all bad rows".to_owned(),
        (false, 1..=PAGE) => format!("the bad rows {}", ids.join(", ")),
        _ => return malformed("name 1 to 1,000 rows, or all"),
    };
    let at = match &*request.destination {
        "" => String::new(),
        at => format!(" for {at}"),
    };
    match (request.drop, request.because.trim()) {
        (true, "") => malformed("a reason must be given"),
        (true, because) => Ok(format!("drop {rows} of the outbox{at} ({because})")),
        (false, _) => Ok(format!("retry {rows} of the outbox{at}")),
    }
}

fn unusable(why: String) -> Failure {
    Failure::new(Code::NoAnswer, format!("triumvir_outbox: {why}"))
}

#[tonic::async_trait]
impl<T: Table> Outbox for Operators<T> {
    async fn describe(
        &self,
        request: Request<v1::DescribeOutboxRequest>,
    ) -> Result<Response<v1::DescribeOutboxResponse>, Status> {
        let request = request.into_inner();
        let state = match &*request.state {
            "" => Some(State::Bad),
            word => State::ALL.into_iter().find(|state| state.word() == word),
        };
        let unknown = || Failure::new(Code::Malformed, "a state is ready, bad or waiting");
        let described = Self::describe(self, &request, state.ok_or_else(unknown)?).await;
        Ok(Response::new(described.map_err(unusable)?))
    }

    async fn repair(
        &self,
        request: Request<v1::RepairOutboxRequest>,
    ) -> Result<Response<v1::RepairOutboxResponse>, Status> {
        let (origin, mut request) = (Origin::of(request.metadata()), request.into_inner());
        request.ids.sort_unstable();
        request.ids.dedup();
        let action = action(&request)?;
        self.0.cluster.report_action(origin.uri(), &action).await?;
        let rows = Self::repair(self, &request).await;
        let rows = rows.map_err(|why| unusable(why).with_applied(Applied::Unknown))?;
        Ok(Response::new(v1::RepairOutboxResponse { rows }))
    }
}
