// The worker that crashes.mjs kills or pauses. Each of its sagas stops at one point, until the process is continued.

import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { Refused, Triumvir } from "triumvir";
import { isMysql, newPool, rowsOf } from "./server.mjs";

/** The table has no key, so that it would show a second effect. */
export function declare(client, kind, before = () => {}, after = () => {}) {
  const effect = (what) => (_, db) => db.query(`insert into effects values ('${kind}', '${what}')`).then(() => null);
  const reserve = async (step, db) => (await before(), await effect("reserve")(step, db), after());
  return client
    .saga(kind)
    .local("reserve", "own", reserve, { undo: effect("release"), timeout: 300_000 })
    .wait("go");
}

/** A driver as a user would write it, which tells `reach` where it is. */
function driverOf(pool, reach) {
  return {
    async withSession(work, gate) {
      const connection = await (isMysql ? pool.getConnection() : pool.connect());
      let hasMarker = false;
      async function query(statements) {
        let rows;
        for (const sql of statements) {
          const [isMarker, isCommit] = [/^INSERT INTO \S*triumvir_step/.test(sql), /^(XA )?COMMIT/.test(sql)];
          if (isMarker) await reach("marker");
          if (isCommit && hasMarker) await reach("commit");
          rows = rowsOf(await connection.query(sql));
          if (isCommit && hasMarker) await reach("report", "refusal");
          hasMarker ||= isMarker;
        }
        return rows?.[0] && Object.values(rows[0])[0];
      }
      const handle = { query: (sql) => gate.run(sql, (replacement = sql) => connection.query(replacement)) };
      await work({ handle, query }).finally(() => connection.release());
    },
  };
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const [replicas, ...kinds] = process.argv.slice(2);
  const [pool, stop] = [newPool("orders", "app", 20), new AbortController()];
  const continued = once(process, "message").then(() => stop.abort());
  process.on("disconnect", () => process.exit());
  const workers = kinds.map((kind) => {
    const point = kind.split("-")[1];
    const reach = (...points) => points.includes(point) && (process.send(kind), continued);
    const client = new Triumvir({ replicas, databases: { own: driverOf(pool, reach) }, logger: { warn() {} } });
    const refuse = () => (point === "refusal" ? Promise.reject(new Refused("sold out")) : null);
    return declare(client, kind, () => reach("work"), refuse).work({ concurrency: 1, signal: stop.signal });
  });
  await Promise.all(workers);
  await pool.end();
  process.disconnect();
}
