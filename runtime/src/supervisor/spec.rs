//! The specification of a supervisor.

use std::time::Duration;

use super::Supervisor;
use super::child::ChildSpec;
use crate::error::SpawnError;
use crate::node::Node;
use crate::pid::Pid;
use crate::proto::supervision::{AutoShutdown, Intensity, Rules, Shutdown, SpecError, Strategy};
use crate::scheduling::BoxFuture;
use crate::spawn::default_timeout;

/// Describes a supervisor that has not been started yet: its strategy, restart intensity and children.
///
/// Children start in order and stop in reverse order, each within its own shutdown time. The children of a dynamic
/// supervisor stop concurrently. Modelled on OTP's `supervisor`.
#[derive(Debug, Clone)]
pub struct SupervisorSpec {
    pub(super) name: Option<String>,
    pub(super) rules: Rules,
    pub(super) children: Vec<ChildSpec>,
    /// Whether the supervisor's owner has a handler for [`ChildExited`](super::ChildExited).
    pub(super) reports_ends: bool,
}

impl SupervisorSpec {
    /// Creates a supervisor that restarts only the child that exited.
    #[must_use]
    pub fn one_for_one() -> Self {
        Self::of(Strategy::OneForOne)
    }

    /// Creates a supervisor that restarts all children when one needs a restart. It stops the others in reverse order, and
    /// then starts all of them in order.
    #[must_use]
    pub fn one_for_all() -> Self {
        Self::of(Strategy::OneForAll)
    }

    /// Like [`SupervisorSpec::one_for_all`], but restarts only the child that exited and the children after it.
    #[must_use]
    pub fn rest_for_one() -> Self {
        Self::of(Strategy::RestForOne)
    }

    /// Creates a supervisor whose children are added at run time. They have no ids, and are identified by their pids.
    ///
    /// It restarts only the child that exited, forgets children that are not restarted, and stops all its children
    /// concurrently. It suits large numbers of children: starting or stopping one takes at most logarithmic time.
    /// Modelled on OTP's `simple_one_for_one` and Elixir's `DynamicSupervisor`.
    #[must_use]
    pub fn dynamic() -> Self {
        Self::of(Strategy::Dynamic)
    }

    fn of(strategy: Strategy) -> Self {
        let intensity = Intensity::default();
        let auto_shutdown = AutoShutdown::default();
        let rules = Rules {
            strategy,
            intensity,
            has_explicit_intensity: false,
            backs_off: false,
            is_restart: false,
            is_owned: false,
            auto_shutdown,
            children_max: None,
        };
        Self { name: None, rules, children: Vec::new(), reports_ends: false }
    }

    /// Makes the supervisor give up, and exit with `Shutdown`, after more than `restarts` restarts within `period`.
    ///
    /// The default is 3 restarts within 5 s. `period` must be greater than zero. With 0 restarts, the supervisor gives up
    /// at the first failure that needs one. The runner's top supervisor gives up only if you set this, and otherwise backs off.
    ///
    /// The loss or lack of a node, and a taken cluster name, never count: the child is *pending*, and is retried. The
    /// default limit also ignores every restart of a child with a backoff or a limit of attempts, and the failed
    /// restarts of a child with a placement or a cluster name. A limit that you set counts those too, so that a lasting outage escalates.
    #[must_use]
    pub fn intensity(mut self, restarts: usize, period: Duration) -> Self {
        self.rules.set_intensity(Intensity { restarts, period });
        self
    }

    /// Makes the supervisor delay its restarts beyond the default intensity, instead of giving up. For the runner.
    #[must_use]
    pub(crate) fn backing_off(mut self) -> Self {
        self.rules.backs_off = true;
        self
    }

    /// Makes the supervisor exit with `Shutdown` when one or all of its significant children have exited, as `when`
    /// says. By default, it does not.
    #[must_use]
    pub fn auto_shutdown(mut self, when: AutoShutdown) -> Self {
        self.rules.auto_shutdown = when;
        self
    }

    /// Limits the number of children: more are refused with `MaxChildren`. By default there is no limit.
    #[must_use]
    pub fn max_children(mut self, count: usize) -> Self {
        self.rules.children_max = Some(count);
        self
    }

    /// Registers the supervisor under a local name, each time it starts.
    #[must_use]
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Adds a child after the existing ones.
    ///
    /// # Examples
    ///
    #[cfg_attr(not(doctest), doc = include_str!("../examples/supervisor/child.md"))]
    #[must_use]
    pub fn child(mut self, child: ChildSpec) -> Self {
        self.children.push(child);
        self
    }

    /// Checks whether the supervisor can be started. Starting an invalid spec fails before any child starts, with the
    /// text of this error.
    ///
    /// # Errors
    /// Any [`SpecError`].
    pub fn check(&self) -> Result<(), SpecError> {
        let strategy = self.rules.strategy;
        let rules: Vec<_> = self.children.iter().map(|child| child.rules(strategy)).collect();
        self.rules.check_all(&rules.iter().collect::<Vec<_>>())
    }

    /// Starts the supervisor and its children on a node. Only the [`start_timeout`](ChildSpec::start_timeout) of each
    /// child limits how long this takes.
    ///
    /// # Errors
    /// `BadArguments` if [`SupervisorSpec::check`] refuses the spec; nothing was started. `InitFailed` if a child does
    /// not start: the children before it are then stopped, in reverse order.
    ///
    /// # Examples
    ///
    #[cfg_attr(not(doctest), doc = include_str!("../examples/supervisor/start.md"))]
    pub async fn start(self, node: &Node) -> Result<Pid<Supervisor>, SpawnError> {
        self.start_boxed(node).await
    }

    /// Boxed, so that the caller's crate does not compile the supervisor's record and replies again.
    #[inline(never)]
    fn start_boxed(self, node: &Node) -> BoxFuture<'_, Result<Pid<Supervisor>, SpawnError>> {
        Box::pin(async move {
            self.check().map_err(|error| SpawnError::BadArguments(error.to_string()))?;
            node.spawn::<Supervisor>(self).timeout(default_timeout::<Supervisor>()).await
        })
    }

    /// Converts this supervisor into a child of another: permanent, with `Shutdown::Infinity`.
    #[must_use]
    pub fn into_child(self, id: impl Into<String>) -> ChildSpec {
        self.into_unnamed_child().id(id)
    }

    /// Returns a durable actor type that this tree declares at any depth, if there is one.
    #[must_use]
    pub(crate) fn durable_type(&self) -> Option<&'static str> {
        self.children.iter().find_map(|child| child.durable_type)
    }

    /// Not generic, so that the caller's crate does not compile the supervisor again.
    #[inline(never)]
    fn into_unnamed_child(self) -> ChildSpec {
        let durable_type = self.durable_type();
        let spec = ChildSpec::of(None, move |start| {
            let rules = Rules { is_restart: start.is_restart, ..self.rules };
            start.node.spawn::<Supervisor>(Self { rules, ..self.clone() })
        });
        ChildSpec { is_supervisor: true, durable_type, ..spec.shutdown(Shutdown::Infinity) }
    }
}
