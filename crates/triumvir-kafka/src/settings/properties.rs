//! Reads a file in the format of `java.util.Properties`. Errors name a line, and never quote it.

use super::Properties;

/// Only librdkafka knows these, and the programs that read its files know no escapes.
const LITERAL: [&str; 2] = ["sasl.username", "sasl.password"];

pub(super) fn parse(bytes: &[u8]) -> Result<Properties, String> {
    let text = triumvir_wire::text::decode(bytes).map_err(|error| error.to_string())?;
    let mut lines = (1..).zip(text.lines().map(str::trim_start));
    let mut all = Properties::new();
    while let Some((number, line)) = lines.next() {
        if line.is_empty() || line.starts_with(['#', '!']) {
            continue;
        }
        let end = line.find(|sign: char| "=:".contains(sign) || sign.is_whitespace());
        let (name, rest) = line.split_at(end.unwrap_or(line.len()));
        let is_plain = |sign: char| sign.is_ascii_alphanumeric() || "._-".contains(sign);
        // Java would take a lost piece of a JAAS configuration, or a lone password, for a property.
        let is_lost = name.is_empty() || rest.is_empty() || name == "password";
        if is_lost || !name.chars().all(is_plain) {
            return Err(format!(
                "line {number} is no NAME=VALUE; if it continues a line, that must end with a backslash"
            ));
        }
        let rest = rest.trim();
        let mut value = rest.strip_prefix(['=', ':']).unwrap_or(rest).to_owned();
        if !LITERAL.contains(&name) {
            while (value.len() - value.trim_end_matches('\\').len()) % 2 == 1 {
                value.pop();
                value += lines.next().map_or("", |(_, line)| line.trim_end());
            }
            value = unescape(&value).ok_or(format!(
                "line {number} has \\u without four hex digits; write a backslash as \\\\"
            ))?;
        }
        all.insert(name.to_owned(), value.trim().to_owned());
    }
    Ok(all)
}

fn unescape(text: &str) -> Option<String> {
    let (mut units, mut signs) = (Vec::new(), text.chars());
    while let Some(sign) = signs.next() {
        let sign = match sign {
            '\\' => match signs.next()? {
                'u' => {
                    let (digits, rest) = signs.as_str().split_at_checked(4)?;
                    units.push(u16::from_str_radix(digits, 16).ok()?);
                    signs = rest.chars();
                    continue;
                }
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'f' => '\x0c',
                other => other,
            },
            other => other,
        };
        units.extend_from_slice(sign.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16(&units).ok()
}
