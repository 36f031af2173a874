// The findings that the user has dismissed. They are kept in this browser, and a saved page has none.

/** How long a dismissal is remembered: longer than a finding lasts. */
const DISMISSED_FOR = 24 * 36e5;

/** For the id of each dismissed finding, the time of its dismissal. */
const dismissals = new Map(readDismissals());

function readDismissals() {
  try {
    return saved ? [] : JSON.parse(localStorage.getItem('dismissals') ?? '[]').filter(([, at]) => now() - at < DISMISSED_FOR);
  } catch {
    return [];
  }
}

function setDismissed(ids, isDismissed) {
  ids.forEach(id => isDismissed ? dismissals.set(id, now()) : dismissals.delete(id));
  try {
    localStorage.setItem('dismissals', JSON.stringify([...dismissals]));
  } catch { /* Without storage, a dismissal lasts until the page is loaded again. */ }
}

/** The link that dismisses some findings, or restores them. `main.js` handles its clicks. */
const dismissLink = (ids, isDismissed) => !saved && el('a', { href: '#', class: 'action', [isDismissed ? 'data-restore' : 'data-dismiss']: JSON.stringify(ids) }, isDismissed ? 'Restore' : 'Dismiss');
