//! Which stops and finishes count, and that they leave nothing in the roster.

use starlings::keyed::KeyedError;

use super::*;

/// Longer than the tombstone of a stop lasts.
const TOMBSTONE_GONE_S: u64 = 640;

/// Stops each resident between two checkpoints.
async fn stop_all_while_they_record(node: &Node) -> Fallible {
    let scores = scores(node);
    for id in ids() {
        let add = async || scores.get(&id).add(1).await;
        let (_, stopped, _) = tokio::join!(biased; add(), scores.stop(&id), add());
        assert!(stopped?);
    }
    Ok(())
}

async fn finish_all(node: &Node) -> Fallible {
    for score in all(node) {
        score.finish().await?;
    }
    Ok(())
}

/// Checks that nothing runs, and that the next residents with these ids inherit nothing.
async fn assert_all_ended(node: &Node) -> Fallible {
    assert_eq!(scores(node).list().await?, [""; 0]);
    assert_eq!(ids_on(node).await?, [""; 0]);

    start_all(node, Plan::Quiet).await?;
    assert_eq!(read_all(node).await?, [0; TOTAL]);
    Ok(())
}

#[test]
fn finished_residents_leave_no_keys() {
    seeds(1).run(async |world| {
        let hosts: [Node; 3] = cluster(&world, Plan::RecordsAtExit).await?;
        finish_all(&hosts[0]).await?;
        wait(1).await;

        assert_eq!(hosts.each_ref().map(roster_len), [0; 3]);
        assert_all_ended(&hosts[1]).await
    });
}

#[test]
fn a_stop_during_a_checkpoint_leaves_only_its_tombstone() {
    seeds(2).run(async |world| {
        let hosts: [Node; 3] = cluster(&world, Plan::RecordsAtExit).await?;
        stop_all_while_they_record(&hosts[0]).await?;
        wait(1).await;

        assert_eq!(hosts.each_ref().map(roster_len), [TOTAL; 3]);
        assert_eq!(starts(), TOTAL);
        assert_all_ended(&hosts[1]).await
    });
}

#[test]
fn a_resident_that_reuses_an_id_at_once_keeps_its_own_checkpoint() {
    seeds(1).run(async |world| {
        let [a, _b, c] = cluster(&world, Plan::RecordsAtExit).await?;
        for id in ids() {
            scores(&a).stop(&id).await?;
            scores(&a).start(&id, Plan::Quiet).await?;
            scores(&a).get(id).add(2).await??;
        }

        kill(&world, &c).await;
        assert_eq!(read_all(&a).await?, [2; TOTAL]);
        Ok(())
    });
}

#[test]
fn a_finish_on_the_smaller_side_does_not_count() {
    seeds(1).run(async |world| {
        let [a, b, c] = cluster(&world, Plan::Quiet).await?;
        Absence::Partition.begin(&world, &[&a, &b], &[&c]).await;
        finish_all(&c).await?;
        wait(70).await;
        assert_eq!(scores(&c).list().await?, [""; 0]);

        world.heal();
        wait(20).await;
        assert_eq!((scores(&c).list().await?.len(), roster_len(&c)), (TOTAL, 2 * TOTAL));
        kill(&world, &a).await;
        assert_eq!(read_all(&c).await?, [5; TOTAL]);
        Ok(())
    });
}

#[test]
fn an_id_that_has_finished_on_the_smaller_side_is_refused_until_it_is_stopped() {
    seeds(1).run(async |world| {
        let [a, b, c] = cluster(&world, Plan::Quiet).await?;
        Absence::Partition.begin(&world, &[&a, &b], &[&c]).await;
        finish_all(&c).await?;
        wait(1).await;
        for id in ids() {
            let error = scores(&c).start(&id, Plan::Quiet).await.unwrap_err();
            assert!(matches!(error, KeyedError::Start(_)), "{error}");
            assert!(error.to_string().contains("has lost most of the other hosts"), "{error}");
        }
        scores(&c).stop("s0").await?;
        scores(&c).start("s0", Plan::Quiet).await?;

        world.heal();
        wait(20).await;
        let after = read_all(&c).await?;
        assert_eq!((after[0], &after[1..]), (0, &[5; TOTAL - 1][..]));
        Ok(())
    });
}

