//! Sets of tests, in the syntax of nextest. `.config/nextest.toml` says which ones are long.

pub(crate) const CONTAINERS: &str = "test(/^operations::containers::/)";
pub(crate) const KUBERNETES: &str = "test(/^operations::kubernetes::/)";
/// Those that need neither a container engine nor an API server.
pub(crate) const USUAL: &str = "not test(/^operations::(containers|kubernetes)::/)";
/// The suites of the databases, which run with either form of the adapters.
pub(crate) const DATABASE_SUITES: &str = "test(/^databases::(postgres|mariadb)::/)";
pub(crate) const POSTGRES: &str = "test(/^(databases::postgres::|(databases::(costs|outside)|operations::(chaos|conformance)|clients::(languages|python))::.*postgres)/)";
pub(crate) const MARIADB: &str = "test(/^(databases::(copies::)?mariadb::|(brokers::outbox|databases::(costs|outside)|operations::(chaos|conformance)|clients::(languages|python))::.*mysql)/)";
/// What MySQL repeats of those of MariaDB for every commit.
pub(crate) const MYSQL: &str = "test(/^(databases::mariadb::commit::|(databases::(costs|outside)::|operations::conformance::|clients::python::careless).*mysql)/)";
pub(crate) const DJANGO: &str = "test(frameworks::the_example_of_each_framework_works)";
pub(crate) const TOO_OLD: &str = "test(only_old_versions)";

/// The tests that `--all` leaves to `--long` for their time. `check` still runs those that a change selects. Each
/// server, package and feature keeps quicker tests in `--all`.
const SLOW: &[&str] = &[
    // Each starts Java or Erlang, most of them several times.
    "^brokers::activemq::(crashes::(classic_|the_receipts)|sending::classic_)",
    "^brokers::commands::(classic|kafka)_",
    "^brokers::outbox::faults::into_",
    "^brokers::kafka::(crashes|late|logins)::",
    "^brokers::rabbitmq::(a_message_|a_server_|messages_that_|messages_without_|orders_)",
    "^brokers::(shop::|receiving::each_message_from_(classic|rabbitmq)_)",
    "^operations::(chaos::kinds::|conformance::rabbitmq_)",
    // These repeat a suite or a case with a second server, or from a second starting point.
    "^clients::(python::the_contract_holds|languages::(go|node))_with_mysql$",
    "^operations::conformance::(redis|webhooks)_",
    "^databases::half_alive::(new_connections_fail|writes_fail|the_journal_is_changed)::postgres$",
    "^brokers::outbox::(crashes::kills_with_mysql|ordinary::two_names_for_one_mysql)$",
    "^(brokers::outbox::faults::all_|operations::chaos::outbox::a_)",
    "^databases::mariadb::(by_hand::a_commit_|application::(a_vote_outlives_|work_without_))",
    "^core::faults::majority::calls_end_in_time_with_only_a_follower_left$",
    "^demo::(the_audit_of_mariadb|the_benchmark_kills)_",
    "^databases::dumps::(.*::mariadb$|repairs::(following_|the_lists_))",
    "^(databases::postgres::restore|operations::recovery::steps)::restored_(from_a_folder|from_nothing|during_)",
    // These compile programs, generate requests, or take many pictures.
    "^clients::patterns::",
    "^databases::postgres::frameworks::",
    "^core::http::the_server_matches_its_openapi_description$",
    "^operations::console::(pages_fit_|a_participant_that_is_away|what_can_be_repaired|ten_thousand_|outboxes::|outside::|commits::a_transaction_is_found)",
    // This repeats the cases of the alerts with the rules of two releases.
    "^operations::helm::each_release_alerts_",
    // This starts Redis, a cluster and a worker of Celery.
    "^clients::python::celery_",
    // These wait for long timeouts of the product, or for many of them.
    "^databases::hosted::(dev::dev_replaces_|settings::wrong_)",
    "^databases::postgres::server::lost_connections_",
    "^databases::copies::postgres::a_standby_goes_on_from_every_step$",
    "^operations::allow_chaos::(partitions|processes)_",
    "^brokers::(redis::((redis|valkey)_loses_|late::)|webhook::(a_copy_|a_silent_|only_what_))",
    // Seeds with broken rules.
    "^(the_rules_of_(copies|the_outbox)_are|each_rule_about_outside_resources_is)_needed$",
];

pub(crate) fn slow() -> String {
    format!("test(/{}/)", SLOW.join("|"))
}
