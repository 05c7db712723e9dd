//! The rules of the scripted replica in clients/workers.json.

use std::collections::HashMap;

use serde_json::Value;

/// What `$A`, `$B` and `$C` stand for.
type Texts = HashMap<String, String>;

#[derive(Default)]
pub(crate) struct Transcript {
    exchanges: Vec<Value>,
    /// How many exchanges have happened, or were skipped.
    pub(crate) passed: usize,
    pub(crate) faults: Vec<String>,
    /// The kind and the body of each request of an exchange, and the name of its answer.
    earlier: Vec<(String, Value, String)>,
    texts: Texts,
}

impl Transcript {
    pub(crate) fn new(exchanges: &Value) -> Self {
        Self {
            exchanges: exchanges.as_array().unwrap().clone(),
            ..Self::default()
        }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.passed == self.exchanges.len()
    }

    /// Returns the name of the answer.
    pub(crate) fn answer(&mut self, kind: &str, body: &Value) -> String {
        for (at, exchange) in self.exchanges.iter().enumerate().skip(self.passed) {
            let mut texts = self.texts.clone();
            if exchange["request"] == kind && matches(&exchange["has"], Some(body), &mut texts) {
                let answer = exchange["answer"].as_str().unwrap();
                (self.passed, self.texts) = (at + 1, texts);
                self.earlier
                    .push((kind.into(), body.clone(), answer.into()));
                return answer.into();
            }
            if exchange["optional"] != true {
                break;
            }
        }
        let same = self
            .earlier
            .iter()
            .rfind(|it| it.0 == kind && it.1 == *body);
        String::from(match (same, kind) {
            (Some((.., answer)), _) => answer.as_str(),
            (_, "claim") => "no-work",
            (_, "renew") => "renewed",
            (_, "heartbeat") if body.get("progress").is_none() => "alive",
            _ => {
                self.faults.push(format!("an unexpected {kind}: {body}"));
                "dropped"
            }
        })
    }
}

fn matches(pattern: &Value, value: Option<&Value>, texts: &mut Texts) -> bool {
    match (pattern, value) {
        (_, value) if pattern == "$absent" => value.is_none(),
        (Value::Object(fields), Some(Value::Object(found))) => fields
            .iter()
            .all(|(name, field)| matches(field, found.get(name), texts)),
        (Value::Array(all), Some(Value::Array(found))) => {
            all.len() == found.len()
                && all
                    .iter()
                    .zip(found)
                    .all(|(one, found)| matches(one, Some(found), texts))
        }
        (Value::String(end), Some(Value::String(text))) if end.starts_with('*') => {
            !text.is_empty() && text.ends_with(&end[1..])
        }
        (Value::String(name), Some(Value::String(text))) if name.starts_with('$') => {
            texts.entry(name.clone()).or_insert(text.clone());
            texts
                .iter()
                .all(|(other, known)| (other == name) == (known == text))
        }
        _ => Some(pattern) == value,
    }
}
