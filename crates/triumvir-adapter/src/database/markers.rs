//! Shows operators the markers that the local steps of sagas have left in a database.

use tonic::{Request, Response, Status};
use triumvir_wire::v1::step_markers_server::{StepMarkers, StepMarkersServer};
use triumvir_wire::{Code, Failure, v1};

use super::{Dialect, Queries, TextRow};

/// How many rows one call reads.
const PAGE: usize = 2000;

/// The workers create the table in the first schema of their own `search_path`, which may not be the adapter's.
const POSTGRES_TABLES: &str = "select format('%s.triumvir_step', relnamespace::regnamespace) from pg_catalog.pg_class \
    where relname = 'triumvir_step' and relkind in ('r', 'p') and relpersistence <> 't'";
const MYSQL_TABLES: &str = "select table_name from information_schema.tables \
    where table_schema = database() and table_name = 'triumvir_step'";
/// The catalogue hides a table on which the user has no right. This statement fails without the right to read the
/// table, and succeeds if the table is only missing. It reads no row.
const MYSQL_MAY_READ: &str = "checksum table triumvir_step quick";

/// The service for [`Builder::serve`](triumvir_participant::Builder::serve).
pub fn service<Q: Queries>(queries: Q) -> StepMarkersServer<impl StepMarkers> {
    StepMarkersServer::new(Markers(queries))
}

struct Markers<Q>(Q);

impl<Q: Queries> Markers<Q> {
    /// The quoted names of the tables with markers.
    async fn tables(&self) -> Result<Vec<String>, String> {
        let query = match Q::DIALECT {
            Dialect::Postgres => POSTGRES_TABLES,
            Dialect::Mysql => self.0.query(MYSQL_MAY_READ).await.map(|_| MYSQL_TABLES)?,
        };
        let rows = self.0.query(query).await?;
        Ok(rows.iter().map(|row| text(row, 0)).collect())
    }

    /// The query has no condition on the time, so that its cost does not depend on how many old markers there are.
    async fn page(
        &self,
        request: v1::ListStepMarkersRequest,
    ) -> Result<v1::ListStepMarkersResponse, String> {
        let mut tables = self.tables().await?;
        tables.retain(|table| *table >= request.table);
        tables.sort_unstable();
        let Some(table) = tables.first() else {
            return Ok(v1::ListStepMarkersResponse::default());
        };
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
        let after = match &request.after {
            _ if *table != request.table => "",
            id if id.chars().all(is_plain) => id,
            id => return Err(format!("{id:?} is not the id of a marker")),
        };
        let query = format!(
            "select id, at_millis, saga, step, case when refused then 1 else 0 end from {table} \
             where id > '{after}' order by id limit {PAGE}"
        );
        let rows = self.0.query(&query).await?;
        let next = match rows.get(PAGE - 1) {
            Some(last) => Some((table.clone(), text(last, 0))),
            None => tables.get(1).map(|table| (table.clone(), String::new())),
        };
        let markers = rows.iter().map(|row| v1::StepMarker {
            at_millis: text(row, 1).parse().unwrap_or_default(),
            saga: text(row, 2),
            step: text(row, 3),
            refused: text(row, 4) == "1",
        });
        let since_millis = request.since_millis;
        Ok(v1::ListStepMarkersResponse {
            markers: markers.filter(|one| one.at_millis > since_millis).collect(),
            next: next.map(|(table, after)| v1::ListStepMarkersRequest {
                since_millis,
                table,
                after,
            }),
        })
    }
}

fn text(row: &TextRow, column: usize) -> String {
    let bytes = row.get(column).and_then(Option::as_deref);
    String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned()
}

#[tonic::async_trait]
impl<Q: Queries> StepMarkers for Markers<Q> {
    async fn list(
        &self,
        request: Request<v1::ListStepMarkersRequest>,
    ) -> Result<Response<v1::ListStepMarkersResponse>, Status> {
        let page = self.page(request.into_inner()).await;
        let unreadable = |why| Failure::new(Code::NoAnswer, format!("triumvir_step: {why}"));
        Ok(Response::new(page.map_err(unreadable)?))
    }
}
