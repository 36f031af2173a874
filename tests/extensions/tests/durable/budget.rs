//! Delivery leaves room for callers and healthy channels, and does not read the messages that wait behind failing ones.

use starlings::NodeId;
use tokio::time::timeout;

use super::pooled::Pooled;
use super::*;

/// Several times the wake-ups that a node has under way.
const CROWD: u64 = if cfg!(starlings_long) { 10_000 } else { 1000 };

#[derive(Default, Serialize, Deserialize)]
struct Clerk(u64);

#[actor(name = "test.clerk", durable = Strict)]
impl Clerk {
    /// Sends `each` messages to each of `count` actors, whose keys are numbers after a prefix.
    #[call]
    fn post(&self, kind: String, prefix: String, count: u64, each: u64, cx: &mut Cx<Self>) {
        for key in 0..count {
            let to = cx.node().keyed::<Self>(&kind).get(format!("{prefix}{key}"));
            (0..each).for_each(|_| cx.send(&to).file());
        }
    }

    #[cast]
    fn file(&mut self, cx: &mut Cx<Self>) -> Result<(), String> {
        let outside = outside(cx.node());
        if cx.key().starts_with("bad") && outside.has_bug.load(SeqCst) {
            return Err("a bug".to_owned());
        }
        self.0 += 1;
        outside.effects.fetch_add(1, SeqCst);
        Ok(())
    }

    #[call]
    fn host(&self, cx: &mut Cx<Self>) -> NodeId {
        cx.node().name().clone()
    }

    #[call]
    fn count(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }
}

fn clerks() -> Vec<ChildSpec> {
    vec![Keyed::<Clerk>::default().shards(4).into_child("clerks")]
}

fn clerk(node: &Node, key: &str) -> Ref<Clerk> {
    node.keyed("clerks").get(key)
}

async fn post(node: &Node, prefix: &str, count: u64, each: u64) -> Fallible {
    Ok(clerk(node, "sender").post("clerks".into(), prefix.into(), count, each).await?)
}

async fn until_filed(node: &Node, count: u64, within: Duration) -> Fallible {
    let is_filed = async || outside(node).effects.load(SeqCst) == count;
    Ok(starlings::until(within, is_filed).await?)
}

/// Starts hosts whose stores have two connections each, and add the messages that they read to `messages_read`.
async fn start_pooled<const N: usize>(
    world: &World,
    names: [&str; N],
    messages_read: &Arc<AtomicU64>,
) -> Fallible<[Node; N]> {
    let (own, messages_read, shared) =
        (world.clone(), Arc::clone(messages_read), Arc::<Outside>::default());
    let startup = async move |builder: NodeBuilder| {
        let store = Pooled { messages_read: Arc::clone(&messages_read), ..Pooled::new(&own) };
        let node = builder.store(store).provide(Arc::clone(&shared)).start().await?;
        Supervisor::one_for_one().child(clerks().remove(0)).start(&node).await?;
        Fallible::Ok(node)
    };
    let nodes = world.start(names, startup).await?;
    sleep(secs(15)).await;
    Ok(nodes)
}

#[test]
fn a_fan_out_to_sleeping_or_running_actors_leaves_room_for_callers() {
    seeds(1).run(async |world| {
        let [node] = start_pooled(&world, ["a"], &Arc::default()).await?;
        for round in 1..=2 {
            post(&node, "staff", CROWD, 1).await?;
            while outside(&node).effects.load(SeqCst) < round * CROWD {
                let customer = clerk(&node, &format!("{:?}", world.elapsed()));
                timeout(ms(900), customer.count()).await??;
            }
        }
        Fallible::Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_lost_host_does_not_delay_the_receivers_on_other_hosts() {
    seeds(1).run(async |world| {
        let [a, b] = start_pooled(&world, ["a", "b"], &Arc::default()).await?;
        let senders_host = clerk(&a, "sender").host().await?;
        let (live, lost) = if senders_host == *a.name() { (a, b) } else { (b, a) };
        let mut live_count = 0;
        for key in 0..CROWD {
            live_count += u64::from(clerk(&live, &key.to_string()).host().await? == senders_host);
        }
        assert!((CROWD / 5..CROWD * 4 / 5).contains(&live_count));
        post(&live, "", 1, 1).await?;
        sleep(secs(1)).await;

        world.power_off(&lost);
        post(&live, "", CROWD, 1).await?;
        until_filed(&live, 1 + live_count, ms(2 * CROWD)).await
    });
}

#[test]
#[ignore = "slow"]
fn receivers_that_hang_do_not_hold_up_others_of_their_kind() {
    seeds(1).run(async |world| {
        let [node] = start_pooled(&world, ["a"], &Arc::default()).await?;
        post(&node, "hung", CROWD, 1).await?;
        for count in 1..=5 {
            post(&node, "good", 1, 1).await?;
            until_filed(&node, count, secs(2)).await?;
            sleep(secs(2)).await;
        }
        Fallible::Ok(())
    });
}

#[test]
#[ignore = "very slow"]
fn failing_channels_and_a_kind_without_hosts_hold_up_no_other_and_lose_nothing() {
    on_each(&[Store::File, Store::Database], clerks, async |_, node| {
        let crowd = CROWD * 3 / 5;
        outside(&node).has_bug.store(true, SeqCst);
        clerk(&node, "sender").post("absent".into(), String::new(), crowd, 1).await?;
        post(&node, "bad", crowd, 1).await?;
        for count in 1..=3 {
            post(&node, "good", 1, 1).await?;
            until_filed(&node, count, ms(500)).await?;
        }

        sleep(ms(200)).await;
        outside(&node).has_bug.store(false, SeqCst);
        until_filed(&node, 3 + crowd, secs(60)).await?;
        sleep(secs(6)).await;
        until_filed(&node, 3 + crowd, secs(1)).await
    });
}

#[test]
fn sends_sweeps_and_retries_read_no_message_behind_a_failing_one() {
    seeds(1).run(async |world| {
        let messages_read = Arc::<AtomicU64>::default();
        let [a, _b] = start_pooled(&world, ["a", "b"], &messages_read).await?;
        outside(&a).has_bug.store(true, SeqCst);
        post(&a, "bad", 10, 50).await?;
        sleep(secs(40)).await;

        // Two hosts sweep at most five times, each with one more read for the kind. Each channel is retried once.
        messages_read.store(0, SeqCst);
        for _ in 0..20 {
            post(&a, "bad", 10, 1).await?;
            sleep(secs(1)).await;
        }
        assert!(messages_read.load(SeqCst) <= 2 * 5 * (10 + 1) + 10, "{messages_read:?}");

        // A retry ends the pause on the receiver's node too.
        outside(&a).has_bug.store(false, SeqCst);
        for message in a.undelivered::<Clerk>("clerks", 10).await? {
            message.retry().await?;
        }
        until_filed(&a, 700, ms(200)).await
    });
}
