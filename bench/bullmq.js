// SPDX-License-Identifier: Apache-2.0
// node bullmq.js PREFIX JOB_COUNT CONCURRENCY PORT...: prints the jobs a second, with one worker for
// each time that a port is named.
const { Queue, Worker } = require('bullmq');

async function main(prefix, count, concurrency, ...ports) {
  const at = port => ({ prefix, connection: { host: '127.0.0.1', port: Number(port) } });
  let left = Number(count);
  await new Queue('bench', at(ports[0])).addBulk(Array(left).fill({ name: 'job', data: {} }));
  const options = { concurrency: Number(concurrency), autorun: false };
  const workers = ports.map(port => new Worker('bench', async () => {}, { ...at(port), ...options }));
  await Promise.all(workers.map(worker => worker.waitUntilReady()));
  const start = performance.now();
  await new Promise((resolve, reject) => {
    for (const worker of workers) {
      worker.on('completed', () => --left === 0 && resolve());
      worker.on('error', reject);
      worker.run().catch(reject);
    }
  });
  console.log(count * 1000 / (performance.now() - start));
  process.exit();
}

main(...process.argv.slice(2));
