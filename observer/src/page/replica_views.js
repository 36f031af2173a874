// The tabs about process groups and caches. No report has the keys or values of a cache, so the page cannot show them.

const MEMBERS_PAGE = 50;

/** The names of the services that replicate a scope of groups, and a cache, begin with these. */
const [GROUPS_SERVICE, CACHE_SERVICE] = ['starlings.groups/', 'starlings.cache/'];

const isProgramService = (row, prefix) => row.service.startsWith(prefix) && !isInternal(row.service.slice(prefix.length));

const groupsQuery = ({ node, q }) => ({ name: 'groups', node, filter: q, sort: 'members', limit: ROWS_MAX });
const lagQuery = prefix => ({ name: 'services', filter: prefix, sort: 'behind', limit: ROWS_MAX });

/**
 * How many changes each replica lacks. Each node reports who lacks its own changes, so a silent replica is listed too. A
 * node stops counting when it loses its session with a replica, so the lag is unknown from then on.
 */
function lagCard({ services, ends }, prefix, title) {
  const gaps = currentRows(services).filter(row => row.service.startsWith(prefix) && row.behind).flatMap(row => row.behind.split(', ').map(gap => {
    const [replica, lacks] = gap.split(' lacks ');
    return { name: row.service.slice(prefix.length), replica, lacks: +lacks, from: row.from };
  }));
  const rows = [...groupBy(gaps, gap => `${gap.replica} ${gap.name}`).values()].map(all => ({ ...all[0], lacks: sum(all, 'lacks'), writers: some(all.map(gap => gap.from)) }));
  const lost = [...groupBy(lostSessions(ends), event => event.about)].map(([replica, all]) => ({ name: 'any that it has', replica, since: all.at(-1).at, writers: some(nodesOf(all)) }));
  const lag = row => row.since ? el('b', { class: 'warn' }, `unknown: cut off since ${clock(row.since, now())}`) : count(row.lacks);
  const columns = [{ key: 'name', title, long: true }, { key: 'replica', title: 'Replica' }, counter('lacks', 'Changes behind', { show: lag }), { key: 'writers', title: 'Made on', long: true }];
  // The services that have a lag come first, so a list that ends without one is complete.
  const heads = services.heads.map(head => ({ ...head, isCut: head.isCut && head.lastSorted !== null }));
  return card('lag', 'Replication lag', 'changes that a node has not acknowledged; a few are normal while nodes write',
    listing(columns, { ...services, heads }, [...lost, ...rows.sort(descending('lacks'))], 'No replica is behind.'));
}

/** The largest groups. Those of the library's own scopes are listed only in a search. */
function groupsCard(report, place) {
  const rows = mergedOverNodes(report, row => `${row.scope} ${row.group} ${row.members}`).filter(row => place.q || !isInternal(row.scope));
  rows.sort((one, other) => isInternal(one.group) - isInternal(other.group) || other.members - one.members || comparedFirst(one, other) || byName(one.group, other.group));
  const name = ({ group, scope }) => saved ? group : link({ view: 'groups', node: place.node, group, scope }, group);
  const columns = [{ key: 'group', title: 'Group', long: true, show: name }, { key: 'scope', title: 'Scope' }, counter('members', 'Members'), counter('nodes', 'On nodes'), SEEN];
  return card('groups', 'Groups', 'the largest first; a group has several rows while its replicas differ',
    listing(columns, report, rows, 'No group matches.'));
}

const skipOf = place => Math.max(0, parseInt(place.skip) || 0);

/** One page of a group's members, as the node that knows the most of them sees it. */
function membersCard(report, place) {
  const { node: viewer, total = 0 } = report.heads.filter(head => head.isKnown).sort((one, other) => one.isSilent - other.isSilent || other.total - one.total)[0] ?? {};
  const rows = report.rows.filter(row => row.from === viewer), skip = skipOf(place), end = skip + rows.length;
  const page = (skip, text) => link({ ...place, skip }, text);
  const empty = !viewer ? 'No node lists the members.' : total ? 'No members are left on this page.' : 'The group has no members.';
  return [el('div', { class: 'chips' }, link({ view: 'groups', node: place.node }, 'all groups'),
    skip > 0 && [page(0, 'First page'), page(Math.max(0, skip - MEMBERS_PAGE), 'Previous page')], end < total && page(end, 'Next page')),
  card('group', place.group, rows.length > 0 && `members ${count(skip + 1)} to ${count(end)} of ${count(total)}, as ${viewer} sees them`,
    listing([PID, { key: 'node', title: 'Node' }], { ...report, heads: report.heads.map(head => ({ ...head, isCut: false })) }, rows, empty))];
}

const groups = {
  title: 'Groups',
  isUsed: ({ services }) => services.some(row => isProgramService(row, GROUPS_SERVICE) && row.own + row.copied > 0),
  queries: place => place.group && !saved
    ? { members: { name: 'group_members', node: place.node, filter: [skipOf(place), place.scope ?? 'default', place.group].join('\t'), limit: MEMBERS_PAGE } }
    : { groups: groupsQuery(place), services: lagQuery(GROUPS_SERVICE) },
  draw: ({ members, groups, ...lag }, place) => members ? membersCard(members, place) : [groupsCard(groups, place), lagCard(lag, GROUPS_SERVICE, 'Scope')],
};

const caches = {
  title: 'Caches',
  isUsed: ({ services }) => services.some(row => isProgramService(row, CACHE_SERVICE)),
  queries: ({ node, q }) => ({ caches: { name: 'caches', node, filter: q, sort: 'bytes' }, services: lagQuery(CACHE_SERVICE) }),
  draw({ caches, ...lag }, place) {
    const rows = caches.rows.sort((one, other) => isInternal(one.cache) - isInternal(other.cache) || byName(one.cache, other.cache) || byName(one.from, other.from));
    const LIMITED = { hint: 'Counted only if the replica has a size limit' };
    const columns = [{ key: 'cache', title: 'Cache', long: true, show: row => link({ ...place, q: row.cache }, row.cache) }, NODE, counter('entries', 'Entries'), { key: 'bytes', title: 'Size', as: 'bytes' },
      counter('replicas', 'Other replicas'), counter('hits', 'Hits', LIMITED), counter('misses', 'Misses', LIMITED), counter('unsaved', 'Unsaved'), { key: 'file_bytes', title: 'File', as: 'bytes' }];
    return [card('caches', 'Caches', 'one row for each replica', listing(columns, caches, rows, 'No cache matches.'), note('To see the entries, use `cache keys CACHE` and `cache get CACHE KEY` in the shell.')),
      lagCard(lag, CACHE_SERVICE, 'Cache')];
  },
};
