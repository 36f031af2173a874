// The tabs about nodes and actors. A view has `queries`, by the names under which `draw` gets their reports. `draw` also gets
// `ends`, the events of sessions. Both get the place in the address: `node`, `q` for a search, `sort`, and `report`. The tab of a
// view with `isUsed` is hidden until a node uses its part, which the view tells from the names of the `known` reports and the
// rows of the report `services`.

const NODE = { key: 'from', title: 'Node' };
const PID = { key: 'pid', title: 'Pid', show: row => row.pid ? link({ view: 'actors', q: row.pid }, el('code', null, row.pid)) : '–' };
const MAILBOX = [
  { key: 'mailbox', title: 'Mailbox', as: 'count' },
  { key: 'oldest', title: 'Oldest', as: 'span', warn: LIMITS.oldest, hint: 'How long the oldest message has waited' },
  { key: 'busy', title: 'Busy for', as: 'span', warn: LIMITS.busy, hint: 'Time in the current handler, since the first poll that saw it' },
  { key: 'rate', title: 'Handlers/s', as: 'count', hint: 'Handlers of messages, timers, stream items and other events' },
  { key: 'dropped', title: 'Dropped', as: 'count', warn: 1 },
];

/** The key of a singleton is one of its cluster names too. */
const allNames = ({ key, cluster_names, names }) => [!` ${cluster_names ?? ''} `.includes(` ${key} `) && key, cluster_names, names].filter(Boolean).join(' ');
const NAMES = { key: 'names', title: 'Key and names', long: true, show: allNames };
const DOING = [
  { key: 'method', title: 'In method' },
  { key: 'waits_for', title: 'Awaits', long: true, hint: 'The call, cast or spawn that the handler is waiting for',
    show: ({ waits_for, waits_for_key, called }) => called ? [`${called} of `, link({ view: 'actors', q: waits_for ?? waits_for_key }, waits_for_key ?? el('code', null, waits_for))] : el('span', { class: 'soft' }, '–') },
];

const SEEN = { key: 'seen', title: 'Known on', long: true, hint: '"Not compared" means that a node has not sent all its rows. Search for the exact name to compare it.' };

/** Whether an actor type, a scope, a group or a cache belongs to the library, and not to the program. */
const isInternal = name => /^starlings[._:]/.test(name);

/** Makes a column's heading sort by it. */
const sortedBy = (place, fallback) => column => ({ ...column, sort: { ...place, sort: column.key }, isSorted: column.key === (place.sort ?? fallback) });

/** A node writes its own pids as `<0.7>`. */
function narrowed({ node, q }) {
  const [, home, serial] = /^<(.+@.+)\.(\d+)>$/.exec(q ?? '') ?? [];
  return home ? { node: home, filter: `.${serial}>` } : { node, filter: q };
}

function summary(cluster) {
  const [level, sentence] = verdict(cluster), all = [...cluster.nodes.values()].filter(node => !node.isGone);
  const figures = [[count(all.length + cluster.unasked), 'nodes'], [count(sum(all, 'actors')), 'actors'], [count(sum(all, 'handlers')), 'handlers/s'],
    [FORMATS.flow(sum([...cluster.links.values()], 'out')), 'between nodes'], [bytes(sum(all, 'resident')), 'memory']];
  return el('div', { id: 'summary' }, el('h1', null, mark(level), sentence), figures.map(([value, what]) => el('div', null, el('b', null, value), el('span', null, what))));
}

function findingsOf({ findings, age }) {
  const LEVELS = ['bad', 'warn', 'soft'], byLevel = all => LEVELS.flatMap(level => all.filter(finding => finding.level === level));
  const item = ({ level, title, detail, place, action }) => el('li', null, mark(level), el('div', null, link(place, title), el('p', null, detail)), action);
  const cutDown = all => all.length <= FINDINGS_MAX + 1 ? all : [...all.slice(0, FINDINGS_MAX),
    { level: all[FINDINGS_MAX].level, title: `And ${count(all.length - FINDINGS_MAX)} more like these`, place: { view: all[0].place.view, report: all[0].place.report } }];
  const all = byLevel(findings.map(byLevel).flatMap(cutDown));
  // A check that could not be made is a finding, so these are listed only if all were made.
  const passed = ['Each node answers, and no session is down', 'No node is lagging, or has reported an error', 'No actor is stuck, and no message has waited for a second',
    'No actor has failed recently', 'No session is backed up', 'No message was lost, and no call has failed'];
  return [el('ul', null, all.length ? all.map(item) : passed.map(text => el('li', null, mark('good'), text))),
    age > 1e4 && note(`The checks of actors are up to ${span(age)} old, because large nodes are polled less often.`)];
}

