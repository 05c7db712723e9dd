//! `triumvir cert`: makes, renews and checks the certificates of an encrypted cluster.

use std::collections::HashSet;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use serde::Serialize;
use triumvir_certificates::{Authority, CERTIFICATE, CertificateError, hosts};
use triumvir_client::Credentials;
use triumvir_transport::{Identity, IdentityError, Role};
use triumvir_wire::{AddressError, host, items};

use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::Output;
use crate::paint::Tone;

pub(crate) const INIT_HELP: &str = "\
The directory gets one directory for each process and user: replica-1, participant-orders,
client-web, operator-alice. Copy each to where it is used, and name it there with --tls.
Each has the files ca.crt, tls.crt and tls.key, like a Kubernetes secret for TLS.

Only a participant that runs apart from the replicas needs a certificate of its own.
`triumvir cluster init` prepares the settings of the machines, too.

If root runs the command, the files get the owner of the directory.

ca.key can make a certificate for everybody. It is needed only for `triumvir cert issue` and
`triumvir cert renew`. Do not leave it on a machine that runs the cluster.

The host names in the replicas' certificates matter only to programs that use HTTPS, such as
curl. --replicas also accepts the list of --initial-cluster, with its ports.

A client may use all participants, unless you name those that it may use: web=orders+stock.
It then needs saga.KIND in that list to start sagas, and worker.KIND to run their steps.

Example:
  triumvir cert init certs --cluster shop --participants orders,stock --clients web \\
           --operators alice --replicas 1=tv1.example.com,2=tv2.example.com,3=tv3.example.com";

pub(crate) const ISSUE_HELP: &str = "\
Roles:
  replica      one of the processes that coordinate transactions; the name is its id
  participant  a process that holds data; the name is its name in transactions
  client       an application: it commits transactions and reads
  viewer       sees what an operator sees, and changes nothing
  operator     runs the cluster, and may do everything else, too

Examples:
  triumvir cert issue certs participant payments
  triumvir cert issue certs client web                  may use every participant
  triumvir cert issue certs client web=orders+stock     may use only these two
  triumvir cert issue certs client web=saga.order       may start, read, signal and cancel order/…
  triumvir cert issue certs client w=worker.order+stock may run their steps, at stock
  triumvir cert issue certs replica 4 --hosts tv4.example.com,10.0.0.4";

pub(crate) const RENEW_HELP: &str = "\
Copy the new files over the old ones. A running process uses them within seconds for new
connections, without a restart.

Examples:
  triumvir cert renew certs                all certificates that end within 30 days
  triumvir cert renew certs replica-1      this one, whenever it ends";

pub(crate) const SHOW_HELP: &str = "\
Checks that ca.crt, tls.crt and tls.key belong together, and that other processes will accept
them. The exit status is 0 if they will.

Examples:
  triumvir cert show certs
  triumvir cert show /etc/triumvir/tls";

/// Certificates that end earlier than this are renewed, and are marked in the list.
pub(super) const SOON: Duration = Duration::from_secs(30 * DAY);
const DAY: u64 = 86400;

/// The commands below `triumvir cert`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum CertCommand {
    /// Make a CA, and the certificates for a whole cluster
    #[command(after_help = INIT_HELP)]
    Init(InitArgs),
    /// Make a certificate for one more process or user
    #[command(after_help = ISSUE_HELP)]
    Issue(IssueArgs),
    /// Make new certificates in place of those that expire soon
    #[command(after_help = RENEW_HELP)]
    Renew(RenewArgs),
    /// Show whose certificates a directory has, when they expire, and whether they can be used
    #[command(after_help = SHOW_HELP)]
    Show(ShowArgs),
}

/// How long certificates are valid.
#[derive(Debug, clap::Args)]
pub(crate) struct Valid {
    /// How many days the certificates are valid
    #[arg(long, value_name = "N", default_value_t = 365,
        value_parser = clap::value_parser!(u32).range(1..=3650))]
    days: u32,
}

