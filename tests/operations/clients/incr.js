// SPDX-License-Identifier: Apache-2.0
// One INCR with ioredis.   incr.js HOST PORT single|cluster default|safe
const Redis = require("ioredis");

const [host, port, mode, settings] = process.argv.slice(2);
const safe = settings === "safe";
const client =
  mode === "cluster"
    ? new Redis.Cluster([{ host, port }], safe ? { retryDelayOnFailover: 0 } : {})
    : new Redis({ host, port, ...(safe ? { maxRetriesPerRequest: 0 } : {}) });
client.on("error", () => {});
client
  .incr("counter")
  .then(console.log, (error) => console.log("failed:", error.message))
  .finally(() => process.exit(0));
