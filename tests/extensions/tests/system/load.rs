//! The clients: a steady stream of all kinds of requests, and a burst.

use std::time::Duration;

use starlings::Node;
use starlings_testing::World;
use tokio::time::sleep;

use crate::accounts::{self, Book};
use crate::company::{Company, MISCONFIGURED};
use crate::counters::Counter;
use crate::history::Action;
use crate::{bank, cached, counters, jobs, locks, losses, payments, services, topics};

/// Sends requests to random running nodes, without waiting for the answers, until it is aborted.
pub(crate) async fn generate(world: World, company: Company) {
    let plan = company.plan;
    let mut burst_at =
        (plan.burst > 0).then(|| world.elapsed() + world.random(Duration::ZERO..plan.duration));
    loop {
        sleep(Duration::from_millis(world.random(1..2000 / plan.requests_per_second))).await;
        let nodes = world.nodes();
        if nodes.is_empty() {
            continue;
        }
        let node = &nodes[world.random(0..nodes.len())];
        let action = draw(&world, plan.keys);
        let is_of_book = matches!(action, Action::Deposit(_) | Action::Credit(_) | Action::Read(_));
        if is_of_book || node.name().as_str() != MISCONFIGURED {
            send(node, &company, action);
        }
        if burst_at.take_if(|at| *at <= world.elapsed()).is_some() {
            world.note(format_args!("a burst of {} deposits on {}", plan.burst, node.name()));
            for _ in 0..plan.burst {
                send(node, &company, Action::Deposit(Book::Account(world.random(0..plan.burst))));
            }
        }
    }
}

fn draw(world: &World, keys: u32) -> Action {
    let book =
        if world.random(0..5) == 0 { Book::Ledger } else { Book::Account(world.random(0..keys)) };
    match world.random(0..185) {
        0..40 => Action::Deposit(book),
        40..55 => Action::Read(book),
        55..60 => Action::Count(Counter::Added),
        60..65 => Action::Count(Counter::Updated),
        65..80 => Action::Transfer {
            from: world.random(0..bank::ACCOUNTS),
            to: world.random(0..bank::ACCOUNTS),
        },
        80..85 => Action::Audit,
        85..90 => Action::Lock,
        90..95 => Action::CachePut,
        95..100 => Action::Work,
        100..108 => Action::Job,
        108..113 => Action::Burst,
        113..128 => Action::Publish,
        128..148 => Action::Credit(book),
        148..178 => {
            // Half of the transfers are among a few accounts, so that they meet.
            let accounts = if world.random(0..2) == 0 { keys } else { payments::ACCOUNTS };
            Action::Pay { from: world.random(0..accounts), to: world.random(0..accounts) }
        }
        _ => Action::Remind(world.random(0..keys)),
    }
}

/// The client is a task of the node, like a handler of its HTTP server, so it pauses and crashes with the node.
fn send(node: &Node, company: &Company, action: Action) {
    let id = company.history.begin(node, action);
    let (client, company) = (node.clone(), company.clone());
    node.task(async move {
        let history = &company.history;
        let answer = match action {
            Action::Deposit(book) => accounts::deposit(&client, history, id, book).await,
            Action::Credit(book) => accounts::credit(&client, history, id, book),
            Action::Read(book) => accounts::read(&client, &company, book).await,
            Action::Transfer { from, to } => bank::transfer(&client, id, from, to).await,
            Action::Pay { from, to } => payments::pay(&client, &company, id, from, to).await,
            Action::Count(counter) => counters::count(&client, history, counter).await,
            Action::Audit => bank::audit(&client, history).await,
            Action::Lock => locks::hold(&client, history).await,
            Action::CachePut => cached::put(&client, id).await,
            Action::Job => jobs::add(&client, id).await,
            Action::Remind(key) => jobs::remind(&client, &company, id, key).await,
            Action::Burst => losses::send(&client, history, id).await,
            Action::Publish => topics::publish(&client, history),
            Action::Work => services::work(&client).await,
        };
        history.records().requests[id].answer = answer;
    });
}
