//! Reads a text file as editors and shells save it.

use std::io;
use std::path::Path;

/// The text of a file in UTF-8, or in UTF-16 with a byte order mark. Other bytes count as Latin-1.
///
/// # Errors
///
/// The file cannot be read.
pub fn read_text(path: &Path) -> io::Result<String> {
    let wide = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let units: Vec<_> = bytes.as_chunks().0.iter().copied().map(unit).collect();
        String::from_utf16(&units).map_err(io::Error::other)
    };
    let text = match &std::fs::read(path)?[..] {
        [0xff, 0xfe, rest @ ..] => wide(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => wide(rest, u16::from_be_bytes)?,
        bytes => match str::from_utf8(bytes) {
            Ok(text) => text.trim_start_matches('\u{feff}').to_owned(),
            Err(_) => bytes.iter().copied().map(char::from).collect(),
        },
    };
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}
