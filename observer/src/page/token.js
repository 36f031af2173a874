// The token: where it comes from, and why it is refused. It is stored only for this browser tab, and never on disk for
// later visits. A new tab gets it from the open tabs of the same observer.

class Refused extends Error {}

/** `isAccepted` is whether the observer has ever accepted the token, and `isRefused` whether it has refused it since. */
let access = { token: '', isAccepted: false, isRefused: false };
try {
  access = JSON.parse(sessionStorage.getItem('access')) ?? access;
} catch { /* Without storage, the token lasts until the page is loaded again. */ }

const otherTabs = location.protocol === 'file:' ? null : new BroadcastChannel('token');

function setAccess(changes) {
  Object.assign(access, changes);
  try {
    sessionStorage.setItem('access', JSON.stringify(access));
  } catch { /* As above. */ }
}

function setToken(token) {
  if (token !== access.token) setAccess({ token, isAccepted: false, isRefused: false });
}

/** Answers the tabs that ask for the token, and calls `onReceived` when another tab has replaced a missing or refused one. */
function shareToken(onReceived) {
  otherTabs?.addEventListener('message', ({ data: { token } }) => {
    if (!token) {
      if (access.isAccepted && !access.isRefused) otherTabs.postMessage({ token: access.token });
    } else if (token !== access.token && (!access.token || access.isRefused)) {
      setToken(token);
      onReceived();
    }
  });
}

const NEW_LINK = 'Open the link that the program has printed, which ends in #token=….';

/** Returns the header for a request, or throws if the token cannot be sent. */
function authorization() {
  if (!access.token) {
    otherTabs?.postMessage({});
    throw new Refused(`This page needs a token. ${NEW_LINK}`);
  }
  const [stray] = access.token.match(/[^!-~]/u) ?? [];
  if (stray) {
    const code = stray.codePointAt(0).toString(16).toUpperCase().padStart(4, '0');
    throw new Refused(`The token contains a stray character, U+${code}. A token has only ASCII characters, and no spaces. ${NEW_LINK}`);
  }
  return `Bearer ${access.token}`;
}

function noteAccepted() {
  if (access.isAccepted && !access.isRefused) return;
  setAccess({ isAccepted: true, isRefused: false });
  otherTabs?.postMessage({ token: access.token });
}

/** Records that the observer has refused the token, and returns the error with the likely cause. */
function refusal() {
  setAccess({ isRefused: true });
  // A random token has 32 hexadecimal digits.
  const stray = /^\W*[0-9a-f]{32}\W*$/.test(access.token) && access.token.replace(/\w/g, '');
  const cause = access.isAccepted ? 'The observer has restarted, and has a new token.'
    : stray ? `The token has stray characters around it: ${stray}`
    : 'The token is missing or wrong. It may be incomplete, or from before a restart of the node.';
  return new Refused(`${cause} ${NEW_LINK}`);
}