/// Arguments of `triumvir cert init`.
#[derive(Debug, clap::Args)]
pub(crate) struct InitArgs {
    /// The directory for the CA and all certificates
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// The cluster's name, as in the settings of its processes
    #[arg(long, value_name = "NAME", default_value = "triumvir")]
    cluster: String,
    /// The ids and hosts of the replicas: 1=HOST,2=HOST,…
    #[arg(
        long,
        value_name = "LIST",
        default_value = "1=localhost,2=localhost,3=localhost"
    )]
    replicas: String,
    /// The names of the participants
    #[arg(long, value_name = "NAMES")]
    participants: Vec<String>,
    /// The names of the applications that commit transactions: NAME, or NAME=PARTICIPANT+PARTICIPANT… if the
    /// application may use only these participants
    #[arg(long, value_name = "NAMES")]
    clients: Vec<String>,
    /// The names of the operators of the cluster
    #[arg(long, value_name = "NAMES", default_value = "admin")]
    operators: Vec<String>,
    /// Change nothing if the directory has a CA already
    #[arg(long)]
    keep: bool,
    #[command(flatten)]
    valid: Valid,
}

/// Arguments of `triumvir cert issue`.
#[derive(Debug, clap::Args)]
pub(crate) struct IssueArgs {
    /// The directory of `triumvir cluster init` or `triumvir cert init`, with ca.key
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// What the process or user does
    #[arg(value_name = "ROLE", value_parser = role)]
    role: Role,
    /// Its name, or the id of a replica. For a client also NAME=PARTICIPANT+PARTICIPANT…
    #[arg(value_name = "NAME")]
    name: String,
    /// Host names and addresses, for programs that connect with HTTPS
    #[arg(long, value_name = "LIST")]
    hosts: Vec<String>,
    /// Write the certificate into this directory, over the one that is there [default: ROLE-NAME in DIR]
    #[arg(long, value_name = "DIR")]
    into: Option<PathBuf>,
    #[command(flatten)]
    valid: Valid,
}

/// Arguments of `triumvir cert renew`.
#[derive(Debug, clap::Args)]
pub(crate) struct RenewArgs {
    /// The directory of `triumvir cluster init` or `triumvir cert init`, with ca.key
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// The directories in it whose certificates to renew [default: those that expire within 30 days]
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    #[command(flatten)]
    valid: Valid,
}

/// Arguments of `triumvir cert show`.
#[derive(Debug, clap::Args)]
pub(crate) struct ShowArgs {
    /// A directory with a certificate, or with such directories
    #[arg(value_name = "DIR", required = true)]
    folders: Vec<PathBuf>,
}

/// One certificate, as the commands report it.
#[derive(Debug, Serialize)]
struct Certificate {
    folder: PathBuf,
    /// `None` if it cannot be used.
    identity: Option<String>,
    hosts: Vec<String>,
    /// Full days until it ends.
    days: Option<u64>,
    /// Why it cannot be used.
    problem: Option<String>,
}

/// Runs one of the commands.
///
/// # Errors
///
/// A file cannot be read or written, a name cannot be in a certificate, or `show` found a certificate that
/// cannot be used.
pub(crate) fn run(command: &CertCommand, output: &Output) -> anyhow::Result<ExitCode> {
    match command {
        CertCommand::Init(args) => init(args, output).map_err(failure)?,
        CertCommand::Issue(args) => issue(args, output).map_err(failure)?,
        CertCommand::Renew(args) => renew(args, output).map_err(failure)?,
        CertCommand::Show(args) => show(args, output)?,
    }
    Ok(Exit::Ok.into())
}

fn init(args: &InitArgs, output: &Output) -> anyhow::Result<()> {
    if args.keep
        && args
            .folder
            .join(triumvir_certificates::AUTHORITY_KEY)
            .exists()
    {
        output.note("the directory has a CA already; nothing is changed");
        return Ok(());
    }
    let mut wanted = Vec::new();
    for part in items(&args.replicas) {
        let (id, address) = part.split_once('=').unwrap_or((part, "localhost"));
        wanted.push((Role::Replica, id.trim(), vec![host(address)?.to_owned()]));
    }
    let others = [
        (Role::Participant, args.participants.join(",")),
        (Role::Client, args.clients.join(",")),
        (Role::Operator, args.operators.join(",")),
    ];
    for (role, names) in &others {
        wanted.extend(items(names).map(|name| (*role, name, Vec::new())));
    }
    let authority = Authority::new(&args.cluster)?;
    let identity = |role, name| identity(authority.cluster(), role, name);
    // Make everything before anything is written, so that a wrong name leaves no half of a cluster.
    let valid = args.valid.time();
    let issued = wanted.into_iter().map(|(role, name, hosts)| {
        let identity = identity(role, name)?;
        let issued = authority.issue_to(&identity, &hosts, valid)?;
        Ok((folder_of(&args.folder, &identity), issued))
    });
    let issued: Vec<_> = issued.collect::<Result<_, CertificateError>>()?;
    let mut folders = HashSet::new();
    if let Some((twice, _)) = issued.iter().find(|(folder, _)| !folders.insert(folder)) {
        let message = format!("two certificates would be in {}", twice.display());
        return Err(Failure::usage(message)
            .next("name each process and user once")
            .into());
    }
    authority.write(&args.folder)?;
    hand_over(&args.folder, &args.folder)?;
    for (folder, issued) in &issued {
        issued.write(folder)?;
        hand_over(folder, &args.folder)?;
    }
    report(issued.into_iter().map(|(folder, _)| folder), output)?;
    output.note(format!(
        "{} can make a certificate for everybody: move it to a safe place",
        args.folder
            .join(triumvir_certificates::AUTHORITY_KEY)
            .display()
    ));
    Ok(())
}

