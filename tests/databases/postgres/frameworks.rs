//! Runs the examples in docs/examples for each framework of Python. Also does what docs/use/http.md teaches for
//! the frameworks of other languages, and what it warns of.

use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};

use anyhow::ensure;
use futures::future::try_join_all;
use tokio::process::{Child, Command};
use triumvir_testkit::Cluster;
use triumvir_tests::{Setup, Shop, System, path, python};

use super::example::{encrypted, open};

/// The programs that use plain HTTP.
const OTHERS: &str = "tests/databases/postgres/others";

/// The directories of Debian's packages for Go and Java.
const GO_PACKAGES: &str = "/usr/share/gocode";
const JAVA_PACKAGES: &str = "/usr/share/java";
const JARS: [&str; 6] = [
    "commons-logging",
    "postgresql",
    "spring3-beans",
    "spring3-core",
    "spring3-jdbc",
    "spring3-transaction",
];

/// The command line of a program, up to the arguments that a test adds.
type Program = Vec<PathBuf>;

/// Proves, for the example of each framework: it places an order in both databases, and prepares nothing while it
/// waits for a lock. If one database refuses an order, nothing of it is in the other. The traps are as
/// docs/use/http.md describes them. All connections to the cluster are encrypted.
#[tokio::test(flavor = "multi_thread")]
async fn the_example_of_each_framework_works() -> anyhow::Result<()> {
    let mut shop = open(
        Setup::new()
            .either_form()
            .participants_with(&["--orphan-after", "1h"]),
    )
    .await?;
    let orders = "create table placed_orders (number int primary key, item text not null)";
    let items = "create table items (name text primary key, in_stock int not null)";
    // Each example orders its own book.
    let books =
        "insert into items select 'book ' || number, 100 from generate_series(1, 20) number";
    let as_app = "set role app";
    shop.server.psql("orders", &[as_app, orders]).await?;
    shop.server.psql("stock", &[as_app, items, books]).await?;
    let example = |name| python(&format!("docs/examples/python/client/with_{name}.py"));
    let frameworks = ["psycopg", "psycopg2", "asyncpg", "sqlalchemy", "django"];
    let examples = frameworks.into_iter().map(example);
    let examples = examples.collect::<Result<Vec<_>, _>>()?;

    // Every example writes its order, and then waits for its book.
    let lock = [
        "begin",
        "select from items for update",
        "prepare transaction 'lock'",
    ];
    // An example gives up after about a minute, so it must not wait while the others start.
    for (number, example) in (1..).zip(examples.chunks(1)) {
        shop.server.psql("stock", &lock).await?;
        let book = |_| vec![number.to_string(), format!("book {number}")];
        let placing = start(&shop, example, book)?;
        wait_at_the_lock(&mut shop).await?;
        let unlock = "rollback prepared 'lock'";
        shop.server.psql("stock", &[unlock]).await?;
        for output in end(placing).await? {
            ensure!(output.status.success(), "{output:?}");
        }
    }
    check(&mut shop, examples.len()).await?;

    let gold = |number| vec![format!("10{number}"), "gold".to_owned()];
    for output in end(start(&shop, &examples, gold)?).await? {
        let reason = String::from_utf8_lossy(&output.stderr);
        ensure!(reason.contains("gold is out of stock"), "{output:?}");
        ensure!(!output.status.success(), "{output:?}");
    }
    check(&mut shop, examples.len()).await?;

    check_traps(&shop, tempfile::tempdir()?.path()).await
}

/// Proves, for each framework that docs/use/http.md lists: what it prepares between `first` and `last` commits
/// together with a part of a participant that does its work itself. If the commit request is refused, an abort rolls
/// the prepared work back, although the database would wait an hour for another request.
#[tokio::test(flavor = "multi_thread")]
async fn each_language_can_commit_at_other_participants_too() -> anyhow::Result<()> {
    let server = Shop::server(&[]).await?;
    let orders = "create table placed_orders (number int primary key, item text not null)";
    server.psql("orders", &["set role app", orders]).await?;
    let setup = Setup::new()
        .either_form()
        .database("orders", server.url_as("app", "orders"))
        .adapters_with("--orphan-after", "1h");
    let system = System::start_with(setup).await?;
    let mut shop = Shop { system, server };
    // What is prepared before this check may be left to an operator.
    shop.wait_logged("orders", "checked the prepared transactions")
        .await?;
    let folder = tempfile::tempdir()?;
    let programs = others(folder.path()).await?;

    let at_nobody = |number| vec![number, "nobody".to_owned()];
    for output in end(start(&shop, &programs, at_nobody)?).await? {
        let reason = String::from_utf8_lossy(&output.stderr);
        ensure!(reason.contains("nobody"), "{output:?}");
        ensure!(!output.status.success(), "{output:?}");
    }
    check_placed(&mut shop, 0).await?;

    let at_stock = |number| vec![number, "stock".to_owned()];
    for output in end(start(&shop, &programs, at_stock)?).await? {
        ensure!(output.status.success(), "{output:?}");
    }
    check_placed(&mut shop, programs.len()).await?;
    for number in 1..=programs.len() {
        let value = shop.system.value("stock", &number.to_string()).await?;
        ensure!(
            value.is_some(),
            "order {number} is not at the other participant"
        );
    }
    Ok(())
}

/// Checks that the orders from 1 to `count` are in both databases, and nothing else.
async fn check(shop: &mut Shop, count: usize) -> anyhow::Result<()> {
    check_placed(shop, count).await?;
    let query = "select sum(100 - in_stock) from items";
    let taken = shop.server.psql("stock", &[query]).await?;
    ensure!(taken == count.to_string(), "taken: {taken}");
    Ok(())
}

