//! The routes of the HTTP port. A new route also needs an entry in `openapi.json`, and a row in the table of
//! permissions in `triumvir-transport`.

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, post, put};
use metrics_exporter_prometheus::PrometheusHandle;
use triumvir_wire::sagas::MARKERS_JSON;

use super::permit::permit;
use super::problem;
use super::transactions::{self, Api};
use super::{claims, clock, cluster, holds, host, outside, sagas, schedules, turns, watch};
use crate::observe::health;
use crate::state::handle::Shared;

/// The OpenAPI description of this API.
const OPENAPI: &str = include_str!("openapi.json");

#[derive(Clone)]
struct Http {
    shared: Arc<Shared>,
    metrics: Option<PrometheusHandle>,
}

/// The routes of one replica.
pub(crate) fn routes(shared: Arc<Shared>, metrics: Option<PrometheusHandle>) -> Router {
    let (hosts, gate) = (host::Hosts::of(&shared.config), shared.credentials.gate());
    metrics_routes(shared.clone(), metrics)
        .merge(api_routes(shared))
        .route_layer(from_fn_with_state(gate, permit))
        .route_layer(from_fn_with_state(hosts, host::check))
        .fallback(problem::not_found)
        .method_not_allowed_fallback(problem::method_not_allowed)
}

/// The routes for applications.
fn api_routes(shared: Arc<Shared>) -> Router {
    Router::new()
        .route(
            "/v1/transactions",
            post(transactions::begin).get(transactions::list),
        )
        .route("/v1/transactions/watch", get(watch::watch))
        .route("/v1/transactions/{id}", get(transactions::describe))
        .route("/v1/transactions/{id}/commit", post(transactions::commit))
        .route("/v1/transactions/{id}/abort", post(transactions::abort))
        .route("/v1/cluster", get(cluster::describe))
        .route("/v1/openapi.json", get(async || json(OPENAPI)))
        .route("/v1/markers", get(async || json(MARKERS_JSON)))
        .route("/v1/clock", post(clock::advance))
        .route("/v1/turns/{id}", put(turns::take).delete(turns::end))
        .route("/v1/holds", post(holds::hold))
        .route("/v1/holds/{id}", delete(holds::end))
        .route("/v1/outside", get(outside::list))
        .route(
            "/v1/outside/{name}",
            delete(outside::forget).put(outside::introduce),
        )
        .route("/v1/outside/{name}/confirm", post(outside::confirm))
        .route("/v1/outside/{name}/resolve", post(outside::resolve))
        .route("/v1/outside/{name}/owed", get(outside::owed))
        .route("/v1/sagas", get(sagas::list))
        .route(
            "/v1/sagas/{kind}/{key}",
            get(sagas::describe).put(sagas::start),
        )
        .route(
            "/v1/sagas/{kind}/{key}/signals/{signal}",
            post(sagas::signal),
        )
        .route("/v1/sagas/{kind}/{key}/cancel", post(sagas::cancel))
        .route("/v1/sagas/{kind}/{key}/retry", post(sagas::retry))
        .route("/v1/sagas/{kind}/{key}/skip", post(sagas::skip))
        .route("/v1/sagas/{kind}/{key}/terminate", post(sagas::terminate))
        .route("/v1/sagas/{kind}/{key}/signals", post(sagas::send))
        .route("/v1/sagas/{kind}/{key}/move", post(sagas::move_on))
        .route("/v1/sagas/{kind}/{key}/erase", post(sagas::erase))
        .route(
            "/v1/schedules/{kind}/{name}/pause",
            post(schedules::pause::<true>),
        )
        .route(
            "/v1/schedules/{kind}/{name}/resume",
            post(schedules::pause::<false>),
        )
        .route("/v1/schedules/{kind}", get(schedules::list))
        .route(
            "/v1/schedules/{kind}/{name}",
            put(schedules::set).delete(schedules::remove),
        )
        .route("/v1/claims/{kind}/heartbeat", post(claims::heartbeat))
        .route("/v1/claims/{kind}", post(claims::claim))
        .route("/v1/claims/{kind}/renew", post(claims::renew))
        .with_state(Api::new(shared))
}

/// The routes for metrics and health. They show no data, so a port without TLS may have them.
pub(crate) fn metrics_routes(shared: Arc<Shared>, metrics: Option<PrometheusHandle>) -> Router {
    Router::new()
        .route("/metrics", get(render))
        .route("/livez", get(async || "alive\n"))
        .route("/readyz", get(ready))
        .with_state(Http { shared, metrics })
}

fn json(text: &'static str) -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "application/json")], text)
}

async fn render(State(http): State<Http>) -> Response {
    match http.metrics {
        Some(handle) => {
            handle.run_upkeep();
            (
                [("content-type", "text/plain; version=0.0.4")],
                handle.render(),
            )
                .into_response()
        }
        None => (
            StatusCode::SERVICE_UNAVAILABLE,
            "another metrics recorder is installed\n",
        )
            .into_response(),
    }
}

async fn ready(State(http): State<Http>) -> Response {
    match health::unready(&http.shared) {
        None => "ready\n".into_response(),
        Some(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")).into_response(),
    }
}

#[cfg(test)]
mod tests {
    /// `tests/core/http.rs` checks that the OpenAPI document describes the server's routes.
    #[test]
    fn every_route_has_a_row_in_the_table_of_permissions() {
        let document: serde_json::Value =
            serde_json::from_str(include_str!("openapi.json")).unwrap();
        let mut routes = ["/metrics", "/livez", "/readyz"]
            .map(|path| format!("GET {path}"))
            .to_vec();
        for (path, operations) in document["paths"].as_object().unwrap() {
            let operations = operations.as_object().unwrap().keys();
            let methods = operations.filter(|key| *key != "parameters");
            routes.extend(methods.map(|method| format!("{} {path}", method.to_uppercase())));
        }
        assert!(routes.len() > 8, "{routes:?}");
        for route in routes {
            assert!(
                !triumvir_transport::allowed(&route).is_empty(),
                "{route} has no row"
            );
        }
    }
}
