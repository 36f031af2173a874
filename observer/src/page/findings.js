// What is wrong with the cluster, in sentences. `survey` joins the reports of all nodes; each finder looks for one kind of fault.

/** From these values on, something is worth a look. Milliseconds and bytes. */
const LIMITS = { lag: 250, oldest: 1000, busy: 2000, queued: 256 << 10, jobLag: 6e4 };
/** For how long what has happened counts as news, and a node that was lost as missing. */
const NEWS_FOR = 10 * 6e4, MISSED_FOR = 60 * 6e4;
/** Findings of one kind that are spelt out. */
const FINDINGS_MAX = 3;

const LOSSES = {
  overflows: 'found a full mailbox',
  refused: 'came from other nodes, and could not be decoded or found a full mailbox',
  undeliverable: 'came from other nodes for actors that had exited',
  given_up: 'were calls whose callers had given up',
};

const REASONS = {
  Closed: 'the other end or the network closed the connection, as when a process is killed',
  HeartbeatTimeout: 'no heartbeat arrived: the network is cut, or the machine is frozen',
  Disconnected: 'its program asked to disconnect',
  Overflow: 'the other end did not read what was sent',
  Shutdown: 'a graceful shutdown',
};

const isOfSession = event => event.topic === 'sessions';
const pairOf = (one, other) => `${one} ${other}`;
const withTime = events => events.map(event => ({ ...event, at: event.at - event.ago })).sort(descending('at'));

function withFlow(session) {
  const flow = column => rate(`${column} ${pairOf(session.from, session.peer)}`, session[column], session.at);
  return { ...session, out: flow('sent'), in: flow('received'), messageRate: flow('messages') };
}

/** A node that the observer is connected with. */
function member(head, row = {}, types = []) {
  const name = head.node, isSilent = head.late != null || !head.isKnown;
  const messages = types.some(type => type.rate != null) ? sum(types, 'rate') : null;
  const lost = Object.keys(LOSSES).reduce((total, column) => total + (row[column] ?? 0), 0);
  const load = rate(`cpu ${name}`, row.cpu, row.at);
  return {
    ...row, name, isSilent, lost, error: head.error, took: head.took, messages,
    oldest: most(types, 'oldest') || null, load: load == null ? null : load / 1e3,
    losing: rate(`lost ${name}`, row.at && lost, row.at), trend: trend(name, messages, types[0]?.at),
  };
}

/** The state of the cluster, from the reports `node`, `types`, `sessions`, `events`, `voters`, `store` and `queues`; `ends` has the events of sessions. */
function survey({ node, types, sessions, events, ends: ofSessions, voters, store, queues }) {
  const [rowsOf, typesOf] = [node, types].map(report => groupBy(report.rows, row => row.from));
  const nodes = new Map(node.heads.map(head => [head.node, member(head, rowsOf.get(head.node)?.[0], typesOf.get(head.node))]));
  const isHeard = row => nodes.get(row.from)?.isSilent === false;
  const links = new Map(sessions.rows.filter(row => !row.is_hidden && isHeard(row)).map(row => [pairOf(row.from, row.peer), withFlow(row)]));
  const happened = withTime([...events.rows.filter(event => !isOfSession(event)), ...ofSessions.rows.filter(isOfSession)]), ends = new Map();
  for (const event of happened.filter(isOfSession).reverse()) ends.set(pairOf(event.from, event.about), event);
  // The last word of each node about each peer that it has no session with.
  const downs = [...ends].filter(([pair, event]) => event.kind !== 'Up' && !links.has(pair)).map(([, event]) => event).sort(descending('at'));
  const connected = new Set(node.nodes), addFar = (name, more) => connected.has(name) || nodes.has(name) || nodes.set(name, { name, ...more });
  for (const { peer } of links.values()) addFar(peer, { isFar: true });
  for (const [name, said] of groupBy(downs, event => event.about)) {
    if (said[0].kind !== 'Shutdown' && now() - said[0].at < MISSED_FOR) addFar(name, { isGone: true });
  }
  // What the observer itself has lost, unless a node knows that it has shut down.
  const unreached = Object.entries(node.unreached).filter(([name]) => downs.find(event => event.about === name)?.kind !== 'Shutdown');
  for (const [name, why] of unreached) {
    addFar(name, { isFar: true, isMissed: true });
    if (nodes.has(name)) nodes.get(name).trouble = why;
  }
  const unchecked = [...new Set([types, sessions, events].flatMap(report => report.heads).filter(head => !head.isKnown && nodes.get(head.node)?.isSilent === false).map(head => head.node))];
  const cluster = { unchecked, nodes, links, downs, events: happened, types: types.rows, voters: voters.rows, store: store.rows, queues: queues.rows, observer: node.observer, unasked: node.nodes.length - node.heads.length };
  cluster.cuts = downs.filter(event => event.kind !== 'Shutdown' && nodes.has(event.about));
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
    return { level: 'bad', state: 'gone', nodes: names, title, detail: says(said), place: { view: 'events', q: names.length > 1 ? 'sessions' : names[0] } };
  });
}

