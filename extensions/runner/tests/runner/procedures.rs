//! Each procedure of the manual, as typed, on a cluster with TLS, and with only variables and commands.

use std::os::unix::fs::{MetadataExt as _, chown};

use crate::common::{Service, passes};
use crate::servers::{self, PostgresServer, Process};
use crate::site::{Site, VOTERS, manual, script};

const MOVE_AWAY: &str = "mv /var/lib/shop/starlings.tables safe";
const COPIED: &str = "the copy is complete";

async fn on_all_voters(site: &Site, commands: &str) {
    for host in VOTERS {
        site.run_on(host, commands).await.unwrap();
    }
}

#[tokio::test]
async fn a_backup_is_restored_only_once_the_service_has_stopped() {
    let mut site = Site::running().await;
    site.refuses(manual(" init"), "exists").await;
    site.run(manual(" backup ")).await;
    site.run("mv shop-*.backup shop.backup").await;
    site.run(&manual(" verify ").replace("FILE", "shop.backup")).await;
    site.counts(2).await;

    site.refuses(manual(" restore "), "a running service uses the folder").await;
    site.run(MOVE_AWAY).await;
    site.refuses(manual(" restore "), "a running service uses the folder").await;
    site.run("mv safe /var/lib/shop/starlings.tables").await;

    site.stop(&VOTERS).await;
    on_all_voters(&site, MOVE_AWAY).await;
    // Only root can give the folder to another user, as systemd does.
    let _ = chown(site.file(1, "data"), Some(61234), None);
    site.run(manual(" restore ")).await;
    let owner = |name| site.file(1, name).metadata().unwrap().uid();
    assert_eq!(owner("data/starlings.tables"), owner("data"));

    site.count = 1;
    site.start(&[1]).await;
    site.counts(1).await;
    site.start(&[2, 3]).await;
    site.counts(3).await;
}

#[tokio::test]
async fn a_replica_is_added_and_replaces_a_dead_voter() {
    let mut site = Site::running().await;
    site.lose(3).await;
    site.start(&[4]).await;
    site.counts(4).await;
    site.run(manual(" voters set ")).await;
    site.insist(manual(" forget ")).await;

    // The quorum then needs h4, and h1 returns with the old list.
    site.stop(&[1]).await;
    site.counts(4).await;
    site.start(&[1]).await;
    site.counts(1).await;
}

#[tokio::test]
async fn one_node_grows_to_three() {
    let mut site = Site::new().await;
    site.set("VOTERS", "shop@h1");
    site.create(&[1]).await;

    site.stop(&[1]).await;
    site.set("VOTERS", "shop@h1,shop@h2,shop@h3");
    site.start(&[1]).await;
    site.start(&[2, 3]).await;
    site.counts(2).await;
    site.stop(&[1]).await;
    site.counts(3).await;
}

#[tokio::test]
async fn a_survivor_recovers_from_a_lost_quorum() {
    let mut site = Site::running().await;
    site.lose(2).await;
    // This write needs h1, so the survivor has it.
    site.counts(1).await;
    site.lose(3).await;

    site.run(manual(" reform")).await;
    site.counts(1).await;
    site.start(&[2, 3]).await;
    site.counts(2).await;
}

#[tokio::test]
async fn a_cluster_returns_to_a_copy_of_a_tables_file() {
    let mut site = Site::running().await;
    site.stop(&[1]).await;
    site.run("cp /var/lib/shop/starlings.tables copy").await;
    site.counts(2).await;

    site.stop(&[2, 3]).await;
    on_all_voters(&site, MOVE_AWAY).await;
    site.run("cp copy /var/lib/shop/starlings.tables").await;
    site.launch(&[1]);
    site.host(1).logs("is waiting to start").await;
    site.run(manual(" reform")).await;
    site.start(&[2, 3]).await;
    site.count = 1;
    site.counts(2).await;
}

#[tokio::test]
async fn three_rolling_restarts_rotate_the_cookie() {
    let mut site = Site::running().await;
    site.run(&script("> cookie").replace("cookie", "new")).await;
    site.distribute("new");

    for files in ["cookie,new", "new,cookie", "new"] {
        site.set("COOKIE_FILE", files);
        site.run("starlings attach h1:4040 voters").await;
        for host in VOTERS {
            site.stop(&[host]).await;
            site.start(&[host]).await;
            site.counts(host).await;
        }
    }
    site.refuses("starlings attach shop@h1=h1:4040 --cookie-file cookie voters", "cookie").await;
}

