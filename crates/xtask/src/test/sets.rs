//! Sets of tests, in the syntax of nextest. `.config/nextest.toml` says which ones are long.

pub(crate) const CONTAINERS: &str = "test(/^operations::containers::/)";
pub(crate) const KUBERNETES: &str = "test(/^operations::kubernetes::/)";
/// Those that need neither a container engine nor an API server.
pub(crate) const USUAL: &str = "not test(/^operations::(containers|kubernetes)::/)";
/// The suites of the databases, which run with either form of the adapters.
pub(crate) const DATABASE_SUITES: &str = "test(/^databases::(postgres|mariadb)::/)";
pub(crate) const POSTGRES: &str = "test(/^(databases::postgres::|(databases::outside|operations::(chaos|conformance)|clients::(languages|python))::.*postgres)/)";
pub(crate) const MARIADB: &str = "test(/^(databases::(copies::)?mariadb::|(databases::outside|operations::(chaos|conformance)|clients::(languages|python))::.*mysql)/)";
/// What MySQL repeats of those of MariaDB for every commit.
pub(crate) const MYSQL: &str = "test(/^(databases::mariadb::commit::|(databases::outside::|operations::conformance::|clients::python::careless).*mysql)/)";
pub(crate) const DJANGO: &str = "test(frameworks::the_example_of_each_framework_works)";
pub(crate) const TOO_OLD: &str = "test(only_old_versions)";
