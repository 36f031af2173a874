//! A small client for etcd's gRPC API, directly on HTTP/2.
//!
//! The field numbers are those of etcd's `rpc.proto`, `kv.proto` and `v3lock.proto`. Each method names the fields that it
//! uses.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use h2::client::SendRequest;
use http::{HeaderMap, Request};
use tokio::net::TcpStream;

use super::protobuf::{Fields, Message};
use crate::child::Result;

/// gRPC precedes each message with a flag for compression, and with the length in four bytes.
const PREFIX_BYTES: usize = 5;

/// The field of every response that has its `ResponseHeader`, and two fields of that header.
const HEADER: u64 = 1;
const MEMBER_ID: u64 = 2;
const REVISION: u64 = 3;

/// One connection to one member. Clones share the connection, and their calls run concurrently.
#[derive(Clone)]
pub struct Client {
    address: SocketAddr,
    requests: SendRequest<Bytes>,
}

/// A row whose value is a big-endian number.
pub struct Counter {
    pub value: u64,
    /// The revision of the row's last write.
    pub revision: u64,
}

/// The outcome of a compare-and-swap, with the row as it is afterwards.
pub enum Swap {
    Written(Counter),
    Refused(Counter),
}

/// A lock that is held.
pub struct Grant {
    key: Bytes,
    /// A revision at which the lock was held. It is higher for each later holder.
    pub revision: u64,
}

impl Client {
    pub async fn connect(address: SocketAddr) -> Result<Self> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        let (requests, connection) = h2::client::handshake(socket).await?;
        // If the connection fails, so do the calls on it.
        tokio::spawn(connection);
        Ok(Self { address, requests })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub async fn is_leader(&self) -> Result<bool> {
        const LEADER: u64 = 4;
        let status = self
            .call("/etcdserverpb.Maintenance/Status", Message::default())
            .await?;
        Ok(status.number(LEADER)? == status.nested(HEADER)?.number(MEMBER_ID)?)
    }

    pub async fn put(&self, key: &[u8], value: &[u8]) -> Result<()> {
        self.call("/etcdserverpb.KV/Put", put_request(key, value))
            .await?;
        Ok(())
    }

    pub async fn count_keys(&self) -> Result<u64> {
        const RANGE_END: u64 = 2;
        const COUNT_ONLY: u64 = 9;
        const COUNT: u64 = 4;
        // A range from a zero byte to a zero byte stands for all keys.
        let request = range_request(&[0])
            .bytes(RANGE_END, &[0])
            .number(COUNT_ONLY, 1);
        self.call("/etcdserverpb.KV/Range", request)
            .await?
            .number(COUNT)
    }

    pub async fn counter(&self, key: &[u8]) -> Result<Counter> {
        let found = self
            .call("/etcdserverpb.KV/Range", range_request(key))
            .await?;
        Counter::in_range_response(&found)
    }

    /// Writes a counter if its last write has this revision, and reads it otherwise, in one transaction.
    pub async fn swap(&self, key: &[u8], revision: u64, value: u64) -> Result<Swap> {
        // Of `TxnRequest`.
        const COMPARE: u64 = 1;
        const SUCCESS: u64 = 2;
        const FAILURE: u64 = 3;
        // Of `TxnResponse`.
        const SUCCEEDED: u64 = 2;
        const RESPONSES: u64 = 3;
        // Of both `RequestOp` and `ResponseOp`.
        const RANGE: u64 = 1;
        const PUT: u64 = 2;
        let write = Message::default().nested(PUT, &put_request(key, &value.to_be_bytes()));
        let read = Message::default().nested(RANGE, &range_request(key));
        let request = Message::default()
            .nested(COMPARE, &revision_comparison(key, revision))
            .nested(SUCCESS, &write)
            .nested(FAILURE, &read);
        let response = self.call("/etcdserverpb.KV/Txn", request).await?;
        if response.number(SUCCEEDED)? == 0 {
            let found = response.nested(RESPONSES)?.nested(RANGE)?;
            return Counter::in_range_response(&found).map(Swap::Refused);
        }
        let revision = response.nested(HEADER)?.number(REVISION)?;
        Ok(Swap::Written(Counter { value, revision }))
    }

