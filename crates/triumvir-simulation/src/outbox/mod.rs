//! An outbox (docs/internals/outbox.md). The relay and the broker's adapter are the shipped code. The application, its
//! table and the broker are simulated.

mod application;
mod rows;
mod stream;

pub(crate) use self::application::Application;
pub(crate) use self::rows::Rows;
pub(crate) use self::stream::Stream;

/// The destinations.
pub(crate) const BROKER: &str = "p1";
pub(crate) const SAGAS: &str = "saga.order";

/// Each switch, with the failpoint at which the relay leaves a step out.
const FAILPOINTS: [(&str, &str); 4] = [
    ("keep_delivered_rows", "outbox::before-delete"),
    ("read_while_undecided", "outbox::await-decision"),
    ("overtake_batch", "outbox::after-delete"),
    ("ignore_open_writers", "outbox::ask-for-writers"),
];

/// The switches that break rules of the relay.
pub(crate) fn rules() -> impl Iterator<Item = &'static str> {
    FAILPOINTS.into_iter().map(|(rule, _)| rule)
}

/// Breaks the rule `broken`, if it is one of the relay.
pub(crate) fn break_rule(broken: Option<&str>) -> anyhow::Result<()> {
    match FAILPOINTS.iter().find(|(rule, _)| Some(*rule) == broken) {
        Some((_, point)) => fail::cfg(*point, "return(drop)").map_err(anyhow::Error::msg),
        None => Ok(()),
    }
}
