// Bug 2: node-postgres waits for ever for a query whose server has gone silent. A `Pool` has no timeouts by default.
// Usage: node node_postgres_pool.js flawed|correct, with libpq's PG… variables.
const { setTimeout: sleep } = require("node:timers/promises");
const { Pool } = require("pg");

const SETTINGS = {
  flawed: { query_timeout: 0, connectionTimeoutMillis: 0 },
  correct: { query_timeout: 5000, connectionTimeoutMillis: 5000 },
};

const pool = new Pool(SETTINGS[process.argv[2]]);
// An idle connection that is closed must not end the process.
pool.on("error", () => {});

async function main() {
  for (;;) {
    console.log("querying");
    try {
      // After an error, `pool.query` discards its connection. With `pool.connect`, call `release(true)` for that.
      await pool.query("SELECT pg_sleep(0.5)");
      console.log("ok");
    } catch (error) {
      console.log(`error: ${error.message}`);
      await sleep(500);
    }
  }
}

main();