function nodeTable({ nodes, unasked }) {
  const rank = node => ['bad', 'warn', 'good'].indexOf(node.level);
  const rows = [...nodes.values()].sort((one, other) => (nodes.size > RING_MAX && rank(one) - rank(other)) || byName(one.name, other.name));
  const labels = rows.some(node => node.labels) ? [{ key: 'labels', title: 'Labels', long: true }] : [];
  return [table([
    { key: 'name', title: 'Node', show: node => [mark(node.level), node.isGone || node.isFar ? node.name : link({ view: 'actors', node: node.name }, node.name)] },
    ...labels, { key: 'state', title: 'State' }, { key: 'peers', title: 'Peers', as: 'count' }, { key: 'actors', title: 'Actors', as: 'count' },
    { key: 'handlers', title: 'Handlers/s', as: 'count' }, { key: 'trend', title: '', show: node => sparkline(node.trend) },
    MAILBOX[1], { key: 'lag', title: 'Lag', as: 'span', warn: LIMITS.lag, hint: 'How long a new task waits for a thread of the program' },
    { key: 'took', title: 'Round trip', as: 'span' }, { key: 'load', title: 'CPU', as: 'percent', hint: 'As a share of one core' },
    { key: 'resident', title: 'Memory', as: 'bytes' }, { key: 'lost', title: 'Lost messages', as: 'count', warn: 1 }, { key: 'uptime', title: 'Uptime', as: 'span' },
  ], rows, 'No node is connected.'), unasked > 0 && note(`${counted(unasked, 'more node')} not polled. Choose one in another tab to see it.`)];
}

const cluster = {
  title: 'Cluster',
  queries: () => ({ node: { name: 'node' }, types: { name: 'types', sort: 'oldest', limit: 200 }, sessions: { name: 'sessions', limit: 500 }, events: { name: 'events', limit: 120 },
    // These topics are asked for separately, so that the events of one cannot hide those of another.
    ends: SESSION_EVENTS, failures: { name: 'events', filter: 'failures', limit: 256 }, children: { name: 'events', filter: 'children', limit: 120 },
    problems: { name: 'problems', limit: 500 }, waits: { name: 'waits', sort: 'waited', limit: 200 }, voters: { name: 'voters' }, raft: { name: 'raft' }, store: { name: 'store' }, queues: { name: 'queues', limit: 256 } }),
  draw(reports) {
    const state = survey(reports), isRing = state.nodes.size <= RING_MAX;
    return [summary(state),
      card('map', 'Sessions', isRing ? 'thick: traffic · dashed: detour · dotted: lost' : 'square: up · diamond: detour · triangle: lost', isRing ? ring(state) : matrix(state)),
      card('findings', 'Findings', null, findingsOf(state)),
      card('lanes', 'Recent events', '● up · ◆ failure · ▼ lost', lanes([...state.nodes.keys()].sort(byName), state.events)),
      card('nodes', 'Nodes', null, nodeTable(state))];
  },
};

const METHODS_MAX = 15;
const METHOD_FIGURES = [
  { key: 'handled', title: 'Messages', as: 'count' }, { key: 'handlerMean', title: 'Mean in handler', as: 'span' }, { key: 'crashes', title: 'Crashes', as: 'count', warn: 1 },
  { key: 'calls', title: 'Calls', as: 'count' }, { key: 'callMean', title: 'Mean call', as: 'span' },
  { key: 'callP99', title: 'Call p99', as: 'span', warn: LIMITS.oldest, hint: 'The upper bound of the bucket that holds the 99th percentile of the calls' },
  { key: 'failedCalls', title: 'Failed calls', as: 'count', warn: 1 },
];

