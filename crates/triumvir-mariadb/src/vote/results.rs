//! The rows that a statement returns, as JSON. Every value is text, as with other databases.

use mysql_async::consts::ColumnType;
use mysql_async::{Row, Value};
use serde_json::Value as Json;
use triumvir_adapter::column_names;

/// One object for each row of a result.
pub(crate) fn json(rows: Vec<Row>) -> Vec<Json> {
    let columns = rows.first().map(Row::columns_ref).unwrap_or_default();
    let names: Vec<_> = columns.iter().map(|column| column.name_str()).collect();
    let names = column_names(&names);
    let object = |row: Row| {
        let columns = row.columns();
        let fields = row.unwrap().into_iter().zip(columns.iter()).zip(&names);
        let fields =
            fields.map(|((value, column), name)| (name.clone(), text(value, column.column_type())));
        Json::Object(fields.collect())
    };
    rows.into_iter().map(object).collect()
}

fn text(value: Value, column: ColumnType) -> Json {
    let text = match value {
        Value::NULL => return Json::Null,
        Value::Bytes(bytes) => match String::from_utf8(bytes) {
            Ok(text) => uniform(text, column),
            Err(error) => hex(error.as_bytes()),
        },
        Value::Int(number) => number.to_string(),
        Value::UInt(number) => number.to_string(),
        Value::Float(number) => number.to_string(),
        Value::Double(number) => number.to_string(),
        Value::Date(year, month, day, ..) if column == ColumnType::MYSQL_TYPE_DATE => {
            format!("{year:04}-{month:02}-{day:02}")
        }
        Value::Date(year, month, day, hour, minute, second, micros) => format!(
            "{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}{}",
            fraction(micros)
        ),
        Value::Time(negative, days, hours, minutes, seconds, micros) => format!(
            "{}{:02}:{minutes:02}:{seconds:02}{}",
            if negative { "-" } else { "" },
            days * 24 + u32::from(hours),
            fraction(micros)
        ),
    };
    Json::String(text)
}

/// The server writes the values of some statements itself. They must look like those that it sends in binary form.
fn uniform(text: String, column: ColumnType) -> String {
    use ColumnType::*;
    let same = match column {
        MYSQL_TYPE_TINY | MYSQL_TYPE_SHORT | MYSQL_TYPE_INT24 | MYSQL_TYPE_LONG
        | MYSQL_TYPE_LONGLONG | MYSQL_TYPE_YEAR => {
            text.parse::<i128>().ok().map(|number| number.to_string())
        }
        MYSQL_TYPE_FLOAT => text.parse::<f32>().ok().map(|number| number.to_string()),
        MYSQL_TYPE_DOUBLE => text.parse::<f64>().ok().map(|number| number.to_string()),
        MYSQL_TYPE_DATETIME | MYSQL_TYPE_TIMESTAMP | MYSQL_TYPE_TIME => {
            text.split_once('.').and_then(|(whole, digits)| {
                let micros = format!("{digits:0<6}").parse().ok()?;
                Some(format!("{whole}{}", fraction(micros)))
            })
        }
        _ => None,
    };
    same.unwrap_or(text)
}

fn fraction(micros: u32) -> String {
    match micros {
        0 => String::new(),
        _ => format!(".{micros:06}"),
    }
}

/// Bytes that are no text, in the notation of SQL.
fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().map(|byte| format!("{byte:02X}"));
    format!("0x{}", digits.collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_written_in_one_way() {
        use ColumnType::*;
        let date = Value::Date(2026, 1, 2, 3, 4, 5, 60);
        assert_eq!(text(date.clone(), MYSQL_TYPE_DATE), "2026-01-02");
        let kind = MYSQL_TYPE_DATETIME;
        assert_eq!(text(date, kind), "2026-01-02 03:04:05.000060");
        let time = Value::Time(true, 1, 2, 3, 4, 0);
        assert_eq!(text(time, MYSQL_TYPE_TIME), "-26:03:04");
        assert_eq!(text(Value::NULL, MYSQL_TYPE_TIME), Json::Null);
        for (sent, column, expected) in [
            (&b"\xff\x01"[..], MYSQL_TYPE_BLOB, "0xFF01"),
            (b"007", MYSQL_TYPE_VAR_STRING, "007"),
            (b"007", MYSQL_TYPE_LONG, "7"),
            (b"1e20", MYSQL_TYPE_DOUBLE, "100000000000000000000"),
            (b"1.50", MYSQL_TYPE_NEWDECIMAL, "1.50"),
            (b"-26:03:04.00", MYSQL_TYPE_TIME, "-26:03:04"),
            (
                b"2026-01-02 03:04:05.12",
                kind,
                "2026-01-02 03:04:05.120000",
            ),
        ] {
            assert_eq!(text(Value::Bytes(sent.to_vec()), column), expected);
        }
    }
}
