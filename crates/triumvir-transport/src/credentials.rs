//! The certificate and the key of this process. They are read again when their files change.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use metrics::{describe_gauge, gauge};

use crate::files::{CERTIFICATE, Contents, Loaded};
use crate::refusals::{Refusals, RefusedCaller};
use crate::{CredentialsError, Identity, Role};

/// How often the files are compared with those in use, by default.
pub const TLS_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Who this process is to others, and whether its connections are encrypted. Clones are cheap and
/// share their state.
///
/// The default is clear text: nobody is checked, and everybody may do everything.
#[derive(Clone, Default)]
pub struct Credentials(Option<Arc<Folder>>);

struct Folder {
    path: PathBuf,
    /// Whether connections in clear text are accepted, too, and tried if the other side has no TLS.
    optional: bool,
    current: Mutex<Current>,
    refusals: Refusals,
}

struct Current {
    loaded: Arc<Loaded>,
    compared: Instant,
    interval: Duration,
}

impl Credentials {
    /// Reads `ca.crt`, `tls.crt` and `tls.key` in `folder`.
    ///
    /// # Errors
    ///
    /// A file is missing, or other processes would refuse the certificate.
    pub fn load(folder: impl Into<PathBuf>) -> Result<Self, CredentialsError> {
        let path = folder.into();
        let loaded = Arc::new(Loaded::new(&path, Contents::read(&path)?)?);
        let current = Mutex::new(Current {
            loaded,
            compared: Instant::now(),
            interval: TLS_CHECK_INTERVAL,
        });
        let optional = false;
        Ok(Self(Some(Arc::new(Folder {
            path,
            optional,
            current,
            refusals: Refusals::default(),
        }))))
    }

    /// The credentials of a person. `folder` can also be the folder of `triumvir cert init`: then the first
    /// operator in it.
    ///
    /// # Errors
    ///
    /// As for [`Self::load`].
    pub fn of_operator(folder: &Path) -> Result<Self, CredentialsError> {
        Self::load(own_folder(folder, Role::Operator, None))
    }

    /// The credentials for the settings `tls` and `tls_optional` of a server. `name`: `None` if the server does
    /// not know it yet.
    ///
    /// # Errors
    ///
    /// As for [`Self::load`], or the certificate belongs to another cluster or process.
    pub fn of_server(
        tls: Option<&Path>,
        tls_optional: bool,
        cluster: &str,
        role: Role,
        name: Option<&str>,
    ) -> Result<Self, CredentialsError> {
        let Some(folder) = tls else {
            return Ok(Self::default());
        };
        let folder = &own_folder(folder, role, name);
        let Self(loaded) = Self::load(folder)?;
        let mut loaded = loaded.expect("it was just loaded");
        let found = loaded.current().identity.clone();
        let is_own = name.is_none_or(|name| found.name() == name);
        if !found.is_in(cluster) || found.role() != role || !is_own {
            let name = name.unwrap_or("of any name");
            return Err(CredentialsError::OtherIdentity {
                folder: folder.to_owned(),
                found,
                wanted: format!("{role} {name} of cluster {cluster}"),
            });
        }
        if let Some(folder) = Arc::get_mut(&mut loaded) {
            folder.optional = tls_optional;
        }
        Ok(Self(Some(loaded)))
    }

    /// Sets how often the files are checked for changes, and open connections against them.
    #[must_use]
    pub fn checked_every(self, interval: Duration) -> Self {
        if let Some(folder) = &self.0 {
            folder.lock().interval = interval;
        }
        self
    }

    pub(crate) fn check_interval(&self) -> Duration {
        let set = self.0.as_ref().map(|folder| folder.lock().interval);
        set.unwrap_or(TLS_CHECK_INTERVAL)
    }

    /// Whether connections are encrypted.
    #[must_use]
    pub fn are_encrypted(&self) -> bool {
        self.0.is_some()
    }

    /// Who this process is, if its connections are encrypted.
    #[must_use]
    pub fn identity(&self) -> Option<Identity> {
        self.current().map(|loaded| loaded.identity.clone())
    }