    /// Returns the id of a new lease.
    pub async fn grant_lease(&self, time: Duration) -> Result<u64> {
        const TTL: u64 = 1;
        const ID: u64 = 2;
        let request = Message::default().number(TTL, time.as_secs());
        self.call("/etcdserverpb.Lease/LeaseGrant", request)
            .await?
            .number(ID)
    }

    pub async fn lock(&self, name: &str, lease: u64) -> Result<Grant> {
        const NAME: u64 = 1;
        const LEASE: u64 = 2;
        const KEY: u64 = 2;
        let request = Message::default()
            .bytes(NAME, name.as_bytes())
            .number(LEASE, lease);
        let response = self.call("/v3lockpb.Lock/Lock", request).await?;
        Ok(Grant {
            key: response.bytes(KEY)?,
            revision: response.nested(HEADER)?.number(REVISION)?,
        })
    }

    pub async fn unlock(&self, grant: &Grant) -> Result<()> {
        const KEY: u64 = 1;
        let request = Message::default().bytes(KEY, &grant.key);
        self.call("/v3lockpb.Lock/Unlock", request).await?;
        Ok(())
    }

    async fn call(&self, method: &str, request: Message) -> Result<Fields> {
        let head = Request::post(format!("http://localhost{method}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(())?;
        let len = u32::try_from(request.encoded().len())?.to_be_bytes();
        let framed = [&[0_u8][..], &len[..], request.encoded()].concat();
        let mut requests = self.requests.clone().ready().await?;
        let (response, mut stream) = requests.send_request(head, false)?;
        stream.send_data(Bytes::from(framed), true)?;

        let (head, mut body) = response.await?.into_parts();
        let mut received = Vec::new();
        while let Some(chunk) = body.data().await {
            let chunk = chunk?;
            body.flow_control().release_capacity(chunk.len())?;
            received.extend_from_slice(&chunk);
        }
        // A response without a message has its status in the headers.
        let trailers = body.trailers().await?;
        check_status(method, trailers.as_ref().unwrap_or(&head.headers))?;
        if received.len() < PREFIX_BYTES {
            return Err(format!("etcd has answered {method} without a message").into());
        }
        Ok(Fields(Bytes::from(received).slice(PREFIX_BYTES..)))
    }
}

impl Counter {
    fn in_range_response(response: &Fields) -> Result<Self> {
        const KVS: u64 = 2;
        const MOD_REVISION: u64 = 3;
        const VALUE: u64 = 5;
        let row = response.nested(KVS)?;
        let value = <[u8; 8]>::try_from(&row.bytes(VALUE)?[..])?;
        Ok(Self {
            value: u64::from_be_bytes(value),
            revision: row.number(MOD_REVISION)?,
        })
    }
}

fn put_request(key: &[u8], value: &[u8]) -> Message {
    const KEY: u64 = 1;
    const VALUE: u64 = 2;
    Message::default().bytes(KEY, key).bytes(VALUE, value)
}

fn range_request(key: &[u8]) -> Message {
    const KEY: u64 = 1;
    Message::default().bytes(KEY, key)
}

/// A `Compare` that holds if the key's last write has this revision. Equality is the default operator.
fn revision_comparison(key: &[u8], revision: u64) -> Message {
    const TARGET: u64 = 2;
    const KEY: u64 = 3;
    const MOD_REVISION: u64 = 6;
    /// The value of `TARGET` that selects `MOD_REVISION`.
    const MOD: u64 = 2;
    Message::default()
        .number(TARGET, MOD)
        .bytes(KEY, key)
        .number(MOD_REVISION, revision)
}

fn check_status(method: &str, headers: &HeaderMap) -> Result<()> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    if text("grpc-status") == Some("0") {
        return Ok(());
    }
    let why = text("grpc-message").unwrap_or("no reason was given");
    Err(format!("etcd has refused {method}: {why}").into())
}
