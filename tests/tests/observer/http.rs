//! A minimal HTTP client with one request per connection, since the tests send requests that no client library would.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;

use starlings_fixtures::DEADLINE;

/// Returns the status and body of a plain `GET`. The status is 0 if there is no response.
pub(crate) fn get(address: &str, path: &str) -> (u16, String) {
    let answer = send(address, &format!("GET {path} HTTP/1.0\r\nHost: {address}"), "");
    answer.map_or_else(|error| (0, error.to_string()), |(status, _, body)| (status, body))
}

/// Sends a request, and returns the status, headers and body of the response.
pub(crate) fn send(address: &str, head: &str, body: &str) -> io::Result<(u16, String, String)> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(DEADLINE))?;
    stream
        .write_all(format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes())?;
    let (mut stream, mut head, mut body) = (BufReader::new(stream), String::new(), String::new());
    while stream.read_line(&mut head)? > "\r\n".len() {}
    let length = head
        .lines()
        .find_map(|it| it.to_lowercase().strip_prefix("content-length:")?.trim().parse().ok());
    stream.take(length.unwrap_or(u64::MAX)).read_to_string(&mut body)?;
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    Ok((status.ok_or(io::ErrorKind::UnexpectedEof)?, head, body))
}
