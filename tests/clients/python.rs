//! Runs the tests of the package for Python, with real database servers. They start clusters themselves, as those of an
//! application do.

use triumvir_tests::packages::{pytest, with_binary_log, with_galera, with_mysql, with_postgres};

const CARRIED: &str = "tests/test_carried.py";
const CONTRACT: &str = "tests/test_contract.py";
const COSTS: &str = "tests/test_costs.py";
const ONCE: &str = "tests/test_once.py";
const REGISTERED: &str = "tests/test_registered.py";
const CARELESS: &str = "tests/test_careless.py";
const LOCAL_STEPS: &str = "tests/test_local_steps.py";
const ONE_PHASE: &str = "tests/test_one_phase.py";
const OUTBOX: &str = "tests/test_outbox.py";
const CACHES: &str = "tests/test_django_caches.py";
const CELERY_WORKER: &str = "tests/test_celery_worker.py";
const FORMER_PRIMARY: &str = "tests/test_former_primary.py";
const SAGAS: [&str; 6] = [
    "tests/test_sagas.py",
    "tests/test_saga_clock.py",
    "tests/test_saga_control.py",
    "tests/test_saga_faults.py",
    "tests/test_saga_values.py",
    "tests/test_saga_workers.py",
];
const SAGA_PATHS: [&str; 3] = [
    "tests/test_saga_paths.py",
    "tests/test_saga_examples.py",
    "../../docs/examples/sagas/python",
];
/// The variable with the number of random programs for each driver, and its value for a long run.
const MANY_PROGRAMS: (&str, &str) = ("TRIUMVIR_PROGRAMS", "400");

/// Proves: what the package promises beside the contract.
#[tokio::test(flavor = "multi_thread")]
async fn the_package_for_python_passes_its_tests() -> anyhow::Result<()> {
    let others = [CONTRACT, CARELESS, CELERY_WORKER].into_iter();
    let others = others.chain(SAGAS).chain(SAGA_PATHS);
    let ignored: Vec<_> = others.flat_map(|file| ["--ignore", file]).collect();
    with_postgres(pytest(&[&["tests"], &ignored[..]].concat())?).await
}

/// Proves: each step of a saga commits once, also if its worker is killed or paused.
#[tokio::test(flavor = "multi_thread")]
async fn sagas_run_in_python() -> anyhow::Result<()> {
    with_postgres(pytest(&SAGAS)?).await
}

/// Proves: sagas branch, loop, wait and start children, and the examples run.
#[tokio::test(flavor = "multi_thread")]
async fn sagas_take_their_paths_in_python() -> anyhow::Result<()> {
    with_postgres(pytest(&SAGA_PATHS)?).await
}

/// Proves: docs/use/contract.md holds with each driver for PostgreSQL.
#[tokio::test(flavor = "multi_thread")]
async fn the_contract_holds_with_postgres() -> anyhow::Result<()> {
    with_postgres(pytest(&[CONTRACT])?).await
}

/// Proves: docs/use/contract.md holds with each driver for MariaDB and MySQL, and `once`, local steps and outboxes work.
#[tokio::test(flavor = "multi_thread")]
async fn the_contract_holds_with_mysql() -> anyhow::Result<()> {
    let files = [
        CARRIED,
        CONTRACT,
        COSTS,
        ONCE,
        REGISTERED,
        LOCAL_STEPS,
        ONE_PHASE,
        OUTBOX,
        CACHES,
        FORMER_PRIMARY,
        "tests/test_local_runs.py",
        "tests/test_server.py",
        "tests/test_strays.py",
        "tests/test_waits.py",
    ];
    with_mysql(pytest(&files)?).await
}

/// Proves: local steps work on Galera, which has no XA, and a function that commits there is not retried.
#[tokio::test(flavor = "multi_thread")]
async fn local_steps_run_on_galera() -> anyhow::Result<()> {
    with_galera(pytest(&["tests/test_galera.py"])?).await
}

/// Proves: MariaDB with a binary log gets no `XA COMMIT … ONE PHASE`, and local steps stay all or nothing there.
#[tokio::test(flavor = "multi_thread")]
async fn python_with_a_binary_log() -> anyhow::Result<()> {
    with_binary_log(pytest(&["tests/test_binary_log.py"])?).await
}

/// Proves: timeouts leave few sessions at a server that waits for its semi-synchronous replica.
#[tokio::test(flavor = "multi_thread")]
async fn waits_that_are_given_up_do_not_pile_up() -> anyhow::Result<()> {
    let tests = pytest(&["tests/test_abandoned.py"])?;
    with_binary_log(tests).await
}

/// Proves: random careless programs, and cancellations at every `await`, commit all or nothing.
#[tokio::test(flavor = "multi_thread")]
async fn careless_programs_with_postgres() -> anyhow::Result<()> {
    with_postgres(pytest(&[CARELESS])?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn careless_programs_with_mysql() -> anyhow::Result<()> {
    with_mysql(pytest(&[CARELESS])?).await
}

/// Proves: the two services of the example for `FastAPI` pass their own tests.
#[tokio::test(flavor = "multi_thread")]
async fn two_services_share_a_transaction() -> anyhow::Result<()> {
    with_postgres(pytest(&["../../docs/examples/python/fastapi"])?).await
}

/// Proves: the recipe for Django's test databases works.
#[tokio::test(flavor = "multi_thread")]
async fn a_django_project_tests_with_a_cluster() -> anyhow::Result<()> {
    let project = "../../docs/examples/python/django_tests";
    with_postgres(pytest(&["-p", "pytest_django.plugin", project])?).await
}

/// Proves: a worker of Celery runs a task from a transaction of Django, unless that is rolled back.
#[tokio::test(flavor = "multi_thread")]
async fn celery_runs_the_tasks_of_an_outbox() -> anyhow::Result<()> {
    with_postgres(pytest(&[CELERY_WORKER])?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_careless_programs() -> anyhow::Result<()> {
    // These files then run all their cases with all drivers, too.
    let files = [CARELESS, CONTRACT, ONCE, REGISTERED, LOCAL_STEPS];
    let [mut postgres, mut mysql] = [pytest(&files)?, pytest(&files)?];
    postgres.envs([MANY_PROGRAMS]);
    mysql.envs([MANY_PROGRAMS]);
    tokio::try_join!(with_postgres(postgres), with_mysql(mysql)).map(drop)
}