/** Sums the rows of the report `timings` over the nodes, and joins the handlers of each method with its calls. */
function methodsOf(rows) {
  const mean = all => sum(all, 'count') ? sum(all, 'sum') / sum(all, 'count') : null;
  const p99 = all => {
    const bucket = sum(all, 'count') && Object.keys(all[0]).find(key => key.startsWith('le_') && sum(all, key) >= 0.99 * sum(all, 'count'));
    return bucket ? 1e3 * bucket.slice(3) : null;
  };
  return [...groupBy(rows.filter(row => row.type && (row.count || row.failures)), row => `${row.type} ${row.method}`).values()].map(all => {
    const [handlers, calls] = ['handler', 'call'].map(operation => all.filter(row => row.operation === operation));
    return { type: all[0].type, method: all[0].method, time: sum(handlers, 'sum'), handled: sum(handlers, 'count'), handlerMean: mean(handlers), crashes: sum(handlers, 'failures'),
      calls: sum(calls, 'count'), callMean: mean(calls), callP99: p99(calls), failedCalls: sum(calls, 'failures') };
  }).sort(descending('time'));
}

const actors = {
  title: 'Actors',
  queries: place => ({ actors: { name: 'actors', ...narrowed(place), sort: place.sort ?? 'oldest', limit: 50 }, types: { name: 'types', node: place.node, sort: 'actors', limit: 200 },
    timings: { name: 'timings', node: place.node, filter: place.q, sort: 'count', limit: 300 } }),
  draw({ actors, types, timings }, place) {
    const sortable = sortedBy(place, 'oldest'), methods = methodsOf(timings.rows);
    const TYPE = { key: 'type', title: 'Type', long: true, show: row => link({ view: 'actors', node: place.node, q: row.type }, row.type) };
    const merged = [...groupBy(types.rows, row => row.type)].map(([type, all]) => ({ type, oldest: most(all, 'oldest') || null, busy: most(all, 'busy') || null,
      ...Object.fromEntries(['actors', 'mailbox', 'rate', 'dropped'].map(column => [column, sum(all, column)])) }));
    const programFirst = (one, other) => isInternal(one.type) - isInternal(other.type);
    const order = (one, other) => place.sort ? descending(place.sort)(one, other) || programFirst(one, other) : programFirst(one, other) || descending('oldest')(one, other);
    const kinds = merged.filter(row => !isInternal(row.type)).sort(descending('actors'));
    const ofTypes = card('types', 'Types', "the program's actor types", listing([TYPE, { key: 'actors', title: 'Actors', as: 'count' }, ...MAILBOX], types, kinds));
    const ofMethods = methods.length > 0 && card('methods', 'Methods', 'since the nodes started, with the most time first; frequent methods are sampled', table([TYPE, { key: 'method', title: 'Method' }, ...METHOD_FIGURES], methods.slice(0, METHODS_MAX)),
      methods.length > METHODS_MAX && note(`The first ${METHODS_MAX} of ${count(methods.length)} methods are shown. Search to see the others.`), cutNote(timings), gapNotes(timings));
    const ofActors = card('actors', 'Actors', `${place.sort ? '' : "the program's first; "}click a column heading to sort`, listing([PID, TYPE, NAMES, ...DOING, ...[...MAILBOX, { key: 'handled', title: 'Handled', as: 'count' }].map(sortable)],
      actors, actors.rows.sort(order), 'No actor matches.'));
    return place.q || place.sort ? [ofActors, ofMethods] : [ofTypes, ofMethods, ofActors];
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
  queries: place => ({ names: { name: 'names', node: place.node, filter: place.q, sort: 'name', limit: ROWS_MAX }, locks: { name: 'locks', node: place.node, filter: place.q, sort: 'key', limit: ROWS_MAX },
    ...place.q && { groups: groupsQuery(place), actors: { name: 'actors', ...narrowed(place), sort: 'oldest', limit: 50 } } }),
  draw({ names, groups, locks, actors }, place) {
    const held = mergedOverNodes(names, row => `${row.scope} ${row.name} ${row.pid}`).filter(row => place.q || !row.name.startsWith('starlings.'));
    for (const row of held) if (!row.scope) Object.assign(row, { seen: row.from, isCompared: true });
    held.sort((one, other) => !one.scope - !other.scope || comparedFirst(one, other) || byName(one.name, other.name));
    const keys = mergedOverNodes(locks, row => `${row.key} ${row.is_name} ${row.node}`).sort((one, other) => comparedFirst(one, other) || byName(one.key, other.key));
    return [card('names', 'Names', null, listing([{ key: 'name', title: 'Name', long: true }, { ...PID, title: 'Held by' }, { key: 'scope', title: 'Scope', show: row => row.scope ? `cluster: ${row.scope}` : 'local' }, SEEN], names, held, 'No name matches.')),
      groups && groupsCard(groups, place),
      (keys.length > 0 || locks.heads.some(head => head.error || head.isCut)) && card('locks', 'Locks and strong names', null, listingOfSome([{ key: 'key', title: 'Key', long: true }, { key: 'is_name', title: 'Strong name' }, { key: 'node', title: 'Held on' }, SEEN], locks, keys)),
      actors && card('actors', 'Actors', null, listing([PID, { key: 'type', title: 'Type', long: true }, NAMES, ...DOING, ...MAILBOX], actors, actors.rows, 'No actor matches.'))];
  },
};

const memory = {
  title: 'Memory',
  queries: ({ node }) => ({ node: { name: 'node', node }, ...Object.fromEntries(['types', 'caches', 'tables'].map(name => [name, { name, node, sort: 'bytes', limit: ROWS_MAX }])), lanes: { name: 'lanes', node } }),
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
    const consumers = [types, caches, tables, lanes].flatMap(report => report.heads);
    const worstOf = heads => heads.find(head => head.isSilent || head.error) ?? heads.filter(isCurrent).sort(descending('age'))[0] ?? heads[0];
    const key = part => el('span', { class: 'key' }, el('i', { class: `part${part}` }), PARTS[part]);
    return [card('memory', 'Memory of each node', '"Rest" is actor state, the heap data of local messages, code, and memory kept by the allocator',
      listing([NODE, { key: 'bar', title: '', show: bar }, { key: 'resident', title: 'Resident', as: 'bytes' }, ...PARTS.map((_, part) => ({ key: part, title: key(part), as: 'bytes' })), { key: 'actors', title: 'Actors', as: 'count' }], node, rows)),
    card('largest', 'Largest consumers', null, table([{ key: 'name', title: 'Name', long: true }, { key: 'part', title: 'Kind', show: row => key(row.part) }, NODE, { key: 'held', title: 'Holds' }, { key: 'bytes', title: 'Size', as: 'bytes' }], parts.slice(0, 50), 'No mailbox, cache, table or session holds anything.'),
      [types, caches, tables, lanes].map(cutNote), gapNotes({ heads: [...groupBy(consumers, head => head.node).values()].map(worstOf) }))];
  },
};

