//! All three voters are killed under load, one after another, and replaced under new names.
//!
//! `voters.rs` measures the pauses of the same sequence, on a virtual clock.

use starlings_processes::teller::{Answer, Ask};

use super::clients::Workload;
use super::run::Run;
use super::tellers::{ALL, Program};

/// Method: every node has only the first list of voters, and the last replacement leaves none of its names.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "very slow"]
async fn all_voters_are_killed_and_replaced_under_new_names() {
    let run = Run::start(&Program::current(), &Workload::ALL).await;
    let Run { tellers, clients, .. } = &run;
    clients.progress(&ALL, &Workload::ALL).await;
    let first = tellers.leader().await;
    for (turn, name) in ["d@localhost", "e@localhost", "f@localhost"].into_iter().enumerate() {
        let [victim, next, previous] = ALL.map(|step| (first + turn + step) % 3);
        let gone = tellers.name(victim);
        run.note(format_args!("{gone} is killed"));
        tellers.kill(&[victim]).await;
        clients.progress(&[next, previous], &[Workload::Transactions]).await;
        run.note("the other two write");
        tellers.start_renamed(victim, name).await;
        let voters = ALL.map(|node| tellers.name(node).to_owned()).to_vec();
        for ask in [Ask::SetVoters(voters), Ask::Forget(gone.to_owned())] {
            assert_eq!(tellers.insist(next, |_| ask.clone()).await, Answer::Done);
        }
        run.note(format_args!("{name} votes"));
        clients.progress(&ALL, &[Workload::Transactions]).await;
    }
    run.judge().await;
}
