//! Pids of nodes that never existed.

use std::time::Duration;

use starlings_runtime::{AnyPid, Incarnation, NodeInstance, actor};

use crate::puppet::two_nodes;

/// Receives pids from other actors.
#[derive(Debug)]
struct Host(usize);

#[actor(name = "test.host", crate = starlings_runtime)]
impl Host {
    fn init() -> Self {
        Self(0)
    }

    #[call]
    fn host(&mut self, guests: Vec<AnyPid>) -> usize {
        self.0 += guests.len();
        self.0
    }
}

/// Not from OTP. Adding a record for a node scans all other records, but only occasionally. If it scanned for each pid,
/// the session reader would be busy for minutes.
#[tokio::test]
#[ignore = "real time"]
async fn pids_of_many_nodes_that_never_were_are_taken_at_once() {
    let nodes = two_nodes();
    let host = nodes.b.spawn::<Host>(()).await.unwrap();
    let guest = |incarnation| {
        let instance = NodeInstance { node: "c@h".parse().unwrap(), incarnation };
        AnyPid::unbound(instance, 1)
    };
    let guests: Vec<_> = (1..=200_000).map(|number| guest(Incarnation(number))).collect();
    let host = nodes.a.pid::<Host>(host.any());
    assert_eq!(host.host(guests).timeout(Duration::from_secs(60)).await, Ok(200_000));
}
