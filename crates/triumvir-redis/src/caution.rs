//! The settings with which a server loses confirmed writes.

use redis::InfoDict;
use redis::aio::MultiplexedConnection;

/// What is wrong, with its remedy. `None` also if the user may not run `INFO`.
pub(crate) async fn ask(server: &MultiplexedConnection) -> Option<String> {
    let mut info = redis::cmd("INFO");
    info.arg("persistence").arg("memory");
    let info: InfoDict = info.query_async(&mut server.clone()).await.ok()?;
    let text = |name| info.get::<String>(name).unwrap_or_default();
    let (policy, mut causes) = (text("maxmemory_policy"), Vec::new());
    if text("aof_enabled") == "0" {
        causes.push("a restart loses recent writes unless it has `appendonly yes`".to_owned());
    }
    if policy.starts_with("allkeys-") && text("maxmemory") != "0" {
        causes.push(format!(
            "{policy} can evict whole streams and lists, unlike `maxmemory-policy noeviction`"
        ));
    }
    (!causes.is_empty()).then(|| causes.join("; "))
}
