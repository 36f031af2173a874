//! Every way in which a process starts and ends.

use std::fs::{self, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;

use starlings::until;
use starlings_fixtures::{DEADLINE, free_address};
use tokio::io::AsyncReadExt as _;

use crate::common::{COOKIE, Service, date_in, passes, request, send};

/// A sixth of this exceeds the deadline, so a test fails if the process waits for a step of its shutdown to time out.
const LONG_GRACE: (&str, &str) = ("GRACE_PERIOD", "3600");
const SHORT_GRACE: (&str, &str) = ("GRACE_PERIOD", "12");
const NO_PROBES: (&str, &str) = ("OBSERVER", "");
const MEMORY: (&str, &str) = ("STORE", "memory");
const SHUT_DOWN: &str = "node shutting down";

#[tokio::test]
async fn without_probes_an_interrupt_waits_for_no_load_balancer() {
    let mut service = Service::new("tree");
    service.start(&[LONG_GRACE, NO_PROBES]).logs("the supervision tree has started").await;
    service.signal("INT");
    service.exits(0, "starting with NAMES=off NODE=shop@localhost STORE=./shop-data").await;
}

#[tokio::test]
async fn a_withdrawn_node_keeps_serving_until_a_second_signal() {
    let mut service = Service::new("serves");
    service.start(&[LONG_GRACE]).ready().await;
    service.signal("TERM");
    until(DEADLINE, async || !passes(service.probes, "ready").await).await.unwrap();
    let mut events = send(service.http, "GET /events").await.unwrap();
    events.read_u8().await.unwrap();
    service.signal("TERM");
    service.exits(1, "a second signal has arrived").await;
}

#[tokio::test]
async fn a_signal_ends_a_start_that_waits_for_its_voters() {
    let mut service = Service::new("serves");
    let listen = free_address().to_string();
    service.start(&[
        LONG_GRACE,
        ("NODE", "a@localhost"),
        ("VOTERS", "a@localhost,b@localhost,c@localhost"),
        ("STORE", "./data"),
        ("COOKIE", COOKIE),
        ("LISTEN", &listen),
        ("DISCOVER", &format!("hosts:{listen}")),
    ]);
    service.logs("the service is waiting to start").await;
    assert!(passes(service.probes, "live").await);
    assert!(!passes(service.probes, "ready").await);
    service.signal("TERM");
    service.exits(0, "a signal has ended the start waiting=").await;
}

#[tokio::test]
async fn a_taken_port_ends_the_process() {
    let mut service = Service::new("serves");
    let node = free_address();
    for address in [node, service.probes, service.http] {
        let _taken = TcpListener::bind(address).unwrap();
        let listen = node.to_string();
        service.start(&[
            LONG_GRACE,
            MEMORY,
            ("NODE", "a@localhost"),
            ("COOKIE", COOKIE),
            ("LISTEN", &listen),
        ]);
        service.exits(1, "Address already in use").await;
    }
}

#[tokio::test]
async fn a_read_only_folder_ends_the_process() {
    let mut service = Service::new("unprivileged");
    let folder = tempfile::tempdir().unwrap();
    fs::set_permissions(folder.path(), Permissions::from_mode(0o555)).unwrap();
    service.start(&[LONG_GRACE, ("STORE", folder.path().to_str().unwrap())]);
    service.exits(1, "Permission denied (os error 13); each node needs a writable folder").await;
}

#[tokio::test]
async fn a_folder_is_refused_under_another_name() {
    let mut service = Service::new("done");
    service.start(&[]).exits(0, SHUT_DOWN).await;
    service.start(&[("NODE", "shop@h2")]).exits(1, "belongs to the node shop@localhost").await;
}

#[tokio::test]
async fn a_named_folder_must_exist_and_hold_no_other_tables_file() {
    let (mut service, tomorrow) = (Service::new("done"), date_in(1));
    let create = ("CREATE_UNTIL", &*tomorrow);
    service.start(&[("STORE", "./dtaa"), create]).exits(1, "./dtaa, which must exist").await;
    assert!(!service.path().join("dtaa").exists());
    fs::write(service.path().join("data/shop.tables"), "").unwrap();
    service.start(&[("STORE", "./data"), create]).exits(1, "rename it to starlings.tables").await;
}

#[tokio::test]
async fn tables_are_created_in_a_named_folder_only_with_a_permission() {
    let (mut service, store) = (Service::new("done"), ("STORE", "./data"));
    service.start(&[store, ("CREATE_UNTIL", "2999-01-01")]).exits(1, "or earlier").await;
    service.levels = "shop=debug";
    service.start(&[store, ("CREATE_UNTIL", &date_in(-1))]).logs("attach HOST:PORT init").await;
    service.signal("TERM");
    service.exits(0, "the service is waiting to start").await;
    service.levels = "";
    service.start(&[store, ("CREATE_UNTIL", &date_in(1))]).exits(0, "tree has started").await;
    service.start(&[store]).exits(0, "tree has started").await;
    fs::remove_file(service.path().join("data/starlings.tables")).unwrap();
    service.start(&[store]).logs("start once with STARLINGS_CREATE=always").await;
    service.kill().await;
    service.start(&[store, ("CREATE", "always")]).exits(0, "tree has started").await;
}

#[tokio::test]
async fn the_cause_of_a_failure_is_shown_whatever_the_log_levels() {
    let mut service = Service::new("done");
    for levels in ["shop=debug", "off"] {
        service.levels = levels;
        service.start(&[("STOER", "memory")]).exits(1, "the nearest one is STARLINGS_STORE").await;
    }
}

#[tokio::test]
async fn empty_variables_count_as_unset() {
    for empty in ["", "''"] {
        let variables =
            [MEMORY, ("COOKIE", COOKIE), ("DISCOVER", empty), ("OBSERVER_TOKEN", empty)];
        Service::new("done").start(&variables).exits(0, SHUT_DOWN).await;
    }
}

#[tokio::test]
async fn the_shell_attaches_with_the_same_quoted_cookie() {
    let (mut service, listen) = (Service::new("serves"), free_address().to_string());
    let cookie = format!("\"{COOKIE}\"");
    let variables = [MEMORY, ("NODE", "a@localhost"), ("LISTEN", &listen), ("COOKIE", &cookie)];
    service.start(&variables).ready().await;
    for cookie in [&cookie, COOKIE] {
        let mut shell = tokio::process::Command::new(starlings_processes::binary::starlings());
        shell.env_clear().env("STARLINGS_COOKIE", cookie).env("STARLINGS_NAMES", "off");
        let output = shell.args(["attach", &listen, "nodes"]).output().await.unwrap();
        assert!(output.status.success(), "{output:?}");
    }
}

#[tokio::test]
async fn a_node_starts_only_if_it_answers_at_the_address_that_it_advertises() {
    let [advertised, wrong] = [(); 2].map(|()| free_address().to_string());
    let variables = |node, listen| {
        [
            MEMORY,
            ("COOKIE", COOKIE),
            ("ADVERTISE", &*advertised),
            ("NODE", node),
            ("LISTEN", listen),
        ]
    };
    let (mut a, mut b) = (Service::new("serves"), Service::new("serves"));
    a.start(&variables("a@localhost", &wrong)).logs("cannot reach itself").await;
    b.start(&variables("b@localhost", &advertised)).ready().await;
    a.logs("b@localhost answers there").await;
    assert!(!passes(a.probes, "ready").await);
}

#[tokio::test]
async fn a_node_waits_while_a_later_process_with_its_name_has_its_advertised_address() {
    let [advertised, other] = [(); 2].map(|()| free_address().to_string());
    let variables = |listen| {
        [
            MEMORY,
            ("NODE", "a@localhost"),
            ("COOKIE", COOKIE),
            ("ADVERTISE", &*advertised),
            ("LISTEN", listen),
        ]
    };
    let (mut earlier, mut later) = (Service::new("serves"), Service::new("serves"));
    earlier.start(&variables(&other)).logs("cannot reach itself").await;
    later.start(&variables(&advertised)).ready().await;
    earlier.logs("a process that started later answers").await;
    assert!(!passes(earlier.probes, "ready").await);
}

#[tokio::test]
async fn tables_without_a_place_refuse_their_first_use() {
    for program in ["table", "jobs", "jobs_in_tables"] {
        let listen = free_address().to_string();
        let own = [("NODE", "a@localhost"), ("LISTEN", &listen), ("COOKIE", COOKIE)];
        let hosts = format!("hosts:{listen}");
        let mut service = Service::new(program);
        service.start(&[&own[..], &[MEMORY, ("DISCOVER", &hosts)]].concat());
        service.exits(1, "this node has no tables: in a cluster, set STARLINGS_VOTERS").await;
    }
}

#[tokio::test]
async fn the_process_fails_when_the_supervisor_gives_up() {
    let mut service = Service::new("serves");
    service.start(&[LONG_GRACE]).ready().await;
    request(service.http, "GET /jam").await.unwrap();
    service.exits(1, "the top supervisor has exited").await;
    let log = service.log();
    assert!(log.contains(SHUT_DOWN));

    let last_line = log.lines().last().unwrap();
    let cause = "exited: Shutdown; the restart limit was reached when the child";
    assert!(last_line.contains(cause) && last_line.contains("exited with"), "{log}");
}

#[tokio::test]
async fn a_service_is_alive_but_not_ready_while_its_children_keep_crashing() {
    let mut service = Service::new("without_intensity");
    service.start(&[MEMORY]).ready().await;

    let has_backed_off = async || {
        // The request fails while the printer restarts.
        let _ = request(service.http, "GET /jam").await;
        !passes(service.probes, "ready").await
    };
    until(DEADLINE, has_backed_off).await.unwrap();
    assert!(passes(service.probes, "live").await);
    service.logs("the children of the top supervisor keep failing").await;

    service.ready().await;
}

#[tokio::test]
async fn a_panic_of_the_program_shuts_the_node_down() {
    let mut service = Service::new("panics");
    service.start(&[LONG_GRACE]).exits(1, "out of paper").await;
    assert!(service.log().contains(SHUT_DOWN));
}

#[tokio::test]
async fn a_program_that_ignores_stop_is_never_ready_and_is_cut_off() {
    let mut service = Service::new("deaf");
    service.start(&[SHORT_GRACE]).logs("the supervision tree has started").await;
    let refusal = request(service.probes, "GET /health/ready").await.unwrap_err();
    assert!(refusal.contains("awaits `stop`"), "{refusal}");
    service.signal("TERM");
    service.exits(1, "the program was cut off").await;
    assert!(service.log().contains(SHUT_DOWN));
}

#[tokio::test]
async fn a_stream_of_events_does_not_keep_the_node_from_shutting_down() {
    let mut service = Service::new("serves");
    service.start(&[SHORT_GRACE, MEMORY]).ready().await;
    let mut events = send(service.http, "GET /events").await.unwrap();
    events.read_u8().await.unwrap();
    service.stop().await;
}

#[tokio::test]
async fn a_shutdown_that_is_cut_off_fails() {
    let mut service = Service::new("stubborn");
    service.start(&[("GRACE_PERIOD", "20"), MEMORY]).ready().await;
    service.signal("TERM");
    service.exits(1, "the shutdown was cut off in the phase").await;
}

#[tokio::test]
async fn a_program_that_blocks_its_thread_ends_with_the_grace_period() {
    let mut service = Service::new("blocks");
    service.start(&[("GRACE_PERIOD", "2")]).ready().await;
    service.signal("TERM");
    service.exits(1, "the grace period is over").await;
}
