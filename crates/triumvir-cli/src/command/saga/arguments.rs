//! Checks names and JSON before the cluster is asked.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use triumvir_wire::sagas;

use crate::failure::Failure;

/// Leaves room for any indentation of a saga's data.
const FILE_MAX: usize = 1 << 20;

pub(super) fn name(text: &str) -> Result<String, String> {
    sagas::name(text).map_err(|failure| failure.detail)?;
    Ok(text.to_owned())
}

pub(super) fn word(text: &str) -> Result<String, String> {
    sagas::word("a name", text).map_err(|failure| failure.detail)?;
    Ok(text.to_owned())
}

/// An empty text is refused: it usually comes from a variable that is not set, or a command that has failed.
pub(super) fn json(text: &str) -> Result<String, String> {
    if let Err(error) = serde_json::from_str::<serde::de::IgnoredAny>(text) {
        return Err(format!(
            "expected JSON, such as {{\"item\": 7}} or \"text\": {error}"
        ));
    }
    let value = sagas::value("JSON", text).map_err(|failure| failure.detail)?;
    Ok(value.to_string())
}

pub(super) fn json_or_file(
    inline: Option<String>,
    file: Option<PathBuf>,
) -> Result<String, Failure> {
    let Some(file) = file else {
        return Ok(inline.unwrap_or_default());
    };
    let text = read(&file)
        .map_err(|error| Failure::usage(format!("cannot read {}: {error}", file.display())))?;
    json(&text).map_err(|why| Failure::usage(format!("{} is not valid: {why}", file.display())))
}

fn read(path: &Path) -> io::Result<String> {
    let source: Box<dyn Read> = match path == Path::new("-") {
        true => Box::new(io::stdin()),
        false => Box::new(File::open(path)?),
    };
    let mut bytes = Vec::new();
    if source.take(FILE_MAX as u64).read_to_end(&mut bytes)? == FILE_MAX {
        return Err(io::Error::other("it is too large for a saga"));
    }
    triumvir_wire::text::decode(&bytes)
}
