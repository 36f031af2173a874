// Users' text reaches the page only as text nodes, so markup in it stays text.

const REPLACED = 4000, RECONNECT_MS = 1000, FETCH_TIMEOUT_MS = 10000, RESULT_POLLS_MAX = 60, LINES_MAX = 200;
const $ = selector => document.querySelector(selector);
const element = (tag, properties) => Object.assign(document.createElement(tag), properties);
const status = (...parts) => $('#status').replaceChildren(...parts);
const request = (path, options) => fetch(path, { signal: AbortSignal.timeout(FETCH_TIMEOUT_MS), ...options })
  .then(async response => ({ code: response.status, body: await response.text() })).catch(() => ({}));

/** A user's text, isolated so that its writing direction cannot reorder the rest of the line. */
const isolated = text => element('bdi', { textContent: text.replace(/[\p{Bidi_Control}\u2028\u2029]/gu, '\ufffd') });
const separated = (items, separator) => items.flatMap((item, index) => index ? [separator, item] : [item]).flat();
const format = scores => separated(Object.entries(scores).map(([player, score]) => [isolated(player), ` ${score}`]), ', ');

/** What must outlast a reload: the token, the last room that was joined, and the last event of each running match. */
let session = JSON.parse(sessionStorage.session ?? 'null');
const remember = () => sessionStorage.session = JSON.stringify(session);
/** The messages that the lobby has not acknowledged, each with its line in the log. */
const unconfirmed = [];
const finishedMatches = new Set();
let socket, user;

function log(...parts) {
  const line = element('li');
  line.append(...parts);
  $('#log').prepend(line);
  $('#log').children[LINES_MAX]?.remove();
  return line;
}

/** Returns whether the request was sent. If not, the log says so. */
function send(request) {
  const isOpen = socket?.readyState === WebSocket.OPEN;
  if (isOpen) socket.send(JSON.stringify(request));
  else log('Not sent: the page is not connected.');
  return isOpen;
}

function acknowledge(text) {
  const index = unconfirmed.findIndex(message => message.text === text);
  if (index >= 0) unconfirmed.splice(index, 1)[0].line.remove();
}

/** Shows a running match. Its `started` may have been missed, and a `scored` may come after its end. */
function showMatch(match, suffix = '') {
  const { id, players, scores } = match;
  if (finishedMatches.has(id)) return;
  session.matches[id] = match;
  remember();
  const button = document.getElementById(id) ?? $('#matches').appendChild(element('button', { id, onclick: () => send({ tap: { id } }) }));
  button.replaceChildren('Tap! ', ...scores ? [...format(scores), suffix] : separated(players.map(isolated), ' against '));
}

/** A match can finish twice after a fault, so only its first outcome is shown. */
function endMatch(id, ...outcome) {
  if (finishedMatches.has(id)) return;
  finishedMatches.add(id);
  delete session.matches[id];
  remember();
  document.getElementById(id)?.remove();
  log(...outcome);
}

const handlers = {
  joined({ room, users, node }) {
    session.room = room;
    remember();
    status(isolated(user), ` joined as one of ${users} in `, isolated(room), `, on ${node}.`);
  },
  said({ from, text }) {
    if (from === user) acknowledge(text);
    log(isolated(from), ': ', isolated(text));
  },
  whispered: ({ from, text }) => log(isolated(from), ' whispers: ', isolated(text)),
  sent({ to, text }) {
    acknowledge(text);
    log('To ', isolated(to), ': ', isolated(text));
  },
  offline({ to, text }) {
    acknowledge(text);
    log('Not sent, because ', isolated(to), ' is not online: ', isolated(text));
    $('input[name=text]').value ||= text;
  },
  refused: ({ why }) => log(`Refused: ${why}`),
  started: match => match.id in session.matches || showMatch(match),
  scored: showMatch,
  finished: ({ id, scores }) => endMatch(id, 'Result: ', ...format(scores)),
};

/** Polls for the result of a match, which the page may have missed while this socket was not open. */
async function catchUp(id, opened, polls = 1) {
  const { code, body } = await request(`results/${id}`);
  if (socket !== opened || finishedMatches.has(id)) return;
  if (code === 200) handlers.finished({ id, scores: JSON.parse(body) });
  else if (polls < RESULT_POLLS_MAX) setTimeout(catchUp, RECONNECT_MS, id, opened, polls + 1);
  else endMatch(id, 'The result of a match is not available.');
}

function onOpen() {
  send({ join: { room: session.room } });
  Object.keys(session.matches).forEach(id => catchUp(id, socket));
}

function onClose({ code }) {
  socket = undefined;
  for (const { text, line } of unconfirmed.splice(0)) line.replaceChildren('Possibly not sent: ', isolated(text));
  if (code === REPLACED) status('You have logged in elsewhere.');
  else reconnect();
}

function reconnect() {
  status('Reconnecting…');
  setTimeout(connect, RECONNECT_MS);
}

async function connect() {
  [$('#login').hidden, $('main').hidden] = [true, false];
  Object.values(session.matches).forEach(match => showMatch(match, ' (last known)'));
  const path = `sessions/${session.token}`, { code, body } = await request(path);
  if (code === 401) return logOut();
  if (code !== 200) return reconnect();

  user = body;
  socket = new WebSocket(new URL(`${path}/socket`, location).href.replace('http', 'ws'));
  socket.onopen = onOpen;
  socket.onmessage = ({ data }) => Object.entries(JSON.parse(data)).forEach(([kind, event]) => handlers[kind]?.(event));
  socket.onclose = onClose;
}

function logOut() {
  sessionStorage.removeItem('session');
  $('#matches').replaceChildren();
  [$('#login').hidden, $('main').hidden] = [false, true];
  status('Your session has ended.');
}

/** Handles a form, whose fields are trimmed. A form is not submitted again while its action runs. */
const onSubmit = (selector, act) => $(selector).onsubmit = async event => {
  event.preventDefault();
  const form = event.target, button = form.querySelector('button');
  for (const input of form.querySelectorAll('input')) input.value = input.value.trim();
  if (button.disabled || !form.reportValidity()) return;
  button.disabled = true;
  await act(Object.fromEntries(new FormData(form)));
  button.disabled = false;
};

onSubmit('#login', async ({ user }) => {
  const { code, body } = await request('sessions', { method: 'POST', body: user });
  if (code === 400) return status('A name must have 1 to 40 characters, and no control characters.');
  if (code !== 200) return status('The lobby is unavailable: try again.');
  session = { token: body, room: 'hall', matches: {} };
  remember();
  connect();
});
onSubmit('#join', join => send({ join }));
// The empty field keeps a double click from starting two matches.
onSubmit('#play', play => send({ play }) && $('#play').reset());
onSubmit('#say', ({ to, text }) => {
  if (!send(to ? { whisper: { to, text } } : { say: { text } })) return;
  unconfirmed.push({ text, line: log('Sending: ', isolated(text)) });
  $('input[name=text]').value = '';
});

if (session) {
  $('input[name=room]').value = session.room;
  status('Connecting…');
  connect();
}
