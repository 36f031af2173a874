// The ring and the matrix of nodes, time lanes of events, and sparklines. Actors are never drawn: there are too many.

/** Most nodes on a ring; the lines of more hide each other. */
const RING_MAX = 12;
/** Most nodes with a time lane of their own. */
const LANES_MAX = 8;

const short = (name, length) => name.length > length ? `${name.slice(0, length - 1)}…` : name;
const picture = (kind, box, label, ...content) => el('svg', { class: `picture ${kind}`, viewBox: box, role: 'img', 'aria-label': label }, ...content);

/** A link in a picture. */
function svgLink(place, ...content) {
  const made = document.createElementNS('http://www.w3.org/2000/svg', 'a');
  made.setAttribute('href', href(place));
  made.append(...content);
  return made;
}

function ring({ nodes, links, cuts }) {
  const all = [...nodes.values()].sort((one, other) => byName(one.name, other.name)), isFew = all.length <= 6;
  const angle = place => 2 * Math.PI * place / all.length - (all.length === 2 ? Math.PI : Math.PI / 2);
  const radius = all.length > 1 ? 112 : 0, lower = all.length === 3 ? 24 : 0;
  const at = new Map(all.map((node, place) => [node.name, [radius * Math.cos(angle(place)), lower + radius * Math.sin(angle(place))]]));
  const cut = new Set(cuts.map(event => pairOf(event.from, event.about)));
  const lines = all.flatMap(({ name: one }, place) => all.slice(0, place).map(({ name: other }) => {
    const pairs = [pairOf(one, other), pairOf(other, one)], ways = pairs.map(pair => links.get(pair)).filter(Boolean);
    const isCut = pairs.some(pair => cut.has(pair)), flow = sum(ways, 'out');
    if (!isCut && !ways.length) return null;
    const [[x1, y1], [x2, y2]] = [at.get(one), at.get(other)], isFull = ways.some(isBackedUp), via = ways.find(way => way.via)?.via;
    const width = isCut ? 2.5 : Math.min(isFew ? 8 : 4, 1.2 + Math.log10(1 + flow / 2e3) * (isFew ? 1.8 : 0.9));
    return el('line', { x1, y1, x2, y2, 'stroke-width': width, class: isCut ? 'bad' : [isFull && 'warn', via && 'detour'].filter(Boolean).join(' ') || null },
      el('title', null, `${one} – ${other}: ${isCut ? 'no session' : FORMATS.flow(flow)}${isFull ? ', backed up' : ''}${via ? `, on a detour through ${via}` : ''}`));
  }));
  const points = all.map((node, place) => {
    const [x, y] = at.get(node.name), side = isFew || Math.abs(x) < 20 ? 0 : Math.sign(x), isBelow = Math.sin(angle(place)) > -0.1;
    const [left, top] = side ? [x + 22 * side, y - 1] : [x, y + (isBelow ? 34 : -39)];
    const label = (text, down, kind) => el('text', { x: left, y: top + down, class: kind, 'text-anchor': ['end', 'middle', 'start'][side + 1] }, text);
    return svgLink({ view: node.isGone ? 'events' : 'actors', [node.isGone ? 'q' : 'node']: node.name }, el('g', { class: node.level }, el('title', null, node.name),
      el('circle', { cx: x, cy: y, r: 15, class: node.isGone && 'gone' }), el('text', { x, y: y + 5, class: 'sign', 'text-anchor': 'middle' }, SIGNS[node.level]),
      label(short(node.name, side ? 14 : all.length > 3 ? 22 : 24), 0), label(node.state, 16, 'soft')));
  });
  return picture('ring', '-250 -168 500 336', 'The nodes and their sessions', lines, points);
}

