//! A program for 0.1.5 that tests a store directly. No server listens, so it sees the errors of an outage.

use starlings::store::{DatabaseError, StateChange, StateKey, StateWrite, Store};
use starlings_redis::Redis;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let address = std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    let store = Redis::new(&format!("redis://{address}"))?;
    let key = StateKey { kind: "carts".into(), key: "alice".into() };
    let write = StateWrite::new(key, 7, 1, StateChange::Keep);
    assert!(matches!(store.write(&write).await, Err(DatabaseError::Unavailable(_))));
    assert!(starlings_conformance::run_on_rows(&store).await.is_err());
    Ok(())
}