fn issue(args: &IssueArgs, output: &Output) -> anyhow::Result<()> {
    let authority = Authority::read(&args.folder)?;
    let identity = identity(authority.cluster(), args.role, &args.name);
    let identity = identity.map_err(CertificateError::from)?;
    let own = folder_of(&args.folder, &identity);
    if args.into.is_none() && own.join(CERTIFICATE).exists() {
        return Err(CertificateError::Exists(own.join(CERTIFICATE)).into());
    }
    let folder = args.into.clone().unwrap_or(own);
    let hosts = args.hosts.join(",");
    let hosts: Vec<_> = items(&hosts).map(str::to_owned).collect();
    let issued = authority.issue_to(&identity, &hosts, args.valid.time())?;
    issued.write(&folder)?;
    super::setup::copy_addresses(&args.folder, &folder)?;
    hand_over(&folder, &args.folder)?;
    report([folder], output)
}

fn renew(args: &RenewArgs, output: &Output) -> anyhow::Result<()> {
    let authority = Authority::read(&args.folder)?;
    let folders = match args.names.is_empty() {
        true => inner(&args.folder)?
            .into_iter()
            .filter(|own| ends_soon(own))
            .collect(),
        false => args
            .names
            .iter()
            .map(|name| args.folder.join(name))
            .collect::<Vec<_>>(),
    };
    for folder in &folders {
        let path = folder.join(CERTIFICATE);
        let (identity, hosts) = (triumvir_certificates::identity(&path)?, hosts(&path)?);
        let valid = args.valid.time();
        let issued = authority.issue_to(&identity, &hosts, valid)?;
        issued.write(folder)?;
        hand_over(folder, &args.folder)?;
    }
    if folders.is_empty() {
        output.note("no certificate expires within 30 days");
        return Ok(());
    }
    report(folders, output)
}

fn show(args: &ShowArgs, output: &Output) -> anyhow::Result<()> {
    let mut folders = Vec::new();
    for folder in &args.folders {
        match folder.join(CERTIFICATE).exists() {
            true => folders.push(folder.clone()),
            false => folders.extend(inner(folder).map_err(failure)?),
        }
    }
    if folders.is_empty() {
        let message = format!("there is no certificate in {}", args.folders[0].display());
        return Err(Failure::usage(message)
            .next("name a directory with the file tls.crt")
            .into());
    }
    let unusable = folders
        .iter()
        .filter(|folder| Certificate::read((*folder).clone()).problem.is_some())
        .count();
    report(folders, output)?;
    match unusable {
        0 => Ok(()),
        count => {
            let failure = Failure::new(Exit::Check, format!("{count} certificates cannot be used"));
            let next = "make new ones with `triumvir cert renew`, or copy the three files again";
            Err(failure.next(next).into())
        }
    }
}

fn report(folders: impl IntoIterator<Item = PathBuf>, output: &Output) -> anyhow::Result<()> {
    let certificates: Vec<_> = folders.into_iter().map(Certificate::read).collect();
    output.show(&certificates, || {
        let mut table = output.table(["folder", "identity", "days", "hosts"]);
        for certificate in &certificates {
            let Certificate {
                folder,
                identity,
                hosts,
                days,
                problem,
            } = certificate;
            let identity = match (identity, problem) {
                (Some(identity), _) => comfy_table::Cell::new(identity),
                (None, problem) => Tone::Bad.cell(problem.as_deref().unwrap_or_default()),
            };
            let days = match days {
                Some(days) if days * DAY < SOON.as_secs() => Tone::Bad.cell(days),
                Some(days) => comfy_table::Cell::new(days),
                None => comfy_table::Cell::new(""),
            };
            let (folder, hosts) = (folder.display().to_string(), hosts.join(" "));
            table.add_row([comfy_table::Cell::new(folder), identity, days, hosts.into()]);
        }
        table.trim_fmt()
    })?;
    Ok(())
}