function unseen({ nodes, observer }) {
  const far = [...nodes.values()].filter(node => node.isFar), names = far.map(node => node.name), isMissed = far.some(node => node.isMissed);
  if (!nodes.size) return [{ level: 'bad', title: `${observer} cannot reach any node`, detail: 'Check the address, node name and cookie. The cause is printed on its standard error.', place: {} }];
  return far.length ? [{
    level: isMissed ? 'bad' : 'warn', state: 'unreachable', nodes: names, title: `${some(names)} cannot be reached from this observer`, place: { view: 'sessions' },
    detail: `${isMissed ? '' : 'Other nodes are connected to it. '}${observer} has no session${far[0].trouble ? `: ${far[0].trouble}` : ''}.`,
  }] : [];
}

/** No finding is no good news about a node that has not given the reports. */
const blind = ({ unchecked }) => unchecked.length ? [{
  level: 'warn', state: 'not checked', nodes: unchecked, title: `The actors, sessions and events of ${some(unchecked)} are not checked`, place: { view: 'more' },
  detail: 'A node older than 0.1.2 does not have these reports, and a very large node is slow to produce them. Peers that only this node knows may be missing.',
}] : [];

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

const slow = ({ types }) => types.filter(type => type.busy >= LIMITS.busy || type.oldest >= LIMITS.oldest).sort(descending('oldest')).map(type => {
  const isStuck = type.busy >= LIMITS.busy, waiting = type.mailbox ? `${counted(type.mailbox, 'message')} waiting for actors of this type, the oldest for ${span(type.oldest ?? 0)}.` : 'No other message is waiting.';
  return {
    level: 'warn', state: isStuck ? 'stuck actor' : 'backlog', nodes: [type.from], detail: waiting,
    title: isStuck ? `${type.type} on ${type.from} has been stuck on one message for ${span(type.busy)}` : `${type.type} on ${type.from} is falling behind`,
    place: { view: 'actors', node: type.from, q: type.type, sort: isStuck ? 'busy' : 'oldest' },
  };
});

function restarting({ events }) {
  const recent = events.filter(event => event.topic === 'children' && event.kind !== 'Restarted' && now() - event.at < NEWS_FOR);
  const byChild = [...groupBy(recent, event => `${event.pid} ${event.about}`).values()];
  return byChild.filter(all => all.length >= 3 || all[0].kind === 'GaveUp').map(all => {
    const { from, about, pid, kind, why, at } = all[0], place = { view: kind === 'GaveUp' ? 'events' : 'supervision', node: from };
    const title = kind === 'GaveUp' ? `The supervisor ${pid} has given up` : `${about} on ${from} has failed ${all.length} times since ${clock(all.at(-1).at, now())}`;
    return { level: 'warn', state: 'restarts', nodes: [from], title, detail: `Last at ${clock(at, now())}: ${why}`, place };
  });
}

/** Failures that no supervisor has seen: those of keyed actors, and of actors on their own. */
function failing({ events }) {
  const recent = events.filter(event => now() - event.at < NEWS_FOR);
  const supervised = new Set(recent.filter(event => event.kind === 'Failed').map(event => event.why));
  const failures = recent.filter(event => ['Panic', 'Error'].includes(event.kind) && !supervised.has(event.why));
  return [...groupBy(failures, event => `${event.from} ${event.about}`).values()].filter(all => all.length >= 3).map(all => ({
    level: 'warn', state: 'failures', nodes: [all[0].from], title: `${count(all.length)} actors of type ${all[0].about} have failed on ${all[0].from} since ${clock(all.at(-1).at, now())}`,
    detail: `Last at ${clock(all[0].at, now())}: ${all[0].why}`, place: { view: 'events', node: all[0].from, q: 'failures' },
  }));
}

const isBackedUp = session => session.queued >= LIMITS.queued || session.paused > 0;

const backedUp = ({ links }) => [...links.values()].filter(isBackedUp).sort(descending('queued')).map(({ from, peer, queued, paused }) => ({
  level: 'warn', state: 'backed up', nodes: [from], title: `The session from ${from} to ${peer} is backed up`, place: { view: 'sessions', node: from },
  detail: paused ? `Backpressure: the receiving node has ${counted(paused, 'actor')} with a full mailbox.` : `${bytes(queued)} are waiting to be sent: the peer or the network is too slow.`,
}));

