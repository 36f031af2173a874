//! What operators hear of residents that begin again, or have run twice.

use starlings::inspection::Query;
use starlings_fixtures::log_to;
use tempfile::NamedTempFile;

use super::*;

const RESTARTED: &str = "ResidentsRestarted";
const RAN_TWICE: &str = "ResidentsRanTwice";

/// The numbers in an event.
#[derive(Debug, PartialEq, Eq)]
struct Count {
    residents: usize,
    with_checkpoint: usize,
}

async fn events(node: &Node, kind: &str) -> Fallible<Vec<Count>> {
    let report = node.report(node.name(), Query::new("events")).await?;
    let mut counts = Vec::new();
    for row in 0..report.rows.len() {
        let cell = |column| report.cell(row, column).unwrap().to_string();
        if cell("kind") == kind {
            assert_eq!(cell("about"), "scores");
            let why = cell("why");
            let mut numbers = why.split([' ', '(']).filter_map(|word| word.parse().ok());
            let [residents, with_checkpoint] = [(); 2].map(|()| numbers.next().unwrap());
            counts.push(Count { residents, with_checkpoint });
        }
    }
    Ok(counts)
}

/// Starts three hosts, on which the first half of the residents has a checkpoint.
async fn half_recorded(world: &World) -> Fallible<[Node; 3]> {
    let hosts: [Node; 3] = cluster_of(world, with_checkpoints()).await?;
    start_all(&hosts[0], Plan::Quiet).await?;
    for score in all(&hosts[0]).take(TOTAL / 2) {
        score.add(5).await??;
    }
    Ok(hosts)
}

/// The one event that tells of some residents of [`half_recorded`].
fn expected(residents: &[String]) -> Vec<Count> {
    let with_checkpoint = ids().take(TOTAL / 2).filter(|id| residents.contains(id)).count();
    if residents.is_empty() {
        return Vec::new();
    }
    vec![Count { residents: residents.len(), with_checkpoint }]
}

fn warnings(log: &NamedTempFile, text: &str) -> usize {
    let log = std::fs::read_to_string(log).unwrap();
    log.lines().filter(|line| line.contains("WARN") && line.contains(text)).count()
}

#[test]
fn each_host_tells_once_of_the_residents_that_it_has_restarted() {
    for lose in [World::kill, World::power_off] {
        seeds(1).run(async |world| {
            let log = NamedTempFile::new()?;
            let _guard = log_to(tracing_subscriber::fmt().with_writer(log.reopen()?).finish());
            let [a, b, c] = half_recorded(&world).await?;
            let lost = ids_on(&c).await?;
            lose(&world, &c);
            wait(20).await;

            let mut events_len = 0;
            for host in [&a, &b] {
                let mut adopted = ids_on(host).await?;
                adopted.retain(|id| lost.contains(id));
                assert_eq!(events(host, RESTARTED).await?, expected(&adopted));
                assert_eq!(events(host, RAN_TWICE).await?, []);
                events_len += usize::from(!adopted.is_empty());
            }
            assert!(events_len > 0);
            assert_eq!(
                warnings(&log, "started again here because their node was lost"),
                events_len
            );
            Ok(())
        });
    }
}

#[test]
fn a_returning_host_tells_once_of_the_residents_that_ran_twice() {
    for absence in [Absence::Pause, Absence::Partition] {
        seeds(1).run(async |world| {
            let log = NamedTempFile::new()?;
            let _guard = log_to(tracing_subscriber::fmt().with_writer(log.reopen()?).finish());
            let [a, b, c] = half_recorded(&world).await?;
            let mut doubles = ids_on(&c).await?;
            absence.begin(&world, &[&a, &b], &[&c]).await;
            if absence == Absence::Partition {
                doubles = ids().collect();
            }

            absence.end(&world, &[&c]);
            wait(30).await;
            assert_eq!(events(&c, RAN_TWICE).await?, expected(&doubles));
            assert_eq!([events(&a, RAN_TWICE).await?, events(&b, RAN_TWICE).await?], [[], []]);
            assert_eq!(warnings(&log, "ran both here and on another node"), 1);
            Ok(())
        });
    }
}

#[test]
fn a_rolling_restart_is_no_incident() {
    for (keyed, plan) in [
        (with_checkpoints(), Plan::RecordsAtExit),
        (without_checkpoints(), Plan::HandsOnAtExit),
        (without_checkpoints(), Plan::Quiet),
    ] {
        seeds(1).run(async |world| {
            let mut hosts: [Node; 3] = cluster_of(&world, keyed.clone()).await?;
            start_all(&hosts[0], plan).await?;
            for turn in 0..3 {
                restart_in_turn(&world, &mut hosts[turn..=turn]).await?;
                for host in &hosts {
                    assert_eq!(events(host, RESTARTED).await?, []);
                    assert_eq!(events(host, RAN_TWICE).await?, []);
                }
            }
            Ok(())
        });
    }
}

/// Keeps its state only in checkpoints, and has no handler for `HandedOn`.
struct Tally;

#[actor(name = "it.checkpointed_tally")]
impl Tally {
    fn init(cx: &mut Cx<Self>) -> anyhow::Result<Self> {
        let starts: u32 = cx.handed_on_or_default()?;
        cx.checkpoint(&(starts + 1))?;
        Ok(Self)
    }
}

#[test]
fn a_resident_with_a_checkpoint_needs_no_handler_for_the_state_of_a_stale_instance() {
    seeds(1).run(async |world| {
        let keyed = Keyed::<Tally>::residents().shards(16).checkpoints::<u32>();
        let [a, b, c] = cluster_of(&world, keyed).await?;
        for id in ids() {
            a.keyed::<Tally>("scores").start(&id, ()).await?;
        }
        wait(1).await;

        Absence::Pause.begin(&world, &[&a, &b], &[&c]).await;
        world.resume(&c);
        wait(30).await;
        assert_eq!(events(&c, RAN_TWICE).await?.len(), 1);
        assert_eq!([&a, &b].map(|host| problem(host, "UnhandledEvent")), [None, None]);
        Ok(())
    });
}
