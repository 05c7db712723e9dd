//! `--database NAME=URL` and `TRIUMVIR_DATABASE_NAME=URL`. Each sets the URL in the table `[database.NAME]`.

use std::collections::BTreeSet;

use figment::value::{Empty, Value};
use triumvir_wire::document::prepared::is_plain;

use super::Key;
use super::source::Layer;
use super::unknown_variables::is_service_link;

pub(super) const PREFIX: &str = "TRIUMVIR_DATABASE_";

/// The rule for names.
pub(crate) const DATABASE_NAME: &str =
    "the name must have 1 to 40 lowercase letters, digits and hyphens";

/// The variable for the URL of the database `name`.
pub(crate) fn database_variable(name: &str) -> String {
    format!("{PREFIX}{}", name.replace('-', "_").to_uppercase())
}

/// `NAME=URL` for each of the `variables` that names a database.
pub(super) fn among(variables: impl Iterator<Item = (String, String)>) -> Vec<String> {
    let named = |(variable, url): (String, String)| {
        let name = variable
            .strip_prefix(PREFIX)?
            .replace('_', "-")
            .to_lowercase();
        let is_link = is_service_link(&variable) && (url.starts_with("tcp:") || !url.contains('/'));
        (!url.is_empty() && !is_link).then(|| format!("{name}={url}"))
    };
    variables.filter_map(named).collect()
}

/// Sets the URLs of one source. An error never quotes one: it may have a password.
pub(super) fn set<'a>(
    layer: &mut Layer,
    key: &Key,
    texts: impl Iterator<Item = &'a str>,
) -> Result<(), String> {
    let mut names = BTreeSet::new();
    for text in texts {
        let pair = text.split_once('=').filter(|(name, _)| is_plain(name));
        let (name, url) = pair.ok_or_else(|| format!("expected NAME=URL; {DATABASE_NAME}"))?;
        if !names.insert(name) {
            return Err(format!("{name} occurs twice"));
        }
        let (own, other, value) = match url.strip_prefix("file:") {
            Some(path) => ("url_file", "url", path),
            None => ("url", "url_file", url),
        };
        layer.set(&format!("{}.{name}.{own}", key.path), value.into());
        layer.set(
            &format!("{}.{name}.{other}", key.path),
            Value::from(Empty::None),
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_name_databases_unless_they_are_empty_or_from_kubernetes() {
        let variables = [
            (&*database_variable("sea-port"), "postgres://a,b/c?d=e"),
            ("TRIUMVIR_DATABASE_stock", "file:/run/secrets/stock"),
            ("TRIUMVIR_DATABASE_EMPTY", ""),
            ("TRIUMVIR_DATABASE_PORT", "tcp://10.0.0.1:5432"),
            ("TRIUMVIR_DATABASE_SERVICE_HOST", "10.0.0.1"),
            ("DATABASE_URL", "postgres://a/b"),
        ];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(
            among(variables.into_iter()),
            [
                "sea-port=postgres://a,b/c?d=e",
                "stock=file:/run/secrets/stock"
            ]
        );
    }
}
