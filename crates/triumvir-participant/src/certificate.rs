//! Explains why a resource refuses the certificate of its store, although other clients accept it.

/// What to do about a certificate of X.509 version 1. `openssl x509 -req` of OpenSSL 3.0 makes such, unless it gets
/// extensions.
pub const NEEDS_VERSION_3: &str = "the certificate has X.509 version 1: issue it again with an extension, such as \
    subjectAltName (openssl x509 -req -extfile FILE)";

/// Adds the remedy to the text of a TLS error, if one is known. Drivers pass on only the text.
#[must_use]
pub fn with_remedy(error: String) -> String {
    match error.contains("UnsupportedCertVersion") {
        true => format!("{error}; {NEEDS_VERSION_3}"),
        false => error,
    }
}
