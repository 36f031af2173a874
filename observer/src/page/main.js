// The place in the address, polling, and the saved file.

const VIEWS = new Map(Object.entries({ cluster, actors, keyed, durable, supervision, names, groups, caches, tables, jobs, memory, losses, sessions, events, more }));

const POLL_MS = 2000;
/** Data that is older than this gets a note while the page waits for the next. A poll of a cluster with a silent node takes less. */
const STALE_AFTER_MS = 7000;
const SERVICES = { name: 'services', limit: ROWS_MAX };
/** Nodes that are offered side by side; more are a list. */
const CHIPS_MAX = 10;

/** The page before anything is drawn. */
const blank = `<!doctype html>${document.documentElement.outerHTML}`;
const [main, notice, paused, tabs, source, search] = ['main', 'notice', 'paused', 'tabs', 'source', 'text'].map(id => document.getElementById(id));
let generation = 0, timer, isPressed = false;
/** The address and the time of the data in `main`. */
let drawn = {};

/** The views whose tabs are hidden. A tab that has appeared stays, so that it does not flicker with a group or a silent node. */
const unused = new Set([...VIEWS.values()].filter(view => view.isUsed));

/** Removes the views whose part a node uses from `unused`, and shows their tabs. */
async function discoverViews() {
  if (!unused.size) return;
  const [{ known }, { rows: services }] = await Promise.all([ask({ name: '?' }), ask(SERVICES)]);
  const used = [...unused].filter(view => view.isUsed({ known, services }));
  used.forEach(view => unused.delete(view));
  if (used.length) drawTabs(readPlace());
}

function drawTabs(place) {
  const shown = [...VIEWS].filter(([name, view]) => name === place.view || !unused.has(view));
  tabs.replaceChildren(...shown.map(([name, { title }]) => el('a', { href: href({ view: name, node: place.node }), 'aria-current': name === place.view && 'page' }, title)));
}

/** The place in the address. A token is taken out of it, so that a link can be passed on. */
function readPlace() {
  const { token, ...place } = Object.fromEntries(new URLSearchParams(location.hash.slice(1)));
  if (token != null) history.replaceState(null, '', href(place));
  if (token?.trim()) setToken(token.trim());
  return { ...place, view: VIEWS.has(place.view) ? place.view : 'cluster' };
}

function chooser(nodes, place) {
  const chip = (text, to, isCurrent) => el('a', { href: href({ ...place, ...to }), 'aria-current': isCurrent && 'true' }, text);
  const isFew = nodes.length <= CHIPS_MAX, list = el('select', { 'aria-label': 'Node' }, ['', ...nodes].map(node => el('option', { value: node, selected: node === place.node && '' }, node || 'choose a node')));
  list.addEventListener('change', () => { location.hash = href({ ...place, node: list.value }); });
  return el('div', { class: 'chips' }, chip('all nodes', { node: '' }, !place.node), isFew ? nodes.map(node => chip(node, { node }, node === place.node)) : list,
    place.node && !nodes.includes(place.node) && el('span', { class: 'warn' }, ` ${place.node} is not connected. `), place.q && chip(`${place.q} ✕`, { q: '' }, true));
}

/** The nodes that a search has found. The tabs Sessions and Events search for nodes by themselves. */
function foundNodes(nodes, { view, q }) {
  const found = q && !['sessions', 'events'].includes(view) ? nodes.filter(node => containsIgnoringCase(node, q)) : [];
  return found.length > 0 && el('p', { id: 'found', class: 'chips' }, 'Nodes that match: ', found.map(node => link({ view: view === 'names' ? 'actors' : view, node }, node)));
}

/** A node that is gone has no rows in any table, so each tab names it. */
function missingNodes(ends) {
  const lost = lostSessions(ends).map(event => event.about).filter(name => !ends.nodes.includes(name));
  const hasLeft = name => isDeparture(withTime(ends.rows).find(event => isOfSession(event) && event.about === name));
  const unreached = Object.keys(ends.unreached).filter(name => !hasLeft(name) && !dismissals.has(idOfNode(name)));
  const names = [...new Set([...lost, ...unreached])].sort(byName);
  return names.length > 0 && el('p', { id: 'missing', class: 'warn' }, mark('warn'), `The rows of ${some(names)} are missing, because the observer cannot reach ${names.length > 1 ? 'them' : 'it'}. `, link({}, 'See the findings'));
}

/** Returns why the view must not be replaced at present: the user is clicking, choosing or copying in it. */
function whyPaused() {
  const selection = getSelection();
  if (!selection.isCollapsed && selection.containsNode(main, true)) return 'text is selected. Click elsewhere to resume';
  if (document.activeElement.tagName === 'SELECT') return 'the list of nodes has the focus. Click elsewhere to resume';
  return isPressed && 'a button of the mouse is held';
}

function draw(reports, place) {
  const view = VIEWS.get(place.view), { observer, nodes } = reports.ends;
  const above = place.view === 'cluster' ? [] : [chooser(nodes, place), missingNodes(reports.ends), foundNodes(nodes, place)];
  show([...above, ...view.draw(reports, place)]);
  drawn = { address: href(place), at: now() };
  document.title = plain(`${view.title} · ${observer} · Starlings`);
  source.textContent = plain(saved ? `Saved from ${observer} at ${new Date(saved.at).toLocaleString('en-GB')}` : `Seen from ${observer} at ${clock(now(), now())}`);
}

