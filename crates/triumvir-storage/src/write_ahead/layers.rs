//! The database's view of the main file: a stack of layers. From top to bottom: blocks written
//! since the last force began, blocks that are being forced, blocks forced since the last
//! checkpoint, blocks that a checkpoint is writing to the file, the file itself.

use std::io;
use std::sync::Arc;

use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use redb::StorageBackend;

use super::layer::Layer;

/// The main file and the layers over it.
pub(super) struct Layers<B> {
    pub(super) file: B,
    stack: RwLock<Stack>,
}

struct Stack {
    /// Written since the last force began; only in memory.
    pending: Layer,
    /// Being forced in the log.
    forcing: Option<Arc<Layer>>,
    /// Forced in the log since the last checkpoint.
    forced: Layer,
    /// Forced in the log, and now being written to the file by a checkpoint.
    checkpointing: Option<Arc<Layer>>,
}

impl<B: StorageBackend> Layers<B> {
    /// Puts empty layers over `file`.
    pub(super) fn new(file: B) -> io::Result<Self> {
        let len = file.len()?;
        let stack = Stack {
            pending: Layer::new(len),
            forcing: None,
            forced: Layer::new(len),
            checkpointing: None,
        };
        Ok(Self {
            file,
            stack: RwLock::new(stack),
        })
    }

    pub(super) fn len(&self) -> u64 {
        self.reading().pending.len()
    }

    pub(super) fn set_len(&self, len: u64) {
        self.changing().pending.set_len(len);
    }

    pub(super) fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let stack = self.reading();
        let base = |at: u64, out: &mut [u8]| stack.read_written(&self.file, at, out);
        stack.pending.read(base, offset, out)
    }

    pub(super) fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut stack = self.changing();
        let len = stack.pending.len();
        let mut pending = std::mem::replace(&mut stack.pending, Layer::new(len));
        let base = |at: u64, out: &mut [u8]| stack.read_written(&self.file, at, out);
        let written = pending.write(base, offset, data);
        stack.pending = pending;
        written
    }

    /// Takes the pending blocks, if there are any. They must be forced in the log before [`Layers::end_force`].
    ///
    /// Meanwhile, blocks can be written: redb's readers write back pages that a commit has left in the cache. The next
    /// force takes these blocks.
    pub(super) fn begin_force(&self) -> Option<Arc<Layer>> {
        let mut stack = self.changing();
        if stack.pending.is_clean() {
            return None;
        }
        let above = Layer::new(stack.pending.len());
        let forcing = Arc::new(std::mem::replace(&mut stack.pending, above));
        stack.forcing = Some(forcing.clone());
        Some(forcing)
    }

    /// Merges the blocks that were forced into the forced layer.
    pub(super) fn end_force(&self, forcing: Arc<Layer>) {
        let mut stack = self.changing();
        stack.forcing = None;
        let logged = Arc::into_inner(forcing).expect("only the stack had another reference");
        stack.forced.absorb(logged);
    }

    /// Makes the forced layer the layer of a new checkpoint. The previous checkpoint must be
    /// finished.
    pub(super) fn start_checkpoint(&self) {
        let mut stack = self.changing();
        assert!(
            stack.checkpointing.is_none(),
            "the previous checkpoint is finished"
        );
        let above = Layer::new(stack.forced.len());
        let forced = std::mem::replace(&mut stack.forced, above);
        stack.checkpointing = Some(Arc::new(forced));
    }

    /// Writes the layer of the current checkpoint to the file and forces it.
    pub(super) fn write_checkpoint(&self) -> io::Result<()> {
        let checkpointing = self.reading().checkpointing.clone();
        if let Some(checkpointing) = checkpointing {
            #[cfg(feature = "failpoints")]
            crate::failpoint::reach_below("storage::before-checkpoint")?;
            checkpointing.write_to(&self.file)?;
            self.file.sync_data()?;
            self.changing().checkpointing = None;
        }
        Ok(())
    }

    fn reading(&self) -> RwLockReadGuard<'_, Stack> {
        self.stack.read()
    }

    fn changing(&self) -> RwLockWriteGuard<'_, Stack> {
        self.stack.write()
    }
}

impl Stack {
    /// Reads through all layers except the pending one.
    fn read_written(
        &self,
        file: &impl StorageBackend,
        offset: u64,
        out: &mut [u8],
    ) -> io::Result<()> {
        let from_file = |at: u64, out: &mut [u8]| Ok(file.read(at, out)?);
        let checkpointing = |at: u64, out: &mut [u8]| match &self.checkpointing {
            Some(checkpointing) => checkpointing.read(from_file, at, out),
            None => from_file(at, out),
        };
        let forced = |at: u64, out: &mut [u8]| self.forced.read(checkpointing, at, out);
        match &self.forcing {
            Some(forcing) => forcing.read(forced, offset, out),
            None => forced(offset, out),
        }
    }
}
