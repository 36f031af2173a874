//! Sessions that finish after a silence are in use on the larger side, while their copies on the smaller side fall silent.

use std::rc::Rc;

use super::*;

/// Runs `fault` with the hosts that stay and those that are absent. No session may end, or lose a confirmed change.
fn sessions_survive<const N: usize>(
    silence_s: u64,
    fault: impl AsyncFn(&World, &[&Node], &[&Node]),
) {
    seeds(1).run(async |world| {
        let hosts: [Node; N] = cluster(&world, Plan::Session(secs(silence_s))).await?;
        let is_over = Rc::new(Cell::new(false));
        let client = |session| keep_using(session, silence_s / 6, Rc::clone(&is_over));
        let clients: Vec<_> = all(&hosts[0]).map(|session| world.spawn(client(session))).collect();

        let hosts = hosts.each_ref();
        let (staying, absent) = hosts.split_at(N.div_ceil(2));
        fault(&world, staying, absent).await;
        wait(25).await;

        is_over.set(true);
        let mut confirmed = Vec::new();
        for client in clients {
            confirmed.push(client.await?);
        }
        assert_eq!(read_all(absent[0]).await?, confirmed);
        Ok(())
    });
}

/// Returns the last confirmed score.
async fn keep_using(session: Ref<Score>, pause_s: u64, is_over: Rc<Cell<bool>>) -> u32 {
    let mut confirmed = 5;
    while !is_over.get() {
        if let Ok(Ok(score)) = session.add(1).await {
            assert!(score > confirmed, "the score has gone back from {confirmed} to {score}");
            confirmed = score;
        }
        wait(pause_s).await;
    }
    confirmed
}

async fn be_absent(absence: Absence, world: &World, staying: &[&Node], absent: &[&Node]) {
    absence.begin(world, staying, absent).await;
    wait(25).await;
    absence.end(world, absent);
}

async fn pause(world: &World, staying: &[&Node], absent: &[&Node]) {
    be_absent(Absence::Pause, world, staying, absent).await;
}

async fn cut_off(world: &World, staying: &[&Node], absent: &[&Node]) {
    be_absent(Absence::Partition, world, staying, absent).await;
}

#[test]
fn sessions_survive_the_pause_of_one_host_of_three() {
    sessions_survive::<3>(25, pause);
}

#[test]
fn sessions_survive_the_pause_of_one_host_of_two() {
    sessions_survive::<2>(25, pause);
}

#[test]
#[ignore = "slow"]
fn sessions_survive_the_pause_of_two_hosts_of_five() {
    sessions_survive::<5>(25, pause);
}

#[test]
fn sessions_survive_when_one_host_of_three_is_cut_off() {
    sessions_survive::<3>(25, cut_off);
}

#[test]
#[ignore = "slow"]
fn sessions_survive_when_two_hosts_of_five_are_cut_off() {
    sessions_survive::<5>(25, cut_off);
}

#[test]
#[ignore = "very slow"]
fn sessions_survive_if_they_fall_silent_before_the_host_knows_that_it_is_cut_off() {
    sessions_survive::<3>(6, cut_off);
}

#[test]
fn sessions_survive_when_one_host_can_only_receive() {
    sessions_survive::<3>(25, async |world, staying, absent| {
        staying.iter().for_each(|host| world.one_way(absent[0], host));
        wait(40).await;
        world.heal();
    });
}

#[test]
#[ignore = "slow"]
fn sessions_survive_when_a_host_is_cut_off_in_two_steps() {
    sessions_survive::<3>(50, async |world, staying, absent| {
        world.partition(&staying[..1], absent);
        wait(25).await;
        cut_off(world, staying, absent).await;
    });
}
