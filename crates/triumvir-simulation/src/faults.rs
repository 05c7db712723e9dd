//! What goes wrong in a simulation. The seed determines it.

use std::fmt;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use crate::network::NodeId;

/// What goes wrong.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// The process is asked to stop, as in a rolling restart.
    Termination,
    /// The process is killed, and starts again at the end.
    Kill,
    /// The machine loses power, with all that was not forced.
    PowerLoss,
    /// The process does not run.
    Pause,
    /// Nothing arrives at the process, and nothing from it.
    Isolation,
    /// Nothing arrives at the process.
    Deafness,
    /// Nothing arrives from the process.
    Muteness,
    /// Nothing arrives between two processes.
    Partition,
    /// Nothing arrives from one process at another one.
    HalfPartition,
    /// All connections of the process break at once.
    Reset,
    /// Forces take up to half a second longer.
    SlowDisk,
    /// A force fails.
    BrokenDisk,
    /// The disk is full until the process starts again.
    FullDisk,
    /// The wall clock is up to ten minutes wrong.
    Clock,
    /// All machines lose power at once, and come back one after the other.
    Blackout,
    /// The data folder is lost. The process gets a new identity.
    LostFolder,
    /// The process is replaced by its next version.
    Upgrade,
    /// The operator saves the state of the cluster. It will be too old when it is needed.
    Backup,
    /// All replicas are lost for good. A new cluster begins with what is left.
    LostCluster,
    /// Messages of the protocol are lost, late and repeated.
    Storm,
}

/// What can happen in every simulation.
const KINDS: [Kind; 17] = [
    Kind::Termination,
    Kind::Kill,
    Kind::PowerLoss,
    Kind::Pause,
    Kind::Isolation,
    Kind::Deafness,
    Kind::Muteness,
    Kind::Partition,
    Kind::HalfPartition,
    Kind::Reset,
    Kind::SlowDisk,
    Kind::BrokenDisk,
    Kind::FullDisk,
    Kind::Clock,
    Kind::Blackout,
    Kind::LostFolder,
    Kind::Upgrade,
];

/// The maximum number of faults in one simulation, without those of copies.
pub(crate) const FAULTS_MAX: usize = 14;

/// How many simulations lose their cluster.
const LOSSES: f64 = 0.15;

/// A fault.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fault {
    pub(crate) kind: Kind,
    pub(crate) node: NodeId,
    /// Another process, for partitions.
    pub(crate) other: NodeId,
    /// How long after the first transaction.
    pub(crate) at: Duration,
    pub(crate) lasts: Duration,
    /// How much: milliseconds of a slow disk or a wrong clock.
    pub(crate) amount: i64,
}

impl Fault {
    /// A fault of one of the `victims`.
    fn new(random: &mut StdRng, victims: &[NodeId], nodes: usize, within: Duration) -> Self {
        let node = victims[random.random_range(0..victims.len())];
        let other = (node + random.random_range(1..nodes)) % nodes;
        let kind = KINDS[random.random_range(0..KINDS.len())];
        let amount = match kind {
            Kind::Clock => random.random_range(-600_000..=600_000),
            _ => random.random_range(10..=500),
        };
        // Many short faults, and a few long ones.
        let longest = match kind {
            Kind::Blackout => 8000,
            _ => [100, 1000, 8000][random.random_range(0..3)],
        };
        Self {
            kind,
            node,
            other,
            at: within.mul_f64(random.random()),
            lasts: Duration::from_millis(random.random_range(0..longest)),
            amount,
        }
    }
}

/// Whether there is a storm while the clients send.
pub(crate) fn has_storm(seed: u64) -> bool {
    seed % 2 == 1
}

/// Whether sagas run beside the transactions.
pub(crate) fn has_sagas(seed: u64) -> bool {
    seed.is_multiple_of(3)
}

/// Whether the cluster is lost while its sagas are half done.
fn loses_sagas(seed: u64) -> bool {
    seed % 12 == 6
}

/// Whether the only fault is that the operator restores a cluster which still runs.
pub(crate) fn is_split(seed: u64) -> bool {
    seed.is_multiple_of(8)
}

/// Whether the only fault is that all replicas start on old copies of their directories, or on empty ones.
pub(crate) fn goes_back(seed: u64) -> bool {
    seed % 16 == 4
}

/// Whether one participant runs as copies.
pub(crate) fn has_copies(seed: u64) -> bool {
    seed % 5 == 2 && !is_split(seed) && !goes_back(seed)
}

/// Whether an application only writes to an outbox. Then its database has copies, and a broker takes part.
pub(crate) fn has_outbox(seed: u64) -> bool {
    seed % 15 == 13 && !is_split(seed) && !goes_back(seed)
}

/// Whether applications carry their votes. Then two participants run as copies.
pub(crate) fn carries_votes(seed: u64) -> bool {
    seed % 7 == 4 && !is_split(seed) && !goes_back(seed) && !has_copies(seed) && !has_outbox(seed)
}

/// How many participants run as copies.
pub(crate) fn copied(seed: u64) -> usize {
    usize::from(has_copies(seed) || has_outbox(seed)) + 2 * usize::from(carries_votes(seed))
}

/// The faults of a simulation, in the order of their beginning.
pub(crate) fn plan(seed: u64, nodes: usize, within: Duration) -> Vec<Fault> {
    let mut random = StdRng::seed_from_u64(seed);
    let has_storm = has_storm(seed);
    // A storm needs a cluster that works for most of the time. So do the faults of copies, and sagas that are to get
    // ahead of a backup.
    let most = if has_storm || copied(seed) > 0 || loses_sagas(seed) {
        3
    } else {
        FAULTS_MAX - 2
    };
    let count = random.random_range(1..=most);
    // Some failures need several faults of the same process.
    let mut victims: Vec<_> = (0..nodes).collect();
    victims.shuffle(&mut random);
    victims.truncate(random.random_range(1..=nodes));
    let mut faults: Vec<_> = (0..count)
        .map(|_| Fault::new(&mut random, &victims, nodes, within))
        .collect();
    if has_sagas(seed) {
        // If the cluster's time is set back, waits and attempts last that much longer. Ten minutes are too long here.
        let clocks = faults.iter_mut().filter(|fault| fault.kind == Kind::Clock);
        clocks.for_each(|fault| fault.amount /= 30);
    }
    if random.random_bool(LOSSES) || loses_sagas(seed) {
        // Wrong clocks would make ids from before the loss look like later ones.
        faults.retain(|fault| fault.kind != Kind::Clock);
        let mut loss = Fault::new(&mut random, &victims, nodes, within);
        if loses_sagas(seed) {
            loss.at = within - loss.at / 4;
        }
        for (kind, at) in [(Kind::Backup, loss.at / 2), (Kind::LostCluster, loss.at)] {
            faults.push(Fault { kind, at, ..loss });
        }
    }
    if has_storm {
        faults.push(Fault {
            kind: Kind::Storm,
            at: Duration::ZERO,
            lasts: within + Duration::from_millis(random.random_range(0..3000)),
            ..faults.first().copied().expect("there is a fault")
        });
    }
    faults.sort_by_key(|fault| fault.at);
    faults
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} of {} ", self.kind, self.node)?;
        write!(f, "(with {}, {} ms) ", self.other, self.amount)?;
        write!(f, "at {:?} for {:?}", self.at, self.lasts)
    }
}
