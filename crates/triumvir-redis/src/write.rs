//! The command of Redis for a message.

use triumvir_messages::records::{Record, Value};

/// The fields of a stream's entry that do not come from headers.
const FIELDS: [&str; 3] = ["triumvir_id", "data", "key"];

/// Headers that a list or a key drops silently. Libraries add them to every message.
const TRACE_CONTEXT: [&str; 2] = ["traceparent", "tracestate"];

/// A script cannot pass more than some thousand arguments to a command.
const HEADERS_MAX: usize = 1000;

/// How the keys with receipts begin.
const RESERVED: &str = "triumvir.";

/// One command.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Write<'a> {
    pub(crate) command: &'static str,
    pub(crate) key: Vec<u8>,
    /// The arguments after the key.
    pub(crate) rest: Vec<&'a [u8]>,
}

impl<'a> Write<'a> {
    /// The error says why Redis cannot carry the message.
    pub(crate) fn of(record: &'a Record) -> Result<Self, String> {
        let data = record.value.as_ref().map(Value::as_bytes);
        let key = record.key.as_ref().map(Value::as_bytes);
        let (kind, name) = record.to.split_once(':').unwrap_or_default();
        let (command, suffix, rest) = match (kind, data, key) {
            ("stream" | "list", ..) if name.is_empty() => {
                return Err(format!("the {kind} needs a name, as in {kind}:orders"));
            }
            ("stream" | "list", None, _) => {
                return Err("only a destination key:PREFIX carries `tombstone`".to_owned());
            }
            ("stream", Some(data), _) => ("XADD", None, entry(record, data)?),
            ("list", Some(data), _) => ("LPUSH", None, vec![data]),
            ("key", _, None) => return Err("a message to key:PREFIX needs a `key`".to_owned()),
            ("key", Some(data), _) => ("SET", key, vec![data]),
            ("key", None, _) => ("DEL", key, Vec::new()),
            _ => {
                return Err(format!(
                    "a destination in Redis is stream:NAME, list:NAME or key:PREFIX; {:?} is not",
                    record.to
                ));
            }
        };
        let key = [name.as_bytes(), suffix.unwrap_or_default()].concat();
        let is_content = |name: &String| !TRACE_CONTEXT.contains(&name.as_str());
        if kind != "stream" && record.headers.keys().any(is_content) {
            Err(format!("a {kind} does not carry `headers`"))
        } else if record.partition.is_some() {
            Err("redis does not carry `partition`".to_owned())
        } else if key.starts_with(RESERVED.as_bytes()) {
            Err(format!(
                "names that begin with {RESERVED:?} are reserved for receipts"
            ))
        } else {
            Ok(Self { command, key, rest })
        }
    }
}

/// Whether the message sets or deletes a key.
pub(crate) fn is_for_key(record: &Record) -> bool {
    record.to.starts_with("key:")
}

/// The arguments of `XADD`.
fn entry<'a>(record: &'a Record, data: &'a [u8]) -> Result<Vec<&'a [u8]>, String> {
    if record.headers.len() > HEADERS_MAX {
        return Err(format!("a message may have {HEADERS_MAX} headers"));
    }
    let key = record.key.as_ref().map(Value::as_bytes);
    let mut arguments = vec!["*".as_bytes()];
    for (name, value) in FIELDS
        .iter()
        .zip([Some(record.id.as_bytes()), Some(data), key])
    {
        if record.headers.contains_key(*name) {
            return Err(format!("the field {name:?} is set by the adapter"));
        }
        if let Some(value) = value {
            arguments.extend([name.as_bytes(), value]);
        }
    }
    for (name, value) in &record.headers {
        arguments.extend([name.as_bytes(), value.as_bytes()]);
    }
    Ok(arguments)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The command for a message, or the error. Empty texts stand for missing fields.
    fn command(to: &str, key: &str, data: &str, header: &str) -> String {
        let value = |text: &str| (!text.is_empty()).then(|| Value::Text(text.to_owned()));
        let header = value(header).map(|_| (header.to_owned(), Value::Text("h".to_owned())));
        let record = Record {
            id: "id".to_owned(),
            to: to.to_owned(),
            key: value(key),
            partition: None,
            value: value(data),
            headers: header.into_iter().collect(),
        };
        match Write::of(&record) {
            Ok(write) => {
                let words = [vec![write.command.as_bytes(), &write.key[..]], write.rest];
                String::from_utf8(words.concat().join(&b' ')).unwrap()
            }
            Err(why) => why,
        }
    }

    #[test]
    fn each_destination_has_its_command() {
        assert_eq!(
            command("stream:a:b", "k", "1", "kind"),
            "XADD a:b * triumvir_id id data 1 key k kind h"
        );
        assert_eq!(command("list:a", "k", "1", "traceparent"), "LPUSH a 1");
        assert_eq!(command("key:a:", "k", "1", ""), "SET a:k 1");
        assert_eq!(command("key:", "k", "", ""), "DEL k");
    }

    #[test]
    fn the_error_names_what_redis_cannot_carry() {
        for (found, wanted) in [
            (command("orders", "", "1", ""), "stream:NAME"),
            (command("set:a", "", "1", ""), "stream:NAME"),
            (command("list:", "", "1", ""), "needs a name"),
            (command("list:a", "k", "", ""), "`tombstone`"),
            (command("list:a", "", "1", "kind"), "`headers`"),
            (command("key:a", "", "1", ""), "needs a `key`"),
            (command("stream:a", "", "1", "key"), "set by the adapter"),
            (command("key:trium", "vir.a.1", "", ""), "reserved"),
        ] {
            assert!(found.contains(wanted), "{found}");
        }
    }
}
