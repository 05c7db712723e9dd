//! Reads a folder with the files `ca.crt`, `tls.crt` and `tls.key`, and makes from it what rustls
//! needs. A secret of Kubernetes for TLS has the same files.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WantsClientCert, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{CryptoProvider, ring, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    ClientConfig, ConfigBuilder, DigitallySignedStruct, RootCertStore, ServerConfig,
    SignatureScheme, version,
};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::refusals::Naming;
use crate::{Identity, IdentityError, Protocol};

/// The certificates of the authorities that this process trusts. There may be several.
const AUTHORITY: &str = "ca.crt";
/// The certificate of this process, followed by those between it and the authority, if any.
pub(crate) const CERTIFICATE: &str = "tls.crt";
const KEY: &str = "tls.key";

/// A folder from which no credentials can be made.
#[derive(Debug, thiserror::Error)]
pub enum CredentialsError {
    /// A file cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// Why.
        source: std::io::Error,
    },
    /// A file has other content than it should have.
    #[error("{} has no usable content: {reason}", path.display())]
    Content {
        /// The file.
        path: PathBuf,
        /// Why.
        reason: String,
    },
    /// The certificate does not say who this process is.
    #[error("{}: {source}", path.display())]
    Identity {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        source: IdentityError,
    },
    /// The files do not belong together, or the certificate is not valid now.
    #[error("the certificate in {} cannot be used: {source}", folder.display())]
    Unusable {
        /// The folder.
        folder: PathBuf,
        /// Why.
        source: rustls::Error,
    },
    /// The certificate belongs to another process.
    #[error("{} belongs to {found}, but this process is {wanted}", folder.display())]
    OtherIdentity {
        /// The folder.
        folder: PathBuf,
        /// The owner of the certificate.
        found: Identity,
        /// Who this process is.
        wanted: String,
    },
}

/// The contents of the three files, to notice when they change.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Contents([Vec<u8>; 3]);

impl Contents {
    pub(crate) fn read(folder: &Path) -> Result<Self, CredentialsError> {
        let read = |name| read(folder.join(name));
        Ok(Self([read(AUTHORITY)?, read(CERTIFICATE)?, read(KEY)?]))
    }
}

pub(crate) fn read(path: PathBuf) -> Result<Vec<u8>, CredentialsError> {
    let text = triumvir_wire::text::read_text(&path);
    text.map(String::into_bytes)
        .map_err(|source| CredentialsError::Read { path, source })
}

/// The usable content of a folder.
pub(crate) struct Loaded {
    pub(crate) contents: Contents,
    pub(crate) identity: Identity,
    /// When the certificate ends, or one of its authorities, if that is earlier.
    pub(crate) ends: SystemTime,
    pub(crate) connector: TlsConnector,
    /// Checks who calls.
    clients: Arc<dyn ClientCertVerifier>,
    /// One that demands a certificate, and one for a process that also accepts tokens.
    servers: [ServerConfig; 2],
}

impl Loaded {
    pub(crate) fn new(folder: &Path, contents: Contents) -> Result<Self, CredentialsError> {
        let Contents([authority, certificate, key]) = &contents;
        let useless = |name: &str, reason: String| CredentialsError::Content {
            path: folder.join(name),
            reason,
        };
        let unusable = |source| CredentialsError::Unusable {
            folder: folder.to_owned(),
            source,
        };
        let roots = roots(folder, authority)?;
        let chain = certificates(certificate).map_err(|reason| useless(CERTIFICATE, reason))?;
        let identity = Identity::of(&chain[0]).map_err(|source| CredentialsError::Identity {
            path: folder.join(CERTIFICATE),
            source,
        })?;
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|error| useless(KEY, text(&error)))?;
        let provider = Arc::new(provider());
        let clients =
            WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build();
        let clients = clients.map_err(|error| useless(AUTHORITY, error.to_string()))?;
        let servers = Arc::new(AnyHost {
            roots,
            provider: provider.clone(),
        });
        // Others check both when this process connects and when it accepts. Say it now.
        let now = UnixTime::now();
        clients
            .verify_client_cert(&chain[0], &chain[1..], now)
            .map_err(unusable)?;
        servers
            .verify(&chain[0], &chain[1..], now)
            .map_err(unusable)?;

