// Asking for reports, and what follows from two answers: rates, and a short history.

/** The reports and the history in a page that was saved as a file; else null. */
const saved = JSON.parse(document.getElementById('saved').textContent);
const now = () => saved?.at ?? Date.now();

/** Points of a sparkline: two minutes. */
const HISTORY_MAX = 60;
const histories = new Map(saved?.histories);
const counters = new Map(saved?.counters);

/** The most rows that the observer serves from one node. */
const ROWS_MAX = 500;
const FETCH_TIMEOUT_MS = 10e3;

async function fetchReport(query) {
  const parameters = new URLSearchParams(Object.entries(query).filter(([, value]) => value)), { token } = access;
  const options = { headers: { Authorization: authorization() }, signal: AbortSignal.timeout(FETCH_TIMEOUT_MS) };
  const failed = error => {
    const cause = error.name === 'TimeoutError' ? 'Its process is frozen, or the network has stalled.' : 'Its node has stopped, or the connection to it is cut.';
    throw new Refused(`The observer does not answer, so this data is out of date. ${cause}`);
  };
  const response = await fetch(`api/report?${parameters}`, options).catch(failed), body = await response.text().catch(failed);
  // The answer says nothing about a token that has replaced the one of the request.
  if (token !== access.token) return fetchReport(query);
  if (response.status === 401) throw refusal();
  if (!response.ok) throw new Refused(`The observer, or a proxy before it, answers with status ${response.status}: ${body.slice(0, 200)}`);
  noteAccepted();
  return { ...JSON.parse(body), at: Date.now() };
}

/** A saved page has each report once, and a few in several orders. It searches the first of these, which has the most rows. */
function savedReport({ name, sort, node, filter }) {
  const named = saved.reports.filter(([query]) => query.name === name), exact = named.filter(([query]) => filter && query.filter === filter);
  const kept = exact.length ? exact : named.filter(([query]) => !query.filter), isSearch = filter && !exact.length;
  const [query, answer] = kept.find(([query]) => !isSearch && query.sort === sort) ?? kept[0] ?? [{}, { nodes: [], answers: [] }];
  return { ...answer, isSearch, isInOrder: query.sort === sort, answers: answer.answers.filter(([head]) => !node || head.node === node) };
}

/** Does for a saved page what a node does with a query's filter. */
function matchesSaved(row, { name, filter }) {
  const contains = part => Object.values(row).some(value => typeof value === 'string' && containsIgnoringCase(value, part) && (!/^<.*>$/.test(value) || /[@>]/.test(part)));
  if (name !== 'jobs') return contains(filter);
  return filter.split(' ').every(word => {
    const [, key, value] = /^(queue|state|function|after)=(.*)/.exec(word) ?? [];
    return !key ? contains(word) : key === 'after' ? byName(row.cursor, value) < 0 : row[key] === value || (value === 'waiting' && row.state === 'retrying');
  });
}

/**
 * One report of all nodes, or of `query.node`. Each row is an object by the names of the columns, with `from` for its node
 * and `at` for the time of its answer. Times are milliseconds, and pids texts. `heads` describes each node's answer.
 */
async function ask(query) {
  const { observer, nodes, unreached = {}, answers, at: received, isSearch, isInOrder = true } = saved ? savedReport(query) : await fetchReport(query);
  const unasked = query.node ? 0 : nodes.length - answers.length;
  const report = { ...query, observer, nodes, unreached, unasked, heads: [], rows: [], columns: [], times: new Set(), known: new Set() };
  for (const [head, answer] of answers) {
    const { columns = [], rows = [], total = 0, known = [], error, is_timeout } = answer ?? {};
    const isSilent = head.late != null || !answer || !!is_timeout, lastSorted = isInOrder ? rows.at(-1)?.[columns.indexOf(query.sort)] : undefined;
    report.heads.push({ ...head, error, total, len: rows.length, lastSorted, isSilent, isKnown: !!answer?.columns, isCut: total > rows.length });
    report.columns = [...new Set([...report.columns, ...columns])];
    known.forEach(name => report.known.add(name));
    for (const cells of rows) {
      const row = Object.create(null);
      cells.forEach((cell, place) => {
        if (cell?.ms != null) report.times.add(columns[place]);
        row[columns[place]] = cell?.ms ?? cell?.pid ?? cell;
      });
      if (!isSearch || matchesSaved(row, query)) report.rows.push(Object.assign(row, { from: head.node, at: received - head.age }));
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
