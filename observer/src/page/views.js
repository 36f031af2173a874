// What each tab shows. A view has `queries`, by the names under which `draw` gets their reports; both get the place
// in the address: `node`, `q` for a search, `sort`, and `report`.

/** Rows of a table; the rest is counted. */
const SHOWN_MAX = 200;

const NODE = { key: 'from', title: 'Node' };
const PID = { key: 'pid', title: 'Pid', show: row => row.pid ? link({ view: 'actors', q: row.pid }, el('code', null, row.pid)) : '–' };
const MAILBOX = [
  { key: 'mailbox', title: 'Mailbox', as: 'count' },
  { key: 'oldest', title: 'Oldest', as: 'span', warn: LIMITS.oldest, hint: 'How long the oldest message has waited' },
  { key: 'busy', title: 'Busy for', as: 'span', warn: LIMITS.busy, hint: 'Time on the current message, since the first poll that saw it' },
  { key: 'rate', title: 'Messages/s', as: 'count' },
  { key: 'dropped', title: 'Dropped', as: 'count', warn: 1 },
];

/** A node writes its own pids as `<0.7>`. */
function narrowed({ node, q }) {
  const [, home, serial] = /^<(.+@.+)\.(\d+)>$/.exec(q ?? '') ?? [];
  return home ? { node: home, filter: `.${serial}>` } : { node, filter: q };
}

/** The first rows of a report, and what is missing from them. */
function listing(columns, report, rows = report.rows, empty) {
  const shown = rows.slice(0, SHOWN_MAX), total = report.total - report.rows.length + rows.length;
  const late = report.heads.filter(head => head.late != null || head.error).map(head => head.node), age = most(report.heads, 'age');
  const old = report.heads.filter(head => head.age != null && !head.error && !head.isKnown).map(head => head.node);
  return [table(columns, shown, empty),
    total > shown.length && note(`${count(shown.length)} of ${count(total)} rows. Search or choose a node to see the others.`),
    late.length > 0 && el('p', { class: 'warn' }, mark('warn'), `No answer from ${some(late)}: rows are missing or old.`),
    old.length > 0 && note(`No such report on ${some(old)}.`),
    age > 5e3 && note(`Up to ${span(age)} old, because large nodes are polled less often.`)];
}

function summary(cluster) {
  const [level, sentence] = verdict(cluster), all = [...cluster.nodes.values()].filter(node => !node.isGone);
  const figures = [[count(all.length + cluster.unasked), 'nodes'], [count(sum(all, 'actors')), 'actors'], [count(sum(all, 'messages')), 'messages/s'],
    [FORMATS.flow(sum([...cluster.links.values()], 'out')), 'between nodes'], [bytes(sum(all, 'resident')), 'memory']];
  return el('div', { id: 'summary' }, el('h1', null, mark(level), sentence), figures.map(([value, what]) => el('div', null, el('b', null, value), el('span', null, what))));
}

function findingsOf({ findings }) {
  const item = ({ level, title, detail, place }) => el('li', null, mark(level), el('div', null, link(place, title), el('p', null, detail)));
  const cutDown = all => all.length <= FINDINGS_MAX + 1 ? all : [...all.slice(0, FINDINGS_MAX),
    { level: all[FINDINGS_MAX].level, title: `And ${count(all.length - FINDINGS_MAX)} more like these`, place: { view: all[0].place.view, report: all[0].place.report } }];
  const all = findings.flatMap(cutDown), ordered = ['bad', 'warn', 'soft'].flatMap(level => all.filter(finding => finding.level === level));
  const checked = ['Each node answers, and none has lost a session', 'No node is lagging', 'No actor is stuck, and no message has waited for a second',
    'No supervised child keeps failing', 'No session is backed up', 'No message was lost'];
  return el('ul', null, all.length ? ordered.map(item) : checked.map(text => el('li', null, mark('good'), text)));
}

