//! The certificates of a test cluster, in the folder `tls` beside the data folders.

use std::path::{Path, PathBuf};
use std::time::Duration;

use triumvir_certificates::{Authority, CERTIFICATE, CertificateError};
use triumvir_transport::{Credentials, Expected, Identity, Role, Target, Timeouts};

use crate::error::ClusterError;
use crate::name::participant_of;
use crate::{Cluster, Encryption, ProcessName};

/// How long a certificate is valid: longer than any test.
const VALID: Duration = Duration::from_secs(86400);

/// An authority, and what it has issued.
pub(crate) struct Certificates {
    authority: Authority,
    folder: PathBuf,
    /// For the clients in this process.
    pub(crate) operator: Credentials,
    /// The same, while the cluster is moved to TLS: uses clear text with processes that have no TLS yet.
    pub(crate) moving: Credentials,
}

impl Certificates {
    pub(crate) fn new(cluster: &str, root: &Path) -> Result<Self, ClusterError> {
        let (authority, folder) = (Authority::new(cluster)?, root.join("tls"));
        let own = folder.join("operator-testkit");
        authority
            .issue(Role::Operator, "testkit", &[], VALID)?
            .write(&own)?;
        let name = Some("testkit");
        Ok(Self {
            operator: Credentials::load(&own)?,
            moving: Credentials::of_server(Some(&own), true, cluster, Role::Operator, name)?,
            authority,
            folder,
        })
    }

    /// Makes a new certificate in place of the present one.
    pub(crate) fn renew(
        &self,
        role: Role,
        name: &str,
        valid: Duration,
    ) -> Result<(), ClusterError> {
        let own = self.folder.join(format!("{role}-{name}"));
        Ok(self.authority.issue(role, name, &[], valid)?.write(&own)?)
    }

    /// The folder with the certificate of a process or person. Makes it at the first call.
    pub(crate) fn issue(&self, role: Role, name: &str) -> Result<PathBuf, ClusterError> {
        let own = self.folder.join(format!("{role}-{name}"));
        if !own.join(CERTIFICATE).exists() {
            let uri = format!("spiffe://{}/{role}/{name}", self.authority.cluster());
            let identity = uri
                .parse::<Identity>()
                .map_err(CertificateError::Identity)?;
            self.authority
                .issue_to(&identity, &[], VALID)?
                .write(&own)?;
        }
        Ok(own)
    }
}

impl Cluster {
    /// The credentials of an operator, for a client of this cluster.
    pub fn credentials(&self) -> Credentials {
        match self.config.encryption {
            Encryption::None => Credentials::default(),
            Encryption::Optional => self.certificates.moving.clone(),
            Encryption::Required => self.certificates.operator.clone(),
        }
    }

    /// Lets processes use TLS, or not, from their next start on.
    pub fn set_encryption(&mut self, encryption: Encryption) {
        self.config.encryption = encryption;
    }

    /// Makes a new certificate for somebody, in the same folder.
    ///
    /// # Errors
    ///
    /// The files cannot be written.
    pub fn renew(&self, role: Role, name: &str, valid: Duration) -> Result<(), ClusterError> {
        self.certificates.renew(role, name, valid)
    }

    /// Makes a certificate for somebody. Returns its folder. The name of a client may be followed by the
    /// participants that it may use: `web/orders`.
    ///
    /// # Errors
    ///
    /// The name cannot be in a certificate.
    pub fn issue(&self, role: Role, name: &str) -> Result<PathBuf, ClusterError> {
        self.certificates.issue(role, name)
    }

    /// The gRPC port of a process, for a caller with the credentials of an operator.
    ///
    /// # Errors
    ///
    /// The cluster has no such process.
    pub fn target(&self, process: &ProcessName) -> Result<Target, ClusterError> {
        let expected = match process {
            ProcessName::Replica(id) => Expected::named(Role::Replica, id),
            ProcessName::Participant(name) => {
                Expected::named(Role::Participant, participant_of(name))
            }
        };
        let address = self.slot(process)?.address().to_string();
        let timeouts = Timeouts {
            connect: self.config.deadline,
            // A probe waits behind all that was sent before it. Unlike a client, a test does not repeat a lost call.
            probe_wait: self.config.deadline,
            ..Timeouts::default()
        };
        let target = self.credentials().target(&address, expected, timeouts);
        Ok(target.expect("a socket address makes a URI"))
    }

    /// The options with which a command calls the cluster as an operator.
    ///
    /// # Errors
    ///
    /// A certificate cannot be made.
    pub fn command_options(&self) -> Result<Vec<String>, ClusterError> {
        let replicas: Vec<_> = self.addresses().iter().map(ToString::to_string).collect();
        let mut options = vec!["--replicas".to_owned(), replicas.join(",")];
        if self.config.encryption != Encryption::None {
            let folder = self.issue(Role::Operator, "testkit")?;
            options.extend(["--tls".to_owned(), folder.display().to_string()]);
        }
        Ok(options)
    }
}

impl std::fmt::Debug for Certificates {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Certificates")
            .field("folder", &self.folder)
            .finish_non_exhaustive()
    }
}
