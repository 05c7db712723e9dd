//! Encrypted connections, with the settings of libpq and the meaning that `psql` gives them: `sslmode`, `sslrootcert`,
//! `sslcrl`, `sslcrldir`, `sslcert` and `sslkey` in the URL, the variables PGSSLMODE and so on, and the files in
//! `~/.postgresql`.

use std::collections::BTreeMap;
use std::env::var;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use percent_encoding::percent_decode_str;
use rustls::ClientConfig;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::verifier::{self, Trusted, Verifier};

/// The settings that the driver does not know, or not with all their values.
const KEYS: [&str; 6] = [
    "sslmode",
    "sslrootcert",
    "sslcrl",
    "sslcrldir",
    "sslcert",
    "sslkey",
];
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
    /// Takes the settings out of `url`. Returns them with what is left for the driver.
    ///
    /// # Errors
    ///
    /// A setting has no such value, or a file cannot be used.
    pub(crate) fn take(url: &str) -> Result<(String, Self), String> {
        let (rest, mut found) = split(url);
        let mut setting = |key: &str, variable: &str| {
            let set = found.remove(key).or_else(|| var(variable).ok());
            set.filter(|value| !value.is_empty())
        };
        let (mode, authorities) = (
            setting("sslmode", "PGSSLMODE"),
            setting("sslrootcert", "PGSSLROOTCERT"),
        );
        let files = [("sslcert", "PGSSLCERT"), ("sslkey", "PGSSLKEY")];
        let [certificate, key] = files.map(|(key, variable)| setting(key, variable));
        let lists = [("sslcrl", "PGSSLCRL"), ("sslcrldir", "PGSSLCRLDIR")];
        let lists = lists.map(|(key, variable)| setting(key, variable));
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
        Ok((rest, encryption))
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
            Some(file) => Some((certificates(file)?, verifier::lists(&self.revoked)?)),
        };
        let trusted = trusted
            .map(|(authorities, revoked)| Trusted::new(authorities, revoked, provider.clone()));
        let verifier = Verifier {
            provider: provider.clone(),
            trusted: trusted.transpose()?,
            checks_name: self.mode == Mode::VerifyFull,
        };
        let builder = ClientConfig::builder_with_provider(provider)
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
                let client = builder.with_client_auth_cert(chain, key);
                client.map_err(|error| format!("the key {name} cannot be used: {error}"))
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

/// Splits off the settings in [`KEYS`], from a URL or from a text such as `host=db1 sslmode=require`.
fn split(url: &str) -> (String, BTreeMap<String, String>) {
    let mut found = BTreeMap::new();
    let mut rest = Vec::new();
    let is_ours = |key: &str| KEYS.contains(&key);
    if url.contains("://") {
        let (server, query) = url.split_once('?').unwrap_or((url, ""));
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            match pair.split_once('=') {
                // JDBC has this, and libpq reads it, too.
                Some(("ssl", "true")) => {
                    drop(found.insert("sslmode".to_owned(), "require".to_owned()))
                }
                Some((key, value)) if is_ours(key) => {
                    let value = percent_decode_str(value).decode_utf8_lossy().into_owned();
                    found.insert(key.to_owned(), value);
                }
                _ => rest.push(pair),
            }
        }
        let query = if rest.is_empty() { "" } else { "?" };
        return (format!("{server}{query}{}", rest.join("&")), found);
    }
    let mut left = url.trim_start();
    while let Some((key, after)) = left.split_once('=') {
        let after = after.trim_start();
        let (end, value) = value(after);
        let whole = &left[..left.len() - after.len() + end];
        left = after[end..].trim_start();
        match is_ours(key.trim()) {
            true => drop(found.insert(key.trim().to_owned(), value)),
            false => rest.push(whole),
        }
    }
    rest.push(left);
    (rest.join(" ").trim_end().to_owned(), found)
}

/// The value at the start of `text`, which may stand between quotes, and where it ends.
fn value(text: &str) -> (usize, String) {
    let quoted = text.starts_with('\'');
    let (mut value, mut escaped) = (String::new(), false);
    for (at, letter) in text.char_indices().skip(usize::from(quoted)) {
        match letter {
            '\\' if !escaped => {
                escaped = true;
                continue;
            }
            '\'' if quoted && !escaped => return (at + 1, value),
            space if !quoted && !escaped && space.is_whitespace() => return (at, value),
            other => value.push(other),
        }
        escaped = false;
    }
    (text.len(), value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_driver_gets_what_is_left_of_a_url() {
        for (url, left, mode, root) in [
            (
                "postgres://a@db/x?sslmode=verify-ca&connect_timeout=3&sslrootcert=%2Fa%20b",
                "postgres://a@db/x?connect_timeout=3",
                "verify-ca",
                "/a b",
            ),
            (
                "postgres://db/x?sslmode=require",
                "postgres://db/x",
                "require",
                "",
            ),
            ("postgres://db/x", "postgres://db/x", "", ""),
            (
                r"host=db sslrootcert = '/a\'b c' password='x y' sslmode=require",
                "host=db password='x y'",
                "require",
                "/a'b c",
            ),
            ("sslmode=require host=db", "host=db", "require", ""),
        ] {
            let (rest, found) = split(url);
            let value = |key: &str| found.get(key).cloned().unwrap_or_default();
            assert_eq!(
                (&*rest, &*value("sslmode"), &*value("sslrootcert")),
                (left, mode, root)
            );
        }
    }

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
            let refused = Encryption::take(url).unwrap_err();
            assert!(refused.contains(named), "{refused}");
        }
    }
}
