// Users' text reaches the page only through `textContent`, so markup in it stays text.

const REPLACED = 4000, RECONNECT_MS = 1000, LINES_MAX = 200;
const $ = selector => document.querySelector(selector);
const element = (tag, properties) => Object.assign(document.createElement(tag), properties);
const status = text => $('#status').textContent = text;
const format = scores => Object.entries(scores).map(score => score.join(' ')).join(', ');
let socket, user;

function send(request) {
  if (socket?.readyState === WebSocket.OPEN) socket.send(JSON.stringify(request));
}

function log(textContent) {
  $('#log').prepend(element('li', { textContent }));
  $('#log').children[LINES_MAX]?.remove();
}

const handlers = {
  joined: ({ room, users, node }) => status(`${user} is one of ${users} in ${room}, on ${node}.`),
  said: ({ from, text }) => log(`${from}: ${text}`),
  whispered: ({ from, text }) => log(`${from} whispers: ${text}`),
  refused: ({ why }) => log(`Refused: ${why}`),
  started({ id, players }) {
    if (document.getElementById(id)) return;
    $('#matches').append(element('button', { id, textContent: `Tap! ${players.join(' against ')}`, onclick: () => send({ tap: { id } }) }));
  },
  scored({ id, scores }) {
    const button = document.getElementById(id);
    if (button) button.textContent = `Tap! ${format(scores)}`;
  },
  // A match can finish twice after a fault, so only its first result is shown.
  finished({ id, scores }) {
    const button = document.getElementById(id);
    if (button) log(`Result: ${format(scores)}`);
    button?.remove();
  },
};

/** Fetches the results that this page has missed while it was not connected. */
async function catchUp() {
  for (const { id } of [...$('#matches').children]) {
    const response = await fetch(`results/${id}`);
    if (response.ok) handlers.finished({ id, scores: await response.json() });
  }
}

function reconnect() {
  status('Reconnecting…');
  setTimeout(connect, RECONNECT_MS);
}

async function connect() {
  const path = `sessions/${sessionStorage.token}`, response = await fetch(path).catch(() => null);
  const isLoggedOut = response?.status === 401;
  [$('#login').hidden, $('main').hidden] = [!isLoggedOut, isLoggedOut];
  if (isLoggedOut) return status('Your session has ended.');
  if (!response?.ok) return reconnect();

  user = await response.text();
  socket = new WebSocket(new URL(`${path}/socket`, location).href.replace('http', 'ws'));
  socket.onopen = () => { $('#join').requestSubmit(); catchUp(); };
  socket.onmessage = ({ data }) => Object.entries(JSON.parse(data)).forEach(([kind, event]) => handlers[kind]?.(event));
  socket.onclose = ({ code }) => code === REPLACED ? status('You have logged in elsewhere.') : reconnect();
}

const onSubmit = (selector, act) => $(selector).onsubmit = event => {
  event.preventDefault();
  act(Object.fromEntries(new FormData(event.target)));
};

onSubmit('#login', async ({ user }) => {
  const response = await fetch('sessions', { method: 'POST', body: user }).catch(() => null);
  if (!response?.ok) return status(response?.status === 400 ? 'This name is too long.' : 'The lobby is unavailable: try again.');
  sessionStorage.token = await response.text();
  connect();
});
onSubmit('#join', join => send({ join }));
onSubmit('#play', play => send({ play }));
onSubmit('#say', ({ to, text }) => {
  send(to ? { whisper: { to, text } } : { say: { text } });
  $('input[name=text]').value = '';
});
if (sessionStorage.token) connect();
