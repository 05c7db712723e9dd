//! Encrypted connections, with the settings of libpq and the meaning that `psql` gives them: `sslmode`, `sslrootcert`,
//! `sslcrl`, `sslcrldir`, `sslcert` and `sslkey` in the URL, the variables PGSSLMODE and so on, and the files in
//! `~/.postgresql`.

use std::env::var;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, Error, InconsistentKeys};

use crate::connect::certificates::{self, Trusted, Verifier};
use crate::connect::conninfo::Settings;

/// The value of `sslrootcert` that stands for the authorities which the machine trusts.
const SYSTEM: &str = "system";

/// The value of `sslmode`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Mode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

/// How a connection is opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Attempt {
    Plain,
    Encrypted,
}

/// How connections to a server are encrypted.
#[derive(Clone, Debug)]
pub(crate) struct Encryption {
    mode: Mode,
    /// The file with the trusted authorities, or [`SYSTEM`].
    authorities: Option<String>,
    /// The files and folders with lists of revoked certificates, if they exist.
    revoked: Vec<PathBuf>,
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
}

impl Encryption {
    /// Takes its settings out of those of a URL.
    ///
    /// # Errors
    ///
    /// A setting has no such value, or a file cannot be used.
    pub(crate) fn take(settings: &mut Settings) -> Result<Self, String> {
        let keys = ["sslmode", "sslrootcert", "sslcert", "sslkey"];
        let [mode, authorities, certificate, key] = keys.map(|key| settings.take(key));
        let lists = ["sslcrl", "sslcrldir"].map(|key| settings.take(key));
        let is_system = authorities.as_deref() == Some(SYSTEM);
        let mode = match mode.as_deref() {
            None if is_system => Mode::VerifyFull,
            None | Some("prefer") => Mode::Prefer,
            Some("disable") => Mode::Disable,
            Some("allow") => Mode::Allow,
            Some("require") => Mode::Require,
            Some("verify-ca") => Mode::VerifyCa,
            Some("verify-full") => Mode::VerifyFull,
            Some(other) => return Err(format!("sslmode cannot be {other:?}")),
        };
        if is_system && mode < Mode::VerifyFull {
            return Err("sslrootcert=system needs sslmode=verify-full".to_owned());
        }
        let own = |name: &str| {
            Some(
                PathBuf::from(var("HOME").ok()?)
                    .join(".postgresql")
                    .join(name),
            )
        };
        let existing = |name| own(name).filter(|path| path.exists());
        let mut revoked: Vec<PathBuf> = lists.into_iter().flatten().map(Into::into).collect();
        if revoked.is_empty() {
            revoked.extend(own("root.crl"));
        }
        let encryption = Self {
            mode,
            authorities: authorities
                .or_else(|| existing("root.crt").map(|path| path.display().to_string())),
            revoked,
            certificate: certificate
                .map(Into::into)
                .or_else(|| existing("postgresql.crt")),
            key: key.map(Into::into).or_else(|| existing("postgresql.key")),
        };
        encryption.client()?;
        Ok(encryption)
    }

    /// Whether the certificate of the server is checked against CAs.
    pub(crate) fn checks_server(&self) -> bool {
        self.authorities
            .as_deref()
            .is_some_and(|file| file == SYSTEM || Path::new(file).exists())
    }

    /// What to try, in this order.
    pub(crate) fn attempts(&self) -> &'static [Attempt] {
        match self.mode {
            Mode::Disable => &[Attempt::Plain],
            Mode::Allow => &[Attempt::Plain, Attempt::Encrypted],
            Mode::Prefer => &[Attempt::Encrypted, Attempt::Plain],
            Mode::Require | Mode::VerifyCa | Mode::VerifyFull => &[Attempt::Encrypted],
        }
    }

    /// The settings of an encrypted connection. Reads the files each time, so that they can be renewed.
    ///
    /// # Errors
    ///
    /// A file cannot be used.
    pub(crate) fn client(&self) -> Result<ClientConfig, String> {
        let provider = Arc::new(provider());
        let trusted = match self.authorities.as_deref() {
            _ if self.mode == Mode::Disable => None,
            None if self.mode >= Mode::VerifyCa => {
                return Err(
                    "sslmode=verify-ca and verify-full need the CAs to trust: add \
                     sslrootcert=FILE, or sslrootcert=system for those that this machine trusts"
                        .to_owned(),
                );
            }
            None => None,
            // As in libpq, a missing file means that nobody checks the certificate.
            Some(file) if self.mode < Mode::VerifyCa && !Path::new(file).exists() => None,
            // As in libpq, the lists belong to authorities in a file.
            Some(SYSTEM) => Some((rustls_native_certs::load_native_certs().certs, Vec::new())),
            Some(file) => Some((certificates(file)?, certificates::lists(&self.revoked)?)),
        };
        let trusted = trusted
            .map(|(authorities, revoked)| Trusted::new(authorities, revoked, provider.clone()));
        let verifier = Verifier {
            provider: provider.clone(),
            trusted: trusted.transpose()?,
            checks_name: self.mode == Mode::VerifyFull,
        };
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut client = match (&self.certificate, &self.key) {
            (Some(certificate), Some(key)) => {
                let name = key.display();
                let chain = certificates(&certificate.display().to_string())?;
                let key = PrivateKeyDer::from_pem_file(key)
                    .map_err(|error| format!("the key {name} cannot be read: {error}"))?;
                let identity = identity(chain, key, &provider)
                    .map_err(|error| format!("the key {name} cannot be used: {error}"))?;
                Ok(builder.with_client_cert_resolver(Arc::new(identity)))
            }
            (Some(certificate), None) if self.mode != Mode::Disable => Err(format!(
                "the certificate {} has no key: add sslkey=FILE",
                certificate.display()
            )),
            _ => Ok(builder.with_no_client_auth()),
        }?;
        // Servers need it for `sslnegotiation=direct`.
        client.alpn_protocols = vec![b"postgresql".to_vec()];
        Ok(client)
    }
}

/// The client's certificate with its key. Only the server must understand the certificate, which may have version 1.
fn identity(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    provider: &CryptoProvider,
) -> Result<SingleCertAndKey, Error> {
    let identity = CertifiedKey::new(chain, provider.key_provider.load_private_key(key)?);
    match identity.keys_match() {
        Err(
            error @ (Error::InconsistentKeys(InconsistentKeys::KeyMismatch)
            | Error::NoCertificatesPresented),
        ) => Err(error),
        _ => Ok(identity.into()),
    }
}

fn certificates(file: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let unreadable = |error| format!("the certificates in {file} cannot be read: {error}");
    let read = CertificateDer::pem_file_iter(file).map_err(unreadable)?;
    read.collect::<Result<_, _>>().map_err(unreadable)
}

/// The same provider as for all connections of the cluster.
#[expect(deprecated, reason = "the note is about quantum computers")]
fn provider() -> CryptoProvider {
    ring::default_provider()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_cannot_be_honoured_is_refused_by_name() {
        for (url, named) in [
            ("postgres://db/x?sslmode=on", "sslmode"),
            (
                "postgres://db/x?sslmode=verify-full&sslrootcert=/none",
                "/none",
            ),
            (
                "postgres://db/x?sslmode=require&sslrootcert=system",
                "verify-full",
            ),
        ] {
            let refused = Encryption::take(&mut Settings::read(url).unwrap()).unwrap_err();
            assert!(refused.contains(named), "{refused}");
        }
    }
}
