//! The baseline for caches: a concurrent map, and a socket that carries the bytes of all entries.

use std::hint::black_box;
use std::sync::Arc;
use std::time::Instant;

use dashmap::DashMap;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::child::{self, check, rate};
use crate::subjects::READS;
use crate::workload::VALUE_BYTES;

type Map = DashMap<Arc<[u8]>, Arc<[u8]>>;

fn keys(count: u64) -> Vec<String> {
    (0..count).map(|number| format!("key-{number}")).collect()
}

fn fill(keys: &[String]) -> Map {
    let map = Map::new();
    for key in keys {
        map.insert(key.as_bytes().into(), Arc::new([1; VALUE_BYTES]));
    }
    map
}

pub fn put(count: u64) -> child::Result<f64> {
    let keys = keys(count);
    let start = Instant::now();
    let map = fill(&keys);
    let rate = rate(count, start);
    check("the entries", map.len() as u64, count)?;
    Ok(rate)
}

pub fn get(count: u64) -> child::Result<f64> {
    let keys = keys(count);
    let map = fill(&keys);
    let (start, mut found) = (Instant::now(), 0);
    for key in keys.iter().cycle().take(usize::try_from(READS)?) {
        let value = map.get(key.as_bytes()).map(|value| Arc::clone(&value));
        found += u64::from(black_box(value).is_some());
    }
    let rate = rate(READS, start);
    check("the entries", found, READS)?;
    Ok(rate)
}

/// Sends all keys and values as one stream.
pub async fn copy(count: u64) -> child::Result<f64> {
    let keys = keys(count);
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let bytes: Vec<u8> = keys
        .iter()
        .flat_map(|key| key.bytes().chain([1; VALUE_BYTES]))
        .collect();
    let expected = bytes.len();
    let start = Instant::now();
    let sender = tokio::spawn(async move {
        let (mut socket, _) = listener.accept().await?;
        socket.write_all(&bytes).await?;
        socket.shutdown().await
    });
    let mut copy = Vec::new();
    TcpStream::connect(address)
        .await?
        .read_to_end(&mut copy)
        .await?;
    let taken = start.elapsed();
    sender.await??;
    check("the bytes", copy.len(), expected)?;
    Ok(taken.as_secs_f64())
}
