//! Why a saga waits for an operator.

use std::sync::Arc;

/// The variant says what else lets the saga go on. Its text is for people.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Stuck {
    /// Its step is not retried. A cancel gives that step up, if the saga can do without its answer.
    GivenUp(Arc<str>),
    /// Its join waits for a child that cannot be undone. That child's next report lets it go on, and so does a cancel.
    LateChild(Arc<str>),
    /// Its loop has reached a limit. A cancel undoes it, unless it has passed a pivot.
    Loop(Arc<str>),
    /// Work may be half done, so only an operator can help.
    Damaged(Arc<str>),
}

impl Stuck {
    /// The reason for people.
    pub fn why(&self) -> &Arc<str> {
        let (Self::GivenUp(why) | Self::LateChild(why) | Self::Loop(why) | Self::Damaged(why)) =
            self;
        why
    }
}
