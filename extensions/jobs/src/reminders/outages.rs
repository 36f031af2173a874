//! A circuit breaker for each keyed actor type or singleton that no node runs. A call to it waits for its whole timeout, so its
//! reminders would otherwise occupy all slots.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// The names whose latest delivery found no host, each with whether a delivery is trying again.
#[derive(Debug, Default)]
pub(super) struct Outages(Mutex<BTreeMap<String, bool>>);

/// A delivery that is under way.
#[derive(Debug)]
pub(super) struct Admitted {
    outages: Arc<Outages>,
    name: String,
    is_trial: bool,
}

impl Outages {
    /// During an outage, admits one delivery at a time.
    pub(super) fn admit(self: &Arc<Self>, name: String) -> Option<Admitted> {
        let was_trying = self.0.lock().get_mut(&name).map(|it| std::mem::replace(it, true));
        let is_trial = was_trying.is_some();
        (was_trying != Some(true)).then(|| Admitted { outages: Arc::clone(self), name, is_trial })
    }
}

impl Admitted {
    pub(super) fn end(self, is_unavailable: bool) {
        let mut outages = self.outages.0.lock();
        if is_unavailable {
            outages.entry(self.name.clone()).or_default();
        } else {
            outages.remove(&self.name);
        }
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        if let Some(is_trying) = self.outages.0.lock().get_mut(&self.name).filter(|_| self.is_trial)
        {
            *is_trying = false;
        }
    }
}
