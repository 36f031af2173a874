//! A cluster with files is upgraded node by node under load, rolled back and upgraded again. Then its stored type gains a field.
//!
//! `.ci/upgrade` builds the node of the previous release, and names it in `STARLINGS_PREVIOUS_NODE`. Without that
//! variable the cluster starts on the current build, so only the change of the stored type is tested.

use starlings::prelude::*;
use starlings_processes::teller::{Answer, Ask, Census, TELLERS};

use super::clients::Workload;
use super::run::Run;
use super::tellers::{ALL, Program};

/// The key of a keyed actor that the clients do not use, so only `rewrite_keyed_states` can convert its state.
const IDLE_LEDGER: i64 = -1;

#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_upgrade_and_a_new_field_lose_nothing_that_was_acknowledged() {
    let current = Program::current();
    let previous = Program::previous();
    let run = Run::start(previous.as_ref().unwrap_or(&current), &Workload::ALL).await;
    run.clients.progress(&ALL, &Workload::ALL).await;
    run.tellers.insist(0, |element| Ask::Enter { key: IDLE_LEDGER, element }).await;

    if let Some(previous) = &previous {
        upgrade(&run, previous, &current).await;
        roll_out(&run, previous).await;
        roll_out(&run, &current).await;

        let mixed = census(&run).await;
        assert!(mixed.rows_without_names > 0 && mixed.states_without_names > 0, "{mixed:?}");
    }
    run.tellers.insist(0, |_| Ask::Rewrite).await;
    let converted = census(&run).await;
    assert_eq!(converted.rows_without_names + converted.states_without_names, 0, "{converted:?}");

    let path = env!("CARGO_BIN_EXE_teller-node-next").into();
    roll_out(&run, &Program { path, is_positional: false }).await;
    let after = census(&run).await;
    assert!((1..after.rows).contains(&after.rows_with_added_field), "{after:?}");

    run.judge().await;
    if let Some(previous) = previous {
        println!("upgraded from {}", previous.path.display());
    }
}

/// Method: this build converts empty files of layouts 1 and 2, and fills them. All nodes are killed at once, so no node can
/// copy lost rows from another.
#[tokio::test(flavor = "multi_thread")]
async fn the_previous_release_opens_converted_files() {
    let current = Program::current();
    let previous = Program::previous();
    let workloads = [Workload::Transactions, Workload::Reads];
    let layouts =
        |run: &Run| ALL.map(|node| layout_of(&std::fs::read(run.tellers.file(node)).unwrap()));

    for layout in [1, 2] {
        let file = empty_file(layout).await;
        let run = Run::start_on(&current, &workloads, Some(&file)).await;
        assert_eq!(layouts(&run), [3; 3]);
        run.clients.progress(&ALL, &workloads).await;
        run.tellers.kill_and_replace_all(previous.as_ref().unwrap_or(&current)).await;
        run.judge().await;
    }
}

fn layout_of(file: &[u8]) -> u8 {
    file.strip_prefix(b"starlings tables").map_or(1, |rest| rest[0])
}

/// Returns a tables file of layout 1 or 2 that has no save yet.
async fn empty_file(layout: u8) -> Vec<u8> {
    const HEADER_BYTES: usize = 4096;
    const LOG_BYTES: usize = 2 << 20;

    // A voter saves nothing until it has met the others.
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("tables");
    let config = TablesConfig::voters(TELLERS).stored_in(&path);
    Node::builder(TELLERS[2]).tables(config).start().await.unwrap().shutdown().await;
    let mut file = std::fs::read(path).unwrap();

    if layout == 1 {
        return file.split_off(HEADER_BYTES + 2 * LOG_BYTES);
    }
    file[16] = 2;
    file[1024..HEADER_BYTES].fill(0);
    file.drain(HEADER_BYTES..HEADER_BYTES + LOG_BYTES);
    file
}

/// Upgrades the followers first, so that an old node leads new ones. That node is then restarted once with its old
/// program, so that an old node also follows a new one.
async fn upgrade(run: &Run, old: &Program, new: &Program) {
    let leader = run.tellers.leader().await;
    replace(run, (leader + 1) % 3, new).await;
    replace(run, (leader + 2) % 3, new).await;
    replace(run, leader, old).await;
    replace(run, leader, new).await;
}

async fn roll_out(run: &Run, program: &Program) {
    for node in ALL {
        replace(run, node, program).await;
    }
}

async fn replace(run: &Run, node: usize, program: &Program) {
    run.note(format_args!("{} restarts with {program:?}", TELLERS[node]));
    run.tellers.replace(node, program).await;
    run.clients.progress(&ALL, &Workload::ALL).await;
}

async fn census(run: &Run) -> Census {
    let Answer::Census(census) = run.tellers.insist(0, |_| Ask::Census).await else { panic!() };
    run.note(format_args!("{census:?}"));
    census
}
