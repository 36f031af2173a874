// Usage: node graphile.mjs URL TASK COUNT CONCURRENCY. Performs the task with COUNT jobs, and prints one figure.

import { setTimeout as sleep } from 'node:timers/promises';
import { Logger, makeWorkerUtils, run } from 'graphile-worker';

const [connectionString, task] = process.argv.slice(2);
const [count, concurrency] = process.argv.slice(4).map(Number);
const options = { connectionString, maxPoolSize: 8, logger: new Logger(() => () => {}) };
const queue = await makeWorkerUtils(options);
await queue.migrate();
const sql = text => queue.withPgClient(client => client.query(text));

// With its batching options, it holds as many jobs as it has slots, and completes them together.
const preset = { worker: { localQueue: { size: concurrency }, completeJobBatchDelay: 0, failJobBatchDelay: 0 } };
const work = empty => run({ ...options, concurrency, preset, noHandleSignals: true, taskList: { empty } });
const perSecond = start => (1000 * count) / (performance.now() - start);

const tasks = {
  async add() {
    const start = performance.now();
    let left = count;
    await Promise.all(Array.from({ length: concurrency }, async () => {
      while (left-- > 0) await queue.addJob('empty', { number: left });
    }));
    const rate = perSecond(start);
    await sql('truncate graphile_worker._private_jobs');
    return rate;
  },

  async drain() {
    for (let added = 0; added < count; added += 1000) {
      await queue.addJobs(Array.from({ length: 1000 }, (_, number) => ({ identifier: 'empty', payload: { number } })));
    }
    await sql('vacuum analyze graphile_worker._private_jobs');
    let start, started = 0;
    await work(() => { start ??= performance.now(); started++; });
    while (started < count || (await sql('select from graphile_worker._private_jobs limit 1')).rowCount) await sleep(2);
    return perSecond(start);
  },

  async idle() {
    let onStart;
    await work(() => onStart(performance.now()));
    const times = [];
    for (let number = 0; number < count; number++) {
      await sleep(10);
      const started = new Promise(resolve => { onStart = resolve; }), start = performance.now();
      await queue.addJob('empty', { number });
      times.push(await started - start);
    }
    return times.sort((one, other) => one - other)[count / 2];
  },
};

console.log(await tasks[task]());
process.exit(0);
