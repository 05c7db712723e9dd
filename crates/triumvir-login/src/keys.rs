//! Keeps the keys of an issuer current. Those that are known stay valid while the issuer does not answer, also across a
//! restart: the data directory has a copy.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jsonwebtoken::jwk::{Jwk, KeyOperations, PublicKeyUse};
use jsonwebtoken::{AlgorithmFamily, DecodingKey, Header};
use metrics::gauge;
use serde_json::{Value, json};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::IssuerSettings;
use crate::provider::Provider;
use crate::refusal::{Reason, Refusal};
use crate::settings::text;

/// How often the keys are fetched. A key that the issuer withdraws is valid for so long.
const EVERY: Duration = Duration::from_secs(60);
/// The same after a failure, and for a file.
const SOON: Duration = Duration::from_secs(5);
/// Tokens that no known key has signed make a replica ask no more often than this. Anybody can send them.
const PAUSE: Duration = Duration::from_secs(1);
/// How long a call waits for a key. Callers must get the answer before their own timeouts, and then ask again.
const WAIT: Duration = Duration::from_millis(1500);
/// How many calls may do so.
const WAITING_MAX: usize = 256;

#[derive(Debug)]
pub(crate) struct Key {
    jwk: Jwk,
    pub(crate) decoding: DecodingKey,
    pub(crate) withdrawn: CancellationToken,
}

#[derive(Debug)]
pub(crate) struct Keys {
    issuer: String,
    settings: Arc<IssuerSettings>,
    copy: PathBuf,
    known: watch::Sender<Known>,
    wanted: Notify,
    waiting: Semaphore,
}

#[derive(Debug, Default)]
struct Known {
    keys: Vec<Arc<Key>>,
    /// When the last attempt to fetch them began.
    asked: Option<Instant>,
    /// Why it has failed.
    trouble: Option<String>,
}

impl Key {
    /// `None` if the key is for something else, or of an unknown kind.
    fn new(jwk: &Value) -> Option<Self> {
        let jwk: Jwk = serde_json::from_value(jwk.clone()).ok()?;
        let (usage, operations) = (&jwk.common.public_key_use, &jwk.common.key_operations);
        let verifies = usage
            .as_ref()
            .is_none_or(|usage| *usage == PublicKeyUse::Signature)
            && operations
                .as_ref()
                .is_none_or(|all| all.contains(&KeyOperations::Verify));
        let decoding = DecodingKey::from_jwk(&jwk).ok()?;
        (verifies && decoding.family() != AlgorithmFamily::Hmac).then(|| Self {
            jwk,
            decoding,
            withdrawn: CancellationToken::new(),
        })
    }

    fn fits(&self, header: &Header) -> bool {
        let common = &self.jwk.common;
        (header.kid.is_none() || common.key_id.is_none() || header.kid == common.key_id)
            && common
                .key_algorithm
                .is_none_or(|only| only == header.alg.into())
            && self.decoding.family() == header.alg.family()
    }
}

impl Keys {
    /// Fails if a file of the settings cannot be used. It does not ask the issuer.
    pub(crate) fn new(
        issuer: &str,
        settings: Arc<IssuerSettings>,
        copy: PathBuf,
    ) -> Result<Self, String> {
        let this = Self {
            issuer: issuer.to_owned(),
            settings,
            copy,
            known: watch::Sender::default(),
            wanted: Notify::new(),
            waiting: Semaphore::new(WAITING_MAX),
        };
        if let Some(set) = this.in_file() {
            let set = set?;
            this.take(&set)?;
            // A replica must be able to start after the last key was withdrawn.
            if set["keys"] != json!([]) {
                this.has_keys()?;
            }
            return Ok(this);
        }
        Provider::new(this.settings.clone())?;
        if let Some(file) = &this.settings.token_file {
            text(file)?;
        }
        if let Some(copy) = this.stored().filter(|copy| copy["source"] == this.source()) {
            // Without a usable copy, they are fetched.
            let _ = this.take(&copy);
        }
        Ok(this)
    }

    /// The keys that may have signed a token with this header. If none is known, asks the issuer.
    pub(crate) async fn fitting(&self, header: &Header) -> Result<Vec<Arc<Key>>, Refusal> {
        let fitting = || {
            let known = self.known.borrow();
            let keys = known.keys.iter().filter(|key| key.fits(header));
            Some(keys.cloned().collect::<Vec<_>>()).filter(|keys| !keys.is_empty())
        };
        if let Some(keys) = fitting() {
            return Ok(keys);
        }
        let is_current = self.ask_now().await;
        let issuer = &self.issuer;
        fitting().ok_or_else(|| match is_current {
            true => Reason::Signature.because(format!("no key of the issuer {issuer} has signed the token")),
            // Only the log says why: the caller is a stranger.
            false => Reason::IssuerDown.because(format!(
                "this replica does not know the key of the token, and cannot get the keys of the issuer {issuer}"
            )),
        })
    }

    /// Why the last attempt to fetch them has failed.
    pub(crate) fn trouble(&self) -> Option<String> {
        let known = self.known.borrow();
        Some(format!("{}: {}", self.issuer, known.trouble.as_ref()?))
    }