        let server = |demands| {
            // Proxies in front of the console often speak only TLS 1.2 to their servers.
            let versions = [&version::TLS13, &version::TLS12];
            let mut server = ServerConfig::builder_with_provider(provider.clone())
                .with_protocol_versions(if demands { &versions[..1] } else { &versions })?
                .with_client_cert_verifier(Arc::new(Naming(clients.clone(), demands)))
                .with_single_cert(chain.clone(), key.clone_key())?;
            // A resumed connection would keep the certificate of an earlier one.
            server.send_tls13_tickets = 0;
            server.session_storage = Arc::new(NoServerSessionStorage {});
            Ok(server)
        };
        let accepting = [
            server(true).map_err(unusable)?,
            server(false).map_err(unusable)?,
        ];
        let client = client(servers).and_then(|one| one.with_client_auth_cert(chain.clone(), key));
        Ok(Self {
            identity,
            ends: trusted_until(&chain, authority, now),
            connector: connector(client.map_err(unusable)?),
            clients,
            servers: accepting,
            contents,
        })
    }

    /// Checks the certificate at the other end of an open connection, followed by those between it and the authority.
    pub(crate) fn check(&self, chain: &[CertificateDer<'_>]) -> Result<(), rustls::Error> {
        let (own, between) = chain
            .split_first()
            .ok_or(rustls::Error::NoCertificatesPresented)?;
        self.clients
            .verify_client_cert(own, between, UnixTime::now())
            .map(drop)
    }

    /// With `tokens`, it also accepts callers without a certificate.
    pub(crate) fn acceptor(&self, protocol: Protocol, tokens: bool) -> TlsAcceptor {
        let mut config = self.servers[usize::from(tokens)].clone();
        config.alpn_protocols = vec![protocol.alpn()];
        TlsAcceptor::from(Arc::new(config))
    }
}

/// Connects without a certificate, and trusts the `ca.crt` in `folder`.
pub(crate) fn anonymous_connector(folder: &Path) -> Result<TlsConnector, CredentialsError> {
    let servers = AnyHost {
        roots: roots(folder, &read(folder.join(AUTHORITY))?)?,
        provider: Arc::new(provider()),
    };
    let client = client(Arc::new(servers)).map_err(|source| CredentialsError::Unusable {
        folder: folder.to_owned(),
        source,
    })?;
    Ok(connector(client.with_no_client_auth()))
}

fn roots(folder: &Path, pem: &[u8]) -> Result<Arc<RootCertStore>, CredentialsError> {
    let found = certificates(pem).map_err(|reason| CredentialsError::Content {
        path: folder.join(AUTHORITY),
        reason,
    })?;
    let mut roots = RootCertStore::empty();
    for root in found {
        roots
            .add(root)
            .map_err(|source| CredentialsError::Unusable {
                folder: folder.to_owned(),
                source,
            })?;
    }
    Ok(Arc::new(roots))
}

fn client(
    servers: Arc<AnyHost>,
) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, rustls::Error> {
    let builder = ClientConfig::builder_with_provider(servers.provider.clone());
    let builder = builder.with_protocol_versions(&[&version::TLS13])?;
    Ok(builder
        .dangerous()
        .with_custom_certificate_verifier(servers))
}

fn connector(mut client: ClientConfig) -> TlsConnector {
    client.resumption = Resumption::disabled();
    client.alpn_protocols = vec![Protocol::Http2.alpn()];
    TlsConnector::from(Arc::new(client))
}

/// The provider of cryptography. rustls prefers aws-lc-rs because it also has a key exchange that resists
/// quantum computers. ring compiles in seconds, with nothing but a C compiler.
#[expect(deprecated, reason = "the note is about quantum computers; see above")]
fn provider() -> CryptoProvider {
    ring::default_provider()
}