function nodeTable({ nodes, unasked }) {
  const rank = node => ['bad', 'warn', 'good'].indexOf(node.level);
  const rows = [...nodes.values()].sort((one, other) => (nodes.size > RING_MAX && rank(one) - rank(other)) || byName(one.name, other.name));
  return [table([
    { key: 'name', title: 'Node', show: node => [mark(node.level), node.isGone || node.isFar ? node.name : link({ view: 'actors', node: node.name }, node.name)] },
    { key: 'state', title: 'State' }, { key: 'peers', title: 'Peers', as: 'count' }, { key: 'actors', title: 'Actors', as: 'count' },
    { key: 'messages', title: 'Messages/s', as: 'count' }, { key: 'trend', title: '', show: node => sparkline(node.trend) },
    MAILBOX[1], { key: 'lag', title: 'Lag', as: 'span', warn: LIMITS.lag, hint: 'How long a new task waits for a thread of the program' },
    { key: 'took', title: 'Round trip', as: 'span' }, { key: 'load', title: 'CPU', as: 'percent', hint: 'As a share of one core' },
    { key: 'resident', title: 'Memory', as: 'bytes' }, { key: 'lost', title: 'Lost messages', as: 'count', warn: 1 }, { key: 'uptime', title: 'Uptime', as: 'span' },
  ], rows, 'No node is connected.'), unasked > 0 && note(`${counted(unasked, 'more node')} not polled. Choose one in another tab to see it.`)];
}

const cluster = {
  title: 'Cluster',
  queries: () => ({ node: { name: 'node' }, types: { name: 'types', sort: 'oldest', limit: 200 }, sessions: { name: 'sessions', limit: 500 }, events: { name: 'events', limit: 120 },
    // By themselves, so that a crash loop does not hide them.
    ends: { name: 'events', filter: 'sessions', sort: 'topic', limit: 256 }, voters: { name: 'voters' }, store: { name: 'store' }, queues: { name: 'queues', limit: 256 } }),
  draw(reports) {
    const state = survey(reports), isRing = state.nodes.size <= RING_MAX;
    return [summary(state),
      card('map', 'Sessions', isRing ? 'thick: traffic · dotted: lost' : 'square: up · triangle: lost', isRing ? ring(state) : matrix(state)),
      card('findings', 'Findings', null, findingsOf(state)),
      card('lanes', 'Recent events', '● up · ◆ failure · ▼ lost', lanes([...state.nodes.keys()].sort(byName), state.events)),
      card('nodes', 'Nodes', null, nodeTable(state))];
  },
};

const actors = {
  title: 'Actors',
  queries: place => ({ actors: { name: 'actors', ...narrowed(place), sort: place.sort ?? 'oldest', limit: 50 }, types: { name: 'types', node: place.node, sort: 'actors', limit: 200 } }),
  draw({ actors, types }, place) {
    const sortable = column => ({ ...column, sort: { ...place, sort: column.key }, isSorted: column.key === (place.sort ?? 'oldest') });
    const TYPE = { key: 'type', title: 'Type', long: true, show: row => link({ view: 'actors', node: place.node, q: row.type }, row.type) };
    const merged = [...groupBy(types.rows, row => row.type)].map(([type, all]) => ({ type, oldest: most(all, 'oldest') || null, busy: most(all, 'busy') || null,
      ...Object.fromEntries(['actors', 'mailbox', 'rate', 'dropped'].map(column => [column, sum(all, column)])) }));
    const isOwn = row => +!/^starlings[._:]/.test(row.type), first = column => (one, other) => descending(column)(one, other) || isOwn(other) - isOwn(one);
    const kinds = merged.filter(isOwn).sort(descending('actors'));
    return [!place.q && card('types', 'Types', "the program's actor types", listing([TYPE, { key: 'actors', title: 'Actors', as: 'count' }, ...MAILBOX], types, kinds)),
      card('actors', 'Actors', 'click a column heading to sort', listing([PID, TYPE, { key: 'names', title: 'Local names', long: true }, ...[...MAILBOX, { key: 'handled', title: 'Handled', as: 'count' }].map(sortable)],
        actors, actors.rows.sort(first(place.sort ?? 'oldest')), 'No actor matches.'))];
  },
};

