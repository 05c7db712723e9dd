//! Secrets that are read from their file for each request, so that they can be rotated.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use hyper::header::HeaderValue;
use parking_lot::Mutex;
use triumvir_wire::text::read_text;

/// A file, and the last text that it had.
#[derive(Clone)]
pub(crate) struct Renewed {
    pub(crate) path: PathBuf,
    last: Arc<Mutex<Option<String>>>,
}

impl Renewed {
    pub(crate) fn new(path: PathBuf) -> Self {
        let last = Arc::default();
        Self { path, last }
    }

    /// Its text. A file is missing or empty for a moment while it is replaced, so the last text counts then. `None` if
    /// there never was one.
    pub(crate) fn text(&self) -> Result<Option<String>, String> {
        let mut last = self.last.lock();
        match read_text(&self.path) {
            Ok(text) if text.trim().is_empty() => {}
            Ok(text) => *last = Some(text.trim().to_owned()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(format!("cannot read {}: {error}", self.path.display())),
        }
        Ok(last.clone())
    }
}

impl PartialEq for Renewed {
    fn eq(&self, other: &Self) -> bool {
        self.path == other.path
    }
}

impl Eq for Renewed {}

/// A bearer token in a file.
#[derive(Clone)]
pub struct Token(Renewed);

impl Token {
    /// Reads the file for the first time.
    ///
    /// # Errors
    ///
    /// It has no token.
    pub fn in_file(path: PathBuf) -> Result<Self, String> {
        let token = Self(Renewed::new(path));
        token.header().map(|_| token)
    }

    /// The value of the header `authorization`.
    pub(crate) fn header(&self) -> Result<HeaderValue, String> {
        let text = self.0.text()?.unwrap_or_default();
        let token = text.strip_prefix("Bearer ").unwrap_or(&text);
        let is_token = !token.is_empty() && token.chars().all(|sign| sign.is_ascii_graphic());
        let header = HeaderValue::try_from(format!("Bearer {token}")).ok();
        let mut header = header.filter(|_| is_token).ok_or_else(|| {
            let path = self.0.path.display();
            format!("{path} must exist, and have one token without spaces")
        })?;
        header.set_sensitive(true);
        Ok(header)
    }
}

/// Shows no secret.
impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Token")
    }
}
