// What is wrong with actors, messages and calls, in sentences. Each finder gets the cluster from `survey`.

/** From these values on, something is worth a look. Times are in milliseconds, sizes in bytes, and rates per second. */
const LIMITS = { lag: 250, oldest: 1000, busy: 2000, queued: 256 << 10, jobLag: 6e4, mailboxBytes: 64 << 20, memoryShare: 0.85, followerLag: 1e4, hotRate: 50, growth: 64 << 20 };
/** For how long a past event is a warning, and a node that was lost is shown as missing. */
const NEWS_FOR = 10 * 6e4, MISSED_FOR = 60 * 6e4;
/** For how long all calls of a cycle must have waited at the same time. The nodes answer at slightly different times. */
const CYCLE_OVERLAP_MIN = 250;

/** What the counters of lost messages in the report `node` mean. */
const LOSSES = {
  overflows: 'found a full mailbox',
  refused: 'came from other nodes, and could not be decoded or found a full mailbox',
  undeliverable: 'came from other nodes for actors that had exited',
  given_up: 'were calls whose callers had given up',
};

const nodesOf = rows => [...new Set(rows.map(row => row.from))].sort(byName);
const sentence = text => text ? `${text[0].toUpperCase()}${text.slice(1)}. ` : '';

/** An actor that awaits another is usually a victim, so those that await nobody come first. */
function slow({ types, waits }) {
  const names = new Map([...waits.map(row => [row.pid, row.key]), ...types.map(type => [type.slowest, type.slowest_key ?? type.slowest_name])].filter(([, name]) => name));
  const nameOf = pid => names.has(pid) ? `${names.get(pid)} ${pid}` : pid, waitOf = type => waits.find(row => row.pid === type.slowest);
  const all = types.filter(type => type.busy >= LIMITS.busy || type.oldest >= LIMITS.oldest).sort(descending('oldest'));
  return all.sort((one, other) => !!waitOf(one) - !!waitOf(other)).map(type => {
    const isStuck = type.busy >= LIMITS.busy, wait = waitOf(type);
    const waiting = type.mailbox ? `${counted(type.mailbox, 'message')} waiting for actors of this type, the oldest for ${span(type.oldest ?? 0)}.` : 'No other message is waiting.';
    const method = type.slowest_method ? `, in the method ${type.slowest_method}` : '', callee = wait ? `, where it awaits ${wait.called} of ${wait.waits_for_key ?? nameOf(wait.waits_for)}` : '';
    return {
      level: 'warn', state: isStuck ? 'stuck actor' : 'backlog', nodes: [type.from], detail: type.slowest ? `The slowest actor is ${nameOf(type.slowest)}${method}${callee}. ${waiting}` : waiting,
      title: isStuck ? `${type.type} on ${type.from} has been stuck on one message for ${span(type.busy)}` : `${type.type} on ${type.from} is falling behind`,
      place: { view: 'actors', node: type.from, q: type.type, sort: isStuck ? 'busy' : 'oldest' },
    };
  });
}

/** Returns cycles among the rows of the report `waits`, which has a row for each wait of an actor for another. */
function cyclesIn(waits) {
  const byPid = groupBy(waits, row => row.pid), pidOfKey = new Map(waits.filter(row => row.key).map(row => [row.key, row.pid]));
  const finished = new Set(), path = [], cycles = [];
  // A depth-first search. `path` holds the calls that have led to this actor.
  const visit = pid => {
    const start = path.findIndex(row => row.pid === pid);
    if (start >= 0) return cycles.push(path.slice(start));
    if (finished.has(pid)) return;
    for (const row of byPid.get(pid) ?? []) {
      path.push(row);
      visit(row.waits_for ?? pidOfKey.get(row.waits_for_key));
      path.pop();
    }
    finished.add(pid);
  };
  [...byPid.keys()].forEach(visit);
  const overlap = cycle => Math.min(...cycle.map(row => row.at)) - Math.max(...cycle.map(row => row.at - row.waited));
  return cycles.filter(cycle => overlap(cycle) >= CYCLE_OVERLAP_MIN);
}

/** The cycles that were seen recently. A cycle ends when one of its calls times out, and often forms again. */
const recentCycles = new Map();

function cycles({ waits }) {
  const at = now();
  for (const rows of cyclesIn(waits)) recentCycles.set(rows.map(row => `${row.type} ${row.method}`).sort().join(), { rows, at });
  for (const [id, cycle] of recentCycles) if (at - cycle.at > NEWS_FOR) recentCycles.delete(id);
  const nameOf = row => `${row.key ?? row.type} ${row.pid}`;
  const step = (row, at, rows) => `${nameOf(row)} is in ${row.method}, and awaits ${row.called} of ${nameOf(rows[(at + 1) % rows.length])}.`;
  return [...recentCycles.values()].map(({ rows, at: seenAt }) => ({
    level: seenAt === at ? 'bad' : 'warn', state: 'call cycle', nodes: nodesOf(rows), place: { view: 'actors', sort: 'busy' },
    title: `A call cycle (deadlock) of ${counted(rows.length, 'actor')} on ${some(nodesOf(rows))}${seenAt === at ? '' : ` was last seen at ${clock(seenAt, at)}`}`,
    detail: `${rows.map(step).slice(0, 6).join(' ')}${rows.length > 6 ? ' …' : ''} None can continue unless a wait times out: use a plain cast or cx.task for one of the waits.`,
  }));
}

