//! Signs calls by the scheme of Standard Webhooks, version 1.

use std::fmt;
use std::path::PathBuf;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;

use crate::renewed::Renewed;

/// What a secret begins with.
const PREFIX: &str = "whsec_";
/// The minimum size of a secret, in bytes.
const BYTES_MIN: usize = 24;

/// The secret that this adapter shares with the service.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret {
    /// During a rotation, there are several. Each adds a signature.
    keys: Vec<Vec<u8>>,
    file: Option<Renewed>,
}

/// The text is not a secret.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "a secret is {PREFIX} and at least {BYTES_MIN} random bytes in base64. To make one: \
     echo {PREFIX}$(head -c 32 /dev/urandom | base64)"
)]
pub struct SecretError;

impl Secret {
    /// Parses a secret, or several with spaces or line breaks between them.
    ///
    /// # Errors
    ///
    /// The text is not a secret.
    pub fn parse(text: &str) -> Result<Self, SecretError> {
        let key = |text: &str| {
            let bytes = BASE64_STANDARD.decode(text.strip_prefix(PREFIX)?).ok()?;
            (bytes.len() >= BYTES_MIN).then_some(bytes)
        };
        let keys: Option<Vec<_>> = text.split_whitespace().map(key).collect();
        let keys = keys.filter(|keys| !keys.is_empty()).ok_or(SecretError)?;
        Ok(Self { keys, file: None })
    }

    /// Reads the secret from `file` for each call, so that it can be rotated. While the file is missing or empty, the last
    /// secret is used. While it has anything else, no call is made.
    #[must_use]
    pub fn renewed_in(self, file: PathBuf) -> Self {
        Self {
            file: Some(Renewed::new(file)),
            ..self
        }
    }

    fn renewed(&self) -> Result<Option<Self>, String> {
        let Some(file) = &self.file else {
            return Ok(None);
        };
        let parsed = file.text()?.as_deref().map(Self::parse).transpose();
        parsed.map_err(|error| format!("{} cannot be used: {error}", file.path.display()))
    }

    /// The value of the header `webhook-signature`.
    pub(crate) fn sign(&self, id: &str, timestamp: u64, body: &[u8]) -> Result<String, String> {
        let renewed = self.renewed()?;
        let sign = |key: &Vec<u8>| {
            let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("a key may have any length");
            mac.update(format!("{id}.{timestamp}.").as_bytes());
            mac.update(body);
            format!("v1,{}", BASE64_STANDARD.encode(mac.finalize().into_bytes()))
        };
        let keys = &renewed.as_ref().unwrap_or(self).keys;
        Ok(keys.iter().map(sign).collect::<Vec<_>>().join(" "))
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
        assert_eq!(
            signature.unwrap(),
            "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="
        );
    }

    #[test]
    fn a_rotated_secret_signs_the_next_call() {
        let [old, new] = ["A", "B"].map(|letter| format!("whsec_{}", letter.repeat(32)));
        let sign = |secret: &Secret| secret.sign("id", 1, b"").unwrap();
        let file = tempfile::NamedTempFile::new().unwrap();
        let first = Secret::parse(&old).unwrap();
        let rotating = first.clone().renewed_in(file.path().to_owned());
        assert_eq!(sign(&rotating), sign(&first));
        std::fs::write(file.path(), &new).unwrap();
        let second = Secret::parse(&new).unwrap();
        assert_eq!(sign(&rotating), sign(&second));
        std::fs::write(file.path(), "").unwrap();
        assert_eq!(sign(&rotating), sign(&second));
        std::fs::write(file.path(), format!("\u{feff}{new}\r\n{old}\r\n")).unwrap();
        let both = format!("{} {}", sign(&second), sign(&first));
        assert_eq!(sign(&rotating), both);
        std::fs::write(file.path(), "whsec_typo").unwrap();
        assert!(rotating.sign("id", 1, b"").is_err());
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
