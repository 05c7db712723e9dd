//! Tells operators whose certificates this process refuses, and when those that it accepts expire.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use metrics::{counter, describe_counter, describe_gauge, gauge};
use parking_lot::{Mutex, MutexGuard};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, SignatureScheme};
use tokio::time::Instant;

use crate::Identity;

/// A refusal is shown for this long after the caller's last attempt, unless it connects before.
const SHOWN: Duration = Duration::from_secs(300);
/// Whoever reaches the port can claim any name. So their number and their length are limited.
const CALLERS_MAX: usize = 100;
const NAME_MAX: usize = 256;

/// Why a connection is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reason {
    Expired,
    Untrusted,
    NoCertificate,
    ClearText,
    /// The handshake has failed otherwise. For example, the caller does not trust this process.
    Handshake,
}

impl Reason {
    const ALL: [Self; 5] = [
        Self::Expired,
        Self::Untrusted,
        Self::NoCertificate,
        Self::ClearText,
        Self::Handshake,
    ];

    pub(crate) fn of(error: &io::Error) -> Self {
        match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(
                CertificateError::Expired | CertificateError::ExpiredContext { .. },
            )) => Self::Expired,
            Some(rustls::Error::InvalidCertificate(_)) => Self::Untrusted,
            Some(rustls::Error::NoCertificatesPresented) => Self::NoCertificate,
            _ => Self::Handshake,
        }
    }

    pub(crate) fn count(self, connections: u64) {
        let reason = match self {
            Self::Expired => "expired",
            Self::Untrusted => "untrusted",
            Self::NoCertificate => "no-certificate",
            Self::ClearText => "clear-text",
            Self::Handshake => "handshake",
        };
        counter!("triumvir_connections_refused_total", "reason" => reason).increment(connections);
    }
}

/// A caller whose certificate was refused lately, and that has not connected since.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RefusedCaller {
    /// The URI in the certificate. Nobody vouches for it.
    pub caller: String,
    /// Whether the certificate has expired. Otherwise it is not trusted for another reason.
    pub expired: bool,
    /// The time since its last attempt.
    pub ago: Duration,
}

/// The last refusal of each caller.
#[derive(Default)]
pub(crate) struct Refusals(Mutex<BTreeMap<String, (Reason, Instant)>>);

impl Refusals {
    /// Creates the metrics, so that alerts see their first change.
    pub(crate) fn describe_metrics() {
        describe_counter!(
            "triumvir_connections_refused_total",
            "Connections that were refused before or in the TLS handshake"
        );
        describe_gauge!(
            "triumvir_callers_refused",
            "Callers whose certificate was refused in the last five minutes, and that have not connected since"
        );
        describe_gauge!(
            "triumvir_caller_certificate_end_timestamp_seconds",
            "When the certificate of the caller's latest connection expires, in seconds since 1970"
        );
        for reason in Reason::ALL {
            reason.count(0);
        }
    }

    pub(crate) fn refused(&self, caller: &Identity, reason: Reason) {
        let mut refusals = self.recent();
        let caller: String = caller.to_string().chars().take(NAME_MAX).collect();
        if refusals.len() < CALLERS_MAX || refusals.contains_key(&caller) {
            refusals.insert(caller, (reason, Instant::now()));
        }
        publish(refusals.len());
    }

    /// `caller` has connected with a certificate that expires at `ends`.
    pub(crate) fn accepted(&self, caller: &Identity, ends: SystemTime) {
        let since_1970 = ends.duration_since(SystemTime::UNIX_EPOCH);
        gauge!(
            "triumvir_caller_certificate_end_timestamp_seconds",
            "role" => caller.role().as_str(),
            "caller" => caller.name().to_owned()
        )
        .set(since_1970.unwrap_or_default().as_secs_f64());
        let mut refusals = self.recent();
        refusals.remove(&caller.to_string());
        publish(refusals.len());
    }

    /// Lists them, and brings their metric up to date.
    pub(crate) fn list(&self) -> Vec<RefusedCaller> {
        let refusals = self.recent();
        publish(refusals.len());
        let listed = refusals.iter().map(|(caller, (reason, at))| RefusedCaller {
            caller: caller.clone(),
            expired: *reason == Reason::Expired,
            ago: at.elapsed(),
        });
        listed.collect()
    }

    fn recent(&self) -> MutexGuard<'_, BTreeMap<String, (Reason, Instant)>> {
        let mut refusals = self.0.lock();
        refusals.retain(|_, (_, at)| at.elapsed() < SHOWN);
        refusals
    }
}

fn publish(callers: usize) {
    gauge!("triumvir_callers_refused").set(callers as f64);
}

tokio::task_local! {
    /// The owner of the certificate that was refused in this task's handshake.
    static REFUSED: RefCell<Option<Identity>>;
}

/// Runs a handshake. If [`Naming`] refuses a certificate in it, also returns whom that names.
pub(crate) async fn naming<T>(handshake: impl Future<Output = T>) -> (T, Option<Identity>) {
    let named = async { (handshake.await, REFUSED.with(RefCell::take)) };
    REFUSED.scope(RefCell::default(), named).await
}

/// Checks callers as the inner verifier does, and notes whom it refuses: rustls hands out only accepted certificates.
/// The second field says whether a caller must have one.
#[derive(Debug)]
pub(crate) struct Naming(pub(crate) Arc<dyn ClientCertVerifier>, pub(crate) bool);

impl ClientCertVerifier for Naming {
    fn client_auth_mandatory(&self) -> bool {
        self.1
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let verified = self.0.verify_client_cert(certificate, between, now);
        if verified.is_err() {
            let _ = REFUSED.try_with(|refused| refused.replace(Identity::of(certificate).ok()));
        }
        verified
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Role;

    #[tokio::test(start_paused = true)]
    async fn refusals_are_limited_and_end_when_the_caller_connects_or_gives_up() {
        let client = |number: usize| Identity::new("shop", Role::Client, &number.to_string());
        let refusals = Refusals::default();
        for number in 0..2 * CALLERS_MAX {
            refusals.refused(&client(number).unwrap(), Reason::Untrusted);
        }
        assert_eq!(refusals.list().len(), CALLERS_MAX);
        refusals.accepted(&client(0).unwrap(), SystemTime::now());
        assert_eq!(refusals.list().len(), CALLERS_MAX - 1);
        tokio::time::advance(SHOWN / 2).await;
        refusals.refused(&client(1).unwrap(), Reason::Expired);
        tokio::time::advance(SHOWN / 2).await;
        let left = RefusedCaller {
            caller: "spiffe://shop/client/1".to_owned(),
            expired: true,
            ago: SHOWN / 2,
        };
        assert_eq!(refusals.list(), [left]);
    }
}
