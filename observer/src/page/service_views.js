// The tabs about keyed and durable actors, tables and jobs. Only the nodes that use these have their reports.

const counter = (key, title, more) => ({ key, title, as: 'count', ...more });

/** The report `residents` has the kind and the id in two columns, so `kind/` finds the kind, and `kind/id` the id. */
const residentFilter = text => text?.split('/').filter(part => part).at(-1);

const START_REASONS = { first: 'first start', crash: 'crashed', exit: 'exited', move: 'moved', lost_node: 'node was lost', conflict: 'ran twice' };

const keyed = {
  title: 'Keyed',
  // Each host of keyed actors opens a cache of its kept keys or its residents.
  isUsed: ({ services }) => services.some(row => /^starlings\.cache\/starlings\.(kept|residents)\//.test(row.service)),
  queries: ({ node, q, sort = 'rate' }) => ({
    kinds: { name: 'keyed', node, limit: 256 },
    keys: { name: 'keys', node, filter: q, sort, limit: 50 },
    residents: { name: 'residents', node, filter: residentFilter(q), sort: 'failures', limit: 50 },
  }),
  draw({ kinds, keys, residents }, place) {
    const KIND = { key: 'kind', title: 'Keyed actor type', long: true, show: row => link({ ...place, q: `${row.kind}/` }, row.kind) };
    const figures = [counter('shards', 'Shards'), counter('moving', 'Moving'), counter('actors', 'Actors'), counter('starts', 'Starts'), counter('passivations', 'Passivations'), counter('moves', 'Shards given up'),
      counter('failed_starts', 'Failed starts', { warn: 1 }), counter('refused', 'Refused as full', { warn: 1 }), counter('crashes', 'Crashes', { warn: 1 })];
    const rows = kinds.rows.sort((one, other) => byName(one.kind, other.kind) || byName(one.from, other.from));
    const RESIDENT = [{ key: 'kind', title: 'Keyed actor type', long: true }, { key: 'id', title: 'Id', long: true }, NODE, { key: 'state', title: 'State' }, PID,
      { key: 'age', title: 'Since last start', as: 'span' }, { key: 'start_reason', title: 'Started because', show: row => START_REASONS[row.start_reason] ?? row.start_reason },
      counter('failures', 'Failures in a row', { warn: 1 }), { key: 'last_error', title: 'Last error', long: true }];
    const residentCards = residents.heads.some(head => head.isKnown)
      ? [card('residents', 'Residents', 'those that keep failing first', listingOfSome(RESIDENT, residents, residents.rows, 'No resident matches.'))] : [];
    return [card('kinds', 'Keyed actor types', 'counted since each node declared the type', listingOfSome([KIND, NODE, ...figures], kinds, rows, 'No node hosts keyed actors.')),
      ...residentCards,
      card('keys', 'Keys and singletons', 'the busiest first; click a column heading to sort', listing([{ ...NAMES, key: 'key' }, PID, ...DOING, ...[...MAILBOX.slice(0, 4), counter('handled', 'Handled')].map(sortedBy(place, 'rate'))],
        keys, keys.rows, 'No keyed actor or singleton matches.'))];
  },
};

/** How many stored messages or jobs a node sorts or searches for one report. */
const STORE_SCAN_MAX = 1000;

const durable = {
  title: 'Durable',
  isUsed: ({ known }) => known.has('durable_messages'),
  queries: ({ node, q, sort = 'age' }) => ({ messages: { name: 'durable_messages', node, filter: q, sort, limit: 100 } }),
  draw({ messages }, place) {
    const unreadable = messages.rows.filter(row => !row.id), isReadable = head => !unreadable.some(row => row.from === head.node);
    const rows = distinctRows({ heads: messages.heads.filter(isReadable), rows: messages.rows.filter(row => row.id) }, row => row.id);
    const actor = (key, title) => ({ key, title, long: true, show: row => link({ ...place, q: row[key] }, row[key]) });
    const figures = [{ key: 'age', title: 'Age', as: 'span' }, counter('attempts', 'Attempts', { warn: 1 }), counter('waiting', 'Waiting', { hint: 'This message and the later ones from its sender to its receiver' })];
    const columns = [{ key: 'id', title: 'Id', show: row => el('code', null, row.id) }, actor('sender', 'Sender'), actor('receiver', 'Receiver'), { key: 'method', title: 'Method' },
      { key: 'state', title: 'State', show: row => [mark(row.error ? 'warn' : 'good'), row.state] }, ...figures.map(sortedBy(place, 'age')), { key: 'error', title: 'Last error', long: true }];
    const empty = !messages.heads.some(head => head.isKnown) ? 'No node lists stored messages.' : unreadable.length > 0 ? 'The store cannot be read.' : place.q ? 'No message matches.' : 'No message is waiting.';
    return [card('messages', 'Durable messages', ['the first from each sender to each receiver; show only ', link({ ...place, q: 'failing' }, 'failing ones')], listingOfSome(columns, messages, rows, empty),
      [...groupBy(unreadable, row => row.error)].map(([error, all]) => warning(`${some(nodesOf(all))}: ${error}`)),
      messages.heads.some(head => head.total >= STORE_SCAN_MAX) && note(`Only the first ${count(STORE_SCAN_MAX)} messages in the store are sorted.`),
      rows.length > 0 && note('In the shell, use `durable retry ID` or `durable discard ID`.'))];
  },
};

const tables = {
  title: 'Tables',
  isUsed: ({ known }) => known.has('raft') || known.has('store'),
  queries: ({ node }) => ({ raft: { name: 'raft' }, voters: { name: 'voters' }, tables: { name: 'tables', node, sort: 'bytes', limit: ROWS_MAX }, store: { name: 'store', node }, timings: { name: 'timings', node, filter: 'save' } }),
  draw({ raft, voters, tables, store, timings }, place) {
    // Only the leader knows how far each member is behind.
    const leader = currentRows(raft).find(row => row.leader === row.from), viewer = place.node ?? leader?.from ?? currentRows(voters)[0]?.from;
    const members = voters.rows.filter(row => row.from === viewer).map(row => ({ ...raft.rows.find(own => own.from === row.node), ...row }));
    const roleOf = row => row.leads ? 'leader' : row.votes ? 'voter' : row.is_listed ? 'listed, but not voting' : 'learner';
    const level = row => row.votes && !row.is_up ? 'bad' : !row.is_up || (row.is_listed && !row.votes) ? 'warn' : 'good';
    const others = raft.rows.filter(row => !members.some(member => member.node === row.from));
    const REPLICA = [counter('term', 'Term'), { key: 'leader', title: 'Follows' }, counter('version', 'Version'), { key: 'file_bytes', title: 'File', as: 'bytes' }];
    const distinct = [...groupBy(currentRows(tables), row => `${row.table} ${row.version}`).values()].map(all => ({ ...all[0], seen: some(nodesOf(all)) }));
    const saves = timings.rows.filter(row => row.operation === 'save').map(row => ({ ...row, mean: row.count ? row.sum / row.count : null }));
    return [card('members', 'Raft group', viewer && `as ${viewer} sees it`, listingOfSome([{ key: 'node', title: 'Node', show: row => [mark(level(row)), row.node ?? 'a former or unlisted node'] }, { key: 'role', title: 'Role', show: roleOf },
      { key: 'is_up', title: 'Up' }, counter('lag', 'Entries behind', { warn: LIMITS.followerLag }), ...REPLICA], voters, members, 'No node uses tables.')),
    others.length > 0 && card('others', 'Nodes outside this Raft group', 'they have no replica, or tables of their own', table([NODE, ...REPLICA], others)),
    distinct.length > 0 && card('tables', 'Tables', 'a table has several rows while its replicas differ', listingOfSome([{ key: 'table', title: 'Table', long: true }, counter('rows', 'Rows'), { key: 'bytes', title: 'Size', as: 'bytes' },
      counter('version', 'Version'), { key: 'seen', title: 'On', long: true }], tables, distinct)),
    store.rows.length > 0 && card('store', 'Database', null, listingOfSome([{ ...NODE, show: row => [mark(row.is_up ? 'good' : 'bad'), row.from] }, { key: 'name', title: 'Name' }, { key: 'latency', title: 'Latency', as: 'span' },
      counter('operations', 'Operations'), counter('failures', 'Failures', { warn: 1 }), { key: 'error', title: 'Error', long: true }], store)),
    saves.length > 0 && card('saves', 'Saves of actor state', 'since each node started', listingOfSome([NODE, counter('count', 'Saves'), { key: 'mean', title: 'Mean time', as: 'span' }, counter('failures', 'Failed', { warn: 1 })], timings, saves))];
  },
};

const JOBS_PAGE = 50;

const jobs = {
  title: 'Jobs',
  isUsed: ({ known }) => known.has('dispatchers'),
  queries: ({ node, q }) => ({ list: { name: 'jobs', node, filter: q, limit: JOBS_PAGE }, queues: { name: 'queues', node, limit: 256 }, dispatchers: { name: 'dispatchers', limit: 256 }, workers: { name: 'workers', sort: 'running', limit: ROWS_MAX }, dead: { name: 'dead_jobs', node, limit: 100 } }),
  draw({ list: page, queues, dispatchers, workers, dead }, place) {
    // Every node that runs a queue reports the same rows, and the other nodes have none of these reports.
    const NAME = { key: 'name', title: 'Name', long: true };
    const TOTALS = [counter('workers', 'Workers'), counter('slots', 'Slots'), counter('succeeded', 'Succeeded'), counter('failed', 'Failed')];
    const withDispatcher = queue => {
      const dispatcher = dispatchers.rows.find(row => row.kind === 'queue' && row.name === queue.queue && row.from === queue.dispatcher);
      const isSilent = dispatchers.heads.some(head => head.node === queue.dispatcher && (head.isSilent || head.error));
      const fault = isSilent ? 'dispatcher does not answer' : !dispatcher ? 'no dispatcher' : queue.is_paused ? 'paused' : !dispatcher.workers && 'no workers';
      return { ...dispatcher, ...queue, name: queue.queue, state: [mark(fault ? 'warn' : 'good'), fault || 'running'] };
    };
    const all = distinctRows(queues, row => row.queue).map(withDispatcher), pools = dispatchers.rows.filter(row => row.kind === 'pool');
    const deaths = distinctRows(dead, row => row.id).sort(descending('age')).reverse();
    // Each link replaces one word of the report's filter, and leads to the first page unless it sets `after`.
    const narrowed = (key, value, text = value) => link({ ...place, q: [...(place.q ?? '').split(' ').filter(word => word && !word.startsWith(`${key}=`) && !word.startsWith('after=')), `${key}=${value}`].join(' ') }, text);
    const linked = (key, title) => ({ key, title, show: row => narrowed(key, row[key]) });
    const listed = distinctRows(page, row => row.id).sort((one, other) => byName(other.cursor, one.cursor)).slice(0, JOBS_PAGE);
    // The report does not count the jobs that it leaves out.
    const stored = sum(all, 'waiting') + sum(all, 'running') + sum(all, 'dead'), hasWords = place.q?.split(' ').some(word => word && !word.includes('='));
    const unsearched = saved ? stored > most(page.heads, 'len') && warning(`This file has only the first ${count(most(page.heads, 'len'))} of ${counted(stored, 'job')}.`)
      : hasWords && stored > STORE_SCAN_MAX && warning(`A word is searched for only in the first ${count(STORE_SCAN_MAX)} jobs. Choose a queue, a state or a function to reach others.`);
    return [card('queues', 'Queues', 'successes and failures are counted since the dispatcher started', listingOfSome([NAME, { key: 'state', title: 'State', show: row => row.state }, counter('waiting', 'Waiting'),
      { key: 'lag', title: 'Lag', as: 'span', warn: LIMITS.jobLag, hint: 'How long the oldest due job has waited' }, counter('running', 'Running'), counter('dead', 'Dead', { warn: 1 }), ...TOTALS, { key: 'dispatcher', title: 'Dispatcher' }], queues, all, 'No node runs a queue.')),
      pools.length > 0 && card('pools', 'Pools', null, listingOfSome([NAME, counter('waiting', 'Waiting'), counter('running', 'Running'), ...TOTALS, { ...NODE, title: 'Dispatcher' }], dispatchers, pools)),
      card('workers', 'Workers', null, listingOfSome([{ key: 'node', title: 'Node', show: row => [mark(row.is_connected ? 'good' : 'warn'), row.node] }, { ...NAME, title: 'Works for' },
        { key: 'is_connected', title: 'Connected' }, { key: 'is_remote', title: 'Through a gateway' }, counter('slots', 'Slots'), counter('running', 'Running')], workers, workers.rows, 'No worker is attached.')),
      card('list', 'Jobs', ['the latest due time first; show only ', ['waiting', 'retrying', 'running', 'dead'].map(state => [narrowed('state', state), ' ']), !saved && ['or ', narrowed('show', 'arguments', 'add the arguments')]],
        listingOfSome([linked('queue', 'Queue'), { key: 'id', title: 'Id', show: row => el('code', null, row.id) }, linked('function', 'Function'), linked('state', 'State'), { key: 'due_in', title: 'Due in', as: 'span' },
          { key: 'age', title: 'Due for', as: 'span' }, counter('failures', 'Failures', { warn: 1 }), { key: 'arguments', title: 'Arguments', long: true }, { key: 'error', title: 'Last error', long: true }], page, listed, unsearched ? 'Nothing among the jobs that were searched.' : 'None.'), unsearched,
        listed.length === JOBS_PAGE && el('p', null, narrowed('after', listed.at(-1).cursor, 'Next page'))),
      card('dead', 'Dead jobs', 'the latest first; `job retry QUEUE ID` in the shell runs one again', listingOfSome([{ key: 'queue', title: 'Queue' }, { key: 'id', title: 'Id', show: row => el('code', null, row.id) }, { key: 'function', title: 'Function' },
        counter('failures', 'Failures'), { key: 'age', title: 'Dead for', as: 'span' }, { key: 'error', title: 'Last error', long: true }], { ...dead, heads: dead.heads.map(head => ({ ...head, isCut: false })) }, deaths),
        sum(all, 'dead') > deaths.length && deaths.length > 0 && el('p', { class: 'soft' }, `${count(deaths.length)} of ${counted(sum(all, 'dead'), 'dead job')} are shown. `, link({ ...place, q: 'state=dead' }, 'List all of them'), ' above.'))];
  },
};
