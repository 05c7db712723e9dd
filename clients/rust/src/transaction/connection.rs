//! The work's access to a branch.

use std::fmt;
use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};

use tokio::sync::OwnedMutexGuard;

use crate::branch::Branch;
use crate::driver::Driver;

const CHECKED: &str = "the branch is from a pool of this type";

/// The transaction's connection to one database. It dereferences to the connection of the [driver](crate::driver).
/// Dropping it ends nothing: the next [`Tx::at`](crate::Tx::at) gets the same connection.
pub struct Connection<'tx, D> {
    slot: OwnedMutexGuard<Option<Branch>>,
    borrow: PhantomData<&'tx D>,
}

impl<D: Driver> Connection<'_, D> {
    pub(super) fn new(slot: OwnedMutexGuard<Option<Branch>>) -> Self {
        Self {
            slot,
            borrow: PhantomData,
        }
    }

    fn session(&self) -> Option<&D::Session> {
        self.slot.as_ref()?.driver_session()?.downcast_ref()
    }

    fn session_mut(&mut self) -> Option<&mut D::Session> {
        self.slot.as_mut()?.driver_session_mut()?.downcast_mut()
    }
}

impl<D: Driver> Deref for Connection<'_, D> {
    type Target = <D::Session as Deref>::Target;

    fn deref(&self) -> &Self::Target {
        self.session().expect(CHECKED)
    }
}

impl<D: Driver<Session: DerefMut>> DerefMut for Connection<'_, D> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        self.session_mut().expect(CHECKED)
    }
}

impl<D> fmt::Debug for Connection<'_, D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").finish_non_exhaustive()
    }
}
