//! The format of backup files: see the message `Backup` in `proto/triumvir/v1/storage.proto`.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use triumvir_wire::v1;

const MAGIC: &[u8; 8] = b"TVBACKUP";
const FORMAT: u32 = 1;
const CHECKSUM_BYTES: usize = 32;

/// Why a file is no backup that this program can read.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BackupFileError {
    /// It has other content.
    #[error("this is no file of `triumvir backup save`")]
    Other,
    /// A newer release has written it.
    #[error(
        "the file has format {0}, and this program knows only up to {FORMAT}: use a newer program"
    )]
    Newer(u32),
    /// It was cut off or changed.
    #[error("the file is damaged: its checksum is wrong")]
    Damaged,
}

pub(crate) fn encode(backup: &v1::Backup) -> Bytes {
    let mut file = BytesMut::with_capacity(backup.encoded_len() + 64);
    file.put_slice(MAGIC);
    file.put_u32(FORMAT);
    backup.encode_raw(&mut file);
    let checksum = Sha256::digest(&file);
    file.put_slice(&checksum);
    file.freeze()
}

pub(crate) fn decode(file: &Bytes) -> Result<v1::Backup, BackupFileError> {
    let mut rest = file.clone();
    if !rest.starts_with(MAGIC) || rest.len() < MAGIC.len() + 4 {
        return Err(BackupFileError::Other);
    }
    rest.advance(MAGIC.len());
    let format = rest.get_u32();
    if format > FORMAT {
        return Err(BackupFileError::Newer(format));
    }
    let message = rest.len().checked_sub(CHECKSUM_BYTES);
    let message = message.ok_or(BackupFileError::Damaged)?;
    let checksum = rest.split_off(message);
    if Sha256::digest(&file[..file.len() - CHECKSUM_BYTES])[..] != checksum[..] {
        return Err(BackupFileError::Damaged);
    }
    v1::Backup::decode(rest).map_err(|_| BackupFileError::Damaged)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_read_back_and_a_damaged_one_is_refused() {
        let backup = v1::Backup {
            cluster: "shop".to_owned(),
            at_millis: 7,
            meta: Some(v1::RaftSnapshotMeta::default()),
            state: Bytes::from_static(b"state"),
            rows: Bytes::from_static(b"rows"),
        };
        let file = encode(&backup);
        assert_eq!(decode(&file), Ok(backup));
        for cut in 0..file.len() {
            assert!(decode(&file.slice(..cut)).is_err());
            let mut damaged = file.to_vec();
            damaged[cut] ^= 1;
            assert!(decode(&damaged.into()).is_err());
        }
        assert_eq!(
            decode(&Bytes::from_static(b"PGDMP")),
            Err(BackupFileError::Other)
        );
    }
}