async function refresh(isNew) {
  clearTimeout(timer);
  const mine = ++generation, place = readPlace(), isMoved = drawn.address !== href(place);
  if (isNew) {
    drawTabs(place);
    search.value = place.q ?? '';
  }
  if (document.hidden) return;
  if (drawn.at && !saved && notice.hidden && paused.hidden) timer = setTimeout(tellAge, drawn.at + STALE_AFTER_MS - now(), 'The page is waiting for the observer.');
  try {
    const queries = { ends: SESSION_EVENTS, ...VIEWS.get(place.view).queries(place) };
    const [reports] = await Promise.all([Promise.all(Object.entries(queries).map(async ([name, query]) => [name, await ask(query)])), discoverViews()]);
    if (mine !== generation) return;
    const why = !isNew && !isMoved && whyPaused();
    if (!why) draw(Object.fromEntries(reports), place);
    tell(null);
    if (why) tellAge(`Updates are paused while ${why}.`);
    forgetOld();
  } catch (error) {
    if (mine !== generation) return;
    // The rows of another tab or search would look like those of this one.
    if (isMoved) {
      show([]);
      drawn = {};
    }
    tell(error instanceof Refused ? error.message : `The page cannot show the reports, so this data is out of date. (${error.message})`);
  }
  clearTimeout(timer);
  if (!saved) timer = setTimeout(refresh, POLL_MS);
}

function tellAge(why) {
  Object.assign(paused, { hidden: false, textContent: `This data is from ${clock(drawn.at, now())}. ${why}` });
}

/** Replaces the view, and keeps the focus of the keyboard and how far tables are scrolled. */
function show(parts) {
  const focused = main.contains(document.activeElement) && document.activeElement.getAttribute('href');
  const scrolled = [...main.children].filter(part => part.scrollLeft).map(part => [part.id, part.scrollLeft]);
  main.replaceChildren(...parts.filter(Boolean));
  scrolled.forEach(([id, left]) => document.getElementById(id)?.scrollTo(left, 0));
  if (focused) [...main.querySelectorAll('a')].find(one => one.getAttribute('href') === focused)?.focus({ preventScroll: true });
}

function tell(trouble) {
  Object.assign(notice, { hidden: !trouble, textContent: trouble ?? '' });
  paused.hidden = true;
  main.classList.toggle('stale', !!trouble);
}

/** The same page with the reports of all views in it, and without the token. */
async function asFile() {
  const orders = MAILBOX.map(column => actors.queries({ sort: column.key }).actors);
  const ofViews = new Set([SERVICES, ...[...VIEWS.values()].flatMap(view => Object.values(view.queries({})))]);
  // The file cannot ask for more rows when it is searched.
  const queries = [...[...ofViews].map(query => ({ ...query, limit: ROWS_MAX })), ...orders];
  const others = [...(await ask({ name: '?' })).known].filter(name => !queries.some(query => query.name === name)).map(name => ({ name, limit: ROWS_MAX }));
  const reports = [];
  // In turn: a node makes few reports at once.
  for (const query of [...queries, ...others]) reports.push([query, await fetchReport(query)]);
  const data = JSON.stringify({ at: Date.now(), reports, histories: [...histories], counters: [...counters] });
  return blank.replace('application/json">null', () => `application/json">${data.replaceAll('<', '\\u003c')}`);
}

async function save(event) {
  event.preventDefault();
  try {
    const file = URL.createObjectURL(new Blob([await asFile()], { type: 'text/html' }));
    el('a', { href: file, download: `starlings-${new Date().toISOString().slice(0, 19).replaceAll(':', '')}.html` }).click();
    setTimeout(() => URL.revokeObjectURL(file), 6e4);
  } catch (error) {
    tell(`The page could not be saved. (${error.message})`);
  }
}

document.getElementById('search').addEventListener('submit', event => {
  event.preventDefault();
  const place = readPlace(), filters = ['actors', 'keyed', 'durable', 'names', 'groups', 'caches', 'jobs', 'losses', 'sessions', 'events', 'more'].includes(place.view);
  location.hash = href({ ...filters ? place : { view: 'names' }, group: '', scope: '', skip: '', q: search.value.trim() });
});
main.addEventListener('click', event => {
  const { dismiss, restore } = event.target.dataset ?? {};
  if (!dismiss && !restore) return;
  event.preventDefault();
  setDismissed(JSON.parse(dismiss ?? restore), !!dismiss);
  refresh(true);
});
Object.assign(document.getElementById('save'), { hidden: !!saved, onclick: save });
for (const [name, is] of [['pointerdown', true], ['pointerup', false], ['pointercancel', false], ['contextmenu', false]]) addEventListener(name, () => { isPressed = is; });
addEventListener('hashchange', () => refresh(true));
document.addEventListener('visibilitychange', () => refresh(drawn.address !== href(readPlace())));
shareToken(() => refresh(true));
refresh(true);
