//! More replicas than are told of news at once.

use super::{Net, SECOND, instance};

fn mesh(names: &[String]) -> Net {
    let mut net = Net::new(&Vec::from_iter(names.iter().map(String::as_str)));
    for (index, name) in names.iter().enumerate() {
        for earlier in &names[..index] {
            net.connect(name, earlier);
        }
    }
    net.run(SECOND);
    net
}

fn names(len: usize) -> Vec<String> {
    (0..len).map(|number| format!("n{number:02}")).collect()
}

/// Returns the bytes that a write costs for each peer, while every replica writes once a second.
fn bytes_per_write_and_peer(len: usize) -> usize {
    const ROUNDS: usize = 6;
    let names = names(len);
    let mut net = mesh(&names);
    for round in 0..=ROUNDS {
        if round == 1 {
            net.bytes = 0;
        }
        for name in &names {
            net.put(name, name, "value");
        }
        net.run(SECOND);
    }
    net.bytes / (ROUNDS * len * (len - 1))
}

#[test]
fn a_write_costs_each_peer_little_more_when_there_are_many_writers() {
    let [few, many] = [5, 20].map(bytes_per_write_and_peer);
    assert!(2 * many < 3 * few, "{few} and {many} bytes");
}

#[test]
fn a_write_that_has_reached_one_replica_reaches_all_after_its_writer_is_lost() {
    let names = names(12);
    let mut net = mesh(&names);
    for name in &names {
        net.put(name, name, "first");
    }
    net.run(5 * SECOND);

    for name in &names[2..] {
        net.part("n00", name);
    }
    net.put("n00", "n00", "last");
    net.run(SECOND / 10);
    net.part("n00", "n01");
    net.replicas.remove(&instance("n00"));
    net.run(4 * SECOND);
    assert!(names[1..].iter().all(|name| net.get(name, "n00").as_deref() == Some("last")));
    net.agree();
}
