//! A program's own readiness checks and metrics, on the port of the probes.

use std::fs;
use std::io::Write as _;
use std::process::{Command, Stdio};

use starlings_fixtures::http::{get, statuses};
use starlings_fixtures::polling::until;
use starlings_fixtures::{simulate, skip};
use starlings_runner::Runner;
use tokio::runtime::Handle;

use crate::common::Service;
use crate::shop::{Printer, shop};

const ERRORS: &str = "kind=\"ProgramMetricsMissing\"";

/// A service whose check and whose second source of metrics do what the test writes to the files `check` and `orders`.
pub(crate) fn runner() -> Runner {
    let first = shop().without_store().configure_observer(|observer, node| {
        let printers = move || u8::from(node.whereis("printer").is_some());
        observer.metrics("printers", move || format!("shop_printers {}", printers()))
    });
    first.configure_observer(|observer, node| {
        let printer = node.get::<Printer>("printer");
        let answers = move || Handle::current().block_on(async { printer.label().await.is_ok() });
        let observer =
            observer.ready("paper", || obey("check") != "fail").ready("printer", answers);
        observer.metrics("orders", || obey("orders"))
    })
}

fn obey(file: &str) -> String {
    let read = || fs::read_to_string(file).unwrap_or_default();
    let order = until(read, |order| order != "hang");
    assert!(order != "panic", "the {file} ran out\nof paper");
    order
}

fn give_order(service: &Service, file: &str, order: &str) {
    fs::write(service.path().join("next"), order).unwrap();
    fs::rename(service.path().join("next"), service.path().join(file)).unwrap();
}

/// Scrapes until the text fits. The node's metrics and the first source must be there, and be valid for Prometheus.
fn scrape_until(service: &Service, fits: impl Fn(&str) -> bool) -> String {
    let scrape = || get(&service.probes.to_string(), "/metrics").1;
    let text = until(scrape, |text| text.contains("\nstarlings_actors{") && fits(text));
    assert!(text.contains("\nshop_printers 1\n"), "{text}");

    let mut command = Command::new("promtool");
    command.args(["check", "metrics"]).stdin(Stdio::piped()).stderr(Stdio::piped());
    let Ok(mut promtool) = command.spawn() else {
        skip("there is no promtool");
        return text;
    };
    promtool.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
    let output = promtool.wait_with_output().unwrap();
    // The status 3 is for advice on style, such as a missing help text.
    assert!(matches!(output.status.code(), Some(0 | 3)), "{output:?}");
    text
}

#[tokio::test]
async fn a_check_that_fails_panics_or_hangs_affects_only_readiness() {
    let mut service = Service::new("observed");
    service.start(&[("GRACE_PERIOD", "12")]).ready().await;
    let address = service.probes.to_string();

    for (order, cause) in
        [("fail", "has failed"), ("panic", "has panicked"), ("hang", "did not finish in time")]
    {
        give_order(&service, "check", order);
        let expected = (503, format!("the health check \"paper\" {cause}\n"));
        until(|| get(&address, "/health/ready"), |response| *response == expected);
        assert_eq!(statuses(&address), [200, 200, 503]);
        scrape_until(&service, |_| true);

        give_order(&service, "check", "pass");
        service.ready().await;
    }
    service.logs(r"check=paper reason=the check ran out\nof paper").await;

    // Hung threads must not delay the exit.
    give_order(&service, "check", "hang");
    give_order(&service, "orders", "hang");
    assert_eq!(statuses(&address), [200, 200, 503]);
    scrape_until(&service, |_| true);
    service.stop().await;
}

#[tokio::test]
async fn faulty_metrics_are_left_out_alone_and_the_log_names_the_cause() {
    for (order, cause) in [
        ("panic", r"the function has panicked: the orders ran out\nof paper"),
        ("hang", "the function has not returned within 2s"),
        ("shop_orders 1\nshop orders", "after its name and labels, in line 2: shop orders"),
        ("shop_orders 1\nstarlings_peers 9", "must not begin with `starlings_`, in line 2"),
        ("shop_orders 1\nshop_printers 9", "shop_printers is already used by the metrics"),
    ] {
        let mut service = Service::new("observed");
        give_order(&service, "orders", order);
        service.start(&[]).ready().await;

        let text = scrape_until(&service, |text| text.contains(ERRORS));
        assert!(!text.contains("shop_orders"), "{text}");
        service.logs("metrics=orders reason=").await;
        service.logs(cause).await;
        assert_eq!(service.log().matches("left out of /metrics").count(), 1);
        service.ready().await;

        give_order(&service, "orders", "# TYPE shop_orders unknown\nshop_orders 7\n# EOF\n");
        scrape_until(&service, |text| text.ends_with("\nshop_printers 1\nshop_orders 7\n"));
    }
}

#[test]
fn a_simulated_service_starts_no_observer() {
    simulate(async |world| {
        let service = || shop().without_store().configure_observer(|_, _| panic!("an observer"));
        let started =
            world.start(["a"], async move |builder| service().start_on(builder).await).await;
        let [node] = started.unwrap();
        assert!(node.whereis("printer").is_some());
    });
}
