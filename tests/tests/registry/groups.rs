//! Process groups as programs use them, on several nodes.

use std::collections::{BTreeMap, BTreeSet};

use starlings::actors::CallError;
use starlings::groups::{GroupError, GroupLagged, Groups};
use starlings::names::Metadata;
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::{Change, GroupEvent, GroupsError, Pick, until};
use starlings_fixtures::world::{cluster, sever};
use starlings_fixtures::{DEADLINE, connect, memory, on_all, simulate};
use tokio::sync::oneshot;

const GROUP: &str = "workers";

struct Worker {
    done: usize,
}

#[actor(name = "groups.worker")]
impl Worker {
    fn init() -> Self {
        Self { done: 0 }
    }

    #[call]
    fn works_on(&self, cx: &mut Cx<Self>) -> String {
        cx.node().name().to_string()
    }

    #[cast]
    fn work(&mut self) {
        self.done += 1;
    }

    #[call]
    fn done(&self) -> usize {
        self.done
    }

    #[cast]
    fn fail(&mut self) -> Result<(), String> {
        Err("tired".to_owned())
    }
}

/// Tracks group membership from events alone.
struct Observer {
    members: BTreeSet<(String, AnyPid)>,
    lagged: usize,
}

/// Blocks an observer until the sender is dropped.
#[derive(Debug)]
struct Busy(oneshot::Receiver<()>);

#[actor(capacity = 8)]
impl Observer {
    fn init(group: Option<String>, cx: &mut Cx<Self>) -> Result<Self, GroupsError> {
        let groups = cx.node().groups();
        let members = match group {
            Some(group) => {
                let (_, members) = groups.monitor(&group, &cx.pid())?;
                members.into_iter().map(|pid| (group.clone(), pid)).collect()
            }
            None => {
                let (_, members) = groups.monitor_scope(&cx.pid())?;
                members.into_iter().map(|(group, pid)| (group.to_string(), pid)).collect()
            }
        };
        Ok(Self { members, lagged: 0 })
    }

    #[call]
    fn seen(&self) -> (BTreeSet<(String, AnyPid)>, usize) {
        (self.members.clone(), self.lagged)
    }

    #[info]
    fn changed(&mut self, event: GroupEvent) {
        let member = (event.group.to_string(), event.pid);
        let is_news = match event.change {
            Change::Joined => self.members.insert(member),
            Change::Left => self.members.remove(&member),
        };
        assert!(is_news, "each change must be delivered once");
    }

    #[info]
    fn lagged(&mut self, lagged: GroupLagged) {
        let members = lagged.members.into_iter();
        self.members = members.map(|(group, pid)| (group.to_string(), pid)).collect();
        self.lagged += 1;
    }

    #[info]
    async fn busy(&mut self, busy: Busy) {
        let _ = busy.0.await;
    }
}

async fn workers(node: &Node, count: usize) -> Vec<Pid<Worker>> {
    let mut workers = Vec::new();
    for _ in 0..count {
        workers.push(node.spawn::<Worker>(()).group(GROUP).await.unwrap());
    }
    workers
}

fn has(count: usize) -> impl Fn(&Node) -> bool {
    move |node| node.groups().snapshot(GROUP).len() == count
}

/// Returns all group memberships that a node knows.
fn members(node: &Node) -> BTreeSet<(String, AnyPid)> {
    let groups = node.groups();
    let of = |group: String| {
        groups.snapshot(&group).iter().map(|pid| (group.clone(), pid)).collect::<Vec<_>>()
    };
    groups.list().into_iter().flat_map(of).collect()
}

// promise: group.metadata: A member has the metadata of its latest join.
#[test]
fn a_member_has_the_metadata_of_its_last_join_on_all_nodes() {
    simulate(async |world| {
        let nodes = cluster(&world, ["a", "b"]).await;
        let [a, b] = &nodes;
        let worker = a.spawn::<Worker>(()).await.unwrap();
        for text in ["slow", "quick"] {
            let metadata = Metadata::new(text.as_bytes()).unwrap();
            a.groups().join_with(GROUP, &worker, metadata.clone()).unwrap();
            on_all(&nodes, |node| {
                node.groups().snapshot(GROUP).metadata(worker.any()).as_ref() == Some(&metadata)
            })
            .await;
        }
        assert_eq!(b.groups().snapshot(GROUP).len(), 1);
        let refused = b.groups().join(GROUP, &worker);
        assert_eq!(refused, Err(GroupError::NotLocal.into()), "an actor must join on its own node");
    });
}

