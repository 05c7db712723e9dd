//! Judges the ids under which applications carry their votes. The invariants of the core do not apply to them, because a
//! vote may have no row.
//!
//! Instead, everything that tells an outcome must agree: the data in the databases, the rows of the journals, the
//! messages, the log, and what applications were told.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{anyhow, ensure};
use triumvir_protocol::{
    Answer, Branch, BranchState, Decision, Decisions, Digest, Message, ParticipantId, Request,
    TxnId,
};

use super::Judge;

/// What is sent under an id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Content {
    /// The work whose votes the application carries.
    Carried,
    /// The operations of another request.
    Rival,
}

/// All that is known about one id.
#[derive(Debug, Default)]
pub(super) struct Story {
    /// The databases of each content that do not have its data yet.
    lacking: BTreeMap<Content, BTreeSet<String>>,
    /// Whether each content is committed, and the first witness of that.
    told: BTreeMap<Content, (bool, String)>,
    /// Whether somebody was told that the id is committed, without a content.
    has_commit: bool,
    /// Whether a participant has begun a fence round for the carried content.
    is_fenced: bool,
    /// Whether the carried content has had a record.
    is_recorded: bool,
}

impl Content {
    fn of(digest: Digest) -> Self {
        match digest.is_carried() {
            true => Self::Carried,
            false => Self::Rival,
        }
    }

    fn other(self) -> Self {
        match self {
            Self::Carried => Self::Rival,
            Self::Rival => Self::Carried,
        }
    }
}

impl Story {
    /// `witness` shows whether `content` is committed.
    fn tell(&mut self, content: Content, commits: bool, witness: String) -> anyhow::Result<()> {
        let (known, first) = self
            .told
            .entry(content)
            .or_insert((commits, witness.clone()));
        ensure!(
            *known == commits,
            "the {content:?} content has two outcomes: {first}, and {witness}"
        );
        match commits {
            true => self.tell(content.other(), false, witness + " for the other one"),
            false => Ok(()),
        }
    }

    /// `witness` shows that no content is committed.
    fn tell_abort(&mut self, witness: String) -> anyhow::Result<()> {
        self.tell(Content::Carried, false, witness.clone())?;
        self.tell(Content::Rival, false, witness)
    }

    fn is_committed(&self, content: Content) -> Option<bool> {
        Some(self.told.get(&content)?.0)
    }

    /// The data of `content` is committed in `database`.
    pub(super) fn stored(
        &mut self,
        content: Content,
        database: &str,
        by: &str,
    ) -> anyhow::Result<()> {
        self.lacking.entry(content).or_default().remove(database);
        self.tell(content, true, format!("{by} commits at {database}"))
    }

    /// Somebody has sent `message`.
    pub(super) fn sent(&mut self, digest: Digest, message: &Message) -> anyhow::Result<()> {
        let commits = match message {
            Message::Request(Request::DoCommit)
            | Message::Answer(Answer::Decided | Answer::Committed { .. })
            | Message::Visible => true,
            Message::Request(Request::Abort)
            | Message::Answer(Answer::No { .. } | Answer::Aborted) => false,
            Message::Request(Request::Fence { .. }) => {
                self.is_fenced |= digest.is_carried();
                return Ok(());
            }
            _ => return Ok(()),
        };
        let witness = format!("somebody sends {message:?}");
        self.tell(Content::of(digest), commits, witness)
    }

    /// The journal of `id` has `branch`.
    pub(super) fn written(&mut self, id: ParticipantId, branch: &Branch) -> anyhow::Result<()> {
        let commits = match branch.state {
            BranchState::PreCommitted { .. } | BranchState::Committed => true,
            BranchState::Aborted | BranchState::Refused(_) => false,
            BranchState::Prepared { .. } | BranchState::Read { .. } => return Ok(()),
        };
        let witness = format!("the row at {id} is {:?}", branch.state);
        self.tell(Content::of(branch.digest), commits, witness)
    }

    /// The replicated state has changed.
    pub(super) fn applied(&mut self, txn: TxnId, decisions: &Decisions) -> anyhow::Result<()> {
        let open = decisions.open().get(&txn);
        self.is_recorded |= open.is_some_and(|open| open.terms.digest.is_carried());
        let Some(ended) = decisions.ended().get(txn) else {
            return Ok(());
        };
        let Some(digest) = ended.digest.filter(|_| ended.outcome == Decision::Commit) else {
            return self.tell_abort("the log has the abort".to_owned());
        };
        let witness = "the log has the commit".to_owned();
        self.tell(Content::of(digest), true, witness)?;
        self.check_data()
    }

