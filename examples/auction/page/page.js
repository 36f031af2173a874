// Texts from the server are inserted only as text nodes, never as HTML.

const $ = (id) => document.getElementById(id);
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const auctionPath = () => `/auctions/${encodeURIComponent(location.hash.slice(1))}`;

// Each tab has its own account, so that you can bid against yourself.
const account = sessionStorage;
let screen = new AbortController();
let lot;

function element(tag, ...children) {
  const made = document.createElement(tag);
  made.append(...children);
  return made;
}

function fill(id, rows) {
  const item = (cells) => element("li", ...cells.map((cell) => element("span", cell)));
  $(id).replaceChildren(...rows.map(item));
}

async function request(path, { body, signal }) {
  const headers = { authorization: `Bearer ${account.token}`, "content-type": "application/json" };
  const response = await fetch(path, { method: body ? "POST" : "GET", headers, body: JSON.stringify(body), signal });
  if (response.status === 401) {
    account.clear();
    show();
  }
  if (!response.ok) throw new Error(await response.text(), { cause: response.status });
  return response;
}

function onSubmit(id, action) {
  $(id).onsubmit = async (event) => {
    event.preventDefault();
    $("problem").textContent = "";
    try {
      await action(Object.fromEntries(new FormData($(id))));
      $(id).reset();
    } catch (error) {
      $("problem").textContent = error.message;
    }
  };
}

onSubmit("sign-up", async ({ name, email }) => {
  account.token = await (await request("/accounts", { body: { name: name.trim(), email } })).json();
  account.name = name.trim();
  show();
});

onSubmit("open", async ({ title, seconds }) => {
  // The server lists auctions by id, so an id that falls with time puts the newest first.
  const id = (2 ** 45 - Date.now()).toString(36);
  await request(`/auctions/${id}`, { body: { title: title.trim(), seconds: Number(seconds) } });
  location.hash = id;
});

onSubmit("bid", async ({ amount }) => {
  const path = `${auctionPath()}/bids`;
  for (let attempt = 1; ; attempt++) {
    try {
      return await request(path, { body: { amount: Number(amount) } });
    } catch (error) {
      // The auction may be failing over to another node. It is safe to repeat a bid.
      if (error.cause !== 503 || attempt === 10) throw error;
      await sleep(1000);
    }
  }
});

async function loadLobby(signal, onLoaded) {
  const load = async (path) => (await request(path, { signal })).json();
  const [auctions, mails] = await Promise.all([load("/auctions"), load("/mails")]);
  onLoaded();
  fill("auctions", auctions.map(([id, { title, bids, is_closed }]) => [
    Object.assign(element("a", title), { href: `#${id}` }),
    (bids.length ? `€${bids[0].amount}` : "no bids") + (is_closed ? ", closed" : ""),
  ]));
  fill("mails", mails.map(({ text, to }) => [text, to]));
}

// Reads server-sent events with `fetch`, because an `EventSource` cannot send the token.
async function followAuction(signal, onLoaded) {
  const response = await request(`${auctionPath()}/feed`, { signal });
  onLoaded();
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = "", chunk; !(chunk = await reader.read()).done; ) {
    const events = (rest + chunk.value).split("\n\n");
    rest = events.pop();
    events.forEach((event) => showUpdate(JSON.parse(event.slice("data:".length))));
  }
}

function showUpdate({ view, watchers }) {
  if (view) {
    lot = view.lot;
    $("auction").hidden = false;
    $("bid").hidden = lot.is_closed;
    $("title").textContent = lot.title;
    $("node").textContent = `Runs on ${view.node}.`;
    fill("bids", lot.bids.map(({ bidder, amount }) => [bidder, `€${amount}`]));
    showState();
  } else {
    $("watching").textContent = `${watchers.count} watching`;
    fill("watchers", watchers.names.map((name) => [name]));
  }
}

function showState() {
  if (!lot) return;
  const seconds = Math.max(0, Math.ceil((lot.closes_at_ms - Date.now()) / 1000));
  const result = lot.bids.length ? `Sold to ${lot.bids[0].bidder}.` : "Closed without a bid.";
  $("state").textContent = lot.is_closed ? result : `Closes in ${seconds} s.`;
}

// Shows the screen that the account and the address ask for, and reloads or reconnects until the screen changes.
async function show() {
  screen.abort();
  const { signal } = (screen = new AbortController());
  $("problem").textContent = "";
  $("user").textContent = account.token ? `${account.name} on ${location.host}` : "";
  $("sign-up").hidden = Boolean(account.token);
  $("lobby").hidden = !account.token || Boolean(location.hash);
  $("auction").hidden = true;
  let failure;
  const onLoaded = () => $("problem").textContent === failure && $("problem").replaceChildren();
  while (account.token && !signal.aborted) {
    try {
      await (location.hash ? followAuction : loadLobby)(signal, onLoaded);
    } catch (error) {
      if (!signal.aborted) $("problem").textContent = failure = `${error.message}; trying again`;
    }
    await sleep(2000);
  }
}

addEventListener("hashchange", show);
addEventListener("pageshow", show);
// A page that the browser keeps for its Back button would otherwise stay among the watchers.
addEventListener("pagehide", () => screen.abort());
setInterval(showState, 250);
