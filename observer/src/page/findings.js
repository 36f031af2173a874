// What is wrong with nodes and their stores, in sentences. `survey` joins the reports of all nodes; each finder looks for one kind of fault.

/** Findings of one kind that are spelt out. */
const FINDINGS_MAX = 3;

const REASONS = {
  Closed: 'the other end or the network closed the connection, as when a process is killed',
  HeartbeatTimeout: 'no heartbeat arrived: the network is cut, or the machine is frozen',
  Disconnected: 'its program asked to disconnect',
  Overflow: 'the other end did not read what was sent',
  Shutdown: 'a graceful shutdown',
};

const isOfSession = event => event.topic === 'sessions';
const isDeparture = event => ['Shutdown', 'Forgotten'].includes(event?.kind);
const idOfNode = name => `node ${name}`;
const pairOf = (one, other) => `${one} ${other}`;
const withTime = events => events.map(event => ({ ...event, at: event.at - event.ago })).sort(descending('at'));

/** The query for the events of sessions. The sort keeps them ahead of other events that mention the word. */
const SESSION_EVENTS = { name: 'events', filter: 'sessions', sort: 'topic', limit: 256 };

/** The latest event of each session that was lost and has not come back, the newest first. It leaves out nodes that have left. */
function lostSessions(report) {
  const events = withTime(currentRows(report).filter(isOfSession));
  const latest = [...groupBy(events, event => pairOf(event.from, event.about)).values()].map(([event]) => event);
  return [...groupBy(latest.filter(event => event.kind !== 'Up'), event => event.about)]
    .filter(([name, [last]]) => !isDeparture(last) && now() - last.at < MISSED_FOR && !dismissals.has(idOfNode(name))).flatMap(([, all]) => all.filter(event => !isDeparture(event)));
}

function withFlow(session) {
  const flow = column => rate(`${column} ${pairOf(session.from, session.peer)}`, session[column], session.at);
  return { ...session, out: flow('sent'), in: flow('received'), messageRate: flow('messages') };
}

/** A node that the observer is connected with. */
function member(head, row = {}, types = [], problems = []) {
  const name = head.node, isSilent = !isCurrent(head);
  const handlers = types.some(type => type.rate != null) ? sum(types, 'rate') : null;
  const lost = sum(problems.filter(row => row.topic === 'losses'), 'count');
  const load = rate(`cpu ${name}`, row.cpu, row.at);
  return {
    ...row, name, isSilent, lost, error: head.error, took: head.took, handlers,
    oldest: most(types, 'oldest') || null, load: load == null ? null : load / 1e3,
    memoryTrend: trend(`memory ${name}`, row.resident, row.at), trend: trend(name, handlers, types[0]?.at),
  };
}

/**
 * Returns why some checks could not be made, for each node that answers but has not given all its rows. A node without
 * tables, a store or queues has no reports about them.
 */
function gapsIn({ types, sessions, events, ends, failures, children, problems, waits, voters, store, queues }, nodes) {
  const gaps = new Map(), required = [types, sessions, events, ends, failures, children, problems, waits];
  for (const report of [...required, voters, store, queues]) {
    const { name } = report;
    for (const head of report.heads.filter(head => nodes.get(head.node)?.isSilent === false)) {
      const why = head.error ? `the report ${name} has failed: ${head.error}` : head.isSilent && !(head.isKnown && head.age < AGE_MAX) ? `the report ${name} is late`
        : !head.isKnown ? required.includes(report) && `the node runs an older release, which lacks the report ${name}`
        : head.isCut && ['types', 'problems', 'sessions', 'queues'].includes(name) && `the report ${name} has too many rows`;
      if (why && !gaps.has(head.node)) gaps.set(head.node, why);
    }
  }
  return gaps;
}

