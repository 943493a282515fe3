// SPDX-License-Identifier: Apache-2.0
// node bullmq.js PREFIX JOB_COUNT PORT...: prints the jobs a second with one worker on each port.
const { Queue, Worker } = require('bullmq');

async function main(prefix, count, ...ports) {
  const at = port => ({ prefix, connection: { host: '127.0.0.1', port: Number(port) } });
  let left = Number(count);
  await new Queue('bench', at(ports[0])).addBulk(Array(left).fill({ name: 'job', data: {} }));
  const start = performance.now();
  await new Promise((resolve, reject) => {
    for (const port of ports) {
      const worker = new Worker('bench', async () => {}, { ...at(port), concurrency: 20 });
      worker.on('completed', () => --left === 0 && resolve());
      worker.on('error', reject);
    }
  });
  console.log(count * 1000 / (performance.now() - start));
  process.exit();
}

main(...process.argv.slice(2));
