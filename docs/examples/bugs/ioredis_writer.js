// Bug 3: ioredis keeps writing to a primary that has become a replica, because its connection is still open.
// Usage: node ioredis_writer.js flawed|correct, with REDIS_URL.
const { setTimeout: sleep } = require("node:timers/promises");
const { Redis } = require("ioredis");

const SETTINGS = {
  flawed: { reconnectOnError: null },
  // 2 reconnects, and sends the failed command again.
  correct: { reconnectOnError: (error) => (error.message.includes("READONLY") ? 2 : false) },
};

const redis = new Redis(process.env.REDIS_URL, SETTINGS[process.argv[2]]);
// ioredis reconnects by itself when a connection is closed.
redis.on("error", () => {});

async function main() {
  for (;;) {
    try {
      await redis.incr("visits");
      console.log("ok");
    } catch (error) {
      console.log(`error: ${error.message}`);
    }
    await sleep(200);
  }
}

main();