/** The state of the cluster, from the reports that the tab Cluster asks for. */
function survey(reports) {
  const { node, types, sessions, events, ends: ofSessions, failures, children, problems, waits, voters, raft, store, queues } = reports;
  const [rowsOf, typesOf, problemsOf] = [node, types, problems].map(report => groupBy(report.rows, row => row.from));
  const nodes = new Map(node.heads.map(head => [head.node, member(head, rowsOf.get(head.node)?.[0], typesOf.get(head.node), problemsOf.get(head.node))]));
  const isHeard = row => nodes.get(row.from)?.isSilent === false;
  const links = new Map(sessions.rows.filter(row => !row.is_hidden && isHeard(row)).map(row => [pairOf(row.from, row.peer), withFlow(row)]));
  const apart = Object.entries({ sessions: ofSessions, failures, children }), isApart = event => apart.some(([topic]) => topic === event.topic);
  const happened = withTime([...events.rows.filter(event => !isApart(event) && event.topic !== 'internal'), ...apart.flatMap(([topic, { rows }]) => rows.filter(event => event.topic === topic))]), ends = new Map();
  for (const event of happened.filter(isOfSession).reverse()) ends.set(pairOf(event.from, event.about), event);
  // The last word of each node about each peer that it has no session with.
  const downs = [...ends].filter(([pair, event]) => event.kind !== 'Up' && !links.has(pair)).map(([, event]) => event).sort(descending('at'));
  const connected = new Set(node.nodes), dismissed = new Set();
  // A node that has returned is shown as gone again the next time that it is lost.
  const returned = [...connected, ...[...links.values()].map(link => link.peer)].map(idOfNode).filter(id => dismissals.has(id));
  if (returned.length) setDismissed(returned, false);
  const addFar = (name, more) => connected.has(name) || nodes.has(name) || (dismissals.has(idOfNode(name)) ? dismissed.add(name) : nodes.set(name, { name, ...more }));
  for (const { peer } of links.values()) addFar(peer, { isFar: true });
  for (const [name, said] of groupBy(downs, event => event.about)) {
    if (!isDeparture(said[0]) && now() - said[0].at < MISSED_FOR) addFar(name, { isGone: true });
  }
  // What the observer itself has lost, unless a node knows that it has shut down.
  const unreached = Object.entries(node.unreached).filter(([name]) => !isDeparture(downs.find(event => event.about === name)));
  for (const [name, why] of unreached) {
    addFar(name, { isFar: true, isMissed: true });
    if (nodes.has(name)) nodes.get(name).trouble = why;
  }
  const gaps = gapsIn(reports, nodes);
  const cluster = {
    gaps, unchecked: [...gaps.keys()], nodes, dismissed, links, downs, events: happened, types: types.rows, waits: waits.rows, voters: currentRows(voters), raft: currentRows(raft), store: store.rows, queues: distinctRows(queues, row => row.queue),
    problems: problems.rows.map(row => ({ ...row, lastAt: row.at - row.ago })), observer: node.observer, unasked: node.nodes.length - node.heads.length, age: most(types.heads.filter(isCurrent), 'age'),
  };
  cluster.cuts = downs.filter(event => !isDeparture(event) && nodes.has(event.about));
  cluster.findings = FINDERS.map(find => find(cluster));
  for (const one of nodes.values()) {
    const own = cluster.findings.flat().filter(finding => finding.nodes?.includes(one.name));
    const worst = own.find(finding => finding.level === 'bad') ?? own.find(finding => finding.level === 'warn');
    Object.assign(one, { level: worst?.level ?? 'good', state: worst?.state ?? (one.is_leaving ? 'shutting down' : 'healthy') });
  }
  return cluster;
}

/** Who gives which reason. */
function says(events) {
  const said = [...groupBy(events, event => event.kind)].map(([kind, all]) => {
    const names = [...new Set(all.map(event => event.from))].sort(byName);
    return `${some(names)} ${names.length > 1 ? 'say' : 'says'} ${all[0].why}${REASONS[kind] ? ` (${REASONS[kind]})` : ''}`;
  });
  return `${said.join('; ')}.`;
}