/// Checks that the orders from 1 to `count` are placed, and that nothing is prepared.
async fn check_placed(shop: &mut Shop, count: usize) -> anyhow::Result<()> {
    shop.wait_nothing_prepared().await?;
    let query = "select string_agg(number::text, ' ' order by number) from placed_orders";
    let placed = shop.server.psql("orders", &[query]).await?;
    let expected: Vec<_> = (1..=count).map(|number| number.to_string()).collect();
    ensure!(placed == expected.join(" "), "placed: {placed}");
    Ok(())
}

/// Checks what happens to an application that makes a typical mistake.
async fn check_traps(shop: &Shop, folder: &Path) -> anyhow::Result<()> {
    javac(folder, &["tests/databases/postgres/traps/Autocommit.java"]).await?;
    let traps = [
        go(folder, "tests/databases/postgres/traps/autocommit.go").await?,
        java(folder, "Autocommit"),
        vec![
            "node".into(),
            path("tests/databases/postgres/traps/autocommit.js"),
        ],
    ];
    let trap = |number| vec![format!("20{number}")];
    for output in end(start(shop, &traps, trap)?).await? {
        ensure!(output.status.success(), "{output:?}");
    }
    ensure!(shop.prepared().await?.is_empty());
    let query = "select count(*) from placed_orders where item = 'trap'";
    let stayed = shop.server.psql("orders", &[query]).await?;
    ensure!(stayed == traps.len().to_string(), "{stayed} rows");

    complete(encrypted(
        shop,
        &python("tests/databases/postgres/traps/traps.py")?,
    )?)
    .await
}

/// Starts all programs. `args` returns the arguments for the program with this number.
fn start(
    shop: &Shop,
    programs: &[Program],
    args: impl Fn(String) -> Vec<String>,
) -> anyhow::Result<Vec<Child>> {
    let start = |(number, program): (usize, &Program)| {
        let mut command = encrypted(shop, program)?;
        command.args(args(number.to_string()));
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        anyhow::Ok(command.spawn()?)
    };
    (1..).zip(programs).map(start).collect()
}

/// Waits until all programs have ended.
async fn end(programs: Vec<Child>) -> anyhow::Result<Vec<Output>> {
    let ends = programs.into_iter().map(Child::wait_with_output);
    Ok(try_join_all(ends).await?)
}

/// Waits until an example waits for its book, with no order prepared.
async fn wait_at_the_lock(shop: &mut Shop) -> anyhow::Result<()> {
    let Shop { system, server } = shop;
    let probe = async |_: &mut Cluster| {
        let waiting = "select pid from pg_stat_activity \
             where wait_event_type = 'Lock' and query ilike '%items%'";
        let prepared = "select gid from pg_prepared_xacts where gid like 'triumvir/orders/%'";
        let waiting = server.psql("postgres", &[waiting]).await;
        match (waiting, server.psql("postgres", &[prepared]).await) {
            (Ok(waiting), Ok(ids)) if !waiting.is_empty() && ids.is_empty() => Ok(()),
            other => Err(format!("{other:?}")),
        }
    };
    let waited_for = "the example to wait for the lock";
    Ok(system.cluster.wait_until(waited_for, probe).await?)
}

/// The programs in [`OTHERS`], each behind the one that makes its HTTP requests. Compiles those that need it.
async fn others(folder: &Path) -> anyhow::Result<Vec<Program>> {
    let [jdbc, spring] = ["WithJdbc", "WithSpring"].map(|name| format!("{OTHERS}/{name}.java"));
    javac(folder, &[&jdbc, &spring]).await?;
    let programs = [
        go(folder, &format!("{OTHERS}/with_database_sql.go")).await?,
        java(folder, "WithJdbc"),
        java(folder, "WithSpring"),
        vec!["node".into(), path(&format!("{OTHERS}/with_pg.js"))],
    ];
    let plain = python(&format!("{OTHERS}/plain.py"))?;
    let behind_plain = |program: &Program| [plain.as_slice(), program].concat();
    Ok(programs.iter().map(behind_plain).collect())
}

/// Compiles Java programs, and the class with their settings.
async fn javac(folder: &Path, sources: &[&str]) -> anyhow::Result<()> {
    let mut javac = Command::new("javac");
    javac.arg("-d").arg(folder).args(["-cp", &jars()]);
    javac.arg("-sourcepath").arg(path(OTHERS));
    javac.args(sources.iter().map(|source| path(source)));
    complete(javac).await
}

fn jars() -> String {
    JARS.map(|name| format!("{JAVA_PACKAGES}/{name}.jar"))
        .join(":")
}

fn java(folder: &Path, class: &str) -> Program {
    let classes = format!("{}:{}", jars(), folder.display());
    vec!["java".into(), "-cp".into(), classes.into(), class.into()]
}

/// Compiles a Go program into `folder`.
async fn go(folder: &Path, source: &str) -> anyhow::Result<Program> {
    let program = folder.join("program");
    let mut go = Command::new("go");
    go.env("GO111MODULE", "off").env("GOPATH", GO_PACKAGES);
    let cache = path("target/go");
    std::fs::create_dir_all(&cache)?;
    // Otherwise two tests would compile Go's library at the same time. Without optimisation, that takes half as long.
    let turn = std::fs::File::open(&cache)?;
    let _turn = tokio::task::spawn_blocking(|| turn.lock().map(|()| turn)).await??;
    go.env("GOCACHE", cache);
    go.args(["build", "-gcflags=all=-N -l -dwarf=false", "-o"])
        .args([&program, &path(source)]);
    complete(go).await?;
    Ok(vec![program])
}

/// Runs a command that must succeed.
async fn complete(mut command: Command) -> anyhow::Result<()> {
    let output = command.output().await?;
    let reason = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {reason}");
    Ok(())
}
