//! The port mapper's wire format: four magic bytes, a four-byte length, and the message.

use std::io;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use starlings_runtime::{Incarnation, NODE_NAME_BYTES_MAX, WireError};
use starlings_transport::internal::discovery::{Seal, TAG_BYTES};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// The prefix of every message, so that another program on the port is not mistaken for a mapper. The last byte is the
/// protocol version.
const MAGIC: [u8; 4] = *b"STN\x01";

/// Largest answer, in bytes. 4096 names of maximum length take 1.8 MB.
pub(super) const ANSWER_BYTES_MAX: u32 = 2 << 20;

/// Largest request, in bytes. A name of maximum length takes less than half of this.
pub(super) const REQUEST_BYTES_MAX: u32 = 1024;

/// Longest address that is served, in bytes. An IPv6 address with port and interface takes half of this.
const ADDRESS_BYTES_MAX: usize = 128;

/// The domain separator of the seal that authenticates port mapper entries.
pub const NAMES_PURPOSE: &str = "starlings names 1 ";

/// A node that a port mapper lists.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedNode {
    /// An identifier derived from the node's cookie, which distinguishes clusters.
    pub cluster: [u8; 16],
    /// The node's name.
    pub node: String,
    /// The address at which the node listens.
    pub address: String,
}

/// A name with the proof that its node knows the cookie.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) named: NamedNode,
    /// Every node sends one. An entry without it counts as unauthenticated.
    pub(super) proof: Option<Proof>,
}

/// The tag covers name, address and incarnation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Proof {
    pub(super) incarnation: Incarnation,
    tag: [u8; TAG_BYTES],
}

impl Entry {
    pub(super) fn sealed(named: NamedNode, incarnation: Incarnation, seal: &Seal) -> Self {
        let mut sealed = covered(&named, incarnation);
        seal.seal(&mut sealed);
        let tag = sealed.last_chunk().copied().unwrap_or_default();
        Self { named, proof: Some(Proof { incarnation, tag }) }
    }

    /// Returns the incarnation that sealed this entry, or `None` if no node of the cluster did.
    pub(super) fn proven(&self, seal: &Seal) -> Option<Incarnation> {
        let Proof { incarnation, tag } = self.proof?;
        let mut sealed = covered(&self.named, incarnation);
        sealed.extend(tag);
        seal.open(&sealed).map(|_| incarnation)
    }

    pub(super) fn is_short(&self) -> bool {
        let NamedNode { node, address, .. } = &self.named;
        node.len() <= NODE_NAME_BYTES_MAX && address.len() <= ADDRESS_BYTES_MAX
    }
}

fn covered(NamedNode { node, address, .. }: &NamedNode, incarnation: Incarnation) -> Vec<u8> {
    // Encoding strings and numbers cannot fail.
    postcard::to_vec(&(node, address, incarnation)).unwrap_or_default()
}

/// A request to the port mapper. New variants go last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Request {
    /// Refused. It keeps the numbers of the other variants.
    Register,
    /// List all names, without proofs.
    List,
    /// Serve this name until the connection closes.
    Announce(Entry),
    /// List all names, with their proofs.
    ListProven,
}

/// The port mapper's response. New variants go last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Answer {
    Registered,
    /// Never sent. It keeps the numbers of the other variants.
    Taken,
    Names(Vec<NamedNode>),
    Entries(Vec<Entry>),
}

pub(super) async fn send(stream: &mut TcpStream, message: &impl Serialize) -> io::Result<()> {
    let message = postcard::to_vec(message).map_err(io::Error::other)?;
    let length = u32::try_from(message.len()).map_err(io::Error::other)?;
    stream.write_all(&[&MAGIC[..], &length.to_le_bytes(), &message].concat()).await
}

pub(super) async fn receive<T: DeserializeOwned>(
    stream: &mut TcpStream,
    bytes_max: u32,
) -> io::Result<T> {
    let mut magic = [0; 4];
    stream.read_exact(&mut magic).await?;
    let length = stream.read_u32_le().await?;
    if magic != MAGIC || length > bytes_max {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut message = Vec::new();
    stream.take(u64::from(length)).read_to_end(&mut message).await?;
    postcard::from_bytes(&message).map_err(WireError::from).map_err(io::Error::other)
}
