//! What a marker holds. The packages for all languages read each other's markers.

use anyhow::{Context as _, ensure};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use triumvir_wire::v1::{self, saga_then::Wake};

use super::template::unhex;

/// Begins a value with a choice. That is no JSON, so an older worker fails, and does not drop the choice.
const CHOICE: char = '>';

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Marker {
    /// The time of the attempt that has written it.
    pub(crate) at_millis: u64,
    pub(crate) is_refusal: bool,
    /// The reason of the refusal, or the result with the choice.
    pub(crate) value: String,
}

/// The object `step` of a commit over HTTP.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Report {
    result: Box<RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    goto: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    end: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    at_millis: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    after_millis: Option<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    children: Vec<Child>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Child {
    name: String,
    #[serde(default)]
    input: Box<RawValue>,
}

impl Marker {
    /// Reads `AT_MILLIS,REFUSED,HEX`.
    pub(super) fn of_row(row: &str) -> anyhow::Result<Self> {
        let mut columns = row.split(',');
        let mut next = || columns.next().context("a marker lacks a column");
        Ok(Self {
            at_millis: next()?.parse()?,
            is_refusal: next()? == "1",
            value: unhex(next()?)?,
        })
    }

    /// The value for a step that has done its work.
    pub(crate) fn encode(result: String, then: Option<v1::SagaThen>) -> anyhow::Result<String> {
        let Some(then) = then else { return Ok(result) };
        let mut report = Report {
            result: RawValue::from_string(result)?,
            ..Report::default()
        };
        match then.choice {
            Some(choice) if choice.step.is_empty() => report.end = true,
            choice => report.goto = choice.map(|it| it.step),
        }
        match then.wake {
            Some(Wake::AtMillis(time)) => report.at_millis = Some(time),
            Some(Wake::AfterMillis(time)) => report.after_millis = Some(time),
            None => {}
        }
        for v1::NewSaga { name, input } in then.children {
            let input = RawValue::from_string(input)?;
            report.children.push(Child { name, input });
        }
        Ok(format!("{CHOICE}{}", serde_json::to_string(&report)?))
    }

    /// The reverse of [`Self::encode`]. It refuses a choice that it does not know, which would be dropped.
    pub(crate) fn decode(value: &str) -> anyhow::Result<(String, v1::SagaThen)> {
        let report = match value.strip_prefix(CHOICE) {
            Some(object) => serde_json::from_str(object)?,
            None => Report {
                result: serde_json::from_str(value)?,
                ..Report::default()
            },
        };
        ensure!(report.goto.as_deref() != Some(""), "`goto` names no step");
        let step = report.goto.or(report.end.then(String::new));
        let after = report.after_millis.map(Wake::AfterMillis);
        let children = report.children.into_iter().map(|child| v1::NewSaga {
            name: child.name,
            input: child.input.to_string(),
        });
        let then = v1::SagaThen {
            choice: step.map(|step| v1::SagaGoto { step }),
            wake: report.at_millis.map(Wake::AtMillis).or(after),
            children: children.collect(),
        };
        Ok((report.result.to_string(), then))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_has_the_form_of_the_other_packages() {
        for value in [
            "123456789012345678901234567890",
            r#">{"result":7,"goto":"ship","after_millis":0}"#,
            r#">{"result":null,"end":true}"#,
            r#">{"result":">","at_millis":5,"children":[{"name":"a/1","input":[1]}]}"#,
        ] {
            let (result, then) = Marker::decode(value).unwrap();
            let then = Some(then).filter(|then| *then != v1::SagaThen::default());
            assert_eq!(Marker::encode(result, then).unwrap(), value);
        }
        for value in ["", "sold out", r#">{"newer":1}"#, r#">{"goto":""}"#] {
            assert!(Marker::decode(value).is_err(), "{value}");
        }
    }
}
