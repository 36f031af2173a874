//! Groups and names in non-default scopes, tested with nodes in one process over loopback TCP.

use starlings::actors::AnyPid;
use starlings::groups::Groups;
use starlings::names::Names;
use starlings::prelude::*;
use starlings::spawning::SpawnError;
use starlings::until;
use starlings_fixtures::{DEADLINE, tcp};

/// The scope of these tests.
const SCOPE: &str = "jobs";

struct Member;

#[actor(name = "it.member")]
impl Member {
    fn init() -> Self {
        Self
    }

    #[call]
    fn is_there(&self) -> bool {
        true
    }
}

/// The order in which a parent sets the options of a spawn.
#[derive(Debug, Clone, Copy, serde::Serialize, serde::Deserialize)]
enum Asked {
    GroupThenMonitor,
    MonitorThenGroup,
    /// In the default scope.
    MonitorThenDefault,
}

/// Spawns members, and monitors them.
struct Parent {
    downs: Vec<(AnyPid, ExitReason)>,
}

#[actor(name = "it.parent")]
impl Parent {
    fn init() -> Self {
        Self { downs: Vec::new() }
    }

    #[call]
    async fn bear(&mut self, on: NodeId, asked: Asked, group: String, cx: &mut Cx<Self>) -> AnyPid {
        let spawn = cx.node().on(&on).spawn::<Member>(()).from(cx);
        let spawn = match asked {
            Asked::GroupThenMonitor => spawn.group_in(SCOPE, group).monitored(),
            Asked::MonitorThenGroup => spawn.monitored().group_in(SCOPE, group),
            Asked::MonitorThenDefault => spawn.monitored().group(group),
        };
        spawn.await.unwrap().0.into()
    }

    #[call]
    fn downs(&self) -> Vec<(AnyPid, ExitReason)> {
        self.downs.clone()
    }

    #[info]
    fn down(&mut self, down: Down) {
        self.downs.push((down.pid, down.reason));
    }
}

/// Starts a node that runs this scope in addition to the default one.
async fn start(name: &str) -> Node {
    let builder = tcp::builder(name);
    let node = builder.spawnable::<Member>().start().await.unwrap();
    let servers = Supervisor::one_for_one().child(Groups::child(SCOPE)).child(Names::child(SCOPE));
    node.spawn::<Supervisor>(servers).await.unwrap();
    node
}

async fn pair() -> (Node, Node) {
    let (a, b) = (start("a@localhost").await, start("b@localhost").await);
    a.connect(b.name(), b.address().as_deref()).await.unwrap();
    (a, b)
}

fn jobs(node: &Node) -> Groups {
    node.groups_in(SCOPE)
}

