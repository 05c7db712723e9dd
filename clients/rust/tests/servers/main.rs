//! The tests with real servers. Those with `mysql` in their path need MariaDB or MySQL, and all others PostgreSQL.

mod carried;
mod contract;
mod libraries;
mod local;
mod logs;
mod mysql;
mod one_phase;
mod pooler;
mod postgres;
mod proxy;
mod rolled_back;
mod shop;
mod standby;
mod test_server;
mod waits;

use self::one_phase::{choice, lost, table};

macro_rules! contract {
    ($module:ident, $library:ty) => {
        contract!($module, $library, contract: [
            a_commit_returns_its_value_and_runs_its_hooks
            an_early_return_and_a_panic_leave_nothing
            a_future_may_be_dropped_at_every_await
            a_swallowed_error_or_a_stray_end_commits_nothing
            a_savepoint_takes_back_its_work_everywhere
            an_inner_transaction_joins_the_outer_one
            a_wrong_url_is_refused_before_any_work
            a_refusal_frees_the_rows
            opposite_orders_of_locks_both_commit
            a_lost_connection_is_retried
            a_read_only_session_leaves_the_pool
            a_message_takes_effect_once
            a_saga_has_typed_values_and_outlasts_a_panic
        ], local: [
            a_local_step_commits_once_and_is_compensated
            no_step_works_in_another_database_than_the_participant
            the_marker_of_another_attempt_decides
            one_attempt_runs_through_local_steps
            local_work_cannot_commit_without_its_marker
            a_local_step_with_too_large_a_result_has_no_effect
            expired_markers_are_deleted
        ], carried: [
            votes_are_carried_unless_there_is_a_part
        ], rolled_back: [
            a_test_sees_its_commits_and_leaves_nothing
        ], choice: [
            one_phase_needs_no_cluster
            one_phase_is_not_chosen_if_the_cluster_is_needed
            one_phase_is_for_no_step_and_no_client_without_it
            one_phase_leaves_a_test_its_transaction
            one_phase_prepares_nothing_in_a_wrong_database
            one_phase_commits_nothing_after_a_mistake
            one_phase_handles_a_message_once
        ], lost: [
            one_phase_returns_after_a_lost_answer
            one_phase_retries_after_a_lost_commit
            one_phase_keeps_a_late_commit_out
            one_phase_waits_for_an_open_marker
            one_phase_is_settled_later_by_another_client
            one_phase_calls_no_expired_key_aborted
            one_phase_goes_on_after_a_drop_and_logs_its_key
        ], table: [
            one_phase_falls_back_without_the_table_and_warns
            one_phase_deletes_only_old_rows
        ]);
    };
    ($module:ident, $library:ty, $($file:ident: [$($test:ident)*]),*) => {
        mod $module {$($(
            #[tokio::test]
            async fn $test() -> anyhow::Result<()> {
                crate::$file::$test::<$library>().await
            }
        )*)*}
    };
}

contract!(with_sqlx, sqlx::PgPool);
contract!(with_mysql, sqlx::MySqlPool);
contract!(with_deadpool, deadpool_postgres::Pool);
contract!(with_sea_orm, sea_orm::DatabaseConnection);
contract!(with_diesel, crate::libraries::Diesel);
