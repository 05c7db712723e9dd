//! Checks the certificate of a server as libpq does.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{
    CryptoProvider, verify_tls12_signature, verify_tls13_signature,
    verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use triumvir_participant::certificate::NEEDS_VERSION_3;
use x509_cert::Certificate;
use x509_cert::der::{Decode as _, Encode as _};

use crate::connect::version_1::{self, Algorithms};

/// The lists of revoked certificates in these files and folders, of which some may not exist.
///
/// # Errors
///
/// One exists and has no list.
pub(crate) fn lists(
    paths: &[PathBuf],
) -> Result<Vec<CertificateRevocationListDer<'static>>, String> {
    let mut all = Vec::new();
    for path in paths.iter().filter(|path| path.exists()) {
        let unreadable = |why: String| {
            let path = path.display();
            format!("the lists of revoked certificates in {path} cannot be read: {why}")
        };
        let files = match std::fs::read_dir(path) {
            Ok(directory) => directory.flatten().map(|entry| entry.path()).collect(),
            Err(_) => vec![path.clone()],
        };
        let before = all.len();
        for file in files {
            let read = CertificateRevocationListDer::pem_file_iter(file);
            let read = read.and_then(Iterator::collect::<Result<Vec<_>, _>>);
            all.extend(read.map_err(|error| unreadable(error.to_string()))?);
        }
        if all.len() == before {
            return Err(unreadable("there is none".to_owned()));
        }
    }
    Ok(all)
}

/// The authorities to trust.
#[derive(Debug)]
pub(crate) struct Trusted {
    /// `None` if no authority can sign certificates of others.
    chains: Option<Arc<WebPkiServerVerifier>>,
    /// Servers often have a certificate that they have signed themselves, and the same one is trusted.
    certificates: Vec<CertificateDer<'static>>,
    has_lists: bool,
}

impl Trusted {
    /// # Errors
    ///
    /// There is no authority, or a list of revoked certificates is invalid.
    pub(crate) fn new(
        certificates: Vec<CertificateDer<'static>>,
        revoked: Vec<CertificateRevocationListDer<'static>>,
        provider: Arc<CryptoProvider>,
    ) -> Result<Self, String> {
        if certificates.is_empty() {
            return Err("there is no CA to trust".to_owned());
        }
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.iter().cloned());
        let has_lists = !revoked.is_empty();
        let chains = match roots.is_empty() {
            true => None,
            false => {
                let builder = WebPkiServerVerifier::builder_with_provider(roots.into(), provider);
                let builder = builder.with_crls(revoked).enforce_revocation_expiration();
                Some(builder.build().map_err(|error| error.to_string())?)
            }
        };
        Ok(Self {
            chains,
            certificates,
            has_lists,
        })
    }

    /// Checks who has signed a certificate, and nothing about its names.
    fn check(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
        algorithms: Algorithms<'_>,
    ) -> Result<(), Error> {
        if !self.has_lists && self.certificates.iter().any(|own| own == certificate) {
            return is_valid_at(certificate, now);
        }
        if let Some(old) = version_1::read(certificate) {
            let has_issued = |root: &&CertificateDer<'_>| {
                parse(root).is_some_and(|root| version_1::is_issued_by(&old, &root, algorithms))
            };
            let mut issuers = self.certificates.iter().filter(has_issued);
            return match !self.has_lists && issuers.any(|root| is_valid_at(root, now).is_ok()) {
                true => is_valid_at(certificate, now),
                false => Err(Error::General(format!(
                    "no root CA in sslrootcert has signed the server's certificate itself, or there is a list of \
                     revoked certificates. Chains and lists cannot be checked, because {NEEDS_VERSION_3}"
                ))),
            };
        }
        let Some(chains) = &self.chains else {
            return Err(CertificateError::UnknownIssuer.into());
        };
        match chains.verify_server_cert(certificate, intermediates, name, &[], now) {
            // The name is checked last.
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) => Ok(()),
            checked => checked.map(drop),
        }
    }
}

