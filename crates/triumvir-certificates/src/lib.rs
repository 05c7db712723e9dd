//! Makes the certificates of a cluster: an authority, and one folder for each process or person.
//!
//! Whoever has the key of the authority can make a certificate for everything. It is needed only to
//! make certificates, never to run a process.

mod names;

use std::fs;
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, SanType,
};
use triumvir_transport::{Identity, IdentityError, Role};

pub use names::{hosts, identity};

/// The certificate of the authority. Every process needs it.
pub const AUTHORITY: &str = "ca.crt";
/// The key of the authority. Keep it away from the processes.
pub const AUTHORITY_KEY: &str = "ca.key";
/// The certificate of one process or person.
pub const CERTIFICATE: &str = "tls.crt";
/// The key of one process or person.
pub const KEY: &str = "tls.key";

/// Clocks differ. A certificate is valid from this long before it was made.
const CLOCKS_DIFFER: Duration = Duration::from_secs(3600);
/// How long the certificate of an authority is valid.
const AUTHORITY_VALID: Duration = Duration::from_secs(3650 * 86400);

/// A certificate that cannot be made.
#[derive(Debug, thiserror::Error)]
pub enum CertificateError {
    /// A file cannot be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The file exists. Nothing replaces the key of an authority by accident.
    #[error("{} exists already", .0.display())]
    Exists(PathBuf),
    /// The certificate was not made by this program.
    #[error("{} was not made by `triumvir cert`: use the tool that has made it", .0.display())]
    Foreign(PathBuf),
    /// A name that cannot be in a certificate.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// A host that is neither a name nor an address.
    #[error("{0:?} is neither a host name nor an IP address")]
    Host(String),
    /// A key or a certificate cannot be made or read.
    #[error("{0}")]
    Key(#[from] rcgen::Error),
}

/// The authority of one cluster.
pub struct Authority {
    cluster: String,
    certificate: String,
    issuer: Issuer<'static, KeyPair>,
}

/// A new certificate with its key.
pub struct Issued {
    authority: String,
    certificate: String,
    key: String,
}

impl Authority {
    /// Makes an authority for `cluster`.
    ///
    /// # Errors
    ///
    /// The name cannot be in a certificate.
    pub fn new(cluster: &str) -> Result<Self, CertificateError> {
        // SPIFFE allows no capital letters in a certificate. Processes ignore the difference.
        let cluster = cluster.to_ascii_lowercase();
        // Checks the name.
        Identity::new(&cluster, Role::Operator, "x")?;
        let (params, key) = (authority_params(&cluster)?, new_key()?);
        Ok(Self {
            cluster,
            certificate: params.self_signed(&key)?.pem(),
            issuer: Issuer::new(params, key),
        })
    }

    /// Reads the authority in `folder`.
    ///
    /// # Errors
    ///
    /// A file is missing, or another program has made them.
    pub fn read(folder: &Path) -> Result<Self, CertificateError> {
        let certificate = read(&folder.join(AUTHORITY))?;
        let key = KeyPair::from_pem(&read(&folder.join(AUTHORITY_KEY))?)?;
        let cluster = names::cluster(&certificate);
        let cluster = cluster.ok_or_else(|| CertificateError::Foreign(folder.join(AUTHORITY)))?;
        Ok(Self {
            issuer: Issuer::new(authority_params(&cluster)?, key),
            certificate,
            cluster,
        })
    }

    /// Writes `ca.crt` and `ca.key` into `folder`.
    ///
    /// # Errors
    ///
    /// One of them exists, or cannot be written.
    pub fn write(&self, folder: &Path) -> Result<(), CertificateError> {
        create_folder(folder)?;
        for name in [AUTHORITY_KEY, AUTHORITY] {
            let path = folder.join(name);
            if path.exists() {
                return Err(CertificateError::Exists(path));
            }
        }
        write(
            &folder.join(AUTHORITY_KEY),
            &self.issuer.key().serialize_pem(),
            0o600,
        )?;
        write(&folder.join(AUTHORITY), &self.certificate, 0o644)
    }

