//! How often checkpoints are sent, and how long they and a host's stop wait for the network.

use starlings_fixtures::world::fix_delay;

use super::*;

const STATE_BYTES: usize = 50_000;

/// Records 400 states within two seconds.
async fn record_quickly(score: Ref<Score>) {
    score.pad(STATE_BYTES).await.unwrap();
    for _ in 0..400 {
        score.add_without_waiting(1).await.unwrap();
        sleep(ms(5)).await;
    }
}

fn states_sent(world: &World, node: &Node, bytes_before: u64) -> u64 {
    (world.traffic(node).bytes - bytes_before) / STATE_BYTES as u64
}

#[test]
fn a_slow_link_gets_only_the_newest_states_and_others_are_still_confirmed() {
    seeds(1).run(async |world| {
        let [a, b, _c] = cluster(&world, Plan::Quiet).await?;
        let ids = ids_on(&a).await?;
        let [busy, other] = [&ids[0], &ids[1]].map(|id| scores(&a).get(id));
        fix_delay(&world, ms(100));

        let bytes_before = world.traffic(&a).bytes;
        let recording = world.spawn(record_quickly(busy));
        for expected in 6..10 {
            assert_eq!(other.add(1).await??, expected);
        }
        recording.await?;
        wait(1).await;

        // Each of the two peers gets one state for each round trip.
        let sent = states_sent(&world, &a, bytes_before);
        assert!(sent <= 2 * 12, "{sent} states were sent");
        assert_eq!(roster_len(&b), 2 * TOTAL);

        kill(&world, &a).await;
        assert_eq!(scores(&b).get(&ids[0]).read().await?, 405);
        Ok(())
    });
}

/// A connection in a world buffers without limit, so the bytes that were written show what a real node would hold.
#[test]
fn nothing_piles_up_for_hosts_that_do_not_read() {
    seeds(1).run(async |world| {
        let [a, b, c] = cluster(&world, Plan::Quiet).await?;
        let id = ids_on(&a).await?.remove(0);
        world.partition(&[&a], &[&b, &c]);

        let bytes_before = world.traffic(&a).bytes;
        record_quickly(scores(&a).get(&id)).await;
        world.heal();
        wait(1).await;
        let sent = states_sent(&world, &a, bytes_before);
        assert!(sent <= 2 * 3, "{sent} states were sent");

        kill(&world, &a).await;
        assert_eq!(scores(&b).get(&id).read().await?, 405);
        Ok(())
    });
}

#[test]
fn each_of_several_confirmed_checkpoints_takes_one_round_trip() {
    seeds(1).run(async |world| {
        let [a, _b, _c] = cluster(&world, Plan::Quiet).await?;
        let score = scores(&a).get(ids_on(&a).await?.remove(0));
        for delay in [ms(0), ms(3)] {
            fix_delay(&world, delay);
            wait(1).await;
            for _ in 0..3 {
                let begun = world.elapsed();
                score.add(1).await??;
                assert_eq!(world.elapsed() - begun, 2 * delay);
            }
        }
        Ok(())
    });
}

/// Sequence: a link is so fast that a round ends between any two checkpoints.
#[test]
fn checkpoints_that_nobody_waits_for_share_a_round() {
    seeds(1).run(async |world| {
        let [a, b, _c] = cluster(&world, Plan::Quiet).await?;
        let id = ids_on(&a).await?.remove(0);
        let score = scores(&a).get(&id);
        score.pad(STATE_BYTES).await?;
        fix_delay(&world, ms(0));
        wait(1).await;

        let bytes_before = world.traffic(&a).bytes;
        for _ in 0..100 {
            score.add_without_waiting(1).await?;
            tokio::task::yield_now().await;
        }
        wait(1).await;
        let sent = states_sent(&world, &a, bytes_before);
        assert!(sent <= 2 * 3, "{sent} states were sent");

        kill(&world, &a).await;
        assert_eq!(scores(&b).get(&id).read().await?, 105);
        Ok(())
    });
}

/// Sequence: a host names the successors of its shards, and closes them once its peers have acknowledged that.
#[test]
fn a_host_stops_within_ten_round_trips() {
    seeds(1).run(async |world| {
        let [a, _b, _c] = cluster(&world, Plan::Quiet).await?;
        fix_delay(&world, ms(2));
        wait(1).await;

        let begun = world.elapsed();
        a.shutdown().await;
        let time = world.elapsed() - begun;
        assert!(time <= 10 * ms(4), "{time:?}");
        Ok(())
    });
}

/// Sequence: a host names the successors of its shards, and one peer never acknowledges that.
#[test]
fn a_frozen_peer_does_not_keep_the_residents_of_a_stopping_host_from_moving() {
    seeds(1).run(async |world| {
        let [a, b, c] = cluster(&world, Plan::Quiet).await?;
        let ids_before = ids_on(&b).await?.len();
        world.pause(&c);
        world.spawn(async move { a.shutdown().await });

        wait(3).await;
        assert!(ids_on(&b).await?.len() > ids_before);
        Ok(())
    });
}