const supervision = {
  title: 'Supervision',
  queries: ({ node }) => ({ outline: { name: 'outline', node, limit: 300 }, events: { name: 'events', node, filter: 'children', limit: 120 } }),
  draw({ outline, events }, { node }) {
    const failures = groupBy(withTime(events.rows).filter(event => event.kind !== 'Restarted'), event => `${event.pid} ${event.about}`), above = [];
    for (const row of outline.rows) {
      above[row.depth] = row;
      row.failure = failures.get(`${above[row.depth - 1]?.pid} ${row.id}`)?.[0];
      // The tries of a standby count as restarts.
      if (!row.pid && !row.failure) row.restarts = null;
      row.isService = above[0]?.id === 'starlings.node';
    }
    // The report marks every supervisor at its depth limit as silent, without asking it.
    const unlisted = row => row.depth === 16 ? el('span', { class: 'soft' }, ' at the depth limit: its children are not shown') : el('b', { class: 'bad' }, ' does not answer');
    const branch = row => el('span', { style: { paddingLeft: `${20 * Math.min(row.depth, 16)}px` } }, row.depth > 0 && el('span', { class: 'soft' }, '└ '),
      row.count > 1 ? [el('b', null, `${count(row.count)} ×`), ' worst: '] : '', row.id, !row.pid && el('span', { class: 'soft' }, ' not running here'), row.is_silent && unlisted(row));
    const columns = [{ key: 'id', title: 'Child', show: branch }, { key: 'type', title: 'Type', long: true }, PID, { key: 'restarts', title: 'Restarts', as: 'count', warn: 1 }, MAILBOX[0],
      { key: 'failure', title: 'Last failure', long: true, show: ({ failure }) => failure ? `${clock(failure.at, now())} ${failure.why}` : '' }];
    const rows = outline.rows.filter(row => node || !row.isService || row.restarts).sort((one, other) => one.isService - other.isService);
    return [card('tree', 'Supervision trees', node ? "the program's trees, then the node's internal services" : "the program's trees; choose a node to see its internal services too",
      listing([...node ? [] : [{ ...NODE, show: row => row.depth && !row.isService ? '' : row.from }], ...columns], outline, rows, 'The program has no supervisor.'))];
  },
};

const names = {
  title: 'Names',
  queries: place => ({ names: { name: 'names', node: place.node, filter: place.q, sort: 'scope' }, groups: { name: 'groups', node: place.node, filter: place.q, sort: 'members' },
    locks: { name: 'locks', node: place.node, filter: place.q }, ...place.q && { actors: { name: 'actors', ...narrowed(place), sort: 'oldest', limit: 50 } } }),
  draw({ names, groups, locks, actors }, place) {
    // Each node tells what it knows: equal rows are one, and rows that differ show that the nodes disagree.
    const merged = (report, keyOf) => [...groupBy(report.rows, keyOf).values()].map(all => ({ ...all[0], seen: all.length === report.heads.length && all.length > 1 ? 'all nodes' : some(all.map(row => row.from)) }));
    const distinct = (report, rows) => [{ ...report, total: report.rows.length }, rows], SEEN = { key: 'seen', title: 'Known on', long: true };
    const isCut = report => report.total > report.rows.length && note('More rows exist: search for part of the name.');
    const held = merged(names, row => `${row.scope} ${row.name} ${row.pid}`).filter(row => place.q || !row.name.startsWith('starlings.'));
    held.sort((one, other) => !one.scope - !other.scope || byName(one.name, other.name));
    const keys = merged(locks, row => `${row.key} ${row.node}`);
    return [card('names', 'Names', null, listing([{ key: 'name', title: 'Name', long: true }, { ...PID, title: 'Held by' }, { key: 'scope', title: 'Scope', show: row => row.scope ? `cluster: ${row.scope}` : 'local' }, SEEN], ...distinct(names, held), 'No name matches.'), isCut(names)),
      card('groups', 'Groups', null, listing([{ key: 'group', title: 'Group', long: true }, { key: 'scope', title: 'Scope' }, { key: 'members', title: 'Members', as: 'count' }, { key: 'nodes', title: 'On nodes', as: 'count' }, SEEN],
        ...distinct(groups, merged(groups, row => `${row.scope} ${row.group} ${row.members}`))), isCut(groups)),
      keys.length > 0 && card('locks', 'Locks and strong names', null, table([{ key: 'key', title: 'Key', long: true }, { key: 'is_name', title: 'Strong name' }, { key: 'node', title: 'Held on' }, SEEN], keys), isCut(locks)),
      actors && card('actors', 'Actors', null, listing([PID, { key: 'type', title: 'Type', long: true }, ...MAILBOX], actors, actors.rows, 'No actor matches.'))];
  },
};

