//! Reports actors of one node that wait for each other in a cycle, and long waits for room that lead to another node.
//!
//! An actor is listed here when it begins a [`Wait`], unless it is listed already. While any are listed, one task checks
//! them periodically, and unlists those that have no wait. A call therefore sets no timer for this module.
//!
//! A wait may belong to a future that the actor has polled and then stored. So a suspect wait is first woken, and is
//! reported only if it has been polled by the next check. Cycles are not broken.
//!
//! A supervisor starts its children outside of its own task, so a wait for such a start leads directly to the child.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::actor::cell::AnyCell;
use crate::diagnostics::activity::Activity;
use crate::diagnostics::awaiting::{Awaited, Callee, Wait};
use crate::diagnostics::problems::Problem;
use crate::error::SpawnError;
use crate::node::Node;
use crate::node::inspect::key_of;
use crate::ordered::OrdMap;
use crate::pid::AnyPid;
use crate::reason::ExitReason;
use crate::supervisor::is_supervisor;

const LOG_TARGET: &str = "starlings_runtime::life::deadlocks";

/// The time between two checks. A cycle is reported at its third check, well before a call's default timeout.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The time after which a wait for room is reported if its receiver is not an actor of this node.
const LONG_WAIT_TIME: Duration = Duration::from_secs(30);

/// The shortest time between two warnings about the same methods. A cycle of calls forms again after each timeout.
const LOG_INTERVAL: Duration = Duration::from_secs(300);

/// The most warnings in one [`LOG_INTERVAL`]. Further ones are only counted as problems.
const WARNINGS_MAX: usize = 32;

/// The most actors that one warning names.
const NAMED_ACTORS_MAX: usize = 16;

const CYCLE: &str = "deadlock: actors wait for each other in a cycle; replace one of the waits with a plain cast, or \
                     move it into `cx.task`";
const LONG_WAIT: &str = "an actor has waited 30 s for room to send a cast; the receiver is slow or has no instance, or \
                         actors on several nodes wait for each other (deadlock)";

/// The state of this module on one node.
#[derive(Default)]
struct Watch {
    /// The serials of the listed actors, or `None` while no task checks them.
    listed: Mutex<Option<Vec<u64>>>,
    /// When each subject was last logged.
    logged: Mutex<OrdMap<String, Instant>>,
}

/// An actor with those of its waits that an earlier check has seen too.
struct Waiter {
    cell: Arc<dyn AnyCell>,
    waits: Vec<Check>,
}

/// What one check has found out about a wait.
struct Check {
    wait: Arc<Wait>,
    /// Whether this is a long wait for room that no cycle on this node can explain.
    is_long: bool,
    /// Whether the wait was polled since the previous check.
    was_polled: bool,
}

/// An actor, and one of its waits.
type Step<'a> = (&'a dyn AnyCell, &'a Check);

/// Lists an actor whose [`Activity::add_waits`] has returned `true`.
#[cold]
pub(crate) fn watch(actor: &AnyPid) {
    let Some(node) = actor.home().owner() else { return };
    let watch = node.extension(Watch::default);
    let mut listed = watch.listed.lock();
    let is_first = listed.is_none();
    listed.get_or_insert_default().push(actor.serial());
    drop(listed);
    if is_first {
        let home = Arc::clone(actor.home());
        node.run(async move {
            loop {
                tokio::time::sleep(CHECK_INTERVAL).await;
                if !home.owner().is_some_and(|node| watch.check(&node)) {
                    return;
                }
            }
        });
    }
}

/// Adds to the error of a failed start the cycle in which its `init` was found, if any.
pub(crate) fn explain(actor: &dyn AnyCell, mut error: SpawnError) -> SpawnError {
    let Some(waits) = actor.activity().and_then(Activity::take_start_cycle) else { return error };
    let cycle = format!(
        "deadlock: `init` was part of a cycle of waits, one of which must become a cast or move out of `init`: {waits}"
    );

    if error == SpawnError::Timeout {
        return SpawnError::InitFailed(ExitReason::Error(cycle).bounded());
    }
    if let SpawnError::InitFailed(reason) = &mut error
        && let ExitReason::Error(text) | ExitReason::Panic(text) = reason
    {
        *text = format!("{text}; {cycle}");
        *reason = reason.clone().bounded();
    }
    error
}

