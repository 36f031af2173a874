//! Checks the health probes and the metrics of a node that has no tables.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use starlings::Node;
use starlings_observer::Observer;

use crate::{DEADLINE, Outcome};

pub(crate) async fn check(node: &Node) -> Outcome {
    let observing = Observer::new("127.0.0.1:0").ready("always", || true).start(node).await?;
    let address = observing.address();
    for path in ["/health/startup", "/health/live", "/health/ready"] {
        let passes = async || get(address, path).is_ok_and(|answer| answer.contains(" 200 OK"));
        starlings::until(DEADLINE, passes).await?;
    }
    let metrics = observing.metrics().await;
    assert!(metrics.contains("starlings_actors{"), "{metrics}");

    observing.withdraw(Duration::ZERO).await;
    assert!(get(address, "/health/ready")?.contains(" 503 "));
    Ok(())
}

fn get(address: SocketAddr, path: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}
