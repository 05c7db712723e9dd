//! `/etc/triumvir`: what may be installed there, and how its files are replaced.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::Context as _;
use nix::unistd::{Uid, User};
use tempfile::TempDir;
use triumvir_certificates::{AUTHORITY, CERTIFICATE, identity};
use triumvir_transport::Role;

use super::source::Source;
use crate::command::cert;
use crate::command::setup::files::{self, LIST, TLS, at};
use crate::command::setup::server_file::{NAME, ServerFile};
use crate::failure::Failure;

pub(super) const ROOT: &str = "/etc/triumvir";
const STATE: &str = "/var/lib/triumvir";
/// The directory in which new files are written and checked.
const STAGED: &str = ".staged";
/// The package's `server.toml`, which earlier scripts edit. It must not change: dpkg would ask about it in an upgrade.
const TEMPLATE: &[u8] = include_bytes!("template.toml");

pub(super) struct Target {
    /// The installed settings, if they can be read.
    pub(super) file: Option<ServerFile>,
    user: User,
    _lock: File,
}

impl Target {
    pub(super) fn open() -> Result<Self, Failure> {
        if !Uid::effective().is_root() {
            return Err(Failure::usage(format!("only root can install into {ROOT}"))
                .next("run the command with sudo"));
        }
        let user = User::from_name("triumvir").ok().flatten().ok_or_else(|| {
            Failure::usage("this machine has no user triumvir")
                .next(format!("install the package, or run `useradd --system --user-group --home-dir {STATE} triumvir`"))
        })?;
        let root = Path::new(ROOT);
        make_directory(root, (0, user.gid.as_raw()), 0o750)?;
        let lock = files::lock(root)?;
        Ok(Self {
            file: ServerFile::read(root).ok().filter(|_| is_in_use(NAME)),
            user,
            _lock: lock,
        })
    }

    pub(super) fn has_address_of(&self, source: &Source) -> bool {
        let own = installed_replica().and_then(|(id, _)| self.file.as_ref()?.machines.get(&id));
        own == Some(&source.machine)
    }

    /// Refuses the directory of another cluster or machine, and without `replace` any that would overwrite a file.
    pub(super) fn admit(&self, source: &Source, replace: bool) -> Result<(), Failure> {
        let data = self.file.as_ref().and_then(|file| file.value("data"));
        let data = data.filter(|data| files::has_entries(&path(data)));
        let installed = installed_replica();
        let is_renamed = self
            .file
            .as_ref()
            .is_some_and(|file| file.cluster() != source.file.cluster());
        if is_renamed && data.is_some()
            || installed
                .as_ref()
                .is_some_and(|(_, tls)| !shares_authority(tls, source))
        {
            return Err(Failure::usage("this machine belongs to another cluster: the name or the CA differs").next(format!(
                "use the directory of its own cluster. To give that cluster up, stop the service, and move {ROOT} and {STATE} away"
            )));
        }
        if installed.as_ref().is_none_or(|(old, _)| *old == source.id) {
            self.check_data(source)?;
        }
        if let Some((old, _)) = installed.filter(|(old, _)| *old != source.id) {
            let (new, host) = (source.id, &source.machine.host);
            let other = Failure::usage(format!(
                "this machine is replica {old}, and the directory is for replica {new} on {host}"
            ));
            if new < old || source.file.machines.contains_key(&old) {
                return Err(other.next("install a current copy of this machine's own directory"));
            }
            if let Some(data) = data.filter(|data| source.file.value("data") == Some(data)) {
                return Err(other.next(format!(
                    "if {new} replaces {old}, stop the service, move {data} away, and retry"
                )));
            }
        }
        let overwritten: Vec<_> = overwritten(source)
            .map(|name| name.display().to_string())
            .collect();
        if !replace && !overwritten.is_empty() {
            let message = format!("{ROOT} has other versions of {}", overwritten.join(", "));
            return Err(Failure::usage(message).next("to overwrite them, add --replace"));
        }
        Ok(())
    }

    /// Refuses settings with which the replica would leave its data behind. It could found a second cluster.
    fn check_data(&self, source: &Source) -> Result<(), Failure> {
        let may_have_data = |old: &ServerFile| old.data().is_none_or(files::has_entries);
        if self.file.as_ref().is_some_and(may_have_data)
            && !source.file.data().is_some_and(files::has_entries)
        {
            return Err(Failure::usage(
                "the setting data names another directory than before, which is empty",
            )
            .next("correct it, or stop the service and move the replica's data there"));
        }
        Ok(())
    }

    /// Writes all files beside the installed ones, with their final owner and modes.
    pub(super) fn stage(&self, source: &Source) -> Result<TempDir, Failure> {
        let (uid, gid, place) = (self.user.uid.as_raw(), self.user.gid.as_raw(), path(STAGED));
        if place.exists() {
            fs::remove_dir_all(&place).map_err(at(&place))?;
        }
        let staged = tempfile::Builder::new()
            .prefix(STAGED)
            .rand_bytes(0)
            .tempdir_in(ROOT)
            .map_err(at(&place))?;
        set_owner(&place, (0, gid), 0o750)?;
        for (name, content) in &source.files {
            let file = place.join(name);
            self.make_parent(&file)?;
            files::write(&file, content)?;
            set_owner(&file, (uid, gid), 0o600)?;
        }
        make_directory(Path::new(STATE), (uid, gid), 0o700)?;
        Ok(staged)
    }

