//! A resident's `terminate` can tell its end from a move, and at most one instance is told that it ends.

use futures_util::future::join_all;
use starlings::keyed::ResidentFate::{self, Continues, Ends, Unknown};

use super::*;

struct Session {
    id: String,
    /// Whether `terminate` panics after it has asked.
    is_fragile: bool,
    /// How many seconds `terminate` takes after it has asked.
    closing_s: u64,
}

thread_local! {
    static FATES: RefCell<Vec<(String, ResidentFate)>> = RefCell::default();
}

#[actor(name = "it.billed_session")]
impl Session {
    fn init(id: String, cx: &mut Cx<Self>) -> anyhow::Result<Self> {
        cx.checkpoint(&0_u32)?;
        Ok(Self { id, is_fragile: false, closing_s: 0 })
    }

    #[call]
    fn place(&self, cx: &mut Cx<Self>) -> NodeId {
        cx.node().name().clone()
    }

    #[call]
    async fn ask_too_early(&mut self, cx: &mut Cx<Self>) -> bool {
        cx.resident_fate(&ExitReason::Normal).await == Unknown
    }

    #[call]
    fn close_slowly(&mut self) {
        self.closing_s = 2;
    }

    #[cast]
    fn crash(&self) -> Result<(), &'static str> {
        Err("a bug")
    }

    #[call]
    fn finish(&mut self, is_fragile: bool, cx: &mut Cx<Self>) {
        self.is_fragile = is_fragile;
        cx.stop(ExitReason::Normal);
    }

    #[call]
    fn finish_after(&self, time: Duration, cx: &mut Cx<Self>) {
        cx.send_after(time, Silent);
    }

    #[info]
    fn silent(&self, _: Silent, cx: &mut Cx<Self>) {
        cx.stop(ExitReason::Normal);
    }

    async fn terminate(&mut self, reason: &ExitReason, cx: &mut Cx<Self>) {
        let fate = cx.resident_fate(reason).await;
        FATES.with_borrow_mut(|fates| fates.push((self.id.clone(), fate)));
        if self.closing_s > 0 {
            wait(self.closing_s).await;
        }
        if self.is_fragile {
            std::panic::resume_unwind(Box::new("the printer is on fire"));
        }
    }
}

fn sessions(node: &Node) -> Kind<Session> {
    node.keyed("scores")
}

async fn sessions_on<const N: usize>(world: &World, len: usize) -> Fallible<[Node; N]> {
    FATES.take();
    let keyed = Keyed::<Session>::residents().shards(16).checkpoints::<u32>();
    let hosts: [Node; N] = cluster_of(world, keyed).await?;
    for id in ids().take(len) {
        sessions(&hosts[0]).start(&id, id.clone()).await?;
    }
    wait(1).await;
    Ok(hosts)
}

/// Returns the host of the first session, and the other hosts.
async fn split_at_host(hosts: &[Node]) -> Fallible<(&Node, Vec<&Node>)> {
    let place = sessions(&hosts[0]).get("s0").place().await?;
    let (own, others): (Vec<_>, Vec<_>) = hosts.iter().partition(|host| *host.name() == place);
    Ok((own[0], others))
}

/// Waits, and takes the answers that the instances have got since the last call.
async fn answers() -> Vec<ResidentFate> {
    wait(5).await;
    FATES.take().into_iter().map(|(_, fate)| fate).collect()
}

fn assert_each_has_ended_once() {
    let fates = FATES.take();
    for id in ids() {
        let own: Vec<_> = fates.iter().filter(|(of, _)| *of == id).map(|(_, fate)| *fate).collect();
        let (last, earlier) = own.split_last().unwrap();
        assert!(*last == Ends && earlier.iter().all(|fate| *fate == Continues), "{id}: {own:?}");
    }
}

