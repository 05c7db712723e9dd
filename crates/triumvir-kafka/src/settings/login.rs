//! Translates the properties of SASL for librdkafka.

use std::path::{Path, PathBuf};

use triumvir_messages::read_user;

use super::{Properties, rename};

const MECHANISM: &str = "sasl.mechanisms";
const USER: [&str; 2] = ["sasl.username", "sasl.password"];

/// Returns the file with the token, if the mechanism is OAUTHBEARER.
pub(super) fn translate(
    all: &mut Properties,
    protocol: &str,
    user_file: Option<&Path>,
) -> Result<Option<PathBuf>, String> {
    rename(all, "sasl.mechanism", MECHANISM);
    let jaas = all.remove("sasl.jaas.config").unwrap_or_default();
    let mechanism = all
        .remove(MECHANISM)
        .unwrap_or_default()
        .to_ascii_uppercase();
    let mut user = USER.map(|name| all.remove(name));
    // The others name Java's classes, or say how to fetch a token.
    all.retain(|name, _| !name.starts_with("sasl."));
    if !protocol.starts_with("SASL_") {
        let has_user = user_file.is_some() || user[0].is_some() || !jaas.is_empty();
        return match has_user && protocol.is_empty() || user_file.is_some() {
            true => Err(
                "a user needs the property `security.protocol`: SASL_SSL or SASL_PLAINTEXT".into(),
            ),
            false => Ok(None),
        };
    }
    all.insert(MECHANISM.to_owned(), mechanism.clone());
    match (&*mechanism, user_file) {
        ("OAUTHBEARER", Some(file)) => return Ok(Some(file.to_owned())),
        ("OAUTHBEARER", None) => {
            return Err(
                "OAUTHBEARER needs the token in `user_file`: the adapter does not fetch one".into(),
            );
        }
        ("PLAIN" | "SCRAM-SHA-256" | "SCRAM-SHA-512", _) => {}
        _ => {
            return Err("the property `sasl.mechanism` must be PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER".into());
        }
    }
    if let Some(file) = user_file {
        let text = read_user(file).map_err(|error| error.to_string())?;
        let pair = text.split_once(':');
        let pair = pair.ok_or_else(|| format!("{} must contain USER:PASSWORD", file.display()))?;
        user = [pair.0, pair.1].map(|text| Some(text.to_owned()));
    } else if !jaas.is_empty() {
        let mut options = options(&jaas)
            .ok_or("the property `sasl.jaas.config` has a quote that is not closed")?;
        user = ["username", "password"].map(|name| options.remove(name));
    }
    for (name, value) in USER.into_iter().zip(user) {
        let value = value.ok_or_else(|| {
            format!("{mechanism} needs a username and a password: in `sasl.jaas.config`, in `sasl.username` and `sasl.password`, or in `user_file`")
        })?;
        all.insert(name.to_owned(), value);
    }
    Ok(None)
}

/// The options in `MODULE required NAME="VALUE" NAME='VALUE' NAME=VALUE;`.
fn options(mut jaas: &str) -> Option<Properties> {
    let mut options = Properties::new();
    while let Some((before, after)) = jaas.split_once('=') {
        let mut signs = after.trim_start().chars();
        let mut value = String::new();
        match signs.next() {
            Some(quote @ ('"' | '\'')) => loop {
                match signs.next()? {
                    '\\' => value.push(signs.next()?),
                    sign if sign == quote => break,
                    sign => value.push(sign),
                }
            },
            first => {
                let is_inside = |sign: &char| *sign != ';' && !sign.is_whitespace();
                value.extend(first.into_iter().chain(&mut signs).take_while(is_inside));
            }
        }
        let name = before.split_whitespace().next_back().unwrap_or_default();
        options.insert(name.to_owned(), value);
        jaas = signs.as_str();
    }
    Some(options)
}
