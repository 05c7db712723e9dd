//! The headers of a request that come from its message.

use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use serde::de::IgnoredAny;
use triumvir_messages::records::{Record, Value};

/// Headers that the adapter sets, or that would change where a request goes or how it is read.
const RESERVED: [&str; 11] = [
    "accept-encoding",
    "authorization",
    "connection",
    "content-length",
    "expect",
    "host",
    "idempotency-key",
    "keep-alive",
    "te",
    "trailer",
    "upgrade",
];
const RESERVED_PREFIXES: [&str; 3] = ["proxy-", "transfer-", "webhook-"];

/// Servers commonly refuse more than 8 KiB of headers.
const BYTES_MAX: usize = 6000;

/// The error says which header is not allowed.
pub(crate) fn of(record: &Record) -> Result<HeaderMap, String> {
    let (mut headers, mut bytes) = (HeaderMap::new(), 0);
    for (name, value) in &record.headers {
        bytes += name.len() + value.as_bytes().len() + 4;
        if bytes > BYTES_MAX {
            return Err(format!("the headers may have {BYTES_MAX} bytes together"));
        }
        let (Ok(header), Ok(value)) = (
            HeaderName::from_bytes(name.as_bytes()),
            HeaderValue::from_bytes(value.as_bytes()),
        ) else {
            return Err(format!("HTTP does not allow the header {name:?}"));
        };
        let begins_with = |prefix: &&str| header.as_str().starts_with(*prefix);
        if RESERVED.contains(&header.as_str()) || RESERVED_PREFIXES.iter().any(begins_with) {
            return Err(format!("the header {name:?} is reserved for the adapter"));
        }
        headers.append(header, value);
    }
    headers
        .entry(CONTENT_TYPE)
        .or_insert_with(|| content_type(record));
    Ok(headers)
}

fn content_type(record: &Record) -> HeaderValue {
    HeaderValue::from_static(match &record.value {
        Some(Value::Text(text)) if serde_json::from_str::<IgnoredAny>(text).is_ok() => {
            "application/json"
        }
        Some(Value::Text(_)) => "text/plain; charset=utf-8",
        _ => "application/octet-stream",
    })
}
