//! Converts an error of the merge to a message with the key and the source of its value.

use figment::Metadata;
use figment::error::{Actual, Kind};

use super::Process;
use super::flags::place;
use super::source::Source;
use crate::failure::Failure;

/// The source of a merged value, as text for people.
pub(super) fn origin<P: Process>(metadata: &Metadata, path: &str) -> String {
    if let Some(file) = metadata
        .source
        .as_ref()
        .and_then(|source| source.file_path())
    {
        return format!("file {}", file.display());
    }
    let key = P::keys().find(|key| key.path == path);
    let source = [Source::Environment, Source::Flag]
        .into_iter()
        .find(|source| source.name() == metadata.name);
    match (key, source) {
        (Some(key), Some(source)) => place(key, source),
        _ => metadata.name.to_string(),
    }
}

/// The message for the first error.
pub(super) fn explain<P: Process>(error: figment::Error) -> Failure {
    let Some(first) = error.into_iter().next() else {
        return Failure::usage("the configuration cannot be read");
    };
    let path = first.path.join(".");
    let origin = first
        .origins()
        .first()
        .map(|first| origin::<P>(&first.metadata, &path));
    let place = origin
        .map(|origin| format!("{origin}: "))
        .unwrap_or_default();
    match &first.kind {
        Kind::InvalidType(Actual::Str(text), _) if text.contains("://") => {
            Failure::usage(format!("{place}`{path}` cannot be a URL"))
                .next("write the URL of a database as url = \"…\" below [database.NAME]")
        }
        Kind::UnknownField(name, _) if ["port", "tls"].contains(&&**name) && (path.starts_with("database.") || path.starts_with("adapters.")) => {
Failure::usage(format!("{place}`{path}` is no setting: a hosted database uses the port and the certificate of its replica"))
.next("delete this key. The replica's keys are `listen` and `tls`") }
Kind::UnknownField(name, fields) => {
            let section = path.rsplit_once('.').map_or("", |(section, _)| section);
            let known = P::keys().map(|key| key.path).filter(|known| {
                let part = known.rsplit_once('.').map_or("", |(section, _)| section);
                part == section
            });
            let known = match known.collect::<Vec<_>>() {
                known if known.is_empty() => fields.join(", "),
                known => known.join(", "),
            };
            let path = if path.is_empty() { name } else { &path };
            Failure::usage(format!("{place}unknown key `{path}`"))
                .next(format!("known keys: {known}"))
        }
        kind => Failure::usage(format!("{place}`{path}`: {kind}")),
    }
}
