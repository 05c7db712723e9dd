//! The parameters of statements.
//!
//! The server calculates with floating-point numbers, and rounds money, as soon as one value in an expression is text or
//! a floating-point number. So a number with a fraction is sent as an exact decimal.

use mysql_async::Value;
use triumvir_adapter::{Param, Statement};

/// The most digits of a decimal in MariaDB and MySQL, and the most after its point.
const DIGITS_MAX: usize = 65;
const FRACTION_MAX: usize = 30;

/// The texts that run a statement with user variables as its parameters, in the order of their execution.
pub(crate) struct Variables {
    /// Sets all variables that are no decimals to `values`, and one to the text of the statement.
    pub(crate) set: String,
    pub(crate) values: Vec<Value>,
    /// Sets the decimals, and prepares the statement.
    pub(crate) prepare: String,
    pub(crate) execute: String,
}

/// Whether a statement has decimals in expressions. The server converts the arguments of a procedure exactly, and
/// returns its OUT parameters only if they are no variables.
pub(crate) fn need_variables(statement: &Statement) -> bool {
    let calls = crate::vote::statements::first_word(&statement.text) == "call";
    !calls
        && statement
            .params
            .iter()
            .any(|param| decimal(param).is_some())
}

/// See [`Variables`].
pub(crate) fn variables(statement: &Statement) -> Variables {
    let (mut set, mut decimals) = (vec!["@triumvir_text = ?".to_owned()], Vec::new());
    let (mut values, mut names) = (vec![statement.text.as_str().into()], Vec::new());
    for (at, param) in statement.params.iter().enumerate() {
        let name = format!("@triumvir_{at}");
        match decimal(param) {
            Some(literal) => decimals.push(format!("{name} = {literal}")),
            None => {
                set.push(format!("{name} = ?"));
                values.push(value(param));
            }
        }
        names.push(name);
    }
    Variables {
        set: format!("SET {}", set.join(", ")),
        values,
        prepare: format!(
            "SET {}; PREPARE triumvir FROM @triumvir_text",
            decimals.join(", ")
        ),
        execute: format!("EXECUTE triumvir USING {}", names.join(", ")),
    }
}

/// A parameter for the driver. The server converts text to the type that the statement needs. It does not accept the
/// text of a boolean as a number.
pub(crate) fn value(param: &Param) -> Value {
    match param {
        Param::Null => Value::NULL,
        Param::Bool(value) => Value::Int((*value).into()),
        Param::Number(text) => match (text.parse(), text.parse()) {
            (Ok(number), _) => Value::Int(number),
            (_, Ok(number)) => Value::UInt(number),
            _ => Value::Bytes(text.clone().into_bytes()),
        },
        Param::Text(text) => Value::Bytes(text.clone().into_bytes()),
    }
}

/// The literal of a number that is no 64-bit integer. `None` if the server has no decimal with so many digits: it is
/// sent as text then, and becomes a floating-point number.
fn decimal(param: &Param) -> Option<String> {
    let Param::Number(text) = param else {
        return None;
    };
    if !matches!(value(param), Value::Bytes(_)) {
        return None;
    }
    let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (sign, number) = match number.strip_prefix('-') {
        Some(number) => ("-", number),
        None => ("", number),
    };
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let exponent: isize = exponent.parse().ok()?;
    if exponent.unsigned_abs() > DIGITS_MAX {
        return None;
    }
    // The digits without the point, with zeros for a point that moves out of them.
    let before = usize::try_from(-exponent).unwrap_or(0);
    let after = usize::try_from(exponent).unwrap_or(0);
    let digits = format!("{:0<before$}{whole}{fraction}{:0<after$}", "", "");
    let point = (before + whole.len()).checked_add_signed(exponent)?;
    let (whole, fraction) = digits.split_at(point);
    let fraction = match after {
        0 => fraction,
        // The zeros that were not needed.
        _ => fraction.trim_end_matches('0'),
    };
    let whole = match whole.trim_start_matches('0') {
        "" => "0",
        whole => whole,
    };
    if fraction.len() > FRACTION_MAX || whole.len() + fraction.len() > DIGITS_MAX {
        return None;
    }
    Some(match fraction {
        "" => format!("{sign}{whole}"),
        _ => format!("{sign}{whole}.{fraction}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decimals_keep_their_digits() {
        let literal = |text: &str| decimal(&Param::Number(text.to_owned()));
        for (number, expected) in [
            ("0.01", "0.01"),
            ("-1.50", "-1.50"),
            ("1e-7", "0.0000001"),
            ("12.5E-3", "0.0125"),
            ("1.25e+1", "12.5"),
            ("1.5e3", "1500"),
            ("-2e2", "-200"),
            (
                "123456789012345678901234567890",
                "123456789012345678901234567890",
            ),
        ] {
            assert_eq!(literal(number).as_deref(), Some(expected), "{number}");
        }
        for number in [
            "7",
            "-7",
            "18446744073709551615",
            "1e300",
            "1e-31",
            "1e99999999999999999999",
        ] {
            assert_eq!(literal(number), None, "{number}");
        }
        assert_eq!(decimal(&Param::Text("0.01".to_owned())), None);
    }
}