impl Watch {
    /// Checks the listed actors. Returns `false` if none is left.
    fn check(&self, node: &Node) -> bool {
        let mut serials = self.listed.lock().replace(Vec::new()).unwrap_or_default();
        let mut waiters = OrdMap::new();
        serials.retain(|serial| {
            let Some(cell) = node.cell(*serial) else { return false };
            let Some(waits) = cell.activity().and_then(|it| it.waits_or_unlist()) else {
                return false;
            };
            let waits: Vec<_> = waits.into_iter().filter_map(|it| Check::of(node, it)).collect();
            if !waits.is_empty() {
                waiters.insert(*serial, Waiter { cell, waits });
            }
            true
        });
        for cycle in cycles(node, &waiters) {
            if let Some(waits) = self.on_suspect(node, &cycle, "WaitCycle", CYCLE) {
                for activity in cycle.iter().filter_map(|(actor, _)| actor.activity()) {
                    activity.note_cycle(&waits);
                }
            }
        }
        for Waiter { cell, waits } in waiters.values() {
            if let Some(check) = waits.iter().find(|check| check.is_long) {
                self.on_suspect(node, &[(&**cell, check)], "LongWaitForRoom", LONG_WAIT);
            }
        }
        let mut listed = self.listed.lock();
        serials.extend(listed.take().into_iter().flatten());
        *listed = Some(serials).filter(|serials| !serials.is_empty());
        listed.is_some()
    }

    /// Wakes the waits, and reports them if all were polled since the previous check. Returns the report's text.
    fn on_suspect(
        &self,
        node: &Node,
        steps: &[Step<'_>],
        kind: &'static str,
        what: &'static str,
    ) -> Option<String> {
        let checks = || steps.iter().map(|(_, check)| check);
        checks().for_each(|check| check.wait.wake());
        let (first, _) = steps.first().filter(|_| checks().all(|check| check.was_polled))?;
        let mut methods: Vec<_> = steps.iter().map(|(cell, _)| method_of(*cell)).collect();
        methods.sort_unstable();
        methods.dedup();
        let about = methods.join(", ");
        let waits = describe(node, steps);
        node.report_problem(
            Problem::error(kind, &about, &waits).of(first.core().pid()).described(what),
        );
        let new_count = checks().filter(|check| check.wait.note_reported()).count();
        if new_count > 0 && self.allows_warning(format!("{kind} {about}")) {
            let node = node.name();
            tracing::warn!(target: LOG_TARGET, %node, %waits, "{what}");
        }
        Some(waits)
    }

    fn allows_warning(&self, subject: String) -> bool {
        let now = Instant::now();
        let mut logged = self.logged.lock();
        logged.retain(|_, at| now < *at + LOG_INTERVAL);
        let is_allowed = logged.len() < WARNINGS_MAX && !logged.contains_key(&subject);
        logged.extend(is_allowed.then_some((subject, now)));
        is_allowed
    }
}

impl Check {
    /// Returns `None` at the first check of a wait.
    fn of(node: &Node, wait: Arc<Wait>) -> Option<Self> {
        let (earlier_count, was_polled) = wait.note_checked();
        let is_long = CHECK_INTERVAL * earlier_count >= LONG_WAIT_TIME
            && matches!(wait.awaited, Awaited::Room(_))
            && !matches!(&wait.callee, Callee::Local(it) if node.cell_of(it.core().pid()).is_some());
        (earlier_count > 0).then_some(Self { wait, is_long, was_polled })
    }
}

/// Returns cycles that share no actor, by a depth-first search.
fn cycles<'a>(node: &Node, waiters: &'a OrdMap<u64, Waiter>) -> Vec<Vec<Step<'a>>> {
    let keyed = |(serial, waiter): (&u64, &Waiter)| Some((key_of(&*waiter.cell)?, *serial));
    let by_key: OrdMap<_, _> = waiters.iter().filter_map(keyed).collect();
    let starting = starting_children(node, waiters);
    let own_serial = |pid: &AnyPid| pid.home().is_owned_by(node).then(|| pid.serial());
    let blocker_of = |wait: &Wait| {
        let serial = match &wait.callee {
            Callee::Local(cell) => own_serial(cell.core().pid()),
            // Until the child exists, the request waits for the supervisor's earlier starts.
            Callee::Child { supervisor, child } => own_serial(child.get().unwrap_or(supervisor)),
            Callee::Key(key) => {
                by_key.get(key).copied().or_else(|| own_serial(&node.whereis(key)?))
            }
            Callee::Remote(_) => None,
        }?;
        if let Some(child) = starting.get(&serial) {
            // A running supervisor answers other requests while a child starts.
            let asks_for_start =
                matches!(wait.awaited.method_name(node), Some("init" | "restart_child"));
            return (asks_for_start || is_starting(&*node.cell(serial)?)).then_some(*child);
        }
        depends_on(node, wait, &*waiters.get(&serial)?.cell).then_some(serial)
    };
    // The waits that are still to be followed. An actor is removed when it leaves the path.
    let mut unseen: OrdMap<_, _> =
        waiters.iter().map(|(serial, it)| (*serial, (&*it.cell, it.waits.iter()))).collect();
    let mut cycles = Vec::new();
    while let Some(mut at) = unseen.keys().next().copied() {
        let mut path: Vec<(u64, Step<'a>)> = Vec::new();
        let mut positions = OrdMap::new();
        loop {
            if let Some((cell, waits)) = unseen.get_mut(&at)
                && let Some((next, check)) = waits.find_map(|it| Some((blocker_of(&it.wait)?, it)))
            {
                positions.insert(at, path.len());
                path.push((at, (*cell, check)));
                at = next;
                match positions.get(&next).filter(|_| unseen.contains_key(&next)) {
                    Some(start) => {
                        let cycle = path.split_off(*start);
                        for (serial, _) in &cycle {
                            unseen.remove(serial);
                        }
                        cycles.push(cycle.into_iter().map(|(_, step)| step).collect());
                    }
                    None => continue,
                }
            }
            unseen.remove(&at);
            let Some((previous, _)) = path.pop() else { break };
            at = previous;
        }
    }
    cycles
}