function gone({ nodes, cuts }) {
  const missing = [...nodes.values()].filter(node => node.isGone).map(node => node.name).sort(byName);
  // Many at once are one partition, and one finding.
  return (missing.length > FINDINGS_MAX ? [missing] : missing.map(name => [name])).map(names => {
    const said = cuts.filter(event => names.includes(event.about));
    const title = `${some(names)} ${names.length > 1 ? 'have' : 'has'} been gone since ${clock(said[0].at, now())}`;
    return { level: 'bad', state: 'gone', nodes: names, title, detail: says(said), action: dismissLink(names.map(idOfNode)), place: { view: 'events', q: names.length > 1 ? 'sessions' : names[0] } };
  });
}

function unseen({ nodes, observer }) {
  const far = [...nodes.values()].filter(node => node.isFar), names = far.map(node => node.name), isMissed = far.some(node => node.isMissed);
  if (!nodes.size) return [{ level: 'bad', title: `${observer} cannot reach any node`, detail: 'Check the address, node name and cookie. Start the observer with RUST_LOG=debug to see why each attempt fails.', place: {} }];
  return far.length ? [{
    level: isMissed ? 'bad' : 'warn', state: 'unreachable', nodes: names, title: `${some(names)} cannot be reached from this observer`, place: { view: 'sessions' },
    action: isMissed && dismissLink(far.filter(node => node.isMissed).map(node => idOfNode(node.name))),
    detail: `${isMissed ? '' : 'Other nodes are connected to it. '}${observer} has no session${far[0].trouble ? `: ${far[0].trouble}` : ''}.`,
  }] : [];
}

const dismissedNodes = ({ dismissed }) => dismissed.size ? [{
  level: 'soft', title: `Dismissed: ${some([...dismissed].sort(byName))}`, detail: 'This browser ignores these lost nodes until they return.',
  action: dismissLink([...dismissed].map(idOfNode), true), place: { view: 'events', q: 'sessions' },
}] : [];

/** The absence of findings says nothing about a node that has not given its reports. */
const blind = ({ gaps, unasked }) => [...[...groupBy([...gaps], ([, why]) => why)].map(([why, all]) => ({
  level: 'warn', state: 'not checked', nodes: all.map(([name]) => name), title: `Some checks could not be made on ${some(all.map(([name]) => name))}`, detail: sentence(why), place: { view: 'more' },
})), ...unasked ? [{ level: 'warn', title: `${counted(unasked, 'node')} not checked`, detail: 'The page polls only the first 128 nodes. Use the alert rules for a cluster of this size.', place: { view: 'more' } }] : []];

/**
 * Groups the events of interrupted sessions by the nodes that explain them. A node that freezes loses all its sessions, and
 * both ends report each loss, so the node with the most peers is blamed first, and then the one whose heartbeats were missed.
 * If nothing tells the two ends of a session apart, both are named.
 */
function byCulprit(events) {
  if (!events.length) return [];
  const involves = name => event => event.from === name || event.about === name;
  const suspects = [...new Set(events.flatMap(event => [event.from, event.about]))].sort(byName).map(name => {
    const own = events.filter(involves(name)), about = own.filter(event => event.about === name);
    const peers = new Set(own.map(event => event.from === name ? event.about : event.from));
    return { name, peers, weight: [peers.size, about.filter(event => event.kind === 'HeartbeatTimeout').length, about.length] };
  });
  const order = (one, other) => other.weight.map((weight, index) => weight - one.weight[index]).find(Boolean) ?? 0;
  const [first, ...others] = suspects.sort(order), twin = first.peers.size === 1 && others.find(other => first.peers.has(other.name) && !order(first, other));
  const isExplained = involves(first.name);
  return [{ names: twin ? [first.name, twin.name] : [first.name], said: events.filter(isExplained) }, ...byCulprit(events.filter(event => !isExplained(event)))];
}

/** The sender counts the casts that were in flight as `Unconfirmed`, unless it has crashed. */
function interrupted({ events, cuts, nodes }) {
  const idOf = event => `interruption ${[event.from, event.about].sort().join(' ')}`;
  const isNews = event => now() - event.at < NEWS_FOR && !(event.at < dismissals.get(idOf(event)));
  const healed = events.filter(event => isOfSession(event) && event.kind !== 'Up' && !isDeparture(event) && !cuts.includes(event) && nodes.has(event.about) && isNews(event));
  return byCulprit(healed).map(({ names, said }) => ({
    level: 'soft', title: `Sessions ${names.length > 1 ? 'between' : 'with'} ${names.join(' and ')} were interrupted, last at ${clock(said[0].at, now())}`,
    detail: `Casts that were in flight may be lost. Their sender counts them as Unconfirmed. ${says(said)}`,
    action: dismissLink([...new Set(said.map(idOf))]), place: { view: 'events', q: names[0] },
  }));
}