#[test]
fn a_finish_on_the_larger_side_counts_and_leaves_no_keys() {
    seeds(1).run(async |world| {
        let [a, b, c] = cluster(&world, Plan::Quiet).await?;
        Absence::Partition.begin(&world, &[&a, &b], &[&c]).await;
        finish_all(&a).await?;
        add_to_all(&c, 1000).await?;
        world.heal();
        wait(80).await;

        assert_eq!([&a, &b, &c].map(roster_len), [0; 3]);
        assert_all_ended(&c).await
    });
}

#[test]
fn the_finishes_of_the_only_survivor_leave_no_keys_once_hosts_are_replaced() {
    seeds(1).run(async |world| {
        let [a, b, c] = cluster(&world, Plan::Quiet).await?;
        kill(&world, &a).await;
        kill(&world, &b).await;
        finish_all(&c).await?;
        let a = world.restart(&a).await?;
        wait(80).await;

        assert_eq!([&a, &c].map(roster_len), [0; 2]);
        assert_all_ended(&a).await
    });
}

/// The absence outlasts the tombstones, and the other side keeps recording.
async fn stop_during(world: &World, absence: Absence, is_on_smaller_side: bool) -> Fallible {
    let [a, b, c] = cluster(world, Plan::RecordsAtExit).await?;
    absence.begin(world, &[&a, &b], &[&c]).await;
    let (stopper, other) = if is_on_smaller_side { (&c, &a) } else { (&a, &c) };
    stop_all_while_they_record(stopper).await?;
    wait(TOMBSTONE_GONE_S).await;
    if absence == Absence::Partition {
        add_to_all(other, 1).await?;
    }

    absence.end(world, &[&c]);
    wait(90).await;
    assert_eq!([&a, &b, &c].map(roster_len), [0; 3]);
    assert_all_ended(&b).await
}

#[test]
#[ignore = "very slow"]
fn a_stop_counts_on_either_side_and_leaves_no_keys() {
    seeds(1).run(async |world| stop_during(&world, Absence::Pause, false).await);
    seeds(1).run(async |world| stop_during(&world, Absence::Partition, false).await);
    seeds(1).run(async |world| stop_during(&world, Absence::Partition, true).await);
}

#[test]
fn a_stop_kills_a_hung_handler_after_twice_the_shutdown_time() {
    seeds(1).run(async |world| {
        let [a] = cluster_of(&world, without_checkpoints().shutdown(secs(3))).await?;
        scores(&a).start("s0", Plan::Quiet).await?;
        let hung = scores(&a).get("s0").pid().await?;
        hung.hang()?;
        wait(1).await;

        assert!(scores(&a).stop("s0").await?);
        scores(&a).start("s0", Plan::Quiet).await?;
        wait(5).await;
        assert_eq!((a.is_alive(hung.as_ref()), starts()), (true, 1));
        wait(2).await;
        assert_eq!((a.is_alive(hung.as_ref()), starts()), (false, 2));
        assert!(problem(&a, "KeyedKilled").is_some());
        assert_eq!(scores(&a).get("s0").read().await?, 0);
        Ok(())
    });
}

#[test]
fn a_stop_kills_a_hung_handler_whose_shard_has_moved_on() {
    seeds(1).run(async |world| {
        let [a] = cluster(&world, Plan::Quiet).await?;
        let mut hung = Vec::new();
        for score in all(&a) {
            hung.push(score.pid().await?);
            score.hang()?;
        }
        let [b] = hosts_of(&world, ["b"], with_checkpoints()).await?;
        wait(30).await;
        assert!(!ids_on(&b).await?.is_empty());
        assert!(hung.iter().all(|pid| a.is_alive(pid.as_ref())), "a move kills no handler");

        for id in ids() {
            scores(&b).stop(&id).await?;
        }
        wait(15).await;
        assert!(!hung.iter().any(|pid| a.is_alive(pid.as_ref())));
        assert_all_ended(&b).await
    });
}