impl Certificate {
    fn read(folder: PathBuf) -> Self {
        let hosts = hosts(&folder.join(CERTIFICATE)).unwrap_or_default();
        let loaded = Credentials::load(&folder);
        let ends = loaded.as_ref().ok().and_then(Credentials::ends);
        let left = ends.and_then(|ends| ends.duration_since(SystemTime::now()).ok());
        let identity = loaded.as_ref().ok().and_then(Credentials::identity);
        let has_ended = ends.is_some() && left.is_none();
        let ended = has_ended.then(|| "the certificate of its CA has expired".to_owned());
        Self {
            identity: identity
                .filter(|_| !has_ended)
                .as_ref()
                .map(Identity::to_string),
            days: left.map(|left| left.as_secs() / DAY),
            problem: loaded.err().map(|error| error.to_string()).or(ended),
            hosts,
            folder,
        }
    }
}

/// The identity of `name`. For a client, `name` may be followed by the participants that it may use:
/// `web=orders+stock`.
fn identity(cluster: &str, role: Role, name: &str) -> Result<Identity, IdentityError> {
    match name.split_once('=') {
        Some((name, participants)) => {
            let participants: Vec<_> = participants.split('+').collect();
            Identity::new(cluster, role, name)?.limited_to(&participants)
        }
        None => Identity::new(cluster, role, name),
    }
}

/// If root has written the files in `folder`, gives them to the owner of `parent`. So a container that runs as
/// root can make certificates for others that do not.
fn hand_over(folder: &Path, parent: &Path) -> Result<(), CertificateError> {
    let hand_over = || {
        let owner = parent.metadata()?;
        let mut paths = vec![folder.to_owned()];
        for entry in folder.read_dir()? {
            paths.push(entry?.path());
        }
        for path in paths {
            if path.metadata()?.uid() == 0 && owner.uid() != 0 {
                chown(path, Some(owner.uid()), Some(owner.gid()))?;
            }
        }
        Ok(())
    };
    hand_over().map_err(|source| CertificateError::File {
        path: folder.to_owned(),
        source,
    })
}

/// The folder of one certificate in the folder of `triumvir cert init`.
fn folder_of(folder: &Path, identity: &Identity) -> PathBuf {
    folder.join(format!("{}-{}", identity.role(), identity.name()))
}

impl Valid {
    pub(super) fn time(&self) -> Duration {
        Duration::from_secs(u64::from(self.days) * DAY)
    }
}

/// The folders in `folder` that have a certificate.
pub(super) fn inner(folder: &Path) -> Result<Vec<PathBuf>, CertificateError> {
    let failed = |source| CertificateError::File {
        path: folder.to_owned(),
        source,
    };
    let mut found: Vec<_> = super::setup::certificates_of_machines(folder).collect();
    for entry in std::fs::read_dir(folder).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        if path.join(CERTIFICATE).exists() {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

/// Whether the certificate ends soon, or cannot be used any more.
pub(super) fn ends_soon(folder: &Path) -> bool {
    let ends = Credentials::load(folder)
        .ok()
        .and_then(|loaded| loaded.ends());
    ends.is_none_or(|ends| ends < SystemTime::now() + SOON)
}

fn role(text: &str) -> Result<Role, String> {
    let found = Role::ALL.into_iter().find(|role| role.as_str() == text);
    found.ok_or_else(|| "expected replica, participant, client, viewer or operator".to_owned())
}

fn failure(error: impl Into<anyhow::Error>) -> anyhow::Error {
    let error = error.into();
    let next = match error.downcast_ref::<CertificateError>() {
        Some(CertificateError::Exists(_)) => {
            "to replace a certificate, use `triumvir cert renew`; for a new cluster, name another directory"
        }
        Some(CertificateError::File { .. }) => {
            "name the directory of `triumvir cluster init` or `cert init`. If you keep its ca.key elsewhere, put that back first"
        }
        Some(_) => "`triumvir cert issue --help` explains names and roles",
        None if error.is::<AddressError>() => return Failure::usage(error.to_string()).into(),
        None => return error,
    };
    Failure::usage(format!("{error:#}")).next(next).into()
}