/// The certificates in a PEM file. There is at least one.
fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    match certificates {
        Ok(certificates) if certificates.is_empty() => Err("it has no certificate".to_owned()),
        Ok(certificates) => Ok(certificates),
        Err(error) => Err(text(&error)),
    }
}

fn text(error: &pem::Error) -> String {
    match error {
        pem::Error::NoItemsFound => "it has no private key".to_owned(),
        error => error.to_string(),
    }
}

/// When the last path from the first certificate of `chain` to one of the `authorities` ends. rustls ignores the end of
/// an authority, but the TLS libraries of applications do not.
fn trusted_until(chain: &[CertificateDer<'_>], authorities: &[u8], now: UnixTime) -> SystemTime {
    let algorithms = provider().signature_verification_algorithms.all;
    let through = |authority: &CertificateDer<'_>| {
        let anchors = [webpki::anchor_from_trusted_cert(authority).ok()?];
        let own = webpki::EndEntityCert::try_from(&chain[0]).ok()?;
        let path_end = |at| {
            let usage = webpki::KeyUsage::client_auth();
            let path = own
                .verify_for_usage(algorithms, &anchors, &chain[1..], at, usage, None, None)
                .ok()?;
            let between = path.intermediate_certificates().map(|one| end(&one.der()));
            Some(between.fold(end(&chain[0]), Ord::min))
        };
        // The chain may have both an old and a renewed certificate of one authority.
        let next = |ended: &SystemTime| {
            let after = ended.duration_since(SystemTime::UNIX_EPOCH).ok()? + Duration::from_secs(1);
            path_end(UnixTime::since_unix_epoch(after))
        };
        let last = std::iter::successors(path_end(now), next)
            .take(chain.len())
            .last()?;
        Some(last.min(end(authority)))
    };
    let authorities = certificates(authorities).unwrap_or_default();
    let latest = authorities.iter().filter_map(through).max();
    latest.unwrap_or_else(|| end(&chain[0]))
}

/// When the first of a caller's certificates ends. One that has ended already was not needed to accept the caller.
pub(crate) fn first_end(chain: &[CertificateDer<'_>]) -> SystemTime {
    let now = SystemTime::now();
    let between = chain
        .iter()
        .skip(1)
        .map(end)
        .filter(|ends| *ends + Duration::from_secs(1) > now);
    between.fold(chain.first().map_or(now, end), Ord::min)
}

/// When a certificate ends. webpki does not offer the time, but refuses a certificate that has ended
/// with an error that names it. So this asks about a time at which every certificate has ended.
fn end(certificate: &CertificateDer<'_>) -> SystemTime {
    let far = UnixTime::since_unix_epoch(Duration::from_secs(u64::from(u32::MAX) * 100));
    let usage = webpki::KeyUsage::client_auth();
    let refused = webpki::EndEntityCert::try_from(certificate).and_then(|certificate| {
        certificate
            .verify_for_usage(&[], &[], &[], far, usage, None, None)
            .map(|_| ())
    });
    match refused {
        Err(webpki::Error::CertExpired { not_after, .. }) => {
            SystemTime::UNIX_EPOCH + Duration::from_secs(not_after.as_secs())
        }
        _ => SystemTime::UNIX_EPOCH + Duration::from_secs(far.as_secs()),
    }
}

/// Accepts the certificate of a server from one of the authorities, whatever its host name is. The
/// host does not matter: whoever connects checks the [`Identity`] instead.
struct AnyHost {
    roots: Arc<RootCertStore>,
    provider: Arc<CryptoProvider>,
}

impl AnyHost {
    fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), rustls::Error> {
        let algorithms = self.provider.signature_verification_algorithms.all;
        let certificate = ParsedCertificate::try_from(certificate)?;
        verify_server_cert_signed_by_trust_anchor(
            &certificate,
            &self.roots,
            between,
            now,
            algorithms,
        )
    }
}

impl fmt::Debug for AnyHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AnyHost").finish_non_exhaustive()
    }
}

impl ServerCertVerifier for AnyHost {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.verify(certificate, between, now)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signed, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signed, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let algorithms = &self.provider.signature_verification_algorithms;
        algorithms.supported_schemes()
    }
}