/** A key is hot if it runs most of the handlers of a type that has other keys too. */
const hotKeys = ({ types }) => [...groupBy(types, row => row.type).values()].flatMap(all => {
  const [{ from, type, busiest_key, busiest_rate }] = [...all].sort(descending('busiest_rate')), share = busiest_rate / sum(all, 'rate');
  return busiest_rate >= LIMITS.hotRate && share > 0.5 && sum(all, 'actors') >= 5 ? [{
    level: 'soft', title: `The key ${busiest_key} on ${from} is hot: it runs ${FORMATS.percent(Math.min(1, share))} of the handlers of ${type}`, place: { view: 'keyed' },
    detail: `It runs ${counted(busiest_rate, 'handler')} per second. One actor handles one message at a time, so more nodes do not make it faster.`,
  }] : [];
});

const largeMailboxes = ({ types }) => types.filter(type => type.bytes >= LIMITS.mailboxBytes).map(type => ({
  level: 'warn', state: 'backlog', nodes: [type.from], title: `The mailboxes of ${type.type} on ${type.from} hold ${bytes(type.bytes)}`,
  detail: `${counted(type.mailbox, 'message')} waiting.`, place: { view: 'actors', node: type.from, q: type.type, sort: 'mailbox' },
}));

/** One or two failures are what supervision is for, so they are shown without a warning. */
const levelOfFailures = all => all.length >= 3 ? 'warn' : 'soft';

function restarting({ events }) {
  const recent = events.filter(event => event.topic === 'children' && event.kind !== 'Restarted' && now() - event.at < NEWS_FOR);
  return [...groupBy(recent, event => `${event.pid} ${event.about}`).values()].map(all => {
    const { from, about, pid, kind, why, at } = all[0], hasGivenUp = kind === 'GaveUp', place = { view: hasGivenUp ? 'events' : 'supervision', node: from };
    // The event of a remote child begins with that child's node.
    const [, node = from, reason] = /^(?:on (\S+): )?(.*)$/s.exec(why ?? '');
    const title = hasGivenUp ? `The supervisor ${pid} has given up` : `${about} on ${node} has failed ${all.length > 1 ? `${all.length} times since` : 'at'} ${clock(all.at(-1).at, now())}`;
    const method = events.find(event => event.is_supervised && event.why === reason && Math.abs(event.at - at) < 100)?.method;
    return { level: hasGivenUp ? 'warn' : levelOfFailures(all), state: 'restarts', nodes: [from], title, detail: `Last at ${clock(at, now())}${method ? `, in the method ${method}` : ''}: ${reason}`, place };
  });
}

/** Failures that no supervisor has seen: those of keyed actors, and of actors on their own. */
function failing({ events }) {
  const failures = events.filter(event => event.topic === 'failures' && ['Panic', 'Error'].includes(event.kind) && !event.is_supervised && now() - event.at < NEWS_FOR);
  return [...groupBy(failures, event => `${event.from} ${event.about}`).values()].map(all => {
    const { from, about, key, method, why, at } = all[0];
    return {
      level: levelOfFailures(all), state: 'failures', nodes: [from], place: { view: 'events', node: from, q: 'failures' },
      title: `${counted(all.length, 'actor')} of type ${about} ${all.length > 1 ? 'have' : 'has'} failed on ${from} since ${clock(all.at(-1).at, now())}`,
      detail: `Last at ${clock(at, now())}${key ? `, with the key ${key}` : ''}${method ? `, in the method ${method}` : ''}: ${why}`,
    };
  });
}

/** The kinds of problems about which another tab says more than the list of problems. */
const PLACES = new Map([['LongDetour', { view: 'sessions' }], ['Undelivered', { view: 'durable' }], ['BacklogFull', { view: 'durable', sort: 'waiting' }]]);

/** The findings for one topic of the report `problems`. A new kind needs no change here. */
const problemsOf = (topic, state, titleOf) => ({ problems }) => [...groupBy(problems.filter(row => row.topic === topic), row => `${topic} ${row.kind} ${row.about}`)].map(([id, all]) => {
  const latest = all.sort(descending('lastAt'))[0], isActive = all.some(row => row.is_active), isDismissed = !isActive && latest.lastAt < dismissals.get(id);
  const isNews = isActive || (!isDismissed && now() - latest.lastAt < NEWS_FOR), nodes = nodesOf(isActive ? all.filter(row => row.is_active) : all);
  return {
    level: !isNews ? 'soft' : isActive && topic === 'errors' ? 'bad' : 'warn', state, nodes, at: latest.lastAt, place: PLACES.get(latest.kind) ?? { view: 'losses', q: latest.kind },
    title: titleOf({ ...latest, count: sum(all, 'count') }, some(topic === 'errors' ? nodes : nodesOf(all))), action: !isActive && (isNews || isDismissed) && dismissLink([id], isDismissed),
    detail: `${sentence(latest.description)}Last at ${clock(latest.lastAt, now())}${latest.why ? `: ${latest.why}` : ''}.`,
  };
}).sort(descending('at'));

const allErrors = problemsOf('errors', 'error', (row, nodes) => `${row.kind} on ${nodes}: ${row.about}`);
/** An active split of the tables has a finding of its own. */
const errors = ({ problems }) => allErrors({ problems: problems.filter(row => row.kind !== 'TablesSplit' || !row.is_active) });
const lostMessages = problemsOf('losses', 'losing messages', (row, nodes) => row.kind === 'Unconfirmed'
  ? `Up to ${counted(row.count, 'cast')} from ${nodes} to ${row.about} may be lost (${row.kind})`
  : `Messages not handled on ${nodes}: ${row.about} (${count(row.count)} × ${row.kind})`);
const failedCalls = problemsOf('calls', 'calls fail', (row, nodes) => `${counted(row.count, 'call')} from ${nodes} to ${row.about} failed with ${row.kind}`);
