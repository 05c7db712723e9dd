//! Switches for tests. Each switch breaks one rule of the protocol, so that the tests can show
//! what the rule prevents. The text of each switch says what the core does wrong when the switch is
//! on. The core with one broken rule is called a *mutant*. Tests refer to mutants by the numbers
//! below. Number 25 belonged to a rule that no longer exists. Rule 27 (an identity belongs to one
//! disk) has no switch. The conditions 1 to 4 are those of *Non-blocking* in docs/internals/protocol.md.
//! The numbers with an S are rules of sagas.

macro_rules! rules {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// The protocol rules, of which tests can break some. `Rules::default()` breaks none. Other
        /// values exist only with the feature `mutants`, which released binaries never have.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
        pub struct Rules {
            $($(#[$doc])* #[cfg(feature = "mutants")] pub $name: bool,)*
            /// Whether the rules from S36 on apply, which need feature level 12. This is no switch for tests.
            #[doc(hidden)]
            pub deploys: bool,
            /// Whether a call that refuses after a failed attempt is compensated, which needs feature level 18.
            #[doc(hidden)]
            pub doubts_refusals: bool,
        }

        impl Rules {
            $($(#[$doc])* #[cfg(feature = "mutants")]
            pub(crate) const fn $name(self) -> bool { self.$name }
            $(#[$doc])* #[cfg(not(feature = "mutants"))]
            pub(crate) const fn $name(self) -> bool { false })*

            /// The names of all switches.
            #[doc(hidden)]
            pub const NAMES: &[&str] = &[$(stringify!($name)),*];

            /// The rules with the one broken that has this name, such as `abort_alone`.
            #[cfg(feature = "mutants")]
            fn broken(name: &str) -> Option<Self> {
                match name {
                    $(stringify!($name) => Some(Self { $name: true, ..Self::default() }),)*
                    _ => None,
                }
            }
        }
    };
}

rules! {
    /// 1: a prepared participant aborts by itself after a timeout.
    abort_alone,
    /// 2: a participant aborts when it promises a ballot to a fence.
    fenced_is_aborted,
    /// 3: the coordinator aborts on a refusal.
    abort_on_refusal,
    /// 4: a three-phase client is answered when pre-commit is recorded, before the first
    /// acknowledgement.
    answer_at_record,
    /// 5: the leader reports abort although it has proposed pre-commit.
    abort_after_proposal,
    /// 6: the leader aborts on a vote timeout without recording the abort.
    abort_without_record,
    /// 7: a missing record is reported as an abort.
    absence_is_abort,
    /// 8: an Accept record is applied even if the coordinator's last ballot is not the expected
    /// one.
    accept_unexpected,
    /// 9: the coordinator's ballot is sent before it is recorded.
    send_unrecorded,
    /// 10: a fence round aborts as soon as all have promised, before they accept.
    abort_on_promises,
    /// 11: a fence round counts acceptances at other ballots.
    mix_ballots,
    /// 12: acknowledgements are sent before the acceptance is durable.
    ack_unforced,
    /// 12: a participant that runs a fence round sends its messages before its own promise and
    /// acceptance are durable.
    fence_unforced,
    /// 13: the coordinator fences READ voters too, and counts their promises.
    count_read_promise,
    /// 13: the coordinator asks READ voters to accept too, and counts their acknowledgements.
    count_read_ack,
    /// 14: a READ vote is forgotten once the outcome is known.
    forget_read,
    /// 15: a committed branch is forgotten at once.
    forget_committed,
    /// 16: can-commit at or below the horizon is answered NO.
    refuse_forgotten_vote,
    /// 16: a fence at or below the horizon is answered NO.
    refuse_forgotten_fence,
    /// 17: an Abort record is applied at or below the horizon.
    abort_forgotten,
    /// 18: a client that asks about an id at or below the horizon gets the answer *aborted*.
    horizon_is_abort,
    /// 18: a participant that asks about an id at or below the horizon gets the answer *aborted*.
    horizon_told_as_abort,
    /// 19: a participant forgets branches without forcing the horizon with them.
    horizon_unforced,
    /// 19: the leader sends a horizon to participants before the horizon is applied.
    horizon_unapplied,
    /// 20: the horizon does not pass records that have not ended.
    horizon_waits,
    /// 20: replicas send the horizon without its exceptions, the records that have not ended.
    open_unexcepted,
    /// 20: after a restart, a participant ends branches at or below its stored horizon.
    stored_horizon_settles,
    /// 20: a participant forgets a branch that ends at or below its stored horizon.
    stored_horizon_forgets,
    /// 20: when a participant receives the horizon, it keeps a branch that is an exception only if
    /// the branch is in doubt.
    forget_finished,
    /// 21: DECIDED counts as COMMITTED when the leader decides whether a record can end.
    end_on_decided,
    /// 22: the digest is ignored when a client asks to commit.
    ignore_digest_in_commit,
    /// 22: the digest is ignored in an abort.
    ignore_digest_in_abort,
    /// 22: the digest is ignored in an inquiry.
    ignore_digest_in_inquiry,
    /// 22: the digest is ignored in a vote.
    ignore_digest_in_vote,
    /// 23: the mode is not part of the digest.
    ignore_mode,
    /// 24: a participant votes NO without a tombstone.
    no_tombstone,
    /// 24: an abort that arrives before the vote leaves no tombstone.
    abort_unremembered,
    /// 26: a participant that asks for the payload counts as a READ voter.
    read_without_work,
    /// 28: a participant that has not voted ignores a poll instead of answering NO.
    poll_binds_nothing,
    /// 28: a request with another digest is not answered.
    conflict_silent,
    /// 28: the answer FORGOTTEN does not contain the horizon.
    forgotten_unbounded,
    /// 28: a prepared participant ignores the answer FORGOTTEN.
    forgotten_ignored,
    /// 28, for condition 1: the coordinator ignores a refusal.
    refusal_ignored,
    /// 28, for condition 2: a pre-committed participant never finishes without do-commit.
    finish_waits,
    /// 28, for conditions 3 and 4: participants wait forever for a coordinator that answers but
    /// decides nothing.
    endless_patience,
    /// 28: messages that may have been lost are not sent again.
    resend_silent,
    /// 29: a restored cluster begins with the horizon of its last known state.
    restored_horizon_stays,
    /// 29: a restored cluster goes on with the open records of its last known state.
    open_restored,
    /// 29: after a restore, a transaction whose outcome the cluster does not know is over.
    lost_is_over,
    /// 29: a client that asks about such a transaction gets the answer *aborted*.
    lost_is_aborted,
    /// 30: a READ voter waits for an outcome also if all others have voted READ.
    read_waits,
    /// 31: a participant that has joined a restored cluster still listens to the lost one.
    hear_old_cluster,
    /// 31: a participant joins although it has voted on a transaction above the bound.
    join_unsettled,
    /// 31: a participant that joins goes on with its work for the lost cluster, and votes.
    join_working,
    /// 32: an operator decides a lost transaction before all its participants have answered.
    decide_unasked,
    /// 32: an operator decides to commit a lost transaction in three-phase mode.
    decide_commit,
    /// 32: a participant still listens to a removed one without which an operator decides.
    hear_removed,
    /// 33: a restore is closed while a participant has an older branch in doubt.
    close_in_doubt,
    /// 33: a restore is closed before every participant has joined and answered.
    close_unjoined,
    /// 34: a cluster takes up the participants of another one.
    hear_new_cluster,
    /// 34: a cluster aborts a transaction that is older than itself.
    abort_older,
    /// 35: a cluster goes on although a participant has seen more of its log.
    hear_gone_back,
    /// 35: a leader that has just started aborts an unknown transaction before it has heard the participants.
    abort_unconfirmed,
    /// 36: a participant whose commit is its acceptance answers DECIDED before that commit is durable.
    loud_while_committing,
    /// 37: a journal is accepted although its number is below the one that the cluster knows.
    ignore_journal_number,
    /// 38: participants are asked to vote although the log does not name the outside resources.
    begin_unclaimed,
    /// 39: an outside resource commits, and owes, what has a record but no decision.
    commit_undecided,
    /// 40: the horizon forgets a commit that an outside resource has not confirmed.
    forget_owed,
    /// 41: an outside resource rolls back a transaction that has no record.
    rollback_unrecorded,
    /// 42: an outside resource rolls back a transaction from before a restore, whose outcome is not known.
    lost_rolled_back,
    /// S1: an attempt commits although the log has no result for its content.
    commit_without_result,
    /// S2: an attempt is released without aborting its id.
    release_unfenced,
    /// S2: an attempt is released although it has a record.
    release_open,
    /// S3: a saga moves at PreCommit.
    move_at_pre_commit,
    /// S3: a saga moves before the outside resources have confirmed the commit.
    move_unconfirmed,
    /// S4: a saga goes on waiting for an id that has expired.
    attempt_outlives_horizon,
    /// S5: a commit without parts covers every content under its id.
    result_covers_all,
    /// S6: an error undoes the saga.
    error_undoes,
    /// S7: every attempt has the same time.
    fixed_timeout,
    /// S7: the leader takes an attempt back during its vote.
    release_during_vote,
    /// S8: cancel and time limit do not wait for the answer of a call.
    undo_during_call,
    /// S9: a call is retried for ever.
    call_for_ever,
    /// S10: a cancel undoes a saga after its pivot.
    undo_after_pivot,
    /// S10: only the pivots in a saga's own plan count.
    late_pivot_ignored,
    /// S11: a saga goes on where it needs an operator.
    never_stuck,
    /// S12: a signal is dropped unless the saga is at its wait.
    early_signal_lost,
    /// S12: a second signal replaces the first.
    last_signal_wins,
    /// S12: a signal that came before the plan is dropped if that has no such wait.
    unheard_signal_lost,
    /// S13: a second start begins an open saga anew.
    start_again,
    /// S13: a start with another input finds the saga.
    start_any_input,
    /// S13: a start takes the name from an undecided one, without aborting its transaction.
    start_unfenced,
    /// S14: a worker gets a step that it has not named.
    claim_any_step,
    /// S14: a later claim replaces the plan.
    plan_replaced,
    /// S15: skip ends the current step, whichever it names.
    skip_any_step,
    /// S15: a call or a local step is skipped while a paused worker can still finish it.
    skip_beside_attempt,
    /// S16: sagas go on after a restore.
    restored_saga_runs,
    /// S16: an operator resumes a saga before the restore is closed.
    resume_before_close,
    /// S16: a restore drops an attempt that is known to commit.
    restore_drops_commit,
    /// S17: a new saga gets a plan although a higher version is declared.
    lower_version_wins,
    /// S17: a new saga gets a plan that lacks a step of another one.
    shorter_plan_wins,
    /// S17: a higher version removes the steps of another service.
    other_service_ignored,
    /// S17: a new saga gets a step that its service has retired, because another service still lists it.
    retired_step_returns,
    /// S17: a service's time limit applies only under its own version.
    limit_of_one_version,
    /// S18: only the compensations in a saga's own plan run.
    late_undo_ignored,
    /// S18: a saga waits for a compensation that a higher version has removed.
    outdated_undo_counts,
    /// S19: a call that is given up counts as refused.
    given_up_is_refused,
    /// S19: a call is compensated while a worker that has lost its lease may still make it.
    undo_before_quiet,
    /// S19: an operator's retry ends that wait.
    retry_before_quiet,
    /// S19: a saga is undone although its pivot may have happened.
    pivot_given_up,
    /// S20: a local step is given up without asking its database.
    local_given_up_unasked,
    /// S21: every attempt has the same lease.
    fixed_lease,
    /// S22: a saga is terminated without aborting its attempt.
    terminate_unfenced,
    /// S23: the compensations follow the list of steps, and not the path.
    undo_by_list,
    /// S23: all visits of a step have one idempotency key.
    visit_unnumbered,
    /// S23: a saga forgets earlier visits before its pivot.
    path_dropped_early,
    /// S23: a skip ends whichever visit of its step is the current one.
    skip_any_visit,
    /// S24: a saga follows its list if a step chooses a name that does not exist.
    unknown_step_ignored,
    /// S24: a loop has no limit.
    endless_loop,
    /// S25: a step's time for the next one is ignored.
    timer_ignored,
    /// S25: an operator's retry ends a sleep.
    retry_wakes,
    /// S26: a signal replaces the queued one of its name.
    signal_unqueued,
    /// S26: a signal that is sent again queues again.
    signal_twice,
    /// S26: a signal does not wait for its transaction.
    signal_before_commit,
    /// S26: a transaction commits although its saga has stopped taking signals since it sent one.
    signal_checked_once,
    /// S26: a wait takes a later signal while the commit of an earlier one is under way.
    signal_overtakes,
    /// S26: a wait takes only the signals that it listed when its saga began.
    late_signal_refused,
    /// S26: a plain wait that is visited again takes its old signal.
    old_signal_counts,
    /// S27: children start before their step has committed.
    child_before_commit,
    /// S27: a join does not wait for running children.
    join_early,
    /// S27: a join that runs out leaves the late children running.
    late_child_runs_on,
    /// S28: a child ends although its parent can still be undone.
    child_ends_early,
    /// S28: a parent's compensations do not wait for its children.
    children_not_undone,
    /// S28: a parent is undone although a child cannot be.
    lost_child_ignored,
    /// S28: a parent waits in silence for a running child that cannot be undone.
    pivot_unreported,
    /// S29: a call that has asked for a later attempt counts as never made.
    later_is_nothing,
    /// S29: the next attempt gets no progress.
    progress_lost,
    /// S29: the compensation of a call that was given up does not get its progress.
    given_up_progress_lost,
    /// S29: the horizon ends a call that sends heartbeats.
    long_call_expires,
    /// S30: a schedule that is declared again counts its times from now.
    schedule_begins_anew,
    /// S30: a schedule fires although it was removed or changed meanwhile.
    fire_unchecked,
    /// S30: a restored schedule starts the times since the backup.
    restored_schedule_runs,
    /// S31: a terminated saga leaves no history.
    history_lost,
    /// S31: the saga of a history leaves a history.
    history_of_history,
    /// S32: a queued signal cannot start a saga under the name of one that has ended.
    no_successor,
    /// S32: a successor does not know the signals of the saga before it.
    successor_forgets_signals,
    /// S32: the signals of a saga are forgotten when only its tombstone stays.
    buried_signal_new,
    /// S32: a signal with a start is lost if its saga ends without taking it.
    left_signal_lost,
    /// S32: a successor may have the idempotency keys of the saga before it.
    successor_has_old_keys,
    /// S32: the name is free when the transaction aborts that was to start a successor.
    aborted_successor_frees_name,
    /// S33: the idempotency keys of a saga do not depend on the signals that it has taken.
    keys_ignore_signals,
    /// S33: they also depend on the visit that has taken a signal.
    keys_by_visit,
    /// S33: those of a child depend on the time of its start.
    child_keys_by_time,
    /// S33: so do those of a history.
    history_keys_by_time,
    /// S34: a heartbeat that another has overtaken brings its progress back.
    progress_goes_back,
    /// S35: an operator may skip a step as refused that is known to have taken effect.
    effect_forgotten,
    /// S36: any worker that has a step runs it, and the saga follows its own list.
    any_release_serves,
    /// S36: a saga takes another plan although its path so far is none of that plan.
    move_any_past,
    /// S36: a saga takes the plan of a release that chooses at other steps of its past.
    move_any_jump,
    /// S36: a worker of another release runs a step after which its own list has another one.
    other_next_ignored,
    /// S36: such a worker runs a step of a saga whose earlier steps it does not know.
    unknown_past_ignored,
    /// S36: a saga that keeps its list follows the choice of such a worker.
    foreign_choice_followed,
    /// S36: it does so if its own release finds that choice in a marker.
    foreign_marker_followed,
    /// S36: a saga takes another plan although its local step may have left a marker.
    move_beside_marker,
    /// S37: a cancel is lost if the last step succeeds, although that has a compensation.
    last_step_beats_cancel,
    /// S37: a cancel that comes too late still counts as accepted.
    late_cancel_unreported,
    /// S38: a call that may have had its effect counts as refused, and is not compensated.
    abandoned_is_refused,
    /// S38: the refusal of a retry counts for the earlier attempts at the call, too.
    refusal_covers_all,
    /// S39: a cancel that is sent again reaches the successor.
    cancel_twice,
    /// S40: a schedule starts a saga beside an open one, against its policy.
    overlap_ignored,
    /// S40: a schedule loses its pause and its policy when earlier code declares it again.
    declaration_resets,
    /// S41: the steps that a lost run could reach count as not handed out.
    run_forgotten,
    /// S43: an operator's skip chooses another step than the one which a lost run may have done.
    skip_leaves_run,
    /// S43: an operator's skip undoes a saga without the steps that a lost run may have done.
    skip_undoes_run,
    /// S43: an operator moves a saga to a plan without the steps that a lost run may have done.
    move_leaves_run,
    /// S44: a run's report that is sent again moves its saga again.
    run_passed_twice,
}

#[cfg(feature = "mutants")]
static OF_THIS_PROCESS: std::sync::OnceLock<Rules> = std::sync::OnceLock::new();

impl Rules {
    /// The rules that this process follows: all of them.
    #[must_use]
    #[cfg(not(feature = "mutants"))]
    pub fn of_this_process() -> Self {
        Self::default()
    }

    /// The rules that this process follows: all of them, unless a test has broken one.
    #[must_use]
    #[cfg(feature = "mutants")]
    pub fn of_this_process() -> Self {
        OF_THIS_PROCESS.get().copied().unwrap_or_default()
    }

    /// Breaks the rule with this name in the whole process, before it creates a state machine. Returns false
    /// if there is no such rule.
    #[cfg(feature = "mutants")]
    pub fn break_in_this_process(name: &str) -> bool {
        Self::broken(name).is_some_and(|rules| OF_THIS_PROCESS.set(rules).is_ok())
    }
}
