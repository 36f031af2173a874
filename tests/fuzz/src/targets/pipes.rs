//! The layers below the session handshake: proxies, WebSocket and certificates.

use starlings_transport::internal::fuzzing::{admitted, named, proxy_answer, unwrapped};
use starlings_transport::pipe::Binding;

/// The input is a proxy's response and the bytes after it. Those bytes must be the same however the input is split.
pub fn proxy(bytes: &[u8]) {
    let rest = proxy_answer(bytes, usize::MAX);
    assert_eq!(proxy_answer(bytes, 3), rest);
    if let Some(rest) = rest {
        let answer = &bytes[..bytes.len() - rest.len()];
        assert!(answer.starts_with(b"HTTP/1.") && answer.ends_with(b"\r\n\r\n"));
    }
}

/// The input is a listener's WebSocket traffic. It must yield the same stream however it is split.
pub fn websocket(bytes: &[u8]) {
    let (stream, ends) = unwrapped(bytes, usize::MAX);
    assert!(stream.len() < bytes.len().max(1), "each message has a header");
    assert_eq!(unwrapped(bytes, 1), (stream, ends));
}

/// The input is a dialer's WebSocket traffic, starting with its request. It must yield the same stream however it is
/// split, except that data that arrives with the request may be refused: a dialer must wait for the response.
pub fn upgrade(bytes: &[u8]) {
    let whole = admitted(bytes, usize::MAX);
    // A request in more than 64 pieces is treated as an attack.
    let in_pieces = admitted(bytes, bytes.len() / 32 + 1);
    for (stream, _) in whole.iter().chain(&in_pieces) {
        assert!(bytes.windows(6).any(|text| text == b"/nodes"), "only `/nodes` is admitted");
        assert!(stream.len() < bytes.len(), "a request must come first");
    }
    assert!(whole.is_none() || in_pieces.is_none() || whole == in_pieces);
}

/// The input is a certificate, which must be valid for exactly the nodes that it names.
pub fn certificate(bytes: &[u8]) {
    let hosts = named(Binding::Host, bytes);
    let Some(nodes) = named(Binding::Node, bytes) else { return };
    for name in nodes.names() {
        if let Some(Ok(node)) = name.strip_prefix("starlings://").map(str::parse) {
            assert!(nodes.allows(&node), "{node} is named");
            let _ = hosts.as_ref().map(|hosts| hosts.allows(&node));
        }
    }
    let stranger = "stranger@nowhere".parse().expect("a node");
    assert!(!nodes.allows(&stranger) || bytes.windows(8).any(|text| text == b"stranger"));
}
