// SPDX-License-Identifier: Apache-2.0
// client.js WAY PORT...: for each line of input, tries one thing and prints "ok" or what went wrong.
const Redis = require("ioredis");
const host = "127.0.0.1";
const places = process.argv.slice(3).map((port) => ({ host, port: +port }));
const foundAll = (list) => (list.length === places.length ? "ok" : `found ${list.length}`);

const ways = {
  sentinel() {
    const client = new Redis({ sentinels: places, name: "mymaster" }).on("error", () => {});
    return () => client.mset("a", 1, "b", 1).then(() => "ok");
  },
  "socket.io"() {
    const servers = places.map((place) => {
      const web = require("node:http").createServer();
      const adapter = require("@socket.io/redis-adapter").createAdapter(new Redis(place), new Redis(place));
      web.listen(0, host, () => require("socket.io-client").io(`http://${host}:${web.address().port}`));
      return new (require("socket.io").Server)(web, { adapter });
    });
    return () => servers[0].fetchSockets().then(foundAll);
  },
  bullmq() {
    const { Queue, Worker } = require("bullmq");
    for (const connection of places) new Worker("jobs", async () => {}, { connection });
    const queue = new Queue("jobs", { connection: places[0] });
    return () => queue.getWorkers().then(foundAll);
  },
};

const attempt = ways[process.argv[2]]();
require("node:readline").createInterface(process.stdin)
  .on("line", () => attempt().then(console.log, (error) => console.log(error.message)))
  .on("close", () => process.exit());
