// Elements, tables, and how values are written. Names and reasons are texts of strangers: they become text nodes only.

const SVG_TAGS = new Set(['svg', 'g', 'line', 'circle', 'rect', 'path', 'polyline', 'text', 'title']);
const CONTROLS = /[\u0000-\u001f\u007f-\u009f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/g;

/** A text in which nothing ends a line or turns the direction of what follows. */
const plain = text => String(text).replace(CONTROLS, one => `\\u{${one.codePointAt(0).toString(16)}}`);

/** Words in a script that is written from right to left. Unless they are isolated, a number that follows changes sides. */
const RIGHT_TO_LEFT = /([\u0590-\u08ff\ufb1d-\ufdff\ufe70-\ufefc]+(?: [\u0590-\u08ff\ufb1d-\ufdff\ufe70-\ufefc]+)*)/;
const isolated = text => text.split(RIGHT_TO_LEFT).map((part, index) => index % 2 ? Object.assign(document.createElement('bdi'), { textContent: part }) : part);

const isAbsent = value => value == null || value === false;

function el(tag, attributes, ...children) {
  const made = SVG_TAGS.has(tag) ? document.createElementNS('http://www.w3.org/2000/svg', tag) : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (name === 'style') Object.assign(made.style, value);
    else if (!isAbsent(value)) made.setAttribute(name, value);
  }
  for (const child of children.flat(3)) {
    if (child instanceof Node) made.append(child);
    else if (!isAbsent(child)) made.append(...SVG_TAGS.has(tag) ? [plain(child)] : isolated(plain(child)));
  }
  return made;
}

/** The address of a view. */
const href = place => '#' + new URLSearchParams(Object.entries(place).filter(([, value]) => value));
const link = (place, ...content) => el('a', { href: href(place) }, ...content);
const card = (id, title, hint, ...content) => el('section', { id }, el('h2', null, title, hint && el('small', null, hint)), ...content);
const note = text => el('p', { class: 'soft' }, text);

/** Each level has a sign, so that it is not told by its hue alone. */
const SIGNS = { good: '✓', soft: '•', warn: '!', bad: '✕' };
const mark = level => el('span', { class: `mark ${level}` }, SIGNS[level]);

const sum = (rows, column) => rows.reduce((total, row) => total + (row[column] ?? 0), 0);
const most = (rows, column) => rows.reduce((greatest, row) => Math.max(greatest, row[column] ?? 0), 0);
const descending = column => (one, other) => (other[column] ?? -1) - (one[column] ?? -1);
const containsIgnoringCase = (text, part) => String(text ?? '').toLowerCase().includes(part.toLowerCase());
const byName = (one, other) => String(one).localeCompare(other, 'en', { numeric: true });

function groupBy(rows, keyOf) {
  const groups = new Map();
  for (const row of rows) {
    const key = keyOf(row);
    if (!groups.has(key)) groups.set(key, []);
    groups.get(key).push(row);
  }
  return groups;
}

const COUNTS = new Intl.NumberFormat('en');
const count = number => COUNTS.format(Math.round(number));
const counted = (number, noun) => `${count(number)} ${noun}${number === 1 ? '' : 's'}`;
const digits = number => number.toFixed(number < 10 ? 1 : 0);

function bytes(number) {
  const step = Math.max(0, Math.min(4, Math.floor(Math.log2(number) / 10)));
  return step ? `${digits(number / 1024 ** step)} ${' KMGT'[step]}iB` : `${Math.round(number)} B`;
}

function span(ms) {
  const units = [[864e5, 'd'], [36e5, 'h'], [6e4, 'min'], [1e3, 's']];
  if (ms > 0 && ms < 0.1) return `${digits(1e3 * ms)} µs`;
  const [size, unit] = units.find(([size]) => ms >= (size > 1e3 ? 2 * size : size)) ?? [1, 'ms'];
  return `${digits(ms / size)} ${unit}`;
}

function clock(at, now) {
  const date = new Date(at), time = date.toLocaleTimeString('en-GB');
  return now - at > 12 * 36e5 ? `${date.toLocaleDateString('en-CA')} ${time}` : time;
}

/** The first three of some names, and how many more there are. */
const some = names => names.slice(0, 3).join(', ') + (names.length > 3 ? ` and ${names.length - 3} more` : '');

const FORMATS = { count, bytes, span, percent: share => `${digits(100 * share)} %`, flow: rate => `${bytes(rate)}/s` };

/**
 * A column has `key` and `title`; `as` names a format for numbers, `show` makes any content, `warn` is the value from which
 * on a cell stands out, `long` lets it wrap, and `sort` is the address that sorts by it.
 */
function table(columns, rows, empty = 'None.') {
  if (!rows.length) return note(empty);
  const head = ({ key, title = key, as, sort, isSorted, hint }) => el('th', { class: as && 'number', title: hint },
    sort ? el('a', { href: href(sort), 'aria-current': isSorted && 'true' }, title, isSorted && ' ↓') : title);
  const cell = (row, { key, as, show, warn, long }) => {
    const value = row[key], isHigh = value >= warn;
    const text = value === true ? 'yes' : value === false ? 'no' : value == null ? '–' : as ? FORMATS[as](value) : value;
    const classes = [as && 'number', long && 'long', isHigh ? 'warn' : !show && !value && 'soft'];
    return el('td', { class: classes.filter(Boolean).join(' '), 'data-key': key }, show ? show(row) : text);
  };
  return el('table', null, el('thead', null, el('tr', null, columns.map(head))),
    el('tbody', null, rows.map(row => el('tr', null, columns.map(column => cell(row, column))))));
}