    /// When the certificate in use ends.
    #[must_use]
    pub fn ends(&self) -> Option<SystemTime> {
        self.current().map(|loaded| loaded.ends)
    }

    /// The callers whose certificates this process has refused in the last five minutes, unless they have connected since.
    #[must_use]
    pub fn refused_callers(&self) -> Vec<RefusedCaller> {
        self.refusals().map(Refusals::list).unwrap_or_default()
    }

    pub(crate) fn refusals(&self) -> Option<&Refusals> {
        self.0.as_ref().map(|folder| &folder.refusals)
    }

    /// Notices new files without waiting for the next connection, and keeps the metrics about certificates up to
    /// date. Never returns.
    pub async fn watch(self) {
        describe_gauge!(
            "triumvir_certificate_end_timestamp_seconds",
            "When the certificate in use expires, in seconds since 1970"
        );
        Refusals::describe_metrics();
        while let Some(ends) = self.ends() {
            drop(self.refused_callers());
            let since_1970 = ends.duration_since(SystemTime::UNIX_EPOCH);
            let seconds = since_1970.unwrap_or_default().as_secs_f64();
            gauge!("triumvir_certificate_end_timestamp_seconds").set(seconds);
            tokio::time::sleep(self.check_interval()).await;
        }
        std::future::pending().await
    }

    pub(crate) fn is_optional(&self) -> bool {
        self.0.as_ref().is_some_and(|folder| folder.optional)
    }

    /// What to use for the next connection.
    pub(crate) fn current(&self) -> Option<Arc<Loaded>> {
        self.0.as_ref().map(|folder| folder.current())
    }
}

/// The folder with the certificate of one process or person. In the folder of `triumvir cert init`, this is
/// `ROLE-NAME`; without a name, the first one of this role. So the containers of one machine can share a volume.
fn own_folder(folder: &Path, role: Role, name: Option<&str>) -> PathBuf {
    if folder.join(CERTIFICATE).exists() {
        return folder.to_owned();
    }
    let prefix = format!("{role}-");
    let entries = folder.read_dir().into_iter().flatten().flatten();
    let own = entries.map(|entry| entry.path()).filter(|path| {
        let found = path.file_name().and_then(|found| found.to_str());
        let found = found.and_then(|found| found.strip_prefix(&prefix));
        found.is_some_and(|found| name.is_none_or(|name| name == found))
    });
    own.min().unwrap_or_else(|| folder.to_owned())
}

impl Folder {
    fn lock(&self) -> MutexGuard<'_, Current> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The credentials in use. If the files have changed, replaces them first. If the new files cannot
    /// be used, logs why and keeps the old ones.
    fn current(&self) -> Arc<Loaded> {
        let mut current = self.lock();
        if current.compared.elapsed() >= current.interval {
            current.compared = Instant::now();
            match self.changed(&current.loaded) {
                Ok(None) => {}
                Ok(Some(loaded)) => {
                    let folder = self.path.display();
                    tracing::info!(%folder, "using the new certificate for new connections");
                    current.loaded = Arc::new(loaded);
                }
                Err(error) => {
                    tracing::warn!(%error, "the new certificate is ignored; the old one stays in use");
                }
            }
        }
        current.loaded.clone()
    }

    fn changed(&self, known: &Loaded) -> Result<Option<Loaded>, CredentialsError> {
        let contents = Contents::read(&self.path)?;
        if contents == known.contents {
            return Ok(None);
        }
        let loaded = Loaded::new(&self.path, contents)?;
        if loaded.identity != known.identity {
            return Err(CredentialsError::OtherIdentity {
                folder: self.path.clone(),
                found: loaded.identity,
                wanted: known.identity.to_string(),
            });
        }
        Ok(Some(loaded))
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Some(folder) => f.debug_tuple("Credentials").field(&folder.path).finish(),
            None => f.write_str("Credentials(clear text)"),
        }
    }
}
