//! The configuration of a test's cluster.

use std::ffi::OsString;
use std::path::PathBuf;

use triumvir_testkit::{Cluster, ClusterConfig, ClusterError, Encryption, Limits, ProcessName};

use crate::form::Form;
use crate::{DEADLINE, FIRST, PARTICIPANTS, shell};

/// Effectively switches a timer off.
const NEVER: &str = "1h";

/// The configuration of a test's cluster.
#[derive(Debug)]
pub struct Setup {
    pub(crate) config: ClusterConfig,
    pub(crate) form: Form,
}

impl Setup {
    /// Three replicas and two participants that wait for a slow machine. No vote times out, no participant is away,
    /// none starts a fence round, and the leader stays. A test that is about a timeout sets it.
    #[must_use]
    pub fn new() -> Self {
        Self::production()
            .without_timers()
            .replicas_with(&["--away-after", NEVER])
            .replicas_with(&["--applied-wait", "10s", "--unclaimed-wait", "10s"])
            .replicas_with(&["--call-timeout", "1m", "--hold-max", "1m"])
            .election_timeout("2s", "3s")
    }

    /// Switches off the timers that abort a transaction, with flags that every release has.
    #[must_use]
    pub fn without_timers(self) -> Self {
        self.replicas_with(&["--vote-timeout", NEVER])
            .participants_with(&["--timers-fence", NEVER, "--timers-work", NEVER])
    }

    /// Three replicas and two participants with default settings.
    ///
    /// # Panics
    ///
    /// `TRIUMVIR_BIN` does not name the binary under test. `cargo xtask test` sets it.
    #[must_use]
    pub fn production() -> Self {
        let mut config = ClusterConfig::new(shell::binary()).with_participants(PARTICIPANTS);
        config.deadline = DEADLINE;
        let form = Form::default();
        Self { config, form }
    }

    /// Sets how long followers wait for their leader. `max` is also the leader's lease.
    #[must_use]
    pub fn election_timeout(self, min: &str, max: &str) -> Self {
        self.replicas_with(&["--raft-election-timeout-min", min])
            .replicas_with(&["--raft-election-timeout-max", max])
    }

    /// Like [`Setup::new`], but connections are not encrypted, so that a test can act as any process.
    #[must_use]
    pub fn clear_text() -> Self {
        Self::new().without_encryption()
    }

    /// Gives the cluster the name that processes have by default.
    #[must_use]
    pub fn default_name(mut self) -> Self {
        self.config.name = "triumvir".to_owned();
        self
    }

    /// Turns the encryption off.
    #[must_use]
    pub fn without_encryption(mut self) -> Self {
        self.config.encryption = Encryption::None;
        self
    }

    /// Like [`Setup::new`], but participants do not even inquire. Only the coordinator can then end a transaction.
    #[must_use]
    pub fn no_timeouts() -> Self {
        Self::new().participants_with(&["--timers-inquire", NEVER, "--timers-repeat-max", NEVER])
    }

    /// Short timers for participants in doubt, for tests in which they must decide without a
    /// coordinator.
    #[must_use]
    pub fn short_timers() -> Self {
        Self::new()
            .participants_with(&["--timers-inquire", "500ms", "--timers-finish", "500ms"])
            .participants_with(&["--timers-fence", "5s", "--timers-fence-rank", "300ms"])
    }

    /// Lets a transaction wait for the locks of an earlier one, whose do-commit may be late. All participants must be
    /// key-value stores.
    #[must_use]
    pub fn long_lock_wait(self) -> Self {
        self.participants_with(&["--kv-lock-wait", "1m"])
    }

    /// Lets every process run `binary` until [`Cluster::set_binary`](triumvir_testkit::Cluster::set_binary)
    /// changes that.
    #[must_use]
    pub fn binary(mut self, binary: PathBuf) -> Self {
        self.config.binary = binary;
        self
    }

    /// Sets the failpoints of one process: `name=actions`, separated by `;`.
    #[must_use]
    pub fn failpoints(mut self, process: ProcessName, points: &str) -> Self {
        self.config.failpoints.insert(process, points.to_owned());
        self
    }