    /// What is said to be committed must be in all of its databases.
    fn check_data(&self) -> anyhow::Result<()> {
        for (content, (_, witness)) in self.told.iter().filter(|(_, (commits, _))| *commits) {
            let lacking = self.lacking.get(content);
            ensure!(
                lacking.is_some_and(BTreeSet::is_empty),
                "{lacking:?} lack the {content:?} content, although {witness}"
            );
        }
        let has_commit = self.told.values().any(|(commits, _)| *commits);
        ensure!(
            has_commit || !self.has_commit,
            "a client was told of a commit, and no database has it"
        );
        Ok(())
    }
}

impl Judge {
    /// An application is about to use `txn` for `content` in these `databases`. The carried content comes first.
    pub(crate) fn expect<'a>(
        &self,
        txn: TxnId,
        content: Content,
        databases: impl Iterator<Item = &'a str>,
    ) {
        let mut state = self.lock();
        let story = state.stories.entry(txn).or_default();
        let databases = databases.map(str::to_owned).collect();
        story.lacking.insert(content, databases);
    }

    /// The carried work of `txn` has ended in `database`.
    pub(crate) fn carried_work_ended(&self, txn: TxnId, database: &str, commits: bool, by: &str) {
        self.lock().follow(txn, |story| match commits {
            true => story.stored(Content::Carried, database, by),
            false => {
                let witness = format!("{by} rolls back at {database}");
                story.tell(Content::Carried, false, witness)
            }
        });
    }

    /// A client was told whether `content` is committed, or whether the id is.
    pub(crate) fn told(&self, txn: TxnId, content: Option<Content>, commits: bool) {
        let word = if commits { "committed" } else { "aborted" };
        let witness = format!("a client is told that it is {word}");
        self.lock().follow(txn, |story| match content {
            Some(content) => story.tell(content, commits, witness),
            None if commits => {
                story.has_commit = true;
                Ok(())
            }
            None => story.tell_abort(witness),
        });
    }

    /// Whether somebody has begun to abort the carried content of `txn`, or an outcome is known.
    pub(crate) fn is_contested(&self, txn: TxnId) -> bool {
        let story = &self.lock().stories[&txn];
        story.is_fenced || story.is_committed(Content::Carried).is_some()
    }

    /// Counts an event, so that the verdict shows what the simulation has reached.
    pub(crate) fn count(&self, event: &'static str) {
        *self.lock().counts.entry(event).or_default() += 1;
    }

    /// A transaction whose record is open.
    pub(crate) fn open_record(&self) -> Option<TxnId> {
        self.lock().decisions.open().keys().next().copied()
    }

    /// Judges the data when nothing is left to do. Returns what has happened how often.
    ///
    /// # Errors
    ///
    /// A database lacks what is said to be committed.
    pub(crate) fn carried_verdict(&self) -> anyhow::Result<String> {
        let state = self.lock();
        let mut counts = state.counts.clone();
        for (txn, story) in &state.stories {
            let checked = story.check_data();
            checked.map_err(|violation| anyhow!("{txn}: {violation}"))?;
            let [carried, rival] = [Content::Carried, Content::Rival]
                .map(|content| story.is_committed(content) == Some(true));
            let events = [
                ("committed", carried),
                ("aborted", !carried),
                ("rivals committed", rival),
                ("fenced", story.is_fenced),
                ("aborted after the record", story.is_recorded && !carried),
            ];
            for (event, _) in events.into_iter().filter(|(_, has_happened)| *has_happened) {
                *counts.entry(event).or_default() += 1;
            }
        }
        let counts = counts.iter().map(|(event, n)| format!("{n} {event}"));
        Ok(counts.collect::<Vec<_>>().join(", "))
    }
}

impl super::State {
    /// Shows a step to the story of `txn`, if it has one.
    pub(super) fn follow(
        &mut self,
        txn: TxnId,
        step: impl FnOnce(&mut Story) -> anyhow::Result<()>,
    ) {
        if let Some(Err(violation)) = self.stories.get_mut(&txn).map(step) {
            self.violation.get_or_insert(anyhow!("{txn}: {violation}"));
        }
    }
}
