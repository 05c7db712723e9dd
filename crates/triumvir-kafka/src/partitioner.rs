//! Which partition a message goes to. The adapter chooses it, because it must know the partitions of a batch beforehand.

use std::str::FromStr;

use triumvir_messages::records::Record;

/// The hash of a key that selects its partition. All producers of a topic must use the same.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Partitioner {
    /// As Java's producer.
    #[default]
    Murmur2,
    /// As librdkafka, and the clients that are built on it.
    Crc32,
}

impl FromStr for Partitioner {
    type Err = String;

    /// Knows librdkafka's names, too.
    fn from_str(name: &str) -> Result<Self, String> {
        match name {
            "murmur2" | "murmur2_random" => Ok(Self::Murmur2),
            "crc32" | "consistent" | "consistent_random" => Ok(Self::Crc32),
            _ => {
                Err("`partitioner` must be murmur2, as in Java, or crc32, as in librdkafka".into())
            }
        }
    }
}

impl Partitioner {
    /// The partition of a message in a topic that has `count`. Messages without a key go by their transaction.
    pub(crate) fn choose(self, record: &Record, txn: &str, count: u32) -> u32 {
        let key = record.key.as_ref();
        let key = key.map_or(txn.as_bytes(), |key| key.as_bytes());
        record.partition.unwrap_or_else(|| match self {
            Self::Murmur2 => (murmur2(key) & 0x7fff_ffff) % count,
            Self::Crc32 => crc32fast::hash(key) % count,
        })
    }
}

/// `MurmurHash2` with Kafka's seed.
fn murmur2(bytes: &[u8]) -> u32 {
    const FACTOR: u32 = 0x5bd1_e995;
    let word =
        |bytes: &[u8]| (bytes.iter().rev()).fold(0, |word, byte| word << 8 | u32::from(*byte));
    let mix = |value: u32, shift: u32| (value ^ value >> shift).wrapping_mul(FACTOR);
    let mut hash = 0x9747_b28c ^ bytes.len() as u32;
    for chunk in bytes.chunks(4) {
        hash = match chunk.len() {
            4 => hash.wrapping_mul(FACTOR) ^ mix(word(chunk).wrapping_mul(FACTOR), 24),
            _ => (hash ^ word(chunk)).wrapping_mul(FACTOR),
        };
    }
    hash = mix(hash, 13);
    hash ^ hash >> 15
}
