//! Certificates of X.509 version 1. The commands in PostgreSQL's manual make them with OpenSSL 3.0, and libpq accepts them,
//! but rustls cannot read them.

use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm};
use x509_cert::der::{Any, Decode as _, Encode as _};
use x509_cert::ext::pkix::{BasicConstraints, NameConstraints};
use x509_cert::spki::AlgorithmIdentifierOwned;
use x509_cert::{Certificate, Version};

pub(crate) type Algorithms<'a> = &'a [&'static dyn SignatureVerificationAlgorithm];

/// The certificate, if it has version 1.
pub(crate) fn read(certificate: &CertificateDer<'_>) -> Option<Certificate> {
    let read = Certificate::from_der(certificate).ok()?;
    (read.tbs_certificate().version() == Version::V1).then_some(read)
}

/// Whether `root` is a root CA without constraints, and has signed `certificate` itself.
pub(crate) fn is_issued_by(
    certificate: &Certificate,
    root: &Certificate,
    all: Algorithms<'_>,
) -> bool {
    let (own, of_root) = (certificate.tbs_certificate(), root.tbs_certificate());
    let is_ca = of_root.version() == Version::V1
        || matches!(of_root.get_extension::<BasicConstraints>(), Ok(Some((_, basic))) if basic.ca);
    let is_free = matches!(of_root.get_extension::<NameConstraints>(), Ok(None));
    if !(is_ca
        && is_free
        && of_root.issuer() == of_root.subject()
        && own.issuer() == of_root.subject())
    {
        return false;
    }
    let (Ok(message), Some(signature)) = (own.to_der(), certificate.signature().as_bytes()) else {
        return false;
    };
    let mut named = all.to_vec();
    named.retain(|algorithm| is(own.signature(), &algorithm.signature_alg_id()));
    has_signed(root, &message, signature, &named)
}

/// Whether the key of `signer` has made this signature, with one of the algorithms.
pub(crate) fn has_signed(
    signer: &Certificate,
    message: &[u8],
    signature: &[u8],
    algorithms: Algorithms<'_>,
) -> bool {
    let key = signer.tbs_certificate().subject_public_key_info();
    let Some(bytes) = key.subject_public_key.as_bytes() else {
        return false;
    };
    algorithms.iter().any(|algorithm| {
        is(&key.algorithm, &algorithm.public_key_alg_id())
            && algorithm
                .verify_signature(bytes, message, signature)
                .is_ok()
    })
}

fn is(algorithm: &AlgorithmIdentifierOwned, encoded: &[u8]) -> bool {
    Any::encode_from(algorithm).is_ok_and(|algorithm| algorithm.value() == encoded)
}
