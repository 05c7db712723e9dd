//! One saga as a table.

use std::time::Duration;

use triumvir_terminal::output::Output;
use triumvir_terminal::view::duration;
use triumvir_wire::sagas::SagaView;

/// What has happened to each step, and how the saga has ended.
pub(in crate::demo) fn timeline(saga: &SagaView, output: &Output) -> String {
    let mut table = output.table(["after", "step", "result", "failed attempts", "transaction"]);
    for event in saga.details.iter().flat_map(|details| &details.timeline) {
        let after = event
            .at_millis
            .saturating_sub(saga.started_millis.unwrap_or_default());
        table.add_row([
            duration(Duration::from_millis(after)),
            event.step.clone(),
            event.kind.to_owned(),
            event.failures.to_string(),
            event.transaction.clone().unwrap_or_default(),
        ]);
    }
    let cause = saga
        .cause
        .as_ref()
        .map_or(String::new(), |cause| format!(": {cause}"));
    format!(
        "One of the sagas, {}, is {}{cause}\n\n{table}",
        saga.name, saga.state
    )
}
