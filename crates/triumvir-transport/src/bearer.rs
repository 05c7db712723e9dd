//! The credentials of a caller without a certificate: a token in a file that somebody renews, and the CA of the replicas.

use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use tokio_rustls::TlsConnector;
use tonic::codegen::http::HeaderValue;

use crate::CredentialsError;
use crate::files::{anonymous_connector, read};

/// The token in a directory of credentials. Kubernetes gives that of a service account this name, too.
pub(crate) const TOKEN: &str = "token";

pub(crate) struct Bearer {
    /// The directory with `ca.crt`.
    pub(crate) folder: PathBuf,
    file: PathBuf,
    last: Mutex<HeaderValue>,
}

impl Bearer {
    pub(crate) fn new(folder: PathBuf, file: PathBuf) -> Result<Self, CredentialsError> {
        // Every JWT begins like this.
        if file.to_string_lossy().starts_with("eyJ") && !file.exists() {
            return Err(CredentialsError::Content {
                path: "the token's file".into(),
                reason: "its setting has the token itself, and must have a path".to_owned(),
            });
        }
        let last = Mutex::new(authorization(&file)?);
        anonymous_connector(&folder)?;
        Ok(Self { folder, file, last })
    }

    /// Reads the CA for each connection, so it can be replaced.
    pub(crate) fn connector(&self) -> Result<TlsConnector, CredentialsError> {
        anonymous_connector(&self.folder)
    }

    /// The header `Authorization` with the token that is in the file now. While the file is being written, it is the last one.
    pub(crate) fn authorization(&self) -> HeaderValue {
        let now = authorization(&self.file);
        let mut last = self.last.lock();
        if let Ok(now) = now {
            *last = now;
        }
        last.clone()
    }
}

/// An error never quotes the file.
fn authorization(file: &Path) -> Result<HeaderValue, CredentialsError> {
    let useless = |reason: &str| CredentialsError::Content {
        path: file.to_owned(),
        reason: reason.to_owned(),
    };
    let content = read(file.to_owned())?;
    let token = content.trim_ascii();
    let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b"-._~+/=".contains(byte);
    if token.is_empty() {
        return Err(useless("it is empty"));
    }
    let value = HeaderValue::from_bytes(&[b"Bearer ", token].concat()).ok();
    let value = value.filter(|_| token.iter().all(is_allowed));
    let mut value = value.ok_or_else(|| useless("it must have one token, and nothing else"))?;
    value.set_sensitive(true);
    Ok(value)
}