/** One row and one column for each node. Nodes that lack the same peers stand together, so a partition shows as blocks. */
function matrix({ nodes, links, cuts }) {
  const cut = new Set(cuts.flatMap(event => [pairOf(event.from, event.about), pairOf(event.about, event.from)]));
  const names = [...nodes.keys()].sort(byName);
  const lacks = new Map(names.map(one => [one, names.map(other => +cut.has(pairOf(one, other))).join('')]));
  names.sort((one, other) => lacks.get(one).localeCompare(lacks.get(other)));
  const size = 400 / names.length, side = size * 0.86, paths = { up: '', detour: '', warn: '', bad: '' };
  names.forEach((one, row) => names.forEach((other, column) => {
    const session = links.get(pairOf(one, other)) ?? links.get(pairOf(other, one)), corner = `M${(column * size).toFixed(1)} ${(row * size).toFixed(1)}`;
    if (cut.has(pairOf(one, other))) paths.bad += `${corner}h${side}l${-side / 2} ${side}z`;
    else if (session?.via) paths[isBackedUp(session) ? 'warn' : 'detour'] += `${corner}m${side / 2} 0l${side / 2} ${side / 2}l${-side / 2} ${side / 2}l${-side / 2} ${-side / 2}z`;
    else if (session) paths[isBackedUp(session) ? 'warn' : 'up'] += `${corner}h${side}v${side}h${-side}z`;
  }));
  const step = Math.ceil(15 / size);
  const labels = names.map((name, row) => row % step === 0 && el('text', { x: -8, y: row * size + Math.max(8, size / 2 + 3), class: 'soft', 'text-anchor': 'end' }, short(name, 16)));
  return picture('matrix', '-112 -4 516 408', 'Which pairs of nodes have a session', el('rect', { width: 400, height: 400 }),
    Object.entries(paths).map(([kind, d]) => el('path', { d, class: kind })), labels);
}

function levelOf({ topic, kind }) {
  if (['Up', 'Leader'].includes(kind)) return 'good';
  if (['Shutdown', 'Forgotten', 'Voters', 'Restarted', 'Taken', 'Moved'].includes(kind) || topic === 'internal') return 'soft';
  return ['sessions', 'tables', 'errors'].includes(topic) || kind === 'GaveUp' ? 'bad' : 'warn';
}

/** A crash loop is a dotted line, a partition a column. */
function lanes(names, events) {
  const age = now() - (events.at(-1)?.at ?? now()), length = [6e4, NEWS_FOR].find(length => age < length) ?? MISSED_FOR;
  const isOwn = names.length <= LANES_MAX, rows = isOwn ? names : ['sessions', 'failures', 'children', 'names', 'tables'];
  const x = at => 1290 - 1130 * (now() - at) / length, bottom = 24 * rows.length;
  const shapes = { good: 'm-4 0a4 4 0 1 0 8 0a4 4 0 1 0-8 0', soft: 'm-1-4h2v8h-2z', warn: 'm0-5l5 5-5 5-5-5z', bad: 'm-6-6h12l-6 12z' };
  const marks = new Map();
  for (const level of Object.keys(shapes)) {
    for (const event of events.filter(event => levelOf(event) === level && now() - event.at <= length)) {
      const row = rows.indexOf(isOwn ? event.from : event.topic), left = Math.round(x(event.at) / 4) * 4;
      if (row >= 0) marks.set(`${row} ${left} ${level}`, [row, left, level, event]);
    }
  }
  const ticks = [0, 1, 2, 3, 4].map(step => now() - length * step / 4).map((at, step) =>
    el('text', { x: x(at), y: bottom + 14, class: 'soft', 'text-anchor': step ? 'middle' : 'end' }, clock(at, now())));
  return picture('lanes', `0 0 1300 ${bottom + 20}`, 'Events over time', ticks,
    rows.map((name, row) => [el('text', { x: 0, y: 24 * row + 16 }, short(name, 22)), el('line', { x1: 160, x2: 1290, y1: 24 * row + 12, y2: 24 * row + 12 })]),
    [...marks.values()].map(([row, left, level, event]) => el('path', { d: `M${left} ${24 * row + 12}${shapes[level]}`, class: level },
      el('title', null, `${clock(event.at, now())} ${event.from}: ${event.kind} ${event.about ?? ''} ${event.why ?? ''}`))));
}

function sparkline(values = []) {
  const top = Math.max(100, ...values), step = 96 / Math.max(4, values.length - 1);
  const points = values.map((value, place) => `${96 - step * (values.length - 1 - place)},${17 - 15 * value / top}`);
  return el('svg', { class: 'spark', viewBox: '0 0 96 18', 'aria-hidden': 'true' }, el('polyline', { points: points.join(' ') }));
}