#[test]
fn a_move_continues_but_a_stop_and_the_shutdown_of_the_last_host_end() {
    seeds(2).run(async |world| {
        let hosts: [Node; 2] = sessions_on(&world, 1).await?;
        let (host, others) = split_at_host(&hosts).await?;
        let sessions = sessions(others[0]);
        assert!(sessions.get("s0").ask_too_early().await?);
        sessions.get("s0").crash()?;
        assert_eq!(answers().await, [Continues]);

        host.shutdown().await;
        assert_eq!(answers().await, [Continues]);
        sessions.stop("s0").await?;
        assert_eq!(answers().await, [Ends]);

        sessions.start("s1", "s1".to_owned()).await?;
        sessions.get("s1").place().await?;
        others[0].shutdown().await;
        assert_eq!(answers().await, [Ends]);
        Ok(())
    });
}

#[test]
fn an_end_holds_even_if_terminate_panics_and_leaves_nothing_in_the_roster() {
    seeds(1).allow_actor_panics().run(async |world| {
        let [a, ..]: [Node; 3] = sessions_on(&world, 2).await?;
        sessions(&a).get("s0").finish(false).await?;
        sessions(&a).get("s1").finish(true).await?;
        assert_eq!(answers().await, [Ends, Ends]);
        assert_eq!((sessions(&a).list().await?.len(), roster_len(&a)), (0, 0));
        Ok(())
    });
}

#[test]
fn deployments_and_evacuations_end_nothing_and_a_shutdown_of_all_hosts_ends_each_once() {
    seeds(4).run(async |world| {
        let mut hosts: [Node; 3] = sessions_on(&world, TOTAL).await?;
        restart_in_turn(&world, &mut hosts).await?;
        wait(80).await;
        hosts[0].evacuate_keys().await?;
        wait(1).await;
        assert!(FATES.with_borrow(
            |fates| fates.len() > TOTAL && fates.iter().all(|(_, fate)| *fate == Continues)
        ));

        join_all(hosts.iter().map(Node::shutdown)).await;
        assert_each_has_ended_once();
        Ok(())
    });
}

#[test]
fn hosts_that_shut_down_shortly_after_each_other_end_no_resident_twice() {
    seeds(8).run(async |world| {
        let hosts: [Node; 3] = sessions_on(&world, TOTAL).await?;
        let shut_down = async |host: &Node| {
            sleep(ms(world.random(0..100))).await;
            host.shutdown().await;
        };
        join_all(hosts.iter().map(shut_down)).await;

        // A resident that is on its way to the last host has no instance that could be told.
        let fates = FATES.take();
        for id in ids() {
            assert!(fates.iter().filter(|told| **told == (id.clone(), Ends)).count() <= 1, "{id}");
        }
        assert!(fates.len() >= TOTAL, "{fates:?}");
        Ok(())
    });
}

#[test]
fn the_residents_of_the_last_active_host_continue_on_an_evacuated_one() {
    seeds(2).run(async |world| {
        let [a, b]: [Node; 2] = sessions_on(&world, TOTAL).await?;
        a.evacuate_keys().await?;
        b.shutdown().await;
        assert!(answers().await.iter().all(|fate| *fate == Continues));
        assert_eq!(sessions(&a).list().await?.len(), TOTAL);
        Ok(())
    });
}

#[test]
fn of_two_rivals_only_that_of_the_larger_side_is_told_of_a_stop() {
    for absence in [Absence::Pause, Absence::Partition] {
        seeds(2).run(async |world| {
            let hosts: [Node; 3] = sessions_on(&world, 1).await?;
            let (host, others) = split_at_host(&hosts).await?;
            absence.begin(&world, &others, &[host]).await;
            sessions(others[0]).stop("s0").await?;
            assert_eq!(answers().await, [Ends]);

            absence.end(&world, &[host]);
            wait(20).await;
            let late = answers().await;
            assert!(late.len() == 1 && late[0] != Ends, "{late:?}");
            Ok(())
        });
    }
}

/// Sequence: the resident finishes before its host has noticed the fault, or afterwards, and runs again on the larger side.
#[test]
#[ignore = "very slow"]
fn a_finish_on_the_smaller_side_is_no_end() {
    for absence in [Absence::Pause, Absence::Partition] {
        for seconds in [1, 12] {
            seeds(1).run(async |world| {
                let hosts: [Node; 5] = sessions_on(&world, 1).await?;
                let (host, mut others) = split_at_host(&hosts).await?;
                let absent = [host, others.remove(0)];
                sessions(host).get("s0").finish_after(secs(seconds)).await?;
                absence.begin(&world, &others, &absent).await;
                absence.end(&world, &absent);
                wait(20).await;
                assert!(!answers().await.contains(&Ends));

                sessions(host).get("s0").finish(false).await?;
                assert_eq!(answers().await, [Ends]);
                Ok(())
            });
        }
    }
}

