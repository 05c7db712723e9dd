//! Turns what editors and shells save into text.

use std::io;
use std::path::Path;

/// The text of `bytes` without a byte order mark, and with `\n` at the ends of its lines.
///
/// # Errors
///
/// They are neither UTF-8, nor UTF-16 with a byte order mark.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    match encoding_rs::UTF_8.decode(bytes) {
        (text, _, false) => Ok(text.replace("\r\n", "\n").replace('\r', "\n")),
        (_, _, true) => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "it is not valid UTF-8: save it in that encoding",
        )),
    }
}

/// The text of a file.
///
/// # Errors
///
/// The file cannot be read, or [`decode`] refuses it.
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    decode(&std::fs::read(path)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_and_line_ends_are_dropped_and_no_encoding_is_guessed() {
        let saved = "\u{feff}é\r\nb\rc\n";
        let wide = |unit: fn(u16) -> [u8; 2]| saved.encode_utf16().flat_map(unit).collect();
        for bytes in [saved.into(), wide(u16::to_le_bytes), wide(u16::to_be_bytes)] {
            let bytes: Vec<u8> = bytes;
            assert_eq!(decode(&bytes).unwrap(), "é\nb\nc\n");
        }
        assert!(decode(b"caf\xe9").is_err());
    }
}