#[tokio::test]
async fn the_certificate_authority_is_replaced_without_a_restart() {
    let mut site = Site::running().await;
    site.run("mkdir old; cp node.pem node.key old").await;
    site.issue_certificates("new").await;

    // Each check passes only once a node has reloaded its files.
    let steps = [
        (
            "cat new/ca.pem >> ca.pem",
            "ATTACH --tls-cert-file new/node.pem --tls-key-file new/node.key",
        ),
        ("cp new/node.pem new/node.key .", "ATTACH --tls-ca-file new/ca.pem"),
        (
            "mv ca.pem both.pem; cp new/ca.pem .",
            "! ATTACH --tls-ca-file both.pem --tls-cert-file old/node.pem --tls-key-file old/node.key",
        ),
    ];
    for (step, check) in steps {
        on_all_voters(&site, step).await;
        for host in VOTERS {
            let attach = format!("starlings attach h{host}:4040 node");
            site.insist(&format!("{} || {{ sleep 1; false; }}", check.replace("ATTACH", &attach)))
                .await;
        }
    }

    site.run_on(4, "cp new/node.pem new/node.key new/ca.pem .").await.unwrap();
    site.start(&[4]).await;
    site.counts(4).await;
}

#[tokio::test]
async fn the_shell_takes_a_mounted_cookie_and_a_wildcard_certificate_but_no_other_setting() {
    let mut site = Site::new().await;
    site.run(&script("ca.key").replace("DNS:h1.", "DNS:*.")).await;
    site.run("chmod 444 cookie").await;
    site.set("NODE", "shop@h1.example.org");
    site.set("VOTERS", "shop@h1.example.org");
    site.create(&[1]).await;

    site.set("DISCOVER", "a-strategy-of-another-build:");
    site.run("starlings attach shop@h1.example.org=h1:4040 voters").await;
    site.refuses("starlings attach h1:4040 --name me@h2 voters", "--name").await;
    let plain = "starlings attach h1:4040 --tls-cert-file= --tls-key-file= --tls-ca-file= voters";
    site.refuses(plain, "STARLINGS_TLS_").await;
}

async fn move_to(url: &str) {
    let mut site = Site::running().await;
    site.set("COPY_TO", url);
    // A node that still serves holds the copy back, so its writes are not lost.
    site.stop(&[1]).await;
    site.launch(&[1]);
    site.host(1).logs("may still write").await;
    site.counts(2).await;

    site.stop(&VOTERS).await;
    site.launch(&VOTERS);
    site.host(1).logs(COPIED).await;
    assert!(passes(site.host(1).probes, "startup").await, "a long copy would be killed");
    assert!(!passes(site.host(1).probes, "ready").await);
    site.stop(&VOTERS).await;

    site.set("STORE", url);
    site.set("COPY_TO", "");
    site.set("VOTERS", "");
    site.start(&VOTERS).await;
    site.counts(3).await;
}

#[tokio::test]
async fn voters_move_to_postgres() {
    let Some(server) = PostgresServer::start_empty().await else { return };
    move_to(&servers::url(server.address)).await;
}

#[tokio::test]
async fn voters_move_to_redis() {
    let Some(server) = Process::durable_redis().await else { return };
    move_to(&format!("redis://{}", server.address)).await;
}

#[tokio::test]
async fn a_repeated_copy_of_the_default_folder_carries_each_job_once() {
    let Some(server) = PostgresServer::start_empty().await else { return };
    let mut service = Service::new("waiting_job");
    service.start(&[]).ready().await;
    service.stop().await;

    for _ in 0..2 {
        service.start(&[("COPY_TO", &servers::url(server.address))]).logs(COPIED).await;
        service.stop().await;
        assert!(!service.log().contains(&format!(":{}@", servers::PASSWORD)));
        assert_eq!(server.number("select count(*) from starlings.jobs").await, 1);
    }
}

#[tokio::test]
async fn a_copied_folder_serves_only_once_the_move_is_cancelled() {
    let Some(server) = Process::durable_redis().await else { return };
    let mut service = Service::new("counters");
    service.start(&[]).ready().await;
    service.stop().await;
    service.start(&[("COPY_TO", &format!("redis://{}", server.address))]).logs(COPIED).await;
    service.stop().await;

    service.start(&[]).logs("STARLINGS_COPY_TO=cancel").await;
    assert!(!passes(service.probes, "ready").await);
    service.stop().await;

    service.start(&[("COPY_TO", "cancel")]).ready().await;
    service.kill().await;
    service.start(&[]).ready().await;
}

#[tokio::test]
async fn init_creates_a_store_in_postgres() {
    let Some(server) = PostgresServer::start_empty().await else { return };
    let mut site = Site::new().await;
    site.set("STORE", &servers::url(server.address));
    site.set("VOTERS", "");
    site.create(&[1, 2]).await;
    site.refuses(manual(" init"), "exists").await;
}