#[test]
fn neither_side_of_an_even_split_knows() {
    seeds(1).run(async |world| {
        let [a, b]: [Node; 2] = sessions_on(&world, 1).await?;
        Absence::Partition.begin(&world, &[&a], &[&b]).await;
        wait(30).await;
        sessions(&a).stop("s0").await?;
        b.shutdown().await;
        assert_eq!(answers().await, [Unknown, Unknown]);
        Ok(())
    });
}

#[test]
fn the_last_host_does_not_know_while_a_lost_one_may_be_running() {
    seeds(2).run(async |world| {
        let [a, b, c]: [Node; 3] = sessions_on(&world, TOTAL).await?;
        Absence::Partition.begin(&world, &[&b, &c], &[&a]).await;
        wait(15).await;
        b.shutdown().await;
        wait(1).await;
        c.shutdown().await;

        let fates = answers().await;
        assert!(fates.contains(&Unknown) && !fates.contains(&Ends), "{fates:?}");
        Ok(())
    });
}

#[test]
fn a_run_that_no_lost_host_knows_is_told_of_its_end_and_stays_ended() {
    seeds(2).run(async |world| {
        let [a, b] = sessions_on(&world, 0).await?;
        world.partition(&[&a], &[&b]);
        wait(8).await;
        for id in ids() {
            sessions(&a).start(&id, id.clone()).await?;
            sessions(&a).get(&id).finish(false).await?;
        }
        wait(5).await;
        world.heal();
        wait(30).await;

        assert_each_has_ended_once();
        assert_eq!(sessions(&b).list().await?, [""; 0]);
        Ok(())
    });
}

/// Sequence: a new host joined the smaller side, which then took itself for a majority. Both sides billed every session.
#[test]
fn a_newcomer_on_the_smaller_side_tells_nobody_of_an_end() {
    seeds(1).run(async |world| {
        let [a, b, c, d] = sessions_on(&world, TOTAL).await?;
        d.shutdown().await;
        wait(5).await;
        world.partition(&[&a, &b], &[&c, &d]);
        wait(15).await;
        let _d = world.restart(&d).await?;
        // The newcomer gets its share of the shards. Then no process is left that has seen the partition form.
        wait(90).await;
        c.shutdown().await;
        let c = world.restart(&c).await?;
        wait(30).await;

        FATES.take();
        for id in ids() {
            sessions(&c).get(&id).finish(false).await?;
        }
        assert_eq!(answers().await, [Unknown; TOTAL]);
        Ok(())
    });
}

#[test]
fn a_newcomer_tells_the_end_of_a_run_that_began_after_the_loss() {
    seeds(1).run(async |world| {
        let [a, b, c] = sessions_on(&world, 0).await?;
        c.shutdown().await;
        wait(5).await;
        world.kill(&b);
        wait(20).await;
        sessions(&a).start("s0", "s0".to_owned()).await?;

        let c = world.restart(&c).await?;
        wait(20).await;
        a.shutdown().await;
        wait(20).await;
        FATES.take();
        assert!(sessions(&c).stop("s0").await?);
        assert_eq!(answers().await, [Ends]);
        Ok(())
    });
}

/// Sequence: the stop reached the next host before the next instance had started, so no instance was told of the end.
#[test]
fn a_stop_that_overlaps_a_move_is_told_to_the_next_instance() {
    seeds(2).run(async |world| {
        let hosts: [Node; 3] = sessions_on(&world, 1).await?;
        let (host, others) = split_at_host(&hosts).await?;
        sessions(host).get("s0").close_slowly().await?;

        let leaving = host.clone();
        let _shutdown = world.spawn(async move { leaving.shutdown().await });
        wait(1).await;
        assert!(sessions(others[0]).stop("s0").await?);
        assert_eq!(answers().await, [Continues, Ends]);
        Ok(())
    });
}
