/** A worker of the `applications` benchmark's unlisted writes. `GET /ID` returns an item and records an event. */
import { createServer } from "node:http";
import pg from "pg";

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL, idleTimeoutMillis: 0 });

createServer(async (request, response) => {
  const id = Number(request.url.slice(1));
  const { rows } = await pool.query("SELECT * FROM items WHERE id = $1", [id]);
  await pool.query("INSERT INTO events (item_id) VALUES ($1)", [id]);
  response.end(JSON.stringify(rows[0]));
}).listen(Number(process.env.PORT), "127.0.0.1", () => console.log("ready"));
