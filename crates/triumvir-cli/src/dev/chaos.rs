//! The cluster of `triumvir chaos --local` is a development cluster, too.

use triumvir_adapter::database::Missed;
use triumvir_chaos::command::Args;

use super::hosted;
use crate::output::Output;

/// Lets its replicas host each database that can hold the journal.
pub(crate) async fn host_databases(args: &mut Args, output: &Output) {
    for (name, url) in args.participants().to_vec() {
        if !url.starts_with("postgres") {
            continue;
        }
        match hosted::check_postgres(&name, &url).await {
            Ok(()) => args.host(&name),
            Err(Missed::Problem(why) | Missed::Database(why)) => {
                output.note(format!("the replicas cannot host {name}: {why}"));
            }
        }
    }
}