    /// Whether the staged files pass `triumvir check`, with the service's user and none of the caller's variables.
    pub(super) fn check(
        &self,
        staged: &TempDir,
        is_running: bool,
        tolerated: &[String],
    ) -> anyhow::Result<bool> {
        let program = std::env::current_exe()?;
        let mut check = Command::new(&program);
        check
            .args(["check", "--config", NAME])
            .args(is_running.then_some("--running"))
            .args(tolerated.iter().map(|name| format!("--tolerate={name}")));
        check.current_dir(staged).env_clear();
        check
            .env("HOME", &self.user.dir)
            .env("USER", &self.user.name);
        check
            .uid(self.user.uid.as_raw())
            .gid(self.user.gid.as_raw());
        let status = check
            .stdin(Stdio::null())
            .stdout(std::io::stderr())
            .status();
        let status = status
            .with_context(|| format!("the user triumvir cannot run {}", program.display()))?;
        Ok(status.success())
    }

    /// Whether `source` has changes that a running replica cannot reload.
    pub(super) fn needs_restart(&self, source: &Source) -> bool {
        let old = self.file.as_ref();
        old.is_none_or(|old| source.file.needs_restart_from(old))
            || overwritten(source).any(|name| !source.file.reloads(name))
    }

    /// Moves the staged files into place, and returns whether any has changed. The directory itself must stay: it is
    /// the working directory of the replica.
    pub(super) fn replace(&self, source: &Source, staged: TempDir) -> Result<bool, Failure> {
        let has_changed = source.files.iter().any(|(name, new)| differs(name, new));
        let put = |name: &Path| {
            let file = path(name);
            self.make_parent(&file)?;
            fs::rename(staged.path().join(name), &file).map_err(at(&file))?;
            let parent = File::open(file.parent().unwrap_or(&file));
            parent
                .and_then(|parent| parent.sync_all())
                .map_err(at(&file))
        };
        // In this order, the settings never name a file that is missing.
        let (settings, list) = (Path::new(NAME), Path::new(LIST));
        for name in source
            .files
            .keys()
            .filter(|name| *name != settings && *name != list)
        {
            put(name)?;
        }
        put(settings)?;
        files::remove_others(Path::new(ROOT), &source.files)?;
        put(list)?;
        staged.close().map_err(at(Path::new(ROOT)))?;
        Ok(has_changed)
    }

    fn make_parent(&self, file: &Path) -> Result<(), Failure> {
        make_directory(
            file.parent().unwrap_or(file),
            (0, self.user.gid.as_raw()),
            0o750,
        )
    }
}

fn path(name: impl AsRef<Path>) -> PathBuf {
    Path::new(ROOT).join(name)
}

fn differs(name: &Path, new: &[u8]) -> bool {
    files::read(&path(name)).ok().is_none_or(|old| old != new)
}

/// Whether the file exists, and is more than the package's template.
fn is_in_use(name: impl AsRef<Path>) -> bool {
    path(&name).exists() && differs(name.as_ref(), TEMPLATE)
}

/// The installed files for which `source` has other contents.
fn overwritten(source: &Source) -> impl Iterator<Item = &PathBuf> {
    let all = source.files.iter();
    all.filter(|(name, new)| is_in_use(name) && differs(name, new))
        .map(|(name, _)| name)
}

/// The id in the installed certificate, and its directory: `tls`, or else the latest `replica-ID` in it.
fn installed_replica() -> Option<(u64, PathBuf)> {
    let replica = |directory: PathBuf| {
        let found = identity(&directory.join(CERTIFICATE)).ok();
        let found = found.filter(|found| found.role() == Role::Replica)?;
        Some((found.name().parse().ok()?, directory))
    };
    replica(path(TLS)).or_else(|| {
        cert::inner(&path(TLS))
            .ok()?
            .into_iter()
            .filter_map(replica)
            .max()
    })
}

/// Whether both trust a common CA. While the CA is replaced, one of them has two.
fn shares_authority(installed: &Path, source: &Source) -> bool {
    let certificates = |pem: &[u8]| -> BTreeSet<String> {
        let text = String::from_utf8_lossy(pem);
        let blocks = text.split("-----BEGIN CERTIFICATE-----").skip(1);
        let bodies = blocks.filter_map(|block| block.split('-').next());
        bodies
            .map(|body| body.split_whitespace().collect())
            .collect()
    };
    let old = certificates(&fs::read(installed.join(AUTHORITY)).unwrap_or_default());
    let new = source.files.get(&Path::new(TLS).join(AUTHORITY));
    old.is_empty() || new.is_some_and(|new| !certificates(new).is_disjoint(&old))
}

/// Makes a directory and its parents. Those that exist keep their owner and mode.
fn make_directory(directory: &Path, owner: (u32, u32), mode: u32) -> Result<(), Failure> {
    let missing: Vec<_> = directory
        .ancestors()
        .take_while(|one| !one.exists())
        .collect();
    for one in missing.into_iter().rev() {
        fs::create_dir(one).map_err(at(one))?;
        set_owner(one, owner, mode)?;
    }
    Ok(())
}

fn set_owner(file: &Path, (uid, gid): (u32, u32), mode: u32) -> Result<(), Failure> {
    fs::set_permissions(file, Permissions::from_mode(mode)).map_err(at(file))?;
    chown(file, Some(uid), Some(gid)).map_err(at(file))
}
