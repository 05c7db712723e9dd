//! `triumvir cluster init`: prepares everything that a new cluster needs.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use triumvir_certificates::Authority;
use triumvir_wire::items;

use super::directory::{Directory, MACHINES, SETTINGS};
use super::files::{self, at};
use super::machines::{self, Machine, Machines};
use super::participants::Participants;
use super::server_file;
use crate::command::cert::Valid;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::Output;

pub(crate) const HELP: &str = "\
The command connects to nothing, and overwrites nothing. DIR gets:
  ca.key         makes certificates. It stays with you
  settings/      server.toml and the secrets. After an edit, run `triumvir cluster update`
  machines/HOST  for `triumvir install` on that machine
  operator/      for your commands: --tls DIR/operator
  application/   for an application

The scheme of a URL selects the kind of participant: postgres://, mysql://, kafka://,
activemq://, nats://, amqp:// (RabbitMQ), redis://, webhook:RECEIVER=URL, or http:// and
grpc:// for a service. Those that are not databases keep their journals in the first
database. A webhook or a service gets a new signing secret in settings/secrets.

Examples:
  triumvir cluster init production --machines tv1,tv2,tv3 --participants urls.txt
  triumvir cluster init staging --machines tv1 --participant orders=env:DATABASE_URL \\
           --participant events=nats://broker --outbox orders=events";

/// Arguments of `triumvir cluster init`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The directory to make
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// The machines, usually one or three: HOST,HOST,… For another port than 7401, write HOST:PORT
    #[arg(long, value_name = "LIST", required = true)]
    machines: Vec<String>,
    /// The cluster's name [default: that of DIR]
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    #[command(flatten)]
    participants: Participants,
    /// Let the adapters of databases run the SQL statements that commit requests contain
    #[arg(long)]
    allow_sql: bool,
    #[command(flatten)]
    valid: Valid,
}

/// Makes the directory, whole or not at all.
///
/// # Errors
///
/// An argument is wrong, or the directory exists or cannot be written.
pub(crate) fn run(args: &Args, output: &Output) -> anyhow::Result<ExitCode> {
    let root = &args.directory;
    if root.is_file() || files::has_entries(root) {
        let next = "to change that cluster, use `triumvir cluster update`; for a new one, name another directory";
        return Err(Failure::usage(format!("{} exists already", root.display()))
            .next(next)
            .into());
    }
    let whole = root
        .canonicalize()
        .or_else(|_| std::path::absolute(root))
        .map_err(at(root))?;
    let name = whole.file_name().unwrap_or_default().to_string_lossy();
    let authority = Authority::new(args.cluster.as_deref().unwrap_or(&name));
    let authority = authority.map_err(|error| {
        Failure::usage(error.to_string()).next("name the cluster with --cluster")
    })?;
    let mut machines = Machines::new();
    for (text, id) in items(&args.machines.join(",")).zip(1..) {
        machines.insert(id, Machine::parse(text, machines::PORT)?);
    }
    let head = head(authority.cluster(), &machines, args.allow_sql)?;
    let (tables, mut settings) = args.participants.tables(output)?;
    settings.insert(server_file::NAME.into(), (head + &tables).into_bytes());
    make(&whole, |draft| {
        authority.write(draft)?;
        for (name, content) in &settings {
            files::write(&draft.join(SETTINGS).join(name), content)?;
        }
        Directory::open(draft)?
            .write(false, args.valid.time(), output)
            .map(drop)
    })?;
    report(root, authority.cluster(), &machines, output)?;
    Ok(Exit::Ok.into())
}

/// Lets `fill` write a draft, which then becomes the directory `root`.
fn make(root: &Path, fill: impl FnOnce(&Path) -> anyhow::Result<()>) -> anyhow::Result<()> {
    // An empty directory stays in its place: it may be a volume, or the shell's working directory.
    let place = root.parent().filter(|_| !root.exists()).unwrap_or(root);
    fs::create_dir_all(place).map_err(at(place))?;
    let mut draft = tempfile::Builder::new();
    let draft = draft
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in(place)
        .map_err(at(place))?;
    fill(draft.path())?;
    if place != root {
        return Ok(fs::rename(draft.path(), root).map_err(at(root))?);
    }
    for entry in fs::read_dir(draft.path())?.collect::<Result<Vec<_>, _>>()? {
        fs::rename(entry.path(), root.join(entry.file_name())).map_err(at(root))?;
    }
    Ok(())
}

/// The settings before the tables of the participants.
fn head(cluster: &str, machines: &Machines, allow_sql: bool) -> Result<String, Failure> {
    let port = machines::common_port(machines.values())?;
    let metrics = port.checked_add(300).ok_or_else(|| {
        Failure::usage("the port is too high: HTTP and the metrics use those 100 and 300 above it")
    })?;
    let any = match machines.values().any(Machine::is_ipv6) {
        true => "[::]",
        false => "0.0.0.0",
    };
    let (list, http) = (machines::list(machines), port + 100);
    Ok(format!(
        r#"# The settings of all machines. Edit them only in settings/ of the cluster's directory. Then run
# `triumvir cluster update` there, and `triumvir install --replace` on one machine after the other.
cluster = "{cluster}"
# `triumvir cluster update` changes this list with --add and --remove.
initial_cluster = "{list}"
# Paths are relative to this file.
directory = "."
tls = "tls"
data = "/var/lib/triumvir/server"
# gRPC and HTTPS. Both ask for a certificate.
listen = "{any}:{port}"
http_listen = "{any}:{http}"
# Metrics and health checks. This port is not encrypted, and asks for no certificate.
metrics_listen = "{any}:{metrics}"
log_format = "json"
# A local step fails if its worker reaches another database than the participant of the same name.
sagas_check_databases = true

[adapters]
# Whether clients may send SQL for PostgreSQL, and for MariaDB and MySQL. It runs with the rights of the role in the URL.
allow_sql = {allow_sql}
allow_mysql_sql = {allow_sql}
"#
    ))
}

fn report(root: &Path, cluster: &str, machines: &Machines, output: &Output) -> std::io::Result<()> {
    let of = |machine: &Machine| {
        root.join(MACHINES)
            .join(&machine.host)
            .display()
            .to_string()
    };
    let (directories, root): (Vec<_>, _) = (machines.values().map(of).collect(), root.display());
    let report = serde_json::json!({"cluster": cluster, "machines": directories});
    output.show(&report, || {
        format!(
            "prepared the cluster {cluster}. Keep {root} safe: it has the CA's key and the passwords\n\
             copy each of these directories to its machine, and run `triumvir install DIR` there:\n  {}\n\
             then: triumvir cluster status --tls {root}/operator",
            directories.join("\n  ")
        )
    })?;
    if machines.len() < 3 {
        output.note("with fewer than three machines, nothing commits while one is down. `triumvir cluster update --add` adds more");
    }
    Ok(())
}