    /// Sets the resource limits of one process. They no longer apply after its first restart.
    #[must_use]
    pub fn limits(mut self, process: ProcessName, limits: Limits) -> Self {
        self.config.limits.insert(process, limits);
        self
    }

    /// Puts proxies between the replicas, so that a test can partition them.
    #[must_use]
    pub fn proxies(mut self) -> Self {
        self.config.proxies = true;
        self
    }

    /// Sets an environment variable for every process.
    #[must_use]
    pub fn environment(mut self, name: &str, value: &str) -> Self {
        let environment = &mut self.config.environment;
        environment.push((name.into(), value.into()));
        self
    }

    /// Sets flags for every replica.
    #[must_use]
    pub fn replicas_with(mut self, flags: &[&str]) -> Self {
        set(&mut self.config.replica_args, flags);
        self
    }

    /// Sets flags for every participant.
    #[must_use]
    pub fn participants_with(mut self, flags: &[&str]) -> Self {
        set(&mut self.config.participant_args, flags);
        self
    }

    /// Sets flags for one participant.
    #[must_use]
    pub fn args_of(mut self, name: &str, flags: &[&str]) -> Self {
        let flags = flags.iter().map(ToString::to_string).collect();
        self.config.args_of.insert(name.to_owned(), flags);
        self
    }

    /// Replaces the key-value participants by PostgreSQL databases.
    #[must_use]
    pub fn databases(mut self, urls: impl IntoIterator<Item = (String, String)>) -> Self {
        self.config.participants.clear();
        self.config.databases.extend(urls);
        self
    }

    /// Replaces one key-value participant by a database or a service. Adds it if there is no such participant.
    #[must_use]
    pub fn database(mut self, name: &str, url: String) -> Self {
        self.config.participants.retain(|other| other != name);
        self.config.databases.insert(name.to_owned(), url);
        self
    }

    /// Puts the journal of a participant in a database: `place` is the value of `--journal`. No copy takes over from a
    /// holder that is only slow.
    #[must_use]
    pub fn journal(self, name: &str, place: &str) -> Self {
        self.journal_with(name, place, NEVER)
    }

    /// The same, for a test in which a holder hangs.
    #[must_use]
    pub fn journal_with(mut self, name: &str, place: &str, takeover_after: &str) -> Self {
        let args = ["--journal", place, "--takeover-after", takeover_after];
        let args = args.map(str::to_owned).into();
        self.config.args_of.insert(name.to_owned(), args);
        self
    }

    /// Lets the replicas host the adapters of these databases. No copy takes over from a holder that is only slow.
    #[must_use]
    pub fn hosted(self, names: &[&str]) -> Self {
        self.hosted_with(names, NEVER)
    }

    /// The same, for a test in which a holder hangs.
    #[must_use]
    pub fn hosted_with(mut self, names: &[&str], takeover_after: &str) -> Self {
        let names = names.iter().map(|name| (*name).to_owned());
        self.config.hosted.extend(names);
        self.replicas_with(&["--adapters-takeover-after", takeover_after])
    }

    /// Makes it a cluster of one replica.
    #[must_use]
    pub fn one_replica(mut self) -> Self {
        self.config.replicas = 1;
        self
    }

    /// Adds a key-value participant.
    #[must_use]
    pub fn participant(mut self, name: &str) -> Self {
        self.config.participants.push(name.to_owned());
        self
    }

    /// The cluster before its first process is started.
    pub fn cluster(self) -> Result<Cluster, ClusterError> {
        Cluster::new(self.in_its_form().config)
    }

    /// Whether the first replica must lead because it has failpoints.
    pub(crate) fn needs_first_leader(&self) -> bool {
        self.config.failpoints.contains_key(&FIRST)
    }
}

/// Adds `flags` to `args`. A flag with a value replaces an earlier one.
fn set(args: &mut Vec<OsString>, flags: &[&str]) {
    for flag in flags.iter().filter(|flag| flag.starts_with("--")) {
        if let Some(at) = args.iter().position(|known| known == flag) {
            args.drain(at..at + 2);
        }
    }
    args.extend(flags.iter().map(Into::into));
}

impl Default for Setup {
    fn default() -> Self {
        Self::new()
    }
}
