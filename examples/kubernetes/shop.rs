//! The program that the pods in `shop.yaml` run. An actor on any pod can serve a request, and a rolling update loses
//! none.
//!
//! It needs the crate `starlings-observer`. `STARLINGS_DISCOVER` tells it where the other pods are.

use std::env::var;
use std::error::Error;
use std::time::Duration;

use starlings::Pick;
use starlings::prelude::*;
use starlings_observer::Observer;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufStream};
use tokio::net::{TcpListener, TcpStream};
#[cfg(unix)]
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

struct Clerk;

#[actor(name = "shop.clerk")]
impl Clerk {
    fn init() -> Self {
        Self
    }

    #[call]
    fn serve(&self, cx: &mut Cx<Self>) -> String {
        format!("served by {}", cx.node().name())
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    #[cfg(unix)]
    let mut stop = signal(SignalKind::terminate())?;
    #[cfg(windows)]
    let mut stop = tokio::signal::windows::ctrl_shutdown()?;
    tracing_subscriber::fmt().with_writer(std::io::stderr).log_internal_errors(false).init();
    let seconds = |name| Ok::<_, Box<dyn Error>>(Duration::from_secs(var(name)?.parse()?));
    let (withdraw, drain) = (seconds("WITHDRAW_SECONDS")?, seconds("DRAIN_SECONDS")?);
    let builder = Node::builder(&var("NODE")?).cookie(std::fs::read(var("COOKIE_FILE")?)?);
    let builder = builder.listen(var("LISTEN")?).advertise(var("ADVERTISE")?);
    let node = builder.drain_within(drain).start().await?;

    // The startup and readiness probes succeed while the shop's supervisor is running.
    let is_open = |node: Node| move || node.whereis("shop").is_some();
    let observer = Observer::new(var("OBSERVER")?).startup("shop", is_open(node.clone()));
    let observing = observer.ready("shop", is_open(node.clone())).start(&node).await?;
    let listener = TcpListener::bind(var("HTTP")?).await?;
    println!(
        "{} {} {}",
        node.address().unwrap_or_default(),
        observing.address(),
        listener.local_addr()?
    );
    let clerk = spec::<Clerk>(()).group("clerks");
    let shop = Supervisor::one_for_one().name("shop").child(clerk).start(&node).await?;
    let mut shop_ended = node.monitor(&shop);

    // On SIGTERM, the pod first leaves its Service. Then it stops accepting requests, finishes those in progress, and
    // leaves the cluster.
    let mut withdrawn = std::pin::pin!(async {
        stop.recv().await;
        observing.withdraw(withdraw).await;
    });
    let mut requests = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => drop(requests.spawn(answer(node.clone(), stream))),
                // For example, the process has too many open files.
                Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
            },
            Some(_) = requests.join_next() => {}
            () = &mut withdrawn => break,
            down = &mut shop_ended => return Err(format!("the shop closed: {}", down.reason).into()),
        }
    }
    drop(listener);
    let _ = tokio::time::timeout(Duration::from_secs(2), requests.join_all()).await;
    node.shutdown_within(drain + Duration::from_secs(5)).await;
    Ok(())
}

/// A stand-in for the HTTP server of a real shop.
async fn answer(node: Node, stream: TcpStream) -> std::io::Result<()> {
    let (mut stream, mut line) = (BufStream::new(stream), String::new());
    while stream.read_line(&mut line).await? > "\r\n".len() {
        line.clear();
    }
    let served = match node.groups().pick_as::<Clerk>("clerks", Pick::RoundRobin) {
        Some(clerk) => clerk.serve().await,
        None => Err(CallError::NoProc),
    };
    let answer = match served {
        Ok(text) => format!("HTTP/1.0 200 OK\r\n\r\n{text}\n"),
        Err(error) => format!("HTTP/1.0 503 Service Unavailable\r\n\r\n{error}\n"),
    };
    stream.write_all(answer.as_bytes()).await?;
    stream.shutdown().await
}
