// Tables of a report's rows, and what they do not show. A node may be silent, may fail a report, or may send only its first
// rows, so the absence of a row means nothing by itself.

/** Rows of a table; the rest is counted. */
const SHOWN_MAX = 200;
/** An answer that is older than this, in milliseconds, gets a note. */
const AGE_MAX = 5e3;

const warning = text => el('p', { class: 'warn' }, mark('warn'), text);
const nodesWhere = (report, test) => report.heads.filter(test).map(head => head.node);

/** Whether a node has sent the report in time. */
const isCurrent = head => head.isKnown && !head.isSilent;

/** The rows of the nodes that answer, for a report in which all nodes describe the same things. Without any, the old rows. */
function currentRows(report) {
  const current = new Set(nodesWhere(report, isCurrent));
  return current.size ? report.rows.filter(row => current.has(row.from)) : report.rows;
}

/** One row for each key, for a report in which all nodes have the same rows. */
const distinctRows = (report, keyOf) => [...groupBy(currentRows(report), keyOf).values()].map(([row]) => row);

/** A text that compares by code points, as nodes sort. */
const sortKey = value => typeof value === 'string' ? [...value].map(letter => letter.codePointAt(0).toString(16).padStart(6, '0')).join('') : value;

/**
 * Merges the equal rows of all nodes. `seen` lists some nodes only if another node is known to lack the row. A node that has
 * sent only its first rows may have it, unless it sorts before the last of those.
 */
function mergedOverNodes(report, keyOf) {
  const heads = report.heads.filter(isCurrent);
  const everywhere = report.heads.some(head => head.isSilent || head.error) ? 'all nodes that answer' : 'all nodes';
  const lastOf = new Map(heads.filter(head => head.isCut).map(head => [head.node, sortKey(head.lastSorted)]));
  return [...groupBy(currentRows(report), keyOf).values()].map(all => {
    const [row] = all, having = new Set(nodesOf(all)), others = heads.filter(head => !having.has(head.node));
    // Nodes of an earlier release match case, and do not find their own pids by their name.
    const isFoundByAll = !report.filter || [row.name, row.group, row.key, row.scope].some(text => text?.includes(report.filter));
    const isLacking = head => isFoundByAll && (!head.isCut || sortKey(row[report.sort]) > lastOf.get(head.node));
    const isCompared = !others.length || others.some(isLacking);
    return { ...row, isCompared, seen: !isCompared ? 'not compared' : others.length || having.size === 1 ? some([...having]) : everywhere };
  });
}

const comparedFirst = (one, other) => other.isCompared - one.isCompared;

/** The notes on nodes whose rows are missing or old. */
function gapNotes(report) {
  const silent = nodesWhere(report, head => head.isSilent), failed = groupBy(report.heads.filter(head => head.error && !head.isSilent), head => head.error);
  const age = most(report.heads.filter(isCurrent), 'age');
  return [silent.length > 0 && warning(`No answer from ${some(silent)}: rows are missing or old.`),
    ...[...failed].map(([error, heads]) => warning(`The report has failed on ${some(heads.map(head => head.node))}: ${error}`)),
    report.unasked > 0 && warning(`${counted(report.unasked, 'node')} not polled. Choose a node to see its rows.`),
    age > AGE_MAX && note(`Up to ${span(age)} old, because large nodes are polled less often.`)];
}

/** The note on nodes that have sent only their first rows. */
function cutNote(report) {
  const cut = report.heads.filter(head => head.isCut), nodes = some(cut.map(head => head.node));
  if (!cut.length) return null;
  const part = `only the first ${count(most(cut, 'len'))} rows of the report ${report.name} from ${cut.length > 1 ? `each of ${nodes}` : nodes}`;
  return saved ? warning(`This file has ${part}. Use the live page to search the others.`) : note(`The page has ${part}. Search to see the others.`);
}

/** For a report that only the nodes which use some part have. */
function listingOfSome(columns, report, rows = report.rows, empty = 'None.') {
  const isPartial = report.unasked > 0 || report.heads.some(head => head.isSilent || head.error || head.isCut);
  return [table(columns, rows.slice(0, SHOWN_MAX), isPartial ? 'Nothing among the rows that are available.' : empty),
    rows.length > SHOWN_MAX && note(`The first ${count(SHOWN_MAX)} of ${count(rows.length)} rows are shown. Search or choose a node to see the others.`),
    cutNote(report), ...gapNotes(report)];
}

/** The first rows of a report, and what is missing from them. */
function listing(columns, report, rows, empty) {
  const lacking = nodesWhere(report, head => !head.isKnown && !head.isSilent && !head.error);
  return [...listingOfSome(columns, report, rows, empty), lacking.length > 0 && note(`No such report on ${some(lacking)}.`)];
}