/** The trend covers the last two minutes in which the page was open. */
const growing = ({ nodes }) => [...nodes.values()].filter(({ resident, memoryTrend = [] }) => resident - memoryTrend[0] >= Math.max(LIMITS.growth, memoryTrend[0] / 4)).map(node => ({
  level: 'soft', title: `The memory of ${node.name} is growing fast`, detail: `It has grown from ${bytes(node.memoryTrend[0])} to ${bytes(node.resident)} within the last two minutes.`, place: { view: 'memory', node: node.name },
}));

const nearMemoryLimit = ({ nodes }) => [...nodes.values()].filter(node => node.memory_limit && node.resident >= LIMITS.memoryShare * node.memory_limit).map(node => ({
  level: 'warn', state: 'low on memory', nodes: [node.name], title: `${node.name} uses ${bytes(node.resident)} of its ${bytes(node.memory_limit)} of memory`,
  detail: 'The process is killed when its container reaches the limit.', place: { view: 'memory', node: node.name },
}));

/** Parts that have started apart have lost no session. With gossip, nodes have sessions only while they need them. */
function apart({ nodes, links, cuts, unchecked }) {
  const heard = [...nodes.values()].filter(node => node.isSilent === false);
  if (cuts.some(event => !nodes.get(event.about).isGone) || unchecked.length || heard.some(node => node.has_gossip)) return [];
  const partOf = new Map([...nodes.keys()].map(name => [name, [name]]));
  for (const { from, peer } of links.values()) {
    const [one, other] = [partOf.get(from), partOf.get(peer)];
    if (other && one !== other) other.forEach(name => { one.push(name); partOf.set(name, one); });
  }
  const parts = [...new Set(heard.map(node => partOf.get(node.name)))];
  return parts.length < 2 ? [] : [{
    level: 'bad', state: 'partitioned', nodes: parts.flat(), title: `The cluster is split into ${parts.length} parts, with no session between them`, place: { view: 'sessions' },
    detail: `${parts.slice(0, 4).map(part => some(part.sort(byName))).join(' | ')}. A cluster name can have a different owner in each part.`,
  }];
}

function cut({ nodes, cuts }) {
  const pairs = groupBy(cuts.filter(event => !nodes.get(event.about).isGone), event => [event.from, event.about].sort(byName).join(' and '));
  const place = { view: 'events', q: 'sessions' }, all = [...pairs.values()].flat();
  if (pairs.size > FINDINGS_MAX) {
    const parties = [...groupBy(all.flatMap(event => [event.from, event.about]), name => name)].sort(([, one], [, other]) => other.length - one.length);
    const worst = parties.filter(([, cut]) => cut.length === parties[0][1].length).map(([name]) => name).sort(byName);
    return [{ level: 'bad', state: 'cut off', nodes: worst, title: `${count(pairs.size)} pairs of nodes have lost their session; most affected: ${some(worst)}`, detail: says(all), place }];
  }
  const each = ([names, said]) => ({ level: 'bad', state: 'peer lost', nodes: [said[0].from, said[0].about], title: `${names} have had no session since ${clock(said[0].at, now())}`, detail: says(said), place });
  return [...pairs].map(each);
}

const silent = ({ nodes }) => [...nodes.values()].filter(node => node.isSilent).map(node => ({
  level: 'bad', state: 'not answering', nodes: [node.name], title: `${node.name} does not answer`, place: { view: 'sessions', q: node.name },
  detail: `Its session is still open, so its process is frozen or the network has stalled.${node.error ? ` Last error: ${node.error}.` : ''}`,
}));

