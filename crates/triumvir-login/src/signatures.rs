//! Lets `jsonwebtoken` check signatures with `ring`, which TLS uses, too. Only algorithms with public keys are here, so no
//! token can pass with a shared secret. `ring` refuses RSA keys with fewer than 2,048 bits.

use jsonwebtoken::crypto::{CryptoProvider, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::{ErrorKind, Result};
use jsonwebtoken::signature::{Error, Verifier};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind};
use ring::signature::{
    self as known, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};

static PROVIDER: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::UnsupportedAlgorithm.into()),
    verifier_factory: verifier,
    key_utils: KeyUtils::new_unimplemented(),
};

pub(crate) fn install() {
    // It fails if this was done before.
    let _ = PROVIDER.install_default();
}

struct Check(Algorithm, DecodingKey);

fn verifier(algorithm: &Algorithm, key: &DecodingKey) -> Result<Box<dyn JwtVerifier>> {
    if key.family() != algorithm.family() || key.family() == AlgorithmFamily::Hmac {
        return Err(ErrorKind::InvalidAlgorithm.into());
    }
    Ok(Box::new(Check(*algorithm, key.clone())))
}

impl JwtVerifier for Check {
    fn algorithm(&self) -> Algorithm {
        self.0
    }
}

impl Verifier<Vec<u8>> for Check {
    fn verify(&self, message: &[u8], signature: &Vec<u8>) -> std::result::Result<(), Error> {
        let checked = match self.1.kind() {
            DecodingKeyKind::RsaModulusExponent { n, e } => {
                // Some issuers write the modulus as a signed number.
                let n = n.strip_prefix(&[0]).unwrap_or(n);
                let key = RsaPublicKeyComponents { n, e: &e[..] };
                key.verify(rsa(self.0).ok_or_else(Error::new)?, message, signature)
            }
            DecodingKeyKind::SecretOrDer(point) => {
                let key = UnparsedPublicKey::new(curve(self.0).ok_or_else(Error::new)?, point);
                key.verify(message, signature)
            }
        };
        checked.map_err(|_| Error::new())
    }
}

fn rsa(algorithm: Algorithm) -> Option<&'static RsaParameters> {
    Some(match algorithm {
        Algorithm::RS256 => &known::RSA_PKCS1_2048_8192_SHA256,
        Algorithm::RS384 => &known::RSA_PKCS1_2048_8192_SHA384,
        Algorithm::RS512 => &known::RSA_PKCS1_2048_8192_SHA512,
        Algorithm::PS256 => &known::RSA_PSS_2048_8192_SHA256,
        Algorithm::PS384 => &known::RSA_PSS_2048_8192_SHA384,
        Algorithm::PS512 => &known::RSA_PSS_2048_8192_SHA512,
        _ => return None,
    })
}

fn curve(algorithm: Algorithm) -> Option<&'static dyn VerificationAlgorithm> {
    Some(match algorithm {
        Algorithm::ES256 => &known::ECDSA_P256_SHA256_FIXED,
        Algorithm::ES384 => &known::ECDSA_P384_SHA384_FIXED,
        Algorithm::EdDSA => &known::ED25519,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;

    use super::*;

    /// An RSA key of 1,024 bits, and its signature of `message`.
    const MODULUS: &str = "yWvLiVPJJBU9WRdOQyCFaIerIMqeBkoOzTdPi3Lhm7RxHg6cpx7on1jzbAl7GkyQCya-VRePrNIIQI71CLVesUBr0BZHJqA_DTVOu5Cq7TFFr8P9BBwg8EDXr5jGERbJlf6BopMwNhQmfnVElZxtraJWKZviAUyAasKhS62zSFc";
    const SIGNATURE: &str = "hoYRaa3gv-TXU5qa2CeSq9J0H8w6k0ZQIsBSApJpTqO6xdA_sxnKCKGp3DxJ9-fCmvurx61ynkucSUj4TMarhGpfCFZdND7-OhYZuz09gqPPBZAElJo46mkL9ilLlR1ldLpGWJ1MghsCmZJuligQcLiF9tOUVarC24ekJgCfjc8";

    #[test]
    fn a_short_rsa_key_proves_nothing() {
        let [n, signature] = [MODULUS, SIGNATURE].map(|text| URL_SAFE_NO_PAD.decode(text).unwrap());
        let key = RsaPublicKeyComponents {
            n: &n[..],
            e: &[1, 0, 1][..],
        };
        let legacy = &known::RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY;
        assert!(key.verify(legacy, b"message", &signature).is_ok());
        let key = DecodingKey::from_rsa_raw_components(key.n, key.e);
        let check = verifier(&Algorithm::RS256, &key).unwrap();
        assert!(check.verify(b"message", &signature).is_err());
    }
}
