//! Job queues in the shell, in the metrics and on the page.

use serde_json::json;

use crate::browser::Browser;
use crate::prometheus::value;
use crate::shop::Shop;
use crate::until;
use starlings_fixtures::http::get;

const ERROR: &str = "no mailbox <img src=x>";

/// Starts a shop whose queue `mail` has a dead job and a delayed one, and returns it with the id of the dead job.
fn shop_with_dead_job() -> (Shop, String) {
    let shop = Shop::with_tables("shop@a");
    shop.ok(&format!("make dead_job {}", json!(ERROR)));
    let dead = until(|| shop.ok("report dead_jobs"), |report| report["total"] == 1);
    assert_eq!(dead["rows"][0]["error"], ERROR);
    let listed = shop.ok("report jobs filter state=dead");
    assert_eq!((&listed["total"], &listed["rows"][0]["id"]), (&json!(1), &dead["rows"][0]["id"]));
    assert_eq!(listed["rows"][0]["arguments"], json!(null));
    (shop, dead["rows"][0]["id"].as_str().unwrap().to_owned())
}

#[test]
fn the_shell_retries_a_dead_job_and_the_metrics_follow() {
    let (shop, id) = shop_with_dead_job();
    let shows = |expected: &[(&str, f64)]| {
        let metric = |text: &str, name| value(text, &format!("starlings_{name}"), "\"mail\"");
        let scrape = || get(shop.observer(), "/metrics").1;
        until(scrape, |text| {
            expected.iter().all(|(name, it)| (metric(text, name) - it).abs() < 0.5)
        });
    };
    shows(&[
        ("jobs_dead", 1.0),
        ("jobs_waiting", 1.0),
        ("jobs_failed_total", 1.0),
        ("job_workers", 1.0),
    ]);
    assert_eq!(shop.ok(&format!("queue pause mail; job retry mail {id}")), true);
    shows(&[("jobs_dead", 0.0), ("jobs_waiting", 2.0), ("jobs_paused", 1.0)]);
    shop.ok("queue resume mail");
    shows(&[("jobs_waiting", 1.0), ("jobs_succeeded_total", 1.0), ("jobs_lag_seconds", 0.0)]);

    assert_eq!(shop.ok(&format!("job retry mail {id}")), false);
    assert!(shop.refused("job retry mail 7").contains("32 hexadecimal digits"));
    assert!(shop.refused("queue pause post").starts_with("NoQueue"));
}

#[test]
fn the_page_shows_a_dead_job_until_the_shell_cancels_it() {
    let (shop, id) = shop_with_dead_job();
    let Some(page) = Browser::open(&shop.url) else { return };
    page.click("The queue mail has 1 dead job");
    page.shows("#dead tbody tr", &[&id, "shop.mail", ERROR]);
    page.shows("#queues tbody tr", &["mail", "running", "shop@a"]);
    page.shows("#workers tbody tr", &["shop@a", "mail", "10"]);
    page.shows("#list tbody", &[&id, "dead", "waiting", ERROR]);
    page.picture("jobs");
    assert_eq!(shop.ok(&format!("job cancel mail {id}")), true);
    page.shows("#dead", &["None."]);
    assert_eq!(page.errors(), json!([]));
}
