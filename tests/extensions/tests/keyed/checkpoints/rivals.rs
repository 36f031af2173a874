//! Residents without checkpoints keep their state when a host returns.

use tokio::time::Instant;

use super::*;

async fn original_states_survive(world: &World, absence: Absence) -> Fallible {
    let [a, b, c] = cluster_of(world, without_checkpoints()).await?;
    start_all(&a, Plan::HandsOnAtExit).await?;
    add_to_all_in_memory(&a, 5).await?;
    let stand_ins = ids_on(&c).await?;
    absence.begin(world, &[&a, &b], &[&c]).await;
    for id in &stand_ins {
        scores(&a).get(id).add_in_memory(2).await?;
    }

    absence.end(world, &[&c]);
    wait(20).await;
    assert_eq!(read_all(&c).await?, [5; TOTAL]);

    // The stand-ins on both sides hand their states to the originals.
    let received = RECEIVED.take();
    assert_eq!(received.iter().filter(|score| **score == 2).count(), stand_ins.len());
    assert!(!stand_ins.is_empty() && !received.contains(&5));
    Ok(())
}

#[test]
fn a_paused_host_brings_the_states_of_its_residents_back() {
    seeds(2).run(async |world| original_states_survive(&world, Absence::Pause).await);
}

#[test]
fn a_host_that_was_cut_off_brings_the_states_of_its_residents_back() {
    seeds(2).run(async |world| original_states_survive(&world, Absence::Partition).await);
}

async fn new_residents_survive(
    world: &World,
    absence: Absence,
    plan: Plan,
    side: usize,
) -> Fallible {
    let hosts = cluster_of(world, without_checkpoints()).await?;
    let [a, b, c] = &hosts;
    absence.begin(world, &[a, b], &[c]).await;
    start_all(&hosts[side], plan).await?;
    add_to_all_in_memory(&hosts[side], 5).await?;

    absence.end(world, &[c]);
    let is_merged = async || [a, b, c].map(roster_len) == [TOTAL; 3];
    starlings::until(secs(60), is_merged).await?;
    let merged_at = Instant::now();
    assert_eq!(read_all(b).await?, [5; TOTAL]);
    assert!(merged_at.elapsed() < secs(2), "the calls took {:?}", merged_at.elapsed());

    wait(15).await;
    assert_eq!(read_all(c).await?, [5; TOTAL]);

    // The larger side may start an instance before it learns of the rival. That instance hands on its empty state.
    let received = RECEIVED.take();
    assert!(received.iter().all(|score| *score == 0 && side == 2), "{received:?}");
    Ok(())
}

#[test]
fn residents_that_were_started_on_the_larger_side_keep_running() {
    for absence in [Absence::Pause, Absence::Partition] {
        seeds(1).run(async |world| {
            new_residents_survive(&world, absence, Plan::HandsOnAtExit, 0).await?;
            assert_eq!(starts(), TOTAL);
            Ok(())
        });
    }
}

#[test]
fn residents_that_were_started_on_the_smaller_side_move_with_their_states() {
    let (absence, plan) = (Absence::Partition, Plan::HandsOnAtExit);
    seeds(4).run(async |world| new_residents_survive(&world, absence, plan, 2).await);
}

/// Sequence: one host of the larger side connects first, and passes the new runs on to the other, which must not start them empty.
#[test]
fn a_host_awaits_the_rival_of_a_run_that_a_third_node_has_passed_on() {
    seeds(1).run(async |world| {
        let [a, b, c] = cluster_of(&world, without_checkpoints()).await?;
        Absence::Partition.begin(&world, &[&a, &b], &[&c]).await;
        wait(30).await;
        start_all(&a, Plan::Quiet).await?;
        let ids_of_b = ids_on(&b).await?;
        for id in ids() {
            scores(&a).stop(&id).await?;
        }
        wait(1).await;
        for id in &ids_of_b {
            scores(&c).start(id, Plan::HandsOnAtExit).await?;
        }

        let merged_len = roster_len(&b) + ids_of_b.len();
        STARTS.take();
        world.heal();
        world.partition(&[&b], &[&c]);
        starlings::until(secs(60), async || roster_len(&b) == merged_len).await?;
        sleep(ms(500)).await;
        assert!(!ids_of_b.is_empty() && !STARTS.take().contains(b.name()));
        Ok(())
    });
}

#[test]
fn residents_of_the_smaller_side_that_hand_nothing_on_keep_running() {
    let (absence, plan) = (Absence::Partition, Plan::Quiet);
    seeds(4).run(async |world| new_residents_survive(&world, absence, plan, 2).await);
}