const losses = {
  title: 'Problems',
  queries: ({ node, q }) => ({ problems: { name: 'problems', node, filter: q, limit: 500 }, node: { name: 'node', node }, actors: { name: 'actors', node, sort: 'dropped', limit: 50 } }),
  draw({ problems, node, actors }, place) {
    const TYPE = { key: 'type', title: 'Type', long: true }, dropping = actors.rows.filter(row => row.dropped);
    const columns = about => [{ key: 'kind', title: 'Kind', show: row => [mark(row.is_active && row.topic !== 'internal' ? 'warn' : 'soft'), row.kind] }, { key: 'about', title: about, long: true }, NODE,
      { key: 'count', title: 'Count', as: 'count' }, { key: 'ago', title: 'Last', show: row => clock(row.at - row.ago, now()) }, PID,
      { key: 'why', title: 'Latest cause', long: true, show: row => [row.why, row.why && row.description && ' – ', el('span', { class: 'soft' }, row.description)] }];
    const ofTopic = (topic, title, hint, about, ...more) => {
      const rows = problems.rows.filter(row => row.topic === topic).sort(descending('ago')).reverse();
      return (rows.length > 0 || (!place.q && topic !== 'internal')) && card(topic, title, hint, listing(columns(about), problems, rows), more);
    };
    const titles = { overflows: 'Mailbox full', refused: 'Refused', undeliverable: 'Undeliverable', discarded: 'Discarded', given_up: 'Caller gave up', over_limit: 'Over a peer limit', refused_connections: 'Connections refused' };
    return [ofTopic('errors', 'Errors', 'parts of a node that have failed, since it started', 'About'),
      ofTopic('losses', 'Messages that were not handled', 'counted on the node that had them last', 'About', note('Unconfirmed is an upper bound: those casts were in flight when a session ended, and some may have arrived. Messages on a node that crashes are not counted.')),
      ofTopic('calls', 'Failed calls', "counted on the caller's node", 'Callee'),
      dropping.length > 0 && card('dropping', 'Actors that drop messages', null, listing([PID, TYPE, NAMES, ...MAILBOX], { ...actors, heads: actors.heads.map(head => ({ ...head, isCut: head.isCut && head.lastSorted > 0 })) }, dropping)),
      card('counters', 'Counters', "these include the library's own messages", listing([NODE, ...Object.entries(titles).map(([key, title]) => ({ key, title, as: 'count', hint: LOSSES[key] }))], node, node.rows.sort(descending('overflows')))),
      ofTopic('internal', "The library's own messages and calls", 'its protocols retry these, for example while a node leaves', 'Receiver')];
  },
};

