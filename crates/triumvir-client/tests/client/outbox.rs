//! Rows of the outbox. The process tests give them to the relay.

use serde_json::json;
use triumvir_client::{Code, Failure, OutboxRow, publish};
use triumvir_wire::document::publish::MESSAGES_MAX;
use triumvir_wire::limits::PAYLOAD_BYTES_MAX;

fn messages(count: usize, bytes: usize) -> Result<OutboxRow, Failure> {
    OutboxRow::publish("events", vec![publish("t", "x".repeat(bytes)); count])
}

#[test]
fn text_stays_text_and_a_number_keeps_its_digits() {
    let row = OutboxRow::publish("events", [publish("orders.created", "42")]).unwrap();
    let part = r#"{"publish":[{"data":"42","to":"orders.created"}]}"#;
    assert_eq!((row.at(), row.part()), ("events", part));
    let start = OutboxRow::start(r#"order/4/"2"#, r#"{"n": 1.50}"#).unwrap();
    assert_eq!(start.at(), "saga.order");
    let part = r#"{"start":{"key":"4/\"2","input":{"n":1.50}}}"#;
    assert_eq!(start.part(), part);
    let signal = OutboxRow::signal("order/1", "paid", json!("é")).unwrap();
    let part = r#"{"signal":{"key":"1","name":"paid","value":"é"}}"#;
    assert_eq!(signal.part(), part);
}

#[test]
fn a_row_that_no_cluster_would_deliver_is_refused() {
    let room = PAYLOAD_BYTES_MAX - messages(1, 0).unwrap().part().len();
    assert!(messages(1, room).is_ok() && messages(MESSAGES_MAX, 1).is_ok());
    let large = OutboxRow::start("order/1", json!("x".repeat(room)));
    for row in [messages(1, room + 1), large] {
        assert_eq!(row.unwrap_err().code, Code::RequestTooLarge);
    }
    for row in [
        messages(0, 1),
        messages(MESSAGES_MAX + 1, 1),
        OutboxRow::publish("saga.order", [publish("t", "")]),
        OutboxRow::start("order", 1),
        OutboxRow::start("or der/1", 1),
        OutboxRow::start("order/1", "book"),
        OutboxRow::start("order/1", r#"1,"key":"2""#),
        OutboxRow::signal("order/1", "pa\"id", 1),
    ] {
        assert_eq!(row.unwrap_err().code, Code::Malformed);
    }
}