const losing = ({ nodes }) => [...nodes.values()].filter(node => node.lost).sort(descending('losing')).map(node => ({
  level: node.losing ? 'warn' : 'soft', state: 'losing messages', nodes: [node.name], place: { view: 'losses', node: node.name },
  title: node.losing ? `${node.name} is losing ${counted(Math.ceil(node.losing), 'message')} per second` : `${node.name} has lost ${counted(node.lost, 'message')} since it started`,
  detail: `${Object.entries(LOSSES).filter(([column]) => node[column]).map(([column, why]) => `${count(node[column])} ${why}`).join('; ')}.`,
}));

function leaderless({ voters, events }) {
  return [...groupBy(voters, row => row.from)].filter(([, all]) => !all.some(row => row.leads)).map(([from]) => ({
    level: 'bad', state: 'no leader', nodes: [from], title: `The tables on ${from} have no leader`, place: { view: 'more', report: 'voters' },
    detail: `Writes and locks fail on that node. ${events.find(event => event.from === from && event.topic === 'tables')?.why ?? ''}`,
  }));
}

/** The list of voters outlives the events, which end with their nodes. */
function votersDown({ voters }) {
  const down = voters.filter(row => row.votes && !row.is_up), names = [...new Set(down.map(row => row.node ?? 'a node that was replaced'))].sort(byName);
  return down.length ? [{
    level: 'bad', state: 'voter down', nodes: names, title: `Some voters of the tables are down: ${some(names)}`, place: { view: 'more', report: 'voters' },
    detail: `Seen on ${some([...new Set(down.map(row => row.from))])}. Writes and locks need a majority of the voters.`,
  }] : [];
}

const storeDown = ({ store }) => [...groupBy(store.filter(row => !row.is_up), row => row.error)].map(([error, rows]) => ({
  level: 'bad', state: 'database down', nodes: rows.map(row => row.from), title: `The database cannot be used on ${some(rows.map(row => row.from))}`,
  detail: `Saves and locks fail there: ${error ?? 'it has not answered yet'}.`, place: { view: 'more', report: 'store' },
}));

/** Every node that runs a queue reports the same row. */
const stuckJobs = ({ queues }) => [...groupBy(queues, row => row.queue).values()].flatMap(([{ queue, dead, lag, is_paused }]) => [
  lag >= LIMITS.jobLag && { level: 'warn', title: `A job of the queue ${queue} has been due for ${span(lag)}`, place: { view: 'jobs' },
    detail: is_paused ? 'The queue is paused.' : 'The workers are too few or too slow, or none of them has the function of that job.' },
  dead > 0 && { level: 'warn', title: `The queue ${queue} has ${counted(dead, 'dead job')}`, detail: 'They have failed too often, and run again only if you retry them.', place: { view: 'jobs' } },
].filter(Boolean));

const conflicts = ({ events }) => events.filter(event => event.kind === 'Conflict' && now() - event.at < NEWS_FOR).map(event => ({
  level: 'soft', title: `The name ${event.about} had two owners until ${clock(event.at, now())}`, detail: `${event.pid} lost it: ${event.why}.`, place: { view: 'names', q: event.about },
}));

const left = ({ downs, nodes }) => [...groupBy(downs, event => event.about)].filter(([name, [last]]) => !nodes.has(name) && last.kind === 'Shutdown' && now() - last.at < NEWS_FOR).map(([name, said]) => ({
  level: 'soft', title: `${name} left at ${clock(said[0].at, now())}`, detail: says(said), place: { view: 'events', q: name },
}));

const FINDERS = [gone, cut, apart, silent, unseen, blind, lagging, leaderless, votersDown, storeDown, slow, restarting, failing, backedUp, losing, stuckJobs, conflicts, left];

/** The health of the cluster, as a level and a sentence. */
function verdict({ nodes, cuts, findings, unasked, unchecked }) {
  const all = [...nodes.values()], absent = all.filter(node => node.isGone || node.isSilent || node.isMissed).length;
  if (!all.length) return ['bad', 'No node is connected'];
  if (absent) return ['bad', `Degraded: ${count(absent)} of ${counted(all.length + unasked, 'node')} ${absent > 1 ? 'are' : 'is'} gone or not answering`];
  if (cuts.length) return ['bad', 'Degraded: nodes have lost their sessions'];
  if (findings.flat().some(finding => finding.state === 'partitioned')) return ['bad', 'Degraded: the cluster is partitioned'];
  if (findings.flat().some(finding => finding.state === 'voter down')) return ['bad', 'Degraded: a voter of the tables is down'];
  if (findings.flat().some(finding => finding.state === 'database down')) return ['bad', 'Degraded: the database cannot be used'];
  if (unchecked.length) return ['warn', `Unknown: ${counted(unchecked.length, 'node')} cannot be checked`];
  const faults = findings.flat().filter(finding => finding.level !== 'soft').length;
  return faults ? ['warn', `Connected, with ${counted(faults, 'warning')}`] : ['good', 'Connected and healthy'];
}
