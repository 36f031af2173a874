//! Runs the steps of the shop as its page says, on ports of the test's own choice.

use std::cell::{Cell, RefCell};
use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use starlings::until;
use starlings_fixtures::free_address;
use tempfile::TempDir;

use crate::DEADLINE;

const PAGE: &str = include_str!("../../../../docs/tutorial.md");

/// The reader's project folder, and the port at which its nodes find each other.
struct Project {
    program: &'static str,
    folder: TempDir,
    names_port: u16,
    /// Whether the nodes have the settings of step 3.
    has_voters: bool,
}

/// A running node. Dropping it kills the process.
struct Shop {
    name: &'static str,
    port: u16,
    process: Child,
}

impl Project {
    fn new(program: &'static str) -> Self {
        Self {
            program,
            folder: TempDir::new().unwrap(),
            names_port: free_address().port(),
            has_voters: false,
        }
    }

    fn with_voters(program: &'static str) -> Self {
        Self { has_voters: true, ..Self::new(program) }
    }

    async fn start(&self, name: &'static str) -> Shop {
        let port = free_address().port();
        let mut command = Command::new(self.program);
        if self.has_voters {
            std::fs::create_dir_all(self.folder.path().join(name)).unwrap();
            command.envs(exported(1)).env("STARLINGS_STORE", format!("./{name}"));
        } else {
            command.env("STARLINGS_STORE", "memory");
        }
        let process = command
            .arg(port.to_string())
            .envs(exported(0))
            .env("STARLINGS_NODE", format!("{name}@localhost"))
            .env("STARLINGS_NAMES", format!("127.0.0.1:{}", self.names_port))
            .current_dir(&self.folder)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let shop = Shop { name, port, process };
        until(DEADLINE, async || shop.post("/").is_ok()).await.unwrap();
        shop
    }

    /// Starts the three voters together, and waits until they can save a cart.
    async fn start_voters(&self) -> Vec<Shop> {
        let shops: [Shop; 3] =
            tokio::join!(self.start("a"), self.start("b"), self.start("c")).into();
        shops[0].eventually("/cart/first/tea", "[\"tea\"").await;
        shops.into()
    }
}

impl Shop {
    /// Returns the body of the response.
    fn post(&self, path: &str) -> io::Result<String> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port))?;
        stream.set_read_timeout(Some(DEADLINE))?;
        write!(stream, "POST {path} HTTP/1.0\r\n\r\n")?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        Ok(response.split_once("\r\n\r\n").ok_or(io::ErrorKind::InvalidData)?.1.to_owned())
    }

    #[track_caller]
    fn answers(&self, path: &str, start: &str) -> String {
        let body = self.post(path).unwrap();
        assert!(body.starts_with(start), "{path}: expected {start:?}, got {body:?}");
        body
    }

    /// Repeats a request while the cluster forms or fails over.
    async fn eventually(&self, path: &str, start: &str) {
        until(DEADLINE, async || self.post(path).unwrap().starts_with(start)).await.unwrap();
    }
}

impl Drop for Shop {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// The variables on one of the page's lines that begin with `export`.
fn exported(index: usize) -> impl Iterator<Item = (&'static str, &'static str)> {
    let mut lines = PAGE.lines().filter_map(|line| line.strip_prefix("export "));
    lines.nth(index).unwrap().split(' ').map(|word| word.split_once('=').unwrap())
}

#[tokio::test]
async fn two_nodes_share_one_stock_and_the_second_takes_over() {
    let project = Project::new(env!("CARGO_BIN_EXE_shop1"));
    let a = project.start("a").await;
    let b = project.start("b").await;
    a.answers("/buy/5", "95 left");
    b.answers("/buy/5", "90 left");
    b.answers("/buy/500", "not enough tea");
    drop(a);
    b.eventually("/buy/0", "100 left").await;
    b.answers("/buy/1", "99 left");
}

#[tokio::test]
async fn both_nodes_reach_the_same_cart() {
    let project = Project::new(env!("CARGO_BIN_EXE_shop2"));
    let a = project.start("a").await;
    let b = project.start("b").await;
    // A rebalance between the two requests would empty the cart, so each attempt has a new customer.
    let customers = Cell::new(0);
    let is_shared = async || {
        let customer = customers.replace(customers.get() + 1);
        a.post(&format!("/cart/{customer}/tea")).unwrap();
        b.post(&format!("/cart/{customer}/jam")).unwrap().starts_with(r#"["tea", "jam"] on "#)
    };
    until(DEADLINE, is_shared).await.unwrap();
}

#[tokio::test]
async fn a_saved_cart_survives_the_loss_of_its_node_and_of_all_nodes() {
    let project = Project::with_voters(env!("CARGO_BIN_EXE_shop3"));
    let mut shops = project.start_voters().await;
    let reply = shops[0].answers("/cart/alice/tea", r#"["tea"] on "#);
    shops.retain(|shop| !reply.contains(&format!(" on {}@", shop.name)));
    assert_eq!(shops.len(), 2);
    shops[0].eventually("/cart/alice/jam", r#"["tea", "jam""#).await;

    drop(shops);
    let shops = project.start_voters().await;
    shops[2].eventually("/cart/alice/milk", r#"["tea", "jam", "#).await;
}

#[tokio::test]
async fn an_order_is_placed_once_and_returns_its_tea_when_it_expires() {
    let project = Project::with_voters(env!("CARGO_BIN_EXE_shop4"));
    let mut shops = project.start_voters().await;
    shops[0].eventually("/order/17/5/first", "placed").await;
    shops[1].eventually("/order/17/5/first", "placed").await;
    shops[1].eventually("/order/17/5/second", "already ").await;
    shops[2].eventually("/order/18/500/first", "placed").await;

    shops.remove(0);
    // A repeated request ID would get its first reply, so each poll has a new one.
    let requests = Cell::new(0);
    for (order, reply) in [(18, "already Declined\n"), (17, "already Expired\n")] {
        let has_ended = async || {
            let request = requests.replace(requests.get() + 1);
            shops[0].post(&format!("/order/{order}/5/{request}")).unwrap() == reply
        };
        until(DEADLINE, has_ended).await.unwrap();
    }
    shops[1].eventually("/buy/0", "100 left").await;
}

#[cfg(unix)]
#[tokio::test]
async fn no_request_fails_during_a_rolling_restart() {
    let project = Project::with_voters(env!("CARGO_BIN_EXE_shop4"));
    let mut shops = project.start_voters().await;
    let items = Cell::new(0);
    let add_item = |shop: &Shop| {
        items.set(items.get() + 1);
        assert_eq!(shop.answers("/cart/bob/tea", "[").matches("tea").count(), items.get());
    };
    for _ in 0..shops.len() {
        let mut stopping = shops.remove(0);
        add_item(&stopping);
        let pid = stopping.process.id().to_string();
        assert!(Command::new("kill").args(["-INT", &pid]).status().unwrap().success());
        let process = RefCell::new(&mut stopping.process);
        let has_exited = async || {
            add_item(&shops[0]);
            process.borrow_mut().try_wait().unwrap().is_some()
        };
        until(DEADLINE, has_exited).await.unwrap();
        assert!(stopping.process.wait().unwrap().success());
        shops.push(project.start(stopping.name).await);
    }
}