const memory = {
  title: 'Memory',
  queries: ({ node }) => ({ node: { name: 'node', node }, ...Object.fromEntries(['types', 'caches', 'tables'].map(name => [name, { name, node, sort: 'bytes' }])), lanes: { name: 'lanes', node } }),
  draw({ node, types, caches, tables, lanes }) {
    const PARTS = ['Mailboxes', 'Caches', 'Tables', 'Sessions', 'Rest'];
    const parts = [
      types.rows.map(row => ({ ...row, part: 0, name: row.type, held: counted(row.mailbox, 'message') })),
      caches.rows.map(row => ({ ...row, part: 1, name: row.cache, held: `${count(row.entries)} ${row.entries === 1 ? 'entry' : 'entries'}${row.behind ? `; a replica lacks ${count(row.behind)}` : ''}` })),
      tables.rows.map(row => ({ ...row, part: 2, name: row.table, held: counted(row.rows, 'row') })),
      lanes.rows.map(row => ({ ...row, part: 3, name: `${row.lane} lanes`, bytes: row.queued, held: 'send queue' })),
    ].flat().filter(row => row.bytes >= (row.part === 3 ? 4096 : 1)).sort(descending('bytes'));
    const rows = node.rows.map(row => {
      const sizes = [0, 1, 2, 3].map(part => sum(parts.filter(one => one.from === row.from && one.part === part), 'bytes')), known = sizes.reduce((one, other) => one + other);
      return { ...row, ...sizes, 4: row.resident && Math.max(0, row.resident - known), whole: Math.max(row.resident ?? 0, known) };
    }).sort(descending('whole'));
    const bar = row => el('div', { class: 'bar' }, PARTS.map((_, part) => row[part] > 0 && el('i', { class: `part${part}`, title: PARTS[part], style: { width: `${100 * row[part] / rows[0].whole}%` } })));
    const key = part => el('span', { class: 'key' }, el('i', { class: `part${part}` }), PARTS[part]);
    return [card('memory', 'Memory of each node', '"Rest" is actor state, the heap data of local messages, code, and memory kept by the allocator',
      listing([NODE, { key: 'bar', title: '', show: bar }, { key: 'resident', title: 'Resident', as: 'bytes' }, ...PARTS.map((_, part) => ({ key: part, title: key(part), as: 'bytes' })), { key: 'actors', title: 'Actors', as: 'count' }], node, rows)),
    card('largest', 'Largest consumers', null, table([{ key: 'name', title: 'Name', long: true }, { key: 'part', title: 'Kind', show: row => key(row.part) }, NODE, { key: 'held', title: 'Holds' }, { key: 'bytes', title: 'Size', as: 'bytes' }], parts.slice(0, 50), 'No mailbox, cache, table or session holds anything.'))];
  },
};

