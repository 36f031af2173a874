//! The normal end of a resident is no fault, unless it leaves a cast that was addressed to it.

use starlings::actors::DeadLetterReason;

use super::*;

struct Member {
    /// Whether `terminate` panics.
    is_fragile: bool,
}

#[actor(name = "it.finishing_member")]
impl Member {
    fn init(group: String, cx: &mut Cx<Self>) -> anyhow::Result<Self> {
        cx.node().groups().join(&group, &cx.pid())?;
        Ok(Self { is_fragile: false })
    }

    #[cast]
    fn hear(&self) {
        RECEIVED.with_borrow_mut(|heard| heard.push(1));
    }

    #[cast]
    fn note(&self) {
        RECEIVED.with_borrow_mut(|heard| heard.push(2));
    }

    #[call]
    fn become_fragile(&mut self) {
        self.is_fragile = true;
    }

    /// Exits after a while, so that messages queue up meanwhile.
    #[cast]
    async fn exit(&self, reason: ExitReason, cx: &mut Cx<Self>) {
        sleep(ms(100)).await;
        cx.stop(reason);
    }

    async fn terminate(&mut self, _: &ExitReason) {
        sleep(ms(50)).await;
        if self.is_fragile {
            std::panic::resume_unwind(Box::new("a bug"));
        }
    }
}

fn members(node: &Node) -> Kind<Member> {
    node.keyed("scores")
}

/// Starts hosts, and residents that are each alone in the group of their id.
async fn alone_in_groups(world: &World) -> Fallible<[Node; 3]> {
    let hosts: [Node; 3] = cluster_of(world, Keyed::<Member>::residents().shards(16)).await?;
    for id in ids() {
        members(&hosts[0]).start(&id, id.clone()).await?;
    }
    wait(2).await;
    Ok(hosts)
}

fn problems(hosts: &[Node]) -> Vec<String> {
    hosts.iter().flat_map(Node::problems).map(|problem| problem.kind.to_string()).collect()
}

/// Sequence: broadcasts wait in the mailbox, arrive during `terminate`, and are on their way when the group's last member exits.
#[test]
fn broadcasts_that_meet_a_finished_or_stopped_resident_are_no_problem() {
    seeds(2).run(async |world| {
        let hosts = alone_in_groups(&world).await?;
        for (index, id) in ids().enumerate() {
            if index % 2 == 0 {
                members(&hosts[0]).get(&id).exit(ExitReason::Normal)?;
            } else {
                let (members, id) = (members(&hosts[0]), id.clone());
                world.spawn(async move { members.stop(&id).await.unwrap() });
            }
            for _ in 0..150 {
                hosts[1].groups().cast_all::<Member>(&id, &MemberMessage::Hear {})?;
                sleep(ms(2)).await;
            }
        }

        wait(2).await;
        assert_eq!(members(&hosts[0]).list().await?.len(), 0);
        assert_eq!(problems(&hosts), [""; 0]);
        Ok(())
    });
}

#[test]
fn a_finishing_resident_that_restarts_after_a_panic_in_terminate_gets_its_broadcasts_in_order() {
    seeds(1).allow_actor_panics().run(async |world| {
        let hosts = alone_in_groups(&world).await?;
        let member = members(&hosts[0]).get("s0");
        member.become_fragile().await?;
        member.exit(ExitReason::Normal)?;
        sleep(ms(50)).await;
        for _ in 0..3 {
            hosts[0].groups().cast_all::<Member>("s0", &MemberMessage::Hear {})?;
            member.note()?;
        }

        wait(3).await;
        assert_eq!(RECEIVED.take(), [1, 2, 1, 2, 1, 2]);
        Ok(())
    });
}

#[test]
fn a_call_to_an_unknown_id_is_no_problem() {
    seeds(1).run(async |world| {
        let hosts: [Node; 3] = cluster_of(&world, with_checkpoints()).await?;
        for id in ids() {
            let scores = scores(&hosts[0]);
            assert!(scores.get(&id).read().await.unwrap_err().is_no_resident());
            assert!(scores.via(&id).call(|score| score.read()).await.unwrap_err().is_no_resident());
        }
        assert_eq!(problems(&hosts), [""; 0]);
        Ok(())
    });
}

#[test]
fn the_dead_letter_of_a_cast_to_an_unknown_id_blames_no_start() {
    seeds(1).run(async |world| {
        let hosts = alone_in_groups(&world).await?;
        let mut dead_letters = hosts[0].dead_letters();
        members(&hosts[0]).get("unknown").hear()?;

        let reason = dead_letters.recv().await?.reason;
        let text = "no resident has this id: it was never started, has finished, or was stopped";
        assert_eq!(reason, DeadLetterReason::CannotStart(text.to_owned()));
        assert_eq!(reason.to_string(), text);
        Ok(())
    });
}

#[test]
fn a_cast_to_a_finishing_resident_is_a_dead_letter_and_a_restarting_one_gets_its_broadcasts() {
    seeds(1).run(async |world| {
        let hosts = alone_in_groups(&world).await?;
        let mut dead_letters = hosts.each_ref().map(Node::dead_letters);
        for (id, reason) in [("s0", ExitReason::Normal), ("s1", ExitReason::Shutdown)] {
            let member = members(&hosts[0]).get(id);
            member.pid().await?;
            member.exit(reason)?;
            member.hear()?;
            sleep(ms(50)).await;
            hosts[0].groups().cast_all::<Member>(id, &MemberMessage::Hear {})?;
        }

        wait(3).await;
        let unread =
            dead_letters.iter_mut().flat_map(|all| std::iter::from_fn(|| all.try_recv().ok()));
        assert_eq!(unread.map(|letter| letter.name).collect::<Vec<_>>(), ["s0"]);
        assert_eq!(RECEIVED.take().len(), 2);
        Ok(())
    });
}
