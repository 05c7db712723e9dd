//! Signs calls by the scheme of Standard Webhooks, version 1.

use std::fmt;
use std::path::PathBuf;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;

/// What a secret begins with.
const PREFIX: &str = "whsec_";
/// The minimum size of a secret, in bytes.
const BYTES_MIN: usize = 24;

/// The secret that this adapter shares with the service.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret {
    key: Vec<u8>,
    file: Option<PathBuf>,
}

/// The text is not a secret.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "a secret is {PREFIX} and at least {BYTES_MIN} random bytes in base64. To make one: \
     echo {PREFIX}$(head -c 32 /dev/urandom | base64)"
)]
pub struct SecretError;

impl Secret {
    /// Parses a secret.
    ///
    /// # Errors
    ///
    /// The text is not a secret.
    pub fn parse(text: &str) -> Result<Self, SecretError> {
        let encoded = text.trim().strip_prefix(PREFIX).ok_or(SecretError)?;
        let bytes = BASE64_STANDARD.decode(encoded).map_err(|_| SecretError)?;
        match bytes.len() {
            ..BYTES_MIN => Err(SecretError),
            _ => Ok(Self {
                key: bytes,
                file: None,
            }),
        }
    }

    /// Reads the secret from `file` for each call, so that it can be rotated. While the file has none, this one is used.
    #[must_use]
    pub fn renewed_in(self, file: PathBuf) -> Self {
        Self {
            file: Some(file),
            ..self
        }
    }

    fn renewed(&self) -> Option<Self> {
        Self::parse(&std::fs::read_to_string(self.file.as_ref()?).ok()?).ok()
    }

    /// The value of the header `webhook-signature`.
    pub(crate) fn sign(&self, id: &str, timestamp: u64, body: &[u8]) -> String {
        let renewed = self.renewed();
        let key = &renewed.as_ref().unwrap_or(self).key;
        let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("a key may have any length");
        mac.update(format!("{id}.{timestamp}.").as_bytes());
        mac.update(body);
        format!("v1,{}", BASE64_STANDARD.encode(mac.finalize().into_bytes()))
    }
}

/// Shows no secret.
impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_of_the_specification_has_its_signature() {
        let secret = Secret::parse("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").unwrap();
        let id = "msg_p5jXN8AQM9LWM0D4loKWxJek";
        let signature = secret.sign(id, 1_614_265_330, br#"{"test": 2432232314}"#);
        assert_eq!(signature, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }

    #[test]
    fn a_rotated_secret_signs_the_next_call() {
        let [old, new] = ["A", "B"].map(|letter| format!("whsec_{}", letter.repeat(32)));
        let sign = |secret: &Secret| secret.sign("id", 1, b"");
        let file = tempfile::NamedTempFile::new().unwrap();
        let first = Secret::parse(&old).unwrap();
        let rotating = first.clone().renewed_in(file.path().to_owned());
        assert_eq!(sign(&rotating), sign(&first));
        std::fs::write(file.path(), &new).unwrap();
        assert_eq!(sign(&rotating), sign(&Secret::parse(&new).unwrap()));
    }

    #[test]
    fn short_and_unencoded_secrets_are_refused() {
        for text in [
            "",
            "whsec_",
            "whsec_c2hvcnQ=",
            "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw",
            "whsec_?",
        ] {
            assert_eq!(Secret::parse(text), Err(SecretError), "{text}");
        }
    }
}