/// Goal: when a spawn returns, the child is in the requested group on its own node, and in no other scope. This holds for
/// local and remote spawns, with and without a monitor.
// promise: spawn.anywhere
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_spawn_joins_its_group_in_the_scope_that_it_names() {
    let (a, b) = pair().await;
    let parent = a.spawn::<Parent>(()).await.unwrap();
    let mut born = Vec::new();
    for node in [&a, &b] {
        let on = node.name().clone();
        let child = a.on(&on).spawn::<Member>(()).group_in(SCOPE, "g").await.unwrap();
        assert_eq!(jobs(node).local_members("g"), [node.bind(child.any())]);
        assert_eq!(node.groups().list(), [""; 0], "the default scope must be empty");
        let mut here = vec![child.into()];
        for asked in [Asked::GroupThenMonitor, Asked::MonitorThenGroup] {
            here.push(parent.bear(on.clone(), asked, "g".to_owned()).await.unwrap());
            let here: Vec<_> = here.iter().map(|pid| node.bind(pid)).collect();
            assert_eq!(jobs(node).local_members("g"), here, "{asked:?}");
        }
        assert_eq!(node.groups().list(), [""; 0], "the default scope must still be empty");
        born.extend(here);
    }
    for node in [&a, &b] {
        let all: Vec<_> = born.iter().map(|pid| node.bind(pid)).collect();
        until(DEADLINE, async || *jobs(node).members("g") == all)
            .await
            .expect("all members should be visible in the scope");
        assert_eq!(node.groups().list(), [""; 0]);
    }

    // A supervisor's child joins its group in the same way.
    let spec = spec::<Member>(()).group_in(SCOPE, "children");
    let supervisor = Supervisor::one_for_one().child(spec).start(&a).await.unwrap();
    let children = supervisor.which_children().await.unwrap();
    let child: Vec<_> = children.into_iter().filter_map(|child| child.pid).collect();
    assert_eq!((child.len(), jobs(&a).local_members("children")), (1, child));
    a.kill(&supervisor);
    for node in [&a, &b] {
        until(DEADLINE, async || jobs(node).list() == ["g"])
            .await
            .expect("the child should leave its group");
    }

    // The default scope is named `default`, and is the one that `group` uses.
    let named = b.spawn::<Member>(()).group_in("default", "h").await.unwrap();
    let other = parent.bear(b.name().clone(), Asked::MonitorThenDefault, "h".to_owned()).await;
    assert_eq!(b.groups().local_members("h"), [named.any().clone(), b.bind(&other.unwrap())]);
    assert!(jobs(&b).members("h").is_empty());

    // The monitor works together with the group, and a killed member leaves the group.
    let (first, last) = (&born[1], &born[5]);
    for pid in [first, last] {
        a.kill(pid);
    }
    let killed = |pid: &AnyPid| (pid.clone(), ExitReason::Killed);
    let told = async || parent.downs().await.unwrap();
    until(DEADLINE, async || told().await.len() == 2).await.expect("both monitors should fire");
    let mut downs = told().await;
    downs.sort_by_key(|(pid, _)| pid != first);
    assert_eq!(downs, [killed(first), killed(last)]);
    until(DEADLINE, async || jobs(&a).members("g").len() == 4)
        .await
        .expect("the killed members should leave the group");
    assert!(!jobs(&a).members("g").iter().any(|pid| pid == first || pid == last));
}

/// Goal: a local or remote spawn into an invalid group fails, and leaves no actor behind.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_spawn_into_a_group_that_cannot_be_is_refused_and_leaves_no_child() {
    let (a, b) = pair().await;
    for node in [&a, &b] {
        let spawn = a.on(node.name()).spawn::<Member>(()).name("nobody").group_in(SCOPE, "");
        let refused = spawn.await.unwrap_err();
        assert!(matches!(refused, SpawnError::BadArguments(_)), "{refused:?}");
        assert_eq!(node.whereis("nobody"), None);
        assert_eq!(jobs(node).local_members("g"), []);
        // The name is free again, and the node accepts further spawns.
        let spawn = a.on(node.name()).spawn::<Member>(()).name("nobody").group_in(SCOPE, "g");
        assert_eq!(spawn.await.unwrap().is_there().await, Ok(true));
        assert_eq!(jobs(node).local_members("g").len(), 1);
    }
}

/// Goal: the same name can have a different owner in each scope, and each owner is found only in its own scope, on all
/// nodes.
// promise: name.scope
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn names_of_two_scopes_do_not_see_each_other() {
    let (a, b) = pair().await;
    let (one, two) = (a.spawn::<Member>(()).await.unwrap(), b.spawn::<Member>(()).await.unwrap());
    let names = |node: &Node, scope: &str| node.names_in(scope);
    names(&a, SCOPE).claim("boss", &one).without_waiting().unwrap();
    let seen = |node: &Node, scope: &str| names(node, scope).whereis("boss");
    until(DEADLINE, async || seen(&b, SCOPE).is_some()).await.expect("the name should reach `b`");
    assert_eq!(seen(&b, "default"), None);
    assert_eq!(seen(&a, "default"), None);
    names(&b, "default").claim("boss", &two).without_waiting().unwrap();
    until(DEADLINE, async || seen(&a, "default").is_some())
        .await
        .expect("the name should reach `a`");
    for node in [&a, &b] {
        assert_eq!(seen(node, SCOPE), Some(node.bind(one.any())));
        assert_eq!(seen(node, "default"), Some(node.bind(two.any())));
    }
}