    /// The cluster's name.
    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Makes a certificate for the process or person `name`. A process that others reach over HTTPS also
    /// needs its `hosts`; `localhost` and the loopback addresses are always added.
    ///
    /// # Errors
    ///
    /// A name or a host that cannot be in a certificate.
    pub fn issue(
        &self,
        role: Role,
        name: &str,
        hosts: &[String],
        valid: Duration,
    ) -> Result<Issued, CertificateError> {
        let identity = Identity::new(&self.cluster, role, name)?;
        self.issue_to(&identity, hosts, valid)
    }

    /// Like [`Self::issue`], for any identity: a client that may use only some participants, or a process of
    /// another cluster that trusts the same authority.
    ///
    /// # Errors
    ///
    /// A host that cannot be in a certificate.
    pub fn issue_to(
        &self,
        identity: &Identity,
        hosts: &[String],
        valid: Duration,
    ) -> Result<Issued, CertificateError> {
        let (role, name) = (identity.role(), identity.name());
        let mut params = CertificateParams::default();
        params.distinguished_name = distinguished(&format!("{role} {name}"));
        params.subject_alt_names = vec![SanType::URI(identity.to_string().try_into()?)];
        let always = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
        let mut added: Vec<&String> = Vec::new();
        for host in always.iter().chain(hosts) {
            if !added.contains(&host) {
                params.subject_alt_names.push(san(host)?);
                added.push(host);
            }
        }
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        params.use_authority_key_identifier_extension = true;
        set_validity(&mut params, valid);
        let key = new_key()?;
        Ok(Issued {
            authority: self.certificate.clone(),
            certificate: params.signed_by(&key, &self.issuer)?.pem(),
            key: key.serialize_pem(),
        })
    }
}

impl Issued {
    /// Writes `ca.crt`, `tls.crt` and `tls.key` into `folder`. Replaces files that exist. A running process
    /// that reads them in between keeps its old ones until all are written.
    ///
    /// # Errors
    ///
    /// A file cannot be written.
    pub fn write(&self, folder: &Path) -> Result<(), CertificateError> {
        create_folder(folder)?;
        write(&folder.join(AUTHORITY), &self.authority, 0o644)?;
        write(&folder.join(KEY), &self.key, 0o600)?;
        write(&folder.join(CERTIFICATE), &self.certificate, 0o644)
    }
}

/// A key on the curve P-256. With rcgen's default, P-384, a handshake takes several times the CPU time.
fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}

/// The fields of the authority's certificate, without its key. [`Authority::read`] makes them again from
/// the cluster's name. Only the dates differ then, and they do not matter for signing.
fn authority_params(cluster: &str) -> Result<CertificateParams, CertificateError> {
    let mut params = CertificateParams::default();
    params.distinguished_name = distinguished(&format!("authority of {cluster}"));
    params.subject_alt_names = vec![SanType::URI(names::authority_uri(cluster).try_into()?)];
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    set_validity(&mut params, AUTHORITY_VALID);
    Ok(params)
}

fn distinguished(common: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::OrganizationName, "Triumvir");
    name.push(DnType::CommonName, common);
    name
}

fn set_validity(params: &mut CertificateParams, valid: Duration) {
    let now = SystemTime::now();
    params.not_before = (now - CLOCKS_DIFFER).into();
    params.not_after = (now + valid).into();
}

fn san(host: &str) -> Result<SanType, CertificateError> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return Ok(SanType::IpAddress(address));
    }
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-*".contains(&byte);
    match host.to_owned().try_into() {
        Ok(name) if !host.is_empty() && host.bytes().all(allowed) => Ok(SanType::DnsName(name)),
        _ => Err(CertificateError::Host(host.to_owned())),
    }
}

fn create_folder(folder: &Path) -> Result<(), CertificateError> {
    fs::create_dir_all(folder).map_err(|source| failed(folder, source))
}

fn read(path: &Path) -> Result<String, CertificateError> {
    fs::read_to_string(path).map_err(|source| failed(path, source))
}