fn is_valid_at(certificate: &CertificateDer<'_>, now: UnixTime) -> Result<(), Error> {
    let parsed = parse(certificate).ok_or(CertificateError::BadEncoding)?;
    let validity = parsed.tbs_certificate().validity();
    let [begin, end] = [validity.not_before, validity.not_after];
    let [begin, end] = [begin, end].map(|time| time.to_unix_duration().as_secs());
    match now.as_secs() {
        now if now < begin => Err(CertificateError::NotValidYet.into()),
        now if now > end => Err(CertificateError::Expired.into()),
        _ => Ok(()),
    }
}

fn parse(certificate: &CertificateDer<'_>) -> Option<Certificate> {
    Certificate::from_der(certificate).ok()
}

/// Checks the certificate of a server.
#[derive(Debug)]
pub(crate) struct Verifier {
    pub(crate) provider: Arc<CryptoProvider>,
    /// `None` if every certificate is accepted.
    pub(crate) trusted: Option<Trusted>,
    pub(crate) checks_name: bool,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(trusted) = &self.trusted else {
            return Ok(ServerCertVerified::assertion());
        };
        let algorithms = self.provider.signature_verification_algorithms.all;
        trusted.check(certificate, intermediates, name, now, algorithms)?;
        if self.checks_name && !common_name_fits(certificate, name) {
            if version_1::read(certificate).is_some() {
                return Err(CertificateError::NotValidForName.into());
            }
            verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        let Some(old) = version_1::read(certificate) else {
            return verify_tls12_signature(message, certificate, signature, algorithms);
        };
        let is_signed = algorithms.mapping.iter().any(|(scheme, of_scheme)| {
            *scheme == signature.scheme
                && version_1::has_signed(&old, message, signature.signature(), of_scheme)
        });
        match is_signed {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        let Some(old) = version_1::read(certificate) else {
            return verify_tls13_signature(message, certificate, signature, algorithms);
        };
        let key = old.tbs_certificate().subject_public_key_info().to_der();
        let key = key.map_err(|_| CertificateError::BadEncoding)?;
        verify_tls13_signature_with_raw_key(message, &key.into(), signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider
            .signature_verification_algorithms
            .supported_schemes()
    }
}

/// Whether the common name is that of the server. As in libpq, it counts only in a certificate without alternative
/// names.
fn common_name_fits(certificate: &CertificateDer<'_>, name: &ServerName<'_>) -> bool {
    use x509_cert::der::asn1::{PrintableStringRef, Utf8StringRef};
    use x509_cert::der::oid::db::rfc4519::COMMON_NAME;
    use x509_cert::der::oid::db::rfc5912::ID_CE_SUBJECT_ALT_NAME;
    let Some(parsed) = parse(certificate) else {
        return false;
    };
    let parsed = parsed.tbs_certificate();
    let mut extensions = parsed.extensions().into_iter().flatten();
    if extensions.any(|extension| extension.extn_id == ID_CE_SUBJECT_ALT_NAME) {
        return false;
    }
    let parts = parsed.subject().iter();
    let names = parts
        .filter(|part| part.oid == COMMON_NAME)
        .filter_map(|part| {
            let utf8 = part.value.decode_as::<Utf8StringRef<'_>>();
            let utf8 = utf8.map(|text| text.as_str().to_owned());
            let printable = || part.value.decode_as::<PrintableStringRef<'_>>();
            utf8.or_else(|_| printable().map(|text| text.as_str().to_owned()))
                .ok()
        });
    let wanted = name.to_str();
    let fits = |own: &String| match own.strip_prefix("*.") {
        // A star stands for the first label only.
        Some(domain) => wanted
            .split_once('.')
            .is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain)),
        None => own.eq_ignore_ascii_case(&wanted),
    };
    names.last().is_some_and(|own| fits(&own))
}
