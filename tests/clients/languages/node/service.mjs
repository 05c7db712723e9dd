// A service that joins the transaction of its caller. Its argument names the participant and the database.

import { createServer } from "node:http";
import { createRequire } from "node:module";

const load = createRequire(new URL("../../../../clients/node/package.json", import.meta.url));
const { Pool } = load("pg");
const { guarded, Triumvir } = load("triumvir");

const name = process.argv[2];
const pool = guarded(new Pool({ database: name }));
const triumvir = new Triumvir({ databases: { [name]: pool } });

const server = createServer(async (request, response) => {
  try {
    const number = new URL(request.url, "http://localhost").searchParams.get("number");
    const transaction = triumvir.join(request.headers["triumvir-id"]);
    await transaction.at(name, (db) => db.query("insert into shared (number) values ($1)", [number]));
    response.writeHead(204).end();
  } catch (error) {
    response.writeHead(500).end(String(error));
  }
});
server.listen(0, "127.0.0.1", () => console.log(String(server.address().port)));