const losses = {
  title: 'Losses',
  queries: ({ node }) => ({ node: { name: 'node', node }, actors: { name: 'actors', node, sort: 'dropped', limit: 50 }, fullest: { name: 'types', node, sort: 'oldest', limit: 200 } }),
  draw({ node, actors, fullest }) {
    const titles = { overflows: 'Mailbox full', refused: 'Refused', undeliverable: 'Actor had exited', given_up: 'Caller gave up', over_limit: 'Over a peer limit', refused_connections: 'Connections refused' };
    const TYPE = { key: 'type', title: 'Type', long: true };
    return [card('losses', 'Messages that were not handled', 'counted on the receiving node, since it started',
      listing([NODE, ...Object.entries(titles).map(([key, title]) => ({ key, title, as: 'count', warn: 1, hint: LOSSES[key] }))], node, node.rows.sort(descending('overflows'))),
      note('A sender that finds a full mailbox gets an error, unless the actor is configured to drop messages. Messages in flight when a session ends are not counted.')),
    card('dropping', 'Actors that drop messages', null, table([PID, TYPE, ...MAILBOX], actors.rows.filter(row => row.dropped))),
    card('fullest', 'Mailboxes with waiting messages', null, table([TYPE, NODE, ...MAILBOX], fullest.rows.filter(row => row.mailbox).sort(descending('mailbox')).slice(0, 50)))];
  },
};

const sessions = {
  title: 'Sessions',
  queries: ({ node, q }) => ({ sessions: { name: 'sessions', node, filter: q, limit: 500 } }),
  draw({ sessions }) {
    const rows = sessions.rows.map(withFlow).sort((one, other) => isBackedUp(other) - isBackedUp(one) || byName(pairOf(one.from, one.peer), pairOf(other.from, other.peer)));
    return [card('sessions', 'Sessions', 'each is listed from both ends; backed-up sessions come first', listing([
      { ...NODE, title: 'From', show: row => [mark(isBackedUp(row) ? 'warn' : 'good'), row.from] }, { key: 'peer', title: 'To', show: row => row.peer + (row.is_hidden ? ' (hidden)' : '') }, { key: 'address', title: 'Address' },
      { key: 'out', title: 'Out', as: 'flow' }, { key: 'in', title: 'In', as: 'flow' }, { key: 'messageRate', title: 'Messages/s out', as: 'count' },
      { key: 'queued', title: 'Send queue', as: 'bytes', warn: LIMITS.queued }, { key: 'paused', title: 'Full mailboxes on peer', as: 'count', warn: 1 }, { key: 'age', title: 'Age', as: 'span' },
    ], sessions, rows, 'No session.'))];
  },
};

const events = {
  title: 'Events',
  queries: ({ node, q }) => ({ events: { name: 'events', node, filter: q === 'sessions' || !q?.includes('@') ? q : 'sessions', limit: 120 } }),
  draw({ events }, place) {
    // Of a node, both what others say about it and what it says itself.
    const isAbout = event => !place.q?.includes('@') || event.about?.includes(place.q) || event.from.includes(place.q);
    const all = withTime(events.rows).filter(isAbout), asked = events.heads.map(head => head.node);
    const topics = ['', 'sessions', 'failures', 'children', 'names', 'tables'].map(q => el('a', { href: href({ ...place, q }), 'aria-current': q === (place.q ?? '') && 'true' }, q || 'all topics'));
    return [el('div', { class: 'chips' }, topics), card('lanes', 'Recent events', '● up · ◆ failure · ▼ lost', lanes(asked, all)),
      card('events', 'Events', 'each node keeps its last 256 events per topic', listing([{ key: 'at', title: 'Time', show: row => [mark(levelOf(row)), clock(row.at, now())] }, { ...NODE, title: 'Seen on' },
        { key: 'topic', title: 'Topic' }, { key: 'kind', title: 'What' }, { key: 'about', title: 'About', long: true }, { key: 'pid', title: 'Pid', show: row => el('code', null, row.pid ?? '') },
        { key: 'why', title: 'Why', long: true, show: row => [row.why, row.topic === 'sessions' && REASONS[row.kind] && el('span', { class: 'soft' }, ` – ${REASONS[row.kind]}`)] }], events, all, 'No events.'))];
  },
};

