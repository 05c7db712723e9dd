//! The serial number of a certificate, by which an operator revokes it. A fingerprint would not do: whoever has a
//! certificate with an ECDSA signature can give it a second valid signature, and so another fingerprint.

use std::fmt::{self, Write as _};
use std::path::Path;
use std::str::FromStr;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use tonic::codegen::http::HeaderValue;

use crate::files::CERTIFICATE;

/// RFC 5280 allows 20 bytes. Some authorities use more.
const DIGITS_MAX: usize = 128;

/// A serial number: hexadecimal, in capital letters, without leading zeros.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Serial(pub(crate) HeaderValue);

impl Serial {
    pub(crate) fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
        let certificate = webpki::EndEntityCert::try_from(certificate).ok()?;
        let mut digits = String::new();
        for byte in certificate.serial() {
            write!(digits, "{byte:02X}").ok()?;
        }
        digits.parse().ok()
    }

    /// That of the first certificate in a PEM file, or in the `tls.crt` of a directory. It may have expired.
    ///
    /// # Errors
    ///
    /// The file cannot be read, or has no certificate.
    pub fn in_file(path: &Path) -> Result<Self, String> {
        let path = match path.is_dir() {
            true => path.join(CERTIFICATE),
            false => path.to_owned(),
        };
        let none = || format!("{} has no certificate", path.display());
        let pem = triumvir_wire::text::read_text(&path);
        let pem = pem.map_err(|error| format!("cannot read {}: {error}", path.display()))?;
        let certificate = CertificateDer::from_pem_slice(pem.as_bytes());
        let certificate = certificate.map_err(|_| none())?;
        crate::Identity::of(&certificate)
            .map_err(|error| format!("{}: {error}", path.display()))?;
        Self::of(&certificate).ok_or_else(none)
    }

    /// The digits.
    #[must_use]
    pub fn as_str(&self) -> &str {
        self.0.to_str().unwrap_or_default()
    }
}

/// Reads the number as OpenSSL prints it, with or without colons.
impl FromStr for Serial {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("{text:?} is not a hexadecimal serial number");
        let digits = text.trim().trim_start_matches("serial=").replace(':', "");
        let fits = (1..=DIGITS_MAX).contains(&digits.len());
        if !fits || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return Err(wrong());
        }
        let digits = match digits.trim_start_matches('0') {
            "" => "0".to_owned(),
            digits => digits.to_ascii_uppercase(),
        };
        digits.parse().map(Self).map_err(|_| wrong())
    }
}

impl fmt::Display for Serial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_a_number_gives_the_same_digits() {
        for text in ["a0f1", "00:a0:f1", "serial=A0F1\r\n"] {
            assert_eq!(text.parse::<Serial>().unwrap().as_str(), "A0F1");
        }
        for text in ["", ":", "certs/client-web", "0x1f"] {
            assert!(text.parse::<Serial>().is_err(), "{text}");
        }
    }
}
