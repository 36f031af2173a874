//! Sends and receives handshake messages on a connection. It never reads past a message, because the following bytes
//! belong to the frame reader.

use std::io;
use std::time::Duration;

use rand::TryRng;
use rand::rngs::SysRng;
use serde::Serialize;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::pipe::Connection;
use crate::wire::NONCE_BYTES;

/// The maximum size in bytes of a handshake message, excluding the greeting. A larger message is refused before
/// anything is allocated for it. A hello with two node names of the maximum length takes less than 700 bytes.
pub const HANDSHAKE_BYTES_MAX: usize = 64 << 10;

/// The maximum size in bytes of a greeting, which lists the actor types that a node can spawn. 1 MiB is enough for
/// thousands of types. A node whose own greeting is larger cannot connect.
pub const GREETING_BYTES_MAX: usize = 1 << 20;

/// How long the handshake of an accepted connection may take. Then the connection is closed.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// How large the next message may be.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Expect {
    Plain,
    Greeting,
}

impl Expect {
    const fn bytes_max(self) -> usize {
        match self {
            Self::Plain => HANDSHAKE_BYTES_MAX,
            Self::Greeting => HANDSHAKE_BYTES_MAX + GREETING_BYTES_MAX,
        }
    }
}

const USES_TLS: &str = "uses TLS, and this node does not: set STARLINGS_TLS_CERT_FILE, STARLINGS_TLS_KEY_FILE and \
    STARLINGS_TLS_CA_FILE for the runner or the shell, or give the builder a `TlsPipe`";

/// Reads the bytes of one message.
pub(crate) async fn receive(connection: &mut Connection, expect: Expect) -> io::Result<Vec<u8>> {
    let length = connection.read.read_u32_le().await?;
    let length = usize::try_from(length).unwrap_or(usize::MAX);
    if length > expect.bytes_max() {
        // A TLS record begins with its type and the major version 3. The words "fatal alert" make this a refusal.
        let why = match length & 0xffff {
            0x0315 => format!("the peer has sent a fatal alert, because it {USES_TLS}"),
            0x0316 => format!("the peer {USES_TLS}"),
            _ => format!(
                "a handshake message of {length} bytes is too large: the other end may not be a Starlings node"
            ),
        };
        return Err(io::Error::new(io::ErrorKind::InvalidData, why));
    }
    let mut bytes = vec![0; length];
    connection.read.read_exact(&mut bytes).await?;
    Ok(bytes)
}

/// Writes one message.
pub(crate) async fn send(connection: &mut Connection, message: &impl Serialize) -> io::Result<()> {
    let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidInput, why);
    let body = postcard::to_allocvec(message).map_err(|error| invalid(error.to_string()))?;
    if body.len() > Expect::Greeting.bytes_max() {
        return Err(invalid(format!(
            "this node's handshake message is too large, at {} bytes",
            body.len()
        )));
    }
    let length = u32::try_from(body.len()).map_err(|error| invalid(error.to_string()))?;
    let bytes = [&length.to_le_bytes()[..], &body].concat();
    connection.write.write_all(&bytes).await?;
    connection.write.flush().await
}

/// Generates a nonce from the operating system's random source.
pub(crate) fn nonce() -> io::Result<[u8; NONCE_BYTES]> {
    let mut nonce = [0; NONCE_BYTES];
    SysRng.try_fill_bytes(&mut nonce).map_err(io::Error::other)?;
    Ok(nonce)
}
