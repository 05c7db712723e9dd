//! The cluster of `triumvir chaos --local` is a development cluster, too.

use triumvir_adapter::database::Missed;
use triumvir_chaos::command::Args;

use super::hosted;
use crate::output::Output;

/// Lets its replicas host each database that can hold the journal.
pub(crate) async fn host_databases(args: &mut Args, output: &Output) {
    for (name, url) in args.participants().to_vec() {
        let checked = match url.split(':').next() {
            Some("postgres" | "postgresql") => hosted::check_postgres(&name, &url, false).await,
            #[cfg(feature = "mariadb")]
            Some("mysql") => hosted::check_mariadb(&name, &url).await,
            _ => continue,
        };
        match checked {
            Ok(()) => args.host(&name),
            Err(Missed::Problem(why) | Missed::Database(why)) => {
                output.note(format!("the replicas cannot host {name}: {why}"));
            }
        }
    }
}
