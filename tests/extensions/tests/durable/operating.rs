//! The report and the controls on which the shell's `durable` commands are built.

use starlings::inspection::{Query, Report};
use starlings_tables::internal::shell::Control;
use starlings_testing::DatabaseFault;

use super::*;

async fn list(node: &Node, filter: &str) -> Fallible<Report> {
    Ok(node.report(node.name(), Query::new("durable_messages").filter(filter)).await?)
}

fn first(report: &Report, column: &str) -> String {
    report.cell(0, column).unwrap().to_string()
}

async fn run(node: &Node, control: Control) -> Fallible<bool> {
    Ok(control.run_on(node, node.name(), secs(60)).await??)
}

#[test]
fn a_listed_message_is_retried_by_its_id() {
    on_each(&[Store::File, Store::Database], bank, async |_, node| {
        outside(&node).has_bug.store(true, SeqCst);
        account(&node, "k").tell(treasury(&node), 13, 2).await?;
        sleep(secs(30)).await;
        let listed = list(&node, "failing").await?;
        let cells =
            ["sender", "receiver", "method", "waiting"].map(|column| first(&listed, column));
        assert_eq!(cells, ["accounts/k", "treasury", "note", "2"]);
        assert!(first(&listed, "error").contains("an unlucky number"));

        outside(&node).has_bug.store(false, SeqCst);
        assert!(run(&node, Control::Retry(first(&listed, "id"))).await?);
        sleep(secs(6)).await;
        assert_eq!(treasury(&node).notes().await?, [13, 14]);
        assert_eq!(list(&node, "").await?.total, 0);
        Ok(())
    });
}

#[test]
fn a_repeated_discard_spares_the_next_message_of_a_receiver_without_a_host() {
    on_each(&[Store::File, Store::Database], bank, async |_, node| {
        let to = late(&node);
        account(&node, "k").tell(to.clone(), 1, 2).await?;
        let listed = list(&node, "late/").await?;
        assert_eq!(first(&listed, "state"), "waiting");

        let discard = Control::Discard(first(&listed, "id"));
        assert!(run(&node, discard.clone()).await?);
        assert!(!run(&node, discard).await?);

        start_late(&node).await?;
        assert_eq!(to.notes().await?, [2]);
        Ok(())
    });
}

#[test]
fn an_old_store_lists_its_messages_once_a_node_with_durable_actors_has_switched_it() {
    on_each(&[Store::Database], Vec::new, async |world, node| {
        switching::store_old_records(world).await?;
        assert!(list(&node, "").await.unwrap_err().to_string().contains("runs durable actors"));

        switching::start_bank(&node).await?;
        sleep(secs(30)).await;
        assert_eq!(first(&list(&node, "late/k").await?, "waiting"), "3");
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_filter_or_a_higher_limit_finds_the_messages_beyond_the_first_thousand() {
    on_each(&[Store::File, Store::Database], bank, async |_, node| {
        for key in 1000..2100 {
            account(&node, "k").tell(node.keyed("absent").get(key.to_string()), 1, 1).await?;
        }

        assert_eq!(list(&node, "").await?.total, 1000);
        assert_eq!(list(&node, "absent/2099").await?.total, 1);
        let all = node.report(node.name(), Query::new("durable_messages").limit(2000)).await?;
        assert_eq!(all.rows.len(), 1100);
        Ok(())
    });
}

#[test]
fn the_report_gives_the_cause_while_the_store_cannot_be_read() {
    on_three(seeds(1), async |world, [a, b, c]| {
        account(&a, "k").tell(late(&a), 1, 1).await?;
        world.partition(&[&a], &[&b, &c]);
        world.break_database(&[&a], DatabaseFault::Unreachable);
        sleep(secs(15)).await;

        let listed = list(&a, "late/").await?;
        assert_eq!((listed.total, first(&listed, "state").as_str()), (1, "unreadable"));
        let cause = a.tables().waiting_messages(1, |_| true).await.unwrap_err().to_string();
        assert!(first(&listed, "error").ends_with(&cause), "{listed:?} lacks: {cause}");

        world.heal();
        sleep(secs(15)).await;
        assert_eq!(first(&list(&a, "late/").await?, "receiver"), "late/k");
        Ok(())
    });
}