/// Goal: `Pick::ByKey` maps a key to the same member on every node, and losing a member moves only that member's keys.
// promise: group.pick: Picking a member by key returns the same member on all nodes. When a member leaves, only the
// keys that mapped to that member move to other members.
#[test]
fn a_key_leads_to_the_same_member_while_that_is_alive() {
    simulate(async |world| {
        const KEYS: usize = 600;
        let nodes = cluster(&world, ["a", "b", "c"]).await;
        let mut all = Vec::new();
        for node in &nodes {
            all.extend(workers(node, 2).await);
        }
        on_all(&nodes, has(6)).await;
        let places = |node: &Node| -> BTreeMap<String, AnyPid> {
            let keys = (0..KEYS).map(|n| format!("key {n}"));
            keys.map(|key| (key.clone(), node.groups().pick(GROUP, Pick::ByKey(&key)).unwrap()))
                .collect()
        };
        let before = places(&nodes[0]);
        assert!(nodes.iter().all(|node| places(node) == before));
        for worker in &all {
            let keys = before.values().filter(|pid| *pid == worker.any()).count();
            assert!(keys > KEYS / 12, "a member has {keys} keys");
        }

        let lost = all[3].any();
        nodes[0].kill(lost);
        on_all(&nodes, has(5)).await;
        let after = places(&nodes[1]);
        assert!(nodes.iter().all(|node| places(node) == after));
        for (key, pid) in &before {
            assert_eq!(after[key] == *pid, pid != lost, "{key}");
        }
    });
}

// promise: group.pick
#[test]
fn members_are_picked_round_robin_at_random_or_nearby() {
    simulate(async |world| {
        let nodes = cluster(&world, ["a", "b", "c"]).await;
        let [a, b, c] = &nodes;
        let all = [workers(a, 2).await, workers(b, 3).await].concat();
        on_all(&nodes, has(5)).await;
        let pick = |node: &Node, pick| node.groups().pick_as::<Worker>(GROUP, pick).unwrap();
        let picks = |node: &Node, how, count| {
            (0..count)
                .map(|_| pick(node, how))
                .map(|pid| pid.any().clone())
                .collect::<BTreeSet<_>>()
        };
        assert_eq!(picks(a, Pick::RoundRobin, 5).len(), 5);
        assert_eq!(picks(a, Pick::Random, 1000).len(), 5);
        assert_eq!(
            picks(a, Pick::Nearest, 1000),
            all[..2].iter().map(|pid| pid.any().clone()).collect()
        );
        assert_eq!(
            picks(c, Pick::Nearest, 1000).len(),
            5,
            "without a local member, any may be picked"
        );
        assert_eq!(c.groups().pick("nobody", Pick::Random), None);
        assert!(pick(c, Pick::ByKey("key")).works_on().await.is_ok());
    });
}

/// Goal: a member that fails does not hide the replies of the others.
// promise: group.call: `call_all` returns one reply or error per member.
#[test]
fn a_call_to_a_group_returns_one_answer_or_error_for_each_member() {
    simulate(async |world| {
        let nodes = cluster(&world, ["a", "b"]).await;
        let all = [workers(&nodes[0], 1).await, workers(&nodes[1], 2).await].concat();
        on_all(&nodes, has(3)).await;
        // The member exits after the group was looked up, but before it handles the call.
        let call = |pid: &Pid<Worker>| {
            if *pid == all[2] {
                pid.fail().unwrap();
            }
            pid.works_on()
        };
        let answers = nodes[0].groups().call_all(GROUP, call).await;
        let [(first, a), (second, b), (third, failed)] = &answers[..] else {
            panic!("{answers:?}")
        };
        assert_eq!([first, second, third], [&all[0], &all[1], &all[2]]);
        assert_eq!((a, b), (&Ok("a@h".to_owned()), &Ok("b@h".to_owned())));
        let is_ended = matches!(failed, Err(CallError::Down(_) | CallError::NoProc));
        assert!(is_ended, "{failed:?}");
    });
}

// promise: group.cast: `cast_all` sends one message to each node that has members.
#[test]
fn a_cast_to_a_group_reaches_each_member_once() {
    simulate(async |world| {
        let nodes = cluster(&world, ["a", "b", "c"]).await;
        let all = [workers(&nodes[1], 3).await, workers(&nodes[2], 1).await].concat();
        on_all(&nodes, has(4)).await;
        for round in 1..=10 {
            let sent = nodes[0].groups().cast_all::<Worker>(GROUP, &WorkerMessage::Work {});
            assert_eq!(sent, Ok(2), "one message for each node");
            for worker in &all {
                until(DEADLINE, async || worker.done().await == Ok(round)).await.unwrap();
            }
        }
    });
}

/// Goal: the monitor of a scope learns all members of all groups from its snapshot and the following events.
// promise: group.monitor
#[test]
fn a_monitor_of_a_scope_follows_all_groups() {
    simulate(async |world| {
        let nodes = cluster(&world, ["a", "b"]).await;
        let [a, b] = &nodes;
        workers(a, 1).await;
        let observer = b.spawn::<Observer>(None).await.unwrap();
        let agrees = async || observer.seen().await.unwrap() == (members(b), 0);
        let worker = a.spawn::<Worker>(()).group("another").await.unwrap();
        until(DEADLINE, async || members(b).len() == 2 && agrees().await).await.unwrap();
        a.kill(&worker);
        until(DEADLINE, async || members(b).len() == 1 && agrees().await).await.unwrap();
        sever(&world, a, b);
        until(DEADLINE, async || members(b).is_empty() && agrees().await).await.unwrap();
    });
}