    /// Waits for the next attempt to fetch the keys. Returns whether that has worked in time. Nobody waits for an issuer
    /// that is known to be down.
    pub(crate) async fn ask_now(&self) -> bool {
        let Ok(_waiting) = self.waiting.try_acquire() else {
            return false;
        };
        let (now, mut known) = (Instant::now(), self.known.subscribe());
        self.wanted.notify_one();
        if self.trouble().is_some() {
            return false;
        }
        let fetched = timeout(WAIT, known.wait_for(|known| known.asked >= Some(now))).await;
        fetched.is_ok_and(|known| known.is_ok_and(|known| known.trouble.is_none()))
    }

    /// Fetches the keys again and again.
    pub(crate) async fn refresh(&self) {
        let issuer = &self.issuer;
        loop {
            let asked = Some(Instant::now());
            let trouble = self.fetch().await.err();
            match (&trouble, &self.known.borrow().trouble) {
                (Some(why), before) if before.as_ref() != Some(why) => {
                    tracing::warn!(
                        issuer,
                        why,
                        "cannot get the keys of an issuer; the known ones stay in use"
                    );
                }
                (None, Some(_)) => tracing::info!(issuer, "got the keys of the issuer again"),
                _ => {}
            }
            let is_up = trouble.is_none();
            self.known
                .send_modify(|known| (known.asked, known.trouble) = (asked, trouble));
            let count = self.known.borrow().keys.len();
            gauge!("triumvir_issuer_up", "issuer" => issuer.clone()).set(u8::from(is_up));
            gauge!("triumvir_issuer_keys", "issuer" => issuer.clone()).set(count as f64);
            sleep(PAUSE).await;
            let every = if is_up && self.settings.keys_file.is_none() {
                EVERY
            } else {
                SOON
            };
            let _ = timeout(every - PAUSE, self.wanted.notified()).await;
        }
    }

    async fn fetch(&self) -> Result<(), String> {
        if let Some(set) = self.in_file() {
            return self.take(&set?).and_then(|()| self.has_keys());
        }
        let set = Provider::load(&self.settings).await?.keys().await?;
        self.take(&set)?;
        let copy = json!({ "source": self.source(), "keys": set["keys"] });
        if self.stored().as_ref() != Some(&copy) {
            let new = self.copy.with_extension("new");
            let written = std::fs::write(&new, copy.to_string());
            if let Err(error) = written.and_then(|()| std::fs::rename(new, &self.copy)) {
                tracing::warn!(file = %self.copy.display(), %error, "cannot store the keys of an issuer");
            }
        }
        self.has_keys()
    }

    /// Replaces the keys. The tokens of those that are gone end at once, also if no key is left.
    fn take(&self, set: &Value) -> Result<(), String> {
        let listed = set["keys"]
            .as_array()
            .ok_or("the set of keys has no list `keys`")?;
        let mut keys: Vec<_> = listed.iter().filter_map(Key::new).map(Arc::new).collect();
        self.known.send_modify(|known| {
            for old in known.keys.drain(..) {
                match keys.iter_mut().find(|new| new.jwk == old.jwk) {
                    Some(new) => *new = old,
                    None => old.withdrawn.cancel(),
                }
            }
            known.keys = keys;
        });
        Ok(())
    }

    fn has_keys(&self) -> Result<(), String> {
        match self.known.borrow().keys.is_empty() {
            true => Err("the set of keys has no public key for signatures".to_owned()),
            false => Ok(()),
        }
    }

    fn in_file(&self) -> Option<Result<Value, String>> {
        let file = self.settings.keys_file.as_ref()?;
        let parse = |bytes: Vec<u8>| {
            serde_json::from_slice(&bytes)
                .map_err(|error| format!("{} is not JSON: {error}", file.display()))
        };
        Some(text(file).map(String::into_bytes).and_then(parse))
    }

    fn stored(&self) -> Option<Value> {
        serde_json::from_slice(&std::fs::read(&self.copy).ok()?).ok()
    }

    /// A copy counts only for the settings that have led to it.
    fn source(&self) -> Value {
        json!([self.settings.url, self.settings.keys_url])
    }
}

#[cfg(test)]
mod tests {
    use jsonwebtoken::Algorithm;

    use super::*;

    #[test]
    fn a_key_serves_only_its_purpose_and_its_algorithm() {
        let key = |name: &str, value: Value| {
            Key::new(&json!({"kty": "RSA", "n": "AQAB", "e": "AQAB", name: value}))
        };
        assert!(key("use", json!("sig")).is_some());
        assert!(key("use", json!("enc")).is_none() && key("key_ops", json!(["encrypt"])).is_none());
        assert!(Key::new(&json!({"kty": "oct", "k": "AQAB"})).is_none());
        let fits = |algorithm| {
            key("alg", json!("PS256"))
                .unwrap()
                .fits(&Header::new(algorithm))
        };
        assert!(fits(Algorithm::PS256) && !fits(Algorithm::RS256));
    }
}
