use super::*;

/// Nodes that share one list. A node is connected to those with the same side, and has no side while it is dead.
struct Cluster {
    list: HostList,
    nodes: Vec<(NodeId, Option<u8>, Side)>,
}

impl Cluster {
    fn new(count: usize) -> Self {
        let node = |at| (format!("n{at}@h").parse().unwrap(), Some(0), Side::default());
        let mut this = Self { list: HostList::default(), nodes: (0..count).map(node).collect() };
        this.run(2);
        this
    }

    fn split(&mut self, sides: &[Option<u8>]) {
        for (node, side) in self.nodes.iter_mut().zip(sides) {
            node.1 = *side;
        }
    }

    fn step(&mut self, at: usize) {
        let Some(own) = self.nodes[at].1 else { return };
        let near = self.nodes.iter().filter(|it| it.1 == Some(own));
        let hosts: OrdSet<_> = near.map(|it| it.0.clone()).collect();
        let presence =
            |it: &NodeId| if hosts.contains(it) { Presence::Connected } else { Presence::Lost };
        let sight = Sight {
            hosts: hosts.clone(),
            presence: &presence,
            is_informed: true,
            is_leaving: false,
        };
        let side = &mut self.nodes[at].2;
        if side.must_read(&sight)
            && let Some(list) = side.on_read(self.list.clone(), &sight)
        {
            self.list = list.clone();
            side.on_written(list);
        }
    }

    fn run(&mut self, rounds: usize) {
        for at in (0..self.nodes.len()).cycle().take(rounds * self.nodes.len()) {
            self.step(at);
        }
    }

    fn verdict(&self, at: usize) -> SideVerdict {
        self.nodes[at].2.verdict()
    }
}

/// Goal: in every order of the nodes' rounds, the larger side never waits, and the other never takes a state over.
#[test]
#[ignore = "slow"]
fn only_the_larger_side_of_a_partition_continues() {
    const ORDERS: [[usize; 3]; 6] =
        [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]];
    for number in 0..6_usize.pow(5) {
        let mut cluster = Cluster::new(3);
        cluster.split(&[Some(0), Some(0), Some(1)]);
        for round in 0..10 {
            for at in ORDERS[number / 6_usize.pow(round % 5) % 6] {
                cluster.step(at);
                assert_eq!(cluster.verdict(at) == SideVerdict::Majority, at != 2, "{number}");
            }
        }
        assert_eq!(cluster.verdict(2), SideVerdict::CutOff);
        cluster.split(&[Some(0); 3]);
        cluster.run(2);
        assert_eq!(cluster.verdict(2), SideVerdict::Majority);
    }
}

#[test]
fn a_node_that_was_also_without_the_store_waits_for_a_round_after_its_return() {
    let mut cluster = Cluster::new(3);
    cluster.run(5);
    let own = cluster.nodes[2].0.clone();
    cluster.nodes[2].2.check(|it| if *it == own { Presence::Connected } else { Presence::Lost });

    cluster.run(1);
    assert_eq!(cluster.verdict(2), SideVerdict::Unknown);
    cluster.run(1);
    assert_eq!(cluster.verdict(2), SideVerdict::Majority);
}

#[test]
fn the_survivor_of_two_hosts_never_waits() {
    let mut cluster = Cluster::new(2);
    cluster.split(&[None, Some(0)]);
    for _ in 0..10 {
        cluster.run(1);
        assert_eq!(cluster.verdict(1), SideVerdict::Majority);
    }
}

#[test]
fn the_survivor_of_three_hosts_continues_when_its_challenge_stays_unanswered() {
    let mut cluster = Cluster::new(3);
    cluster.split(&[None, None, Some(0)]);
    cluster.run(3);
    assert_eq!(cluster.verdict(2), SideVerdict::Unknown);
    cluster.run(1);
    assert_eq!(cluster.verdict(2), SideVerdict::Majority);
}

#[test]
fn a_node_that_loses_its_peers_one_after_the_other_is_still_the_minority() {
    let mut cluster = Cluster::new(3);
    cluster.split(&[Some(1), Some(0), Some(0)]);
    cluster.step(2);
    cluster.step(2);
    cluster.split(&[Some(1), Some(1), Some(0)]);
    cluster.step(2);
    assert_eq!(cluster.verdict(2), SideVerdict::Unknown);
}

#[test]
fn one_side_continues_after_an_even_split() {
    for sides in
        [&[Some(0), Some(0), Some(1), Some(1)][..], &[Some(0), Some(0), Some(1), Some(1), Some(2)]]
    {
        let mut cluster = Cluster::new(sides.len());
        cluster.split(sides);
        cluster.run(12);
        let continuing =
            (0..sides.len()).filter(|at| cluster.verdict(*at) == SideVerdict::Majority);
        assert_eq!(continuing.map(|at| sides[at]).collect::<Vec<_>>(), [Some(0); 2]);
    }
}

#[test]
fn a_node_that_restarts_while_it_is_cut_off_waits() {
    let mut cluster = Cluster::new(3);
    cluster.split(&[Some(0), Some(0), Some(1)]);
    cluster.run(10);
    cluster.nodes[2].2 = Side::default();
    for _ in 0..10 {
        cluster.run(1);
        assert_ne!(cluster.verdict(2), SideVerdict::Majority);
    }
}

#[test]
fn a_new_node_that_reaches_only_the_store_is_cut_off() {
    let mut cluster = Cluster::new(3);
    cluster.nodes.push(("new@h".parse().unwrap(), Some(1), Side::default()));
    cluster.run(10);
    assert_eq!(cluster.verdict(3), SideVerdict::CutOff);
}
