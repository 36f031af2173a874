//! A bank of durable accounts in three processes, which are killed in turn while its clients retry their transfers.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Router, routing::get, routing::post};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::{DEADLINE, free_address};
use starlings_runner::{Runner, Stop};
use tokio::net::TcpListener;
use tokio::time::sleep;

use crate::common::{COOKIE, Service, date_in, request};
use crate::servers::{self, PostgresServer};

const ACCOUNTS: u64 = 1000;
const NAMES: [&str; 3] = ["a@localhost", "b@localhost", "c@localhost"];
const KILLS: usize = if cfg!(starlings_long) { 30 } else { 3 };

#[derive(Default, Serialize, Deserialize)]
struct Account(i64);

#[actor(name = "bank.account", durable = Strict)]
impl Account {
    #[call]
    fn transfer(&mut self, to: Ref<Self>, amount: i64, cx: &mut Cx<Self>) {
        self.0 -= amount;
        cx.send(&to).deposit(amount);
    }

    #[cast]
    fn deposit(&mut self, amount: i64) {
        self.0 += amount;
    }
}

pub(crate) fn runner() -> Runner {
    let accounts = Keyed::<Account>::default().into_child("accounts");
    Runner::new("bank").tree(Supervisor::one_for_one().child(accounts))
}

pub(crate) async fn serve(node: Node, stop: Stop) -> Result<(), Box<dyn std::error::Error>> {
    let routes = Router::new().route("/", get(balances)).route("/{id}", post(transfer));
    let listener = TcpListener::bind(std::env::var("HTTP")?).await?;
    Ok(axum::serve(listener, routes.with_state(node)).with_graceful_shutdown(stop).await?)
}

/// The payer, the payee and the amount of a request.
fn transfer_of(mut id: u64) -> (u64, u64, i64) {
    let mut draw = || starlings_runtime::internal::services::splitmix64(&mut id) % ACCOUNTS;
    (draw(), draw(), 1 + draw() as i64)
}

async fn transfer(State(node): State<Node>, Path(id): Path<u64>) -> StatusCode {
    let (from, to, amount) = transfer_of(id);
    let [from, to] = [from, to].map(|key| node.keyed::<Account>("accounts").get(key.to_string()));
    let outcome = from.transfer(to, amount).idempotency_key(&id.to_string()).await;
    outcome.map_or(StatusCode::SERVICE_UNAVAILABLE, |()| StatusCode::OK)
}

/// Reads only the store, so that it starts no sender.
async fn balances(State(node): State<Node>) -> Result<String, StatusCode> {
    let states = node.keyed::<Account>("accounts").saved::<Account>();
    let mut balances = vec![0; ACCOUNTS as usize];
    for (key, account) in states.first(.., 1000).await.or(Err(StatusCode::SERVICE_UNAVAILABLE))? {
        balances[key.parse::<usize>().unwrap()] = account.0;
    }
    Ok(format!("{balances:?}"))
}

async fn each_transfer_happens_once(store: &[(&str, &str)]) {
    let mut services = NAMES.map(|_| Service::new("bank"));
    let (addresses, targets) =
        (NAMES.map(|_| free_address().to_string()), services.each_ref().map(|it| it.http));
    let (hosts, tomorrow) = (format!("hosts:{}", addresses.join(",")), date_in(1));
    let start = |service: &mut Service, index: usize| {
        let own = [("NODE", NAMES[index]), ("LISTEN", &addresses[index]), ("COOKIE", COOKIE)];
        service
            .start(&[&own, store, &[("DISCOVER", &hosts), ("CREATE_UNTIL", &tomorrow)]].concat());
    };
    services.iter_mut().zip(0..).for_each(|(service, index)| start(service, index));
    join_all(services.iter().map(Service::ready)).await;

    let (is_over, begun, done) = (Cell::new(false), Cell::new(0), Cell::new(0));
    let expected = RefCell::new(vec![0; ACCOUNTS as usize]);
    let client = async || {
        while !is_over.get() {
            let id = begun.replace(begun.get() + 1);
            let (line, attempts) = (format!("POST /{id}"), Cell::new(id as usize));
            let attempt = async || {
                request(targets[attempts.replace(attempts.get() + 1) % 3], &line).await.is_ok()
            };
            until(2 * DEADLINE, attempt).await.unwrap();
            let (from, to, amount) = transfer_of(id);
            expected.borrow_mut()[from as usize] -= amount;
            expected.borrow_mut()[to as usize] += amount;
            done.set(done.get() + 1);
            sleep(Duration::from_millis(5)).await;
        }
    };
    let kills = async {
        for kill in 0..KILLS {
            let goal = done.get() + 300;
            until(2 * DEADLINE, async || done.get() >= goal).await.unwrap();
            // After the last kill, the senders that it has interrupted get no further call.
            is_over.set(kill + 1 == KILLS);
            let service = &mut services[kill % 3];
            service.kill().await;
            start(service, kill % 3);
            service.ready().await;
        }
    };
    tokio::join!(join_all((0..8).map(|_| client())), kills);

    let expected = Ok(format!("{:?}", expected.borrow()));
    let is_exact =
        until(2 * DEADLINE, async || request(targets[0], "GET /").await == expected).await;
    assert!(
        is_exact.is_ok(),
        "{:?}\n{expected:?}\n{}",
        request(targets[0], "GET /").await,
        services[0].log()
    );
}

// promise: durable.call
#[tokio::test]
async fn each_transfer_happens_once_on_voters_that_are_killed() {
    each_transfer_happens_once(&[("STORE", "./data"), ("VOTERS", &NAMES.join(","))]).await;
}

#[tokio::test]
async fn each_transfer_happens_once_on_postgres_while_nodes_are_killed() {
    let Some(server) = PostgresServer::start_empty().await else { return };
    each_transfer_happens_once(&[("STORE", &servers::url(server.address))]).await;
}
