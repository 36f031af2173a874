// Asking for reports, and what follows from two answers: rates, and a short history.

/** The reports and the history in a page that was saved as a file; else null. */
const saved = JSON.parse(document.getElementById('saved').textContent);
const now = () => saved?.at ?? Date.now();

/** Points of a sparkline: two minutes. */
const HISTORY_MAX = 60;
const histories = new Map(saved?.histories);
const counters = new Map(saved?.counters);

class Refused extends Error {}

async function fetchReport(query, token) {
  const parameters = new URLSearchParams(Object.entries(query).filter(([, value]) => value));
  const options = { headers: { Authorization: `Bearer ${token}` }, signal: AbortSignal.timeout(10e3) };
  const response = await fetch(`api/report?${parameters}`, options);
  if (response.status === 401) throw new Refused('The token is missing or wrong. Open the link that the program printed, which ends in #token=….');
  if (!response.ok) throw new Refused(await response.text());
  return { ...await response.json(), at: Date.now() };
}

/** A saved page has each report once, and a few in several orders; it filters by itself. */
function savedReport({ name, sort, node, filter }) {
  const named = saved.reports.filter(([query]) => query.name === name), exact = named.filter(([query]) => filter && query.filter === filter);
  const kept = exact.length ? exact : named.filter(([query]) => !query.filter);
  const [, answer] = kept.find(([query]) => query.sort === sort) ?? kept[0] ?? [null, { nodes: [], answers: [] }];
  return { ...answer, answers: answer.answers.filter(([head]) => !node || head.node === node) };
}

/**
 * One report of all nodes, or of `query.node`. Each row is an object by the names of the columns, with `from` for its node
 * and `at` for the time of its answer. Times are milliseconds, and pids texts.
 */
async function ask(query, token) {
  const { observer, nodes, unreached = {}, answers, at: received } = saved ? savedReport(query) : await fetchReport(query, token);
  const report = { observer, nodes, unreached, heads: [], rows: [], total: 0, columns: [], times: new Set(), known: new Set() };
  for (const [head, answer] of answers) {
    const { columns = [], rows = [], total = 0, known = [], error } = answer ?? {};
    report.heads.push({ ...head, error, total, isKnown: !!answer?.columns, isCut: total > rows.length });
    report.total += total;
    report.columns = [...new Set([...report.columns, ...columns])];
    known.forEach(name => report.known.add(name));
    for (const cells of rows) {
      const row = Object.create(null);
      cells.forEach((cell, place) => {
        if (cell?.ms != null) report.times.add(columns[place]);
        row[columns[place]] = cell?.ms ?? cell?.pid ?? cell;
      });
      const isWanted = !saved || !query.filter || Object.values(row).some(value => String(value).includes(query.filter));
      if (isWanted) report.rows.push(Object.assign(row, { from: head.node, at: received - head.age }));
      else report.total -= 1;
    }
  }
  if (query.sort) report.rows.sort(descending(query.sort));
  return report;
}

/** How fast a counter rises in a second; null until it was seen twice, after its node has restarted, and after the clock was set back. */
function rate(key, value, at) {
  const before = counters.get(key);
  if (value == null) return null;
  if (before && (saved || Math.abs(at - before.at) < 900)) return before.rate;
  const rate = before && at > before.at && value >= before.value ? 1e3 * (value - before.value) / (at - before.at) : null;
  counters.set(key, { value, at, rate });
  return rate;
}

/** The last values of a node. */
function trend(key, value, at) {
  const points = histories.get(key) ?? [];
  if (value != null && !(Math.abs(at - points.at(-1)?.at) < 900)) points.push({ at, value });
  histories.set(key, points.slice(-HISTORY_MAX));
  return histories.get(key).map(point => point.value);
}

/** Forgets the nodes and sessions that are gone: a page may stay open for months. */
function forgetOld() {
  const isOld = ({ at }) => now() - at > 10 * 6e4;
  for (const [key, counter] of counters) if (isOld(counter)) counters.delete(key);
  for (const [key, points] of histories) if (points.every(isOld)) histories.delete(key);
}
