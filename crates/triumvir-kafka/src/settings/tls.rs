//! Translates the properties of TLS for librdkafka.

use super::{Properties, rename};

/// Java's properties that librdkafka does not need. The type of a store is seen from its content.
const NEEDLESS: [&str; 10] = [
    "security.providers",
    "ssl.enabled.protocols",
    "ssl.keymanager.algorithm",
    "ssl.keystore.type",
    "ssl.protocol",
    "ssl.provider",
    "ssl.secure.random.implementation",
    "ssl.trustmanager.algorithm",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// Properties whose value is PEM: Java's name, and librdkafka's.
const INLINE: [(&str, &str); 3] = [
    ("ssl.truststore.certificates", "ssl.ca.pem"),
    ("ssl.keystore.certificate.chain", "ssl.certificate.pem"),
    ("ssl.keystore.key", "ssl.key.pem"),
];

const CA: &str = "ssl.ca.location";
const KEYSTORE: &str = "ssl.keystore.location";
const DASHES: &str = "-----";

pub(super) fn translate(all: &mut Properties, protocol: &str) -> Result<(), String> {
    all.retain(|name, _| !NEEDLESS.contains(&&**name));
    if !protocol.ends_with("SSL") {
        let has_tls = all
            .keys()
            .any(|name| name.ends_with(".location") && name.starts_with("ssl."));
        all.retain(|name, _| !name.starts_with("ssl."));
        return match has_tls && protocol.is_empty() {
            true => {
                Err("certificates need the property `security.protocol`: SSL or SASL_SSL".into())
            }
            false => Ok(()),
        };
    }
    if let Some(check) = all.get_mut("ssl.endpoint.identification.algorithm")
        && check.is_empty()
    {
        *check = "none".to_owned();
    }
    all.retain(|name, value| !name.starts_with("ssl.") || !value.is_empty());
    for (java, own) in INLINE {
        rename(all, java, own);
        all.entry(own.to_owned())
            .and_modify(|pem| *pem = with_lines(pem));
    }
    if let Some(file) = all.remove("ssl.truststore.location") {
        if !is_pem(&read(&file)?) {
            return Err(format!(
                "`ssl.truststore.location` must be a PEM file. Make one with: keytool -list -rfc -keystore {file} > ca.pem"
            ));
        }
        all.insert(CA.to_owned(), file);
    }
    if let Some(file) = all.get(KEYSTORE).cloned() {
        match read(&file)? {
            bytes if is_pem(&bytes) => {
                all.remove("ssl.keystore.password");
                rename(all, KEYSTORE, "ssl.key.location");
                all.insert("ssl.certificate.location".to_owned(), file);
            }
            bytes if bytes.starts_with(&[0xfe, 0xed, 0xfe, 0xed]) => {
                return Err(format!(
                    "`{KEYSTORE}` must be a PEM or PKCS12 file, not JKS. Make one with: \
                     keytool -importkeystore -srckeystore {file} -destkeystore client.p12 -deststoretype PKCS12"
                ));
            }
            _ => {}
        }
    }
    if !all.contains_key(CA) && !all.contains_key("ssl.ca.pem") {
        // An OpenSSL that is linked statically does not know where this system has its CAs. librdkafka can probe for them.
        let named = ["SSL_CERT_FILE", "SSL_CERT_DIR"].map(std::env::var);
        let named = named.into_iter().flatten().find(|path| !path.is_empty());
        all.insert(CA.to_owned(), named.unwrap_or_else(|| "probe".to_owned()));
    }
    Ok(())
}

fn read(file: &str) -> Result<Vec<u8>, String> {
    std::fs::read(file).map_err(|error| format!("{file}: {error}"))
}

fn is_pem(bytes: &[u8]) -> bool {
    String::from_utf8_lossy(bytes).contains("-----BEGIN ")
}

/// Continued lines lose their ends, which OpenSSL needs.
fn with_lines(pem: &str) -> String {
    let line = |(index, piece): (usize, &str)| match index % 2 {
        0 => piece
            .split_whitespace()
            .map(|line| format!("{line}\n"))
            .collect(),
        _ => format!("{DASHES}{piece}{DASHES}\n"),
    };
    pem.split(DASHES).enumerate().map(line).collect()
}
