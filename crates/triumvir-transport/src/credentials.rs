//! The certificate and the key of this process. They are read again when their files change.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use metrics::{describe_gauge, gauge};
use parking_lot::{Mutex, MutexGuard};
use tonic::codegen::http::{HeaderMap, HeaderValue, header};

use crate::bearer::{Bearer, TOKEN};
use crate::files::{CERTIFICATE, Contents, Loaded};
use crate::permissions::CALLER_METADATA;
use crate::refusals::{Refusals, RefusedCaller};
use crate::{CredentialsError, Gate, Identity, Revocations, Role, Tokens};

/// How often the files are compared with those in use, by default.
pub const TLS_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Who this process is to others, and whether its connections are encrypted. Clones are cheap and
/// share their state.
///
/// The default is clear text: nobody is checked, and everybody may do everything.
#[derive(Clone, Default)]
pub struct Credentials(Option<Arc<Folder>>, Option<Arc<PerCall>>);

/// What says with each call who makes it.
enum PerCall {
    /// A token. There is no certificate then.
    Token(Bearer),
    /// The person for whom a replica calls, and that person's URI.
    Behalf(Identity, HeaderValue),
}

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
    gate: Gate,
}

impl Credentials {
    /// Reads `ca.crt`, `tls.crt` and `tls.key` in `folder`. If it has a file `token` and no `tls.crt`, this is
    /// [`Self::with_token`] for that file.
    ///
    /// # Errors
    ///
    /// A file is missing, or other processes would refuse the certificate.
    pub fn load(folder: impl Into<PathBuf>) -> Result<Self, CredentialsError> {
        let path = folder.into();
        if !path.join(CERTIFICATE).exists() && path.join(TOKEN).exists() {
            return Self::with_token(&path, path.join(TOKEN));
        }
        let folder = Folder::load(path)?;
        Ok(Self(Some(Arc::new(folder)), None))
    }

    /// The credentials of a client, a viewer or an operator without a certificate. Each call sends the token that is in
    /// `token_file` at that moment. The replicas' certificates must be from the `ca.crt` in `folder`.
    ///
    /// # Errors
    ///
    /// One of the two files is missing, or has other content.
    pub fn with_token(
        folder: impl Into<PathBuf>,
        token_file: impl Into<PathBuf>,
    ) -> Result<Self, CredentialsError> {
        let bearer = Bearer::new(folder.into(), token_file.into())?;
        Ok(Self(None, Some(Arc::new(PerCall::Token(bearer)))))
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
        let mut loaded = Folder::load(folder.clone())?;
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
        loaded.optional = tls_optional;
        Ok(Self(Some(Arc::new(loaded)), None))
    }

    /// From now on, the process also accepts callers with a token.
    #[doc(hidden)]
    pub fn accept_tokens(&self, tokens: Arc<dyn Tokens>) {
        if let Some(folder) = &self.0 {
            folder.lock().gate.tokens = Some(tokens);
        }
    }

    /// What checks the callers of this process.
    #[doc(hidden)]
    #[must_use]
    pub fn gate(&self) -> Gate {
        let gate = self.0.as_ref().map(|folder| folder.lock().gate.clone());
        gate.unwrap_or_default()
    }

    /// Reads the revocations that the data directory has, and stores new ones there.
    #[doc(hidden)]
    pub fn keep_revocations_in(&self, data: &Path) {
        if self.0.is_some() {
            self.gate().revocations.keep_in(data);
        }
    }

    /// The credentials with which this replica calls for `person`. The calls have only that person's rights.
    #[doc(hidden)]
    #[must_use]
    pub fn on_behalf_of(&self, person: Identity) -> Self {
        // Every process refuses an empty name.
        let uri = person.to_string().parse();
        let uri = uri.unwrap_or(HeaderValue::from_static(""));
        Self(self.0.clone(), Some(Arc::new(PerCall::Behalf(person, uri))))
    }

    /// The same without a token, and on behalf of nobody.
    #[doc(hidden)]
    #[must_use]
    pub fn as_itself(&self) -> Self {
        Self(self.0.clone(), None)
    }

    /// Whether calls send a token. They go only to replicas, which relay those for other processes.
    #[doc(hidden)]
    #[must_use]
    pub fn have_token(&self) -> bool {
        self.bearer().is_some()
    }

    pub(crate) fn bearer(&self) -> Option<&Bearer> {
        match self.1.as_deref()? {
            PerCall::Token(bearer) => Some(bearer),
            PerCall::Behalf(..) => None,
        }
    }

    /// Says in the headers of a call who makes it, unless the connection does.
    pub(crate) fn introduce(&self, headers: &mut HeaderMap) {
        match self.1.as_deref() {
            Some(PerCall::Token(bearer)) => {
                headers.insert(header::AUTHORIZATION, bearer.authorization())
            }
            Some(PerCall::Behalf(_, uri)) => headers.insert(CALLER_METADATA, uri.clone()),
            None => None,
        };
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
        self.0.is_some() || self.have_token()
    }

    /// Who this process is, if it has a certificate.
    #[must_use]
    pub fn identity(&self) -> Option<Identity> {
        match self.1.as_deref() {
            Some(PerCall::Behalf(person, _)) => Some(person.clone()),
            _ => self.current().map(|loaded| loaded.identity.clone()),
        }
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
        if let Some(PerCall::Behalf(..)) = self.1.as_deref() {
            // The certificate is the replica's, which has these metrics.
            return std::future::pending().await;
        }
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
    fn load(path: PathBuf) -> Result<Self, CredentialsError> {
        let loaded = Arc::new(Loaded::new(&path, Contents::read(&path)?)?);
        let gate = Gate {
            tokens: None,
            revocations: Revocations::of(loaded.identity.cluster()),
        };
        let current = Mutex::new(Current {
            loaded,
            compared: Instant::now(),
            interval: TLS_CHECK_INTERVAL,
            gate,
        });
        Ok(Self {
            path,
            optional: false,
            current,
            refusals: Refusals::default(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, Current> {
        self.current.lock()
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
        let path = self.0.as_ref().map(|folder| &folder.path);
        match path.or(self.bearer().map(|bearer| &bearer.folder)) {
            Some(path) => f.debug_tuple("Credentials").field(path).finish(),
            None => f.write_str("Credentials(clear text)"),
        }
    }
}