const lagging = ({ nodes }) => [...nodes.values()].filter(node => node.lag >= LIMITS.lag).sort(descending('lag')).map(node => ({
  level: node.lag >= 4 * LIMITS.lag ? 'bad' : 'warn', state: 'lagging', nodes: [node.name], title: `${node.name} lags by ${span(node.lag)}`,
  detail: 'Tasks are waiting for a thread: handlers are blocking all of the program\'s threads, or the node is overloaded.', place: { view: 'actors', node: node.name, sort: 'busy' },
}));

const isBackedUp = session => session.queued >= LIMITS.queued || session.paused > 0;

const backedUp = ({ links }) => [...links.values()].filter(isBackedUp).sort(descending('queued')).map(({ from, peer, queued, paused }) => ({
  level: 'warn', state: 'backed up', nodes: [from], title: `The session from ${from} to ${peer} is backed up`, place: { view: 'sessions', node: from },
  detail: paused ? `Backpressure: the receiving node has ${counted(paused, 'actor')} with a full mailbox.` : `${bytes(queued)} are waiting to be sent: the peer or the network is too slow.`,
}));

function leaderless({ voters, events }) {
  return [...groupBy(voters, row => row.from)].filter(([, all]) => !all.some(row => row.leads)).map(([from]) => ({
    level: 'bad', state: 'no leader', nodes: [from], title: `The tables on ${from} have no leader`, place: { view: 'tables' },
    detail: `Writes and locks fail on that node. ${events.find(event => event.from === from && event.topic === 'tables')?.why ?? ''}`,
  }));
}

const isSplit = ({ problems }) => problems.some(row => row.kind === 'TablesSplit' && row.is_active);

/** Each Raft group takes the members of the other for missing voters, so this replaces those findings. */
function split(cluster) {
  const groups = [...groupBy(cluster.raft, row => row.leader).values()];
  const describe = rows => `${some(nodesOf(rows))}: ${rows[0].leader ? `led by ${rows[0].leader}` : 'no leader'}, version ${count(most(rows, 'last_index') || most(rows, 'version'))}.`;
  return isSplit(cluster) ? [{
    level: 'bad', state: 'tables split', nodes: nodesOf(cluster.raft), title: 'The tables are split into different Raft groups, which hold different rows', place: { view: 'tables' },
    detail: `${groups.slice(0, 4).map(describe).join(' ')} Decide which group's rows to keep, and restart the other nodes without their tables files.`,
  }] : [];
}

const unlessSplit = find => cluster => isSplit(cluster) ? [] : find(cluster);

/** The list of voters outlives the events, which end with their nodes. */
function votersDown({ voters }) {
  // While there is a leader, a voter that only another follower cannot reach still counts towards the quorum.
  const leaders = voters.filter(row => row.leads && row.node === row.from).map(row => row.from);
  const down = voters.filter(row => row.votes && !row.is_up && (!leaders.length || leaders.includes(row.from))), names = [...new Set(down.map(row => row.node ?? 'a former or unlisted node'))].sort(byName);
  return down.length ? [{
    level: 'bad', state: 'voter down', nodes: names, title: `Some voters of the tables are down: ${some(names)}`, place: { view: 'tables' },
    detail: `Seen on ${some([...new Set(down.map(row => row.from))])}. Writes and locks need a majority of the voters.`,
  }] : [];
}

function votersMissing({ voters }) {
  const missing = voters.filter(row => row.is_listed && !row.votes), names = [...new Set(missing.map(row => row.node))].sort(byName);
  const up = voters.filter(row => row.from === missing[0]?.from && row.votes);
  const spare = Math.max(0, up.filter(row => row.is_up).length - Math.floor(up.length / 2) - 1);
  return missing.length ? [{
    level: 'warn', state: 'voter missing', nodes: names, title: `Some listed voters of the tables do not vote: ${some(names)}`, place: { view: 'tables' },
    detail: `The tables can lose ${counted(spare, 'more voter')} without losing their quorum. Check that these nodes run under exactly these names. To replace a voter, run \`voters set\` in the shell.`,
  }] : [];
}