const jobs = {
  title: 'Jobs',
  queries: ({ node }) => ({ queues: { name: 'queues', node, limit: 256 }, dispatchers: { name: 'dispatchers', limit: 256 }, workers: { name: 'workers', sort: 'running' }, dead: { name: 'dead_jobs', node, limit: 100 } }),
  draw({ queues, dispatchers, workers, dead }) {
    // Every node that runs a queue reports the same rows, and the other nodes have none of these reports.
    const distinct = (report, keyOf) => [...groupBy(report.rows, keyOf).values()].map(([row]) => row);
    const list = (columns, report, rows, empty) => listing(columns, { ...report, total: report.rows.length, heads: report.heads.filter(head => head.late != null || head.error) }, rows, empty);
    const counter = (key, title, more) => ({ key, title, as: 'count', ...more }), NAME = { key: 'name', title: 'Name', long: true };
    const TOTALS = [counter('workers', 'Workers'), counter('slots', 'Slots'), counter('succeeded', 'Succeeded'), counter('failed', 'Failed')];
    const withDispatcher = queue => {
      const dispatcher = dispatchers.rows.find(row => row.kind === 'queue' && row.name === queue.queue && row.from === queue.dispatcher);
      const fault = !dispatcher ? 'no dispatcher' : queue.is_paused ? 'paused' : !dispatcher.workers && 'no workers';
      return { ...dispatcher, ...queue, name: queue.queue, state: [mark(fault ? 'warn' : 'good'), fault || 'running'] };
    };
    const all = distinct(queues, row => row.queue).map(withDispatcher), pools = dispatchers.rows.filter(row => row.kind === 'pool');
    const deaths = distinct(dead, row => row.id).sort(descending('age')).reverse();
    return [card('queues', 'Queues', 'successes and failures are counted since the dispatcher started', list([NAME, { key: 'state', title: 'State', show: row => row.state }, counter('waiting', 'Waiting'),
      { key: 'lag', title: 'Lag', as: 'span', warn: LIMITS.jobLag, hint: 'How long the oldest due job has waited' }, counter('running', 'Running'), counter('dead', 'Dead', { warn: 1 }), ...TOTALS, { key: 'dispatcher', title: 'Dispatcher' }], queues, all, 'No node runs a queue.')),
      pools.length > 0 && card('pools', 'Pools', null, table([NAME, counter('waiting', 'Waiting'), counter('running', 'Running'), ...TOTALS, { ...NODE, title: 'Dispatcher' }], pools)),
      card('workers', 'Workers', null, list([{ key: 'node', title: 'Node', show: row => [mark(row.is_connected ? 'good' : 'warn'), row.node] }, { ...NAME, title: 'Works for' },
        { key: 'is_connected', title: 'Connected' }, { key: 'is_remote', title: 'Through a gateway' }, counter('slots', 'Slots'), counter('running', 'Running')], workers, workers.rows, 'No worker is attached.')),
      card('dead', 'Dead jobs', 'the latest; `job retry QUEUE ID` in the shell runs one again', list([{ key: 'queue', title: 'Queue' }, { key: 'id', title: 'Id', show: row => el('code', null, row.id) }, { key: 'function', title: 'Function' },
        counter('failures', 'Failures'), { key: 'age', title: 'Dead for', as: 'span' }, { key: 'error', title: 'Last error', long: true }], dead, deaths))];
  },
};

const more = {
  title: 'Reports',
  // A node answers a query for a report that it lacks with those that it has.
  queries: ({ node, q, sort, report = 'services' }) => ({ list: { name: '?', node }, shown: { name: report, node, filter: q, sort } }),
  draw({ list, shown }, place) {
    const chosen = place.report ?? 'services', isNumber = key => shown.rows.some(row => typeof row[key] === 'number');
    const columns = shown.columns.map(key => isNumber(key) ? { key, as: shown.times.has(key) ? 'span' : 'count', sort: { ...place, sort: key }, isSorted: key === place.sort } : { key, long: true });
    const chips = [...list.known].sort().map(report => el('a', { href: href({ view: 'more', node: place.node, report }), 'aria-current': report === chosen && 'true' }, report));
    return [el('div', { class: 'chips' }, chips), card('report', chosen, "the raw rows; a program can add its own reports", listing([{ ...NODE, title: 'from' }, ...columns], shown))];
  },
};

const VIEWS = new Map(Object.entries({ cluster, actors, supervision, names, memory, losses, sessions, events, jobs, more }));
