/** A worker of the `applications` benchmark's sessions. `GET /ID/SESSION` reads the session and three items, and renews the session. */
import { createServer } from "node:http";
import pg from "pg";

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL, idleTimeoutMillis: 0 });

createServer(async (request, response) => {
  const [, id, sid] = request.url.split("/");
  const now = Math.ceil(Date.now() / 1000);
  const session = await pool.query(
    "SELECT sess FROM sessions WHERE sid = $1 AND expire >= to_timestamp($2)",
    [sid, now],
  );
  const items = [];
  for (let i = 0; i < 3; i++)
    items.push(...(await pool.query("SELECT * FROM items WHERE id = $1", [Number(id) + i])).rows);
  await pool.query("UPDATE sessions SET expire = to_timestamp($1) WHERE sid = $2 RETURNING sid", [
    now + 86_400,
    sid,
  ]);
  response.end(JSON.stringify({ ...session.rows[0].sess, items }));
}).listen(Number(process.env.PORT), "127.0.0.1", () => console.log("ready"));