/// Goal: a slow observer uses bounded memory, and gets the current membership once it catches up. Sequence: the observer
/// is blocked while far more changes happen than its mailbox holds.
// promise: group.lagged: A monitor that falls behind receives the current members again, and then each change once.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn an_observer_that_did_not_keep_up_gets_the_members_instead() {
    /// More than the 64 Ki events that a mailbox accepts beyond its capacity.
    const CHANGES: usize = 80_000;
    let network = MemoryNetwork::default();
    let [a, b] = memory::cluster(&network, ["a", "b"]).await;
    let observer = a.spawn::<Observer>(Some(GROUP.to_owned())).await.unwrap();
    let (release, released) = oneshot::channel();
    a.notify(observer.any(), Busy(released));
    let here = workers(&a, 2).await;
    for _ in 0..CHANGES / 2 {
        a.groups().leave(GROUP, &here[0]).unwrap();
        a.groups().join(GROUP, &here[0]).unwrap();
    }
    workers(&b, 2).await;
    until(DEADLINE, async || has(4)(&a)).await.unwrap();
    drop(release);
    let agrees = async || observer.seen().await.is_ok_and(|seen| seen == (members(&a), 1));
    until(DEADLINE, agrees).await.unwrap();
    a.kill(&here[0]);
    until(DEADLINE, async || has(3)(&a) && agrees().await).await.unwrap();
}

/// Goal: a node takes part in a scope exactly while it runs the scope's server. Sequence: the supervisor stops the
/// server, a member exits, and the server is restarted.
// promise: group.scope: Stopping a scope on a node does not affect other scopes. When the scope starts again, its
// groups have those former members that are still alive.
#[test]
fn a_scope_that_is_stopped_leaves_and_comes_back_with_its_living_members() {
    simulate(async |world| {
        const SCOPE: &str = "jobs";
        let nodes = cluster(&world, ["a", "b"]).await;
        let [a, b] = &nodes;
        let worker = a.spawn::<Worker>(()).await.unwrap();
        let refused = a.groups_in(SCOPE).join(GROUP, &worker);
        assert_eq!(refused, Err(GroupsError::NoScope(SCOPE.to_owned())));

        let mut supervisors = Vec::new();
        for node in &nodes {
            let scope = Supervisor::one_for_one().child(Groups::child(SCOPE));
            supervisors.push(scope.start(node).await.unwrap());
        }
        let [living, ended] = [worker, a.spawn::<Worker>(()).await.unwrap()];
        a.groups_in(SCOPE).join_all(GROUP, &[&living, &ended], Metadata::EMPTY).unwrap();
        let seen = |count| move || async move { b.groups_in(SCOPE).snapshot(GROUP).len() == count };
        until(DEADLINE, seen(2)).await.unwrap();

        let id = format!("groups/{SCOPE}");
        supervisors[0].terminate_child(id.clone()).await.unwrap().unwrap();
        until(DEADLINE, seen(0)).await.unwrap();
        let refused = a.groups_in(SCOPE).join(GROUP, &living);
        assert_eq!(refused, Err(GroupsError::NoScope(SCOPE.to_owned())));
        a.kill(&ended);
        until(DEADLINE, async || !a.is_alive(ended.any())).await.unwrap();

        supervisors[0].restart_child(id).await.unwrap().unwrap();
        until(DEADLINE, seen(1)).await.unwrap();
        assert_eq!(b.groups_in(SCOPE).members(GROUP)[..], [living.any().clone()]);
        assert_eq!(b.nodes().len(), 1, "the nodes stay connected");
    });
}

/// Goal: joins and leaves on both sides of a partition still apply after it heals.
// promise: group.agree
#[test]
fn joins_and_leaves_on_both_sides_of_a_partition_are_merged() {
    simulate(async |world| {
        let nodes = cluster(&world, ["a", "b", "c"]).await;
        let mut stay = BTreeSet::new();
        let mut leave = Vec::new();
        for node in &nodes {
            let workers = workers(node, 2).await;
            stay.insert(workers[0].any().clone());
            leave.push(workers[1].clone());
        }
        on_all(&nodes, has(6)).await;
        let pairs = [(0, 1), (1, 2), (0, 2)].map(|(one, other)| (&nodes[one], &nodes[other]));
        for (one, other) in pairs {
            sever(&world, one, other);
        }
        on_all(&nodes, has(2)).await;
        for (node, worker) in nodes.iter().zip(&leave) {
            node.groups().leave(GROUP, worker).unwrap();
            stay.insert(workers(node, 1).await[0].any().clone());
        }
        world.heal();
        for (one, other) in pairs {
            connect(one, other).await;
        }
        let is_merged = |node: &Node| {
            node.groups().members(GROUP).iter().cloned().collect::<BTreeSet<_>>() == stay
        };
        on_all(&nodes, is_merged).await;
    });
}