const followersBehind = ({ voters }) => voters.filter(row => row.is_up && row.lag >= LIMITS.followerLag).map(row => ({
  level: 'warn', state: 'replica behind', nodes: [row.node], title: `The replica of the tables on ${row.node} lacks ${count(row.lag)} entries`,
  detail: 'Its disk or its connection to the leader is too slow, or it is receiving a snapshot.', place: { view: 'tables' },
}));

const storeDown = ({ store }) => [...groupBy(store.filter(row => !row.is_up), row => row.error)].map(([error, rows]) => ({
  level: 'bad', state: 'database down', nodes: rows.map(row => row.from), title: `The database cannot be used on ${some(rows.map(row => row.from))}`,
  detail: `Saves and locks fail there: ${error ?? 'it has not answered yet'}.`, place: { view: 'more', report: 'store' },
}));

const stuckJobs = ({ queues }) => queues.flatMap(({ queue, dead, lag, is_paused, oldest_function }) => [
  lag >= LIMITS.jobLag && { level: 'warn', title: `A job of the queue ${queue} has been due for ${span(lag)}`, place: { view: 'jobs' },
    detail: is_paused ? 'The queue is paused.' : `The workers are too few or too slow, or none of them has that job's function, ${oldest_function}.` },
  dead > 0 && { level: 'warn', title: `The queue ${queue} has ${counted(dead, 'dead job')}`, detail: 'They have failed too often, and run again only if you retry them.', place: { view: 'jobs' } },
].filter(Boolean));

const conflicts = ({ events }) => events.filter(event => event.kind === 'Conflict' && now() - event.at < NEWS_FOR).map(event => ({
  level: 'soft', title: `The name ${event.about} had two owners until ${clock(event.at, now())}`, detail: `${event.pid} lost it: ${event.why}.`, place: { view: 'names', q: event.about },
}));

const left = ({ downs, nodes }) => [...groupBy(downs, event => event.about)].filter(([name, [last]]) => !nodes.has(name) && isDeparture(last) && now() - last.at < NEWS_FOR).map(([name, said]) => ({
  level: 'soft', title: `${name} left at ${clock(said[0].at, now())}`, detail: says(said), place: { view: 'events', q: name },
}));

const FINDERS = [gone, cut, apart, silent, unseen, split, errors, cycles, blind, lagging, leaderless, unlessSplit(votersDown), unlessSplit(votersMissing), followersBehind, storeDown, nearMemoryLimit, slow, largeMailboxes,
  restarting, failing, backedUp, lostMessages, failedCalls, stuckJobs, hotKeys, growing, conflicts, interrupted, left, dismissedNodes];

/** The health of the cluster, as a level and a sentence. */
function verdict({ nodes, cuts, findings, unasked, unchecked }) {
  const all = [...nodes.values()], absent = all.filter(node => node.isGone || node.isSilent || node.isMissed).length;
  if (!all.length) return ['bad', 'No node is connected'];
  if (absent) return ['bad', `Degraded: ${count(absent)} of ${counted(all.length + unasked, 'node')} ${absent > 1 ? 'are' : 'is'} gone or not answering`];
  if (cuts.length) return ['bad', 'Degraded: nodes have lost their sessions'];
  if (findings.flat().some(finding => finding.state === 'partitioned')) return ['bad', 'Degraded: the cluster is partitioned'];
  if (findings.flat().some(finding => finding.state === 'voter down')) return ['bad', 'Degraded: a voter of the tables is down'];
  if (findings.flat().some(finding => finding.state === 'database down')) return ['bad', 'Degraded: the database cannot be used'];
  const worst = findings.flat().find(finding => finding.level === 'bad');
  if (worst) return ['bad', `Degraded: ${worst.state} on ${some(worst.nodes)}`];
  if (unchecked.length + unasked) return ['warn', `Unknown: ${counted(unchecked.length + unasked, 'node')} cannot be checked`];
  const faults = findings.flat().filter(finding => finding.level !== 'soft').length;
  return faults ? ['warn', `Connected, with ${counted(faults, 'warning')}`] : ['good', 'Connected and healthy'];
}
