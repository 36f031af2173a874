// Texts from the server are inserted only as text nodes, never as HTML.

const SILENCE_MAX_MS = 6000;
const LISTED_MAX = 100;

const $ = (id) => document.getElementById(id);
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const auctionPath = () => `/auctions/${encodeURIComponent(location.hash.slice(1))}`;

// Each tab has its own account, so that you can bid against yourself.
const account = sessionStorage;
let screen = new AbortController();
let lot;
let pendingAuction;

function element(tag, ...children) {
  const made = document.createElement(tag);
  made.append(...children);
  return made;
}

function fill(id, rows) {
  const item = (cells) => element("li", ...cells.map((cell) => element("span", cell)));
  const items = rows.map(item);
  const shown = $(id).children;
  // Replacing a link between the press and the release of the mouse button would lose the click.
  if (items.length === shown.length && items.every((it, index) => it.isEqualNode(shown[index]))) return;
  $(id).replaceChildren(...items);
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

// Every write is safe to repeat, so retry while the node is unreachable or an actor is failing over.
async function post(path, body) {
  for (let attempt = 1; ; attempt++) {
    try {
      return await request(path, { body });
    } catch (error) {
      if (!(error instanceof TypeError || error.cause === 503) || attempt === 10) throw error;
      await sleep(1000);
    }
  }
}

function onSubmit(id, action) {
  const button = $(id).querySelector("button");
  $(id).onsubmit = async (event) => {
    event.preventDefault();
    if (button.disabled) return;
    button.disabled = true;
    $("problem").textContent = "";
    try {
      await action(Object.fromEntries(new FormData($(id))));
      $(id).reset();
    } catch (error) {
      $("problem").textContent = error instanceof TypeError ? "the node cannot be reached, and the request may have taken effect" : error.message;
    }
    button.disabled = false;
  };
}

onSubmit("sign-up", async (fields) => {
  const name = fields.name.trim();
  // The token is stored first, because a sign-up that fails may have created the account.
  const token = (account[`token of ${name}`] ??= crypto.getRandomValues(new Uint8Array(32)).join("-"));
  await post("/accounts", { name, email: fields.email, token });
  Object.assign(account, { name, token });
  show();
});

onSubmit("open", async ({ title, seconds }) => {
  const body = { title: title.trim(), seconds: Number(seconds) };
  // Only a repeat of the same request reuses an id, so status 409 means that an earlier attempt has opened this auction.
  if (JSON.stringify(pendingAuction?.body) !== JSON.stringify(body)) {
    pendingAuction = { body, id: await (await request("/new-id", {})).json() };
  }
  await post(`/auctions/${pendingAuction.id}`, body).catch((error) => {
    if (error.cause !== 409) throw error;
  });
  location.hash = pendingAuction.id;
  pendingAuction = undefined;
});

onSubmit("bid", ({ amount }) => post(`${auctionPath()}/bids`, { amount: Number(amount) }));

async function loadLobby(signal, onLoaded) {
  const load = async (path) => (await request(path, { signal })).json();
  const [auctions, mails] = await Promise.all([load("/auctions"), load("/mails")]);
  onLoaded();
  $("more").hidden = auctions.length < LISTED_MAX;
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
    onLoaded();
    // The other events are comments, which only show that the node is alive.
    events.filter((event) => event.startsWith("data:")).forEach((event) => showUpdate(JSON.parse(event.slice("data:".length))));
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
  $("problem").textContent = $("connection").textContent = "";
  $("user").textContent = account.token ? `${account.name} on ${location.host}` : "";
  $("sign-up").hidden = Boolean(account.token);
  $("lobby").hidden = !account.token || Boolean(location.hash);
  $("auction").hidden = true;
  const warn = (why) => signal.aborted || ($("connection").textContent = `${why}, so this page may be out of date; trying again`);
  let silence;
  const awaitNews = () => {
    clearTimeout(silence);
    silence = setTimeout(warn, SILENCE_MAX_MS, "the node does not answer");
  };
  const onLoaded = () => {
    $("connection").replaceChildren();
    awaitNews();
  };
  if (account.token) awaitNews();
  while (account.token && !signal.aborted) {
    try {
      await (location.hash ? followAuction : loadLobby)(signal, onLoaded);
    } catch (error) {
      clearTimeout(silence);
      warn(error instanceof TypeError ? "the node cannot be reached" : error.message);
    }
    await sleep(2000);
  }
}

addEventListener("hashchange", show);
addEventListener("pageshow", show);
// A page that the browser keeps for its Back button would otherwise stay among the watchers.
addEventListener("pagehide", () => screen.abort());
setInterval(showState, 250);