/// Replaces the whole file in one step: a reader sees the old content or the new one.
fn write(path: &Path, text: &str, mode: u32) -> Result<(), CertificateError> {
    let new = path.with_extension("new");
    let written = || {
        let _ = fs::remove_file(&new);
        let mut options = fs::OpenOptions::new();
        let mut file = options.write(true).create_new(true).mode(mode).open(&new)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&new, path)
    };
    written().map_err(|source| failed(path, source))
}

fn failed(path: &Path, source: io::Error) -> CertificateError {
    CertificateError::File {
        path: path.to_owned(),
        source,
    }
}

#[cfg(test)]
mod tests {
    use triumvir_transport::Credentials;

    use super::*;

    const DAY: Duration = Duration::from_secs(86400);

    /// Earlier releases made keys on this curve.
    #[test]
    fn an_authority_on_p384_issues_certificates_that_are_accepted() {
        let folder = tempfile::tempdir().unwrap();
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap();
        let params = authority_params("shop").unwrap();
        let earlier = Authority {
            cluster: "shop".to_owned(),
            certificate: params.self_signed(&key).unwrap().pem(),
            issuer: Issuer::new(params, key),
        };
        earlier.write(folder.path()).unwrap();
        let authority = Authority::read(folder.path()).unwrap();
        let own = folder.path().join("replica-1");
        let issued = authority.issue(Role::Replica, "1", &[], DAY).unwrap();
        issued.write(&own).unwrap();
        Credentials::load(&own).unwrap();
    }

    #[test]
    fn a_certificate_is_accepted_and_read_back() {
        let folder = tempfile::tempdir().unwrap();
        let authority = Authority::new("shop").unwrap();
        authority.write(folder.path()).unwrap();
        assert!(matches!(
            authority.write(folder.path()),
            Err(CertificateError::Exists(_))
        ));
        // The authority as a later command reads it.
        let authority = Authority::read(folder.path()).unwrap();
        assert_eq!(authority.cluster(), "shop");
        let wanted = ["tv1.example.com", "10.0.0.1", "2001:db8::1"].map(str::to_owned);
        let own = folder.path().join("replica-1");
        let issued = authority.issue(Role::Replica, "1", &wanted, DAY).unwrap();
        issued.write(&own).unwrap();
        let credentials = Credentials::load(&own).unwrap();
        let identity = credentials.identity().unwrap();
        assert_eq!(identity.to_string(), "spiffe://shop/replica/1");
        let left = credentials
            .ends()
            .unwrap()
            .duration_since(SystemTime::now())
            .unwrap();
        assert!(left <= DAY && left > DAY / 2, "{left:?}");
        let found = hosts(&own.join(CERTIFICATE)).unwrap();

        let expected = [
            "localhost",
            "tv1.example.com",
            "127.0.0.1",
            "::1",
            "10.0.0.1",
            "2001:db8::1",
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn a_certificate_of_another_authority_is_not_accepted() {
        let folder = tempfile::tempdir().unwrap();
        let issue = |name| {
            let authority = Authority::new("shop").unwrap();
            let issued = authority.issue(Role::Client, name, &[], DAY).unwrap();
            issued.write(folder.path()).unwrap();
            issued.authority
        };
        let first = issue("web");
        issue("web");
        fs::write(folder.path().join(AUTHORITY), first).unwrap();
        let error = Credentials::load(folder.path()).unwrap_err().to_string();
        assert!(error.contains("cannot be used"), "{error}");
    }

    #[test]
    fn names_that_cannot_be_in_a_certificate_are_refused() {
        let authority = Authority::new("shop").unwrap();
        let issue = |role, name, host: &str| authority.issue(role, name, &[host.to_owned()], DAY);
        assert!(Authority::new("my shop").is_err());
        assert!(issue(Role::Replica, "first", "a").is_err());
        assert!(issue(Role::Client, "a/b", "a").is_err());
        assert!(issue(Role::Client, "web", "a b").is_err());
        assert!(issue(Role::Client, "web", "host:7401").is_err());
    }
}
