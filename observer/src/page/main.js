// The place in the address, the token, polling, and the saved file.

const VIEWS = new Map(Object.entries({ cluster, actors, keyed, durable, supervision, names, groups, caches, tables, jobs, memory, losses, sessions, events, more }));

const POLL_MS = 2000;
const SERVICES = { name: 'services', limit: 500 };
/** Nodes that are offered side by side; more are a list. */
const CHIPS_MAX = 10;

/** The page before anything is drawn. */
const blank = `<!doctype html>${document.documentElement.outerHTML}`;
const [main, notice, tabs, source, search] = ['main', 'notice', 'tabs', 'source', 'text'].map(id => document.getElementById(id));
let token = '', generation = 0, timer, isPressed = false;

/** The views whose tabs are hidden. A tab that has appeared stays, so that it does not flicker with a group or a silent node. */
const unused = new Set([...VIEWS.values()].filter(view => view.isUsed));

/** Removes the views whose part a node uses from `unused`, and shows their tabs. */
async function discoverViews() {
  if (!unused.size) return;
  const [{ known }, { rows: services }] = await Promise.all([ask({ name: '?' }, token), ask(SERVICES, token)]);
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
  const { token: given, ...place } = Object.fromEntries(new URLSearchParams(location.hash.slice(1)));
  if (given != null) history.replaceState(null, '', href(place));
  token = given ?? token;
  try {
    if (token) sessionStorage.setItem('token', token);
    else token = sessionStorage.getItem('token') ?? '';
  } catch { /* Without storage, the token lasts until the page is loaded again. */ }
  return { ...place, view: VIEWS.has(place.view) ? place.view : 'cluster' };
}

function chooser(nodes, place) {
  const chip = (text, to, isCurrent) => el('a', { href: href({ ...place, ...to }), 'aria-current': isCurrent && 'true' }, text);
  const isFew = nodes.length <= CHIPS_MAX, list = el('select', { 'aria-label': 'Node' }, ['', ...nodes].map(node => el('option', { value: node, selected: node === place.node && '' }, node || 'choose a node')));
  list.addEventListener('change', () => { location.hash = href({ ...place, node: list.value }); });
  return el('div', { class: 'chips' }, chip('all nodes', { node: '' }, !place.node), isFew ? nodes.map(node => chip(node, { node }, node === place.node)) : list,
    place.node && !nodes.includes(place.node) && el('span', { class: 'warn' }, ` ${place.node} is not connected. `), place.q && chip(`${place.q} ✕`, { q: '' }, true));
}

async function refresh(isNew) {
  clearTimeout(timer);
  const mine = ++generation, place = readPlace(), view = VIEWS.get(place.view);
  if (isNew) {
    drawTabs(place);
    search.value = place.q ?? '';
  }
  if (document.hidden) return;
  try {
    const asked = Object.entries(view.queries(place)).map(async ([name, query]) => [name, await ask(query, token)]);
    const [reports] = await Promise.all([Promise.all(asked), discoverViews()]);
    if (mine !== generation) return;
    const { observer, nodes } = reports[0][1];
    // Not under the hand of somebody who clicks, chooses or copies.
    if (isNew || !(isPressed || document.activeElement.tagName === 'SELECT' || !getSelection().isCollapsed)) {
      show([place.view !== 'cluster' && chooser(nodes, place), ...view.draw(Object.fromEntries(reports), place)]);
      document.title = plain(`${view.title} · ${observer} · Starlings`);
      source.textContent = plain(saved ? `Saved from ${observer} at ${new Date(saved.at).toLocaleString('en-GB')}` : `Seen from ${observer} at ${clock(now(), now())}`);
    }
    tell(null);
    forgetOld();
  } catch (error) {
    if (mine !== generation) return;
    tell(error instanceof Refused ? error.message : `The observer does not answer, so this data is out of date. (${error.message})`);
  }
  if (!saved) timer = setTimeout(refresh, POLL_MS);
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
  main.classList.toggle('stale', !!trouble);
}

/** The same page with the reports of all views in it, and without the token. */
async function asFile() {
  const orders = MAILBOX.map(column => actors.queries({ sort: column.key }).actors);
  const queries = [SERVICES, ...[...VIEWS.values()].flatMap(view => Object.values(view.queries({}))), ...orders];
  const others = [...(await ask({ name: '?' }, token)).known].filter(name => !queries.some(query => query.name === name)).map(name => ({ name }));
  const reports = [];
  // In turn: a node makes few reports at once.
  for (const query of [...queries, ...others]) reports.push([query, await fetchReport(query, token)]);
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
document.addEventListener('visibilitychange', () => refresh(!main.children.length));
refresh(true);
