//! The TLS settings of connections to a service.

use std::path::Path;
use std::time::{Duration, Instant};

use hyper_rustls::ConfigBuilderExt as _;
use parking_lot::Mutex;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ConfigBuilder, RootCertStore, WantsVerifier};

use crate::StartError;

/// The same provider as for all connections of the cluster.
#[expect(deprecated, reason = "the note is about quantum computers")]
pub(crate) fn provider() -> CryptoProvider {
    ring::default_provider()
}

fn builder() -> ConfigBuilder<ClientConfig, WantsVerifier> {
    ClientConfig::builder_with_provider(provider().into())
        .with_safe_default_protocol_versions()
        .expect("the provider supports them")
}

pub(crate) fn no_authorities() -> ClientConfig {
    builder()
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth()
}

/// Trusts the machine's authorities. Without encryption, only a proxy could need them, so the machine may have none.
///
/// An adapter with many receivers reads them once for all.
pub(crate) fn for_http(is_encrypted: bool) -> Result<ClientConfig, StartError> {
    const KEPT: Duration = Duration::from_secs(1);
    static MACHINE: Mutex<Option<(Instant, ClientConfig)>> = Mutex::new(None);
    let mut machine = MACHINE.lock();
    if let Some((_, config)) = machine.as_ref().filter(|(since, _)| since.elapsed() < KEPT) {
        return Ok(config.clone());
    }
    match read(None) {
        Ok(config) => Ok(machine.insert((Instant::now(), config)).1.clone()),
        Err(_) if !is_encrypted => Ok(no_authorities()),
        Err(error) => Err(error),
    }
}

/// Trusts `ca.crt` in `directory`, or else the machine's authorities. Shows `tls.crt`, if that is there.
pub(crate) fn read(directory: Option<&Path>) -> Result<ClientConfig, StartError> {
    let file = |name| Some(directory?.join(name)).filter(|path| path.exists());
    let (authorities, own) = (file("ca.crt"), file("tls.crt"));
    if let (Some(directory), None, None) = (directory, &authorities, &own) {
        return Err(unusable(directory, "it has neither ca.crt nor tls.crt"));
    }
    let trusting = match authorities {
        Some(path) => {
            let mut roots = RootCertStore::empty();
            for one in certificates(&path)? {
                roots.add(one).map_err(|error| unusable(&path, error))?;
            }
            builder().with_root_certificates(roots)
        }
        None => builder()
            .with_native_roots()
            .map_err(StartError::Authorities)?,
    };
    let Some(own) = own else {
        return Ok(trusting.with_no_client_auth());
    };
    let path = own.with_extension("key");
    let key =
        PrivateKeyDer::from_pem_slice(&pem(&path)?).map_err(|error| unusable(&path, error))?;
    let config = trusting.with_client_auth_cert(certificates(&own)?, key);
    config.map_err(|error| unusable(&path, error))
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, StartError> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem(path)?).collect();
    match all.map_err(|error| unusable(path, error))? {
        all if all.is_empty() => Err(unusable(path, "it has no certificate")),
        all => Ok(all),
    }
}

fn pem(path: &Path) -> Result<Vec<u8>, StartError> {
    let text = triumvir_wire::text::read_text(path);
    text.map(String::into_bytes)
        .map_err(|error| unusable(path, error))
}

fn unusable(path: &Path, why: impl std::fmt::Display) -> StartError {
    StartError::Tls(format!("{}: {why}", path.display()))
}