const sessions = {
  title: 'Sessions',
  queries: ({ node, q }) => ({ sessions: { name: 'sessions', node, filter: q, limit: 500 } }),
  draw({ sessions }) {
    const rows = sessions.rows.map(withFlow).sort((one, other) => isBackedUp(other) - isBackedUp(one) || byName(pairOf(one.from, one.peer), pairOf(other.from, other.peer)));
    return [card('sessions', 'Sessions', 'each is listed from both ends; backed-up sessions come first', listing([
      { ...NODE, title: 'From', show: row => [mark(isBackedUp(row) ? 'warn' : 'good'), row.from] }, { key: 'peer', title: 'To', show: row => row.peer + (row.is_hidden ? ' (hidden)' : '') }, { key: 'address', title: 'Address' },
      { key: 'is_encrypted', title: 'Encrypted', show: row => ({ true: 'yes', false: 'no' })[row.is_encrypted] ?? 'unknown' },
      { key: 'via', title: 'Detour through' }, { key: 'resumptions', title: 'Resumed', as: 'count' },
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
    const isAbout = event => !place.q?.includes('@') || containsIgnoringCase(event.about, place.q) || containsIgnoringCase(event.from, place.q);
    const all = withTime(events.rows).filter(event => isAbout(event) && (place.q || event.topic !== 'internal')), asked = events.heads.map(head => head.node);
    const topics = ['', 'sessions', 'failures', 'children', 'names', 'tables', 'losses', 'calls', 'errors'].map(q => el('a', { href: href({ ...place, q }), 'aria-current': q === (place.q ?? '') && 'true' }, q || 'all topics'));
    return [el('div', { class: 'chips' }, topics), card('lanes', 'Recent events', '● up · ◆ failure · ▼ lost', lanes(asked, all)),
      card('events', 'Events', 'each node keeps its last 256 events per topic', listing([{ key: 'at', title: 'Time', show: row => [mark(levelOf(row)), clock(row.at, now())] }, { ...NODE, title: 'Seen on' },
        { key: 'topic', title: 'Topic' }, { key: 'kind', title: 'What' }, { key: 'about', title: 'About', long: true, show: row => [row.about, row.key && ` ${row.key}`, row.method && ` in ${row.method}`, row.count > 1 && ` (${count(row.count)} times)`] }, { key: 'pid', title: 'Pid', show: row => el('code', null, row.pid ?? '') },
        { key: 'why', title: 'Why', long: true, show: row => [row.why, row.topic === 'sessions' && REASONS[row.kind] && el('span', { class: 'soft' }, ` – ${REASONS[row.kind]}`)] }], events, all, place.q?.includes('@') ? 'No session of such a node has an event.' : 'No events.'))];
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
