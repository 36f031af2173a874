use std::time::Duration;

use starlings_runtime::{Incarnation, NodeParts};
use tokio::runtime::Builder;

use super::*;
use crate::proto::{Machine, Output};

/// Counts the actors that have ended.
#[derive(Debug, Default)]
struct Ends<const REMOTE: bool>(usize);

impl<const REMOTE: bool> Machine for Ends<REMOTE> {
    type Event = ();

    const FOLLOWS_REMOTE: bool = REMOTE;

    fn handle(&mut self, _: Duration, input: Input<'_>, _: &mut Vec<Output<()>>) {
        self.0 += usize::from(matches!(input, Input::Ended(_)));
    }

    fn deadline(&self) -> Option<Duration> {
        None
    }
}

#[derive(Debug)]
struct Quiet;

impl<M: Machine> Effects<M> for Quiet {
    fn on_event(&self, _: &Node, _: &mut M, _: M::Event) {}
}

fn open<const REMOTE: bool>(services: &Services, name: &str) -> Arc<Driver<Ends<REMOTE>, Quiet>> {
    let driver = Driver::new(&services.node, name.to_owned(), 1, Ends::default(), Quiet);
    services.open(&(Arc::clone(&driver) as Arc<dyn Service>));
    driver
}

/// Goal: of a thousand caches, none is locked when an actor of another node ends.
#[test]
fn the_end_of_a_remote_actor_reaches_only_services_that_want_it() {
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let _entered = runtime.enter();
    let instance =
        |node: &str| NodeInstance { node: node.parse().unwrap(), incarnation: Incarnation(1) };
    let services = Services::of(&NodeParts::new(instance("a@h")).start());
    let (wants, others) = (open::<true>(&services, "one"), open::<false>(&services, "other"));
    let following = Following { services: Arc::downgrade(&services), strangers: Mutex::default() };
    following.on_end(&AnyPid::unbound(instance("b@h"), 7));
    assert_eq!((wants.read(|ends| ends.0), others.read(|ends| ends.0)), (1, 0));
    services.close(&(Arc::clone(&wants) as Arc<dyn Service>));
    following.on_end(&AnyPid::unbound(instance("b@h"), 8));
    assert_eq!(wants.read(|ends| ends.0), 1, "it does not run any more");
}
