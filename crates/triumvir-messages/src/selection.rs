//! Which rows or messages an operator means. The relay of an outbox and the adapter of a broker read requests alike.

use triumvir_wire::{Code, Failure, v1};

/// How many rows one request may name, and one response list for each destination.
pub const ROWS_MAX: usize = 1000;
/// How many characters of a part are shown.
pub const PART_CHARS: usize = 1000;

/// In the order in which a row can pass them. So a search meets a row that moves on meanwhile.
const UNDELIVERED: [&str; 4] = ["ready", "later", "waiting", "bad"];
const SENT: &str = "sent";

/// The states that the field `state` of a request names.
///
/// # Errors
///
/// One of them is unknown.
pub fn states(field: &str) -> Result<Vec<&'static str>, Failure> {
    let named: Vec<_> = match field {
        "" => vec!["bad"],
        list => list.split(',').collect(),
    };
    let is_known = |word: &&str| UNDELIVERED.contains(word) || ["all", SENT].contains(word);
    if !named.iter().all(is_known) {
        let why = "a state is bad, waiting, ready, later or sent";
        return Err(Failure::new(Code::Malformed, why));
    }
    let is_named = |word: &&str| named.contains(word) || *word != SENT && named.contains(&"all");
    Ok(UNDELIVERED
        .into_iter()
        .chain([SENT])
        .filter(is_named)
        .collect())
}

/// The field `state` of a repair. Rows that are named by their ids may by default be in any state in which they are stuck.
#[must_use]
pub fn states_to_repair(request: &v1::RepairOutboxRequest) -> &str {
    match &*request.state {
        "" if !request.all => "later,waiting,bad",
        given => given,
    }
}

/// Whether `filter` selects a message.
#[must_use]
pub fn selects(filter: &v1::OutboxFilter, to: &str, key: Option<&[u8]>) -> bool {
    let wanted = filter.key.as_deref().map(str::as_bytes);
    (filter.to.is_empty() || filter.to == to) && (wanted.is_none() || wanted == key)
}

/// What the audit log says about `request`.
///
/// # Errors
///
/// It names no rows or too many, or drops them without a reason.
pub fn action(request: &v1::RepairOutboxRequest) -> Result<String, Failure> {
    let malformed = |why: &str| Err(Failure::new(Code::Malformed, why));
    let ids: Vec<_> = request.ids.iter().map(i64::to_string).collect();
    let state = match &*request.state {
        "" if !request.all => String::new(),
        "all" => "undelivered ".to_owned(),
        field => states(field)?.join(" or ") + " ",
    };
    let mut rows = match (request.all, ids.len()) {
        (true, 0) => format!("all {state}rows of the outbox"),
        (false, 1..=ROWS_MAX) => format!("the {state}rows {} of the outbox", ids.join(", ")),
        _ => return malformed("name 1 to 1,000 rows, or all"),
    };
    let filter = request.filter.clone().unwrap_or_default();
    let named = |text: String| Some(text).filter(|text| !text.is_empty());
    rows.extend(named(request.destination.clone()).map(|at| format!(" for {at}")));
    rows.extend(named(filter.to).map(|to| format!(" to {to}")));
    rows.extend(filter.key.map(|key| format!(" with the key {key:?}")));
    match (request.drop, request.because.trim()) {
        (true, "") => malformed("a reason must be given"),
        (true, because) => Ok(format!("drop {rows} ({because})")),
        (false, _) => Ok(format!("retry {rows}")),
    }
}
