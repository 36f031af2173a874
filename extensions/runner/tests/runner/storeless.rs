//! A service without a store, as a process.

use std::fs;

use starlings_fixtures::free_address;

use crate::common::{COOKIE, Service};

fn assert_has_made_no_files(service: &Service) {
    let mut names: Vec<_> =
        fs::read_dir(service.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    names.sort();
    assert_eq!(names, ["data", "log"]);
    assert_eq!(fs::read_dir(service.path().join("data")).unwrap().count(), 0);
}

#[tokio::test]
async fn a_single_node_makes_no_files() {
    let mut service = Service::new("storeless");
    service.start(&[("GRACE_PERIOD", "12")]).ready().await;
    service.stop().await;
    assert_has_made_no_files(&service);
}

#[tokio::test]
async fn a_cluster_becomes_ready_without_voters_or_init() {
    let addresses = [free_address().to_string(), free_address().to_string()];
    let hosts = format!("hosts:{}", addresses.join(","));
    let mut services = [Service::new("storeless"), Service::new("storeless")];
    for (index, service) in services.iter_mut().enumerate() {
        service.start(&[
            ("NODE", &format!("n{index}@localhost")),
            ("COOKIE", COOKIE),
            ("LISTEN", &addresses[index]),
            ("DISCOVER", &hosts),
        ]);
    }

    for service in &services {
        service.ready().await;
        assert_has_made_no_files(service);
    }
}

#[tokio::test]
async fn a_store_or_voters_end_the_process_with_the_remedy() {
    let mut service = Service::new("storeless");
    service.start(&[("STORE", "./data"), ("VOTERS", "shop@localhost")]);
    for finding in ["STORE must be unset", "VOTERS must be unset", "remove `without_store`"] {
        service.exits(1, finding).await;
    }
    assert_has_made_no_files(&service);
}

#[tokio::test]
async fn a_durable_actor_ends_the_process_with_the_remedy() {
    let mut service = Service::new("storeless_bank");
    service.start(&[]).exits(1, "is durable, but the service is declared without a store").await;
}
