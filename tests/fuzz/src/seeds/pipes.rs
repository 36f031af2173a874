//! Seeds for the layers below the session handshake.

/// Responses of a proxy that accepts the connection, and of one that refuses it.
pub fn proxy() -> Vec<Vec<u8>> {
    let through = b"HTTP/1.1 200 Connection established\r\nVia: p\r\n\r\nSTRL".to_vec();
    vec![through, b"HTTP/1.0 407 Proxy Authentication Required\r\n\r\n".to_vec()]
}

/// WebSocket frames: binary messages, whole and fragmented, a ping between fragments, and the end of the stream.
pub fn websocket() -> Vec<Vec<u8>> {
    let whole = b"\x82\x04STRL".to_vec();
    let parts = b"\x02\x01S\x89\x01p\x80\x03TRL".to_vec();
    let end = b"\x82\x00".to_vec();
    vec![[&whole[..], &parts, &end].concat(), [&parts[..], b"\x88\x00"].concat(), whole]
}

/// Upgrade requests from a node and from another client. The first is followed by two masked messages and the end of the
/// stream.
pub fn upgrade() -> Vec<Vec<u8>> {
    let request = |protocol| {
        format!(
            "GET /nodes HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
             Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\
             Sec-WebSocket-Protocol: {protocol}\r\n\r\n"
        )
        .into_bytes()
    };
    let messages = b"\x82\x84\0\0\0\0STRL\x82\x82\x01\x01\x01\x01SS\x82\x80\0\0\0\0";
    vec![[&request("starlings")[..], messages].concat(), request("chat")]
}

/// A certificate for hosts and a node.
pub fn certificates() -> Vec<Vec<u8>> {
    vec![include_bytes!("../../corpus/certificate.der").to_vec()]
}
