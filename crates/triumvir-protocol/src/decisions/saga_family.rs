//! Changes one saga, and lets its children, its parent and its history know.

use std::collections::{BTreeMap, BTreeSet};

use super::Decisions;
use super::sagas::Applied;
use crate::TxnId;
use crate::sagas::{Family, Refusal, Saga, SagaName, Then, quoted, released};

impl Decisions {
    /// Children hear of the change in the same record. Their own children hear at the next Tick, so that a large family
    /// does not hold up the log.
    pub(super) fn change_saga<T>(
        &mut self,
        name: &SagaName,
        change: impl FnOnce(&mut Saga) -> T,
    ) -> Option<T> {
        self.sagas.fetch(name);
        let before = self.sagas.get(name)?.report();
        let result = self.change_alone(name, change);
        while self.tell_children(name).is_some() {}
        if self.sagas.get(name)?.report() != before {
            self.tell_parent(name);
        }
        result
    }

    fn change_alone<T>(
        &mut self,
        name: &SagaName,
        change: impl FnOnce(&mut Saga) -> T,
    ) -> Option<T> {
        self.sagas.fetch(name);
        let mut saga = self.sagas.get(name)?.clone();
        let (declared, was_open) = (self.sagas.declared_for(name.kind()), saga.ended.is_none());
        saga.find_pivots(self.saga_rules(), declared);
        saga.find_signals(self.saga_rules(), declared);
        let result = change(&mut saga);
        released::reread(&mut saga, self.feature_level());
        saga.settle(self.saga_rules(), declared, self.sagas.now);
        released::reread(&mut saga, self.feature_level());
        let counts = was_open && !(saga.terminated && self.rules.history_lost());
        let history = counts.then(|| saga.history(name, declared)).flatten();
        let trace = saga.trace.clone();
        self.sagas.put(name, Some(saga));
        if let Some((name, input)) = history.filter(|(name, _)| !self.sagas.knows(name)) {
            let saga = Saga {
                seed: Saga::history_seed(self.saga_rules()),
                trace,
                is_history: !self.rules.history_of_history(),
                ..self.new_saga(input, None)
            };
            self.sagas.put(&name, Some(saga));
        }
        Some(result)
    }

    /// `None` if there is nothing to tell.
    fn tell_children(&mut self, name: &SagaName) -> Option<()> {
        let saga = self.sagas.get(name)?;
        let untold = saga.untold();
        let untold = untold.map(|(at, wish)| (at, saga.family.children[at].name.clone(), wish));
        let mut answers = Vec::new();
        for (at, child, wish) in untold.collect::<Vec<_>>() {
            self.change_alone(&child, |child| child.hear_parent(wish));
            answers.push((at, wish, self.sagas.get(&child).and_then(Saga::report)));
        }
        answers.first()?;
        let rules = self.saga_rules();
        self.change_alone(name, |saga| {
            for (at, wish, report) in answers {
                saga.family.children[at].told = wish;
                report
                    .into_iter()
                    .for_each(|one| saga.hear_child(rules, at, one));
            }
        })
    }

    fn tell_parent(&mut self, name: &SagaName) -> Option<()> {
        let child = self.sagas.get(name)?;
        let (parent, report) = (child.family.parent.as_ref()?.name.clone(), child.report()?);
        let rules = self.saga_rules();
        self.change_saga(&parent, |parent| {
            // A name can be used again when its saga is forgotten.
            if let Some(at) = parent
                .family
                .children
                .iter()
                .rposition(|one| one.name == *name)
            {
                parent.hear_child(rules, at, report);
            }
        })
    }

    /// Erases the saga `name`, and those that have got their inputs from it: its children and its history.
    pub(super) fn apply_erase(&mut self, name: SagaName) -> Applied {
        if !self.sagas.knows(&name) {
            return Err(Refusal::Unknown);
        }
        // A saga does not know the children that it has dropped after a pivot, nor the histories of its predecessors.
        let mut ended = BTreeMap::<_, Vec<_>>::new();
        for one in self.sagas.ended() {
            if let Some(source) = self.sagas.get(one).and_then(Saga::source) {
                ended.entry(source).or_default().push(one.clone());
            }
        }
        let (mut next, mut found) = (vec![name], BTreeSet::new());
        while let Some(name) = next.pop() {
            next.extend(ended.remove(&quoted(&name)).unwrap_or_default());
            let Some(saga) = self
                .sagas
                .find(&name)
                .filter(|_| found.insert(name.clone()))
            else {
                continue;
            };
            if saga.ended.is_none()
                || saga.owes_successor()
                || saga.mailbox.senders().next().is_some()
            {
                return Err(Refusal::StillOpen);
            }
            // A child's name may belong to another saga by now.
            let is_own = |child: &SagaName| {
                let parent = self
                    .sagas
                    .find(child)
                    .and_then(|child| child.family.parent.clone());
                parent.is_some_and(|parent| parent.name == name)
            };
            next.extend(
                saga.family
                    .children
                    .iter()
                    .map(|one| one.name.clone())
                    .filter(is_own),
            );
            let history = saga.history(&name, self.sagas.declared_for(name.kind()));
            next.extend(history.map(|(name, _)| name));
        }
        found.into_iter().for_each(|name| self.sagas.erase(name));
        Ok(None)
    }

    /// Why the attempt of the saga `name` cannot start the children of `then`, with the child that is to blame.
    pub(super) fn check_children<'a>(
        &self,
        (name, saga): (&SagaName, &Saga),
        then: &'a Then,
    ) -> Result<(), (Refusal, &'a str)> {
        let (mut names, count) = (BTreeSet::new(), then.children.len());
        for (child, _) in &then.children {
            if !names.insert(child) || self.sagas.knows(child) {
                return Err((Refusal::ChildExists, &child.0));
            }
        }
        match names
            .last()
            .map(|last| (saga.as_parent(name, count), *last))
        {
            Some((Err(refusal), last)) => Err((refusal, &last.0)),
            _ => Ok(()),
        }
    }

    /// Takes the names of the children, which exist if the attempt `txn` commits. Leaves only those names in `then`.
    pub(super) fn start_children(&mut self, name: &SagaName, txn: TxnId, then: &mut Then) {
        let saga = self.sagas.get(name).filter(|_| !then.children.is_empty());
        let parent = saga.and_then(|saga| saga.as_parent(name, then.children.len()).ok());
        let seed = saga.and_then(|saga| saga.children_seed(self.saga_rules(), name));
        let trace = saga.and_then(|saga| saga.trace.clone());
        let txn = (!self.rules.child_before_commit()).then_some(txn);
        for (child, input) in &mut then.children {
            let saga = Saga {
                family: Family {
                    parent: parent.clone(),
                    children: Vec::new(),
                },
                seed,
                trace: trace.clone(),
                ..self.new_saga(std::mem::take(input), txn)
            };
            self.sagas.put(child, Some(saga));
        }
    }
}
