//! Writes the values of sagas as JSON, and refuses those that would not come back.

use ciborium::Value as Tree;
use serde::Serialize;
use serde::ser::Error as _;
use serde_json::{Error, Value};

/// Like [`serde_json::to_string`].
pub(crate) fn to_string(value: &impl Serialize) -> Result<String, Error> {
    let text = serde_json::to_string(value)?;
    check(value)?;
    Ok(text)
}

/// Like [`serde_json::to_value`].
pub(crate) fn to_value(value: &impl Serialize) -> Result<Value, Error> {
    let json = serde_json::to_value(value)?;
    check(value)?;
    Ok(json)
}

/// JSON has no float that is not finite, and `serde_json` silently writes `null` for it. A tree of CBOR keeps such a float.
fn check(value: &impl Serialize) -> Result<(), Error> {
    match Tree::serialized(value).ok().as_ref().and_then(not_finite) {
        Some(float) => Err(Error::custom(format!("JSON has no number {float}"))),
        None => Ok(()),
    }
}

fn not_finite(tree: &Tree) -> Option<f64> {
    match tree {
        Tree::Float(float) => Some(*float).filter(|float| !float.is_finite()),
        Tree::Array(items) => items.iter().find_map(not_finite),
        Tree::Map(fields) => fields.iter().find_map(|(_, value)| not_finite(value)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Serialize)]
    enum Price {
        Each { amounts: Vec<Option<f32>> },
    }

    #[test]
    fn a_float_that_is_not_finite_is_refused_at_any_depth() {
        let price = |amount| Price::Each {
            amounts: vec![None, Some(amount)],
        };
        for amount in [f32::NAN, f32::INFINITY, f32::NEG_INFINITY] {
            let wanted = format!("JSON has no number {amount}");
            assert_eq!(to_string(&price(amount)).unwrap_err().to_string(), wanted);
            assert_eq!(to_value(&amount).unwrap_err().to_string(), wanted);
        }
        let text = to_string(&price(1.5)).unwrap();
        assert_eq!(text, r#"{"Each":{"amounts":[null,1.5]}}"#);
    }
}
