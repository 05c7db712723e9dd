//! The format of backup files: see the message `Backup` in `proto/triumvir/v1/storage.proto`.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use futures::{Stream, TryStreamExt as _, stream};
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use triumvir_wire::v1;

const MAGIC: &[u8; 8] = b"TVBACKUP";
const FORMAT: u32 = 1;
const CHECKSUM_BYTES: usize = 32;
/// What precedes the length of `Backup.rows`: its field number and its wire type.
const ROWS_KEY: u8 = 5 << 3 | 2;
const PIECE_BYTES: usize = 1 << 20;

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

/// The beginning of a file: all of `backup`, which has no rows, and what announces `rows_bytes` of them.
pub(crate) fn head(backup: &v1::Backup, rows_bytes: usize) -> Bytes {
    let mut head = BytesMut::with_capacity(backup.encoded_len() + 64);
    head.put_slice(MAGIC);
    head.put_u32(FORMAT);
    backup.encode_raw(&mut head);
    if rows_bytes > 0 {
        head.put_u8(ROWS_KEY);
        prost::encode_length_delimiter(rows_bytes, &mut head).expect("the buffer grows");
    }
    head.freeze()
}

/// The whole file, in pieces of at most [`PIECE_BYTES`]. After an error, it has no checksum.
pub(crate) fn pieces<E>(
    head: Bytes,
    rows: impl Stream<Item = Result<Bytes, E>> + Unpin,
) -> impl Stream<Item = Result<Bytes, E>> {
    stream::try_unfold(Some((head, rows, Sha256::new())), |rest| async {
        let Some((mut next, mut rows, mut hash)) = rest else {
            return Ok(None);
        };
        if next.is_empty() {
            match rows.try_next().await? {
                Some(pack) => next = pack,
                None => return Ok(Some((Bytes::copy_from_slice(&hash.finalize()), None))),
            }
        }
        let piece = next.split_to(next.len().min(PIECE_BYTES));
        hash.update(&piece);
        Ok(Some((piece, Some((next, rows, hash)))))
    })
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

    #[tokio::test]
    async fn a_backup_is_read_back_and_a_damaged_one_is_refused() {
        let backup = v1::Backup {
            cluster: "shop".to_owned(),
            at_millis: 7,
            meta: Some(v1::RaftSnapshotMeta::default()),
            state: Bytes::from_static(b"state"),
            rows: Bytes::new(),
        };
        let rows = stream::iter(["ro", "ws"].map(|pack| Ok::<_, ()>(Bytes::from(pack))));
        let file: Vec<_> = pieces(head(&backup, 4), rows).try_collect().await.unwrap();
        let (file, rows) = (Bytes::from(file.concat()), Bytes::from("rows"));
        assert_eq!(decode(&file), Ok(v1::Backup { rows, ..backup }));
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
