//! A [`Resource`] without its type. With it, the runtime is compiled once, and not again for each adapter.

use std::fmt;
use std::sync::Arc;

use futures::future::BoxFuture;
use triumvir_protocol::{Action, Decision, ParticipantKind, TxnId};

use crate::driver::calls::{self, Done};
use crate::resource::{Recovered, Registered, Resource, ResourceError, Unfinished};
use crate::{Carrier, Finding, Write};

/// The methods of [`Resource`], with boxed futures.
pub(crate) trait AnyResource: Send + Sync {
    fn kind(&self) -> ParticipantKind;
    fn registered(&self, registered: Registered);
    fn refused(&self, txn: TxnId);
    fn traced(&self, txn: TxnId, parent: String);
    fn undoes_unvoted(&self) -> bool;
    fn drained(&self, drained: bool);
    fn trouble(&self) -> Option<String>;
    fn findings(&self) -> Vec<Finding>;
    fn identity(&self) -> Option<String>;
    fn inherit(&self) -> BoxFuture<'_, ()>;
    fn unfinished(&self) -> BoxFuture<'_, Vec<Unfinished>>;
    fn settle(&self, txn: TxnId, ended: Decision) -> BoxFuture<'_, bool>;
    fn unclaimed(&self, txn: TxnId) -> BoxFuture<'_, Vec<String>>;
    fn recover(&self, live: Vec<Recovered>) -> BoxFuture<'_, Result<Option<Write>, ResourceError>>;
    fn holds_journal(&self) -> bool;
    fn carrier(&self) -> Option<Arc<dyn Carrier>>;
    fn settles_in_parts(&self, txn: TxnId) -> bool;
    fn is_in_open_batch(&self, txn: TxnId) -> bool;
    fn has_committed(&self, txn: TxnId) -> BoxFuture<'_, Result<Option<bool>, ResourceError>>;
    /// Prepares, commits, aborts, releases or cancels a branch.
    fn call(self: Arc<Self>, txn: TxnId, action: Action) -> BoxFuture<'static, (TxnId, Done)>;
}

impl fmt::Debug for dyn AnyResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Resource")
    }
}

impl<R: Resource> AnyResource for R {
    fn kind(&self) -> ParticipantKind {
        Resource::kind(self)
    }

    fn registered(&self, registered: Registered) {
        Resource::registered(self, registered)
    }

    fn refused(&self, txn: TxnId) {
        Resource::refused(self, txn)
    }

    fn traced(&self, txn: TxnId, parent: String) {
        Resource::traced(self, txn, parent)
    }

    fn undoes_unvoted(&self) -> bool {
        Resource::undoes_unvoted(self)
    }

    fn drained(&self, drained: bool) {
        Resource::drained(self, drained)
    }

    fn trouble(&self) -> Option<String> {
        Resource::trouble(self)
    }

    fn findings(&self) -> Vec<Finding> {
        Resource::findings(self)
    }

    fn identity(&self) -> Option<String> {
        Resource::identity(self)
    }

    fn inherit(&self) -> BoxFuture<'_, ()> {
        Box::pin(Resource::inherit(self))
    }

    fn unfinished(&self) -> BoxFuture<'_, Vec<Unfinished>> {
        Box::pin(Resource::unfinished(self))
    }

    fn settle(&self, txn: TxnId, ended: Decision) -> BoxFuture<'_, bool> {
        Box::pin(Resource::settle(self, txn, ended))
    }

    fn unclaimed(&self, txn: TxnId) -> BoxFuture<'_, Vec<String>> {
        Box::pin(Resource::unclaimed(self, txn))
    }

    fn recover(&self, live: Vec<Recovered>) -> BoxFuture<'_, Result<Option<Write>, ResourceError>> {
        Box::pin(Resource::recover(self, live))
    }

    fn settles_in_parts(&self, txn: TxnId) -> bool {
        Resource::settles_in_parts(self, txn)
    }

    fn is_in_open_batch(&self, txn: TxnId) -> bool {
        Resource::is_in_open_batch(self, txn)
    }

    fn carrier(&self) -> Option<Arc<dyn Carrier>> {
        Resource::carrier(self)
    }

    fn holds_journal(&self) -> bool {
        Resource::holds_journal(self)
    }

    fn has_committed(&self, txn: TxnId) -> BoxFuture<'_, Result<Option<bool>, ResourceError>> {
        Box::pin(Resource::has_committed(self, txn))
    }

    fn call(self: Arc<Self>, txn: TxnId, action: Action) -> BoxFuture<'static, (TxnId, Done)> {
        calls::call(self, txn, action)
    }
}