/// Returns, for each supervisor, a waiter whose `init` it awaits, directly or through supervisors that are starting too.
fn starting_children(node: &Node, waiters: &OrdMap<u64, Waiter>) -> OrdMap<u64, u64> {
    let awaiting_supervisor = |child: &Arc<dyn AnyCell>| {
        let parent = child.core().parent().filter(|_| is_starting(&**child))?;
        node.cell_of(parent).filter(|parent| is_supervisor(parent.core()))
    };

    let mut children = OrdMap::new();
    for (serial, waiter) in waiters {
        for supervisor in
            std::iter::successors(awaiting_supervisor(&waiter.cell), awaiting_supervisor)
        {
            children.insert(supervisor.core().pid().serial(), *serial);
        }
    }
    children
}

fn is_starting(actor: &dyn AnyCell) -> bool {
    actor.activity().is_some_and(Activity::is_starting)
}

/// Whether the wait cannot end while `callee` stays in its handler. That is not so for a call whose handler has returned,
/// because a task, or an actor to which the call was forwarded, may answer it.
fn depends_on(node: &Node, wait: &Wait, callee: &dyn AnyCell) -> bool {
    let Awaited::Call { method, position } = wait.awaited else { return true };
    let fill = callee.fill();
    let running = callee.activity().and_then(|activity| activity.method());
    let is_in_method = running == method.name(node);
    match position {
        Some(ahead) => fill.handled <= ahead || fill.handled == ahead + 1 && is_in_method,
        None => {
            is_in_method
                || fill.len + fill.postponed > 0
                || matches!(running, Some("init" | "terminate"))
        }
    }
}

fn method_of(actor: &dyn AnyCell) -> String {
    let method = actor.activity().and_then(|activity| activity.method());
    format!("{}::{}", actor.core().type_name(), method.unwrap_or_default())
}

fn describe(node: &Node, steps: &[Step<'_>]) -> String {
    let describe = |(actor, Check { wait, .. }): &Step<'_>| {
        let callee = match &wait.callee {
            Callee::Local(cell) => cell.core().pid().to_string(),
            Callee::Remote(pid) => pid.to_string(),
            Callee::Key(key) => key.clone(),
            Callee::Child { supervisor, child } => child.get().unwrap_or(supervisor).to_string(),
        };
        let verb = match wait.awaited {
            Awaited::Call { .. } | Awaited::Spawn | Awaited::Exit => "awaits",
            Awaited::Room(_) => "waits for room for",
        };
        let method = wait.awaited.method_name(node).unwrap_or_default();
        format!("{} in {} {verb} `{method}` of {callee}", actor.core().pid(), method_of(*actor))
    };
    let mut parts: Vec<_> = steps.iter().take(NAMED_ACTORS_MAX).map(describe).collect();
    if steps.len() > NAMED_ACTORS_MAX {
        parts.push(format!("and {} more", steps.len() - NAMED_ACTORS_MAX));
    }
    parts.join("; ")
}
