//! Values that a browser keeps in a cookie. It can read them, and cannot change them. Every replica accepts those of the
//! others, so a person stays logged in when a replica is lost.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;
use serde::Serialize;
use serde::de::DeserializeOwned;

const KEY_BYTES_MIN: usize = 32;

#[derive(Debug)]
pub(crate) struct Seal {
    /// It is read at each use. A new key ends all sessions.
    pub(crate) key_file: PathBuf,
    /// A value counts only where this text is the same, although the key may have been copied to another cluster.
    pub(crate) context: String,
}

impl Seal {
    pub(crate) fn key(&self) -> Result<hmac::Key, String> {
        let file = self.key_file.display();
        let bytes = std::fs::read(&self.key_file)
            .map_err(|error| format!("cannot read {file}: {error}"))?;
        let bytes = bytes.trim_ascii();
        if bytes.len() < KEY_BYTES_MIN {
            return Err(format!(
                "{file} must have at least {KEY_BYTES_MIN} random bytes"
            ));
        }
        Ok(hmac::Key::new(hmac::HMAC_SHA256, bytes))
    }

    pub(crate) fn close(
        &self,
        purpose: &str,
        value: &impl Serialize,
        time: Duration,
    ) -> Result<String, String> {
        let ends = SystemTime::now() + time;
        let json = serde_json::to_vec(&(ends, value)).map_err(|error| error.to_string())?;
        let text = URL_SAFE_NO_PAD.encode(json);
        let tag = hmac::sign(&self.key()?, self.signed(purpose, &text).as_bytes());
        Ok(format!("{text}.{}", URL_SAFE_NO_PAD.encode(tag)))
    }

    /// The value and its end. `None` if it has ended, or was not made here for this purpose.
    pub(crate) fn open<T: DeserializeOwned>(
        &self,
        purpose: &str,
        sealed: &str,
    ) -> Option<(SystemTime, T)> {
        let (text, tag) = sealed.split_once('.')?;
        let (key, tag) = (self.key().ok()?, URL_SAFE_NO_PAD.decode(tag).ok()?);
        hmac::verify(&key, self.signed(purpose, text).as_bytes(), &tag).ok()?;
        let opened: (SystemTime, T) =
            serde_json::from_slice(&URL_SAFE_NO_PAD.decode(text).ok()?).ok()?;
        (opened.0 > SystemTime::now()).then_some(opened)
    }

    fn signed(&self, purpose: &str, text: &str) -> String {
        format!("{purpose}\0{}\0{text}", self.context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_opens_only_unchanged_in_time_and_where_it_was_made() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, [7; 32]).unwrap();
        let seal = |context: &str| Seal {
            key_file: file.path().to_owned(),
            context: context.to_owned(),
        };
        let close = |name: &str, seconds| {
            seal("shop")
                .close("session", &name, Duration::from_secs(seconds))
                .unwrap()
        };
        let opens = |context, purpose, sealed: &str| {
            seal(context).open::<String>(purpose, sealed).is_some()
        };
        let (alice, eve) = (close("alice", 3600), close("eve", 3600));
        assert!(opens("shop", "session", &alice));
        assert!(!opens("staging", "session", &alice) && !opens("shop", "attempt", &alice));
        assert!(!opens("shop", "session", &close("alice", 0)));
        let mixed = format!(
            "{}.{}",
            alice.split_once('.').unwrap().0,
            eve.split_once('.').unwrap().1
        );
        assert!(!opens("shop", "session", &mixed));
        std::fs::write(&file, [8; 32]).unwrap();
        assert!(!opens("shop", "session", &alice));
    }
}
